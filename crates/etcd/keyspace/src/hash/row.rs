//! Encodes a change as in etcd's database file. etcd's hashes cover these bytes.

use crate::varint::put_varint;
use crate::{KeyChange, KeyValue, Revision};
use alloc::vec::Vec;

/// Appends a change as a row of etcd's `key` bucket: the row key, then the value. Returns the row
/// key's length.
pub fn etcd_row(at: Revision, change: &KeyChange, out: &mut Vec<u8>) -> usize {
    let start = out.len();
    out.extend(at.main.to_be_bytes());
    out.push(b'_');
    out.extend(at.sub.to_be_bytes());
    if matches!(change, KeyChange::Delete { .. }) {
        out.push(b't');
    }
    let length = out.len() - start;
    match change {
        // Clients cannot write the empty key. It represents the valueless row that etcd's restore
        // inserts to bump the revision (etcdutl: unsafeBumpBucketsRevision), which Go members
        // retain.
        KeyChange::Put(kv) if kv.key.is_empty() => {}
        KeyChange::Put(kv) => encode_key_value(kv, out),
        KeyChange::Delete { key } => {
            encode_key_value(&KeyValue { key: key.clone(), ..KeyValue::default() }, out)
        }
    }
    length
}

/// Encodes an mvccpb.KeyValue as protobuf, with fields in order and zero values omitted.
fn encode_key_value(kv: &KeyValue, out: &mut Vec<u8>) {
    encode_bytes(1, &kv.key, out);
    encode_number(2, kv.create_revision, out);
    encode_number(3, kv.mod_revision, out);
    encode_number(4, kv.version, out);
    encode_bytes(5, &kv.value, out);
    encode_number(6, kv.lease, out);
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

#[cfg(test)]
mod tests {
    use super::*;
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
