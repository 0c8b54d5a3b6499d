//! Delivers the responses to a batch of writes with one wake-up in each direction.
//!
//! Waking a task from another thread costs a system call, whereas waking it from its own executor
//! does not. So the replica's thread wakes only the first caller, which passes on the other
//! responses. The thread sleeps until all are received, and then finds the callers' next writes as
//! one batch. If the first caller is late, the thread delivers the responses itself.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::time::Duration;
use tokio::sync::oneshot;

/// Maximum time that the replica's thread waits for the callers.
const RECEIPT_TIMEOUT: Duration = Duration::from_millis(1);
/// Minimum number of responses for which the saved wake-ups outweigh that of the replica's thread.
pub(crate) const BATCH_MIN: usize = 4;

pub(crate) type Reply<T> = oneshot::Sender<Response<T>>;

pub(crate) struct Response<T> {
    value: T,
    batch: Option<Arc<Batch<T>>>,
}

struct Batch<T> {
    undelivered: Mutex<Vec<(Reply<T>, T)>>,
    /// Dropping it wakes the replica's thread.
    _receipt: mpsc::SyncSender<Infallible>,
}

/// Once this returns, no response depends on another caller's future.
pub(crate) fn deliver<T>(mut responses: Vec<(Reply<T>, T)>) {
    responses.retain(|(reply, _)| !reply.is_closed());
    if responses.len() < BATCH_MIN {
        return responses
            .into_iter()
            .for_each(|(reply, value)| drop(reply.send(Response { value, batch: None })));
    }

    let (reply, value) = responses.remove(0);
    let (_receipt, received) = mpsc::sync_channel(0);
    let batch = Arc::new(Batch { undelivered: Mutex::new(responses), _receipt });
    let unreceived = Arc::downgrade(&batch);
    drop(reply.send(Response { value, batch: Some(batch) }));

    let _ = received.recv_timeout(RECEIPT_TIMEOUT);
    if let Some(batch) = unreceived.upgrade() {
        batch.flush(None);
    }
}

impl<T> Response<T> {
    pub(crate) fn receive(self) -> T {
        if let Some(batch) = &self.batch {
            batch.flush(Some(batch));
        }
        self.value
    }
}

impl<T> Batch<T> {
    fn flush(&self, receipt: Option<&Arc<Batch<T>>>) {
        let undelivered =
            std::mem::take(&mut *self.undelivered.lock().unwrap_or_else(PoisonError::into_inner));
        for (reply, value) in undelivered {
            drop(reply.send(Response { value, batch: receipt.cloned() }));
        }
    }
}

/// The first caller may drop its future instead of receiving the response.
impl<T> Drop for Batch<T> {
    fn drop(&mut self) {
        self.flush(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_that_does_not_poll_withholds_no_response() {
        let (replies, receivers): (Vec<_>, Vec<_>) =
            (0..BATCH_MIN).map(|_| oneshot::channel()).unzip();
        deliver(replies.into_iter().zip(0..).collect());
        for (value, mut receiver) in receivers.into_iter().enumerate().rev() {
            assert_eq!(value, receiver.try_recv().unwrap().receive());
        }
    }

    #[test]
    fn first_response_delivers_the_others_when_received_or_dropped() {
        for consume in [Response::receive, drop] {
            let (reply, mut receiver) = oneshot::channel();
            let batch = Batch {
                undelivered: Mutex::new(vec![(reply, ())]),
                _receipt: mpsc::sync_channel(0).0,
            };
            consume(Response { value: (), batch: Some(Arc::new(batch)) });
            assert!(receiver.try_recv().is_ok());
        }
    }
}
