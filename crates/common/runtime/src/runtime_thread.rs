//! A thread with a dedicated tokio runtime.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::thread::JoinHandle;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::LocalSet;

/// Creates a task on the thread that will run it.
pub type MakeLocalTask = Box<dyn FnOnce() -> Pin<Box<dyn Future<Output = ()>>> + Send>;

/// A running thread. Dropping it cancels its tasks and joins the thread, because the tasks hold the
/// server's files and ports.
pub(crate) struct RuntimeThread {
    pub(crate) runtime: Handle,
    /// The thread runs until the sender is dropped.
    running: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

impl RuntimeThread {
    /// Spawns the thread and runs the task that `make` returns on it. `blocking_max` limits the
    /// size of its blocking pool.
    pub(crate) fn start(
        name: String,
        blocking_max: usize,
        make: Option<MakeLocalTask>,
    ) -> io::Result<RuntimeThread> {
        let (running, stopped) = oneshot::channel::<()>();
        let (handle_tx, handle_rx) = std::sync::mpsc::channel();
        // Create and drop the runtime on the new thread: neither is allowed inside another runtime.
        let thread = std::thread::Builder::new().name(name).spawn(move || {
            let runtime = match Builder::new_current_thread()
                .enable_all()
                .max_blocking_threads(blocking_max)
                .build()
            {
                Ok(runtime) => runtime,
                Err(error) => return drop(handle_tx.send(Err(error))),
            };
            let _ = handle_tx.send(Ok(runtime.handle().clone()));
            LocalSet::new().block_on(&runtime, async {
                if let Some(make) = make {
                    crate::task::spawn_local(make());
                }
                let _ = stopped.await;
            });
            runtime.shutdown_background();
        })?;
        let runtime = handle_rx.recv().map_err(io::Error::other)??;
        Ok(RuntimeThread { runtime, running: Some((running, thread)) })
    }
}

impl Drop for RuntimeThread {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.running.take() {
            drop(running);
            let _ = thread.join();
        }
    }
}
