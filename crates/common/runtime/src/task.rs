//! Helpers for spawning tasks and draining queues.

use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinHandle;

/// Maximum messages taken from one queue per loop iteration.
pub(crate) const BATCH_MAX: usize = 1024;

/// Moves ready messages from `queue` to `batch`. Returns whether there were any.
pub fn poll_batch<T>(
    queue: &mut UnboundedReceiver<T>,
    cx: &mut Context<'_>,
    batch: &mut Vec<T>,
) -> bool {
    // A closed queue is always ready, with zero messages.
    matches!(queue.poll_recv_many(cx, batch, BATCH_MAX), Poll::Ready(count) if count > 0)
}

/// The boxed future of a task.
pub type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Like `tokio::spawn`, but boxes the future to avoid monomorphizing for each future type.
pub fn spawn(task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    spawn_boxed(Box::pin(task))
}

pub(crate) fn spawn_boxed(task: Task) -> JoinHandle<()> {
    tokio::spawn(task)
}

/// Like [`spawn`], for a task that stays on the current thread.
pub fn spawn_local(task: impl Future<Output = ()> + 'static) -> JoinHandle<()> {
    spawn_boxed_local(Box::pin(task))
}

fn spawn_boxed_local(task: Pin<Box<dyn Future<Output = ()>>>) -> JoinHandle<()> {
    tokio::task::spawn_local(task)
}
