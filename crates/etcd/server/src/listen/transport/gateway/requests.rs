//! Reads a sequence of JSON values from a request body and converts each to a protobuf message.

use super::OFFLOAD_BYTES;
use crate::budget::Reservation;
use crate::listen::limits::upload::RequestBuffer;
use crate::listen::limits::{Budgets, SMALL_MESSAGE_BYTES};
use crate::shared::workers::offload_if;
use bytes::Bytes;
use etcd_wire::transcode::{MessageType, from_json};
use futures_util::stream;
use tonic::body::Body;
use tonic::codegen::BoxStream;
use tonic::{Code, Status};

/// A message, and its reservation if it needs one.
type CountedMessage = (Bytes, Option<Reservation>);
/// A call's first message, if any, and the reservation for a large one.
type FirstMessage = (Option<Bytes>, Option<Reservation>);

/// Reads JSON values from the body of a request.
pub(super) struct JsonRequestReader {
    buffer: RequestBuffer,
    /// Maximum size of one value.
    limit: usize,
    kind: &'static MessageType,
}

impl JsonRequestReader {
    pub(super) fn new(
        body: Body,
        budgets: &Budgets,
        kind: &'static MessageType,
        limit: usize,
    ) -> JsonRequestReader {
        JsonRequestReader { buffer: RequestBuffer::new(body, budgets), limit, kind }
    }

    /// Reads the body as a single message. An empty body is an empty message.
    pub(super) async fn single(
        mut self,
        declared_bytes: Option<usize>,
    ) -> Result<FirstMessage, Status> {
        while self.fill(declared_bytes).await? {
            self.check_size(self.buffer.unread().len())?;
        }
        let length = self.buffer.unread().trim_ascii_end().len();
        let (message, reservation) =
            if length == 0 { (Bytes::new(), None) } else { self.convert(length).await?.0 };
        Ok((Some(message), reservation))
    }

    /// Returns the first message and a stream of the rest. With `stays_open`, the stream stays
    /// pending after the last message.
    pub(super) async fn stream(
        self,
        stays_open: bool,
    ) -> Result<(FirstMessage, BoxStream<Bytes>), Status> {
        // If the first message is invalid, the client gets an error.
        let (first, rest) = self.next().await?.unzip();
        let rest = stream::try_unfold(rest, move |rest| async move {
            let next = match rest {
                Some(rest) => rest.next().await,
                None => Ok(None),
            };
            match next {
                Ok(Some(((message, _), rest))) => Ok(Some((message, Some(rest)))),
                Ok(None) if stays_open => std::future::pending().await,
                Err(status)
                    if matches!(status.code(), Code::ResourceExhausted | Code::Unavailable) =>
                {
                    Err(status)
                }
                // As in etcd, a later invalid message only ends the request stream.
                Ok(None) | Err(_) => Ok(None),
            }
        });
        let (first, reservation) = first.unzip();
        Ok(((first, reservation.flatten()), Box::pin(rest)))
    }

    /// Reads the next message. Returns `None` at the end of the body.
    async fn next(mut self) -> Result<Option<(CountedMessage, JsonRequestReader)>, Status> {
        let mut scanner = ValueScanner::default();
        loop {
            let unread = self.buffer.unread();
            if let whitespace @ 1.. = unread.len() - unread.trim_ascii_start().len() {
                self.buffer.consume(whitespace);
            }
            let is_complete = scanner.scan(self.buffer.unread());
            self.check_size(scanner.length)?;
            if is_complete || !self.fill(None).await? {
                return if scanner.length == 0 {
                    Ok(None)
                } else {
                    self.convert(scanner.length).await.map(Some)
                };
            }
        }
    }

    /// A value of unknown size counts as small until it has outgrown that.
    async fn fill(&mut self, declared_bytes: Option<usize>) -> Result<bool, Status> {
        let assumed_bytes =
            if self.buffer.unread().len() > SMALL_MESSAGE_BYTES { self.limit } else { 0 };
        self.buffer.fill(declared_bytes.unwrap_or(assumed_bytes).min(self.limit)).await
    }

    /// Consumes `length` bytes, and converts the first value in them.
    async fn convert(
        mut self,
        length: usize,
    ) -> Result<(CountedMessage, JsonRequestReader), Status> {
        offload_if(length > OFFLOAD_BYTES, move || {
            let message = from_json(self.kind, &self.buffer.unread()[..length])
                .map_err(|error| Status::invalid_argument(error.to_string()))?;
            let reservation = self.buffer.consume(length);
            // Stored values are slices of the message, so it must have no spare capacity.
            Ok(((Bytes::copy_from_slice(&message), reservation), self))
        })
        .await
    }

    fn check_size(&self, bytes: usize) -> Result<(), Status> {
        if bytes > self.limit {
            return Err(Status::resource_exhausted(format!(
                "request exceeds the limit of {} bytes",
                self.limit
            )));
        }
        Ok(())
    }
}

/// Finds the end of a JSON value that arrives in chunks. It reads each byte once, and leaves
/// validation to the parser.
#[derive(Default)]
struct ValueScanner {
    /// Number of bytes scanned.
    length: usize,
    depth: usize,
    in_string: bool,
    is_escaped: bool,
}

impl ValueScanner {
    /// Returns whether the value at the start of `text` is complete.
    fn scan(&mut self, text: &[u8]) -> bool {
        while let Some(byte) = text.get(self.length) {
            self.length += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'"' => self.in_string = !self.in_string,
                _ if self.in_string => self.is_escaped = *byte == b'\\',
                b'{' => self.depth += 1,
                b'}' => self.depth = self.depth.saturating_sub(1),
                _ => {}
            }
            // Only an object or `null` is a valid message. Stop at anything else, so that the
            // parser rejects it.
            if self.depth == 0 && !b"nul".starts_with(&text[..self.length]) {
                return true;
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_end_of_value_incrementally() {
        for value in ["{}", "null", r#"{"a":[{"b":"}\"}\\"}]}"#] {
            let text = format!("{value}{{}}");
            let mut scanner = ValueScanner::default();
            assert_eq!(
                (0..text.len()).find(|&end| scanner.scan(&text.as_bytes()[..end])),
                Some(value.len())
            );
        }
    }
}
