//! Tests that data replaced by a leader's history is preserved.

use crate::ledger::{Line, SMALL, body, entry, history, line, open, persist};
use crate::memory::MemoryDisk;
use consensus::{Append, NodeId, Position, Promise};
use storage::FileSystem;
use zookeeper_storage::{OpenedStoreParts, SetAsideData};

const ASIDE: &str = "quorate.set-aside.100000003";

/// Writes `indexes` in epoch 1, replacing any existing entries from that point.
fn write(store: &mut OpenedStoreParts, indexes: std::ops::RangeInclusive<u64>) -> Vec<Line> {
    let after = Position::new(1, indexes.start() - 1);
    let after = if after.index == 0 { Position::ZERO } else { after };
    let entries: Vec<_> = indexes.map(|index| entry(Position::new(1, index), 100 + index, 50)).collect();
    let lines = entries.iter().map(line).collect();
    let promise = Promise { epoch: 1, current: 1, ..Promise::default() };
    store.log.write(&[persist(1, Some(promise), Some(Append { after, entries }))]).unwrap();
    store.log.sync().unwrap();
    lines
}

fn install(store: &mut OpenedStoreParts, shared: Position) -> Vec<SetAsideData> {
    let position = Position::new(2, 9);
    store.log.write(&[persist(2, Some(Promise { epoch: 2, current: 1, ..Promise::default() }), None)]).unwrap();
    let mut receiving = store.snapshots.receive(NodeId(3), position).unwrap();
    assert!(receiving.write(&body(&[(position, 209)])).unwrap().whole);
    store.log.install(receiving.finish().unwrap(), shared).unwrap();
    store.log.take_set_aside()
}

fn holds(disk: &MemoryDisk, path: &str, transaction: u64) -> bool {
    let position = Position::new(1, transaction).zxid().to_be_bytes();
    disk.bytes(path).windows(8).any(|bytes| bytes == position)
}

#[test]
fn what_a_strange_snapshot_replaces_can_be_started_on_as_it_was() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let written = write(&mut store, 1..=3);
    let aside = install(&mut store, Position::ZERO);
    assert_eq!(aside, [SetAsideData { folder: ASIDE.into(), last: Position::new(1, 3), after: Position::ZERO }]);
    drop(store);
    let again = MemoryDisk::new();
    again.create_dir("version-2").unwrap();
    for path in disk.files(&format!("{ASIDE}/version-2")) {
        again.put(path.strip_prefix(&format!("{ASIDE}/")).unwrap(), &disk.bytes(&path));
    }
    assert_eq!(history(&open(&again.disk(), SMALL).unwrap()), written);
    // The server itself continues with the leader's history.
    assert_eq!(history(&open(&disk.disk(), SMALL).unwrap()), [(Position::new(2, 9), 209)]);
}

#[test]
fn only_what_is_not_shared_is_set_aside() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    write(&mut store, 1..=3);
    let aside = install(&mut store, Position::new(1, 2));
    assert_eq!(aside, [SetAsideData { folder: ASIDE.into(), last: Position::new(1, 3), after: Position::new(1, 2) }]);
    assert_eq!(disk.files(&format!("{ASIDE}/version-2")), [format!("{ASIDE}/version-2/log.100000003")]);
    let kept = format!("{ASIDE}/version-2/log.100000003");
    assert!(holds(&disk, &kept, 3) && !holds(&disk, &kept, 2));

    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    write(&mut store, 1..=3);
    assert_eq!(install(&mut store, Position::new(1, 3)), []);
    // A new server has nothing to set aside.
    let disk = MemoryDisk::new();
    assert_eq!(install(&mut open(&disk.disk(), SMALL).unwrap(), Position::ZERO), []);
}

#[test]
fn what_is_cut_off_is_set_aside_each_time() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    write(&mut store, 1..=3);
    for folder in [ASIDE.to_owned(), format!("{ASIDE}-2")] {
        write(&mut store, 2..=3);
        let aside = store.log.take_set_aside();
        assert_eq!(aside, [SetAsideData { folder: folder.clone(), last: Position::new(1, 3), after: Position::new(1, 1) }]);
        assert!(holds(&disk, &format!("{folder}/version-2/log.100000002"), 3));
    }
}
