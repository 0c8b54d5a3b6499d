//! Runs blocking calls (file or network access) off the server's thread.

use std::io;
use std::sync::Arc;
use tokio::sync::{Semaphore, oneshot};

/// A limited number of threads for blocking calls. They do not belong to the runtime, so a stopping server does not wait for them.
#[derive(Clone, Debug)]
pub(crate) struct BlockingPool(Arc<Semaphore>);

impl BlockingPool {
    pub(crate) fn new(threads: usize) -> BlockingPool {
        BlockingPool(Arc::new(Semaphore::new(threads)))
    }

    /// Runs `work` once a thread is available. Dropping the future cancels queued work; started work holds its thread until it
    /// finishes.
    pub(crate) async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let turn = self.0.clone().acquire_owned().await.map_err(io::Error::other)?;
        let (done, result) = oneshot::channel();
        std::thread::Builder::new().name("aside".to_owned()).spawn(move || {
            let _ = done.send(work());
            drop(turn);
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
    async fn a_call_that_hangs_holds_up_only_other_calls_and_they_do_not_pile_up() {
        const MOMENT: Duration = Duration::from_millis(20);
        let aside = BlockingPool::new(1);
        let (go_on, hangs) = std::sync::mpsc::channel::<()>();
        let (begin, begun) = std::sync::mpsc::channel();
        assert!(timeout(MOMENT, aside.run(move || hangs.recv())).await.is_err());
        assert!(timeout(MOMENT, aside.run(move || begin.send(()))).await.is_err());
        drop(go_on);
        assert_eq!(aside.run(|| 7).await.ok(), Some(7));
        assert!(begun.recv().is_err(), "cancelled call must not run");
    }
}
