//! WAL records. A record contains a hard state update, an append, or both.
//!
//! ```text
//!    0 ┌──────────┬──────────┐
//!      │ checksum │ length   │   checksum: CRC-32C of the rest, seeded with identity, segment and offset
//!    8 ├──────────┴──────────┤   length: payload size in bytes
//!      │ number              │   sequence number, contiguous across segments
//!   16 ├─────────────────────┤
//!      │ synced              │   the last record known to be durable at write time
//!   24 ├─────────────────────┤
//!      │ payload             │
//!      ├ ─ ─ ─ ─ ─ ─ ─ ─ ─ ─ ┤
//!      │ zeros               │   padding to a multiple of 8
//!      └─────────────────────┘
//!
//!   payload:  flags u8  [epoch, current, committed, vote: u64 each]  [after.epoch u64, after.index u64, count u32, entry…]
//!   entry:    epoch u64, kind u8, length u32, data
//!   flags:    1 has hard state   2 vote is set   4 has append
//! ```
//!
//! The seed binds a record to one location in one member's log. A misdirected write, or a record
//! embedded in a client's value, fails the checksum.
//!
//! A *sync mark* is a record without a payload that exists only to carry `synced`. It has the next
//! record's number.

use crate::identity::Identity;
use bytes::{Buf, BufMut, Bytes};
use consensus::{Entry, EntryKind, EntrySink, GatherBuffer, HardState, NodeId, Position};

/// Size of the record header.
pub(super) const RECORD_HEADER: usize = 24;

/// Record alignment in bytes.
pub(super) const ALIGN: u64 = 8;

const HARD_STATE: u8 = 1;
const VOTED: u8 = 2;
const APPEND: u8 = 4;

/// Per-entry overhead in bytes.
const ENTRY_HEADER: usize = 13;

/// The seed of the checksums of a segment's records.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChecksumSeed(u32);

impl ChecksumSeed {
    pub(super) fn of(identity: Identity, segment: u64) -> ChecksumSeed {
        ChecksumSeed(crc32c::crc32c_append(crc32c::crc32c(&identity.0), &segment.to_le_bytes()))
    }

    fn checksum<'a>(self, offset: u64, rest: impl IntoIterator<Item = &'a [u8]>) -> u32 {
        rest.into_iter()
            .fold(crc32c::crc32c_append(self.0, &offset.to_le_bytes()), crc32c::crc32c_append)
    }
}

/// An unverified record header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RecordHeader {
    checksum: u32,
    /// Payload size in bytes; 0 for a sync mark.
    pub(super) length: u32,
    /// The record's sequence number.
    pub(super) number: u64,
    /// The last record known to be durable at write time.
    pub(super) synced: u64,
}

impl RecordHeader {
    /// Decodes a header without verifying it. Returns `None` if `bytes` is too short.
    pub(super) fn decode(mut bytes: &[u8]) -> Option<RecordHeader> {
        if bytes.len() < RECORD_HEADER {
            return None;
        }
        let checksum = bytes.get_u32_le();
        let length = bytes.get_u32_le();
        Some(RecordHeader {
            checksum,
            length,
            number: bytes.get_u64_le(),
            synced: bytes.get_u64_le(),
        })
    }

    pub(super) fn with_length(self, length: u32) -> RecordHeader {
        RecordHeader { length, ..self }
    }

    /// Total record size, including the header and padding.
    pub(super) fn size(&self) -> u64 {
        (RECORD_HEADER as u64 + u64::from(self.length)).next_multiple_of(ALIGN)
    }

    /// Whether `record` has the full [`RecordHeader::size`] and a valid checksum for `offset`.
    pub(super) fn matches(&self, record: &[u8], seed: ChecksumSeed, offset: u64) -> bool {
        record.len() as u64 == self.size() && self.checksum == seed.checksum(offset, [&record[4..]])
    }
}

/// The location and sequence numbers of a record, for encoding.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordContext {
    pub(super) seed: ChecksumSeed,
    /// The record's offset in the segment.
    pub(super) offset: u64,
    /// The record's sequence number.
    pub(super) number: u64,
    /// The last record known to be durable.
    pub(super) synced: u64,
}

/// Appends a record to `out`.
pub(super) fn encode(
    out: &mut GatherBuffer,
    context: RecordContext,
    hard_state: Option<&HardState>,
    append: Option<(Position, &[Entry])>,
) {
    frame(out, context, |out| {
        let buffer = out.owned_mut();
        let voted = hard_state.is_some_and(|hard_state| hard_state.vote.is_some());
        let flags =
            [(hard_state.is_some(), HARD_STATE), (voted, VOTED), (append.is_some(), APPEND)];
        buffer.put_u8(flags.iter().filter(|(set, _)| *set).map(|(_, flag)| flag).sum());
        if let Some(hard_state) = hard_state {
            buffer.put_u64_le(hard_state.epoch);
            buffer.put_u64_le(hard_state.current);
            buffer.put_u64_le(hard_state.committed);
            buffer.put_u64_le(hard_state.vote.map_or(0, |vote| vote.0));
        }
        if let Some((after, entries)) = append {
            buffer.put_u64_le(after.epoch);
            buffer.put_u64_le(after.index);
            buffer.put_u32_le(u32::try_from(entries.len()).expect("entry count fits in u32"));
            for entry in entries {
                let buffer = out.owned_mut();
                buffer.put_u64_le(entry.position.epoch);
                buffer.put_u8(match entry.kind {
                    EntryKind::Command => 0,
                    EntryKind::Configuration => 1,
                });
                buffer
                    .put_u32_le(u32::try_from(entry.data.len()).expect("entry length fits in u32"));
                out.put_data(&entry.data);
            }
        }
    });
}

/// Encodes a sync mark.
pub(super) fn encode_mark(context: RecordContext) -> Vec<u8> {
    let mut out = GatherBuffer::default();
    frame(&mut out, context, |_| {});
    out.slices(0).flatten().copied().collect()
}

fn frame(out: &mut GatherBuffer, context: RecordContext, payload: impl FnOnce(&mut GatherBuffer)) {
    let start = out.owned_mut().len();
    let before = out.written();
    let buffer = out.owned_mut();
    buffer.put_bytes(0, 8);
    buffer.put_u64_le(context.number);
    buffer.put_u64_le(context.synced);
    payload(out);
    let size = out.written() - before;
    let length = u32::try_from(size - RECORD_HEADER).expect("record length fits in u32");
    out.owned_mut()[start + 4..start + 8].copy_from_slice(&length.to_le_bytes());
    out.owned_mut().put_bytes(0, size.next_multiple_of(ALIGN as usize) - size);
    let checksum = context.seed.checksum(context.offset, out.slices(start + 4));
    out.owned_mut()[start..start + 4].copy_from_slice(&checksum.to_le_bytes());
}

/// Encoded size of `entry`.
pub(super) fn entry_bytes(entry: &Entry) -> usize {
    ENTRY_HEADER + entry.data.len()
}

/// The payload of a record.
#[derive(Debug)]
pub(super) struct Payload<'a> {
    pub(super) hard_state: Option<HardState>,
    pub(super) append: Option<AppendRecord<'a>>,
}

/// An optional truncation followed by new entries.
#[derive(Debug)]
pub(super) struct AppendRecord<'a> {
    /// Existing entries after this position are truncated.
    pub(super) after: Position,
    /// Number of new entries.
    pub(super) count: u32,
    entries: &'a [u8],
}

/// An entry borrowed from an encoded record.
#[derive(Debug)]
pub(super) struct EntryBytes<'a> {
    pub(super) position: Position,
    kind: EntryKind,
    data: &'a [u8],
}

impl<'a> Payload<'a> {
    /// Decodes a payload whose checksum has been verified. Returns `None` if it is malformed.
    pub(super) fn decode(mut bytes: &'a [u8]) -> Option<Payload<'a>> {
        let flags = bytes.try_get_u8().ok()?;
        let mut payload = Payload { hard_state: None, append: None };
        if flags & HARD_STATE != 0 {
            let epoch = bytes.try_get_u64_le().ok()?;
            let current = bytes.try_get_u64_le().ok()?;
            let committed = bytes.try_get_u64_le().ok()?;
            let vote = bytes.try_get_u64_le().ok()?;
            let vote = (flags & VOTED != 0).then_some(NodeId(vote));
            payload.hard_state = Some(HardState { epoch, current, vote, committed });
        }
        if flags & APPEND != 0 {
            let after = Position {
                epoch: bytes.try_get_u64_le().ok()?,
                index: bytes.try_get_u64_le().ok()?,
            };
            let count = bytes.try_get_u32_le().ok()?;
            payload.append = Some(AppendRecord { after, count, entries: bytes });
            bytes = &[];
        }
        bytes.is_empty().then_some(payload)
    }
}

impl<'a> AppendRecord<'a> {
    /// Iterates over the entries. Yields a final `None` item if the encoding is malformed.
    pub(super) fn entries(&self) -> impl Iterator<Item = Option<EntryBytes<'a>>> {
        let mut bytes = self.entries;
        let mut remaining = self.count;
        let mut index = self.after.index;
        std::iter::from_fn(move || {
            if remaining == 0 {
                return if std::mem::take(&mut bytes).is_empty() { None } else { Some(None) };
            }
            (remaining, index) = (remaining - 1, index.checked_add(1)?);
            let entry = EntryBytes::decode(&mut bytes, index);
            if entry.is_none() {
                remaining = 0;
                bytes = &[];
            }
            Some(entry)
        })
    }
}

impl<'a> EntryBytes<'a> {
    fn decode(bytes: &mut &'a [u8], index: u64) -> Option<EntryBytes<'a>> {
        let epoch = bytes.try_get_u64_le().ok()?;
        let kind = match bytes.try_get_u8().ok()? {
            0 => EntryKind::Command,
            1 => EntryKind::Configuration,
            _ => return None,
        };
        let length = bytes.try_get_u32_le().ok()? as usize;
        let (data, rest) = bytes.split_at_checked(length)?;
        *bytes = rest;
        Some(EntryBytes { position: Position { epoch, index }, kind, data })
    }

    pub(super) fn data_len(&self) -> usize {
        self.data.len()
    }

    /// Returns an owned copy.
    pub(super) fn to_entry(&self) -> Entry {
        Entry { position: self.position, kind: self.kind, data: Bytes::copy_from_slice(self.data) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn context(offset: u64) -> RecordContext {
        RecordContext { seed: ChecksumSeed::of(Identity([1; 16]), 3), offset, number: 8, synced: 5 }
    }

    /// Encodes a record into a buffer that already contains one, and returns the new record.
    fn encoded(hard_state: Option<&HardState>, append: Option<(Position, &[Entry])>) -> Vec<u8> {
        let mut out = GatherBuffer::default();
        encode(&mut out, context(0), hard_state, append);
        let start = out.written();
        encode(&mut out, context(512), hard_state, append);
        out.into_chunks().concat().split_off(start)
    }

    #[test]
    fn record_with_large_entries_round_trips() {
        // One of these lengths needs no padding, so the record ends with shared data.
        for length in 5000..5008 {
            let entry = |index| Entry {
                position: Position::new(3, index),
                kind: EntryKind::Command,
                data: vec![index as u8; length].into(),
            };
            let entries = [entry(11), entry(12), entry(13)];
            let record = encoded(None, Some((Position::new(3, 10), &entries)));
            let header = RecordHeader::decode(&record).unwrap();
            assert!(header.matches(&record, context(512).seed, 512));
            let append = Payload::decode(&record[RECORD_HEADER..][..header.length as usize])
                .unwrap()
                .append
                .unwrap();
            assert_eq!(
                append.entries().map(|entry| entry.unwrap().to_entry()).collect::<Vec<_>>(),
                entries
            );
        }
    }

    #[test]
    fn record_round_trips() {
        let hard_state = HardState { epoch: 4, current: 1, vote: Some(NodeId(2)), committed: 9 };
        let entry = |epoch, index, kind, data: &'static str| Entry {
            position: Position::new(epoch, index),
            kind,
            data: Bytes::from_static(data.as_bytes()),
        };
        let entries =
            [entry(3, 11, EntryKind::Command, "put"), entry(4, 12, EntryKind::Configuration, "")];
        let buffer = encoded(Some(&hard_state), Some((Position::new(3, 10), &entries)));

        let header = RecordHeader::decode(&buffer).unwrap();
        assert_eq!((header.number, header.synced, header.size()), (8, 5, buffer.len() as u64));
        assert!(header.matches(&buffer, context(512).seed, 512));
        let payload =
            Payload::decode(&buffer[RECORD_HEADER..RECORD_HEADER + header.length as usize])
                .unwrap();
        assert_eq!(payload.hard_state, Some(hard_state));
        let append = payload.append.unwrap();
        assert_eq!((append.after, append.count), (Position::new(3, 10), 2));
        let read: Vec<Entry> = append.entries().map(|entry| entry.unwrap().to_entry()).collect();
        assert_eq!(read, entries);
    }

    #[test]
    fn checksum_binds_record_to_its_location() {
        let buffer = encoded(Some(&HardState::default()), None);
        let header = RecordHeader::decode(&buffer).unwrap();
        assert!(header.matches(&buffer, context(512).seed, 512));
        assert!(!header.matches(&buffer, context(512).seed, 520));
        assert!(!header.matches(&buffer, ChecksumSeed::of(Identity([1; 16]), 4), 512));
        assert!(!header.matches(&buffer, ChecksumSeed::of(Identity([2; 16]), 3), 512));
    }

    #[test]
    fn every_bit_flip_is_detected() {
        let buffer = encoded(Some(&HardState::default()), None);
        for bit in 0..buffer.len() * 8 {
            let mut corrupt = buffer.clone();
            corrupt[bit / 8] ^= 1 << (bit % 8);
            let header = RecordHeader::decode(&corrupt).unwrap();
            assert!(!header.matches(&corrupt, context(512).seed, 512), "bit {bit}");
        }
    }

    #[test]
    fn wrong_entry_count_is_rejected() {
        let append = AppendRecord { after: Position::ZERO, count: u32::MAX, entries: &[0; 20] };
        assert_eq!(
            append.entries().map(|entry| entry.is_some()).collect::<Vec<_>>(),
            [true, false]
        );
        let append = AppendRecord { after: Position::ZERO, count: 1, entries: &[0; 20] };
        assert_eq!(
            append.entries().map(|entry| entry.is_some()).collect::<Vec<_>>(),
            [true, false]
        );
    }
}
