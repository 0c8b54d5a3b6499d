//! Encodes changes and leases as rows of a data file.
//!
//! ```text
//!   change     as in etcd's database file (WireRow)
//!   mark       kind u8; for a put: created, version, lease as varints; then the key
//!   lease      the snapshot frame's payload without the id
//!   head       the start of a snapshot, up to the first lease
//! ```
//!
//! A *mark* is the index row of a change. It lets startup rebuild the index without reading values.
//! A snapshot can be assembled from a file's rows: the head, leases ([`lease_frame`]), changes
//! ([`ChangeRef::encode_frame`]) and the end frame ([`snapshot_end`]).
//!
//! Rows have no checksum, because the storage layer adds one. Decoders return `None` for a
//! malformed row.

mod wire;

pub(crate) use wire::key_value_bytes;
pub use wire::{WireRow, etcd_row};

use crate::history::KeyRevision;
use crate::leases::StoredLeaseTtl;
use crate::snapshot::{frame, kind, put_bytes};
use crate::varint::{put_varint, take_varint};
use crate::{KeyChange, KeyValue, Revision};
use alloc::vec::Vec;
use bytes::{Buf, BufMut, Bytes};

/// Size of the snapshot frames of a put and of a deletion, without the key and the value. The quota
/// counts these frames.
pub(crate) const PUT_OVERHEAD_BYTES: usize = 53;
pub(crate) const DELETION_OVERHEAD_BYTES: usize = 25;

/// A change that borrows its key and value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ChangeRef<'a> {
    /// The revision of the change.
    pub at: Revision,
    /// Whether the change is a tombstone, which has only a key.
    pub is_deletion: bool,
    /// The key.
    pub key: &'a [u8],
    value: &'a [u8],
    create_revision: i64,
    version: i64,
    lease: i64,
}

impl<'a> ChangeRef<'a> {
    /// Borrows the change at `at`.
    pub fn of(at: Revision, change: &'a KeyChange) -> ChangeRef<'a> {
        match change {
            KeyChange::Put(kv) => ChangeRef {
                at,
                is_deletion: false,
                key: &kv.key,
                value: &kv.value,
                create_revision: kv.create_revision,
                version: kv.version,
                lease: kv.lease,
            },
            KeyChange::Delete { key } => ChangeRef::deletion(at, key),
        }
    }

    fn deletion(at: Revision, key: &'a [u8]) -> ChangeRef<'a> {
        ChangeRef { at, is_deletion: true, key, ..ChangeRef::default() }
    }

    /// Returns the change without copying. `owner` must contain its key and value.
    pub fn share(&self, owner: &Bytes) -> KeyChange {
        let key = owner.slice_ref(self.key);
        if self.is_deletion {
            return KeyChange::Delete { key };
        }
        KeyChange::Put(KeyValue {
            key,
            create_revision: self.create_revision,
            mod_revision: self.at.main,
            version: self.version,
            value: owner.slice_ref(self.value),
            lease: self.lease,
        })
    }

    /// Appends the snapshot frame.
    pub fn encode_frame(&self, out: &mut Vec<u8>) {
        frame(self.kind(), out, |out| {
            out.put_i64_le(self.at.main);
            out.put_i64_le(self.at.sub);
            if self.is_deletion {
                return put_bytes(self.key, out);
            }
            out.put_i64_le(self.create_revision);
            out.put_i64_le(self.version);
            out.put_i64_le(self.lease);
            put_bytes(self.key, out);
            put_bytes(self.value, out);
        });
    }

    /// The size of the snapshot frame.
    pub fn frame_bytes(&self) -> usize {
        let overhead = if self.is_deletion { DELETION_OVERHEAD_BYTES } else { PUT_OVERHEAD_BYTES };
        overhead + self.key.len() + self.value.len()
    }

    /// Appends the index row.
    pub fn encode_mark(&self, out: &mut Vec<u8>) {
        out.push(self.kind());
        if !self.is_deletion {
            for number in [self.create_revision, self.version, self.lease] {
                put_varint(number as u64, out);
            }
        }
        out.extend_from_slice(self.key);
    }

    fn kind(&self) -> u8 {
        if self.is_deletion { kind::DELETION } else { kind::PUT }
    }
}

/// Decodes an index row into its key revision, lease and key.
pub(crate) fn decode_mark(at: Revision, mut row: &[u8]) -> Option<(KeyRevision, i64, &[u8])> {
    match row.try_get_u8().ok()? {
        kind::PUT => {
            let created = take_varint(&mut row)? as i64;
            let version = take_varint(&mut row)? as i64;
            let lease = take_varint(&mut row)? as i64;
            let is_valid = (1..=at.main).contains(&created) && version > 0;
            is_valid.then_some((KeyRevision { at, created, version }, lease, row))
        }
        kind::DELETION => Some((KeyRevision::deletion(at), 0, row)),
        _ => None,
    }
}

/// Decodes an index row into its change, with an empty value.
pub fn decode_mark_as_change(at: Revision, row: &[u8]) -> Option<KeyChange> {
    let (mark, lease, key) = decode_mark(at, row)?;
    let key = Bytes::copy_from_slice(key);
    let create_revision = mark.created;
    let version = mark.version;
    Some(if mark.is_deletion() {
        KeyChange::Delete { key }
    } else {
        KeyChange::Put(KeyValue {
            key,
            create_revision,
            mod_revision: at.main,
            version,
            value: Bytes::new(),
            lease,
        })
    })
}

/// Appends a lease row.
pub fn encode_lease(lease: StoredLeaseTtl, out: &mut Vec<u8>) {
    out.put_i64_le(lease.ttl);
    out.put_i64_le(lease.remaining_ttl);
}

/// Decodes a lease row.
pub fn decode_lease(mut row: &[u8]) -> Option<StoredLeaseTtl> {
    let lease = StoredLeaseTtl {
        ttl: row.try_get_i64_le().ok()?,
        remaining_ttl: row.try_get_i64_le().ok()?,
    };
    row.is_empty().then_some(lease)
}

/// Appends a lease row as a snapshot frame.
pub fn lease_frame(id: i64, row: &[u8], out: &mut Vec<u8>) {
    frame(kind::LEASE, out, |out| {
        out.put_i64_le(id);
        out.extend_from_slice(row);
    });
}

/// The frame size of a lease row.
pub fn lease_frame_bytes(row: &[u8]) -> u64 {
    13 + row.len() as u64
}

/// Appends the last frame of a snapshot: the CRC-32C of everything before it.
pub fn snapshot_end(checksum: u32, out: &mut Vec<u8>) {
    frame(kind::END, out, |out| out.put_u32_le(checksum));
}

/// Size of the end frame.
pub const SNAPSHOT_END_BYTES: u64 = 9;

#[cfg(test)]
mod tests {
    use super::*;

    fn changes() -> [KeyChange; 2] {
        let kv = KeyValue {
            key: Bytes::from_static(b"key"),
            create_revision: 300,
            mod_revision: 1 << 40,
            version: 2,
            value: Bytes::from_static(b"value"),
            lease: -7,
        };
        [KeyChange::Put(kv), KeyChange::Delete { key: Bytes::from_static(b"gone") }]
    }

    #[test]
    fn rows_round_trip() {
        let at = Revision::new(1 << 40, 3);
        for change in changes() {
            let borrowed = ChangeRef::of(at, &change);
            let mut row = Vec::new();
            WireRow::encode(borrowed, &mut row);
            let row = Bytes::from(row);
            assert_eq!(WireRow::parse(&row).unwrap().change.share(&row), change);

            let mut mark = Vec::new();
            borrowed.encode_mark(&mut mark);
            let without_value = decode_mark_as_change(at, &mark).unwrap();
            assert_eq!(ChangeRef::of(at, &without_value), ChangeRef { value: &[], ..borrowed });

            let mut frame = Vec::new();
            borrowed.encode_frame(&mut frame);
            assert_eq!(frame.len(), borrowed.frame_bytes());
        }

        let mut row = Vec::new();
        let mut out = Vec::new();
        encode_lease(StoredLeaseTtl { ttl: 60, remaining_ttl: 5 }, &mut row);
        assert_eq!(decode_lease(&row), Some(StoredLeaseTtl { ttl: 60, remaining_ttl: 5 }));
        lease_frame(7, &row, &mut out);
        assert_eq!(out.len() as u64, lease_frame_bytes(&row));
        out.clear();
        snapshot_end(1, &mut out);
        assert_eq!(out.len() as u64, SNAPSHOT_END_BYTES);
    }

    #[test]
    fn truncated_or_padded_row_is_not_the_same_change() {
        for change in changes() {
            let change = ChangeRef::of(Revision::new(1 << 40, 0), &change);
            let mut row = Vec::new();
            WireRow::encode(change, &mut row);
            for length in 0..row.len() {
                assert_ne!(WireRow::parse(&row[..length]).map(|row| row.change), Some(change));
            }
            row.push(0);
            assert!(WireRow::parse(&row).is_none());
        }
    }
}
