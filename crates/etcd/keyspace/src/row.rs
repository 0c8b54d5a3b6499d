//! Encodes changes and leases as rows of a data file.
//!
//! ```text
//!   change     kind u8, then the snapshot frame's payload without the revision
//!   mark       kind u8; for a put: created, version, lease as varints; then the key
//!   lease      the snapshot frame's payload without the id
//!   head       the start of a snapshot, up to the first lease
//! ```
//!
//! A *mark* is the index row of a change. It lets startup rebuild the index without reading values.
//! A snapshot can be assembled from a file's rows: the head, leases ([`lease_frame`]), changes
//! ([`change_frame`]) and the end frame ([`snapshot_end`]).
//!
//! Rows have no checksum, because the storage layer adds one. Decoders return `None` for a
//! malformed row.

use crate::history::KeyRevision;
use crate::leases::StoredLeaseTtl;
use crate::snapshot::{frame, kind, put_bytes};
use crate::varint::{put_varint, take_varint};
use crate::{KeyChange, KeyValue, Revision};
use alloc::vec::Vec;
use bytes::{Buf, BufMut, Bytes};

/// Appends the row of a change.
pub fn encode_change(change: &KeyChange, out: &mut Vec<u8>) {
    match change {
        KeyChange::Put(kv) => {
            out.push(kind::PUT);
            out.put_i64_le(kv.create_revision);
            out.put_i64_le(kv.version);
            out.put_i64_le(kv.lease);
            put_bytes(&kv.key, out);
            put_bytes(&kv.value, out);
        }
        KeyChange::Delete { key } => {
            out.push(kind::DELETION);
            put_bytes(key, out);
        }
    }
}

/// The size of the row that [`encode_change`] appends.
pub fn change_bytes(change: &KeyChange) -> usize {
    match change {
        KeyChange::Put(kv) => 33 + kv.key.len() + kv.value.len(),
        KeyChange::Delete { key } => 5 + key.len(),
    }
}

/// Decodes the change at `at` without copying the row's data.
pub fn decode_change(at: Revision, mut row: Bytes) -> Option<KeyChange> {
    let change = match row.try_get_u8().ok()? {
        kind::PUT => {
            let create_revision = row.try_get_i64_le().ok()?;
            let version = row.try_get_i64_le().ok()?;
            let lease = row.try_get_i64_le().ok()?;
            let key = take_bytes(&mut row)?;
            let value = take_bytes(&mut row)?;
            KeyChange::Put(KeyValue {
                key,
                create_revision,
                mod_revision: at.main,
                version,
                value,
                lease,
            })
        }
        kind::DELETION => KeyChange::Delete { key: take_bytes(&mut row)? },
        _ => return None,
    };
    row.is_empty().then_some(change)
}

fn take_bytes(row: &mut Bytes) -> Option<Bytes> {
    let length = row.try_get_u32_le().ok()? as usize;
    (length <= row.len()).then(|| row.split_to(length))
}

/// Appends the index row of a change.
pub fn encode_mark(change: &KeyChange, out: &mut Vec<u8>) {
    match change {
        KeyChange::Put(kv) => {
            out.push(kind::PUT);
            for number in [kv.create_revision, kv.version, kv.lease] {
                put_varint(number as u64, out);
            }
            out.extend_from_slice(&kv.key);
        }
        KeyChange::Delete { key } => {
            out.push(kind::DELETION);
            out.extend_from_slice(key);
        }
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

/// Appends a change row as a snapshot frame.
pub fn change_frame(at: Revision, row: &[u8], out: &mut Vec<u8>) {
    let Some((&kind, rest)) = row.split_first() else { return };
    frame(kind, out, |out| {
        out.put_i64_le(at.main);
        out.put_i64_le(at.sub);
        out.extend_from_slice(rest);
    });
}

/// The frame size of a lease row.
pub fn lease_frame_bytes(row: &[u8]) -> u64 {
    13 + row.len() as u64
}

/// The frame size of a change row.
pub fn change_frame_bytes(row: &[u8]) -> u64 {
    20 + row.len() as u64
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
            let mut row = Vec::new();
            let mut mark = Vec::new();
            encode_change(&change, &mut row);
            assert_eq!(decode_change(at, row.clone().into()), Some(change.clone()));
            assert_eq!(row.len(), change_bytes(&change));
            encode_mark(&change, &mut mark);
            let (found, lease, key) = decode_mark(at, &mark).unwrap();
            assert_eq!((found.at, key), (at, &change.key()[..]));
            if let KeyChange::Put(kv) = &change {
                assert_eq!(
                    (found.created, found.version, lease),
                    (kv.create_revision, kv.version, kv.lease)
                );
            }
            let mut out = Vec::new();
            change_frame(at, &row, &mut out);
            assert_eq!(out.len() as u64, change_frame_bytes(&row));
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
    fn truncated_or_padded_row_is_rejected() {
        for change in changes() {
            let mut row = Vec::new();
            encode_change(&change, &mut row);
            for length in 0..row.len() {
                assert_eq!(
                    decode_change(
                        Revision::new(1 << 40, 0),
                        Bytes::copy_from_slice(&row[..length])
                    ),
                    None
                );
            }
            row.push(0);
            assert_eq!(decode_change(Revision::new(1 << 40, 0), row.into()), None);
        }
    }
}
