//! Tests of the WAL under disk faults.

use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL, State, Writer};
use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, HardState, Persist, Position, Rng, Ticket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use storage::{FileSystem, Log, LogOptions};

fn create(disk: &MemoryDisk) -> Log {
    disk.create_dir("").unwrap();
    Log::create(&disk.disk(), SMALL, IDENTITY, Position::ZERO, HardState::default()).unwrap()
}

#[test]
fn writes_are_readable_before_and_after_reopen() {
    for seed in 0..200 {
        let disk = MemoryDisk::new();
        let mut log = create(&disk);
        let mut writer = Writer::new(seed);
        let mut state = State::new();
        for _ in 0..60 {
            let persist = writer.next(&state, 0);
            state.apply(&persist);
            log.write(&[persist]).unwrap();
            if writer.rng().one_in(1, 3) {
                log.sync().unwrap();
            }
            if writer.rng().one_in(1, 10) {
                drop(log);
                log = Log::open(&disk.disk(), SMALL, IDENTITY).unwrap();
            }
            assert_eq!(State::of(&log), state, "seed {seed}");
        }
        drop(log);
        assert_eq!(
            State::of(&Log::open(&disk.disk(), SMALL, IDENTITY).unwrap()),
            state,
            "seed {seed}"
        );
    }
}

#[test]
fn large_entries_are_written_once_and_small_ones_wait_for_few_zeros() {
    let disk = MemoryDisk::new();
    disk.create_dir("").unwrap();
    let mut log = Log::create(
        &disk.disk(),
        LogOptions::default(),
        IDENTITY,
        Position::ZERO,
        HardState::default(),
    )
    .unwrap();
    let mut append = |count: usize, bytes: usize| {
        for _ in 0..count {
            let after = log.last();
            let entry = Entry {
                position: Position::new(1, after.index + 1),
                kind: EntryKind::Command,
                data: vec![1; bytes].into(),
            };
            let append = Some(Append { after, entries: vec![entry] });
            log.write(&[Persist { ticket: Ticket(1), hard_state: None, append }]).unwrap();
            log.sync().unwrap();
        }
        disk.take_sync_sizes()
    };

    let written: usize = append(100, 20_000).iter().sum();
    assert!(written < 2_200_000, "{written}");
    let filled: Vec<usize> =
        append(500, 200).into_iter().skip(100).filter(|bytes| *bytes > 1_000).collect();
    assert!(
        (1..10).contains(&filled.len()) && filled.iter().all(|bytes| *bytes < 40_000),
        "{filled:?}"
    );
}

/// Injects power failures during writes and recovery. Recovery must return all synced data and
/// nothing that was never written.
fn run_scenario(seed: u64, failures: usize) {
    let mut disk = MemoryDisk::new();
    let mut log = create(&disk);
    let mut writer = Writer::new(seed);
    let mut rng = Rng::new(!seed);
    let mut durable = State::new();
    for _ in 0..failures {
        // The valid outcomes of the next recovery: the last synced state or any later one.
        let mut possible = vec![durable.clone()];
        let mut state = durable.clone();
        disk.crash_after(rng.below(40));
        'alive: loop {
            let mut batch = Vec::new();
            for _ in 0..=rng.below(3) {
                let persist = writer.next(&state, 0);
                possible.extend(state.partial_states(&persist));
                state.apply(&persist);
                possible.push(state.clone());
                batch.push(persist);
            }
            if log.write(&batch).is_err() {
                break 'alive;
            }
            if rng.one_in(1, 2) {
                // A failed sync may still have persisted some writes.
                if log.sync().is_err() {
                    break 'alive;
                }
                possible = vec![state.clone()];
            }
        }
        loop {
            disk = if rng.one_in(1, 5) {
                disk.after_crash()
            } else {
                disk.after_power_failure(&mut rng)
            };
            if rng.one_in(1, 2) {
                disk.crash_after(rng.below(6));
            }
            match Log::open(&disk.disk(), SMALL, IDENTITY) {
                Ok(reopened) => {
                    log = reopened;
                    break;
                }
                Err(storage::RecoveryError::Disk(_)) => {}
                Err(error) => panic!("seed {seed}: {error}"),
            }
        }
        durable = State::of(&log);
        assert!(possible.contains(&durable), "seed {seed}: unexpected recovered state {durable:?}");
        disk = {
            // The recovered state must be durable.
            let after = disk.after_power_failure(&mut rng);
            log = Log::open(&after.disk(), SMALL, IDENTITY).unwrap();
            assert_eq!(
                State::of(&log),
                durable,
                "seed {seed}: recovered state was lost in a second power failure"
            );
            after
        };
    }
}

#[test]
fn power_failure_neither_loses_nor_fabricates_data() {
    for seed in 0..250 {
        run_scenario(seed, 6);
    }
}

/// Returns a single-entry append that encodes to 64 bytes.
fn append(epoch: u64, index: u64) -> Persist {
    let position = Position::new(epoch, index);
    let after = Position::new(1, index - 1);
    let entry =
        Entry { position, kind: EntryKind::Command, data: Bytes::from(format!("{epoch:06}")) };
    let append =
        Append { after: if index == 1 { Position::ZERO } else { after }, entries: vec![entry] };
    Persist { ticket: Ticket(0), hard_state: None, append: Some(append) }
}

#[test]
fn truncated_torn_tail_never_reappears() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    log.write(&[append(1, 1)]).unwrap();
    log.sync().unwrap();
    let path = disk.files("log").pop().unwrap();
    let durable = disk.bytes(&path);
    log.write(&Vec::from_iter((2..=9).map(|index| append(1, index)))).unwrap();
    // The sector of the ninth record reached the disk, but the one before it did not.
    let ninth = 512 + 8 * 64;
    disk.corrupt(&path, |bytes| bytes[..ninth].copy_from_slice(&durable[..ninth]));
    assert!(
        disk.bytes(&path)[ninth + 24..ninth + 64].iter().any(|&byte| byte != 0),
        "ninth record is not at the expected offset"
    );
    let mut log = Log::open(&disk.disk(), SMALL, IDENTITY).unwrap();
    assert_eq!(log.last(), Position::new(1, 1));
    // Without a sync, no mark overwrites the ninth record.
    log.write(&Vec::from_iter((2..=8).map(|index| append(1, index)))).unwrap();
    let log = Log::open(&disk.disk(), SMALL, IDENTITY).unwrap();
    assert_eq!(log.last(), Position::new(1, 8), "truncated record reappeared");
}

#[test]
fn recovered_state_is_durable_after_failed_sync() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    log.write(&[append(1, 1)]).unwrap();
    log.sync().unwrap();
    log.write(&[append(1, 2), append(1, 3)]).unwrap();
    disk.fail_syncs();
    assert!(log.sync().is_err());
    // The process restarts without a reboot, so the page cache still serves the data that failed to
    // sync.
    let disk = disk.after_crash();
    let log = Log::open(&disk.disk(), SMALL, IDENTITY).unwrap();
    assert_eq!(log.last(), Position::new(1, 3));
    let log = Log::open(&disk.after_the_worst_power_failure().disk(), SMALL, IDENTITY).unwrap();
    assert_eq!(log.last(), Position::new(1, 3), "recovery returned entries that were not durable");
}

#[test]
fn oversized_entry_gets_its_own_segment() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    let large = |index| Entry {
        position: Position::new(1, index),
        kind: EntryKind::Command,
        data: Bytes::from(vec![7; 50_000]),
    };
    for index in 1..=3 {
        let after = if index == 1 { Position::ZERO } else { Position::new(1, index - 1) };
        let append = Some(Append { after, entries: vec![large(index)] });
        log.write(&[Persist { ticket: Ticket(index), hard_state: None, append }]).unwrap();
    }
    log.sync().unwrap();
    let log = Log::open(&disk.after_the_worst_power_failure().disk(), SMALL, IDENTITY).unwrap();
    assert_eq!(log.reader().read(1, 3, 60_000).unwrap(), [large(1)]);
    assert_eq!(log.reader().read(2, 3, 1).unwrap(), [large(2)]);
    assert_eq!(log.reader().read(1, 9, 1 << 20).unwrap(), [large(1), large(2), large(3)]);
}

#[test]
fn reader_sees_unsynced_but_not_truncated_entries() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    let reader = log.reader();
    log.write(&[append(1, 1), append(1, 2), append(1, 3)]).unwrap();
    assert_eq!(reader.read(1, 3, 10_000).unwrap().len(), 3);
    log.write(&[append(2, 2)]).unwrap();
    let epochs: Vec<u64> =
        reader.read(1, 3, 10_000).unwrap().iter().map(|entry| entry.position.epoch).collect();
    assert_eq!(epochs, [1, 2]);
    assert!(reader.read(3, 3, 10_000).unwrap().is_empty());
}

#[test]
fn concurrent_reader_never_mixes_truncated_and_new_entries() {
    let disk = MemoryDisk::new();
    let mut log = create(&disk);
    let reader = log.reader();
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Ordering::Acquire) {
                let entries = reader.read(1, u64::MAX, 1 << 20).unwrap();
                for pair in entries.windows(2) {
                    assert_eq!(pair[0].position.index + 1, pair[1].position.index);
                    // The workload increments the epoch on each truncation.
                    assert!(pair[0].position.epoch <= pair[1].position.epoch, "{pair:?}");
                }
            }
        });
        let mut writer = Writer::new(11);
        let mut state = State::new();
        for _ in 0..2_000 {
            let persist = writer.next(&state, 0);
            state.apply(&persist);
            log.write(&[persist]).unwrap();
        }
        done.store(true, Ordering::Release);
    });
}
