//! Charges the read buffers of HTTP/1.1 and WebSocket connections to their call memory.
//!
//! Those buffers belong to libraries. They grow to hold the largest request head or WebSocket
//! message, and never shrink. So a connection is charged the peak number of bytes that were read
//! from the socket and not yet delivered.

use http2::MemoryReservation;
use std::io::{Error, ErrorKind, Result};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, ReadBuf};

/// Maximum size of one read. Larger reads make hyper enlarge its buffer for request bodies, too.
const READ_BYTES: usize = 16 << 10;
/// Buffer size that is not charged.
const UNCHARGED_BYTES: usize = 2 * READ_BYTES;

/// The number of bytes that a parser has read and not delivered. Clones share it.
#[derive(Clone, Default)]
pub(super) struct BufferedBytes(Arc<AtomicUsize>);

impl BufferedBytes {
    /// The parser has delivered a head, a body chunk or a message. At most one read is left in its
    /// buffer.
    pub(super) fn clear(&self) {
        self.0.store(0, Ordering::Relaxed);
    }

    /// The parser has delivered `bytes`, and may still hold an incomplete message.
    pub(super) fn subtract(&self, bytes: usize) {
        self.0.store(self.0.load(Ordering::Relaxed).saturating_sub(bytes), Ordering::Relaxed);
    }
}

/// A reader that fails when the budget is exhausted.
pub(super) struct MeteredReader<R> {
    reader: R,
    buffered: BufferedBytes,
    peak: usize,
    reservation: MemoryReservation,
}

impl<R> MeteredReader<R> {
    pub(super) fn new(
        reader: R,
        buffered: BufferedBytes,
        reservation: MemoryReservation,
    ) -> MeteredReader<R> {
        MeteredReader { reader, buffered, peak: UNCHARGED_BYTES, reservation }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for MeteredReader<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let mut chunk = ReadBuf::new(out.initialize_unfilled_to(out.remaining().min(READ_BYTES)));
        ready!(Pin::new(&mut self.reader).poll_read(cx, &mut chunk))?;
        let count = chunk.filled().len();
        let buffered = self.buffered.0.fetch_add(count, Ordering::Relaxed) + count;
        if buffered > self.peak {
            if !(self.reservation)(buffered) {
                return Poll::Ready(Err(Error::new(
                    ErrorKind::OutOfMemory,
                    "request memory limit reached",
                )));
            }
            self.peak = buffered;
        }
        out.advance(count);
        Poll::Ready(Ok(()))
    }
}

impl<R> std::fmt::Debug for MeteredReader<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MeteredReader").field("peak", &self.peak).finish_non_exhaustive()
    }
}
