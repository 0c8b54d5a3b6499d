//! The index of a segment, from which startup rebuilds the keyspace without reading values.
//!
//! ```text
//!   entry    main delta │ sub │ record size │ frame size │ mark size │ mark │ CRC-32 of the row u32
//! ```
//!
//! The first five fields are varints. The index repeats all of a record but its value, so a salvage
//! can name a key whose value is lost. The checksum differs from the record's own, so it can
//! confirm a value that was corrected with that one, or taken from the WAL.

use bytes::{Buf, BufMut};
use keyspace::Revision;
use keyspace::row::WireRow;
use keyspace::varint::{put_varint, take_varint};

/// Exclusive upper bound of a revision's components.
const COUNTER_LIMIT: u64 = 1 << 62;

/// The description of one record.
pub(super) struct IndexEntry<'a> {
    pub(super) at: Revision,
    pub(super) record_bytes: u32,
    pub(super) frame_bytes: u32,
    pub(super) mark: &'a [u8],
    pub(super) row_checksum: u32,
}

impl<'a> IndexEntry<'a> {
    /// Describes the record of `row`. The mark is built in `scratch`.
    pub(super) fn of(row: WireRow<'_>, scratch: &'a mut Vec<u8>) -> IndexEntry<'a> {
        let size = |bytes: usize| u32::try_from(bytes).expect("a change is below 4 GiB");
        scratch.clear();
        row.change.encode_mark(scratch);
        IndexEntry {
            at: row.change.at,
            record_bytes: size(super::record::HEADER_BYTES + row.bytes().len()),
            frame_bytes: size(row.change.frame_bytes()),
            mark: scratch,
            row_checksum: row_checksum(row.bytes()),
        }
    }

    /// Appends the entry after one for `previous_main`, which is 0 at the start of an index.
    pub(super) fn encode(&self, previous_main: i64, out: &mut Vec<u8>) {
        put_varint((self.at.main - previous_main) as u64, out);
        put_varint(self.at.sub as u64, out);
        put_varint(self.record_bytes.into(), out);
        put_varint(self.frame_bytes.into(), out);
        put_varint(self.mark.len() as u64, out);
        out.extend_from_slice(self.mark);
        out.put_u32_le(self.row_checksum);
    }

    fn decode(previous_main: i64, rest: &mut &'a [u8]) -> Option<IndexEntry<'a>> {
        let counter = |number: u64| (number < COUNTER_LIMIT).then_some(number as i64);
        let main = counter(take_varint(rest)?.checked_add(previous_main as u64)?)?;
        let sub = counter(take_varint(rest)?)?;
        let record_bytes = take_varint(rest)?.try_into().ok()?;
        let frame_bytes = take_varint(rest)?.try_into().ok()?;
        let mark_bytes = take_varint(rest)?.try_into().ok()?;
        let mark = rest.split_off(..mark_bytes)?;
        let row_checksum = rest.try_get_u32_le().ok()?;

        let at = Revision::new(main, sub);
        Some(IndexEntry { at, record_bytes, frame_bytes, mark, row_checksum })
    }
}

pub(super) fn row_checksum(row: &[u8]) -> u32 {
    crc32fast::hash(row)
}

/// Iterates over the entries of an index, with the offsets of their records. Ends early at an entry
/// that is malformed or out of order.
pub(super) fn entries(mut index: &[u8]) -> impl Iterator<Item = (u64, IndexEntry<'_>)> {
    let mut previous = Revision::default();
    let mut end = 0;
    std::iter::from_fn(move || {
        let entry = IndexEntry::decode(previous.main, &mut index)?;
        let offset = end;
        let is_valid = previous < entry.at && u32::try_from(offset).is_ok();
        previous = entry.at;
        end += u64::from(entry.record_bytes);
        is_valid.then_some((offset, entry))
    })
    .fuse()
}
