//! Tests of which directory states recovery accepts and rejects.

use crate::ledger::{
    SMALL, TxnId, body, entry, history, open, persist, snapshot_txns, stream, txn_id, write_chunks,
};
use crate::memory::MemoryDisk;
use consensus::{Append, HardState, NodeId, Position};
use storage::Disk;
use storage::FileSystem;
use zookeeper_storage::{LogError, OpenError, OpenedStoreParts, Options, SnapshotError};

/// Writes and syncs transactions at the given `(epoch, index)` positions.
pub(crate) fn write(store: &mut OpenedStoreParts, positions: &[(u64, u64)]) -> Vec<TxnId> {
    let entries: Vec<_> = positions
        .iter()
        .map(|&(epoch, index)| entry(Position::new(epoch, index), epoch * 100 + index, 50))
        .collect();
    let epoch = entries.last().unwrap().position.epoch;
    let hard_state = HardState { epoch, current: epoch, ..HardState::default() };
    let txns = entries.iter().map(txn_id).collect();
    store
        .log
        .write(&[persist(1, Some(hard_state), Some(Append { after: store.log.last(), entries }))])
        .unwrap();
    store.log.sync().unwrap();
    txns
}

pub(crate) fn snapshot(store: &mut OpenedStoreParts, txns: &[TxnId]) {
    let position = txns.last().unwrap().0;
    let writer = store.snapshots.take(position).unwrap();
    let durable =
        write_chunks(writer, &stream(position, txns)).unwrap().finish().unwrap().publish().unwrap();
    store.log.roll(&durable).unwrap();
}

fn purge(store: &mut OpenedStoreParts) {
    while store.log.purge().unwrap().is_some() {}
}

fn names(disk: &MemoryDisk) -> Vec<String> {
    let names =
        disk.files("version-2").into_iter().filter(|path| !path.ends_with("quorate.synced"));
    names.map(|path| path.trim_start_matches("version-2/").to_owned()).collect()
}

fn open_error(disk: &MemoryDisk, options: Options) -> OpenError {
    match open(&disk.disk(), options) {
        Ok(_) => panic!("expected open to fail"),
        Err(error) => error,
    }
}

#[test]
fn standalone_server_stores_its_epoch_with_the_first_transaction() {
    let disk = MemoryDisk::new();
    write(&mut open(&disk.disk(), SMALL).unwrap(), &[(5, 1)]);
    let run_standalone = |epoch, has_transaction| {
        let mut store = open(&disk.disk(), Options { standalone: true, ..SMALL }).unwrap();
        store
            .log
            .write(&[persist(
                1,
                Some(HardState { epoch, current: epoch, ..HardState::default() }),
                None,
            )])
            .unwrap();
        store.log.sync().unwrap();
        if has_transaction {
            write(&mut store, &[(epoch, 1)]);
        }
        drop(store);
        let HardState { epoch, current, .. } =
            open(&disk.disk(), SMALL).unwrap().recovered.hard_state;
        (epoch, current)
    };

    assert_eq!(run_standalone(6, false), (5, 5));
    assert_eq!(run_standalone(6, true), (6, 6));
    assert_eq!(
        run_standalone(1000, false),
        (1000, 6),
        "the epochs that a restore has skipped stay skipped"
    );
}

#[test]
fn new_server_layout_matches_java() {
    let disk = MemoryDisk::new();
    let store = open(&disk.disk(), SMALL).unwrap();
    assert!(store.recovered.trusted && store.warnings.is_empty());
    assert_eq!((store.recovered.last, store.recovered.base), (Position::ZERO, Position::ZERO));
    assert_eq!(names(&disk), ["acceptedEpoch", "currentEpoch", "snapshot.0"]);
    assert_eq!(disk.bytes("version-2/currentEpoch"), b"0");
    assert!(disk.files("").contains(&"quorate.lock".to_owned()));
    assert!(matches!(open_error(&disk, SMALL), OpenError::InUse { .. }));
    drop(store);
    assert_eq!(open(&disk.disk(), SMALL).unwrap().recovered.last, Position::ZERO);
}

#[test]
fn read_from_purged_position_is_empty() {
    let disk = MemoryDisk::new();
    let mut store =
        open(&disk.disk(), Options { snapshot_retain_count: Some(1), ..SMALL }).unwrap();
    let mut txns = write(&mut store, &[(1, 1), (1, 2), (1, 3)]);
    snapshot(&mut store, &txns);
    txns.extend(write(&mut store, &[(4, 1), (4, 2)]));
    snapshot(&mut store, &txns);
    purge(&mut store);
    let positions = |first: (u64, u64)| {
        let first = Position::new(first.0, first.1).zxid();
        let entries = store.log.reader().read(first, u64::MAX >> 1, usize::MAX).unwrap();
        entries.iter().map(|entry| (entry.position.epoch, entry.position.index)).collect::<Vec<_>>()
    };
    assert_eq!(positions((4, 1)), [(4, 1), (4, 2)]);
    // Returning (4, 1) would hide the purged (1, 3), because a new epoch can follow any zxid.
    assert_eq!(positions((1, 2)), []);
}

#[test]
fn large_transactions_are_written_once() {
    let disk = MemoryDisk::new();
    let mut store =
        open(&disk.disk(), Options { preallocate_bytes: 4 << 20, ..Options::default() }).unwrap();
    let mut txns = write(&mut store, &[(1, 1)]);
    disk.take_sync_sizes();
    for index in 2..102 {
        let entries = vec![entry(Position::new(1, index), index, 20_000)];
        txns.extend(entries.iter().map(txn_id));
        store
            .log
            .write(&[persist(1, None, Some(Append { after: store.log.last(), entries }))])
            .unwrap();
        store.log.sync().unwrap();
    }

    let written: usize = disk.take_sync_sizes().iter().sum();
    assert!(written < 2_200_000, "{written}");
    assert_eq!(
        history(&open(&disk.after_the_worst_power_failure().disk(), Options::default()).unwrap()),
        txns
    );
}

#[test]
fn recovery_skips_preallocated_space() {
    const FILES: u64 = 6;
    // Larger than the apparent length of a sync mark that is misread as a record.
    const PREALLOCATED: u64 = 8 << 20;
    let options = Options { preallocate_bytes: PREALLOCATED, ..SMALL };
    let disk = MemoryDisk::new();
    let mut txns = Vec::new();
    for index in 1..=FILES {
        txns.extend(write(&mut open(&disk.disk(), options).unwrap(), &[(1, index)]));
    }
    let before = disk.bytes_read();
    assert_eq!(history(&open(&disk.disk(), options).unwrap()), txns);
    let read = disk.bytes_read() - before;
    assert!(
        read < FILES * PREALLOCATED / 8,
        "read {read} bytes from {FILES} files with one transaction each"
    );
}

#[test]
fn recovery_reads_only_recent_log_files() {
    let options = Options { snapshot_retain_count: None, ..SMALL };
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), options).unwrap();
    let mut txns = Vec::new();
    for file in 0..10 {
        for index in 1..=20 {
            txns.extend(write(&mut store, &[(1, file * 20 + index)]));
        }
        snapshot(&mut store, &txns);
    }
    txns.extend(write(&mut store, &[(1, 201)]));
    drop(store);
    // Corruption in a file that is not read is harmless.
    disk.corrupt("version-2/log.100000015", |bytes| bytes[600] ^= 1);
    let store = open(&disk.disk(), options).unwrap();
    assert_eq!((store.recovered.last, history(&store)), (Position::new(1, 201), txns));
    assert_eq!(
        store.recovered.base,
        Position::new(1, 180),
        "one file before the snapshot is enough to fill the tail"
    );
    assert!(store.warnings.is_empty());
    assert_eq!(
        disk.files("version-2").iter().filter(|path| path.contains("/log.")).count(),
        11,
        "no file is removed"
    );
}

#[test]
fn empty_dir_requires_initialize_without_autocreate() {
    let no_autocreate = Options { autocreate: false, ..SMALL };
    let disk = MemoryDisk::new();
    let store = open(&disk.disk(), no_autocreate).unwrap();
    assert!(!store.recovered.trusted && store.newest.is_none());
    drop(store);
    assert!(!names(&disk).contains(&"snapshot.0".to_owned()));
    disk.put("initialize", b"");
    let store = open(&disk.disk(), no_autocreate).unwrap();
    assert!(store.recovered.trusted);
    // The file is valid for one start only.
    assert!(!disk.files("").contains(&"initialize".to_owned()));
}

#[test]
fn foreign_data_is_rejected() {
    for (path, owner) in
        [("quorate", "a Quorate etcd member"), ("member/snap/db", "the data of etcd")]
    {
        let disk = MemoryDisk::new();
        disk.create_dir("").unwrap();
        if let Some((dir, _)) = path.rsplit_once('/') {
            disk.create_dir(dir).unwrap();
        }
        disk.put(path, b"x");
        let before = disk.operations();
        let error = open_error(&disk, SMALL).to_string();
        assert!(error.contains(owner), "{error}");
        assert_eq!(disk.operations(), before);
    }
    // Unrelated files are ignored.
    let disk = MemoryDisk::new();
    disk.put("zoo.cfg", b"x");
    disk.put("myid", b"7\n");
    assert_eq!(zookeeper_storage::my_id(&disk.disk()).unwrap(), Some(7));
    assert!(open(&disk.disk(), SMALL).is_ok());
    disk.put("myid", b"seven");
    assert!(matches!(zookeeper_storage::my_id(&disk.disk()), Err(OpenError::NotANumber { .. })));
}

#[test]
fn swapped_or_unmounted_dirs_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let data = Disk::real(&dir.path().join("data"));
    let log = Disk::real(&dir.path().join("log"));
    let open = |data: &Disk, log: &Disk| {
        zookeeper_storage::open(data.clone(), log.clone(), SMALL, || {
            vec![stream(Position::ZERO, &[]).into()]
        })
    };
    let mut store = open(&data, &log).unwrap();
    let entries = vec![entry(Position::new(1, 1), 1, 10)];
    let hard_state = HardState { epoch: 1, current: 1, ..HardState::default() };
    store
        .log
        .write(&[persist(1, Some(hard_state), Some(Append { after: Position::ZERO, entries }))])
        .unwrap();
    store.log.sync().unwrap();
    assert!(matches!(open(&data, &log), Err(OpenError::InUse { .. })));
    drop(store);
    assert!(dir.path().join("log/version-2/log.100000001").exists());
    assert!(matches!(open(&log, &data), Err(OpenError::Misplaced { .. })));
    assert_eq!(history(&open(&data, &log).unwrap()).len(), 1);
    // With the log disk unmounted, transactions acknowledged since the snapshot would be lost.
    let unmounted = Disk::real(&dir.path().join("elsewhere"));
    let error = open(&data, &unmounted).err().unwrap();
    assert!(matches!(error, OpenError::LogDirEmpty { .. }), "{error}");
    assert!(
        matches!(open(&data, &unmounted), Err(OpenError::LogDirEmpty { .. })),
        "a retry must also fail"
    );
    // The operator accepts the loss by creating the directory.
    unmounted.create_dir("version-2").unwrap();
    assert_eq!(history(&open(&data, &unmounted).unwrap()).len(), 0);
}

#[test]
fn log_without_snapshot_requires_trust_empty() {
    let disk = MemoryDisk::new();
    let written = write(&mut open(&disk.disk(), SMALL).unwrap(), &[(1, 1), (1, 2)]);
    disk.remove("version-2/snapshot.0").unwrap();
    assert!(matches!(open_error(&disk, SMALL), OpenError::NoSnapshot { .. }));
    let store = open(&disk.disk(), Options { trust_empty_snapshot: true, ..SMALL }).unwrap();
    assert_eq!(history(&store), written);
    drop(store);
    // The setting is needed only once.
    assert_eq!(history(&open(&disk.disk(), SMALL).unwrap()), written);
}

#[test]
fn leftover_trust_empty_does_not_hide_lost_snapshots() {
    let disk = MemoryDisk::new();
    let trusting = Options { trust_empty_snapshot: true, ..SMALL };
    let written = write(&mut open(&disk.disk(), trusting).unwrap(), &[(1, 1), (1, 2)]);
    zookeeper_storage::write_servers(&disk.disk(), b"version=0").unwrap();
    for _ in 0..2 {
        disk.remove("version-2/snapshot.0").unwrap();
        assert!(matches!(open_error(&disk, trusting), OpenError::SnapshotsLost { .. }));
        disk.put("initialize", b"");
        let store = open(&disk.disk(), trusting).unwrap();
        assert_eq!(history(&store), written);
        assert!(matches!(store.warnings[..], [zookeeper_storage::Warning::MissingSnapshotTrusted]));
    }
}

#[test]
fn corrupt_snapshot_is_skipped_only_if_log_covers_it() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let mut written = write(&mut store, &[(1, 1), (1, 2), (1, 3)]);
    snapshot(&mut store, &written);
    written.extend(write(&mut store, &[(1, 4)]));
    drop(store);
    // Java writes snapshots in place, so a power failure can truncate one.
    disk.corrupt("version-2/snapshot.100000003", |bytes| bytes.truncate(bytes.len() / 2));
    let store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!(history(&store), written);
    assert_eq!(store.warnings.len(), 1);
    assert!(
        store.warnings[0].to_string().contains("snapshot.100000003 is corrupt"),
        "{}",
        store.warnings[0]
    );
    drop(store);
    // Without the log file that covers it, the corrupt snapshot is fatal.
    disk.remove("version-2/log.100000001").unwrap();
    let error = open_error(&disk, SMALL);
    assert!(matches!(error, OpenError::Snapshot(SnapshotError::Corrupt { .. })), "{error}");
}

#[test]
fn corrupt_snapshot_beyond_log_is_fatal() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let written = write(&mut store, &[(1, 1), (1, 2), (1, 3)]);
    // A leader's snapshot, with a transaction that was never logged here.
    let mut leader_history = written.clone();
    leader_history.push((Position::new(2, 9), 209));
    let mut receiver = store.snapshots.receive(NodeId(3), Position::new(2, 9)).unwrap();
    assert!(receiver.write(&body(&leader_history)).unwrap().complete);
    let installed = store.log.install(receiver.finish().unwrap(), Position::ZERO).unwrap();
    assert_eq!(snapshot_txns(installed.read().unwrap()).unwrap(), leader_history);
    drop(store);
    // Epoch 2 is in currentEpoch.tmp, but was never accepted.
    assert!(matches!(open_error(&disk, SMALL), OpenError::Epochs { last: 2, accepted: 1, .. }));
    disk.put("version-2/acceptedEpoch", b"2");
    assert_eq!(history(&open(&disk.disk(), SMALL).unwrap()), leader_history);
    disk.corrupt("version-2/snapshot.200000009", |bytes| bytes[40] ^= 1);
    let error = open_error(&disk, SMALL);
    assert!(matches!(error, OpenError::Snapshot(SnapshotError::Corrupt { .. })), "{error}");
}

#[test]
fn unsupported_log_version_is_rejected() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let written = write(&mut store, &[(1, 1), (1, 2)]);
    drop(store);
    disk.put(
        "version-2/log.100000003",
        b"ZKLG\0\0\0\x03\0\0\0\0\0\0\0\0what follows is framed otherwise",
    );
    let error = open_error(&disk, SMALL);
    assert!(matches!(error, OpenError::Log(LogError::Version { version: 3, .. })), "{error}");
    // The file is not modified, so a retry fails too.
    let error = open_error(&disk, SMALL);
    assert!(error.to_string().contains("log.100000003 has log format version 3"), "{error}");
    disk.remove("version-2/log.100000003").unwrap();
    assert_eq!(history(&open(&disk.disk(), SMALL).unwrap()), written);
}

#[test]
fn non_canonical_file_name_is_ignored() {
    let disk = MemoryDisk::new();
    disk.create_dir("version-2").unwrap();
    disk.put("version-2/log.0000001", b"somebody's copy");
    let mut store = open(&disk.disk(), SMALL).unwrap();
    // Create enough snapshots for log files to be purged.
    let mut written = write(&mut store, &[(1, 1), (1, 2), (1, 3)]);
    for index in 4..10 {
        snapshot(&mut store, &written);
        written.extend(write(&mut store, &[(1, index)]));
    }
    purge(&mut store);
    assert!(disk.open("version-2/log.100000001").is_err());
    assert!(disk.open("version-2/log.0000001").is_ok());
}

#[test]
fn receiver_stops_at_end_of_snapshot() {
    let disk = MemoryDisk::new();
    let store = open(&disk.disk(), SMALL).unwrap();
    let txns = vec![(Position::new(1, 1), 1)];
    let mut sent = body(&txns);
    let length = sent.len();
    sent.extend(b"\0\0\0\x0aBenWasHere");
    let mut receiver = store.snapshots.receive(NodeId(3), Position::new(1, 1)).unwrap();
    let progress = receiver.write(&sent).unwrap();
    assert_eq!((progress.consumed, progress.complete), (length, true));
    let sealed = receiver.finish().unwrap();
    assert_eq!(snapshot_txns(sealed.read().unwrap()).unwrap(), txns);
    // Sending the snapshot reproduces the received bytes.
    let durable = sealed.publish().unwrap();
    let mut reader = store.snapshots.open_for_sending(durable.position()).unwrap();
    let mut copy = Vec::new();
    while let Some(chunk) = reader.next_chunk().unwrap() {
        copy.extend(chunk);
    }
    assert_eq!(copy, body(&txns));
    let missing = store.snapshots.open_for_sending(Position::new(9, 9)).map(|_| ());
    assert!(matches!(missing, Err(SnapshotError::NotFound { .. })));
    // Malformed input is rejected on receipt.
    let mut receiver = store.snapshots.receive(NodeId(3), Position::new(1, 1)).unwrap();
    assert!(matches!(receiver.write(&[0xff; 64]), Err(SnapshotError::Corrupt { .. })));
    receiver.discard().unwrap();
}

#[test]
fn purge_removes_old_snapshots_and_logs() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let mut written = Vec::new();
    for round in 0..5 {
        written.extend(write(&mut store, &[(1, round * 2 + 1), (1, round * 2 + 2)]));
        snapshot(&mut store, &written);
    }
    written.extend(write(&mut store, &[(1, 11)]));
    purge(&mut store);
    let expected = ["log.100000005", "log.100000007", "log.100000009", "log.10000000b"];
    let expected = expected.into_iter().chain([
        "snapshot.100000006",
        "snapshot.100000008",
        "snapshot.10000000a",
    ]);
    assert_eq!(names(&disk)[2..], expected.collect::<Vec<_>>());
    assert_eq!(store.log.base(), Position::new(1, 4));
    drop(store);
    assert_eq!(history(&open(&disk.disk(), SMALL).unwrap()), written);
}

#[test]
fn log_starts_after_gap_covered_by_snapshot() {
    // A Java learner keeps appending to the same file after receiving a snapshot.
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let mut written = write(&mut store, &[(1, 1), (1, 2), (1, 8), (1, 9), (3, 1)]);
    drop(store);
    let error = open_error(&disk, SMALL);
    let OpenError::Log(LogError::Missing { before, after, .. }) = &error else { panic!("{error}") };
    assert_eq!((*before, *after), (Position::new(1, 2), Position::new(1, 8)));
    written.insert(2, (Position::new(1, 7), 107));
    let store = {
        // Add the snapshot that Java would have written.
        let other = MemoryDisk::new();
        let store = open(&other.disk(), SMALL).unwrap();
        let writer = store.snapshots.take(Position::new(1, 7)).unwrap();
        write_chunks(writer, &stream(Position::new(1, 7), &written[..3]))
            .unwrap()
            .finish()
            .unwrap()
            .publish()
            .unwrap();
        disk.put("version-2/snapshot.100000007", &other.bytes("version-2/snapshot.100000007"));
        open(&disk.disk(), SMALL).unwrap()
    };
    assert_eq!(history(&store), written);
    assert_eq!(store.recovered.base, Position::new(1, 7));
}

#[test]
fn duplicate_transaction_is_recovered_once() {
    let disk = MemoryDisk::new();
    let written = write(&mut open(&disk.disk(), SMALL).unwrap(), &[(1, 1), (1, 2), (1, 3)]);
    let first = disk.bytes("version-2/log.100000001");
    // Duplicate the last two records in a second file.
    let mut copy = first[..16].to_vec();
    let record = (first[16..].iter().rposition(|&byte| byte == b'B').unwrap() + 1) / 3;
    copy.extend_from_slice(&first[16 + record..16 + 3 * record]);
    disk.put("version-2/log.100000002", &copy);
    let store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!(history(&store), written);
    drop(store);
    // Different transactions with the same zxid are not duplicates.
    disk.put("version-2/log.100000002", &{
        let other = MemoryDisk::new();
        let mut store = open(&other.disk(), SMALL).unwrap();
        let entries = vec![entry(Position::new(1, 1), 1, 3), entry(Position::new(1, 2), 77, 3)];
        let hard_state = HardState { epoch: 1, current: 1, ..HardState::default() };
        store
            .log
            .write(&[persist(1, Some(hard_state), Some(Append { after: Position::ZERO, entries }))])
            .unwrap();
        other.bytes("version-2/log.100000001")
    });
    assert!(matches!(open_error(&disk, SMALL), OpenError::Log(LogError::Inconsistent { .. })));
}

#[test]
fn recovery_validates_and_repairs_epochs() {
    let disk = MemoryDisk::new();
    write(&mut open(&disk.disk(), SMALL).unwrap(), &[(3, 1)]);
    disk.put("version-2/currentEpoch", b"2");
    let error = open_error(&disk, SMALL);
    assert!(matches!(error, OpenError::Epochs { last: 3, current: 2, accepted: 3 }), "{error}");
    disk.put("version-2/currentEpoch.tmp", b"3");
    let store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!((store.recovered.hard_state.epoch, store.recovered.hard_state.current), (3, 3));
    drop(store);
    assert_eq!(disk.bytes("version-2/currentEpoch"), b"3");
    disk.put("version-2/acceptedEpoch", b"2");
    assert!(matches!(open_error(&disk, SMALL), OpenError::Epochs { .. }));
    // A standalone Java server has no epoch files.
    disk.remove("version-2/acceptedEpoch").unwrap();
    disk.remove("version-2/currentEpoch").unwrap();
    let hard_state = open(&disk.disk(), SMALL).unwrap().recovered.hard_state;
    assert_eq!((hard_state.epoch, hard_state.current), (3, 3));
    disk.put("version-2/acceptedEpoch", b"what");
    assert!(matches!(open_error(&disk, SMALL), OpenError::NotANumber { .. }));
}

#[test]
fn truncation_spans_multiple_files() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let mut written = Vec::new();
    for round in 0..4 {
        written.extend(write(&mut store, &[(1, round * 2 + 1), (1, round * 2 + 2)]));
        drop(store);
        store = open(&disk.disk(), SMALL).unwrap();
    }
    assert_eq!(names(&disk).iter().filter(|name| name.starts_with("log.")).count(), 4);
    let after = Position::new(1, 3);
    store.log.write(&[persist(1, None, Some(Append { after, entries: Vec::new() }))]).unwrap();
    assert_eq!(store.log.last(), after);
    let read = store.log.reader().read(0, u64::MAX, 10_000).unwrap();
    assert_eq!(read.iter().map(txn_id).collect::<Vec<_>>(), written[..3]);
    // Truncation is durable without a sync, so truncated entries cannot reappear after new ones.
    let store = open(&disk.after_the_worst_power_failure().disk(), SMALL).unwrap();
    assert_eq!(history(&store), written[..3]);
}

#[test]
fn recovery_reports_a_reconfig_that_precedes_the_tail() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let mut entries: Vec<_> =
        (1..=30).map(|index| entry(Position::new(1, index), index, 50)).collect();
    let mut reconfig = entries[1].data.to_vec();
    reconfig[28..32].copy_from_slice(&16i32.to_be_bytes());
    entries[1].data = reconfig.into();
    let hard_state = HardState { epoch: 1, current: 1, ..HardState::default() };
    store
        .log
        .write(&[persist(
            1,
            Some(hard_state),
            Some(Append { after: Position::ZERO, entries: entries.clone() }),
        )])
        .unwrap();
    store.log.sync().unwrap();
    drop(store);
    assert_eq!(open(&disk.disk(), SMALL).unwrap().recovered.reconfigs, entries[1..2]);
}
