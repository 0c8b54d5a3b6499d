//! Tasks.

use std::pin::Pin;
use tokio::task::JoinHandle;

/// The boxed future of a task.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// As `tokio::spawn`, which is compiled anew for each type of future. This is compiled once.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(task))
}

fn spawn_boxed(task: Task) -> JoinHandle<()> {
    tokio::spawn(task)
}

/// The same for a task that stays on this thread.
pub fn spawn_local(task: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
    spawn_boxed_local(Box::pin(task))
}

fn spawn_boxed_local(task: Pin<Box<dyn Future<Output = ()>>>) -> JoinHandle<()> {
    tokio::task::spawn_local(task)
}
