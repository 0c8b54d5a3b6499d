//! Tests of the data directory on the real and lossy disks.

use crate::workload::remove_cut_off;
use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, Persist, Position, Promise, Ticket};
use etcd_storage::{BlankOrKeyspaceFolder, DataFileCacheSizes, OpenError, OpenedMemberFolder, open_keyspace};
use std::path::PathBuf;
use storage::{Disk, DurablePosition, Identity, Log, LogOptions};

const IDENTITY: Identity = Identity(*b"cluster1member01");
const OPTIONS: LogOptions = LogOptions { segment_bytes: 8 << 10, step_bytes: 4 << 10, record_bytes: 1 << 10 };

/// A temporary directory, removed on drop.
struct Folder(PathBuf);

impl Folder {
    fn new(name: &str) -> Folder {
        let path = std::env::temp_dir().join(format!("quorate-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&path);
        Folder(path)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn entry(index: u64) -> Entry {
    let data = Bytes::from(index.to_string().repeat(50));
    Entry { position: Position::new(1, index), kind: EntryKind::Command, data }
}

fn write(log: &mut Log, indexes: std::ops::RangeInclusive<u64>) {
    for index in indexes {
        let after = if index == 1 { Position::ZERO } else { Position::new(1, index - 1) };
        let append = Append { after, entries: vec![entry(index)] };
        let promise = Some(Promise { epoch: 1, ..Promise::default() });
        log.write(&[Persist { ticket: Ticket(index), promise, append: Some(append) }]).unwrap();
    }
}

fn open(disk: Disk) -> Result<BlankOrKeyspaceFolder, OpenError> {
    open_keyspace(disk, OPTIONS, DataFileCacheSizes::default())
}

fn reopen(disk: Disk) -> OpenedMemberFolder {
    match open(disk) {
        Ok(BlankOrKeyspaceFolder::Member(store)) => *store,
        Ok(BlankOrKeyspaceFolder::Blank(_)) => panic!("expected an existing member"),
        Err(error) => panic!("{error}"),
    }
}

/// Creates a member, writes entries, restarts it and compacts its WAL.
fn live(disk: impl Fn() -> Disk, forgets: bool) {
    let Ok(BlankOrKeyspaceFolder::Blank(blank)) = open(disk()) else { panic!("expected a blank directory") };
    assert!(matches!(open(disk()), Err(OpenError::InUse { .. })));
    let mut store = blank.create_keyspace(IDENTITY, Promise::default(), Vec::new(), DataFileCacheSizes::default()).unwrap();
    write(&mut store.log, 1..=200);
    store.log.sync().unwrap();
    store.journal.append("2026-12-18T16:49:07Z", "led").unwrap();
    write(&mut store.log, 201..=210);
    drop(store);

    let mut store = reopen(disk());
    assert_eq!(store.recovered.last, if forgets { 200 } else { 210 });
    store.log.cut_below(150, &DurablePosition::assume_durable(Position::new(1, 150))).unwrap();
    remove_cut_off(&mut store.log).unwrap();
    drop(store);
    let log = Log::open(&disk(), OPTIONS, IDENTITY).unwrap();
    assert!(log.base().index > 100 && log.base().index <= 150);
    let wanted: Vec<Entry> = (151..=200).map(entry).collect();
    assert_eq!(log.reader().read(151, 200, 1 << 20).unwrap(), wanted);
}

#[test]
fn a_member_lives_on_the_real_disk() {
    let folder = Folder::new("real");
    live(|| Disk::real(&folder.0), false);
    assert_eq!(journal::Journal::tail(&Disk::real(&folder.0), 9).unwrap()[0].text, "led");
}

#[test]
fn a_member_on_the_lossy_disk_keeps_what_was_synced_and_no_more() {
    let folder = Folder::new("lossy-member");
    live(|| Disk::lossy(&folder.0), true);
}

#[test]
fn a_log_goes_on_after_a_kill_between_two_pieces_of_zeros() {
    let folder = Folder::new("zeros");
    let (disk, options) = (Disk::real(&folder.0), LogOptions { step_bytes: 100 << 10, ..LogOptions::default() });
    let mut log = Log::create(&disk, options, IDENTITY, Position::ZERO, Promise::default()).unwrap();
    write(&mut log, 1..=10);
    log.close().unwrap();
    let segment = std::fs::File::options().write(true).open(folder.0.join("log/0000000000000001.log")).unwrap();
    assert_eq!(segment.metadata().unwrap().len(), options.step_bytes);
    segment.set_len(32 << 10).unwrap();
    let mut log = Log::open(&disk, options, IDENTITY).unwrap();
    write(&mut log, 11..=1000);
    log.close().unwrap();
    assert_eq!(segment.metadata().unwrap().len() % options.step_bytes, 0);
    assert_eq!(Log::open(&disk, options, IDENTITY).unwrap().last(), Position::new(1, 1000));
}
