//! Read buffers for peer streams. Entries reference these blocks until they are written to the WAL
//! and sent to other peers.
//!
//! An entry pins its whole block, but queue and cache limits count only the entry. Blocks are
//! therefore filled without gaps, and sharing is limited by credit: each entry byte earns two
//! bytes, and sharing a block costs its size. Without credit, entries are copied out, as happens to
//! a rare proposal among many heartbeats.
//!
//! A block is 64 KiB; a large entry gets its own allocation. Entries of 4 KiB or more reach the WAL
//! and the peers by reference (`consensus::GatherBuffer`). The write path copies data in these
//! other cases:
//!
//! - A client's request is collected from its HTTP/2 frames and re-encoded as an entry, so that all
//!   members decode it identically.
//! - Entries below 4 KiB are packed into one write.
//! - A frame that spans reads or HTTP chunks is reassembled. Its entries are copied again, unless
//!   one fills nearly all of it.
//! - Values below 32 KiB are copied when they are applied, so that they do not pin a block.

use bytes::{Bytes, BytesMut};
use raft::{Body, Message};

pub(crate) const BLOCK_BYTES: usize = 64 << 10;
/// A new block is started when less than this remains.
const SPARE_BYTES_MIN: usize = 4 << 10;
/// A burst earns credit for at most two later blocks.
const CREDIT_MAX: usize = 2 * BLOCK_BYTES;

/// The read buffer of one stream.
#[derive(Default)]
pub(super) struct Blocks {
    /// Received bytes not yet consumed. The spare capacity is the rest of the current block.
    pub(super) unread: BytesMut,
    /// Bytes of additional blocks that entries may pin.
    credit: usize,
    /// Whether entries may pin the current block.
    is_shared: bool,
}

impl Blocks {
    /// Reserves space for a read after `unread`, which must be shorter than a block. Reuses the
    /// block if no entry pins it.
    pub(super) fn reserve(&mut self) {
        if !self.unread.try_reclaim(BLOCK_BYTES - self.unread.len())
            && self.unread.capacity() - self.unread.len() < SPARE_BYTES_MIN
        {
            let old = std::mem::replace(&mut self.unread, BytesMut::with_capacity(BLOCK_BYTES));
            self.unread.extend_from_slice(&old);
            self.is_shared = false;
        }
    }

    /// Copies entries out of their block unless there is credit to pin it.
    pub(super) fn limit_sharing(&mut self, message: &mut Message) {
        match &mut message.body {
            Body::Append { entries, .. } => {
                entries.iter_mut().for_each(|entry| self.share_or_copy(&mut entry.data))
            }
            Body::Propose { proposals } => {
                proposals.iter_mut().for_each(|(_, data)| self.share_or_copy(data))
            }
            _ => {}
        }
    }

    fn share_or_copy(&mut self, data: &mut Bytes) {
        self.credit = CREDIT_MAX.min(self.credit + 2 * data.len());
        if !self.is_shared && self.credit >= BLOCK_BYTES {
            self.is_shared = true;
            self.credit -= BLOCK_BYTES;
        }
        if !self.is_shared {
            *data = Bytes::copy_from_slice(data);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_pin_at_most_twice_their_size() {
        for other_reads in [0, 1, 10, 1000] {
            let mut blocks = Blocks::default();
            let mut pinned = Vec::new();
            for read in 0..1000 * (other_reads + 1) {
                blocks.reserve();
                blocks.unread.extend_from_slice(&[7; 300]);
                let mut data = blocks.unread.split().freeze();
                if read % (other_reads + 1) == 0 {
                    let original_ptr = data.as_ptr();
                    let block_end = blocks.unread.as_ptr().addr() + blocks.unread.capacity();
                    blocks.share_or_copy(&mut data);
                    pinned.extend((data.as_ptr() == original_ptr).then_some((block_end, data)));
                }
            }
            pinned.dedup_by_key(|(block_end, _)| *block_end);
            assert!(
                (1..=2 * 300_000).contains(&(pinned.len() * BLOCK_BYTES)),
                "{other_reads}: {} blocks",
                pinned.len()
            );
        }
    }
}
