//! The threads of a server. All work stays on one of them until it is busy, because waking a
//! thread costs more than serving a small request.
//!
//! A server has three kinds of tasks:
//!
//! | Task | Started with | Runs | Used for |
//! |---|---|---|---|
//! | Reactor task | `tokio::spawn` | One at a time, on the thread that holds the reactor | The protocol loop, peers and short background work |
//! | Parallel task | [`spawn_parallel`] | On any thread | Client connections, and etcd's replica loop |
//! | Main task | [`ServerThreads::block_on`] | On the main thread | Startup, shutdown, and ZooKeeper's replica loop, which is not `Send` |
//!
//! The reactor is a single-threaded tokio runtime with all sockets and timers, so a connection is
//! bound to no thread. A thread holds it only between tasks, or while it has nothing else to do.
//! A reactor task must never block. The others may: another thread then takes the reactor and the
//! waiting tasks. `schedule` has the rules. With one thread, all tasks are tokio's.
//!
//! tokio's multi-threaded scheduler does not fit. It wakes a second thread whenever two tasks are
//! ready, and two threads for each result from a disk thread. A task that blocks the last running
//! thread also stops its sockets and timers.

mod alarm;
mod load;
mod pool;
mod schedule;

use crate::task::{self, Task};
use pool::{Pool, PoolThreads};
use std::future::poll_fn;
use std::io;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// Maximum default number of threads. One thread applies all writes, so more only cost memory.
const DEFAULT_COUNT_MAX: NonZeroUsize = NonZeroUsize::new(16).unwrap();

/// The default number of server threads: one per available core. With two cores the default is one,
/// because the disk threads and the kernel need the other core.
pub fn default_count() -> NonZeroUsize {
    std::thread::available_parallelism()
        .ok()
        .filter(|cores| cores.get() > 2)
        .unwrap_or(NonZeroUsize::MIN)
        .min(DEFAULT_COUNT_MAX)
}

/// A server's reactor and helper threads.
pub struct ServerThreads {
    /// `None` with one thread.
    pool: Option<PoolThreads>,
    reactor: Arc<Runtime>,
}

impl ServerThreads {
    /// Lets `count` threads run tasks. Above 1, a further thread is reserved for the reactor.
    /// `blocking_max` limits the threads of `spawn_blocking`.
    pub fn start(name: &str, count: NonZeroUsize, blocking_max: usize) -> io::Result<Self> {
        let mut builder = Builder::new_current_thread();
        builder.enable_all().max_blocking_threads(blocking_max);
        if count.get() == 1 {
            return Ok(ServerThreads { pool: None, reactor: Arc::new(builder.build()?) });
        }

        let (pool, reactor) = PoolThreads::start(name, count.get(), builder)?;
        Ok(ServerThreads { pool: Some(pool), reactor })
    }

    /// Runs the server until `main` completes, and then cancels all other tasks. The caller's
    /// thread is the main thread. Waits up to `blocking_timeout` for the calls of `spawn_blocking`.
    pub fn block_on<T>(self, main: impl Future<Output = T>, blocking_timeout: Duration) -> T {
        let ServerThreads { pool, reactor } = self;
        let output = match pool {
            Some(pool) => pool.block_on(main),
            None => reactor.block_on(main),
        };

        let reactor = Arc::into_inner(reactor).expect("the helper threads have exited");
        reactor.shutdown_timeout(blocking_timeout);
        output
    }
}

/// Lets the helper threads join from now on. Until the main task calls this, no other task runs
/// during its polls, so it can connect the server's parts in any order.
pub fn allow_helpers() {
    if let Some(pool) = Pool::current() {
        pool.allow_helpers();
    }
}

/// Spawns a task that may block, and that runs in parallel with others once the server is busy.
pub fn spawn_parallel(task: impl Future<Output = ()> + Send + 'static) {
    let task: Task = Box::pin(task);
    match Pool::current() {
        Some(pool) => pool.spawn(task),
        None => drop(task::spawn_boxed(task)),
    }
}

/// Whether a helper thread is awake. If not, passing work to a parallel task only adds to it.
pub fn has_awake_helper() -> bool {
    Pool::current().is_some_and(|pool| pool.has_awake_helper())
}

/// Waits until the parallel tasks have read the data that is pending on their sockets. For the main
/// task of a server with several threads.
pub async fn catch_up() {
    if let Some(pool) = Pool::current() {
        pool.catch_up().await;
    }
}

/// Stops a task when it is dropped. Unlike an abort, it waits for a poll on another thread, so the
/// task has released its files afterwards.
pub struct StopGuard(Arc<Mutex<Option<Task>>>);

impl StopGuard {
    /// Wraps `task`. The caller spawns the returned future.
    pub fn new(task: Task) -> (StopGuard, impl Future<Output = ()> + Send + 'static) {
        let slot = Arc::new(Mutex::new(Some(task)));
        let guard = StopGuard(slot.clone());
        let wrapper = poll_fn(move |cx| {
            let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
            // Take the task out, so that a panic drops it.
            let Some(mut task) = slot.take() else { return Poll::Ready(()) };
            let poll = task.as_mut().poll(cx);
            if poll.is_pending() {
                *slot = Some(task);
            }
            poll
        });
        (guard, wrapper)
    }
}

impl Drop for StopGuard {
    fn drop(&mut self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

#[cfg(test)]
mod tests;
