//! Tests of the separate WAL directory on a real file system.

use crate::keys::apply;
use crate::workload::{IDENTITY, SMALL};
use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, HardState, Persist, Position, StateMachine, Ticket};
use etcd_storage::{
    BlankDir, ConfiguredWalDir, DataFileOptions, MemberDirs, OpenError, OpenOutcome,
    OpenedMemberDir, duplicate, duplicate_without_log, open_keyspace,
};
use keyspace::{Command, PutRequest};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command as Shell;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::Disk;
use tempfile::TempDir;

fn next_id() -> u64 {
    static NEXT_ID: AtomicU64 = AtomicU64::new(1);
    NEXT_ID.fetch_add(1, Ordering::Relaxed)
}

/// Opens `root/data`, with the WAL in `root/fast` if `separate_wal` is set.
fn open(root: &Path, separate_wal: bool) -> Result<OpenOutcome, OpenError> {
    let log = separate_wal
        .then(|| ConfiguredWalDir { disk: Disk::real(&root.join("fast")), generate_id: next_id });
    open_keyspace(
        MemberDirs { data: Disk::real(&root.join("data")), log },
        SMALL,
        DataFileOptions::default(),
    )
}

fn blank(root: &Path, separate_wal: bool) -> BlankDir {
    match open(root, separate_wal) {
        Ok(OpenOutcome::Blank(blank)) => blank,
        Ok(OpenOutcome::Member(_)) => panic!("expected a blank directory"),
        Err(error) => panic!("{error}"),
    }
}

fn bootstrap(root: &Path, separate_wal: bool) -> OpenedMemberDir {
    blank(root, separate_wal)
        .create_keyspace(IDENTITY, HardState::default(), Vec::new(), DataFileOptions::default())
        .unwrap()
}

/// Whether a working copy opens as an existing member.
fn is_member(dirs: MemberDirs) -> bool {
    matches!(
        open_keyspace(dirs, SMALL, DataFileOptions::default()).unwrap(),
        OpenOutcome::Member(_)
    )
}

#[test]
fn inode_is_independent_of_path() {
    fn check(root: &Path, disk: fn(&Path) -> Disk) {
        let inode = |name: &str, dir: &str| disk(&root.join(name)).inode(dir).unwrap();
        assert_eq!(inode("folder", "log"), inode("link", "log"));
        assert_ne!(inode("folder", "log"), inode("folder", ""));
    }
    let root = TempDir::new().unwrap();
    fs::create_dir_all(root.path().join("folder/log")).unwrap();
    symlink("folder", root.path().join("link")).unwrap();
    check(root.path(), Disk::real);
    check(root.path(), Disk::lossy);
    check(root.path(), Disk::real);
    check(root.path(), Disk::lossy);
}

/// Replacing the directory simulates a mount. The new directory is not locked.
#[test]
fn bootstrap_does_not_write_to_replaced_dir() {
    for replaced in ["data", "fast"] {
        let root = TempDir::new().unwrap();
        let waiting = blank(root.path(), true);
        let dir = root.path().join(replaced);
        fs::rename(&dir, root.path().join("beneath")).unwrap();
        fs::create_dir(&dir).unwrap();
        let error = waiting
            .create_keyspace(IDENTITY, HardState::default(), Vec::new(), DataFileOptions::default())
            .map(|_| ())
            .unwrap_err();
        assert!(
            error.to_string().contains("if the new directory is correct, restart the member"),
            "{error}"
        );
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
        drop(bootstrap(root.path(), true));
    }
}

#[test]
fn wal_in_use_cannot_be_copied() {
    let root = TempDir::new().unwrap();
    let [data, copy] = ["data", "copy"].map(|name| root.path().join(name));
    let logs = [root.path().join("fast")];
    let running = bootstrap(root.path(), true);
    assert!(Shell::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    let error = duplicate(&copy, &logs, &root.path().join("first")).unwrap_err();
    assert_eq!(error.to_string(), format!("{} is in use by another process", logs[0].display()));
    drop(running);
    assert!(is_member(duplicate(&copy, &logs, &root.path().join("second")).unwrap()));
}

#[test]
fn copy_after_interrupted_move_uses_original_wal() {
    let root = TempDir::new().unwrap();
    drop(bootstrap(root.path(), false));
    // A dangling symlink makes the move fail.
    fs::create_dir(root.path().join("fast")).unwrap();
    symlink("nowhere/log", root.path().join("fast/log")).unwrap();
    assert!(open(root.path(), true).is_err());
    let data = root.path().join("data");
    assert!(fs::read_to_string(data.join("quorate")).unwrap().contains("\nlog moving "));
    assert!(is_member(duplicate(&data, &[], &root.path().join("copy")).unwrap()));
}

#[test]
fn copy_without_wal_ends_at_applied_position() {
    let root = TempDir::new().unwrap();
    let [data, first, second] = ["data", "first", "second"].map(|name| root.path().join(name));
    let mut store = bootstrap(root.path(), true);
    let entry = |index| Entry {
        position: Position::new(1, index),
        kind: EntryKind::Command,
        data: Bytes::new(),
    };
    let append = Append { after: Position::ZERO, entries: (1..=5).map(entry).collect() };
    store
        .log
        .write(&[Persist { ticket: Ticket(1), hard_state: None, append: Some(append) }])
        .unwrap();
    store.log.sync().unwrap();
    for _ in 0..3 {
        apply(
            &mut store.machine,
            Command::Put(PutRequest { key: Bytes::from_static(b"key"), ..PutRequest::default() }),
        )
        .unwrap();
    }
    let flush = store.machine.flush();
    store.machine.values().file().write(&flush).unwrap();
    drop(store);
    fs::remove_dir_all(root.path().join("fast")).unwrap();

    assert!(matches!(duplicate(&data, &[], &first), Err(OpenError::WalCopyMissing { .. })));
    let dirs = duplicate_without_log(&data, &second).unwrap();
    let OpenOutcome::Member(store) =
        open_keyspace(dirs, SMALL, DataFileOptions::default()).unwrap()
    else {
        panic!("expected an existing member")
    };
    assert_eq!(
        (store.log.last(), store.machine.applied()),
        (Position::new(1, 3), Position::new(1, 3))
    );
    assert_eq!(store.machine.revision(), 4);
}
