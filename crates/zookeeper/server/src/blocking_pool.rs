//! Runs blocking calls (file or network access) off the server's thread.

use std::io;
use std::sync::Arc;
use tokio::sync::{Semaphore, oneshot};

/// A limited number of threads for blocking calls. They do not belong to the runtime, so a stopping
/// server does not wait for them.
#[derive(Clone, Debug)]
pub(crate) struct BlockingPool(Arc<Semaphore>);

impl BlockingPool {
    pub(crate) fn new(threads: usize) -> BlockingPool {
        BlockingPool(Arc::new(Semaphore::new(threads)))
    }

    /// Runs `work` once a thread is available. Dropping the future cancels queued work; started
    /// work holds its thread until it finishes.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        let permit = self.0.clone().acquire_owned().await.map_err(io::Error::other)?;
        let (sender, result) = oneshot::channel();
        std::thread::Builder::new().name("zk-blocking".to_owned()).spawn(move || {
            let _ = sender.send(work());
            drop(permit);
        })?;
        result.await.map_err(|_| io::Error::other("blocking task panicked"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::time::timeout;

    #[tokio::test]
    async fn hung_call_blocks_only_the_pool_and_cancelled_calls_are_dropped() {
        const SHORT_TIMEOUT: Duration = Duration::from_millis(20);
        let pool = BlockingPool::new(1);
        let (unblock, blocked) = std::sync::mpsc::channel::<()>();
        let (started_tx, started_rx) = std::sync::mpsc::channel();
        assert!(timeout(SHORT_TIMEOUT, pool.run(move || blocked.recv())).await.is_err());
        assert!(timeout(SHORT_TIMEOUT, pool.run(move || started_tx.send(()))).await.is_err());
        drop(unblock);
        assert_eq!(pool.run(|| 7).await.ok(), Some(7));
        assert!(started_rx.recv().is_err(), "cancelled call must not run");
    }
}
