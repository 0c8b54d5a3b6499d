//! Tests that a repaired WAL either has all uncovered entries or bounds the lost ones, and never
//! forgets a vote.

use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL, State};
use consensus::{Append, Entry, EntryKind, HardState, NodeId, Persist, Position, Rng, Ticket};
use std::fs;
use storage::{Disk, FileSystem, LOG_SUMMARY, Log, LogRepair, RecoveryError};

fn append(log: &mut Log, after: Position, epoch: u64, committed: u64) {
    let position = Position::new(epoch, after.index + 1);
    let entries = vec![Entry {
        position,
        kind: EntryKind::Command,
        data: format!("<{epoch}.{}>", position.index).repeat(60).into(),
    }];
    let hard_state = Some(HardState { epoch, current: 0, vote: Some(NodeId(epoch)), committed });
    log.write(&[Persist {
        ticket: Ticket(0),
        hard_state,
        append: Some(Append { after, entries }),
    }])
    .unwrap();
    log.sync().unwrap();
}

/// Entries 1 to 30 of term 1. Term 2 replaces those after 25, and continues to 40.
fn open_log() -> (MemoryDisk, Log) {
    let disk = MemoryDisk::new();
    disk.create_dir("").unwrap();
    let mut log =
        Log::create(&disk.disk(), SMALL, IDENTITY, Position::ZERO, HardState::default()).unwrap();
    for (epoch, index) in (0..30).map(|index| (1, index)).chain((25..40).map(|index| (2, index))) {
        let after = State::of(&log).at(index);
        append(&mut log, after, epoch, if epoch == 1 { index.min(25) } else { index });
    }
    (disk, log)
}

fn closed_log() -> (MemoryDisk, State) {
    let (disk, log) = open_log();
    let state = State::of(&log);
    log.close().unwrap();
    (disk, state)
}

fn corrupt_entry(disk: &MemoryDisk, text: &str) {
    for path in disk.files("log") {
        if let Some(at) =
            disk.bytes(&path).windows(text.len()).position(|window| window == text.as_bytes())
        {
            disk.corrupt(&path, |bytes| bytes[at] ^= 1);
        }
    }
}

fn plan(disk: &MemoryDisk, covered: Position) -> Option<LogRepair> {
    LogRepair::plan(&disk.disk(), IDENTITY, covered, false).unwrap()
}

fn open(disk: &MemoryDisk, covered: Position) -> Log {
    Log::open(&disk.disk(), SMALL, IDENTITY).unwrap_or_else(|_| {
        plan(disk, covered).expect("the vote is known").execute().unwrap();
        Log::open(&disk.disk(), SMALL, IDENTITY).unwrap()
    })
}

fn last_segment(disk: &MemoryDisk) -> String {
    disk.files("log").into_iter().rfind(|path| path.ends_with(".log")).unwrap()
}

#[test]
fn any_corrupt_block_loses_nothing_or_leaves_the_exact_bound() {
    let (intact, state) = closed_log();
    let corruptions: [fn(&mut Vec<u8>, usize); 4] = [
        |bytes, at| bytes[at + 9] ^= 4,
        |bytes, at| bytes[at..].iter_mut().take(4096).for_each(|byte| *byte = 0),
        |bytes, at| bytes.copy_within(512..1024, at),
        |bytes, at| bytes.truncate(at),
    ];
    for path in intact.files("log") {
        for at in (0..intact.bytes(&path).len()).step_by(512) {
            for (corrupt, covered) in corruptions
                .into_iter()
                .flat_map(|corrupt| [0, 20, 33, 40].map(|index| (corrupt, index)))
            {
                let disk = intact.copy();
                disk.corrupt(&path, |bytes| corrupt(bytes, at));
                let log = open(&disk, state.at(covered));
                let found = State::of(&log);
                assert!(
                    state.entries[found.base.index as usize..].starts_with(&found.entries),
                    "{path} at {at}: {found:?}"
                );
                let expected = if log.last() == state.last() {
                    (None, 2, Some(NodeId(2)))
                } else {
                    (Some(state.last()), 3, None)
                };
                assert_eq!(
                    (log.lost(), found.hard_state.epoch, found.hard_state.vote),
                    expected,
                    "{path} at {at}"
                );
            }
        }
    }
}

#[test]
fn covered_or_truncated_entry_blocks_nothing_even_without_a_summary() {
    for entry in ["<1.20>", "<1.28>"] {
        let (disk, state) = closed_log();
        disk.remove(LOG_SUMMARY).unwrap();
        corrupt_entry(&disk, entry);
        let log = open(&disk, state.at(20));
        assert_eq!(
            (log.base(), log.last(), log.hard_state(), log.lost()),
            (state.at(20), state.last(), state.hard_state, None)
        );
    }
}

#[test]
fn lost_truncation_does_not_revive_replaced_entries() {
    let (disk, state) = closed_log();
    corrupt_entry(&disk, "<2.26>");
    let log = open(&disk, state.at(20));
    assert_eq!(
        (log.last(), log.hard_state().committed, log.lost()),
        (state.at(25), 25, Some(state.last()))
    );
}

#[test]
fn end_lost_after_a_power_failure_is_bounded_by_the_latest_term() {
    let (disk, mut log) = open_log();
    append(&mut log, Position::new(2, 40), 7, 40);
    append(&mut log, Position::new(7, 41), 7, 40);
    let disk = disk.after_the_worst_power_failure();
    disk.remove(&last_segment(&disk)).unwrap();
    let log = open(&disk, Position::ZERO);
    assert_eq!((log.lost(), log.hard_state().epoch), (Some(Position::new(7, u64::MAX)), 8));
}

#[test]
fn corrupt_summary_is_harmless_unless_the_last_vote_is_lost_too() {
    let (intact, state) = closed_log();
    for at in 0..intact.bytes(LOG_SUMMARY).len() {
        let disk = intact.copy();
        disk.corrupt(LOG_SUMMARY, |bytes| bytes[at] ^= 1);
        assert_eq!(State::of(&Log::open(&disk.disk(), SMALL, IDENTITY).unwrap()), state);
        corrupt_entry(&disk, "<2.40>");
        assert!(plan(&disk, state.at(20)).is_none());
    }
}

#[test]
fn repair_survives_a_power_failure_at_every_step() {
    let (corrupt, state) = closed_log();
    corrupt_entry(&corrupt, "<2.35>");
    for operations in 0.. {
        let disk = corrupt.copy();
        disk.crash_after(operations);
        let is_done = plan(&disk, state.at(20)).unwrap().execute().is_ok()
            && Log::open(&disk.disk(), SMALL, IDENTITY).is_ok();
        for seed in 0..8 {
            let log = open(&disk.after_power_failure(&mut Rng::new(seed)), state.at(20));
            assert_eq!(
                (log.last(), log.lost(), log.hard_state().epoch),
                (state.at(33), Some(state.last()), 3)
            );
        }
        if is_done {
            break;
        }
    }
}

#[test]
fn bound_survives_further_corruption_and_excludes_earlier_releases_until_it_is_reached() {
    let (disk, state) = closed_log();
    let format = || disk.bytes(&last_segment(&disk))[8];
    corrupt_entry(&disk, "<2.35>");
    open(&disk, state.at(20));
    disk.corrupt(&last_segment(&disk), |bytes| bytes[..512].fill(0));
    assert_eq!(open(&disk, state.at(20)).lost(), Some(state.last()));
    disk.remove(LOG_SUMMARY).unwrap();
    let mut log = open(&disk, state.at(20));
    log.reset_to(state.at(39)).unwrap();
    let mut log = open(&disk, state.at(39));
    assert_eq!((log.lost(), format()), (Some(state.last()), 2));
    append(&mut log, state.at(39), 4, 39);
    assert_eq!((log.lost(), format()), (None, 1));
}

#[test]
fn summary_from_before_a_rollback_proves_no_vote() {
    let (disk, state) = closed_log();
    let outdated = disk.bytes(LOG_SUMMARY);
    append(&mut open(&disk, Position::ZERO), state.last(), 3, 40);
    disk.corrupt(LOG_SUMMARY, |bytes| *bytes = outdated);
    corrupt_entry(&disk, "<3.41>");
    assert!(plan(&disk, state.at(20)).is_none());
}

#[test]
fn entries_after_the_corruption_can_be_salvaged_until_they_are_recovered() {
    let (disk, state) = closed_log();
    corrupt_entry(&disk, "<1.3>");
    let mut log = open(&disk, Position::ZERO);
    assert!(
        storage::LogSurvey::set_aside_entries(&disk.disk(), IDENTITY)
            .unwrap()
            .ends_with(&state.entries[3..])
    );
    log.reset_to(state.last()).unwrap();
    assert_eq!(disk.files("log").len(), 2, "the new segment and the copy of the corrupt one");
}

#[test]
fn flipped_bit_in_the_last_record_is_no_torn_write() {
    let (disk, mut log) = open_log();
    append(&mut log, Position::new(2, 40), 2, 0);
    let failed = disk.after_the_worst_power_failure();
    let path = disk.files("log").pop().unwrap();
    let bytes = failed.bytes(&path);
    let data = bytes.windows(6).position(|window| window == b"<2.41>").unwrap();
    // This includes the record's header.
    for bit in (data - 128) * 8..(data + 360) * 8 {
        let disk = failed.copy();
        disk.corrupt(&path, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
        match Log::open(&disk.disk(), SMALL, IDENTITY) {
            Ok(log) => assert_eq!(log.last().index, 41, "bit {bit}"),
            Err(_) => {
                let plan = LogRepair::plan(&disk.disk(), IDENTITY, Position::ZERO, false).unwrap();
                assert!(
                    plan.is_none_or(|plan| plan.lost() >= Some(Position::new(2, 41))),
                    "bit {bit}"
                );
            }
        }
    }
}

#[test]
fn volume_that_loses_unsynced_writes_without_a_reboot_hides_no_corrupt_record() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::real(dir.path());
    let mut log =
        Log::create(&disk, SMALL, IDENTITY, Position::ZERO, HardState::default()).unwrap();
    append(&mut log, Position::ZERO, 1, 0);
    let summary = fs::read(dir.path().join(LOG_SUMMARY)).unwrap();
    append(&mut log, Position::new(1, 1), 1, 0);
    drop(log);

    // The last summary and the sync mark were not synced.
    fs::write(dir.path().join(LOG_SUMMARY), summary).unwrap();
    let files = fs::read_dir(dir.path().join("log")).unwrap().map(|entry| entry.unwrap().path());
    let segment = files
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .max()
        .unwrap();
    let mut bytes = fs::read(&segment).unwrap();
    let data = bytes.windows(5).rposition(|window| window == b"<1.2>").unwrap();
    bytes[(data + 5).next_multiple_of(512)..].fill(0);
    bytes[data] ^= 1;
    fs::write(&segment, bytes).unwrap();

    assert!(matches!(Log::open(&disk, SMALL, IDENTITY), Err(RecoveryError::Corrupt { .. })));
}
