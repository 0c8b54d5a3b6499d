//! The threads that execute the [`Schedule`].

use super::alarm::Alarm;
use super::schedule::{MAIN_TASK, MAIN_THREAD, STALL_TIMEOUT, Schedule, Step, TaskId, Wakeup};
use crate::task::{self, Task};
use std::cell::RefCell;
use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::task::yield_now;

/// Maximum number of sockets whose events the reactor takes at once: tokio's default.
const EVENTS_MAX: usize = 1024;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Pool>>> = const { RefCell::new(None) };
}

/// The threads of a pool. Dropping it joins them, and cancels the parallel tasks.
pub(super) struct PoolThreads {
    main: Worker,
    helpers: Vec<JoinHandle<()>>,
    watchdog: Option<JoinHandle<()>>,
}

/// The state that the threads and the wakers share.
pub(super) struct Pool {
    state: Mutex<State>,
    /// Indexed by thread.
    sleepers: Vec<Condvar>,
    /// Rings while the reactor is free. Its holder starts and stops it.
    alarm: Alarm,
    /// A copy from the schedule, for readers that would contend for the lock.
    has_awake_helper: AtomicBool,
}

/// No task may be woken or dropped under its lock.
struct State {
    schedule: Schedule,
    tasks: HashMap<TaskId, TaskSlot>,
    last_task: TaskId,
    /// Makes the reactor's holder leave.
    reactor_waker: Option<Waker>,
    is_stopped: bool,
}

struct TaskSlot {
    /// `None` during a poll, and for the main task.
    future: Option<(Task, Waker)>,
    is_polling: bool,
    /// The task needs a poll that has not begun yet.
    is_woken: bool,
    completed_polls: u64,
}

struct TaskWaker {
    pool: Arc<Pool>,
    task: TaskId,
}

/// One thread's part of the pool.
struct Worker {
    thread: usize,
    pool: Arc<Pool>,
    reactor: Arc<Runtime>,
    /// A runtime without sockets and timers. It gives each poll tokio's budget and `yield_now`.
    context: Runtime,
}

impl PoolThreads {
    /// Builds the reactor, and starts sleeping helpers.
    pub(super) fn start(
        name: &str,
        helpers: usize,
        mut reactor: Builder,
    ) -> io::Result<(PoolThreads, Arc<Runtime>)> {
        let pool = Arc::new(Pool::new(helpers)?);
        let on_park = pool.clone();
        let on_unpark = pool.clone();
        reactor.on_thread_park(move || {
            on_park.alarm.set(Duration::ZERO);
            on_park.lock().schedule.on_reactor_idle(Instant::now());
        });
        reactor.on_thread_unpark(move || on_unpark.lock().schedule.on_reactor_busy(Instant::now()));
        let reactor = Arc::new(reactor.build()?);

        let worker = |thread| {
            let context = Builder::new_current_thread().build()?;
            io::Result::Ok(Worker { thread, pool: pool.clone(), reactor: reactor.clone(), context })
        };
        let mut threads =
            PoolThreads { main: worker(MAIN_THREAD)?, helpers: Vec::new(), watchdog: None };
        for thread in 1..=helpers {
            let worker = worker(thread)?;
            let builder = thread::Builder::new().name(format!("{name}-helper-{thread}"));
            threads.helpers.push(builder.spawn(move || worker.run_helper())?);
        }
        let builder = thread::Builder::new().name(format!("{name}-watchdog"));
        threads.watchdog = Some(builder.spawn(move || pool.watch_for_stalls())?);
        Ok((threads, reactor))
    }

    /// Makes the caller the main thread, until `main` completes.
    pub(super) fn block_on<T>(self, main: impl Future<Output = T>) -> T {
        let pool = &self.main.pool;
        let waker = pool.waker(MAIN_TASK);
        let mut main = pin!(main);
        let mut output = None;

        CURRENT.set(Some(pool.clone()));
        pool.insert(pool.lock(), MAIN_TASK, None);
        self.main.run(pool.lock(), &mut || {
            main.as_mut().poll(&mut Context::from_waker(&waker)).map(|done| output = Some(done))
        });
        output.expect("the main thread runs until its task completes")
    }
}

impl Drop for PoolThreads {
    fn drop(&mut self) {
        let pool = &self.main.pool;
        let mut state = pool.lock();
        state.is_stopped = true;
        let reactor_waker = state.reactor_waker.take();
        drop(state);

        reactor_waker.into_iter().for_each(Waker::wake);
        pool.sleepers.iter().for_each(Condvar::notify_one);
        self.helpers.drain(..).for_each(|helper| drop(helper.join()));
        pool.alarm.set(Duration::from_micros(50));
        self.watchdog.take().into_iter().for_each(|watchdog| drop(watchdog.join()));
        pool.alarm.set(Duration::ZERO);

        // A task may spawn another when it is dropped.
        let _reactor = self.main.reactor.enter();
        let tasks = std::mem::take(&mut pool.lock().tasks);
        drop(tasks);
        CURRENT.set(None);
    }
}

impl Worker {
    fn run_helper(self) {
        CURRENT.set(Some(self.pool.clone()));
        let state = self.sleep(self.pool.lock());
        self.run(state, &mut || unreachable!("a helper never gets the main task"));
    }

    /// Runs until the pool stops, or the main task completes.
    fn run<'a>(&'a self, mut state: MutexGuard<'a, State>, main: &mut dyn FnMut() -> Poll<()>) {
        let mut now = Instant::now();
        while !state.is_stopped {
            match state.schedule.next_step(self.thread, now) {
                Step::Poll(task) => {
                    let future = state.begin_poll(task);
                    self.pool.unlock_and_wake(state);
                    let future = match future {
                        Some(future) => self.poll_parallel(future),
                        None if self.in_task_context(&mut *main).is_ready() => return,
                        None => None,
                    };
                    state = self.pool.lock();
                    state.end_poll(self.thread, task, future);
                    now = Instant::now();
                }
                Step::RunReactor => {
                    let allows_helpers = state.schedule.allows_helpers();
                    self.pool.unlock_and_wake(state);
                    self.run_reactor();
                    if allows_helpers {
                        self.pool.alarm.set(STALL_TIMEOUT);
                    }
                    state = self.pool.lock();
                    now = Instant::now();
                    state.reactor_waker = None;
                    state.schedule.on_reactor_left(now);
                }
                Step::Sleep => {
                    self.pool.unlock_and_wake(state);
                    state = self.sleep(self.pool.lock());
                    now = Instant::now();
                }
            }
        }
    }

    /// Returns the task if it is still pending. As in tokio, a panic ends only the task.
    fn poll_parallel(&self, (mut future, waker): (Task, Waker)) -> Option<(Task, Waker)> {
        let poll = move || {
            let poll = future.as_mut().poll(&mut Context::from_waker(&waker));
            poll.is_pending().then_some((future, waker))
        };
        self.in_task_context(|| catch_unwind(AssertUnwindSafe(poll)).unwrap_or(None))
    }

    fn in_task_context<T>(&self, poll: impl FnOnce() -> T) -> T {
        self.context.block_on(async {
            let reactor = self.reactor.enter();
            let result = poll();
            drop(reactor);

            // Deliver the wakeups that the task's `yield_now` has deferred.
            yield_now().await;
            result
        })
    }

    /// Runs the reactor's ready tasks and polls for I/O, and continues until it is woken.
    fn run_reactor(&self) {
        let mut has_run = false;
        self.reactor.block_on(poll_fn(|cx| {
            if std::mem::replace(&mut has_run, true) {
                return Poll::Ready(());
            }

            let mut state = self.pool.lock();
            if state.is_stopped || state.schedule.must_leave_reactor() {
                drop(state);
                cx.waker().wake_by_ref();
            } else {
                state.reactor_waker = Some(cx.waker().clone());
            }
            Poll::Pending
        }));
    }

    fn sleep<'a>(&self, state: MutexGuard<'a, State>) -> MutexGuard<'a, State> {
        let mut state = self.pool.sleepers[self.thread]
            .wait_while(state, |state| state.schedule.is_asleep(self.thread) && !state.is_stopped)
            .unwrap_or_else(PoisonError::into_inner);
        if !state.is_stopped {
            state.schedule.on_resumed(Instant::now());
        }
        state
    }
}

impl Pool {
    fn new(helpers: usize) -> io::Result<Pool> {
        let state = State {
            schedule: Schedule::new(helpers, Instant::now()),
            tasks: HashMap::new(),
            last_task: MAIN_TASK,
            reactor_waker: None,
            is_stopped: false,
        };
        Ok(Pool {
            state: Mutex::new(state),
            sleepers: (0..=helpers).map(|_| Condvar::new()).collect(),
            alarm: Alarm::new()?,
            has_awake_helper: AtomicBool::new(false),
        })
    }

    /// The pool to which the current thread belongs.
    pub(super) fn current() -> Option<Arc<Pool>> {
        CURRENT.with_borrow(Option::clone)
    }

    pub(super) fn allow_helpers(&self) {
        self.lock().schedule.allow_helpers();
        self.alarm.set(STALL_TIMEOUT);
    }

    pub(super) fn has_awake_helper(&self) -> bool {
        self.has_awake_helper.load(Ordering::Relaxed)
    }

    pub(super) fn spawn(self: &Arc<Pool>, future: Task) {
        let mut state = self.lock();
        if state.is_stopped {
            return drop(state);
        }
        state.last_task.0 += 1;
        let task = state.last_task;
        self.insert(state, task, Some((future, self.waker(task))));
    }

    /// Implements [`super::catch_up`].
    pub(super) async fn catch_up(&self) {
        // A reactor task resumes from a yield after the reactor has polled for I/O.
        let yields = 2 + self.lock().tasks.len() / EVENTS_MAX;
        let polled = task::spawn(async move {
            for _ in 0..yields {
                yield_now().await;
            }
        });
        let _ = polled.await;

        let mut awaited = self.lock().pending_polls();
        while self.lock().retain_pending(&mut awaited) {
            yield_now().await;
        }
    }

    fn watch_for_stalls(&self) {
        loop {
            self.alarm.wait();
            let mut state = self.lock();
            if state.is_stopped {
                return;
            }
            state.schedule.on_alarm(Instant::now());
            self.unlock_and_wake(state);
        }
    }

    fn insert(&self, mut state: MutexGuard<State>, task: TaskId, future: Option<(Task, Waker)>) {
        let slot = TaskSlot { future, is_polling: false, is_woken: true, completed_polls: 0 };
        state.tasks.insert(task, slot);
        state.schedule.on_ready(task);
        self.unlock_and_wake(state);
    }

    fn waker(self: &Arc<Pool>, task: TaskId) -> Waker {
        Waker::from(Arc::new(TaskWaker { pool: self.clone(), task }))
    }

    /// Releases the lock first, or the woken thread would block on it.
    fn unlock_and_wake(&self, mut state: MutexGuard<State>) {
        let wakeup = state.schedule.next_wakeup();
        self.has_awake_helper.store(state.schedule.has_awake_helper(), Ordering::Relaxed);
        match wakeup {
            Some(Wakeup::Sleeper(thread)) => {
                drop(state);
                self.sleepers[thread].notify_one();
            }
            Some(Wakeup::ReactorHolder) => {
                let waker = state.reactor_waker.take();
                drop(state);
                waker.into_iter().for_each(Waker::wake);
            }
            None => {}
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn begin_poll(&mut self, task: TaskId) -> Option<(Task, Waker)> {
        let slot = self.tasks.get_mut(&task).expect("a ready task exists");
        slot.is_woken = false;
        slot.is_polling = true;
        slot.future.take()
    }

    /// A parallel task without a `future` has completed.
    fn end_poll(&mut self, thread: usize, task: TaskId, future: Option<(Task, Waker)>) {
        self.schedule.on_polled(thread);
        if future.is_none() && task != MAIN_TASK {
            self.tasks.remove(&task);
            return;
        }

        let slot = self.tasks.get_mut(&task).expect("a polled task exists");
        slot.future = future;
        slot.is_polling = false;
        slot.completed_polls += 1;
        if slot.is_woken {
            self.schedule.on_yielded(task);
        }
    }

    /// The parallel tasks that are running or ready, each with its `completed_polls` after that.
    fn pending_polls(&self) -> Vec<(TaskId, u64)> {
        let mut pending = Vec::new();
        for (&task, slot) in &self.tasks {
            let polls = u64::from(slot.is_polling) + u64::from(slot.is_woken);
            if polls > 0 && task != MAIN_TASK {
                pending.push((task, slot.completed_polls + polls));
            }
        }
        pending
    }

    /// Removes the completed polls from `pending`. Returns whether any remain.
    fn retain_pending(&self, pending: &mut Vec<(TaskId, u64)>) -> bool {
        pending.retain(|(task, polls)| {
            self.tasks.get(task).is_some_and(|slot| slot.completed_polls < *polls)
        });
        !pending.is_empty()
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        let mut state = self.pool.lock();
        if let Some(slot) = state.tasks.get_mut(&self.task)
            && !std::mem::replace(&mut slot.is_woken, true)
            && !slot.is_polling
        {
            state.schedule.on_ready(self.task);
            self.pool.unlock_and_wake(state);
        }
    }
}
