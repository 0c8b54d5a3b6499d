//! Limits the memory that responses to slow clients may hold. For requests, see `requests`.
//!
//! A response is charged until flow control has admitted its last byte. A client that keeps requesting without reading is
//! rejected.

use super::requests::CALL_BYTES;
use super::too_many;
use crate::budget::{BudgetShare, shared};
use crate::shared::unsent::UnreadAnswers;
use bytes::Bytes;
use etcd_wire::error::KnownError;
use keyspace::{Op, RangeRequest, TxnRequest};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

/// Minimum size of a response that stays charged after it is passed to the connection.
pub(crate) const ANSWER_BYTES: usize = 16 << 10;
/// Approximate total size of the large responses built concurrently. Each is in memory twice during encoding. Sizes are not known
/// in advance, so they are estimated from recent responses.
const LARGE_MIB: u32 = 32;
/// Initial size estimate for a large response.
const FIRST_BYTES: usize = 8 << 20;
/// Maximum number of requests waiting for a large-response permit.
const TURNS_MAX: usize = 1024;
/// Maximum number of in-flight deferrable commands. Each deferred response pins a view while it waits for a worker.
const DEFERRABLE_MAX: usize = 256;

/// The client port's budgets.
#[derive(Debug)]
pub(crate) struct ClientBudgets {
    pub(crate) unsent: UnreadAnswers,
    large: Arc<Semaphore>,
    /// Bounds the number of requests waiting on `large`.
    places: Semaphore,
    /// Permits for commands whose response may be deferred. Held until a worker starts the response.
    pub(crate) deferrable: Arc<Semaphore>,
    /// Running estimate of the size of a large response.
    expected: AtomicUsize,
}

/// A permit to build a response.
pub(crate) struct AnswerPermit(Option<OwnedSemaphorePermit>);

impl AnswerPermit {
    /// An empty permit, for a response that is not throttled.
    pub(crate) fn none() -> AnswerPermit {
        AnswerPermit(None)
    }
}

impl ClientBudgets {
    pub(crate) fn new(unsent: UnreadAnswers) -> ClientBudgets {
        ClientBudgets {
            unsent,
            large: Arc::new(Semaphore::new(LARGE_MIB as usize)),
            places: Semaphore::new(TURNS_MAX),
            deferrable: Arc::new(Semaphore::new(DEFERRABLE_MAX)),
            expected: AtomicUsize::new(FIRST_BYTES),
        }
    }

    /// Charges a small response that is blocked by flow control, plus the call that holds it.
    pub(crate) fn held_up(&self, bytes: usize) -> BudgetShare {
        self.unsent.hold(bytes + CALL_BYTES)
    }

    /// Charges a large buffer until it has been sent.
    pub(crate) fn text(&self, text: impl Into<Bytes>) -> Bytes {
        let text = text.into();
        let bytes = text.len();
        if bytes < ANSWER_BYTES { text } else { shared(text, Arc::new(self.unsent.hold(bytes))) }
    }

    /// Charges the large messages of a streamed response until they are sent. At the limit, such a message ends the stream with
    /// Unavailable, after which etcd's clients resume a watch.
    pub(crate) fn stream_chunk(&self, chunk: Vec<u8>) -> Result<Bytes, Status> {
        if chunk.len() >= ANSWER_BYTES && self.unsent.is_full() {
            return Err(Status::unavailable(KnownError::TooManyRequests.text()));
        }
        Ok(self.text(chunk))
    }

    /// Acquires a permit to build a response. A large response queues for it, and is rejected while too much response data is
    /// unread. The holder blocks other requests, so it should wait only for the local state machine, or for the log if it writes.
    pub(crate) async fn turn(&self, large: bool) -> Result<AnswerPermit, Status> {
        let permit = if large {
            let _place = self.places.try_acquire().map_err(|_| too_many())?;
            let mebibytes = u32::try_from(self.expected.load(Ordering::Relaxed) >> 20).unwrap_or(u32::MAX);
            let permit = self.large.clone().acquire_many_owned(mebibytes.clamp(1, LARGE_MIB)).await.expect("semaphore is never closed");
            Some(permit)
        } else {
            None
        };
        let room = if large { self.unsent.has_room() } else { !self.unsent.is_full() };
        if room { Ok(AnswerPermit(permit)) } else { Err(too_many()) }
    }

    /// The reservation for an encoded response of `bytes`, unless it is too small to count.
    pub(crate) fn reserve(&self, turn: &AnswerPermit, bytes: usize) -> Option<BudgetShare> {
        if turn.0.is_some() {
            // The estimate rises immediately and decays slowly.
            let before = self.expected.load(Ordering::Relaxed);
            self.expected.store(bytes.max(before - before / 64), Ordering::Relaxed);
        }
        (bytes >= ANSWER_BYTES).then(|| self.unsent.hold(bytes))
    }
}

/// Whether the response may contain more than 1,000 keys.
pub(crate) fn is_large(request: &RangeRequest) -> bool {
    const FEW: i64 = 1000;
    !request.range_end.is_empty() && !request.count_only && !(1..=FEW).contains(&request.limit)
}

/// Whether any range in the transaction, including nested ones, is large.
pub(crate) fn is_large_txn(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).any(|op| match op {
        Op::Range(range) => is_large(range),
        Op::Txn(txn) => is_large_txn(txn),
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::unsent::AnswerReservation;
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Waker};

    fn is_too_many(result: Result<AnswerPermit, Status>) -> bool {
        result.is_err_and(|status| status.message() == "etcdserver: too many requests")
    }

    #[tokio::test]
    async fn so_many_wait_for_their_turn_and_no_more() {
        let meter = ClientBudgets::new(UnreadAnswers::new(1 << 30));
        let mut running = Vec::new();
        for _ in 0..LARGE_MIB as usize * (1 << 20) / FIRST_BYTES {
            running.push(meter.turn(true).await.expect("permit is available"));
        }
        let mut cx = Context::from_waker(Waker::noop());
        let mut waiting: Vec<_> = (0..TURNS_MAX).map(|_| Box::pin(meter.turn(true))).collect();
        assert!(waiting.iter_mut().all(|turn| turn.as_mut().poll(&mut cx).is_pending()));
        assert!(is_too_many(meter.turn(true).await));
        assert!(meter.turn(false).await.is_ok(), "small responses must not wait");
        // A cancelled waiter frees its slot.
        waiting.pop();
        let mut last = pin!(meter.turn(true));
        assert!(last.as_mut().poll(&mut cx).is_pending());
        drop((running, waiting));
        assert!(last.await.is_ok());
    }

    #[test]
    fn unread_stream_messages_count_and_only_large_ones_end_a_stream_at_the_limit() {
        let meter = ClientBudgets::new(UnreadAnswers::new(ANSWER_BYTES));
        let send = |bytes| meter.stream_chunk(vec![0; bytes]);
        let unread = send(2 * ANSWER_BYTES).unwrap();
        assert_eq!(send(ANSWER_BYTES).unwrap_err().code(), tonic::Code::Unavailable);
        assert!(send(ANSWER_BYTES - 1).is_ok());
        drop(unread);
        assert!(send(ANSWER_BYTES).is_ok());
    }

    #[tokio::test]
    async fn what_was_made_counts_before_it_is_sent() {
        let unsent = UnreadAnswers::new(100);
        let meter = ClientBudgets::new(unsent.clone());
        let made = AnswerReservation::default();
        made.count(&unsent, 150);
        assert!(is_too_many(meter.turn(true).await) && meter.turn(false).await.is_ok());
        let more = AnswerReservation::default();
        more.count(&unsent, 50);
        assert!(is_too_many(meter.turn(false).await));
        drop((made, more));
        assert!(meter.turn(true).await.is_ok());
    }
}
