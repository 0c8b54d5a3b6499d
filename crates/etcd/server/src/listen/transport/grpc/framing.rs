//! Splits a request body into gRPC messages, and joins messages into a response body.

use super::request_buffer::{CallPermit, RequestBudget, RequestBuffer};
use super::rpcs::MethodMetrics;
use crate::budget::{BudgetShare, shared};
use bytes::Bytes;
use etcd_wire::grpc::{OutgoingMessage, PREFIX_BYTES};
use flate2::bufread::MultiGzDecoder;
use futures_util::stream::{self, StreamExt};
use hyper::Response;
use hyper::body::{Body as HttpBody, Frame};
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use std::io::Read;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::BoxStream;
use tonic::{Code, Status};

pub(super) const ENCODING: &str = "grpc-encoding";
/// Size at which a batch of ready response messages is sent.
const BATCH_BYTES: usize = 32 << 10;

/// Whether a call's `grpc-encoding` is gzip.
pub(super) fn is_gzip(encoding: Option<&HeaderValue>) -> Result<bool, Status> {
    match encoding.map(HeaderValue::as_bytes) {
        None | Some(b"identity") => Ok(false),
        Some(b"gzip") => Ok(true),
        Some(other) => {
            let name = String::from_utf8_lossy(other);
            let mut status =
                Status::unimplemented(format!("grpc: Decompressor is not installed for grpc-encoding \"{name:.64}\""));
            status.metadata_mut().insert("grpc-accept-encoding", tonic::metadata::MetadataValue::from_static("gzip,identity"));
            Err(status)
        }
    }
}

/// Validates a message's prefix. Returns whether the message is compressed, and its length.
pub(super) fn parse_prefix(
    [flag, length @ ..]: [u8; PREFIX_BYTES],
    is_gzip: bool,
    limit: usize,
) -> Result<(bool, usize), Status> {
    match (flag, u32::from_be_bytes(length) as usize) {
        (1, _) if !is_gzip => Err(Status::internal("grpc: compressed flag set with identity or empty encoding")),
        (2.., _) => Err(Status::internal(format!("grpc: received unexpected payload format {flag}"))),
        (_, length) if length > limit => {
            Err(Status::resource_exhausted(format!("grpc: received message larger than max ({length} vs. {limit})")))
        }
        (_, length) => Ok((flag == 1, length)),
    }
}

/// The size limit applies to the decompressed message, too. The errors are those of Go's gRPC.
pub(super) fn decompress(message: &[u8], limit: usize) -> Result<Bytes, Status> {
    let mut plain = Vec::new();
    match MultiGzDecoder::new(message).take((limit as u64).saturating_add(1)).read_to_end(&mut plain) {
        Ok(bytes) if bytes <= limit => Ok(plain.into_boxed_slice().into()),
        Ok(bytes) => Err(Status::resource_exhausted(format!(
            "grpc: received message after decompression larger than max ({bytes} vs. {limit})"
        ))),
        Err(error) => Err(Status::internal(format!("grpc: failed to decompress the received message: {error}"))),
    }
}

pub(super) fn truncated() -> Status {
    Status::internal("Unexpected EOF decoding stream.")
}

/// Reads the messages of a request.
pub(super) struct MessageReader {
    pub(super) buffer: RequestBuffer,
    pub(super) budget: RequestBudget,
    /// Maximum size of a message.
    pub(super) limit: usize,
    pub(super) is_gzip: bool,
    pub(super) rpc: Option<Arc<MethodMetrics>>,
}

impl MessageReader {
    /// The first message, and a reservation to hold until the call ends: handlers keep copies of fields.
    pub(super) async fn first(mut self) -> Result<(BoxStream<Bytes>, Option<BudgetShare>), Status> {
        let (message, share) = self.next().await?.unzip();
        Ok((Box::pin(stream::iter(message.map(Ok))), share.flatten()))
    }

    /// All messages. Each counts until the last slice of it is dropped.
    pub(super) fn all(self) -> BoxStream<Bytes> {
        Box::pin(stream::try_unfold(self, |mut reader| async move {
            Ok(reader.next().await?.map(|(message, share)| (counted(message, share), reader)))
        }))
    }

    async fn next(&mut self) -> Result<Option<(Bytes, Option<BudgetShare>)>, Status> {
        loop {
            if let Some((&prefix, rest)) = self.buffer.unread().split_first_chunk() {
                let (is_compressed, length) = parse_prefix(prefix, self.is_gzip, self.limit)?;
                if let Some(message) = rest.get(..length) {
                    let message = if is_compressed { decompress(message, self.limit)? } else { Bytes::copy_from_slice(message) };
                    self.buffer.consume(PREFIX_BYTES + length);
                    let share = self.budget.decoded(self.rpc.as_deref(), &message, is_compressed)?;
                    return Ok(Some((message, share)));
                }
            }
            match self.buffer.fill().await {
                Ok(true) => {}
                Ok(false) if !self.buffer.unread().is_empty() => return Err(truncated()),
                Err(status) if status.code() != Code::Cancelled => return Err(status),
                _ => return Ok(None),
            }
        }
    }
}

/// Attaches a reservation to a message.
pub(super) fn counted(message: Bytes, share: Option<BudgetShare>) -> Bytes {
    match share {
        Some(share) => shared(message, Arc::new(share)),
        None => message,
    }
}

/// The HTTP response of a call. It holds the call's reservations until it ends.
pub(super) fn response(
    messages: tonic::Response<BoxStream<OutgoingMessage>>,
    reservations: (CallPermit, Option<BudgetShare>),
) -> Response<Body> {
    let (metadata, messages, extensions) = messages.into_parts();
    let mut response =
        Response::new(Body::new(ResponseBody { messages: Some(messages), status: None, _reservations: reservations }));
    (*response.headers_mut(), *response.extensions_mut()) = (metadata.into_headers(), extensions);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

struct ResponseBody {
    /// `None` after the last message.
    messages: Option<BoxStream<OutgoingMessage>>,
    /// The final status, until it is sent.
    status: Option<Status>,
    _reservations: (CallPermit, Option<BudgetShare>),
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut batch = Vec::new();
        while batch.len() < BATCH_BYTES
            && let Some(messages) = &mut self.messages
            && let Poll::Ready(next) = messages.poll_next_unpin(cx)
        {
            match next.unwrap_or_else(|| Err(Status::ok(""))).and_then(encode) {
                Ok(message) if batch.is_empty() => batch = message,
                Ok(message) => batch.extend_from_slice(&message),
                Err(status) => (self.messages, self.status) = (None, Some(status)),
            }
        }
        if !batch.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(batch.into()))));
        }
        if self.messages.is_some() {
            return Poll::Pending;
        }
        let mut trailers = HeaderMap::new();
        Poll::Ready(self.status.take().map(|status| status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }
}

fn encode(message: OutgoingMessage) -> Result<Vec<u8>, Status> {
    Some(message.framed()).filter(|bytes| u32::try_from(bytes.len()).is_ok()).ok_or_else(super::long_grpc::too_long)
}
