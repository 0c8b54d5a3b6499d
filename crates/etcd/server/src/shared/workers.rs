//! Worker threads for jobs that would block a serving thread too long: large reads, large responses
//! and checksums.

use crate::priority::lower_thread_priority;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, PoisonError};
use storage::paced;
use tokio::runtime::{Builder, Handle, Runtime};

/// Minimum pool size, even with few cores: two checksums may each occupy a thread for a long time.
const THREADS_MIN: usize = 4;

/// Type-erased, so that tokio's task code is instantiated only once.
type Job = Box<dyn FnOnce() + Send>;

/// A member's worker pools. Threads start on demand and exit when idle.
pub(crate) struct Workers {
    /// For slower reads, such as pages of a range.
    pub(crate) readers: WorkerThreadPool,
    /// For reads that sort, filter or compare a whole range. Separate, so that paginated reads do
    /// not queue behind them.
    pub(crate) scanners: WorkerThreadPool,
    /// Low-priority threads for checksums and the remainder of large ranges.
    pub(crate) background: WorkerThreadPool,
}

pub(crate) struct WorkerThreadPool(Option<Runtime>);

impl Workers {
    pub(crate) fn new(name: &str) -> io::Result<Workers> {
        let threads = pool_threads();
        let pool = |kind: &str, on_start: fn()| {
            let mut builder = Builder::new_current_thread();
            builder
                .thread_name(format!("{name}-{kind}"))
                .max_blocking_threads(threads)
                .on_thread_start(on_start);
            builder.build().map(|runtime| WorkerThreadPool(Some(runtime)))
        };
        Ok(Workers {
            readers: pool("reader", || ())?,
            scanners: pool("scanner", || ())?,
            background: pool("background", lower_thread_priority)?,
        })
    }
}

impl WorkerThreadPool {
    /// Runs `work` on one of the pool's threads.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T> + 'static {
        run_on(self.0.as_ref().expect("runtime is present until drop").handle().clone(), work)
    }
}

impl Drop for WorkerThreadPool {
    fn drop(&mut self) {
        // The jobs are read-only, so there is no need to wait for them.
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// The number of threads in each pool.
pub(crate) fn pool_threads() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from).max(THREADS_MIN)
}

/// Runs the closure inline, or on a blocking thread if `is_large`. The current thread serves other
/// clients and may be the replica's.
pub(crate) async fn offload_if<T: Send + 'static>(
    is_large: bool,
    offload_if: impl FnOnce() -> T + Send + 'static,
) -> T {
    if is_large { run_on(Handle::current(), offload_if).await } else { offload_if() }
}

async fn run_on<T: Send + 'static>(pool: Handle, work: impl FnOnce() -> T + Send + 'static) -> T {
    let result = Arc::new(Mutex::new(None));
    let slot = result.clone();
    let job: Job = Box::new(move || {
        // Skip the job if the caller was cancelled.
        if Arc::strong_count(&slot) > 1 {
            let result = paced(|| catch_unwind(AssertUnwindSafe(work)));
            *slot.lock().unwrap_or_else(PoisonError::into_inner) = Some(result);
        }
    });
    let _ = pool.spawn_blocking(job).await;
    let result = result.lock().unwrap_or_else(PoisonError::into_inner).take();
    match result {
        Some(result) => result.unwrap_or_else(|panic| resume_unwind(panic)),
        // The member is shutting down.
        None => std::future::pending().await,
    }
}
