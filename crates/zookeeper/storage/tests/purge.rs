//! Tests that purging never leaves a gap in the history, even after a power failure.

use crate::ledger::{SMALL, TxnId, entry, history, open, persist, stream, txn_id, write_chunks};
use crate::memory::MemoryDisk;
use consensus::{Append, HardState, Position, Rng};
use storage::FileSystem;
use zookeeper_storage::{BackupNeed, OpenedStoreParts, Options, purge_unlocked};

/// The large `tail_bytes` makes recovery read every file.
const OPTIONS: Options = Options { snapshot_retain_count: Some(3), tail_bytes: 1 << 20, ..SMALL };

/// Creates a server that started `starts` times, each time in a new epoch so that zxids cannot
/// reveal a missing file. Every second epoch has a snapshot. Epoch 3 arrived as a leader's snapshot
/// and is not in the log.
fn server_with_epochs(starts: u64) -> (MemoryDisk, Vec<TxnId>) {
    let disk = MemoryDisk::new();
    let mut txns = Vec::new();
    for epoch in 1..=starts {
        let mut store = open(&disk.disk(), OPTIONS).unwrap();
        let entries: Vec<_> = (1..=3)
            .map(|index| entry(Position::new(epoch, index), epoch * 10 + index, 20))
            .collect();
        txns.extend(entries.iter().map(txn_id));
        let hard_state = HardState { epoch, current: epoch, ..HardState::default() };
        let append = (epoch != 3).then(|| Append { after: store.log.last(), entries });
        store.log.write(&[persist(1, Some(hard_state), append)]).unwrap();
        store.log.sync().unwrap();
        if epoch % 2 == 0 || epoch == 3 {
            take_snapshot(&mut store, &txns);
        }
        store.log.close().unwrap();
    }
    (disk, txns)
}

fn take_snapshot(store: &mut OpenedStoreParts, txns: &[TxnId]) {
    let position = txns.last().unwrap().0;
    let writer = store.snapshots.take(position).unwrap();
    let durable =
        write_chunks(writer, &stream(position, txns)).unwrap().finish().unwrap().publish().unwrap();
    store.log.roll(&durable).unwrap();
}

fn names(disk: &MemoryDisk, kind: &str) -> Vec<String> {
    let names = disk.files("version-2").into_iter();
    names
        .filter_map(|path| path.strip_prefix(&format!("version-2/{kind}.")).map(str::to_owned))
        .collect()
}

#[test]
fn purge_removes_only_obsolete_files() {
    let (disk, txns) = server_with_epochs(10);
    let mut store = open(&disk.disk(), OPTIONS).unwrap();
    assert_eq!(
        (names(&disk, "snapshot").len(), names(&disk, "log").len()),
        (7, 9),
        "opening must not purge"
    );
    let mut removed = Vec::new();
    while let Some(file) = store.log.purge().unwrap() {
        removed.push(file);
    }
    assert!(
        removed[0].ends_with("version-2/snapshot.0")
            && removed[4].ends_with("version-2/log.100000001"),
        "{removed:?}"
    );
    assert_eq!(names(&disk, "snapshot"), ["600000003", "800000003", "a00000003"]);
    assert_eq!(
        names(&disk, "log"),
        ["600000001", "700000001", "800000001", "900000001", "a00000001"]
    );
    assert_eq!(store.log.base(), Position::new(6, 0));
    drop(store);
    assert_eq!(history(&open(&disk.disk(), OPTIONS).unwrap()), txns);

    let (disk, _) = server_with_epochs(10);
    let retain_all = Options { snapshot_retain_count: None, ..OPTIONS };
    assert_eq!(
        open(&disk.disk(), retain_all).unwrap().log.purge().unwrap(),
        None,
        "purging is disabled"
    );
}

/// A valid trailer on newer snapshots must not cause the recovered snapshot to be purged.
#[test]
fn purge_keeps_last_valid_snapshot_and_its_log() {
    let (disk, txns) = server_with_epochs(10);
    for path in ["snapshot.600000003", "snapshot.800000003", "snapshot.a00000003"] {
        disk.corrupt(&format!("version-2/{path}"), |bytes| bytes[40] ^= 1);
    }
    let mut store = open(&disk.disk(), OPTIONS).unwrap();
    assert_eq!(store.recovered.snapshot, Position::new(4, 3));
    while store.log.purge().unwrap().is_some() {}
    assert_eq!(
        names(&disk, "snapshot")[0],
        "200000003",
        "corrupt snapshots do not count toward the retain count"
    );
    take_snapshot(&mut store, &txns);
    while store.log.purge().unwrap().is_some() {}
    drop(store);
    assert_eq!(
        names(&disk, "snapshot"),
        ["300000003", "400000003", "600000003", "800000003", "a00000003"]
    );
    assert_eq!(history(&open(&disk.disk(), OPTIONS).unwrap()), txns);
}

#[test]
fn open_log_closes_files_that_another_process_purged() {
    let (disk, txns) = server_with_epochs(10);
    let mut store = open(&disk.disk(), OPTIONS).unwrap();
    purge_unlocked(&disk.disk(), &disk.disk(), 3, None, |_| {}).unwrap();
    assert_eq!(names(&disk, "snapshot"), ["600000003", "800000003", "a00000003"]);
    assert_eq!(names(&disk, "log")[0], "600000001");
    store.log.close_removed_files();
    assert_eq!(store.log.base(), Position::new(6, 0));
    drop(store);
    assert_eq!(history(&open(&disk.disk(), OPTIONS).unwrap()), txns);
}

#[test]
fn unlocked_purge_keeps_last_valid_snapshot_and_its_log() {
    let (disk, txns) = server_with_epochs(10);
    for path in ["snapshot.600000003", "snapshot.800000003", "snapshot.a00000003"] {
        disk.corrupt(&format!("version-2/{path}"), |bytes| bytes[40] ^= 1);
    }
    purge_unlocked(&disk.disk(), &disk.disk(), 3, None, |_| {}).unwrap();
    assert_eq!(names(&disk, "snapshot")[0], "400000003");
    assert_eq!(history(&open(&disk.disk(), OPTIONS).unwrap()), txns);
}

#[test]
fn unarchived_log_stays_readable_after_purges_and_restarts() {
    let (disk, txns) = server_with_epochs(12);
    let archived = Position::new(5, 3);
    let options = Options { tail_bytes: 1, backup: Some(BackupNeed::new(archived)), ..OPTIONS };
    for _ in 0..3 {
        let mut store = open(&disk.disk(), options).unwrap();
        while store.log.purge().unwrap().is_some() {}
        assert_eq!(names(&disk, "snapshot"), ["800000003", "a00000003", "c00000003"]);
        assert_eq!(names(&disk, "log")[0], "500000001");
        assert_eq!(store.log.reader().base(), Position::new(5, 0));
        assert_eq!(history(&store), txns);
    }

    let mut store = open(&disk.disk(), options).unwrap();
    store.log.keep_for_backup(Some(BackupNeed::new(Position::new(12, 3))));
    while store.log.purge().unwrap().is_some() {}
    assert_eq!(names(&disk, "log")[0], "800000001");
}

#[test]
fn purge_keeps_only_readable_files_within_the_backups_limit() {
    for (bytes_max, first) in [(u64::MAX, "400000001"), (1, "800000001")] {
        let (disk, _) = server_with_epochs(12);
        let backup = Some(BackupNeed { from: Position::ZERO, bytes_max });
        let mut store = open(&disk.disk(), Options { backup, ..OPTIONS }).unwrap();
        while store.log.purge().unwrap().is_some() {}
        assert_eq!(names(&disk, "log")[0], first);
    }
}

#[test]
fn unlocked_purge_keeps_all_unarchived_files_or_none() {
    for (epoch, bytes_max, first) in
        [(5, u64::MAX, "500000001"), (5, 1, "800000001"), (0, u64::MAX, "800000001")]
    {
        let (disk, _) = server_with_epochs(12);
        let backup = Some(BackupNeed { from: Position::new(epoch, 3), bytes_max });
        purge_unlocked(&disk.disk(), &disk.disk(), 3, backup, |_| {}).unwrap();
        assert_eq!(names(&disk, "log")[0], first);
    }
}

/// The purge removes the leader's snapshot that marks the gap in epoch 3.
#[test]
fn log_that_is_kept_for_a_backup_is_not_read_across_a_gap() {
    let (disk, txns) = server_with_epochs(12);
    let backup = Some(BackupNeed::new(Position::new(1, 3)));
    purge_unlocked(&disk.disk(), &disk.disk(), 3, backup, |_| {}).unwrap();
    assert_eq!(names(&disk, "log")[0], "100000001");
    assert_eq!(history(&open(&disk.disk(), Options { backup, ..OPTIONS }).unwrap()), txns);

    disk.remove("version-2/quorate.synced").unwrap();
    let store = open(&disk.disk(), Options { backup, standalone: true, ..OPTIONS }).unwrap();
    assert_eq!(store.log.base(), Position::new(8, 2));
}

/// `history` asserts that the log, from which lagging followers catch up, has no gap.
#[test]
fn interrupted_purge_leaves_no_gap() {
    let (original, txns) = server_with_epochs(12);
    for operations in 0..40 {
        for seed in 0..12 {
            let disk = original.copy();
            let mut store = open(&disk.disk(), OPTIONS).unwrap();
            disk.crash_after(operations);
            while store.log.purge().is_ok_and(|removed| removed.is_some()) {}
            drop(store);
            let after = disk.after_power_failure(&mut Rng::new(seed));
            assert_eq!(
                history(&open(&after.disk(), OPTIONS).unwrap()),
                txns,
                "{operations} operations, seed {seed}"
            );
        }
    }
}

/// Earlier releases removed log files with a single sync, so any subset may reappear.
#[test]
fn resurrected_files_are_not_assumed_contiguous() {
    for surviving in 0_u32..1 << 5 {
        let (disk, txns) = server_with_epochs(10);
        for path in ["snapshot.0", "snapshot.200000003", "snapshot.300000003", "snapshot.400000003"]
        {
            disk.remove(&format!("version-2/{path}")).unwrap();
        }
        for epoch in [1, 2, 4, 5].into_iter().filter(|epoch| surviving & (1 << (epoch - 1)) == 0) {
            disk.remove(&format!("version-2/log.{epoch}00000001")).unwrap();
        }
        assert_eq!(history(&open(&disk.disk(), OPTIONS).unwrap()), txns, "{surviving:b}");
    }
}
