//! Tests that hole punching releases the space freed by compaction, and only that space.

use crate::keys::{apply, everything};
use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL};
use consensus::{Append, Chance, Entry, EntryKind, Persist, Position, Promise, StateMachine, Ticket};
use etcd_storage::{BlankOrKeyspaceFolder, DataError, DataFileCacheSizes, OpenedMemberFolder, open_keyspace};
use keyspace::{Command, CompactRequest, PutRequest, Query, RangeRequest};
use std::io;
use std::os::unix::fs::MetadataExt;
use storage::Disk;

const LITTLE: DataFileCacheSizes = DataFileCacheSizes { cache_bytes: 256 << 10, memory_bytes: 0 };

fn open(disk: &Disk) -> OpenedMemberFolder {
    match open_keyspace(disk.clone(), SMALL, LITTLE).unwrap() {
        BlankOrKeyspaceFolder::Blank(blank) => blank.create_keyspace(IDENTITY, Promise::default(), Vec::new(), LITTLE).unwrap(),
        BlankOrKeyspaceFolder::Member(store) => *store,
    }
}

fn flush(store: &mut OpenedMemberFolder) {
    let after = store.log.last();
    let entry = |index| Entry { position: Position::new(1, index), kind: EntryKind::Command, data: "x".into() };
    let entries: Vec<Entry> = (after.index + 1..=store.machine.applied().index).map(entry).collect();
    let append = (!entries.is_empty()).then_some(Append { after, entries });
    store.log.write(&[Persist { ticket: Ticket(1), promise: None, append }]).unwrap();
    store.log.sync().unwrap();
    let flush = store.machine.flush();
    store.machine.values().file().write(&flush).unwrap();
    store.machine.flushed();
}

/// Repeatedly overwrites a few keys. One put in fifty uses a unique key and survives compaction.
fn fill(store: &mut OpenedMemberFolder, chance: &mut Chance, puts: u64) {
    for number in 1..=puts {
        let key = if chance.one_in(1, 50) { chance.draw() } else { chance.below(5) };
        // All-zero values resemble filler blocks.
        let value = vec![chance.below(2) as u8; 1 + chance.below(20_000) as usize].into();
        apply(&mut store.machine, Command::Put(PutRequest { key: key.to_string().into(), value, ..PutRequest::default() }))
            .unwrap();
        if number % 400 == 0 || number == puts {
            flush(store);
        }
    }
}

fn compact(store: &mut OpenedMemberFolder) {
    let revision = store.machine.revision();
    apply(&mut store.machine, Command::Compact(CompactRequest { revision, physical: false })).unwrap();
    while store.machine.sweep(1_000) {}
    flush(store);
}

fn release(store: &OpenedMemberFolder) -> u64 {
    try_release(store).unwrap().unwrap()
}

/// The outer error is a fatal data file error; the inner one is a failed hole punch.
fn try_release(store: &OpenedMemberFolder) -> Result<io::Result<u64>, DataError> {
    let file = store.machine.values().file();
    file.find_free_space(&mut || false)?;
    Ok(std::iter::repeat_with(|| file.punch_hole(1 << 30)).take_while(|hole| !matches!(hole, Ok(0))).sum())
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "holes are punched on Linux only")]
fn a_file_takes_as_much_space_as_is_left_in_it() {
    let (folder, mut chance) = (tempfile::tempdir().unwrap(), Chance::new(1));
    let disk = Disk::real(folder.path());
    let file = || std::fs::metadata(folder.path().join("data/keyspace.data")).unwrap();
    let mut store = open(&disk);
    for round in 0..3 {
        fill(&mut store, &mut chance, 4_000);
        assert!(!store.machine.values().file().has_space_to_release());
        compact(&mut store);
        assert!(store.machine.values().file().has_space_to_release());
        let (before, wanted) = (file().blocks(), everything(&store.machine));
        release(&store);
        assert!(file().blocks() < before / 5, "round {round}: {} of {before} blocks", file().blocks());
        assert!(release(&store) < 1 << 20, "round {round}: existing holes were punched again");
        assert!(file().len() < 300 << 20, "round {round}: {}", file().len());
        drop(store);
        store = open(&disk);
        assert_eq!(everything(&store.machine), wanted);
    }
}

#[test]
fn free_pages_that_are_used_again_do_not_become_holes() {
    let (disk, mut chance) = (MemoryDisk::new(), Chance::new(6));
    let mut store = open(&disk.disk());
    fill(&mut store, &mut chance, 1_000);
    compact(&mut store);
    let file = store.machine.values().file().clone();
    file.find_free_space(&mut || false).unwrap();
    let mut holes = 0;
    loop {
        fill(&mut store, &mut chance, 10);
        match file.punch_hole(256 << 10).unwrap() {
            0 => break,
            bytes => assert!(bytes <= 256 << 10, "{bytes}"),
        }
        holes += 1;
    }
    assert!(holes > 10, "{holes}");
    let wanted = everything(&store.machine);
    assert_eq!(everything(&open(&disk.after_power_failure(&mut chance).disk()).machine), wanted);
}

#[test]
fn what_a_reader_still_holds_stays() {
    let mut store = open(&MemoryDisk::new().disk());
    fill(&mut store, &mut Chance::new(2), 300);
    let old = Query::Range(RangeRequest { key: "0".into(), range_end: "\0".into(), revision: 150, ..RangeRequest::default() });
    let (view, wanted) = (store.machine.read_view(), store.machine.read(old.clone()));
    compact(&mut store);
    let while_held = release(&store);
    assert!(wanted.is_ok() && view.read(&old) == wanted && view.is_whole());
    assert!(store.machine.values().file().is_space_held());
    drop(view);
    assert!(!store.machine.values().file().is_space_held());
    let afterwards = release(&store);
    assert!(afterwards > while_held, "{while_held}, then {afterwards}");
}

#[test]
fn a_hole_that_is_refused_is_reported_and_stops_nothing() {
    let compacted = |disk: &MemoryDisk| {
        let mut store = open(&disk.disk());
        fill(&mut store, &mut Chance::new(3), 300);
        compact(&mut store);
        store
    };
    let (working, refusing) = (MemoryDisk::new(), MemoryDisk::new());
    let (counted, mut store) = (compacted(&working), compacted(&refusing));
    assert!(release(&counted) > 0);
    // The last operation of a release is a hole punch.
    refusing.die_after(working.operations() - refusing.operations() - 1);
    assert!(try_release(&store).unwrap().is_err());
    refusing.die_after(u64::MAX);
    assert_eq!(everything(&store.machine), everything(&counted.machine));
    fill(&mut store, &mut Chance::new(4), 10);
}

#[test]
fn a_failed_write_during_a_release_is_never_taken_for_a_refused_hole() {
    let mut faults = 0;
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let mut store = open(&disk.disk());
        fill(&mut store, &mut Chance::new(3), 100);
        compact(&mut store);
        disk.die_after(operations);
        let released = try_release(&store);
        disk.die_after(u64::MAX);
        match released {
            Err(_) => faults += 1,
            // The file must remain writable.
            Ok(Err(_)) => fill(&mut store, &mut Chance::new(4), 10),
            Ok(Ok(_)) => break,
        }
    }
    assert!(faults > 0);
}

#[test]
fn free_space_at_the_end_goes_too_whenever_the_power_fails() {
    const MARK: u8 = 0xab;
    let marked = |disk: &MemoryDisk| disk.bytes("data/keyspace.data").chunks(4096).filter(|page| **page == [MARK; 4096]).count();
    for operations in 0.. {
        let (disk, mut chance) = (MemoryDisk::new(), Chance::new(operations));
        let mut store = open(&disk.disk());
        fill(&mut store, &mut Chance::new(5), 20);
        for value in std::iter::repeat_n(vec![MARK; 250_000], 24).chain([Vec::new()]) {
            apply(&mut store.machine, Command::Put(PutRequest { key: "k".into(), value: value.into(), ..PutRequest::default() }))
                .unwrap();
        }
        flush(&mut store);
        compact(&mut store);
        // Each commit lets redb release more trailing free space.
        (0..4).for_each(|_| flush(&mut store));
        let (before, wanted) = (marked(&disk), everything(&store.machine));
        disk.die_after(operations);
        let released = try_release(&store);
        let restarted = disk.after_power_failure(&mut chance);
        let mut again = open(&restarted.disk());
        assert_eq!(everything(&again.machine), wanted, "after {operations} operations");
        fill(&mut again, &mut chance, 100);
        let wanted = everything(&again.machine);
        assert_eq!(everything(&open(&restarted.after_death().disk()).machine), wanted, "after {operations} operations");
        if matches!(released, Ok(Ok(_))) {
            assert!(before > 1_000 && marked(&disk) < before / 4, "{} of {before} pages are left", marked(&disk));
            return;
        }
    }
}
