//! Tests of the data directory on the real and lossy disks.

use crate::workload::remove_compacted;
use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, HardState, Persist, Position, Ticket};
use etcd_storage::{DataFileOptions, OpenError, OpenOutcome, OpenedMemberDir, open_keyspace};
use std::path::PathBuf;
use storage::{Disk, DurablePosition, Identity, Log, LogOptions};

const IDENTITY: Identity = Identity(*b"cluster1member01");
const OPTIONS: LogOptions =
    LogOptions { segment_bytes: 8 << 10, preallocate_bytes: 4 << 10, record_bytes: 1 << 10 };

/// A temporary directory, removed on drop.
struct TestDir(PathBuf);

impl TestDir {
    fn new(name: &str) -> TestDir {
        let path = std::env::temp_dir().join(format!("quorate-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&path);
        TestDir(path)
    }
}

impl Drop for TestDir {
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
        let hard_state = Some(HardState { epoch: 1, ..HardState::default() });
        log.write(&[Persist { ticket: Ticket(index), hard_state, append: Some(append) }]).unwrap();
    }
}

fn open(disk: Disk) -> Result<OpenOutcome, OpenError> {
    open_keyspace(disk, OPTIONS, DataFileOptions::default())
}

fn reopen(disk: Disk) -> OpenedMemberDir {
    match open(disk) {
        Ok(OpenOutcome::Member(store)) => *store,
        Ok(OpenOutcome::Blank(_)) => panic!("expected an existing member"),
        Err(error) => panic!("{error}"),
    }
}

/// Creates a member, writes entries, restarts it and compacts its WAL.
fn run_lifecycle(disk: impl Fn() -> Disk, loses_unsynced: bool) {
    let Ok(OpenOutcome::Blank(blank)) = open(disk()) else { panic!("expected a blank directory") };
    assert!(matches!(open(disk()), Err(OpenError::InUse { .. })));
    let mut store = blank
        .create_keyspace(IDENTITY, HardState::default(), Vec::new(), DataFileOptions::default())
        .unwrap();
    write(&mut store.log, 1..=200);
    store.log.sync().unwrap();
    store.journal.append("2026-12-18T16:49:07Z", "led").unwrap();
    write(&mut store.log, 201..=210);
    drop(store);

    let mut store = reopen(disk());
    assert_eq!(store.recovered.last, if loses_unsynced { 200 } else { 210 });
    store.log.compact(150, &DurablePosition::assume_durable(Position::new(1, 150))).unwrap();
    remove_compacted(&mut store.log).unwrap();
    drop(store);
    let log = Log::open(&disk(), OPTIONS, IDENTITY).unwrap();
    assert!(log.base().index > 100 && log.base().index <= 150);
    let expected: Vec<Entry> = (151..=200).map(entry).collect();
    assert_eq!(log.reader().read(151, 200, 1 << 20).unwrap(), expected);
}

#[test]
fn member_restarts_on_real_disk() {
    let dir = TestDir::new("real");
    run_lifecycle(|| Disk::real(&dir.0), false);
    assert_eq!(journal::Journal::tail(&Disk::real(&dir.0), 9).unwrap()[0].text, "led");
}

#[test]
fn lossy_disk_keeps_only_synced_entries() {
    let dir = TestDir::new("lossy-member");
    run_lifecycle(|| Disk::lossy(&dir.0), true);
}

#[test]
fn wal_recovers_from_interrupted_preallocation() {
    let dir = TestDir::new("zeros");
    let disk = Disk::real(&dir.0);
    let options = LogOptions { preallocate_bytes: 100 << 10, ..LogOptions::default() };
    let mut log =
        Log::create(&disk, options, IDENTITY, Position::ZERO, HardState::default()).unwrap();
    write(&mut log, 1..=10);
    log.close().unwrap();
    let segment =
        std::fs::File::options().write(true).open(dir.0.join("log/0000000000000001.log")).unwrap();
    assert_eq!(segment.metadata().unwrap().len(), options.preallocate_bytes);
    segment.set_len(32 << 10).unwrap();
    let mut log = Log::open(&disk, options, IDENTITY).unwrap();
    write(&mut log, 11..=1000);
    log.close().unwrap();
    assert_eq!(segment.metadata().unwrap().len() % options.preallocate_bytes, 0);
    assert_eq!(Log::open(&disk, options, IDENTITY).unwrap().last(), Position::new(1, 1000));
}

#[test]
fn only_the_end_of_an_oversized_journal_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let line = format!("time {}\n", "a ".repeat(500));
    std::fs::write(dir.path().join("journal"), line.repeat(3000)).unwrap();
    let lines = journal::Journal::tail(&Disk::real(dir.path()), usize::MAX).unwrap();
    assert_eq!(lines.len(), (1 << 20) / line.len());
    assert!(lines.iter().all(|line| line.time == "time"));
}
