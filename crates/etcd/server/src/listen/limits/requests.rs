//! Limits the memory that clients' requests hold, on all transports and from the first byte to the end of the call.

use super::retry::overloaded;
use super::streams::{STREAM_BYTES, StreamBudget, StreamReservation};
use super::uploads::UploadQueue;
use crate::budget::{BudgetReservation, ByteBudget};
use bytes::Bytes;
use etcd_wire::error::{ClientError, KnownError};
use etcd_wire::transcode::{MessageType, count_list_items};
use http_body_util::BodyExt;
use http2::MemoryReservation;
use runtime::memory_limit::MemoryLimit;
use tonic::Status;
use tonic::body::Body;

/// Maximum total size of headers, incomplete requests and the messages of running calls.
const REQUEST_BYTES_MAX: usize = 128 << 20;
/// Extra budget for connections and small buffers, so that large requests are turned away first.
const HEADROOM_BYTES: usize = 16 << 20;
/// Maximum size of a buffer that may use the headroom.
const SMALL_BUFFER_BYTES: usize = 64 << 10;
/// Maximum total size of complete, uncompressed KV requests: the capacity of the replica's queue, in which they wait.
const KV_BYTES_MAX: usize = 512 << 20;
/// Approximate memory of an open call.
pub(crate) const CALL_BYTES: usize = 4 << 10;
/// Maximum size of a message that is not counted. Small calls share no counter between threads, and work when the budget is exhausted.
const UNCOUNTED_BYTES: usize = 1 << 10;
/// Approximate memory of a decoded list item, such as an operation of a transaction.
const ITEM_BYTES: usize = 256;
/// Maximum number of list items of a request in the KV budget.
const KV_ITEMS_MAX: usize = 16 << 10;

/// The member's budgets for requests. Clones share them.
#[derive(Clone)]
pub(crate) struct RequestBudget {
    requests: ByteBudget,
    kv: ByteBudget,
    pub(crate) uploads: UploadQueue,
}

/// The reservation for an open call, released on drop.
pub(crate) enum CallPermit {
    Short { _share: BudgetReservation },
    LongLived { _reservation: StreamReservation },
}

impl RequestBudget {
    /// The budgets grow with `--max-request-bytes`, so that the largest request fits, also as JSON and beside its decoded form.
    pub(crate) fn new(max_request_bytes: usize, memory: MemoryLimit) -> RequestBudget {
        let budget = |bytes: usize| ByteBudget::new(bytes.max(max_request_bytes.min(i32::MAX as usize) * 4));
        RequestBudget {
            requests: budget(memory.share(4, REQUEST_BYTES_MAX)),
            kv: budget(memory.share(8, KV_BYTES_MAX)),
            uploads: UploadQueue::new(memory),
        }
    }

    /// The permit for one open call.
    pub(crate) fn call(&self, is_long_lived: bool, streams: &StreamBudget) -> Result<CallPermit, Status> {
        Ok(if is_long_lived {
            CallPermit::LongLived { _reservation: streams.reserve(STREAM_BYTES)? }
        } else {
            CallPermit::Short { _share: self.short_call()? }
        })
    }

    /// The reservation for a call that is not long-lived.
    pub(crate) fn short_call(&self) -> Result<BudgetReservation, Status> {
        self.requests.try_reserve(CALL_BYTES).ok_or_else(overloaded)
    }

    /// The reservation for a message and its decoded form, to be taken before decoding. A request that is much larger in memory than on
    /// the wire cannot use the KV budget.
    pub(crate) fn decoded(
        &self,
        input: Option<&'static MessageType>,
        message: &[u8],
        is_uncompressed_kv: bool,
    ) -> Result<Option<BudgetReservation>, Status> {
        if message.len() <= UNCOUNTED_BYTES {
            return Ok(None);
        }
        let items = input.map_or(0, |input| count_list_items(input, message));
        let is_kv = is_uncompressed_kv && items <= KV_ITEMS_MAX;
        self.message(items.saturating_mul(ITEM_BYTES).saturating_add(message.len()), is_kv)
    }

    /// The reservation for a complete message, if it needs one.
    pub(crate) fn message(&self, bytes: usize, is_kv: bool) -> Result<Option<BudgetReservation>, Status> {
        let budget = if is_kv { &self.kv } else { &self.requests };
        if bytes > budget.limit() {
            // A retry cannot succeed.
            return Err(ClientError::from(KnownError::TooManyRequests).into());
        }
        (bytes > UNCOUNTED_BYTES).then(|| budget.try_reserve(bytes).ok_or_else(overloaded)).transpose()
    }

    /// The reservation for the buffers of one connection.
    pub(crate) fn connection(&self) -> MemoryReservation {
        let mut reservation = self.requests.force_reserve(0);
        Box::new(move |bytes| reservation.resize(bytes, HEADROOM_BYTES))
    }

    pub(crate) fn buffer(&self, body: Body) -> RequestBuffer {
        RequestBuffer { body, bytes: Vec::new(), start: 0, reservation: self.requests.force_reserve(0) }
    }
}

/// Collects a request body until a message is complete. It frees its memory as messages are consumed.
pub(crate) struct RequestBuffer {
    body: Body,
    bytes: Vec<u8>,
    /// Offset of the first unread byte.
    start: usize,
    reservation: BudgetReservation,
}

impl RequestBuffer {
    pub(crate) fn unread(&self) -> &[u8] {
        &self.bytes[self.start..]
    }

    /// Appends the next chunk. Returns false at the end of the body.
    pub(crate) async fn fill(&mut self) -> Result<bool, Status> {
        let Some(frame) = self.body.frame().await.transpose()? else {
            self.body = Body::empty();
            return Ok(false);
        };
        let chunk: Bytes = frame.into_data().unwrap_or_default();
        if !self.reserve(self.bytes.len() + chunk.len()) {
            return Err(overloaded());
        }
        self.bytes.extend_from_slice(&chunk);
        Ok(true)
    }

    pub(crate) fn consume(&mut self, count: usize) {
        self.start += count;
        if self.start >= self.unread().len() {
            (self.bytes, self.start) = (self.unread().to_vec(), 0);
            self.reserve(self.bytes.len());
        }
    }

    fn reserve(&mut self, bytes: usize) -> bool {
        self.reservation
            .resize(bytes.saturating_sub(UNCOUNTED_BYTES), if bytes <= SMALL_BUFFER_BYTES { HEADROOM_BYTES } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn budgets_enforce_limits_independently() {
        let budget = RequestBudget::new(0, Default::default());
        let _full = [(512 << 20, true), (128 << 20, false)].map(|(limit, is_kv)| {
            assert!(budget.message(limit + 1, is_kv).is_err());
            budget.message(limit, is_kv).unwrap()
        });
        assert!(budget.short_call().is_err() && budget.message(UNCOUNTED_BYTES, false).is_ok());
        assert!(budget.call(true, &StreamBudget::new(Default::default())).is_ok());
        let mut connection = budget.connection();
        assert!(connection(16 << 20) && !connection((16 << 20) + 1) && connection(0));
    }
}
