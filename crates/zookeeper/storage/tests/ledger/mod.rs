//! Uniquely numbered transactions and a tree that lists them, to expose lost, duplicated or swapped
//! transactions.

#![allow(dead_code, reason = "fuzz targets and benchmarks use only a subset")]

use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, HardState, Persist, Position, Rng, Ticket};
use storage::Disk;
use zookeeper_storage::{
    OpenError, OpenedStoreParts, Options, SnapshotError, SnapshotReader, SnapshotWriter,
};

/// Small enough that a short test fills several files.
pub(crate) const SMALL: Options = Options {
    preallocate_bytes: 8 << 10,
    zero_fill_bytes: 1 << 10,
    batch_bytes: 2 << 10,
    tail_bytes: 1 << 10,
    snapshot_retain_count: Some(3),
    autocreate: true,
    trust_empty_snapshot: false,
    backup: None,
    standalone: false,
};

/// Identifies a transaction by its position and unique number.
pub(crate) type TxnId = (Position, u64);

/// Builds a dummy transaction that carries only a zxid and a number.
pub(crate) fn entry(position: Position, number: u64, filler: usize) -> Entry {
    let mut data = vec![0; 12];
    data.extend(position.zxid().to_be_bytes());
    data.extend([0; 12]);
    data.extend(number.to_be_bytes());
    // Pad with bytes that a buggy reader could misinterpret.
    data.resize(data.len() + filler, [0, b'B', 0xff][number as usize % 3]);
    Entry { position, kind: EntryKind::Command, data: Bytes::from(data) }
}

pub(crate) fn txn_id(entry: &Entry) -> TxnId {
    (entry.position, u64::from_be_bytes(entry.data[32..40].try_into().unwrap()))
}

/// The state machine's snapshot stream for a tree that contains `txns`.
pub(crate) fn stream(position: Position, txns: &[TxnId]) -> Vec<u8> {
    let mut stream = position.zxid().to_be_bytes().to_vec();
    stream.extend(body(txns));
    // A well-formed dummy digest.
    stream.extend((position.zxid().max(1)).to_be_bytes());
    stream.extend(2i32.to_be_bytes());
    stream.extend(0x1234_u64.to_be_bytes());
    stream
}

/// A snapshot body with no sessions or ACLs, the root, and one node that lists `txns`.
pub(crate) fn body(txns: &[TxnId]) -> Vec<u8> {
    let mut body = vec![0; 8];
    let data: Vec<u8> = txns
        .iter()
        .flat_map(|(position, number)| {
            [position.zxid().to_be_bytes(), number.to_be_bytes()].concat()
        })
        .collect();
    for (path, data) in [("", None), ("/lines", Some(data))] {
        body.extend((path.len() as i32).to_be_bytes());
        body.extend(path.as_bytes());
        body.extend(data.as_ref().map_or(-1, |data| data.len() as i32).to_be_bytes());
        body.extend(data.unwrap_or_default());
        body.extend([0xff; 68]);
    }
    body.extend(1i32.to_be_bytes());
    body.push(b'/');
    body
}

/// Reads the transactions listed in a snapshot.
pub(crate) fn snapshot_txns(mut reader: SnapshotReader) -> Result<Vec<TxnId>, SnapshotError> {
    let mut stream = Vec::new();
    while let Some(chunk) = reader.next_chunk()? {
        stream.extend(chunk);
    }
    let at = 8 + 8 + 4 + 4 + 68 + 4 + "/lines".len();
    let length = i32::from_be_bytes(stream[at..at + 4].try_into().unwrap()) as usize;
    let read_u64 = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().unwrap());
    let snapshot_txns = stream[at + 4..at + 4 + length].chunks(16);
    Ok(snapshot_txns
        .map(|txn| (Position::from_zxid(read_u64(&txn[..8])), read_u64(&txn[8..])))
        .collect())
}

pub(crate) fn open(disk: &Disk, options: Options) -> Result<OpenedStoreParts, OpenError> {
    zookeeper_storage::open(disk.clone(), disk.clone(), options, || {
        vec![Bytes::from(stream(Position::ZERO, &[]))]
    })
}

/// Reads the whole log in batches of `budget` bytes.
pub(crate) fn log_txns(store: &OpenedStoreParts, budget: usize) -> Vec<TxnId> {
    let reader = store.log.reader();
    let mut all: Vec<TxnId> = Vec::new();
    loop {
        let first = all.last().map_or(store.log.base(), |txn| txn.0).zxid();
        let read = reader.read(first, u64::MAX, budget).unwrap();
        let unseen: Vec<TxnId> = read
            .iter()
            .map(txn_id)
            .filter(|txn| all.last().is_none_or(|last| last < txn))
            .collect();
        if let (Some(last), Some(first)) = (all.last(), read.first()) {
            assert_eq!(
                *last,
                txn_id(first),
                "a read must start with the last entry at or before the requested zxid"
            );
        }
        if unseen.is_empty() {
            return all;
        }
        all.extend(unseen);
    }
}

/// Returns a server's full history from its newest snapshot and its log, and asserts that they
/// agree where they overlap.
pub(crate) fn history(store: &OpenedStoreParts) -> Vec<TxnId> {
    let mut all = store
        .newest
        .as_ref()
        .map_or_else(Vec::new, |newest| snapshot_txns(newest.read().unwrap()).unwrap());
    let log = log_txns(store, 700);
    for &txn in &log {
        match all.binary_search_by_key(&txn.0, |txn| txn.0) {
            Ok(at) => assert_eq!(all[at], txn, "log and snapshot differ"),
            Err(at) => {
                assert_eq!(at, all.len(), "log contains {}, but the snapshot does not", txn.0);
                all.push(txn);
            }
        }
    }
    // Lagging followers catch up from the log, so it must be contiguous.
    assert!(all.ends_with(&log), "log has a gap: {log:?} is not a suffix of {all:?}");
    let recovered = &store.recovered;
    assert_eq!(recovered.last, all.last().map_or(Position::ZERO, |txn| txn.0));
    let tail: Vec<TxnId> = recovered.tail.iter().map(txn_id).collect();
    assert!(all.ends_with(&tail), "tail is not a suffix of the history");
    let before = all[..all.len() - tail.len()].last().map_or(Position::ZERO, |txn| txn.0);
    let is_valid =
        recovered.before == before || (recovered.before.index == 0 && recovered.before > before);
    assert!(
        is_valid,
        "got {} as the position before tail {tail:?}, expected {before}; snapshot {}, base {}",
        recovered.before, recovered.snapshot, recovered.base
    );
    all
}

/// Writes `stream` to a snapshot in small chunks.
pub(crate) fn write_chunks(
    mut writer: SnapshotWriter,
    stream: &[u8],
) -> Result<SnapshotWriter, storage::DiskError> {
    for chunk in stream.chunks(100) {
        writer.write(chunk)?;
    }
    Ok(writer)
}

pub(crate) fn persist(
    ticket: u64,
    hard_state: Option<HardState>,
    append: Option<Append>,
) -> Persist {
    Persist { ticket: Ticket(ticket), hard_state, append }
}

/// Generates a few entries after `last`, possibly advancing to `epoch`. After a truncation all of
/// them are in the new epoch, so that no zxid is reused.
pub(crate) fn random_entries(
    rng: &mut Rng,
    last: Position,
    epoch: u64,
    after_truncation: bool,
    written: &mut u64,
) -> Vec<Entry> {
    let mut position = last;
    (0..rng.below(6))
        .map(|_| {
            let new_epoch = epoch > position.epoch
                && (position.epoch == 0 || after_truncation || rng.one_in(1, 2));
            position = if new_epoch {
                Position::new(epoch, 1)
            } else {
                Position::new(position.epoch, position.index + 1)
            };
            *written += 1;
            let filler = if rng.one_in(1, 20) { 3_000 } else { rng.below(200) as usize };
            entry(position, *written, filler)
        })
        .collect()
}
