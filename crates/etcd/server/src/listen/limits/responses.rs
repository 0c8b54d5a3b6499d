//! Limits the memory that responses to slow clients may hold. For requests, see `requests`.
//!
//! A response counts until the client's window has taken its last byte. A client that requests everything and reads nothing is rejected.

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

/// What is smaller is not counted once it is on its way to the connection.
pub(crate) const ANSWER_BYTES: usize = 16 << 10;
/// About so many mebibytes of large answers are made at a time: each is in memory twice while it is encoded. How large one is, is known
/// only afterwards, so it is taken to be about as large as those before it.
const LARGE_MIB: u32 = 32;
/// As large is the first one taken to be.
const FIRST_BYTES: usize = 8 << 20;
/// So many requests may wait for their turn to be answered largely.
const TURNS_MAX: usize = 1024;
/// Each deferred answer keeps a view while it waits for a worker.
const DEFERRABLE_MAX: usize = 256;

/// The client port's budgets.
#[derive(Debug)]
pub(crate) struct ClientBudgets {
    pub(crate) unsent: UnreadAnswers,
    large: Arc<Semaphore>,
    /// Places to wait for one of these.
    places: Semaphore,
    /// Places for commands whose answer may be deferred, until a worker has begun that answer.
    pub(crate) deferrable: Arc<Semaphore>,
    /// How large large answers have been lately.
    expected: AtomicUsize,
}

/// A permit to build a response.
pub(crate) struct AnswerPermit(Option<OwnedSemaphorePermit>);

impl AnswerPermit {
    /// Of an answer that waits for no turn.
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

    /// A small answer that its client has no room for. It counts with the call that holds it.
    pub(crate) fn held_up(&self, bytes: usize) -> BudgetShare {
        self.unsent.hold(bytes + CALL_BYTES)
    }

    /// A text, which counts until its client has taken it.
    pub(crate) fn text(&self, text: impl Into<Bytes>) -> Bytes {
        let text = text.into();
        let bytes = text.len();
        if bytes < ANSWER_BYTES { text } else { shared(text, Arc::new(self.unsent.hold(bytes))) }
    }

    /// Counts the large messages of a streamed response until the client has taken them. At the limit such a message ends the stream
    /// with Unavailable, after which etcd's clients resume a watch.
    pub(crate) fn stream_chunk(&self, chunk: Vec<u8>) -> Result<Bytes, Status> {
        if chunk.len() >= ANSWER_BYTES && self.unsent.is_full() {
            return Err(Status::unavailable(KnownError::TooManyRequests.text()));
        }
        Ok(self.text(chunk))
    }

    /// Gets a permit to build a response. A large response waits for its turn, and is refused while clients leave too much unread.
    /// The holder blocks other requests, so it should wait only for the local state machine, or for the log if it writes.
    pub(crate) async fn turn(&self, large: bool) -> Result<AnswerPermit, Status> {
        let permit = if large {
            let _place = self.places.try_acquire().map_err(|_| too_many())?;
            let mebibytes = u32::try_from(self.expected.load(Ordering::Relaxed) >> 20).unwrap_or(u32::MAX);
            let permit = self.large.clone().acquire_many_owned(mebibytes.clamp(1, LARGE_MIB)).await.expect("never closed");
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
            // One that is larger counts at once, smaller ones by and by.
            let before = self.expected.load(Ordering::Relaxed);
            self.expected.store(bytes.max(before - before / 64), Ordering::Relaxed);
        }
        (bytes >= ANSWER_BYTES).then(|| self.unsent.hold(bytes))
    }
}

/// Whether an answer may hold more than some hundred keys.
pub(crate) fn is_large(request: &RangeRequest) -> bool {
    const FEW: i64 = 1000;
    !request.range_end.is_empty() && !request.count_only && !(1..=FEW).contains(&request.limit)
}

/// The same for any range within.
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
            running.push(meter.turn(true).await.expect("it is their turn"));
        }
        let mut cx = Context::from_waker(Waker::noop());
        let mut waiting: Vec<_> = (0..TURNS_MAX).map(|_| Box::pin(meter.turn(true))).collect();
        assert!(waiting.iter_mut().all(|turn| turn.as_mut().poll(&mut cx).is_pending()));
        assert!(is_too_many(meter.turn(true).await));
        assert!(meter.turn(false).await.is_ok(), "small ones wait for nobody");
        // One who goes away leaves its place to another.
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
