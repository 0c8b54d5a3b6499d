//! Monitors essential tasks. A panic in one stops the server, like a panic in an event loop or a disk thread.
//!
//! tokio confines a panic to its task. That suits a connection, whose client reconnects, but nothing restarts a task that must
//! run for the server's lifetime.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::Notify;

/// Reports panics of the watched tasks. Clones share the state.
#[derive(Clone, Debug, Default)]
pub struct PanicWatch(Arc<Notify>);

impl PanicWatch {
    /// Wraps a task so that its panic is reported. Normal completion is not an error.
    pub fn task<F: Future>(&self, task: F) -> impl Future<Output = F::Output> + use<F> {
        WatchedFuture { task: Box::pin(task), panics: self.0.clone() }
    }

    /// Waits until a watched task panics.
    pub async fn panicked(&self) {
        self.0.notified().await;
    }
}

struct WatchedFuture<F> {
    task: Pin<Box<F>>,
    panics: Arc<Notify>,
}

impl<F: Future> Future for WatchedFuture<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let WatchedFuture { task, panics } = &mut *self;
        let _guard = PanicGuard(panics);
        task.as_mut().poll(cx)
    }
}

struct PanicGuard<'a>(&'a Notify);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_told_and_an_end_is_not() {
        let panic_watch = PanicWatch::default();
        let ends = tokio::spawn(panic_watch.task(async {}));
        let goes = tokio::spawn(panic_watch.task(std::future::pending::<()>()));
        goes.abort();
        assert!(ends.await.is_ok() && goes.await.is_err());
        let told = panic_watch.clone();
        let told = tokio::spawn(async move { told.panicked().await });
        tokio::task::yield_now().await;
        assert!(!told.is_finished());
        assert!(tokio::spawn(panic_watch.task(async { panic!("intentional panic") })).await.is_err());
        told.await.expect("panic is reported");
    }
}
