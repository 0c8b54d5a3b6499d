//! The segment header, which occupies the first sector.
//!
//! ```text
//!    0 ┌────────────────────┬──────────┬───────────┐
//!      │ magic              │ format   │ checksum  │   checksum: CRC-32C of the sector without these four bytes
//!   16 ├────────────────────┴──────────┴───────────┤
//!      │ identity                                  │   the member that owns the log
//!   32 ├────────────────────┬──────────────────────┤
//!      │ segment            │ first                │   segment number; number of its first record
//!   48 ├────────────────────┼──────────────────────┤
//!      │ synced             │ base.epoch           │   synced: the last record known to be durable at write time
//!   64 ├────────────────────┼──────────────────────┤   base: the last entry before this segment
//!      │ base.index         │ hard_state.epoch     │
//!   80 ├────────────────────┼──────────────────────┤   the hard state at the start of the segment
//!      │ hard_state.current │ hard_state.committed │
//!   96 ├────────────────────┼──────────────────────┤
//!      │ hard_state.vote    │ flags                │   1: vote is set   2: earlier segments are obsolete
//!  112 ├────────────────────┼──────────────────────┤
//!      │ lost.epoch         │ lost.index           │   format 2, used only during a repair; zeros in format 1
//!  128 ├────────────────────┴──────────────────────┤
//!      │ zeros                                     │
//!  512 └───────────────────────────────────────────┘   integers are little-endian
//! ```
//!
//! Magic, format and checksum have the same offsets in every format, so a newer format can be
//! distinguished from corruption.

use crate::identity::Identity;
use bytes::{Buf, BufMut};
use consensus::{HardState, NodeId, Position};

/// Size of an atomic disk write.
pub(super) const SECTOR: usize = 512;

/// Size of the segment header, and thus the offset of the first record.
pub(super) const HEADER_BYTES: u64 = SECTOR as u64;

/// The highest format version.
pub(super) const FORMAT: u32 = 2;

const MAGIC: [u8; 8] = *b"QUORLOG\n";
const VOTED: u64 = 1;
const RESET: u64 = 2;

/// The header of a segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Header {
    /// The member that owns the log.
    pub(super) identity: Identity,
    /// The segment's number; segments are numbered without gaps.
    pub(super) segment: u64,
    /// Number of the segment's first record. Record numbers start at 1 and are contiguous across
    /// segments.
    pub(super) first: u64,
    /// Number of the last record known to be durable when the segment was created.
    pub(super) synced: u64,
    /// The last entry before this segment.
    pub(super) base: Position,
    /// The hard state at the start of the segment.
    pub(super) hard_state: HardState,
    /// Whether the log was reset at this segment, making all earlier segments obsolete.
    pub(super) is_reset: bool,
    /// See [`super::Log::lost`].
    pub(super) lost: Option<Position>,
}

/// The result of parsing a file's first sector.
#[derive(Debug)]
pub(super) enum FirstSector {
    Header(Header),
    /// A header with an unsupported format version.
    UnsupportedFormat(u32),
    /// A torn or corrupt header.
    Invalid,
}

impl Header {
    /// Appends the encoded sector to `buffer`.
    pub(super) fn encode(&self, buffer: &mut Vec<u8>) {
        let start = buffer.len();
        buffer.put_slice(&MAGIC);
        buffer.put_u32_le(if self.lost.is_some() { FORMAT } else { 1 });
        buffer.put_u32_le(0);
        buffer.put_slice(&self.identity.0);
        for number in [
            self.segment,
            self.first,
            self.synced,
            self.base.epoch,
            self.base.index,
            self.hard_state.epoch,
            self.hard_state.current,
            self.hard_state.committed,
            self.hard_state.vote.map_or(0, |vote| vote.0),
            if self.hard_state.vote.is_some() { VOTED } else { 0 }
                | if self.is_reset { RESET } else { 0 },
            self.lost.map_or(0, |lost| lost.epoch),
            self.lost.map_or(0, |lost| lost.index),
        ] {
            buffer.put_u64_le(number);
        }
        buffer.resize(start + SECTOR, 0);
        let checksum = checksum(&buffer[start..]);
        buffer[start + 12..start + 16].copy_from_slice(&checksum.to_le_bytes());
    }

    pub(super) fn decode(sector: &[u8]) -> FirstSector {
        if sector.len() < SECTOR || sector[..8] != MAGIC {
            return FirstSector::Invalid;
        }
        let sector = &sector[..SECTOR];
        let mut rest = &sector[8..];
        let format = rest.get_u32_le();
        if rest.get_u32_le() != checksum(sector) {
            return FirstSector::Invalid;
        }
        if !(1..=FORMAT).contains(&format) {
            return FirstSector::UnsupportedFormat(format);
        }
        let mut identity = Identity([0; 16]);
        rest.copy_to_slice(&mut identity.0);
        let mut number = || rest.get_u64_le();
        let segment = number();
        let first = number();
        let synced = number();
        let base = Position { epoch: number(), index: number() };
        let epoch = number();
        let current = number();
        let committed = number();
        let vote = number();
        let flags = number();
        let vote = (flags & VOTED != 0).then_some(NodeId(vote));
        let hard_state = HardState { epoch, current, vote, committed };
        let lost = (format == FORMAT).then(|| Position { epoch: number(), index: number() });
        FirstSector::Header(Header {
            identity,
            segment,
            first,
            synced,
            base,
            hard_state,
            is_reset: flags & RESET != 0,
            lost,
        })
    }
}

fn checksum(sector: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&sector[..12]), &sector[16..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_round_trips_and_detects_bit_flips() {
        let hard_state = HardState { epoch: 7, current: 3, vote: Some(NodeId(9)), committed: 12 };
        let base = Position::new(6, 40);
        let header = Header {
            identity: Identity([5; 16]),
            segment: 2,
            first: 17,
            synced: 15,
            base,
            hard_state,
            is_reset: true,
            lost: Some(Position::new(6, 50)),
        };
        let mut sector = Vec::new();
        header.encode(&mut sector);
        assert!(
            matches!(Header::decode(&sector), FirstSector::Header(decoded) if decoded == header)
        );
        for bit in 0..SECTOR * 8 {
            let mut corrupt = sector.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert!(matches!(Header::decode(&corrupt), FirstSector::Invalid), "bit {bit}");
        }
    }
}
