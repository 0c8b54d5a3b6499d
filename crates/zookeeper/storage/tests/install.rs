//! Tests of installing a leader's snapshot over a log with many files.

use crate::ledger::{SMALL, TxnId, body, entry, history, open, persist, txn_id};
use crate::memory::MemoryDisk;
use consensus::{Append, HardState, NodeId, Position, Rng};
use storage::DiskError;
use zookeeper_storage::OpenedStoreParts;

/// Creates a server that restarted in each epoch, and so has one log file per epoch.
fn server(epochs: u64) -> (MemoryDisk, Vec<TxnId>) {
    let disk = MemoryDisk::new();
    let mut txns: Vec<TxnId> = Vec::new();
    for epoch in 1..=epochs {
        let mut store = open(&disk.disk(), SMALL).unwrap();
        let after = txns.last().map_or(Position::ZERO, |txn| txn.0);
        let entries: Vec<_> = (1..=2)
            .map(|index| entry(Position::new(epoch, index), 10 * epoch + index, 9))
            .collect();
        txns.extend(entries.iter().map(txn_id));
        let hard_state = HardState { epoch, current: epoch, ..HardState::default() };
        store
            .log
            .write(&[persist(epoch, Some(hard_state), Some(Append { after, entries }))])
            .unwrap();
        store.log.sync().unwrap();
    }
    (disk, txns)
}

/// Installs a snapshot at the log's last position.
fn install(store: &mut OpenedStoreParts, txns: &[TxnId]) -> Result<(), DiskError> {
    let position = store.log.last();
    let mut receiver = store.snapshots.receive(NodeId(3), position)?;
    match receiver.write(&body(txns)) {
        Ok(progress) => assert!(progress.complete),
        Err(zookeeper_storage::SnapshotError::Disk(error)) => return Err(error),
        Err(error) => panic!("{error}"),
    }
    store.log.install(receiver.finish()?, position).map(drop)
}

#[test]
fn install_batches_log_file_removals() {
    let operations = [4, 24].map(|epochs| {
        let (disk, txns) = server(epochs);
        let mut store = open(&disk.disk(), SMALL).unwrap();
        let before = disk.operations();
        install(&mut store, &txns).unwrap();
        disk.operations() - before
    });
    assert_eq!(operations[1], operations[0] + 20, "each extra file costs one removal and no sync");
}

#[test]
fn interrupted_install_leaves_no_gap() {
    for operations in 0.. {
        let (disk, txns) = server(6);
        let mut store = open(&disk.disk(), SMALL).unwrap();
        disk.crash_after(operations);
        let is_installed = install(&mut store, &txns).is_ok();
        drop(store);
        for seed in 0..40 {
            let crashed = disk.after_power_failure(&mut Rng::new(seed));
            assert_eq!(
                history(&open(&crashed.disk(), SMALL).unwrap()),
                txns,
                "after {operations} operations, seed {seed}"
            );
        }
        if is_installed {
            return;
        }
    }
}
