//! Decides what each thread does next, and when a sleeping thread joins. Has no clock and no locks.
//!
//! - The main thread may always run. A helper runs only while the [load](Load) needs it, or in
//!   place of a stalled thread. So a lightly loaded server wakes no second thread.
//! - Tasks run in the order in which they were woken.
//! - A thread takes the free reactor if it has no task, and every [`REACTOR_INTERVAL`].
//! - If the reactor stays free for [`STALL_TIMEOUT`], all threads that are in a task count as
//!   stalled.
//! - One helper is never in a task, so the reactor runs even if all other threads are stalled.

use super::load::Load;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Interval at which threads that always find a task still run the reactor.
const REACTOR_INTERVAL: Duration = Duration::from_micros(250);
/// Maximum time for which slow tasks delay the reactor and the other tasks.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_millis(1);

/// The helpers are numbered from 1.
pub(super) const MAIN_THREAD: usize = 0;
/// The task that only the main thread can poll.
pub(super) const MAIN_TASK: TaskId = TaskId(0);

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct TaskId(pub(super) u64);

/// What a thread does next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Step {
    Poll(TaskId),
    /// Runs the reactor once, and then until it [must leave](Schedule::must_leave_reactor).
    RunReactor,
    /// Waits while it [is asleep](Schedule::is_asleep).
    Sleep,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wakeup {
    Sleeper(usize),
    ReactorHolder,
}

#[derive(Clone, Copy)]
enum Reactor {
    Free { since: Instant },
    Held { thread: usize, must_leave: bool },
}

pub(super) struct Schedule {
    /// The parallel tasks that are ready.
    ready: VecDeque<TaskId>,
    /// If the main task is ready, the number of tasks ahead of it.
    main_position: Option<usize>,
    /// The tasks that are ready again once the reactor has run.
    yielded: Vec<TaskId>,
    reactor: Reactor,
    /// Indexed by thread.
    is_asleep: Vec<bool>,
    allows_helpers: bool,
    awake_helpers: usize,
    /// Number of threads that were woken, and have not resumed yet.
    waking: usize,
    is_main_polling: bool,
    polling_helpers: usize,
    stalled: usize,
    load: Load,
}

impl Schedule {
    /// Starts with sleeping helpers and no ready task.
    pub(super) fn new(helpers: usize, now: Instant) -> Schedule {
        Schedule {
            ready: VecDeque::new(),
            main_position: None,
            yielded: Vec::new(),
            reactor: Reactor::Free { since: now },
            is_asleep: (0..=helpers).map(|thread| thread != MAIN_THREAD).collect(),
            allows_helpers: false,
            awake_helpers: 0,
            waking: 0,
            is_main_polling: false,
            polling_helpers: 0,
            stalled: 0,
            load: Load::new(now),
        }
    }

    pub(super) fn allow_helpers(&mut self) {
        self.allows_helpers = true;
    }

    pub(super) fn next_step(&mut self, thread: usize, now: Instant) -> Step {
        self.load.update(now);
        if thread != MAIN_THREAD && self.awake_helpers > self.helpers_needed() {
            return self.sleep(thread, now);
        }

        let has_task = self.has_task_for(thread);
        if let Reactor::Free { since } = self.reactor
            && (!has_task || now - since >= REACTOR_INTERVAL)
        {
            let must_leave = has_task || !self.yielded.is_empty();
            self.reactor = Reactor::Held { thread, must_leave };
            return Step::RunReactor;
        }

        if has_task { Step::Poll(self.take_task(thread)) } else { self.sleep(thread, now) }
    }

    /// The thread to wake for work that no other is about to take. Must be called after every
    /// change. One is enough, because the woken thread calls this again.
    pub(super) fn next_wakeup(&mut self) -> Option<Wakeup> {
        if let Reactor::Held { thread, must_leave: false } = self.reactor
            && self.has_task_for(thread)
        {
            self.reactor = Reactor::Held { thread, must_leave: true };
            return Some(Wakeup::ReactorHolder);
        }

        let (work, takers) = match self.reactor {
            Reactor::Free { .. } => (self.ready.len() + 1, self.waking),
            Reactor::Held { must_leave, .. } => {
                (self.ready.len(), self.waking + usize::from(must_leave))
            }
        };
        let thread = if self.is_asleep[MAIN_THREAD] {
            (work > takers || self.main_position.is_some()).then_some(MAIN_THREAD)
        } else if work > takers && self.awake_helpers < self.helpers_needed() {
            self.is_asleep.iter().position(|&is_asleep| is_asleep)
        } else {
            None
        }?;

        self.is_asleep[thread] = false;
        self.awake_helpers += usize::from(thread != MAIN_THREAD);
        self.waking += 1;
        Some(Wakeup::Sleeper(thread))
    }

    pub(super) fn on_ready(&mut self, task: TaskId) {
        if task == MAIN_TASK {
            self.main_position = Some(self.ready.len());
        } else {
            self.ready.push_back(task);
        }
    }

    /// For a task that was woken during its poll. As in tokio, it runs after those that wait for
    /// I/O.
    pub(super) fn on_yielded(&mut self, task: TaskId) {
        match self.reactor {
            Reactor::Free { .. } => self.yielded.push(task),
            Reactor::Held { .. } => self.on_ready(task),
        }
    }

    pub(super) fn on_polled(&mut self, thread: usize) {
        if thread == MAIN_THREAD {
            self.is_main_polling = false;
        } else {
            self.polling_helpers -= 1;
        }
        self.stalled = self.stalled.min(self.polling());
    }

    pub(super) fn on_reactor_left(&mut self, now: Instant) {
        self.reactor = Reactor::Free { since: now };
        for task in std::mem::take(&mut self.yielded) {
            self.on_ready(task);
        }
    }

    /// The reactor's holder waits for an event.
    pub(super) fn on_reactor_idle(&mut self, now: Instant) {
        self.load.on_idle(now);
    }

    pub(super) fn on_reactor_busy(&mut self, now: Instant) {
        self.load.on_busy(now);
    }

    /// A woken thread runs again.
    pub(super) fn on_resumed(&mut self, now: Instant) {
        self.waking -= 1;
        self.load.on_busy(now);
    }

    /// Must be called every [`STALL_TIMEOUT`] while the reactor is free.
    pub(super) fn on_alarm(&mut self, now: Instant) {
        if let Reactor::Free { since } = self.reactor
            && now - since >= REACTOR_INTERVAL
        {
            self.stalled = self.polling();
        }
    }

    pub(super) fn allows_helpers(&self) -> bool {
        self.allows_helpers
    }

    pub(super) fn has_awake_helper(&self) -> bool {
        self.awake_helpers > 0
    }

    pub(super) fn is_asleep(&self, thread: usize) -> bool {
        self.is_asleep[thread]
    }

    pub(super) fn must_leave_reactor(&self) -> bool {
        matches!(self.reactor, Reactor::Held { must_leave: true, .. })
    }

    fn helpers_needed(&self) -> usize {
        if self.allows_helpers { self.stalled.max(self.load.threads_needed() - 1) } else { 0 }
    }

    fn polling(&self) -> usize {
        usize::from(self.is_main_polling) + self.polling_helpers
    }

    fn has_task_for(&self, thread: usize) -> bool {
        if thread == MAIN_THREAD {
            return self.main_position.is_some() || !self.ready.is_empty();
        }
        let helpers = self.is_asleep.len() - 1;
        !self.ready.is_empty() && self.polling_helpers + 1 < helpers
    }

    fn take_task(&mut self, thread: usize) -> TaskId {
        if thread == MAIN_THREAD {
            self.is_main_polling = true;
            // Helpers can take the tasks ahead, but not the main task.
            let has_helpers = self.has_awake_helper();
            if self.main_position.take_if(|ahead| *ahead == 0 || has_helpers).is_some() {
                return MAIN_TASK;
            }
        } else {
            self.polling_helpers += 1;
        }

        self.main_position = self.main_position.map(|ahead| ahead.saturating_sub(1));
        self.ready.pop_front().expect("a task is ready")
    }

    fn sleep(&mut self, thread: usize, now: Instant) -> Step {
        self.is_asleep[thread] = true;
        self.awake_helpers -= usize::from(thread != MAIN_THREAD);
        self.load.on_idle(now);
        Step::Sleep
    }
}

#[cfg(test)]
mod tests;
