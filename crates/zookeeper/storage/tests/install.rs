//! Tests of installing a leader's snapshot over a log with many files.

use crate::ledger::{Line, SMALL, body, entry, history, line, open, persist};
use crate::memory::MemoryDisk;
use consensus::{Append, Chance, NodeId, Position, Promise};
use storage::Fault;
use zookeeper_storage::OpenedStoreParts;

/// Creates a server that restarted in each epoch, and so has one log file per epoch.
fn server(epochs: u64) -> (MemoryDisk, Vec<Line>) {
    let disk = MemoryDisk::new();
    let mut lines: Vec<Line> = Vec::new();
    for epoch in 1..=epochs {
        let mut store = open(&disk.disk(), SMALL).unwrap();
        let after = lines.last().map_or(Position::ZERO, |line| line.0);
        let entries: Vec<_> = (1..=2).map(|index| entry(Position::new(epoch, index), 10 * epoch + index, 9)).collect();
        lines.extend(entries.iter().map(line));
        let promise = Promise { epoch, current: epoch, ..Promise::default() };
        store.log.write(&[persist(epoch, Some(promise), Some(Append { after, entries }))]).unwrap();
        store.log.sync().unwrap();
    }
    (disk, lines)
}

/// Installs a snapshot at the log's last position.
fn install(store: &mut OpenedStoreParts, lines: &[Line]) -> Result<(), Fault> {
    let position = store.log.last();
    let mut receiving = store.snapshots.receive(NodeId(3), position)?;
    match receiving.write(&body(lines)) {
        Ok(progress) => assert!(progress.whole),
        Err(zookeeper_storage::SnapshotError::Fault(fault)) => return Err(fault),
        Err(error) => panic!("{error}"),
    }
    store.log.install(receiving.finish()?, position).map(drop)
}

#[test]
fn the_files_of_a_log_are_not_synced_away_one_by_one() {
    let operations = [4, 24].map(|epochs| {
        let (disk, lines) = server(epochs);
        let mut store = open(&disk.disk(), SMALL).unwrap();
        let before = disk.operations();
        install(&mut store, &lines).unwrap();
        disk.operations() - before
    });
    assert_eq!(operations[1], operations[0] + 20, "each extra file costs one removal and no sync");
}

#[test]
fn whichever_files_a_crash_leaves_the_log_has_no_gap() {
    for operations in 0.. {
        let (disk, lines) = server(6);
        let mut store = open(&disk.disk(), SMALL).unwrap();
        disk.die_after(operations);
        let is_installed = install(&mut store, &lines).is_ok();
        drop(store);
        for seed in 0..40 {
            let left = disk.after_power_failure(&mut Chance::new(seed));
            assert_eq!(history(&open(&left.disk(), SMALL).unwrap()), lines, "after {operations} operations, seed {seed}");
        }
        if is_installed {
            return;
        }
    }
}
