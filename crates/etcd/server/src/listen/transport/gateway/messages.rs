//! Converts the messages of a streaming call to lines of JSON.
//!
//! A watch response arrives in pieces. How much of its line is sent at a time depends on the
//! protocol:
//!
//! - The streams of an HTTP/2 connection share its memory. They send small parts, so that none has
//!   to wait for the unread ones.
//! - Some clients take each chunk of HTTP/1.1 for a line, so only a response above [`FIRST_BYTES`]
//!   is divided. The connection has no other stream, and waits only if the member's memory is full.

use super::{invalid_response, to_json};
use crate::listen::limits::retry::Backoff;
use crate::listen::limits::{Budgets, SMALL_MESSAGE_BYTES};
use crate::listen::reads::streamed::FIRST_BYTES;
use crate::listen::services::response_stream::ResponseStream;
use bytes::{Buf, Bytes};
use etcd_wire::grpc::PREFIX_BYTES;
use etcd_wire::transcode::{JsonPieces, MessageType};
use hyper::Version;
use tokio::task::coop::consume_budget;
use tonic::Status;

/// Bytes of a divided message that are sent at a time over HTTP/1.1.
const HTTP1_PART_BYTES: usize = 256 << 10;
/// The text around a message.
const LINE_START: &str = "{\"result\":";
const LINE_END: &str = "}\n";

/// Reads the responses of a call as text.
pub(super) struct LineReader {
    responses: ResponseStream,
    kind: &'static MessageType,
    version: Version,
    /// The unread bytes of the last batch.
    batch: Bytes,
    /// A message whose line has begun, and the number of its unread bytes.
    unfinished: Option<(JsonPieces, usize)>,
}

impl LineReader {
    pub(super) fn new(
        responses: ResponseStream,
        kind: &'static MessageType,
        version: Version,
    ) -> LineReader {
        LineReader { responses, kind, version, batch: Bytes::new(), unfinished: None }
    }

    /// The next line, or a part of one; `None` after the last message.
    pub(super) async fn next(&mut self, budgets: &Budgets) -> Result<Option<String>, Status> {
        let mut text = String::new();
        let (mut pieces, missing_bytes) = match self.unfinished.take() {
            Some(unfinished) => unfinished,
            None => {
                if !self.fill_batch().await? {
                    return Ok(None);
                }
                let length = (&self.batch.split_to(PREFIX_BYTES)[1..]).get_u32() as usize;
                if length <= self.batch.len() {
                    let json = to_json(self.kind, self.batch.split_to(length)).await?;
                    return Ok(Some([LINE_START, &json, LINE_END].concat()));
                }
                text += LINE_START;
                (JsonPieces::begin(self.kind, length, &mut text), length)
            }
        };

        let part_bytes = missing_bytes.min(self.part_bytes_max(!text.is_empty(), missing_bytes));
        self.wait_for_memory(budgets, part_bytes).await;
        self.convert(&mut pieces, part_bytes, &mut text, budgets).await?;

        if part_bytes < missing_bytes {
            self.unfinished = Some((pieces, missing_bytes - part_bytes));
        } else {
            text += LINE_END;
        }
        Ok(Some(text))
    }

    fn part_bytes_max(&self, is_first: bool, missing_bytes: usize) -> usize {
        match self.version {
            Version::HTTP_2 => SMALL_MESSAGE_BYTES,
            _ if is_first && missing_bytes <= FIRST_BYTES => FIRST_BYTES,
            _ => HTTP1_PART_BYTES,
        }
    }

    /// Appends the text of the message's next `bytes`.
    async fn convert(
        &mut self,
        pieces: &mut JsonPieces,
        mut bytes: usize,
        text: &mut String,
        budgets: &Budgets,
    ) -> Result<(), Status> {
        // The transport charges the text itself. Until then, other streams must see its memory.
        let _reservation = budgets.responses.charge(bytes);
        text.reserve(bytes / 2 * 3);

        while bytes > 0 {
            consume_budget().await;
            if !self.fill_batch().await? {
                return Err(Status::internal("the response ends within a message"));
            }
            let piece = self.batch.split_to(bytes.min(self.batch.len()).min(SMALL_MESSAGE_BYTES));
            pieces.write(&piece, text).ok_or_else(|| invalid_response(self.kind))?;
            bytes -= piece.len();
        }
        Ok(())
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
