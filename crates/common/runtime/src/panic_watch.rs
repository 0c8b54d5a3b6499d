//! Monitors essential tasks. A panic in one stops the server, like a panic in an event loop or a
//! disk thread.
//!
//! tokio confines a panic to its task. That suits a connection, whose client reconnects, but
//! nothing restarts a task that must run for the server's lifetime.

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
    async fn reports_panic_but_not_completion_or_abort() {
        let panic_watch = PanicWatch::default();
        let completed = tokio::spawn(panic_watch.task(async {}));
        let aborted = tokio::spawn(panic_watch.task(std::future::pending::<()>()));
        aborted.abort();
        assert!(completed.await.is_ok() && aborted.await.is_err());
        let waiter = panic_watch.clone();
        let waiter = tokio::spawn(async move { waiter.panicked().await });
        tokio::task::yield_now().await;
        assert!(!waiter.is_finished());
        assert!(
            tokio::spawn(panic_watch.task(async { panic!("intentional panic") })).await.is_err()
        );
        waiter.await.expect("panic is reported");
    }
}
