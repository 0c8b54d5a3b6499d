//! A dedicated thread for TLS handshakes.
//!
//! An RSA handshake takes about a millisecond. After a failure, a thousand clients may reconnect at
//! once, and a leader whose heartbeats queued behind their handshakes would be deposed. File reads
//! also run on this thread, because the disk may be slow.

use std::io::{Error, Result};
use std::sync::Arc;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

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
    /// Spawns the thread.
    pub fn start(name: &str) -> Result<HandshakeThread> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let (alive, shutdown) = oneshot::channel::<()>();
        std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            let _ = runtime.block_on(shutdown);
            runtime.shutdown_background();
        })?;
        Ok(HandshakeThread { runtime: handle, _alive: Arc::new(alive) })
    }

    /// Runs a task until it or the thread ends.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    /// Runs `work` on the handshake thread and awaits the result. Dropping the future aborts the
    /// task.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T> {
        let task = self.runtime.spawn(work);
        let _abort_guard = AbortOnDrop(task.abort_handle());
        task.await.map_err(Error::other)
    }
}
