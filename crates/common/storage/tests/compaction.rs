//! Tests of WAL compaction and reset under disk faults.

use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL, State, Writer, remove_compacted};
use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, HardState, NodeId, Persist, Position, Rng, Ticket};
use storage::{DurablePosition, FileSystem, Log, RecoveryError};

const HARD_STATE: HardState = HardState { epoch: 1, current: 0, vote: None, committed: 0 };

fn entry(index: u64) -> Entry {
    let data = Bytes::from(format!("entry {index} {}", "x".repeat(100)));
    Entry { position: Position::new(1, index), kind: EntryKind::Command, data }
}

fn create_log(disk: &MemoryDisk) -> Log {
    disk.create_dir("").unwrap();
    Log::create(&disk.disk(), SMALL, IDENTITY, Position::ZERO, HARD_STATE).unwrap()
}

fn append(log: &mut Log, index: u64) {
    let append = Append { after: log.last(), entries: vec![entry(index)] };
    log.write(&[Persist { ticket: Ticket(index), hard_state: None, append: Some(append) }])
        .unwrap();
}

/// Creates a log with entries `1..=last`.
fn log_with_entries(disk: &MemoryDisk, last: u64) -> Log {
    let mut log = create_log(disk);
    (1..=last).for_each(|index| append(&mut log, index));
    log.sync().unwrap();
    log
}

fn durable_at(index: u64) -> DurablePosition {
    DurablePosition::assume_durable(Position::new(1, index))
}

#[test]
fn reset_is_crash_atomic() {
    let mut rng = Rng::new(4);
    let snapshot = Position::new(3, 500);
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let mut log = log_with_entries(&disk, 100);
        let hard_state = HardState { epoch: 4, vote: Some(NodeId(2)), ..HARD_STATE };
        log.write(&[Persist { ticket: Ticket(1), hard_state: Some(hard_state), append: None }])
            .unwrap();
        log.sync().unwrap();
        disk.crash_after(operations);
        let completed = log.reset_to(snapshot).is_ok();
        if completed {
            assert_eq!((log.base(), log.last()), (snapshot, snapshot));
        }
        for _ in 0..30 {
            let after = disk.after_power_failure(&mut rng);
            let recovered = Log::open(&after.disk(), SMALL, IDENTITY).unwrap().metadata();
            if recovered.base == snapshot {
                assert_eq!((recovered.last, &recovered.terms[..]), (500, &[][..]));
                assert_eq!(recovered.hard_state, HardState { committed: 500, ..hard_state });
            } else {
                assert!(!completed, "completed reset was lost");
                assert_eq!(
                    (recovered.base, recovered.last, recovered.hard_state),
                    (Position::ZERO, 100, hard_state)
                );
            }
        }
        if completed {
            assert!(operations > 3);
            break;
        }
    }
}

#[test]
fn large_compaction_does_not_block_writes() {
    let disk = MemoryDisk::new();
    let mut log = log_with_entries(&disk, 1_000);
    let segments = disk.files("log").len();
    assert!(segments > 10);
    let before = disk.operations();
    log.compact(1_000, &durable_at(1_000)).unwrap();
    assert_eq!(disk.operations(), before, "compaction must not block writes with I/O");
    assert!(log.base().index > 900);

    for index in 1_001.. {
        append(&mut log, index);
        log.sync().unwrap();
        let pending = log.pending_removals();
        let before = disk.operations();
        log.remove_next().unwrap();
        if pending == 0 {
            assert_eq!(disk.operations(), before);
            break;
        }
        assert_eq!(
            (log.pending_removals(), disk.operations()),
            (pending - 1, before + 2),
            "one removal and one sync"
        );
        // A power failure at any point leaves a contiguous suffix of the segments.
        let recovered = Log::open(&disk.after_the_worst_power_failure().disk(), SMALL, IDENTITY)
            .unwrap()
            .metadata();
        assert_eq!((recovered.last, recovered.hard_state), (index, HARD_STATE));
        assert!(recovered.base <= log.base());
    }
    assert!(disk.files("log").len() < segments / 2);
}

#[test]
fn reset_removes_pending_compacted_segments() {
    let disk = MemoryDisk::new();
    let mut log = log_with_entries(&disk, 300);
    log.compact(250, &durable_at(250)).unwrap();
    assert!(log.pending_removals() > 1);
    log.reset_to(Position::new(2, 400)).unwrap();
    assert_eq!((log.pending_removals(), disk.files("log").len()), (0, 1));
}

#[test]
fn interrupted_compaction_preserves_later_entries() {
    let mut rng = Rng::new(5);
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let mut log = log_with_entries(&disk, 300);
        let segments = disk.files("log").len();
        disk.crash_after(operations);
        let completed =
            log.compact(200, &durable_at(250)).and_then(|()| remove_compacted(&mut log)).is_ok();
        if completed {
            assert!(log.base().index <= 200 && disk.files("log").len() < segments);
            assert!(log.reader().read(1, 10, 100).unwrap().is_empty());
        }
        for _ in 0..20 {
            let log =
                Log::open(&disk.after_power_failure(&mut rng).disk(), SMALL, IDENTITY).unwrap();
            assert!(log.base().index <= 200 && log.hard_state() == HARD_STATE);
            let expected: Vec<Entry> = (log.base().index + 1..=300).map(entry).collect();
            assert_eq!(State::of(&log).entries, expected);
        }
        if completed {
            assert!(operations > 4);
            break;
        }
    }
}

#[test]
#[should_panic(expected = "cannot compact past the durable position")]
fn compacting_past_durable_position_panics() {
    let mut log = log_with_entries(&MemoryDisk::new(), 100);
    let _ = log.compact(51, &durable_at(50));
}

#[test]
fn failed_sync_poisons_log() {
    let disk = MemoryDisk::new();
    let mut log = log_with_entries(&disk, 3);
    let persist = Persist { ticket: Ticket(9), hard_state: Some(HARD_STATE), append: None };
    log.write(std::slice::from_ref(&persist)).unwrap();
    disk.fail_syncs();
    assert!(log.sync().is_err());
    let error = log.sync().unwrap_err();
    assert_eq!(
        error.operation,
        storage::DiskOperation::Continue,
        "a failed sync must not be retried"
    );
    assert!(log.write(&[persist]).is_err());
}

/// Whether `recovered` equals `state` compacted no further than `checkpoint`.
fn is_compaction_of(state: &State, recovered: &State, checkpoint: Position) -> bool {
    let State { hard_state, base, entries } = state;
    let contains = |position: Position| {
        position == *base
            || (position.index > base.index
                && position.index <= state.last().index
                && state.at(position.index) == position)
    };
    *hard_state == recovered.hard_state
        && contains(recovered.base)
        && recovered.base.index <= checkpoint.index
        && recovered.entries[..] == entries[(recovered.base.index - base.index) as usize..]
}

/// Runs random writes, compactions and resets, with power failures.
fn run_scenario(seed: u64) {
    let mut disk = MemoryDisk::new();
    let mut writer = Writer::new(seed);
    let mut rng = Rng::new(!seed);
    let mut log = create_log(&disk);
    // Models the state machine's durable position, which power failures never affect.
    let mut checkpoint = Position::ZERO;
    let mut durable = State { hard_state: HARD_STATE, ..State::new() };
    for _ in 0..6 {
        let mut possible = vec![durable.clone()];
        let mut state = durable.clone();
        disk.crash_after(rng.below(80));
        let outcome: Result<(), storage::DiskError> = (|| {
            loop {
                match rng.below(15) {
                    0 => {
                        let low = durable.base.index.max(checkpoint.index);
                        let high = durable.last().index.min(state.last().index);
                        if high > low && state.at(high) == durable.at(high) {
                            checkpoint = state.at(high);
                            let base = log.base();
                            log.compact(
                                high - rng.below(high - low),
                                &DurablePosition::assume_durable(checkpoint),
                            )?;
                            if log.base() != base {
                                // Compaction syncs the retained segments so that the hard state is
                                // not lost.
                                durable = state.clone();
                                possible = vec![durable.clone()];
                            }
                        }
                    }
                    1 => {
                        // Install a snapshot that is ahead of the log.
                        log.sync()?;
                        checkpoint =
                            Position::new(state.hard_state.epoch + 1, state.last().index + 10);
                        state = State { base: checkpoint, entries: Vec::new(), ..state.clone() };
                        state.hard_state.committed =
                            state.hard_state.committed.max(checkpoint.index);
                        state.hard_state.epoch = checkpoint.epoch;
                        state.hard_state.vote = None;
                        durable = state.clone();
                        possible = vec![durable.clone()];
                        log.reset_to(checkpoint)?;
                    }
                    2..=4 => log.remove_next()?,
                    5..=9 => {
                        log.sync()?;
                        durable = state.clone();
                        possible = vec![durable.clone()];
                    }
                    _ => {
                        let committed = checkpoint
                            .index
                            .max(durable.last().index.min(state.last().index).saturating_sub(3));
                        let persist = writer.next(&state, committed);
                        possible.extend(state.partial_states(&persist));
                        state.apply(&persist);
                        possible.push(state.clone());
                        log.write(&[persist])?;
                    }
                }
            }
        })();
        assert!(outcome.is_err());
        log = loop {
            disk = if rng.one_in(1, 5) {
                disk.after_crash()
            } else {
                disk.after_power_failure(&mut rng)
            };
            if rng.one_in(1, 2) {
                disk.crash_after(rng.below(12));
            }
            match Log::open(&disk.disk(), SMALL, IDENTITY) {
                Ok(mut log) => {
                    if log.contains(checkpoint) || log.reset_to(checkpoint).is_ok() {
                        break log;
                    }
                }
                Err(RecoveryError::Disk(_)) => {}
                Err(error) => panic!("seed {seed}: {error}"),
            }
        };
        let recovered = State::of(&log);
        let Some(state) =
            possible.iter().find(|state| is_compaction_of(state, &recovered, checkpoint))
        else {
            panic!(
                "seed {seed}: checkpoint {checkpoint}, log {recovered:?}; possible {possible:#?}"
            );
        };
        durable = State { hard_state: recovered.hard_state, ..state.clone() };
        disk.crash_after(u64::MAX);
    }
}

#[test]
fn durable_state_survives_power_failure_at_any_point() {
    for seed in 0..300 {
        run_scenario(seed);
    }
}
