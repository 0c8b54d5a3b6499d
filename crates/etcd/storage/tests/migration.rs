//! The migration of a data file of format 3.

use crate::keys::observable_state;
use crate::memory::MemoryDisk;
use consensus::{Rng, StateMachine};
use etcd_storage::layout::Layout;
use etcd_storage::{
    DataFileOptions, OpenError, OpenOutcome, OpenedMemberDir, SurveyedChange, SurveyedDirs,
    migration_bytes, open_keyspace,
};
use keyspace::{KeyspaceResponse, Query, RangeRequest};
use std::fs;
use std::process::Command;
use storage::{Disk, LogOptions};
use tempfile::TempDir;

const FILE: &str = "data/keyspace.data";

/// Unpacks the directory `m1`, whose contents tests/releases/README.md lists.
fn unpack() -> TempDir {
    let archive =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/releases/etcd-b7e96573.tar.gz");
    let dir = tempfile::tempdir().unwrap();
    let mut tar = Command::new("tar");
    assert!(
        tar.args(["--no-same-owner", "-xf", archive]).current_dir(&dir).status().unwrap().success()
    );
    dir
}

fn old_member() -> MemoryDisk {
    let dir = unpack();
    let layout = Layout::current(&dir.path().join("m1"));
    let segments = layout.disk(Disk::read_only).list("log").unwrap();
    let segments = segments.iter().map(|name| format!("log/{name}"));

    let disk = MemoryDisk::new();
    for path in ["quorate", FILE].map(String::from).into_iter().chain(segments) {
        let mut bytes = fs::read(layout.path(&path)).unwrap();
        // The rest of a WAL segment is preallocated.
        bytes.truncate(if path == FILE { usize::MAX } else { 64 << 10 });
        disk.put(&path, &bytes);
    }
    disk
}

fn open(disk: Disk) -> Result<OpenedMemberDir, OpenError> {
    match open_keyspace(disk, LogOptions::default(), DataFileOptions::default())? {
        OpenOutcome::Member(store) => Ok(*store),
        OpenOutcome::Blank(_) => panic!("the member is lost"),
    }
}

fn has_format_4_marker(disk: &MemoryDisk) -> bool {
    disk.bytes("quorate").starts_with(b"quorate data folder, format 4\n")
}

#[test]
fn migration_survives_a_power_failure_at_any_operation() {
    let original = old_member();
    let migrated = original.copy();
    let store = open(migrated.disk()).unwrap();
    let first = RangeRequest { key: "key".into(), revision: 2, ..RangeRequest::default() };
    let Ok(KeyspaceResponse::Range(found)) = store.machine.read(Query::Range(first)) else {
        panic!("expected a range")
    };
    assert_eq!(found.kvs[0].value, "first");
    let expected = observable_state(&store.machine);

    let written: usize =
        crate::cleaner::segments(&migrated).iter().map(|path| migrated.bytes(path).len()).sum();
    assert!(migration_bytes(&original.disk()) >= Some(written as u64));
    assert_eq!(migration_bytes(&migrated.disk()), None);

    let mut rng = Rng::new(1);
    for operations in 0.. {
        let disk = original.copy();
        disk.crash_after(operations);
        let is_complete = open(disk.disk()).is_ok();
        for _ in 0..4 {
            let after = disk.after_power_failure(&mut rng);
            // An earlier release must find its file, or refuse to start.
            assert!(has_format_4_marker(&after) || after.bytes(FILE) == original.bytes(FILE));

            let store = open(after.disk()).unwrap();
            assert_eq!(observable_state(&store.machine), expected, "after {operations} operations");
            assert!(has_format_4_marker(&after) && after.files("data").is_empty());
        }
        if is_complete {
            break;
        }
    }
}

#[test]
fn corrupt_file_is_left_unchanged_and_can_be_salvaged() {
    let dir = unpack();
    let layout = Layout::current(&dir.path().join("m1"));
    let mut bytes = fs::read(layout.data_file()).unwrap();
    for offset in 0..bytes.len() {
        if bytes[offset..].starts_with(b"second") {
            bytes[offset] = b'S';
        }
    }
    fs::write(layout.data_file(), &bytes).unwrap();
    let marker = fs::read(layout.path("quorate")).unwrap();

    let Err(OpenError::Data(error)) = open(layout.disk(Disk::real)) else {
        panic!("expected corruption")
    };
    assert!(error.damage().is_some(), "{error}");
    assert!(fs::read(layout.data_file()).unwrap() == bytes);
    assert_eq!(fs::read(layout.path("quorate")).unwrap(), marker);

    let survey =
        SurveyedDirs::open(&layout, None, Disk::read_only).unwrap().unwrap().data_file.unwrap();
    assert!(survey.verify().unwrap().unwrap().detail.contains("0.4.0 may salvage more"));
    let mut lost = Vec::new();
    let visit = &mut |_, change| {
        if let SurveyedChange::Lost(mark, _) = change {
            lost.push(mark.key().clone());
        }
    };
    assert_eq!(survey.changes(visit).unwrap().unknown, None);
    assert_eq!(lost, ["key", "key", "leased"]);
}

#[test]
fn relocated_file_and_preview_are_migrated_too() {
    let dir = unpack();
    let layout = Layout::current(&dir.path().join("m1"));
    let expected = observable_state(&open(layout.disk(Disk::preview)).unwrap().machine);
    assert!(layout.data_file().is_file());

    layout.set_relocated(true).unwrap();
    layout.write_excerpt(b"excerpt").unwrap();
    assert_eq!(observable_state(&open(layout.disk(Disk::real)).unwrap().machine), expected);
    assert!(layout.root().join("snap/quorate.db").is_dir());
    assert_eq!(fs::read(layout.root().join("snap/db")).unwrap(), b"excerpt");

    layout.set_relocated(false).unwrap();
    assert_eq!(observable_state(&open(layout.disk(Disk::real)).unwrap().machine), expected);
}
