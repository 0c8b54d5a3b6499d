//! Tests of the separate WAL directory on a real file system.

use crate::keys::apply;
use crate::workload::{IDENTITY, SMALL};
use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, Persist, Position, Promise, StateMachine, Ticket};
use etcd_storage::{
    BlankFolder, BlankOrKeyspaceFolder, ConfiguredLogFolder, DataFileCacheSizes, Folders, OpenError, OpenedMemberFolder,
    duplicate, duplicate_without_log, open_keyspace,
};
use keyspace::{Command, PutRequest};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command as Shell;
use std::sync::atomic::{AtomicU64, Ordering};
use storage::Disk;
use tempfile::TempDir;

fn draw() -> u64 {
    static DRAWN: AtomicU64 = AtomicU64::new(1);
    DRAWN.fetch_add(1, Ordering::Relaxed)
}

/// Opens `root/data`, with the WAL in `root/fast` if `separate_wal` is set.
fn open(root: &Path, apart: bool) -> Result<BlankOrKeyspaceFolder, OpenError> {
    let log = apart.then(|| ConfiguredLogFolder { disk: Disk::real(&root.join("fast")), draw });
    open_keyspace(Folders { data: Disk::real(&root.join("data")), log }, SMALL, DataFileCacheSizes::default())
}

fn blank(root: &Path, apart: bool) -> BlankFolder {
    match open(root, apart) {
        Ok(BlankOrKeyspaceFolder::Blank(blank)) => blank,
        Ok(BlankOrKeyspaceFolder::Member(_)) => panic!("expected a blank directory"),
        Err(error) => panic!("{error}"),
    }
}

fn found(root: &Path, apart: bool) -> OpenedMemberFolder {
    blank(root, apart).create_keyspace(IDENTITY, Promise::default(), Vec::new(), DataFileCacheSizes::default()).unwrap()
}

/// Whether a working copy opens as an existing member.
fn is_member(folders: Folders) -> bool {
    matches!(open_keyspace(folders, SMALL, DataFileCacheSizes::default()).unwrap(), BlankOrKeyspaceFolder::Member(_))
}

#[test]
fn a_folder_is_the_same_one_by_whatever_path_it_was_reached() {
    fn check(root: &Path, disk: fn(&Path) -> Disk) {
        let inode = |name: &str, folder: &str| disk(&root.join(name)).inode(folder).unwrap();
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
fn a_founder_puts_nothing_into_a_folder_that_came_while_it_waited() {
    for covered in ["data", "fast"] {
        let root = TempDir::new().unwrap();
        let waiting = blank(root.path(), true);
        let folder = root.path().join(covered);
        fs::rename(&folder, root.path().join("beneath")).unwrap();
        fs::create_dir(&folder).unwrap();
        let refused = waiting
            .create_keyspace(IDENTITY, Promise::default(), Vec::new(), DataFileCacheSizes::default())
            .map(|_| ())
            .unwrap_err();
        assert!(refused.to_string().contains("if the new directory is correct, restart the member"), "{refused}");
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);
        drop(found(root.path(), true));
    }
}

#[test]
fn no_log_is_copied_while_a_member_writes_to_it() {
    let root = TempDir::new().unwrap();
    let [data, copy] = ["data", "copy"].map(|name| root.path().join(name));
    let logs = [root.path().join("fast")];
    let running = found(root.path(), true);
    assert!(Shell::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());
    let refused = duplicate(&copy, &logs, &root.path().join("first")).unwrap_err();
    assert_eq!(refused.to_string(), format!("{} is in use by another process", logs[0].display()));
    drop(running);
    assert!(is_member(duplicate(&copy, &logs, &root.path().join("second")).unwrap()));
}

#[test]
fn after_an_interrupted_move_the_log_is_copied_from_beside_the_data() {
    let root = TempDir::new().unwrap();
    drop(found(root.path(), false));
    // A dangling symlink makes the move fail.
    fs::create_dir(root.path().join("fast")).unwrap();
    symlink("nowhere/log", root.path().join("fast/log")).unwrap();
    assert!(open(root.path(), true).is_err());
    let data = root.path().join("data");
    assert!(fs::read_to_string(data.join("quorate")).unwrap().contains("\nlog moving "));
    assert!(is_member(duplicate(&data, &[], &root.path().join("copy")).unwrap()));
}

#[test]
fn without_its_log_a_member_is_copied_as_far_as_its_data_file_goes() {
    let root = TempDir::new().unwrap();
    let [data, first, second] = ["data", "first", "second"].map(|name| root.path().join(name));
    let mut store = found(root.path(), true);
    let entry = |index| Entry { position: Position::new(1, index), kind: EntryKind::Command, data: Bytes::new() };
    let append = Append { after: Position::ZERO, entries: (1..=5).map(entry).collect() };
    store.log.write(&[Persist { ticket: Ticket(1), promise: None, append: Some(append) }]).unwrap();
    store.log.sync().unwrap();
    for _ in 0..3 {
        apply(&mut store.machine, Command::Put(PutRequest { key: Bytes::from_static(b"key"), ..PutRequest::default() })).unwrap();
    }
    let flush = store.machine.flush();
    store.machine.values().file().write(&flush).unwrap();
    drop(store);
    fs::remove_dir_all(root.path().join("fast")).unwrap();

    assert!(matches!(duplicate(&data, &[], &first), Err(OpenError::LogLeftOut { .. })));
    let folders = duplicate_without_log(&data, &second).unwrap();
    let BlankOrKeyspaceFolder::Member(store) = open_keyspace(folders, SMALL, DataFileCacheSizes::default()).unwrap() else {
        panic!("expected an existing member")
    };
    assert_eq!((store.log.last(), store.machine.applied()), (Position::new(1, 3), Position::new(1, 3)));
    assert_eq!(store.machine.revision(), 4);
}
