//! Worker threads for jobs that would block a serving thread too long: large reads, large answers, checksums.

use crate::priority::give_way;
use keyspace::Query;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, PoisonError};
use storage::paced;
use tokio::runtime::{Builder, Handle, Runtime};

/// There may be so many workers of each kind even on few cores: two checksums may take one each for long.
const THREADS_MIN: usize = 4;

/// One type for all jobs, so that tokio's tasks are compiled once for them.
type Job = Box<dyn FnOnce() + Send>;

/// The workers of a member. They start when there is work, and end when there has been none for a while.
pub(crate) struct Workers {
    /// For reads that are not quick, such as pages.
    pub(crate) readers: WorkerThreadPool,
    /// For reads that sort, filter or compare a whole span. Pages must not wait behind those.
    pub(crate) scanners: WorkerThreadPool,
    /// For checksums and the rest of long ranges. They have a lower priority.
    pub(crate) background: WorkerThreadPool,
}

/// Threads with a queue.
pub(crate) struct WorkerThreadPool(Option<Runtime>);

impl Workers {
    pub(crate) fn new(name: &str) -> io::Result<Workers> {
        let threads = std::thread::available_parallelism().map_or(1, usize::from).max(THREADS_MIN);
        let pool = |kind: &str, begin: fn()| {
            let mut builder = Builder::new_current_thread();
            builder.thread_name(format!("{name}-{kind}")).max_blocking_threads(threads).on_thread_start(begin);
            builder.build().map(|runtime| WorkerThreadPool(Some(runtime)))
        };
        Ok(Workers {
            readers: pool("reader", || ())?,
            scanners: pool("scanner", || ())?,
            background: pool("background", give_way)?,
        })
    }

    /// The workers that read the answer to a query, or its beginning.
    pub(crate) fn for_query(&self, query: &Query) -> &WorkerThreadPool {
        if query.is_scan() { &self.scanners } else { &self.readers }
    }
}

impl WorkerThreadPool {
    /// Runs `make` on one of the pool's threads.
    pub(crate) fn run<T: Send + 'static>(&self, make: impl FnOnce() -> T + Send + 'static) -> impl Future<Output = T> + 'static {
        run_on(self.0.as_ref().expect("it is there until this is dropped").handle().clone(), make)
    }
}

impl Drop for WorkerThreadPool {
    fn drop(&mut self) {
        // Their jobs only read.
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

/// Runs `make` here, or on another thread if `is_much`: this one has other clients, and may be the replica's.
pub(crate) async fn make<T: Send + 'static>(is_much: bool, make: impl FnOnce() -> T + Send + 'static) -> T {
    if is_much { run_on(Handle::current(), make).await } else { make() }
}

async fn run_on<T: Send + 'static>(pool: Handle, make: impl FnOnce() -> T + Send + 'static) -> T {
    let made = Arc::new(Mutex::new(None));
    let place = made.clone();
    let job: Job = Box::new(move || {
        // The job is skipped if its caller has gone.
        if Arc::strong_count(&place) > 1 {
            let made = paced(|| catch_unwind(AssertUnwindSafe(make)));
            *place.lock().unwrap_or_else(PoisonError::into_inner) = Some(made);
        }
    });
    let _ = pool.spawn_blocking(job).await;
    let made = made.lock().unwrap_or_else(PoisonError::into_inner).take();
    match made {
        Some(made) => made.unwrap_or_else(|panic| resume_unwind(panic)),
        // The member stops.
        None => std::future::pending().await,
    }
}
