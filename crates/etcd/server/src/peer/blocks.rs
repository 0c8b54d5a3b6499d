//! The memory into which a peer's stream is read. Entries stay there on their way to the log and to other peers.
//!
//! An entry keeps its whole block alive, and the bounds of queues and caches count the entry only. So blocks are filled without gaps.
//! Each byte of an entry earns two bytes of credit, and sharing a block costs its size. Without credit, entries are copied out: a rare proposal
//! among many heartbeats, for example.

use bytes::{Bytes, BytesMut};
use raft::{Body, Message};

/// The size of a block.
pub(crate) const BLOCK_BYTES: usize = 64 << 10;
/// With less room than this, the next block is begun.
const ROOM_MIN: usize = 4 << 10;
/// A burst pays for at most two later blocks.
const CREDIT_MAX: usize = 2 * BLOCK_BYTES;

/// The read buffer of one stream.
#[derive(Default)]
pub(super) struct Blocks {
    /// What has arrived and was not taken. Its spare capacity is the rest of the current block.
    pub(super) unread: BytesMut,
    /// Bytes of further blocks that entries may keep.
    credit: usize,
    /// Entries may keep the current block.
    is_shared: bool,
}

impl Blocks {
    /// Makes room for a read behind `unread`, which must be shorter than a block. A block that no entry keeps is used again.
    pub(super) fn make_room(&mut self) {
        if !self.unread.try_reclaim(BLOCK_BYTES - self.unread.len()) && self.unread.capacity() - self.unread.len() < ROOM_MIN {
            let old = std::mem::replace(&mut self.unread, BytesMut::with_capacity(BLOCK_BYTES));
            self.unread.extend_from_slice(&old);
            self.is_shared = false;
        }
    }

    /// Copies those entries out of their block that may not keep it.
    pub(super) fn limit_sharing(&mut self, message: &mut Message) {
        match &mut message.body {
            Body::Append { entries, .. } => entries.iter_mut().for_each(|entry| self.share_or_copy(&mut entry.data)),
            Body::Propose { proposals } => proposals.iter_mut().for_each(|(_, data)| self.share_or_copy(data)),
            _ => {}
        }
    }

    fn share_or_copy(&mut self, data: &mut Bytes) {
        self.credit = CREDIT_MAX.min(self.credit + 2 * data.len());
        if !self.is_shared && self.credit >= BLOCK_BYTES {
            (self.is_shared, self.credit) = (true, self.credit - BLOCK_BYTES);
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
    fn entries_keep_at_most_twice_their_size_whatever_comes_between_them() {
        for other_reads in [0, 1, 10, 1000] {
            let (mut blocks, mut kept) = (Blocks::default(), Vec::new());
            for read in 0..1000 * (other_reads + 1) {
                blocks.make_room();
                blocks.unread.extend_from_slice(&[7; 300]);
                let mut data = blocks.unread.split().freeze();
                if read % (other_reads + 1) == 0 {
                    let (place, block_end) = (data.as_ptr(), blocks.unread.as_ptr().addr() + blocks.unread.capacity());
                    blocks.share_or_copy(&mut data);
                    kept.extend((data.as_ptr() == place).then_some((block_end, data)));
                }
            }
            kept.dedup_by_key(|(block_end, _)| *block_end);
            assert!((1..=2 * 300_000).contains(&(kept.len() * BLOCK_BYTES)), "{other_reads}: {} blocks", kept.len());
        }
    }
}
