//! A change in the form of etcd's database file, which hashes and snapshots use as it is.
//!
//! ```text
//!   main i64 │ '_' │ sub i64 │ 't' for a tombstone │ mvccpb.KeyValue        integers are big-endian
//! ```

use super::ChangeRef;
use crate::history::KeyRevision;
use crate::varint::{put_varint, take_varint, varint_bytes};
use crate::{KeyChange, Revision};
use alloc::vec::Vec;
use bytes::Buf;

/// Length of the revision at the start of a row.
const REVISION_BYTES: usize = 17;

/// An encoded change, and its fields.
#[derive(Clone, Copy, Debug)]
pub struct WireRow<'a> {
    /// The fields, which borrow from the row.
    pub change: ChangeRef<'a>,
    bytes: &'a [u8],
}

impl<'a> WireRow<'a> {
    /// Appends the row of a change.
    pub fn encode(change: ChangeRef<'_>, out: &mut Vec<u8>) {
        out.extend(change.at.main.to_be_bytes());
        out.push(b'_');
        out.extend(change.at.sub.to_be_bytes());
        if change.is_deletion {
            out.push(b't');
        }

        // Protobuf, with the fields in order and zero values omitted.
        encode_bytes(1, change.key, out);
        encode_number(2, change.create_revision, out);
        encode_number(3, if change.is_deletion { 0 } else { change.at.main }, out);
        encode_number(4, change.version, out);
        encode_bytes(5, change.value, out);
        encode_number(6, change.lease, out);
    }

    /// Parses a row that [`WireRow::encode`] wrote. Returns `None` if it is malformed.
    pub fn parse(bytes: &'a [u8]) -> Option<WireRow<'a>> {
        let mut rest = bytes;
        let main = rest.try_get_i64().ok()?;
        take_tag(&mut rest, b'_').then_some(())?;
        let sub = rest.try_get_i64().ok()?;
        let is_deletion = take_tag(&mut rest, b't');

        let key = decode_bytes(1, &mut rest)?;
        let create_revision = decode_number(2, &mut rest)?;
        let mod_revision = decode_number(3, &mut rest)?;
        let version = decode_number(4, &mut rest)?;
        let value = decode_bytes(5, &mut rest)?;
        let lease = decode_number(6, &mut rest)?;

        let at = Revision::new(main, sub);
        let change = ChangeRef { at, is_deletion, key, value, create_revision, version, lease };
        let is_valid = if is_deletion {
            change == ChangeRef::deletion(at, key) && mod_revision == 0
        } else {
            mod_revision == main
        };
        (is_valid && rest.is_empty()).then_some(WireRow { change, bytes })
    }

    /// The whole row.
    pub fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// The key and the value of the row in etcd's `key` bucket.
    pub fn bucket_row(&self) -> (&'a [u8], &'a [u8]) {
        let (key, value) =
            self.bytes.split_at(REVISION_BYTES + usize::from(self.change.is_deletion));
        // Clients cannot write the empty key. It represents the valueless row that etcd's restore
        // inserts to bump the revision (etcdutl: unsafeBumpBucketsRevision), which Go members
        // retain.
        (key, if self.change.key.is_empty() { &[] } else { value })
    }
}

/// Appends a change as a row of etcd's `key` bucket: the row key, then the value. Returns the row
/// key's length.
pub fn etcd_row(at: Revision, change: &KeyChange, out: &mut Vec<u8>) -> usize {
    let start = out.len();
    let change = ChangeRef::of(at, change);
    WireRow::encode(change, out);

    let (key, value) = WireRow { change, bytes: &out[start..] }.bucket_row();
    let key_length = key.len();
    out.truncate(start + key_length + value.len());
    key_length
}

/// The size of the mvccpb.KeyValue of a put.
pub(crate) fn key_value_bytes(
    key: &[u8],
    put: KeyRevision,
    lease: i64,
    value_bytes: usize,
) -> usize {
    let numbers =
        [key.len() as i64, put.created, put.at.main, put.version, value_bytes as i64, lease];
    let present = numbers.into_iter().filter(|number| *number != 0);
    present.map(|number| 1 + varint_bytes(number as u64)).sum::<usize>() + key.len() + value_bytes
}

fn encode_bytes(field: u8, bytes: &[u8], out: &mut Vec<u8>) {
    if !bytes.is_empty() {
        out.push(field << 3 | 2);
        put_varint(bytes.len() as u64, out);
        out.extend(bytes);
    }
}

fn encode_number(field: u8, number: i64, out: &mut Vec<u8>) {
    if number != 0 {
        out.push(field << 3);
        put_varint(number as u64, out);
    }
}

fn decode_bytes<'a>(field: u8, rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = if take_tag(rest, field << 3 | 2) { take_varint(rest)? } else { 0 };
    rest.split_off(..usize::try_from(length).ok()?)
}

fn decode_number(field: u8, rest: &mut &[u8]) -> Option<i64> {
    if take_tag(rest, field << 3) { Some(take_varint(rest)? as i64) } else { Some(0) }
}

fn take_tag(rest: &mut &[u8], tag: u8) -> bool {
    let is_next = rest.first() == Some(&tag);
    rest.advance(usize::from(is_next));
    is_next
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::KeyValue;
    use bytes::Bytes;

    #[test]
    fn row_encoding_matches_etcd() {
        let kv = KeyValue {
            key: Bytes::from_static(b"k"),
            create_revision: 2,
            mod_revision: 300,
            version: 2,
            value: Bytes::from_static(b"v"),
            lease: -1,
        };
        let mut row = Vec::new();
        assert_eq!(etcd_row(Revision::new(300, 1), &KeyChange::Put(kv), &mut row), 17);
        let mut expected = Vec::from(*b"\0\0\0\0\0\0\x01\x2c_\0\0\0\0\0\0\0\x01");
        expected.extend(b"\x0a\x01k\x10\x02\x18\xac\x02\x20\x02\x2a\x01v\x30\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01");
        assert_eq!(row, expected);

        row.clear();
        assert_eq!(
            etcd_row(
                Revision::new(2, 0),
                &KeyChange::Delete { key: Bytes::from_static(b"k") },
                &mut row
            ),
            18
        );
        assert_eq!(row, b"\0\0\0\0\0\0\0\x02_\0\0\0\0\0\0\0\0t\x0a\x01k");

        row.clear();
        let revision_bump =
            KeyValue { create_revision: 2, mod_revision: 2, version: 1, ..KeyValue::default() };
        assert_eq!(
            etcd_row(Revision::new(2, 0), &KeyChange::Put(revision_bump), &mut row),
            row.len(),
            "row should have no value"
        );
    }
}
