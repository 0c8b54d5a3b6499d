//! Cuts the bytes of a streaming call into the units that the gateway converts to JSON.

use crate::listen::limits::retry::Backoff;
use crate::listen::limits::{Budgets, SMALL_MESSAGE_BYTES};
use crate::listen::reads::streamed::FIRST_BYTES;
use crate::listen::services::response_stream::ResponseStream;
use bytes::{Buf, Bytes, BytesMut};
use etcd_wire::grpc::PREFIX_BYTES;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use tonic::Status;

/// Minimum size of a part of a divided message, except the last.
const PART_BYTES: usize = 256 << 10;

/// Reads whole messages, because some clients take each HTTP chunk for a line. Only a watch
/// response above [`FIRST_BYTES`] is divided, between its events.
pub(super) struct MessageReader {
    responses: ResponseStream,
    /// The unread bytes of the last batch.
    batch: Bytes,
    /// Bytes of the current message that were taken from the batches, but not returned.
    buffer: BytesMut,
    /// Bytes of the current message that have not been taken from the batches.
    missing_bytes: usize,
}

/// A message without its prefix, or a run of its fields that ends with an event.
pub(super) struct MessagePart {
    pub(super) bytes: Bytes,
    pub(super) is_first: bool,
    pub(super) is_last: bool,
}

impl MessageReader {
    pub(super) fn new(responses: ResponseStream) -> MessageReader {
        MessageReader { responses, batch: Bytes::new(), buffer: BytesMut::new(), missing_bytes: 0 }
    }

    /// The next part; `None` after the last message.
    pub(super) async fn next(&mut self, budgets: &Budgets) -> Result<Option<MessagePart>, Status> {
        let is_first = self.missing_bytes == 0;
        if is_first {
            if !self.fill_batch().await? {
                return Ok(None);
            }
            let length = (&self.batch.split_to(PREFIX_BYTES)[1..]).get_u32() as usize;
            if length <= self.batch.len() {
                let bytes = self.batch.split_to(length);
                return Ok(Some(MessagePart { bytes, is_first, is_last: true }));
            }
            self.missing_bytes = length;
        }

        let is_divided = !is_first || self.missing_bytes > FIRST_BYTES;
        let bytes = if is_divided { PART_BYTES } else { self.missing_bytes };
        self.wait_for_memory(budgets, bytes).await;
        self.buffer.reserve(bytes);

        while self.missing_bytes > 0 {
            if is_divided
                && self.buffer.len() >= PART_BYTES
                && let length @ PART_BYTES.. = complete_fields(&self.buffer)
            {
                let bytes = self.buffer.split_to(length).freeze();
                return Ok(Some(MessagePart { bytes, is_first, is_last: false }));
            }
            if !self.fill_batch().await? {
                return Err(Status::internal("the response ends within a message"));
            }
            let taken = self.batch.split_to(self.missing_bytes.min(self.batch.len()));
            self.missing_bytes -= taken.len();
            self.buffer.extend_from_slice(&taken);
        }
        let bytes = std::mem::take(&mut self.buffer).freeze();
        Ok(Some(MessagePart { bytes, is_first, is_last: true }))
    }

    /// Waits until the connection may hold the text of `bytes` more. The batch is charged to the
    /// same budget, so keeping it meanwhile could block its own release.
    async fn wait_for_memory(&mut self, budgets: &Budgets, bytes: usize) {
        // A large piece was admitted when it was read.
        if self.batch.len() > 2 * SMALL_MESSAGE_BYTES || budgets.may_stream(bytes) {
            return;
        }
        self.batch = Bytes::copy_from_slice(&self.batch);
        let mut backoff = Backoff::default();
        while !budgets.may_stream(bytes) {
            backoff.wait().await;
        }
    }

    /// Returns false at the end of the stream.
    async fn fill_batch(&mut self) -> Result<bool, Status> {
        if self.batch.is_empty() {
            // An idle stream must not keep the allocation.
            self.batch = Bytes::new();
            self.batch = self.responses.next_batch().await?.unwrap_or_default();
        }
        Ok(!self.batch.is_empty())
    }
}

/// The length of the complete fields at the start of a message.
fn complete_fields(message: &[u8]) -> usize {
    let mut rest = message;
    let mut length = 0;
    while let Ok((number, wire_type)) = decode_key(&mut rest)
        && skip_field(wire_type, number, &mut rest, DecodeContext::default()).is_ok()
    {
        length = message.len() - rest.len();
    }
    length
}
