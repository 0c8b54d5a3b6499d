//! The queue of outgoing data for a peer.

use super::socket::PartitionableSocket;
use bytes::{Buf, Bytes, BytesMut};
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use tokio::sync::mpsc;

/// Maximum queued bytes. A peer that exceeds this is assumed not to be reading.
const BYTES_MAX: usize = 128 << 20;
/// Queue size at which more catch-up data may be queued.
const LOW_WATERMARK_BYTES: usize = 1 << 20;
/// Maximum size of a packet that is coalesced by copying. Larger ones are queued without a copy.
pub(super) const COPIED_MAX: usize = 4 << 10;
/// Maximum number of buffers per vectored write.
const SLICES_MAX: usize = 32;

/// The chunks of a snapshot being sent. It is complete if the channel closes without an error.
#[derive(Debug)]
pub(crate) struct OutgoingSnapshot {
    pub(crate) chunks: mpsc::Receiver<io::Result<Bytes>>,
}

/// The queue of one link.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queue: VecDeque<OutboxItem>,
    /// Coalesced small packets that follow `queue`.
    tail: BytesMut,
    bytes: usize,
}

#[derive(Debug)]
enum OutboxItem {
    Bytes(Bytes),
    Snapshot(OutgoingSnapshot),
}

/// The reason that a write stopped.
pub(crate) enum OutboxWriteResult {
    /// The queue is empty.
    All,
    /// The socket would block.
    Blocked,
    /// A snapshot is at the head of the queue. The caller must wait for its next chunk.
    Snapshot(OutgoingSnapshot),
}

impl Outbox {
    pub(crate) fn push(&mut self, bytes: Bytes) {
        self.bytes += bytes.len();
        if bytes.len() <= COPIED_MAX {
            self.tail.extend_from_slice(&bytes);
        } else {
            self.seal();
            self.queue.push_back(OutboxItem::Bytes(bytes));
        }
    }

    /// Lets `write` encode a small packet directly into the tail.
    pub(crate) fn append(&mut self, write: impl FnOnce(&mut BytesMut)) {
        let before = self.tail.len();
        write(&mut self.tail);
        self.bytes += self.tail.len() - before;
    }

    pub(crate) fn push_snapshot(&mut self, snapshot: OutgoingSnapshot) {
        self.seal();
        self.queue.push_back(OutboxItem::Snapshot(snapshot));
    }

    /// Puts `chunk` and the rest of its `snapshot` back at the head of the queue.
    pub(crate) fn resume(&mut self, chunk: Bytes, snapshot: OutgoingSnapshot) {
        self.bytes += chunk.len();
        self.queue.push_front(OutboxItem::Snapshot(snapshot));
        if !chunk.is_empty() {
            self.queue.push_front(OutboxItem::Bytes(chunk));
        }
    }

    /// Number of queued bytes.
    pub(crate) fn len(&self) -> usize {
        self.bytes
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.bytes <= LOW_WATERMARK_BYTES
    }

    pub(crate) fn has_overflowed(&self) -> bool {
        self.bytes > BYTES_MAX
    }

    /// Writes as much as the socket accepts.
    pub(crate) fn write(&mut self, stream: &PartitionableSocket) -> io::Result<OutboxWriteResult> {
        self.seal();
        loop {
            match self.queue.pop_front() {
                None => return Ok(OutboxWriteResult::All),
                Some(OutboxItem::Snapshot(snapshot)) => {
                    return Ok(OutboxWriteResult::Snapshot(snapshot));
                }
                Some(item) => self.queue.push_front(item),
            }
            let slices: Vec<IoSlice<'_>> = self.slices().collect();
            let written = match stream.try_write_vectored(&slices) {
                Ok(written) => written,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(OutboxWriteResult::Blocked);
                }
                Err(error) => return Err(error),
            };
            drop(slices);
            self.advance(written);
        }
    }

    fn slices(&self) -> impl Iterator<Item = IoSlice<'_>> {
        self.queue.iter().take(SLICES_MAX).map_while(|item| match item {
            OutboxItem::Bytes(bytes) => Some(IoSlice::new(bytes)),
            OutboxItem::Snapshot(_) => None,
        })
    }

    fn advance(&mut self, mut written: usize) {
        self.bytes -= written;
        while let Some(OutboxItem::Bytes(first)) = self.queue.front_mut() {
            let step = written.min(first.len());
            first.advance(step);
            written -= step;
            if !first.is_empty() {
                return;
            }
            self.queue.pop_front();
        }
    }

    fn seal(&mut self) {
        if !self.tail.is_empty() {
            self.queue.push_back(OutboxItem::Bytes(self.tail.split().freeze()));
        }
    }
}
