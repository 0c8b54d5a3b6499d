//! A Tokio runtime on a dedicated thread.

use std::thread::JoinHandle;
use std::time::Duration;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Shuts down on drop.
pub struct Executor {
    handle: Handle,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Executor {
    pub fn start(name: &str) -> Executor {
        let runtime = Builder::new_current_thread().enable_all().build().expect("build runtime");
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let run = move || {
            let _ = runtime.block_on(stopped);
        };
        let thread =
            std::thread::Builder::new().name(name.to_owned()).spawn(run).expect("spawn thread");
        Executor { handle, stop: Some(stop), thread: Some(thread) }
    }

    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Waits for the tasks, and returns whether they ended within the timeout.
    pub fn join(&self, tasks: Vec<tokio::task::JoinHandle<()>>, timeout: Duration) -> bool {
        let all = async {
            for task in tasks {
                task.await.expect("join a task");
            }
        };
        self.handle.block_on(async { tokio::time::timeout(timeout, all).await.is_ok() })
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        drop(self.stop.take());
        // Do not block while unwinding.
        if !std::thread::panicking()
            && let Some(thread) = self.thread.take()
        {
            thread.join().expect("join runtime thread");
        }
    }
}
