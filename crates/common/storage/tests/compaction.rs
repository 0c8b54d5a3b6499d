//! Tests of WAL compaction and reset under disk faults.

use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL, State, Writer, remove_cut_off};
use bytes::Bytes;
use consensus::{Append, Chance, Entry, EntryKind, NodeId, Persist, Position, Promise, Ticket};
use storage::{DurablePosition, FileSystem, Log, RecoveryError};

const PROMISE: Promise = Promise { epoch: 1, current: 0, vote: None, committed: 0 };

fn entry(index: u64) -> Entry {
    let data = Bytes::from(format!("entry {index} {}", "x".repeat(100)));
    Entry { position: Position::new(1, index), kind: EntryKind::Command, data }
}

fn created(disk: &MemoryDisk) -> Log {
    disk.create_dir("").unwrap();
    Log::create(&disk.disk(), SMALL, IDENTITY, Position::ZERO, PROMISE).unwrap()
}

fn append(log: &mut Log, index: u64) {
    let append = Append { after: log.last(), entries: vec![entry(index)] };
    log.write(&[Persist { ticket: Ticket(index), promise: None, append: Some(append) }]).unwrap();
}

/// Creates a log with entries `1..=last`.
fn filled(disk: &MemoryDisk, last: u64) -> Log {
    let mut log = created(disk);
    (1..=last).for_each(|index| append(&mut log, index));
    log.sync().unwrap();
    log
}

fn upto(index: u64) -> DurablePosition {
    DurablePosition::assume_durable(Position::new(1, index))
}

#[test]
fn a_new_beginning_that_was_interrupted_leaves_the_old_log_or_the_new_one() {
    let mut chance = Chance::new(4);
    let far = Position::new(3, 500);
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let mut log = filled(&disk, 100);
        let promise = Promise { epoch: 4, vote: Some(NodeId(2)), ..PROMISE };
        log.write(&[Persist { ticket: Ticket(1), promise: Some(promise), append: None }]).unwrap();
        log.sync().unwrap();
        disk.die_after(operations);
        let begun = log.reset_to(far).is_ok();
        if begun {
            assert_eq!((log.base(), log.last()), (far, far));
        }
        for _ in 0..30 {
            let after = disk.after_power_failure(&mut chance);
            let found = Log::open(&after.disk(), SMALL, IDENTITY).unwrap().contents();
            if found.base == far {
                assert_eq!((found.last, &found.terms[..]), (500, &[][..]));
                assert_eq!(found.promise, Promise { committed: 500, ..promise });
            } else {
                assert!(!begun, "completed reset was lost");
                assert_eq!((found.base, found.last, found.promise), (Position::ZERO, 100, promise));
            }
        }
        if begun {
            assert!(operations > 3);
            break;
        }
    }
}

#[test]
fn a_cut_of_many_segments_lets_writes_pass() {
    let disk = MemoryDisk::new();
    let mut log = filled(&disk, 1_000);
    let segments = disk.files("log").len();
    assert!(segments > 10);
    let before = disk.operations();
    log.cut_below(1_000, &upto(1_000)).unwrap();
    assert_eq!(disk.operations(), before, "compaction must not block writes with I/O");
    assert!(log.base().index > 900);

    for index in 1_001.. {
        append(&mut log, index);
        log.sync().unwrap();
        let (left, before) = (log.to_remove(), disk.operations());
        log.remove_next().unwrap();
        if left == 0 {
            assert_eq!(disk.operations(), before);
            break;
        }
        assert_eq!((log.to_remove(), disk.operations()), (left - 1, before + 2), "one removal and one sync");
        // A power failure at any point leaves a contiguous suffix of the segments.
        let found = Log::open(&disk.after_the_worst_power_failure().disk(), SMALL, IDENTITY).unwrap().contents();
        assert_eq!((found.last, found.promise), (index, PROMISE));
        assert!(found.base <= log.base());
    }
    assert!(disk.files("log").len() < segments / 2);
}

#[test]
fn a_new_beginning_takes_the_rest_of_a_cut_along() {
    let disk = MemoryDisk::new();
    let mut log = filled(&disk, 300);
    log.cut_below(250, &upto(250)).unwrap();
    assert!(log.to_remove() > 1);
    log.reset_to(Position::new(2, 400)).unwrap();
    assert_eq!((log.to_remove(), disk.files("log").len()), (0, 1));
}

#[test]
fn a_cut_that_was_interrupted_loses_nothing_above_it() {
    let mut chance = Chance::new(5);
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let mut log = filled(&disk, 300);
        let segments = disk.files("log").len();
        disk.die_after(operations);
        let cut = log.cut_below(200, &upto(250)).and_then(|()| remove_cut_off(&mut log)).is_ok();
        if cut {
            assert!(log.base().index <= 200 && disk.files("log").len() < segments);
            assert!(log.reader().read(1, 10, 100).unwrap().is_empty());
        }
        for _ in 0..20 {
            let log = Log::open(&disk.after_power_failure(&mut chance).disk(), SMALL, IDENTITY).unwrap();
            assert!(log.base().index <= 200 && log.promise() == PROMISE);
            let wanted: Vec<Entry> = (log.base().index + 1..=300).map(entry).collect();
            assert_eq!(State::of(&log).entries, wanted);
        }
        if cut {
            assert!(operations > 4);
            break;
        }
    }
}

#[test]
#[should_panic(expected = "cannot compact past the durable position")]
fn the_log_is_never_cut_above_what_is_durable_elsewhere() {
    let mut log = filled(&MemoryDisk::new(), 100);
    let _ = log.cut_below(51, &upto(50));
}

#[test]
fn after_a_failed_sync_the_log_refuses_everything() {
    let disk = MemoryDisk::new();
    let mut log = filled(&disk, 3);
    let persist = Persist { ticket: Ticket(9), promise: Some(PROMISE), append: None };
    log.write(std::slice::from_ref(&persist)).unwrap();
    disk.fail_syncs();
    assert!(log.sync().is_err());
    let error = log.sync().unwrap_err();
    assert_eq!(error.action, storage::DiskOperation::Continue, "a failed sync must not be retried");
    assert!(log.write(&[persist]).is_err());
}

/// Whether `recovered` equals `state` compacted no further than `checkpoint`.
fn explains(state: &State, found: &State, elsewhere: Position) -> bool {
    let State { promise, base, entries } = state;
    let reaches = |position: Position| {
        position == *base
            || (position.index > base.index && position.index <= state.last().index && state.at(position.index) == position)
    };
    *promise == found.promise
        && reaches(found.base)
        && found.base.index <= elsewhere.index
        && found.entries[..] == entries[(found.base.index - base.index) as usize..]
}

/// Runs random writes, compactions and resets, with power failures.
fn story(seed: u64) {
    let mut disk = MemoryDisk::new();
    let (mut writer, mut chance) = (Writer::new(seed), Chance::new(!seed));
    let mut log = created(&disk);
    // Models the state machine's durable position, which power failures never affect.
    let mut elsewhere = Position::ZERO;
    let mut durable = State { promise: PROMISE, ..State::new() };
    for _ in 0..6 {
        let mut possible = vec![durable.clone()];
        let mut state = durable.clone();
        disk.die_after(chance.below(80));
        let outcome: Result<(), storage::Fault> = (|| {
            loop {
                match chance.below(15) {
                    0 => {
                        let low = durable.base.index.max(elsewhere.index);
                        let high = durable.last().index.min(state.last().index);
                        if high > low && state.at(high) == durable.at(high) {
                            elsewhere = state.at(high);
                            let base = log.base();
                            log.cut_below(high - chance.below(high - low), &DurablePosition::assume_durable(elsewhere))?;
                            if log.base() != base {
                                // Compaction syncs the retained segments so that the hard state is not lost.
                                durable = state.clone();
                                possible = vec![durable.clone()];
                            }
                        }
                    }
                    1 => {
                        // Install a snapshot that is ahead of the log.
                        log.sync()?;
                        elsewhere = Position::new(state.promise.epoch + 1, state.last().index + 10);
                        state = State { base: elsewhere, entries: Vec::new(), ..state.clone() };
                        state.promise.committed = state.promise.committed.max(elsewhere.index);
                        (state.promise.epoch, state.promise.vote) = (elsewhere.epoch, None);
                        durable = state.clone();
                        possible = vec![durable.clone()];
                        log.reset_to(elsewhere)?;
                    }
                    2..=4 => log.remove_next()?,
                    5..=9 => {
                        log.sync()?;
                        durable = state.clone();
                        possible = vec![durable.clone()];
                    }
                    _ => {
                        let settled = elsewhere.index.max(durable.last().index.min(state.last().index).saturating_sub(3));
                        let persist = writer.next(&state, settled);
                        possible.extend(state.beginnings(&persist));
                        state.apply(&persist);
                        possible.push(state.clone());
                        log.write(&[persist])?;
                    }
                }
            }
        })();
        assert!(outcome.is_err());
        log = loop {
            disk = if chance.one_in(1, 5) { disk.after_death() } else { disk.after_power_failure(&mut chance) };
            if chance.one_in(1, 2) {
                disk.die_after(chance.below(12));
            }
            match Log::open(&disk.disk(), SMALL, IDENTITY) {
                Ok(mut log) => {
                    if log.holds(elsewhere) || log.reset_to(elsewhere).is_ok() {
                        break log;
                    }
                }
                Err(RecoveryError::Fault(_)) => {}
                Err(error) => panic!("seed {seed}: {error}"),
            }
        };
        let found = State::of(&log);
        let Some(state) = possible.iter().find(|state| explains(state, &found, elsewhere)) else {
            panic!("seed {seed}: checkpoint {elsewhere}, log {found:?}; possible {possible:#?}");
        };
        durable = State { promise: found.promise, ..state.clone() };
        disk.die_after(u64::MAX);
    }
}

#[test]
fn a_power_failure_at_any_moment_of_a_logs_life_takes_nothing_that_was_durable() {
    for seed in 0..300 {
        story(seed);
    }
}
