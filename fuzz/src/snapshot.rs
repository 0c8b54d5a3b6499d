//! Keyspace snapshots: any restored keyspace must survive another snapshot and restore unchanged.

use bytes::Bytes;
use consensus::{Restore, StateMachine};
use keyspace::{Keyspace, Query};
use std::sync::LazyLock;

fn restore(bytes: &[u8], size: usize) -> Option<Keyspace> {
    Keyspace::restore(&mut bytes.chunks(size).map(Bytes::copy_from_slice)).ok()
}

fn take_snapshot(keyspace: &mut Keyspace) -> Vec<u8> {
    let mut cursor = keyspace.begin_snapshot();
    let mut bytes = Vec::new();
    while let Some(chunk) = keyspace.snapshot_chunk(&mut cursor, 100) {
        bytes.extend_from_slice(&chunk);
    }
    keyspace.end_snapshot(cursor);
    bytes
}

/// Builds a snapshot from `(kind, length, content)` frames, adding the header and a valid checksum
/// that a fuzzer would not find.
fn framed(mut data: &[u8]) -> Vec<u8> {
    let mut bytes = HEADER.to_vec();
    while let [kind, length, rest @ ..] = data {
        let (content, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        bytes.push(*kind % 13);
        bytes.extend((content.len() as u32).to_le_bytes());
        bytes.extend_from_slice(content);
        data = rest;
    }
    let crc = checksum(&bytes);
    bytes.extend([9, 4, 0, 0, 0]);
    bytes.extend(crc.to_le_bytes());
    bytes
}

/// CRC-32C, bit by bit.
fn checksum(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(u32::MAX, |crc, &byte| {
        (0..8).fold(crc ^ u32::from(byte), |crc, _| {
            if crc & 1 == 1 { (crc >> 1) ^ 0x82f6_3b78 } else { crc >> 1 }
        })
    })
}

/// The header common to all snapshots.
static HEADER: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let bytes = take_snapshot(&mut Keyspace::new());
    bytes[..HEADER_BYTES].to_vec()
});

/// Size of the magic string and the version.
const HEADER_BYTES: usize = 20;

pub(crate) fn run(data: &[u8]) {
    let [size, mode, bytes @ ..] = data else { return };
    let bytes = if mode & 1 == 0 { framed(bytes) } else { bytes.to_vec() };
    let unchunked = restore(&bytes, usize::MAX);
    let chunked = restore(&bytes, usize::from(*size) + 1);
    assert_eq!(unchunked.is_some(), chunked.is_some());
    let Some(mut keyspace) = unchunked else { return };
    let _ = keyspace.read(Query::HashKv { revision: 0 });
    let bytes = take_snapshot(&mut keyspace);
    let mut restored = restore(&bytes, 7).expect("restore re-encoded snapshot");
    assert_eq!(take_snapshot(&mut restored), bytes);
}
