//! Splits a request body into gRPC messages.

use crate::listen::limits::retry::overloaded;
use crate::listen::limits::upload::RequestBuffer;
use crate::listen::limits::{Budgets, check_message_size};
use crate::metrics::ShardedCounter;
use bytes::Bytes;
use etcd_wire::grpc::PREFIX_BYTES;
use flate2::bufread::MultiGzDecoder;
use futures_util::stream;
use hyper::header::HeaderValue;
use std::io::{self, BufRead, ErrorKind, Read};
use std::sync::Arc;
use tokio::task::coop::consume_budget;
use tonic::codegen::BoxStream;
use tonic::{Code, Status};

pub(super) const ENCODING: &str = "grpc-encoding";
/// Compressed bytes per step. Ten bits encode an empty DEFLATE block, for which the decoder rebuilds
/// its tables, so a message can take seconds and yield nothing.
const STEP_BYTES: usize = 128;
/// Approximate memory of a decoder.
const DECODER_BYTES: usize = 44 << 10;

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

/// Decompresses in steps, between which the thread serves other connections. The size limit also
/// applies to the result. The errors match Go's gRPC.
pub(super) async fn decompress(
    message: &[u8],
    limit: usize,
    budgets: &Budgets,
) -> Result<Bytes, Status> {
    let mut buffered = budgets.buffers();
    let mut plain = Vec::new();
    let mut input = SteppedInput { step: &[], rest: message };
    input.advance();
    let mut decoder = MultiGzDecoder::new(input).take((limit as u64).saturating_add(1));
    while let Err(error) = decoder.read_to_end(&mut plain) {
        if error.kind() != ErrorKind::WouldBlock {
            return Err(Status::internal(format!(
                "grpc: failed to decompress the received message: {error}"
            )));
        }
        if !buffered(DECODER_BYTES + plain.len()) {
            return Err(overloaded());
        }
        consume_budget().await;
        decoder.get_mut().get_mut().advance();
    }

    if plain.len() > limit {
        return Err(Status::resource_exhausted(format!(
            "grpc: received message after decompression larger than max ({} vs. {limit})",
            plain.len()
        )));
    }
    Ok(plain.into_boxed_slice().into())
}

/// A message that fails with `WouldBlock` at the end of each step.
struct SteppedInput<'a> {
    step: &'a [u8],
    rest: &'a [u8],
}

impl SteppedInput<'_> {
    fn advance(&mut self) {
        if self.step.is_empty() {
            (self.step, self.rest) = self.rest.split_at(self.rest.len().min(STEP_BYTES));
        }
    }
}

impl BufRead for SteppedInput<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.step.is_empty() && !self.rest.is_empty() {
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(self.step)
    }

    fn consume(&mut self, count: usize) {
        self.step.consume(count);
    }
}

impl Read for SteppedInput<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.step.read(out)
    }
}

pub(super) fn truncated() -> Status {
    Status::internal("Unexpected EOF decoding stream.")
}

/// Reads the messages of a request.
pub(super) struct MessageReader {
    pub(super) buffer: RequestBuffer,
    pub(super) budgets: Arc<Budgets>,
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
                        Box::pin(decompress(message, self.limit, &self.budgets)).await?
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
    use flate2::Compression;
    use flate2::bufread::GzEncoder;
    use futures_util::StreamExt;
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use tonic::body::Body;

    #[tokio::test]
    async fn reads_messages_across_chunk_boundaries() {
        let bytes = [0, 9, 1, 0]
            .map(|length: u8| [&[0, 0, 0, 0, length][..], &vec![7; usize::from(length)]].concat())
            .concat();
        let budgets = Arc::new(Budgets::new(&Config::new("m1", "unused")));
        for size in 1..=bytes.len() {
            let frames = Vec::from_iter(
                bytes
                    .chunks(size)
                    .map(|chunk| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(chunk)))),
            );
            let buffer =
                RequestBuffer::new(Body::new(StreamBody::new(stream::iter(frames))), &budgets);
            let received = ShardedCounter::default();
            let messages = MessageReader {
                buffer,
                budgets: budgets.clone(),
                limit: 9,
                is_gzip: false,
                received: received.clone(),
            }
            .into_stream();
            assert_eq!(
                messages.map(|message| message.unwrap().len()).collect::<Vec<_>>().await,
                [0, 9, 1, 0]
            );
            assert_eq!(received.get(), 4, "in chunks of {size}");
        }
    }

    #[tokio::test]
    async fn decompresses_members_that_end_anywhere_in_a_step() {
        let budgets = Budgets::new(&Config::new("m1", "unused"));
        for length in 0..=STEP_BYTES {
            let plain = Vec::from_iter((0..length).map(|number| number as u8));
            let mut member = Vec::new();
            GzEncoder::new(&plain[..], Compression::none()).read_to_end(&mut member).unwrap();
            let message = member.repeat(3);
            assert_eq!(decompress(&message, 1000, &budgets).await.unwrap(), plain.repeat(3));
            assert!(decompress(&message[..message.len() - 1], 1000, &budgets).await.is_err());
        }
    }

    #[tokio::test]
    async fn empty_blocks_do_not_hold_the_thread() {
        let header = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0];
        let empty_blocks = [0, 0, 0, 0xff, 0xff].repeat(20_000);
        let message = [&header[..], &empty_blocks, &[1, 0, 0, 0xff, 0xff], &[0; 8]].concat();
        let budgets = Budgets::new(&Config::new("m1", "unused"));
        let mut plain = std::pin::pin!(decompress(&message, 1000, &budgets));
        let mut polls = 0;
        let plain = std::future::poll_fn(|cx| {
            polls += 1;
            plain.as_mut().poll(cx)
        });
        assert!(plain.await.unwrap().is_empty());
        assert!(polls > message.len() / (20 << 10), "{polls}");
    }
}
