//! Tests that data replaced by a leader's history is preserved.

use crate::ledger::{SMALL, TxnId, body, entry, history, open, persist, txn_id};
use crate::memory::MemoryDisk;
use consensus::{Append, HardState, NodeId, Position};
use storage::FileSystem;
use zookeeper_storage::{OpenedStoreParts, SetAsideData};

const SET_ASIDE_DIR: &str = "quorate.set-aside.100000003";

/// Writes `indexes` in epoch 1, replacing any existing entries from that point.
fn write(store: &mut OpenedStoreParts, indexes: std::ops::RangeInclusive<u64>) -> Vec<TxnId> {
    let after = Position::new(1, indexes.start() - 1);
    let after = if after.index == 0 { Position::ZERO } else { after };
    let entries: Vec<_> =
        indexes.map(|index| entry(Position::new(1, index), 100 + index, 50)).collect();
    let txns = entries.iter().map(txn_id).collect();
    let hard_state = HardState { epoch: 1, current: 1, ..HardState::default() };
    store.log.write(&[persist(1, Some(hard_state), Some(Append { after, entries }))]).unwrap();
    store.log.sync().unwrap();
    txns
}

fn install(store: &mut OpenedStoreParts, shared: Position) -> Vec<SetAsideData> {
    let position = Position::new(2, 9);
    store
        .log
        .write(&[persist(
            2,
            Some(HardState { epoch: 2, current: 1, ..HardState::default() }),
            None,
        )])
        .unwrap();
    let mut receiver = store.snapshots.receive(NodeId(3), position).unwrap();
    assert!(receiver.write(&body(&[(position, 209)])).unwrap().complete);
    store.log.install(receiver.finish().unwrap(), shared).unwrap();
    store.log.take_set_aside()
}

fn contains_txn(disk: &MemoryDisk, path: &str, transaction: u64) -> bool {
    let position = Position::new(1, transaction).zxid().to_be_bytes();
    disk.bytes(path).windows(8).any(|bytes| bytes == position)
}

#[test]
fn state_replaced_by_unrelated_snapshot_is_recoverable() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let written = write(&mut store, 1..=3);
    let aside = install(&mut store, Position::ZERO);
    assert_eq!(
        aside,
        [SetAsideData {
            dir: SET_ASIDE_DIR.into(),
            last: Position::new(1, 3),
            after: Position::ZERO
        }]
    );
    drop(store);
    let restored = MemoryDisk::new();
    restored.create_dir("version-2").unwrap();
    for path in disk.files(&format!("{SET_ASIDE_DIR}/version-2")) {
        restored.put(path.strip_prefix(&format!("{SET_ASIDE_DIR}/")).unwrap(), &disk.bytes(&path));
    }
    assert_eq!(history(&open(&restored.disk(), SMALL).unwrap()), written);
    // The server itself continues with the leader's history.
    assert_eq!(history(&open(&disk.disk(), SMALL).unwrap()), [(Position::new(2, 9), 209)]);
}

#[test]
fn only_divergent_suffix_is_set_aside() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    write(&mut store, 1..=3);
    let aside = install(&mut store, Position::new(1, 2));
    assert_eq!(
        aside,
        [SetAsideData {
            dir: SET_ASIDE_DIR.into(),
            last: Position::new(1, 3),
            after: Position::new(1, 2)
        }]
    );
    assert_eq!(
        disk.files(&format!("{SET_ASIDE_DIR}/version-2")),
        [format!("{SET_ASIDE_DIR}/version-2/log.100000003")]
    );
    let kept = format!("{SET_ASIDE_DIR}/version-2/log.100000003");
    assert!(contains_txn(&disk, &kept, 3) && !contains_txn(&disk, &kept, 2));

    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    write(&mut store, 1..=3);
    assert_eq!(install(&mut store, Position::new(1, 3)), []);
    // A new server has nothing to set aside.
    let disk = MemoryDisk::new();
    assert_eq!(install(&mut open(&disk.disk(), SMALL).unwrap(), Position::ZERO), []);
}

#[test]
fn each_truncation_is_set_aside_separately() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    write(&mut store, 1..=3);
    for dir in [SET_ASIDE_DIR.to_owned(), format!("{SET_ASIDE_DIR}-2")] {
        write(&mut store, 2..=3);
        let aside = store.log.take_set_aside();
        assert_eq!(
            aside,
            [SetAsideData {
                dir: dir.clone(),
                last: Position::new(1, 3),
                after: Position::new(1, 1)
            }]
        );
        assert!(contains_txn(&disk, &format!("{dir}/version-2/log.100000002"), 3));
    }
}
