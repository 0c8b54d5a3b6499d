//! Writes each HTTP/1.1 chunk separately, so that two messages of a stream never share a TLS
//! record.
//!
//! Go etcd flushes after each message. A client that polls its socket and then reads one message
//! relies on that: its TLS library would hold a second message of the same record, while the socket
//! is no longer readable.

use std::io::{IoSlice, Result};
use std::pin::Pin;
use std::task::{Context, Poll};
use tokio::io::AsyncWrite;

/// hyper passes the end of a chunk as a slice of its own.
const CHUNK_END: &[u8] = b"\r\n";

/// A writer whose vectored writes stop at the end of the first chunk.
#[derive(Debug)]
pub(super) struct ChunkAlignedWriter<W>(pub(super) W);

impl<W: AsyncWrite + Unpin> AsyncWrite for ChunkAlignedWriter<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<Result<usize>> {
        // A partial write may have left only the last byte.
        let is_chunk_end = |slice: &IoSlice<'_>| !slice.is_empty() && CHUNK_END.ends_with(slice);
        let first_chunk = slices.split_inclusive(is_chunk_end).next().unwrap_or_default();
        Pin::new(&mut self.0).poll_write_vectored(cx, first_chunk)
    }

    /// Otherwise hyper copies all chunks into one buffer.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
