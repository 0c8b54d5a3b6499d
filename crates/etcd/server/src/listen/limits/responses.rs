//! Limits the memory that responses to slow clients may hold. For requests, see `requests`.
//!
//! A response is charged until flow control has admitted its last byte. At the limit, new responses wait, and clients
//! that have stopped reading are disconnected.

use super::requests::CALL_BYTES;
use super::retry::overloaded;
use crate::budget::{BudgetReservation, with_reservation};
use crate::shared::unsent::UnsentResponses;
use bytes::Bytes;
use keyspace::{Op, RangeRequest, TxnRequest};
use runtime::memory_limit::MemoryLimit;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

/// Minimum size of a response that stays charged after it is passed to the connection.
pub(crate) const CHARGED_RESPONSE_BYTES_MIN: usize = 16 << 10;
/// Approximate total size of the large responses built concurrently. Each is in memory twice during encoding. Sizes are not known
/// in advance, so they are estimated from recent responses.
const LARGE_RESPONSES_MIB: u32 = 32;
/// Initial size estimate for a large response.
const INITIAL_ESTIMATE_BYTES: usize = 8 << 20;
/// Maximum number of requests waiting for a large-response permit.
const WAITERS_MAX: usize = 1024;
/// Maximum number of in-flight deferrable commands. Each deferred response pins a view while it waits for a worker.
const DEFERRABLE_MAX: usize = 256;

/// The client port's budgets.
#[derive(Debug)]
pub(crate) struct ClientBudgets {
    pub(crate) unsent: UnsentResponses,
    large: Arc<Semaphore>,
    /// The total permits of `large`.
    large_mebibytes: u32,
    /// Bounds the number of requests waiting on `large`.
    waiter_slots: Semaphore,
    /// Permits for commands whose response may be deferred. Held until a worker starts the response.
    pub(crate) deferrable: Arc<Semaphore>,
    /// Running estimate of the size of a large response.
    estimated_bytes: AtomicUsize,
}

/// A permit to build a response.
pub(crate) struct ResponsePermit(Option<OwnedSemaphorePermit>);

impl ResponsePermit {
    /// An empty permit, for a response that is not throttled.
    pub(crate) fn none() -> ResponsePermit {
        ResponsePermit(None)
    }
}

impl ClientBudgets {
    pub(crate) fn new(unsent: UnsentResponses, memory: MemoryLimit) -> ClientBudgets {
        let large_mebibytes = (memory.share(32, (LARGE_RESPONSES_MIB as usize) << 20) >> 20).max(1);
        ClientBudgets {
            unsent,
            large: Arc::new(Semaphore::new(large_mebibytes)),
            large_mebibytes: large_mebibytes as u32,
            waiter_slots: Semaphore::new(WAITERS_MAX),
            deferrable: Arc::new(Semaphore::new(DEFERRABLE_MAX)),
            estimated_bytes: AtomicUsize::new(INITIAL_ESTIMATE_BYTES),
        }
    }

    /// Charges a small response that is blocked by flow control, plus the call that holds it.
    pub(crate) fn reserve_blocked(&self, bytes: usize) -> BudgetReservation {
        self.unsent.reserve(bytes + CALL_BYTES)
    }

    /// Charges a large buffer until it has been sent.
    pub(crate) fn text(&self, text: impl Into<Bytes>) -> Bytes {
        let text = text.into();
        let bytes = text.len();
        if bytes < CHARGED_RESPONSE_BYTES_MIN { text } else { with_reservation(text, Arc::new(self.unsent.reserve(bytes))) }
    }

    /// Whether a subscription may send a message of `bytes` now. Only large messages are charged, so only they wait.
    pub(crate) fn may_stream(&self, bytes: usize) -> bool {
        bytes < CHARGED_RESPONSE_BYTES_MIN || !self.unsent.is_full()
    }

    /// Acquires a permit to build a response. A large response queues for it, and fails while too much response data is
    /// unread. The holder blocks other requests, so it should wait only for the local state machine, or for the log if it writes.
    pub(crate) async fn permit(&self, large: bool) -> Result<ResponsePermit, Status> {
        let permit = if large {
            let _slot = self.waiter_slots.try_acquire().map_err(|_| overloaded())?;
            let mebibytes = u32::try_from(self.estimated_bytes.load(Ordering::Relaxed) >> 20).unwrap_or(u32::MAX);
            let permit = self
                .large
                .clone()
                .acquire_many_owned(mebibytes.clamp(1, self.large_mebibytes))
                .await
                .expect("semaphore is never closed");
            Some(permit)
        } else {
            None
        };
        let has_capacity = if large { self.unsent.has_capacity() } else { !self.unsent.is_full() };
        if has_capacity { Ok(ResponsePermit(permit)) } else { Err(overloaded()) }
    }

    /// The reservation for an encoded response of `bytes`, unless it is too small to count.
    pub(crate) fn reserve(&self, permit: &ResponsePermit, bytes: usize) -> Option<BudgetReservation> {
        if permit.0.is_some() {
            // The estimate rises immediately and decays slowly.
            let before = self.estimated_bytes.load(Ordering::Relaxed);
            self.estimated_bytes.store(bytes.max(before - before / 64), Ordering::Relaxed);
        }
        (bytes >= CHARGED_RESPONSE_BYTES_MIN).then(|| self.unsent.reserve(bytes))
    }
}

/// Whether the response may contain more than 1,000 keys.
pub(crate) fn is_large(request: &RangeRequest) -> bool {
    const SMALL_LIMIT_MAX: i64 = 1000;
    !request.range_end.is_empty() && !request.count_only && !(1..=SMALL_LIMIT_MAX).contains(&request.limit)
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
    use crate::listen::limits::retry::is_overloaded;
    use crate::shared::unsent::ResponseReservation;
    use std::future::Future;
    use std::pin::pin;
    use std::task::{Context, Waker};

    fn is_too_many(result: Result<ResponsePermit, Status>) -> bool {
        result.is_err_and(|status| is_overloaded(&status))
    }

    #[tokio::test]
    async fn permit_queue_is_bounded() {
        let budgets = ClientBudgets::new(UnsentResponses::new(1 << 30), MemoryLimit::default());
        let mut running = Vec::new();
        for _ in 0..LARGE_RESPONSES_MIB as usize * (1 << 20) / INITIAL_ESTIMATE_BYTES {
            running.push(budgets.permit(true).await.expect("permit is available"));
        }
        let mut cx = Context::from_waker(Waker::noop());
        let mut waiting: Vec<_> = (0..WAITERS_MAX).map(|_| Box::pin(budgets.permit(true))).collect();
        assert!(waiting.iter_mut().all(|permit| permit.as_mut().poll(&mut cx).is_pending()));
        assert!(is_too_many(budgets.permit(true).await));
        assert!(budgets.permit(false).await.is_ok(), "small responses must not wait");
        // A cancelled waiter frees its slot.
        waiting.pop();
        let mut last = pin!(budgets.permit(true));
        assert!(last.as_mut().poll(&mut cx).is_pending());
        drop((running, waiting));
        assert!(last.await.is_ok());
    }

    #[test]
    fn only_large_stream_messages_wait_at_limit() {
        let budgets = ClientBudgets::new(UnsentResponses::new(CHARGED_RESPONSE_BYTES_MIN), MemoryLimit::default());
        let unread = budgets.text(vec![0; 2 * CHARGED_RESPONSE_BYTES_MIN]);
        assert!(!budgets.may_stream(CHARGED_RESPONSE_BYTES_MIN) && budgets.may_stream(CHARGED_RESPONSE_BYTES_MIN - 1));
        drop(unread);
        assert!(budgets.may_stream(CHARGED_RESPONSE_BYTES_MIN));
    }

    #[tokio::test]
    async fn responses_are_charged_before_sending() {
        let unsent = UnsentResponses::new(100);
        let budgets = ClientBudgets::new(unsent.clone(), MemoryLimit::default());
        let reservation = ResponseReservation::default();
        reservation.charge(&unsent, 150);
        assert!(is_too_many(budgets.permit(true).await) && budgets.permit(false).await.is_ok());
        let more = ResponseReservation::default();
        more.charge(&unsent, 50);
        assert!(is_too_many(budgets.permit(false).await));
        drop((reservation, more));
        assert!(budgets.permit(true).await.is_ok());
    }
}
