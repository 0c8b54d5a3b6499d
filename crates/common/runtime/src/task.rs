//! Tasks.

use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinHandle;

/// A loop takes at most so many messages of one queue in a turn.
const BATCH: usize = 1024;

/// Takes what a queue has for this turn of a loop. True if there is anything.
pub fn gather<T>(queue: &mut UnboundedReceiver<T>, cx: &mut Context<'_>, batch: &mut Vec<T>) -> bool {
    // A queue whose other ends are all gone is always ready, with nothing.
    matches!(queue.poll_recv_many(cx, batch, BATCH), Poll::Ready(count) if count > 0)
}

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
