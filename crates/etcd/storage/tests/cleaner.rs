//! The cleaner returns the space that a compaction has freed, and loses nothing.

use crate::keys::{apply, observable_state};
use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL};
use consensus::{
    Append, Entry, EntryKind, HardState, Persist, Position, Rng, StateMachine, Ticket,
};
use etcd_storage::{
    CleaningGoal, CleaningStep, DataError, DataFileOptions, OpenOutcome, OpenedMemberDir,
    open_keyspace,
};
use keyspace::{
    Command, CompactRequest, DeleteRangeRequest, PutRequest, Query, RangeRequest, ValueStore,
};
use storage::{Disk, Reserve};

pub(crate) const DIR: &str = "data/keyspace.data";
pub(crate) const MANIFEST: &str = "data/keyspace.data/manifest";
const SEGMENT_BYTES: usize = 16 << 10;
const OPTIONS: DataFileOptions =
    DataFileOptions { segment_bytes_min: SEGMENT_BYTES as u64, memory_bytes: 0 };
const STEP_BYTES: u64 = 2 << 10;

pub(crate) fn open(disk: &Disk) -> OpenedMemberDir {
    match open_keyspace(disk.clone(), SMALL, OPTIONS).unwrap() {
        OpenOutcome::Blank(blank) => {
            blank.create_keyspace(IDENTITY, HardState::default(), Vec::new(), OPTIONS).unwrap()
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

pub(crate) fn put(store: &mut OpenedMemberDir, key: impl ToString, value: Vec<u8>) {
    let put = PutRequest { key: key.to_string().into(), value: value.into(), ..Default::default() };
    apply(&mut store.machine, Command::Put(put)).unwrap();
}

/// Repeatedly overwrites or deletes a few keys. One put in eight uses a unique key and survives
/// compaction.
pub(crate) fn fill(store: &mut OpenedMemberDir, rng: &mut Rng, puts: u64) {
    for number in 1..=puts {
        let key = if rng.one_in(1, 8) { rng.next_u64() } else { rng.below(20) };
        put(store, key, vec![number as u8; rng.below(1_000) as usize]);
        if rng.one_in(1, 10) {
            let key = rng.below(20).to_string().into();
            let delete = DeleteRangeRequest { key, range_end: "".into(), prev_kv: false };
            apply(&mut store.machine, Command::DeleteRange(delete)).unwrap();
        }
        if number % 25 == 0 || number == puts {
            flush(store);
        }
    }
}

pub(crate) fn compact(store: &mut OpenedMemberDir) {
    let revision = store.machine.revision();
    apply(&mut store.machine, Command::Compact(CompactRequest { revision, physical: false }))
        .unwrap();
    while store.machine.sweep(1_000) {}
    flush(store);
}

pub(crate) fn clean(store: &OpenedMemberDir, goal: CleaningGoal) -> Result<(), DataError> {
    while store.machine.values().file().clean(goal, STEP_BYTES)? != CleaningStep::Done {}
    Ok(())
}

pub(crate) fn segments(disk: &MemoryDisk) -> Vec<String> {
    disk.files(DIR).into_iter().filter(|path| path.ends_with(".segment")).collect()
}

fn segment_bytes(disk: &MemoryDisk) -> usize {
    segments(disk).iter().map(|path| disk.bytes(path).len()).sum()
}

#[test]
fn space_and_number_of_files_follow_the_live_data() {
    let disk = MemoryDisk::new();
    let mut rng = Rng::new(1);
    let mut store = open(&disk.disk());
    for round in 0..30 {
        fill(&mut store, &mut rng, 150);
        compact(&mut store);
        let expected = observable_state(&store.machine);
        clean(&store, CleaningGoal::Sparse).unwrap();

        let live = store.machine.values().bytes() as usize;
        assert!(segment_bytes(&disk) < live * 7 / 4, "round {round}: {live} bytes are live");
        assert!(segments(&disk).len() < 30, "round {round}");
        assert!(disk.bytes(MANIFEST).len() < 2 * SEGMENT_BYTES, "round {round}");
        if round % 4 == 0 {
            drop(store);
            store = open(&disk.disk());
        }
        assert_eq!(observable_state(&store.machine), expected);
    }
}

#[test]
fn complete_cleaning_leaves_no_compacted_value() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk());
    (0..100).for_each(|key| put(&mut store, key, vec![0; 100]));
    put(&mut store, "key", b"secret".to_vec());
    flush(&mut store);
    put(&mut store, "key", b"public".to_vec());
    compact(&mut store);

    let has_secret = || {
        let mut files = disk.files(DIR).into_iter();
        files.any(|path| disk.bytes(&path).windows(6).any(|window| window == b"secret"))
    };
    clean(&store, CleaningGoal::Sparse).unwrap();
    assert!(has_secret(), "one record is not worth a copy");
    clean(&store, CleaningGoal::Complete).unwrap();
    assert!(!has_secret());
}

#[test]
fn cleaner_needs_one_segment_of_space_and_syncs_each_step() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk());
    fill(&mut store, &mut Rng::new(2), 250);
    compact(&mut store);

    let before = segment_bytes(&disk);
    let mut copies = 0;
    loop {
        let step = store.machine.values().file().clean(CleaningGoal::Complete, STEP_BYTES).unwrap();
        assert!(segment_bytes(&disk) <= before + SEGMENT_BYTES);
        match step {
            CleaningStep::Done => break,
            CleaningStep::Copied(bytes) => {
                assert!(bytes < 2 * STEP_BYTES);
                copies += 1;
            }
            _ => {}
        }
    }
    assert!(copies > 3 && segment_bytes(&disk) < before / 3);
}

#[test]
fn cleaner_starts_with_small_merges_on_a_nearly_full_disk() {
    let disk = MemoryDisk::new();
    let reserve_dir = tempfile::tempdir().unwrap();
    let mut store = open(&Reserve::open(reserve_dir.path()).protect(disk.disk()));
    // Two fifths of each segment stay live, so two neighbors fit in one.
    for key in 0..100 {
        put(&mut store, key, vec![0; 400]);
        put(&mut store, "overwritten", vec![0; 600]);
    }
    flush(&mut store);
    compact(&mut store);
    let expected = observable_state(&store.machine);
    let before = segment_bytes(&disk);

    let clean = || store.machine.values().file().clean(CleaningGoal::Sparse, u64::MAX).unwrap();
    let names = segments(&disk);
    disk.leave_free(SEGMENT_BYTES / 8);
    assert!((0..20).all(|_| clean() == CleaningStep::OutOfSpace));
    assert_eq!(segments(&disk), names);

    disk.leave_free(SEGMENT_BYTES * 6 / 10);
    assert!((0..30).any(|_| clean() == CleaningStep::Done));
    assert!(segment_bytes(&disk) < before * 6 / 10);
    assert_eq!(observable_state(&store.machine), expected);
}

#[test]
fn flushes_and_compactions_run_between_the_steps_of_a_merge() {
    for seed in 0..10 {
        let disk = MemoryDisk::new();
        let mut rng = Rng::new(seed);
        let mut store = open(&disk.disk());
        let mut uncleaned = open(&MemoryDisk::new().disk());
        for round in 0..60 {
            for store in [&mut store, &mut uncleaned] {
                fill(store, &mut Rng::new(seed << 8 | round), 12);
                if round % 3 == 0 {
                    compact(store);
                }
            }
            store.machine.values().file().clean(CleaningGoal::Complete, STEP_BYTES).unwrap();
            store.machine.values_mut().release_replaced_segments();

            if rng.one_in(1, 6) {
                let reopened = open(&disk.after_power_failure(&mut rng).disk());
                assert_eq!(
                    observable_state(&reopened.machine),
                    observable_state(&uncleaned.machine)
                );
                assert_eq!(reopened.machine.values().bytes(), uncleaned.machine.values().bytes());
            }
        }
        assert_eq!(observable_state(&store.machine), observable_state(&uncleaned.machine));
    }
}

#[test]
fn view_reads_its_segments_after_their_removal() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk());
    fill(&mut store, &mut Rng::new(3), 100);
    let all = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        revision: 50,
        ..Default::default()
    };
    let view = store.machine.read_view();
    let expected = view.read(&Query::Range(all.clone())).unwrap();

    compact(&mut store);
    clean(&store, CleaningGoal::Complete).unwrap();
    store.machine.values_mut().release_replaced_segments();
    assert_eq!(view.read(&Query::Range(all)).unwrap(), expected);

    let file = store.machine.values().file();
    assert!(file.close_removed_segments());
    drop(view);
    assert!(!file.close_removed_segments());
}

#[test]
fn cleaning_survives_a_power_failure_at_any_operation() {
    let original = MemoryDisk::new();
    let mut rng = Rng::new(4);
    let mut store = open(&original.disk());
    fill(&mut store, &mut rng, 120);
    compact(&mut store);
    let expected = observable_state(&store.machine);
    drop(store);

    for operations in 0.. {
        let disk = original.copy();
        let store = open(&disk.disk());
        disk.crash_after(operations);
        let is_complete = clean(&store, CleaningGoal::Complete).is_ok();
        for _ in 0..4 {
            let after = disk.after_power_failure(&mut rng);
            let store = open(&after.disk());
            assert_eq!(observable_state(&store.machine), expected, "after {operations} operations");
            clean(&store, CleaningGoal::Complete).unwrap();
            assert!(segment_bytes(&after) < segment_bytes(&original) / 2, "a segment has leaked");
        }
        if is_complete {
            assert!(operations > 20);
            break;
        }
    }
}

#[test]
fn member_removes_nothing_from_a_directory_that_replaced_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("member");
    let mut store = open(&Disk::real(&path));
    (0..100).for_each(|_| put(&mut store, "key", vec![0; 1_000]));
    flush(&mut store);
    put(&mut store, "key", Vec::new());
    compact(&mut store);

    // The other directory has segments with the same names.
    std::fs::rename(&path, dir.path().join("old")).unwrap();
    let mut other = open(&Disk::real(&path));
    fill(&mut other, &mut Rng::new(5), 100);
    let expected = observable_state(&other.machine);
    drop(other);

    let _ = clean(&store, CleaningGoal::Complete);
    assert_eq!(observable_state(&open(&Disk::real(&path)).machine), expected);
}
