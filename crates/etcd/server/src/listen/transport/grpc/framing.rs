//! Splits a request body into gRPC messages.

use crate::listen::limits::check_message_size;
use crate::listen::limits::upload::RequestBuffer;
use crate::metrics::ShardedCounter;
use bytes::Bytes;
use etcd_wire::grpc::PREFIX_BYTES;
use flate2::bufread::MultiGzDecoder;
use futures_util::stream;
use hyper::header::HeaderValue;
use std::io::Read;
use tonic::codegen::BoxStream;
use tonic::{Code, Status};

pub(super) const ENCODING: &str = "grpc-encoding";

/// Whether a call's `grpc-encoding` is gzip.
pub(super) fn is_gzip(encoding: Option<&HeaderValue>) -> Result<bool, Status> {
    match encoding.map(HeaderValue::as_bytes) {
        None | Some(b"identity") => Ok(false),
        Some(b"gzip") => Ok(true),
        Some(other) => {
            let name = String::from_utf8_lossy(other);
            let mut status = Status::unimplemented(format!(
                "grpc: Decompressor is not installed for grpc-encoding \"{name:.64}\""
            ));
            status.metadata_mut().insert(
                "grpc-accept-encoding",
                tonic::metadata::MetadataValue::from_static("gzip,identity"),
            );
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
        (1, _) if !is_gzip => {
            Err(Status::internal("grpc: compressed flag set with identity or empty encoding"))
        }
        (2.., _) => {
            Err(Status::internal(format!("grpc: received unexpected payload format {flag}")))
        }
        (_, length) => check_message_size(length, limit).map(|()| (flag == 1, length)),
    }
}

/// The size limit also applies to the decompressed message. The errors match Go's gRPC.
pub(super) fn decompress(message: &[u8], limit: usize) -> Result<Bytes, Status> {
    let mut plain = Vec::new();
    match MultiGzDecoder::new(message)
        .take((limit as u64).saturating_add(1))
        .read_to_end(&mut plain)
    {
        Ok(bytes) if bytes <= limit => Ok(plain.into_boxed_slice().into()),
        Ok(bytes) => Err(Status::resource_exhausted(format!(
            "grpc: received message after decompression larger than max ({bytes} vs. {limit})"
        ))),
        Err(error) => Err(Status::internal(format!(
            "grpc: failed to decompress the received message: {error}"
        ))),
    }
}

pub(super) fn truncated() -> Status {
    Status::internal("Unexpected EOF decoding stream.")
}

/// Reads the messages of a request.
pub(super) struct MessageReader {
    pub(super) buffer: RequestBuffer,
    /// Maximum size of a message.
    pub(super) limit: usize,
    pub(super) is_gzip: bool,
    /// Counts the messages.
    pub(super) received: ShardedCounter,
}

impl MessageReader {
    pub(super) fn into_stream(self) -> BoxStream<Bytes> {
        Box::pin(stream::try_unfold(self, |mut reader| async move {
            Ok(reader.next().await?.map(|message| (message, reader)))
        }))
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            let mut bytes_max = 0;
            if let Some((&prefix, rest)) = self.buffer.unread().split_first_chunk() {
                let (is_compressed, length) = parse_prefix(prefix, self.is_gzip, self.limit)?;
                bytes_max = PREFIX_BYTES + length;
                if let Some(message) = rest.get(..length) {
                    let message = if is_compressed {
                        decompress(message, self.limit)?
                    } else {
                        Bytes::copy_from_slice(message)
                    };
                    self.buffer.consume(PREFIX_BYTES + length);
                    self.received.inc();
                    return Ok(Some(message));
                }
            }
            match self.buffer.fill(bytes_max).await {
                Ok(true) => {}
                Ok(false) if !self.buffer.unread().is_empty() => return Err(truncated()),
                Err(status) if status.code() != Code::Cancelled => return Err(status),
                _ => return Ok(None),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::listen::limits::Budgets;
    use futures_util::StreamExt;
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use tonic::body::Body;

    #[tokio::test]
    async fn reads_messages_across_chunk_boundaries() {
        let bytes = [0, 9, 1, 0]
            .map(|length: u8| [&[0, 0, 0, 0, length][..], &vec![7; usize::from(length)]].concat())
            .concat();
        let budgets = Budgets::new(&Config::new("m1", "unused"));
        for size in 1..=bytes.len() {
            let frames = Vec::from_iter(
                bytes
                    .chunks(size)
                    .map(|chunk| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(chunk)))),
            );
            let buffer =
                RequestBuffer::new(Body::new(StreamBody::new(stream::iter(frames))), &budgets);
            let received = ShardedCounter::default();
            let messages =
                MessageReader { buffer, limit: 9, is_gzip: false, received: received.clone() }
                    .into_stream();
            assert_eq!(
                messages.map(|message| message.unwrap().len()).collect::<Vec<_>>().await,
                [0, 9, 1, 0]
            );
            assert_eq!(received.get(), 4, "in chunks of {size}");
        }
    }
}
