//! Tests that WAL corruption is either detected or harmless.

use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, State, Writer};
use consensus::{Chance, Position, Promise};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use storage::{FileSystem, Log, LogOptions, RecoveryError};

const SECTOR: usize = 512;

/// A way to corrupt a sector.
#[derive(Clone, Copy, Debug)]
enum Rot {
    Bit,
    Zeros,
    /// Overwritten with another sector of the same file.
    Stray,
}

const ROTS: [Rot; 3] = [Rot::Bit, Rot::Zeros, Rot::Stray];

/// Creates and closes a log of about `bytes`. Returns its disk and expected state.
fn log(seed: u64, bytes: usize, options: LogOptions) -> (MemoryDisk, State) {
    let disk = MemoryDisk::new();
    disk.create_dir("").unwrap();
    let mut log = Log::create(&disk.disk(), options, IDENTITY, Position::ZERO, Promise::default()).unwrap();
    let (mut writer, mut state) = (Writer::new(seed), State::new());
    let mut written = 0;
    while written < bytes {
        let mut batch = Vec::new();
        for _ in 0..=writer.chance().below(8) {
            // Keep truncations short so that the log grows.
            let settled = state.last().index.saturating_sub(20);
            let persist = writer.next(&state, settled);
            state.apply(&persist);
            written += persist.append.iter().flat_map(|append| &append.entries).map(|entry| 13 + entry.data.len()).sum::<usize>();
            batch.push(persist);
        }
        log.write(&batch).unwrap();
        log.sync().unwrap();
    }
    log.close().unwrap();
    (disk, state)
}

fn rot(disk: &MemoryDisk, path: &str, sector: usize, rot: Rot, chance: &mut Chance) {
    disk.damage(path, |bytes| {
        let at = sector * SECTOR;
        match rot {
            Rot::Bit => bytes[at + chance.below(SECTOR as u64) as usize] ^= 1 << chance.below(8),
            Rot::Zeros => bytes[at..at + SECTOR].fill(0),
            Rot::Stray => {
                let from = chance.below((bytes.len() / SECTOR) as u64) as usize * SECTOR;
                bytes.copy_within(from..from + SECTOR, at);
            }
        }
    });
}

/// Corrupts one sector and returns whether recovery detects it. Recovery must fail without modifying the log, or return the
/// original state.
fn a_start_after(disk: &MemoryDisk, state: &State, options: LogOptions, path: &str, sector: usize, how: Rot) -> bool {
    let damaged = disk.copy();
    rot(&damaged, path, sector, how, &mut Chance::new(sector as u64));
    match Log::open(&damaged.disk(), options, IDENTITY) {
        Ok(log) => {
            assert_eq!(State::read(&log, 1 << 20), *state, "{path}, sector {sector}, {how:?}: silent corruption");
            false
        }
        Err(RecoveryError::Damaged { .. } | RecoveryError::Inconsistent { .. }) => {
            assert_eq!(damaged.operations(), 0, "{path}, sector {sector}, {how:?}: failed recovery modified the log");
            true
        }
        Err(error) => panic!("{path}, sector {sector}, {how:?}: {error}"),
    }
}

/// Corrupts one sector of an open log and returns whether a read detects it. Successful reads must return the original entries.
fn reads_after(disk: &MemoryDisk, state: &State, options: LogOptions, path: &str, sector: usize, how: Rot) -> bool {
    let damaged = disk.copy();
    let log = Log::open(&damaged.disk(), options, IDENTITY).unwrap();
    rot(&damaged, path, sector, how, &mut Chance::new(sector as u64));
    let reader = log.reader();
    let mut next = 1;
    while next <= state.last().index {
        match reader.read(next, state.last().index, 100_000) {
            Ok(entries) => {
                let wanted = &state.entries[next as usize - 1..][..entries.len()];
                assert!(!entries.is_empty() && entries == wanted, "{path}, sector {sector}, {how:?}: read returned wrong entries");
                next += entries.len() as u64;
            }
            Err(fault) => {
                assert_eq!(fault.source.kind(), std::io::ErrorKind::InvalidData);
                return true;
            }
        }
    }
    false
}

fn sectors(disk: &MemoryDisk) -> Vec<(String, usize)> {
    let files = disk.files("log").into_iter();
    files.flat_map(|path| (0..disk.bytes(&path).len() / SECTOR).map(move |sector| (path.clone(), sector))).collect()
}

#[test]
fn rot_is_named_or_harmless_in_a_small_log() {
    let options = LogOptions { segment_bytes: 16 << 10, step_bytes: 2 << 10, record_bytes: 2 << 10 };
    for seed in 0..4 {
        let (disk, state) = log(seed, 60 << 10, options);
        let mut named = 0;
        for (path, sector) in sectors(&disk) {
            for how in ROTS {
                named += usize::from(a_start_after(&disk, &state, options, &path, sector, how));
            }
            reads_after(&disk, &state, options, &path, sector, ROTS[sector % 3]);
        }
        assert!(named > 250, "only {named} corruptions detected");
    }
}

#[test]
#[ignore = "takes minutes: part of `cargo xtask prove`"]
fn rot_is_named_or_harmless_in_every_sector_of_16_mib() {
    let options = LogOptions { segment_bytes: 1 << 20, step_bytes: 64 << 10, record_bytes: 64 << 10 };
    let (disk, state) = log(16, 16 << 20, options);
    let (count, named, failed) = (AtomicUsize::new(0), AtomicUsize::new(0), AtomicUsize::new(0));
    let sectors = sectors(&disk);
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for share in 0..threads {
            let (disk, state, sectors) = (&disk, &state, &sectors);
            let (count, named, failed) = (&count, &named, &failed);
            scope.spawn(move || {
                for (path, sector) in sectors.iter().skip(share).step_by(threads) {
                    for how in [Rot::Bit, Rot::Zeros] {
                        let refused = a_start_after(disk, state, options, path, *sector, how);
                        named.fetch_add(usize::from(refused), Relaxed);
                        count.fetch_add(1, Relaxed);
                    }
                    if sector % 64 == share {
                        let refused = reads_after(disk, state, options, path, *sector, Rot::Bit);
                        failed.fetch_add(usize::from(refused), Relaxed);
                    }
                }
            });
        }
    });
    let (count, named, failed) = (count.into_inner(), named.into_inner(), failed.into_inner());
    println!("{count} corrupted logs: {named} detected, {} harmless, 0 silent; {failed} reads failed", count - named);
}

#[test]
fn a_lost_segment_is_named() {
    let options = LogOptions { segment_bytes: 16 << 10, step_bytes: 2 << 10, record_bytes: 2 << 10 };
    let (disk, _) = log(5, 60 << 10, options);
    let files = disk.files("log");
    for path in &files[1..files.len() - 1] {
        let damaged = disk.copy();
        damaged.remove(path).unwrap();
        let error = Log::open(&damaged.disk(), options, IDENTITY).map(|_| ()).unwrap_err();
        assert!(matches!(&error, RecoveryError::Missing { segment } if segment == path), "{error}");
    }
}

#[test]
fn a_tail_of_zeros_is_told_from_damage_by_the_mark() {
    // Simulate losing the last synced records but not the sync mark after them.
    let (disk, _) = log(6, 4 << 10, crate::workload::SMALL);
    let path = disk.files("log").pop().unwrap();
    let end = disk.bytes(&path).iter().rposition(|&byte| byte != 0).unwrap();
    let mark = end / SECTOR * SECTOR;
    disk.damage(&path, |bytes| bytes[mark - SECTOR..mark].fill(0));
    assert!(matches!(Log::open(&disk.disk(), crate::workload::SMALL, IDENTITY), Err(RecoveryError::Damaged { .. })));
}

#[test]
fn the_log_of_another_member_is_refused_by_name() {
    let (disk, _) = log(7, 1 << 10, crate::workload::SMALL);
    let other = storage::Identity([9; 16]);
    assert!(matches!(Log::open(&disk.disk(), crate::workload::SMALL, other), Err(RecoveryError::Stranger { .. })));
}
