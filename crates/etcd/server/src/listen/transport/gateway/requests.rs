//! Reads a request's JSON values one after the other and converts each into a message.

use super::super::grpc_framing::counted;
use super::super::request_buffer::{RequestBudget, RequestBuffer};
use super::MUCH_BYTES;
use crate::workers::make;
use bytes::{BufMut, Bytes, BytesMut};
use etcd_wire::transcode::{MessageType, from_json};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use http_body_util::{Full, StreamBody};
use hyper::body::Frame;
use tonic::body::Body;
use tonic::{Code, Status};

/// Reads JSON values from the body of a request.
pub(super) struct JsonRequestReader {
    buffer: RequestBuffer,
    budget: RequestBudget,
    /// Maximum size of one value.
    limit: usize,
    kind: &'static MessageType,
}

impl JsonRequestReader {
    pub(super) fn new(body: Body, budget: &RequestBudget, kind: &'static MessageType, limit: usize) -> JsonRequestReader {
        JsonRequestReader { buffer: budget.buffer(body), budget: budget.clone(), limit, kind }
    }

    /// The only one, as the body of a call. Of nothing becomes a message with nothing in it.
    pub(super) async fn only(mut self) -> Result<Body, Status> {
        while self.buffer.fill().await? {
            self.check_size(self.buffer.unread().len())?;
        }
        let length = self.buffer.unread().trim_ascii_end().len();
        let message = if length == 0 { framed(&[]) } else { self.convert(length).await?.0 };
        Ok(Body::new(Full::new(message)))
    }

    /// All of them, as they come. `stays_open`: the call goes on after the last.
    pub(super) async fn stream(self, stays_open: bool) -> Result<Body, Status> {
        // If the first message is invalid, the client gets an error.
        let (first, rest) = self.next().await?.unzip();
        let rest = stream::try_unfold(rest, move |rest| async move {
            let next = match rest {
                Some(rest) => rest.next().await,
                None => Ok(None),
            };
            match next {
                Ok(Some((message, rest))) => Ok(Some((message, Some(rest)))),
                Ok(None) if stays_open => std::future::pending().await,
                Err(status) if status.code() == Code::ResourceExhausted => Err(status),
                // As in etcd, a later invalid message only ends the requests.
                Ok(None) | Err(_) => Ok(None),
            }
        });
        Ok(Body::new(StreamBody::new(stream::iter(first.map(Ok)).chain(rest).map_ok(Frame::data))))
    }

    /// The next one; `None` after the last.
    async fn next(mut self) -> Result<Option<(Bytes, JsonRequestReader)>, Status> {
        let mut scanner = ValueScanner::default();
        loop {
            let unread = self.buffer.unread();
            if let whitespace @ 1.. = unread.len() - unread.trim_ascii_start().len() {
                self.buffer.consume(whitespace);
            }
            let is_complete = scanner.scan(self.buffer.unread());
            self.check_size(scanner.length)?;
            if is_complete || !self.buffer.fill().await? {
                return if scanner.length == 0 { Ok(None) } else { self.convert(scanner.length).await.map(Some) };
            }
        }
    }

    /// Consumes `length` bytes, and converts the first value in them.
    async fn convert(mut self, length: usize) -> Result<(Bytes, JsonRequestReader), Status> {
        make(length > MUCH_BYTES, move || {
            let message = from_json(self.kind, &self.buffer.unread()[..length]).map_err(Status::invalid_argument)?;
            self.buffer.consume(length);
            Ok((counted(framed(&message), self.budget.message(message.len(), false)?), self))
        })
        .await
    }

    fn check_size(&self, bytes: usize) -> Result<(), Status> {
        if bytes > self.limit {
            return Err(Status::resource_exhausted(format!("a request may have {} bytes here", self.limit)));
        }
        Ok(())
    }
}

/// Finds the end of a JSON value that arrives in chunks. It reads each byte once, and leaves validation to the parser.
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
            // Only an object or `null` is a message. Anything else ends at once, and is rejected.
            if self.depth == 0 && !b"nul".starts_with(&text[..self.length]) {
                return true;
            }
        }
        false
    }
}

/// A message as gRPC sends it: whether it is compressed, its length, itself.
fn framed(message: &[u8]) -> Bytes {
    let length = message.len();
    let mut frame = BytesMut::with_capacity(5 + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).unwrap_or(u32::MAX));
    frame.put_slice(message);
    frame.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_value_is_found_byte_by_byte() {
        for value in ["{}", "null", r#"{"a":[{"b":"}\"}\\"}]}"#] {
            let (text, mut scanner) = (format!("{value}{{}}"), ValueScanner::default());
            assert_eq!((0..text.len()).find(|&end| scanner.scan(&text.as_bytes()[..end])), Some(value.len()));
        }
    }
}
