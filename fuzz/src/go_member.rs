//! Go etcd's on-disk formats: WAL, v2 store snapshots and backend rows. Invalid input must produce
//! an error, never a panic.

use bytes::Bytes;
use consensus::Position;
use etcd_wire::backend::{BackendStateWithoutKeys, KEY_BUCKET, key_row};
use etcd_wire::v2_store::membership;
use etcd_wire::wal::{Record, SegmentReader, WalReader};
use prost::encoding::{bytes as data_field, uint32 as checksum_field};

pub(crate) fn run(data: &[u8]) {
    let [mode, rest @ ..] = data else { return };
    match mode % 4 {
        0 => read(rest),
        1 => read(&framed(rest)),
        2 => drop(membership(Bytes::copy_from_slice(rest))),
        _ => rows(rest),
    }
}

/// Reading a segment must terminate, either at its end or with a corruption error.
fn read(bytes: &[u8]) {
    for is_last in [false, true] {
        let mut reader = WalReader::default();
        let mut segment = SegmentReader::new(bytes, bytes.len() as u64, is_last);
        let mut records = 0;
        while let Ok(Some(record)) = reader.next(&mut segment) {
            records += 1;
            assert!(records <= bytes.len(), "reader makes no progress");
            if let Record::Entry(entry) = record {
                assert!(entry.position >= Position::ZERO && entry.data.len() <= bytes.len());
            }
        }
    }
}

/// Builds WAL records from `(type, length, payload)` input, adding valid checksums that a fuzzer
/// would not find.
pub(crate) fn framed(mut data: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut crc = 0;
    while let [kind, length, rest @ ..] = data {
        let (content, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        crc = content.iter().fold(!crc, |crc, &byte| {
            (0..8).fold(crc ^ u32::from(byte), |crc, _| {
                if crc & 1 == 1 { (crc >> 1) ^ 0x82f6_3b78 } else { crc >> 1 }
            })
        });
        crc = !crc;
        let mut record = vec![0x08, *kind % 7];
        checksum_field::encode(2, &crc, &mut record);
        data_field::encode(3, &content.to_vec(), &mut record);
        let padding = record.len().wrapping_neg() % 8;
        let padding_bits = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };
        out.extend((record.len() as u64 | padding_bits).to_le_bytes());
        out.extend(record);
        out.resize(out.len() + padding, 0);
        data = rest;
    }
    out
}

/// Parses the input as rows: bucket index, key length, value length, key and value.
fn rows(mut data: &[u8]) {
    let mut contents = BackendStateWithoutKeys::default();
    while let [bucket, key, value, rest @ ..] = data {
        let (key, rest) = rest.split_at(rest.len().min(usize::from(*key)));
        let (value, rest) = rest.split_at(rest.len().min(usize::from(*value)));
        let buckets = [
            "alarm",
            "auth",
            "authRoles",
            "authUsers",
            "cluster",
            "lease",
            "members",
            "members_removed",
            "meta",
            KEY_BUCKET,
        ];
        match buckets[usize::from(*bucket) % buckets.len()] {
            KEY_BUCKET => drop(key_row(key, Bytes::copy_from_slice(value))),
            bucket => drop(contents.load_row(bucket, key, value)),
        }
        data = rest;
    }
    let _ = contents.head(1).encode();
}
