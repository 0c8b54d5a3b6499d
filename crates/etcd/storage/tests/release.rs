//! Tests that hole punching releases the space freed by compaction, and only that space.

use crate::keys::{apply, observable_state};
use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL};
use consensus::{
    Append, Entry, EntryKind, HardState, Persist, Position, Rng, StateMachine, Ticket,
};
use etcd_storage::{DataError, DataFileCacheSizes, OpenOutcome, OpenedMemberDir, open_keyspace};
use keyspace::{Command, CompactRequest, PutRequest, Query, RangeRequest, ValueStore};
use std::io;
use std::os::unix::fs::MetadataExt;
use storage::Disk;

const SMALL_CACHES: DataFileCacheSizes =
    DataFileCacheSizes { cache_bytes: 256 << 10, memory_bytes: 0 };

pub(crate) fn open(disk: &Disk) -> OpenedMemberDir {
    match open_keyspace(disk.clone(), SMALL, SMALL_CACHES).unwrap() {
        OpenOutcome::Blank(blank) => {
            blank.create_keyspace(IDENTITY, HardState::default(), Vec::new(), SMALL_CACHES).unwrap()
        }
        OpenOutcome::Member(store) => *store,
    }
}

pub(crate) fn flush(store: &mut OpenedMemberDir) {
    let after = store.log.last();
    let entry = |index| Entry {
        position: Position::new(1, index),
        kind: EntryKind::Command,
        data: "x".into(),
    };
    let entries: Vec<Entry> =
        (after.index + 1..=store.machine.applied().index).map(entry).collect();
    let append = (!entries.is_empty()).then_some(Append { after, entries });
    store.log.write(&[Persist { ticket: Ticket(1), hard_state: None, append }]).unwrap();
    store.log.sync().unwrap();
    let flush = store.machine.flush();
    store.machine.values().file().write(&flush).unwrap();
    store.machine.flushed();
}

/// Repeatedly overwrites a few keys. One put in fifty uses a unique key and survives compaction.
pub(crate) fn fill(store: &mut OpenedMemberDir, rng: &mut Rng, puts: u64) {
    for number in 1..=puts {
        let key = if rng.one_in(1, 50) { rng.next_u64() } else { rng.below(5) };
        // All-zero values resemble filler blocks.
        let value = vec![rng.below(2) as u8; 1 + rng.below(20_000) as usize].into();
        apply(
            &mut store.machine,
            Command::Put(PutRequest {
                key: key.to_string().into(),
                value,
                ..PutRequest::default()
            }),
        )
        .unwrap();
        if number % 400 == 0 || number == puts {
            flush(store);
        }
    }
}

pub(crate) fn compact(store: &mut OpenedMemberDir) {
    compact_until_first_flush(store);
    while store.machine.values().has_deferred_removals() {
        flush(store);
    }
}

pub(crate) fn compact_until_first_flush(store: &mut OpenedMemberDir) {
    let revision = store.machine.revision();
    apply(&mut store.machine, Command::Compact(CompactRequest { revision, physical: false }))
        .unwrap();
    while store.machine.sweep(1_000) {}
    flush(store);
}

pub(crate) fn release(store: &OpenedMemberDir) -> u64 {
    try_release(store).unwrap().unwrap()
}

/// The outer error is a fatal data file error; the inner one is a failed hole punch.
fn try_release(store: &OpenedMemberDir) -> Result<io::Result<u64>, DataError> {
    let file = store.machine.values().file();
    file.find_free_space(&mut || false)?;
    Ok(std::iter::repeat_with(|| file.punch_hole(1 << 30))
        .take_while(|hole| !matches!(hole, Ok(0)))
        .sum())
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "holes are punched on Linux only")]
fn disk_usage_shrinks_after_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let mut rng = Rng::new(1);
    let disk = Disk::real(dir.path());
    let file = || std::fs::metadata(dir.path().join("data/keyspace.data")).unwrap();
    let mut store = open(&disk);
    for round in 0..3 {
        fill(&mut store, &mut rng, 4_000);
        assert!(!store.machine.values().file().has_space_to_release());
        compact(&mut store);
        assert!(store.machine.values().file().has_space_to_release());
        let before = file().blocks();
        let expected = observable_state(&store.machine);
        release(&store);
        assert!(
            file().blocks() < before / 5,
            "round {round}: {} of {before} blocks",
            file().blocks()
        );
        assert!(release(&store) < 1 << 20, "round {round}: existing holes were punched again");
        assert!(file().len() < 300 << 20, "round {round}: {}", file().len());
        drop(store);
        store = open(&disk);
        assert_eq!(observable_state(&store.machine), expected);
    }
}

#[test]
fn reused_pages_are_not_punched() {
    let disk = MemoryDisk::new();
    let mut rng = Rng::new(6);
    let mut store = open(&disk.disk());
    fill(&mut store, &mut rng, 1_000);
    compact(&mut store);
    let file = store.machine.values().file().clone();
    file.find_free_space(&mut || false).unwrap();
    let mut holes = 0;
    loop {
        fill(&mut store, &mut rng, 10);
        match file.punch_hole(256 << 10).unwrap() {
            0 => break,
            bytes => assert!(bytes <= 256 << 10, "{bytes}"),
        }
        holes += 1;
    }
    assert!(holes > 10, "{holes}");
    let expected = observable_state(&store.machine);
    assert_eq!(
        observable_state(&open(&disk.after_power_failure(&mut rng).disk()).machine),
        expected
    );
}

#[test]
fn pinned_pages_are_not_punched() {
    let mut store = open(&MemoryDisk::new().disk());
    fill(&mut store, &mut Rng::new(2), 300);
    let old = Query::Range(RangeRequest {
        key: "0".into(),
        range_end: "\0".into(),
        revision: 150,
        ..RangeRequest::default()
    });
    let view = store.machine.read_view();
    let expected = store.machine.read(old.clone());
    compact(&mut store);
    let while_held = release(&store);
    assert!(expected.is_ok() && view.read(&old) == expected && view.is_intact());
    assert!(store.machine.values().file().is_space_held());
    drop(view);
    assert!(!store.machine.values().file().is_space_held());
    let afterwards = release(&store);
    assert!(afterwards > while_held, "{while_held}, then {afterwards}");
}

#[test]
fn failed_punch_is_reported_but_not_fatal() {
    let compacted = |disk: &MemoryDisk| {
        let mut store = open(&disk.disk());
        fill(&mut store, &mut Rng::new(3), 300);
        compact(&mut store);
        store
    };
    let working = MemoryDisk::new();
    let failing = MemoryDisk::new();
    let reference = compacted(&working);
    let mut store = compacted(&failing);
    assert!(release(&reference) > 0);
    // The last operation of a release is a hole punch.
    failing.crash_after(working.operations() - failing.operations() - 1);
    assert!(try_release(&store).unwrap().is_err());
    failing.crash_after(u64::MAX);
    assert_eq!(observable_state(&store.machine), observable_state(&reference.machine));
    fill(&mut store, &mut Rng::new(4), 10);
}

#[test]
fn failed_write_is_not_reported_as_failed_punch() {
    let mut errors = 0;
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let mut store = open(&disk.disk());
        fill(&mut store, &mut Rng::new(3), 100);
        compact(&mut store);
        disk.crash_after(operations);
        let released = try_release(&store);
        disk.crash_after(u64::MAX);
        match released {
            Err(_) => errors += 1,
            // The file must remain writable.
            Ok(Err(_)) => fill(&mut store, &mut Rng::new(4), 10),
            Ok(Ok(_)) => break,
        }
    }
    assert!(errors > 0);
}

#[test]
fn releasing_trailing_space_is_crash_safe() {
    const MARK: u8 = 0xab;
    let marked = |disk: &MemoryDisk| {
        disk.bytes("data/keyspace.data").chunks(4096).filter(|page| **page == [MARK; 4096]).count()
    };
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let mut rng = Rng::new(operations);
        let mut store = open(&disk.disk());
        fill(&mut store, &mut Rng::new(5), 20);
        for value in std::iter::repeat_n(vec![MARK; 250_000], 24).chain([Vec::new()]) {
            apply(
                &mut store.machine,
                Command::Put(PutRequest {
                    key: "k".into(),
                    value: value.into(),
                    ..PutRequest::default()
                }),
            )
            .unwrap();
        }
        flush(&mut store);
        compact(&mut store);
        // Each commit lets redb release more trailing free space.
        (0..4).for_each(|_| flush(&mut store));
        let before = marked(&disk);
        let expected = observable_state(&store.machine);
        disk.crash_after(operations);
        let released = try_release(&store);
        let restarted = disk.after_power_failure(&mut rng);
        let mut reopened = open(&restarted.disk());
        assert_eq!(observable_state(&reopened.machine), expected, "after {operations} operations");
        fill(&mut reopened, &mut rng, 100);
        let expected = observable_state(&reopened.machine);
        assert_eq!(
            observable_state(&open(&restarted.after_crash().disk()).machine),
            expected,
            "after {operations} operations"
        );
        if matches!(released, Ok(Ok(_))) {
            assert!(
                before > 1_000 && marked(&disk) < before / 4,
                "{} of {before} pages are left",
                marked(&disk)
            );
            return;
        }
    }
}
