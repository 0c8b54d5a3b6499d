//! Helpers that load a tree from a ZooKeeper data directory.

use consensus::{Entry, Position, StateMachine};
use std::path::Path;
use storage::Disk;
use znodes::{Settings, Tree};
use zookeeper_storage::{OpenError, OpenedStoreParts, Options, PublishedSnapshot};

fn settings() -> Settings {
    Settings { extended_types: true, ..Settings::default() }
}

pub(crate) fn open(data: &Path) -> OpenedStoreParts {
    open_with(data, Options::default()).unwrap()
}

pub(crate) fn open_with(data: &Path, options: Options) -> Result<OpenedStoreParts, OpenError> {
    let disk = Disk::real(data);
    let empty = || {
        let mut tree = Tree::new(settings());
        let mut cursor = tree.begin_snapshot();
        std::iter::from_fn(|| tree.snapshot_chunk(&mut cursor, 1 << 16)).collect()
    };
    zookeeper_storage::open(disk.clone(), disk, options, empty)
}

pub(crate) fn restore(snapshot: &PublishedSnapshot) -> Tree {
    let mut reader = snapshot.read().unwrap();
    Tree::restore_with(settings(), &mut std::iter::from_fn(|| reader.next_chunk().unwrap()))
        .unwrap()
}

/// Restores the snapshot, replays the log, and asserts that every transaction's digest matches.
pub(crate) fn tree(store: &OpenedStoreParts) -> Tree {
    let mut tree = restore(store.newest.as_ref().unwrap());
    let reader = store.log.reader();
    loop {
        let from = tree.applied();
        let entries = reader.read(from.zxid(), u64::MAX, 10_000).unwrap();
        for entry in entries.iter().filter(|entry| entry.position > from) {
            apply(&mut tree, entry);
        }
        if tree.applied() == from {
            assert_eq!(tree.applied(), store.recovered.last);
            assert_eq!(tree.digest_mismatches(), (0, None));
            return tree;
        }
    }
}

pub(crate) fn apply(tree: &mut Tree, entry: &Entry) {
    let txn = zookeeper_wire::txn::decode(&entry.data).unwrap();
    assert_eq!(zookeeper_wire::txn::encode(&txn), entry.data, "transaction must round-trip");
    let _response = tree.apply(entry.position, txn, &mut Vec::new());
}

pub(crate) fn exists(tree: &Tree, path: &str) -> bool {
    tree.stat(path).is_some()
}

/// Java needs a native library for snappy, so this test uses a fixture. ZooKeeper 3.8.0 wrote it
/// after `create /n<i>` with `some-data-` repeated 30 i + 1 times, for i in 0..=20.
#[test]
fn reads_snappy_snapshot_from_java() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    std::fs::create_dir_all(data.join("version-2")).unwrap();
    std::fs::write(
        data.join("version-2/snapshot.17.snappy"),
        include_bytes!("java_files/snapshot.17.snappy"),
    )
    .unwrap();
    let store = open(&data);
    assert_eq!(store.recovered.last, Position::from_zxid(0x17));
    let tree = tree(&store);
    for number in 0..=20 {
        let stat = tree.stat(&format!("/n{number}")).unwrap();
        assert_eq!(stat.data_length, 10 * (30 * number + 1));
    }
}
