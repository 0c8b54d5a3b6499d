//! A thread for handshakes.
//!
//! One costs a millisecond where keys are RSA's. After a failure a thousand clients come at once, and a member whose heartbeats waited behind them
//! would lose its leadership. Files are read there, too: a disk may be slow.

use std::io::{Error, Result};
use std::sync::Arc;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// How many threads may wait for name servers.
const WAITING: usize = 4;

/// A handle to the handshake thread. The thread ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub struct HandshakeThread {
    runtime: Handle,
    _alive: Arc<oneshot::Sender<()>>,
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl HandshakeThread {
    /// Starts it.
    pub fn start(name: &str) -> Result<HandshakeThread> {
        let runtime = Builder::new_current_thread().enable_all().max_blocking_threads(WAITING).build()?;
        let handle = runtime.handle().clone();
        let (alive, gone) = oneshot::channel::<()>();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            let _ = runtime.block_on(gone);
            runtime.shutdown_background();
        })?;
        Ok(HandshakeThread { runtime: handle, _alive: Arc::new(alive) })
    }

    /// Runs a task until it or the thread ends.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    /// Does something there, and waits for it here. It ends when nobody waits any more.
    pub(crate) async fn run<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> Result<T> {
        let task = self.runtime.spawn(work);
        let _ends = AbortOnDrop(task.abort_handle());
        task.await.map_err(Error::other)
    }
}
