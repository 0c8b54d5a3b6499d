//! Tests that WAL corruption is either detected or harmless.

use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, State, Writer};
use consensus::{HardState, Position, Rng};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use storage::{FileSystem, Log, LogOptions, RecoveryError};

const SECTOR: usize = 512;

/// A way to corrupt a sector.
#[derive(Clone, Copy, Debug)]
enum Corruption {
    BitFlip,
    Zeroed,
    /// Overwritten with another sector of the same file.
    MisdirectedWrite,
}

const CORRUPTIONS: [Corruption; 3] =
    [Corruption::BitFlip, Corruption::Zeroed, Corruption::MisdirectedWrite];

/// Creates and closes a log of about `bytes`. Returns its disk and expected state.
fn log(seed: u64, bytes: usize, options: LogOptions) -> (MemoryDisk, State) {
    let disk = MemoryDisk::new();
    disk.create_dir("").unwrap();
    let mut log =
        Log::create(&disk.disk(), options, IDENTITY, Position::ZERO, HardState::default()).unwrap();
    let mut writer = Writer::new(seed);
    let mut state = State::new();
    let mut written = 0;
    while written < bytes {
        let mut batch = Vec::new();
        for _ in 0..=writer.rng().below(8) {
            // Keep truncations short so that the log grows.
            let committed = state.last().index.saturating_sub(20);
            let persist = writer.next(&state, committed);
            state.apply(&persist);
            written += persist
                .append
                .iter()
                .flat_map(|append| &append.entries)
                .map(|entry| 13 + entry.data.len())
                .sum::<usize>();
            batch.push(persist);
        }
        log.write(&batch).unwrap();
        log.sync().unwrap();
    }
    log.close().unwrap();
    (disk, state)
}

fn corrupt(disk: &MemoryDisk, path: &str, sector: usize, corrupt: Corruption, rng: &mut Rng) {
    disk.corrupt(path, |bytes| {
        let at = sector * SECTOR;
        match corrupt {
            Corruption::BitFlip => {
                bytes[at + rng.below(SECTOR as u64) as usize] ^= 1 << rng.below(8)
            }
            Corruption::Zeroed => bytes[at..at + SECTOR].fill(0),
            Corruption::MisdirectedWrite => {
                let from = rng.below((bytes.len() / SECTOR) as u64) as usize * SECTOR;
                bytes.copy_within(from..from + SECTOR, at);
            }
        }
    });
}

/// Corrupts one sector and returns whether recovery detects it. Recovery must fail without
/// modifying the log, or return the original state.
fn recovery_detects(
    disk: &MemoryDisk,
    state: &State,
    options: LogOptions,
    path: &str,
    sector: usize,
    corruption: Corruption,
) -> bool {
    let corrupted = disk.copy();
    corrupt(&corrupted, path, sector, corruption, &mut Rng::new(sector as u64));
    match Log::open(&corrupted.disk(), options, IDENTITY) {
        Ok(log) => {
            assert_eq!(
                State::read(&log, 1 << 20),
                *state,
                "{path}, sector {sector}, {corruption:?}: silent corruption"
            );
            false
        }
        Err(RecoveryError::Corrupt { .. } | RecoveryError::Inconsistent { .. }) => {
            assert_eq!(
                corrupted.operations(),
                0,
                "{path}, sector {sector}, {corruption:?}: failed recovery modified the log"
            );
            true
        }
        Err(error) => panic!("{path}, sector {sector}, {corruption:?}: {error}"),
    }
}

/// Corrupts one sector of an open log and returns whether a read detects it. Successful reads must
/// return the original entries.
fn read_detects(
    disk: &MemoryDisk,
    state: &State,
    options: LogOptions,
    path: &str,
    sector: usize,
    corruption: Corruption,
) -> bool {
    let corrupted = disk.copy();
    let log = Log::open(&corrupted.disk(), options, IDENTITY).unwrap();
    corrupt(&corrupted, path, sector, corruption, &mut Rng::new(sector as u64));
    let reader = log.reader();
    let mut next = 1;
    while next <= state.last().index {
        match reader.read(next, state.last().index, 100_000) {
            Ok(entries) => {
                let expected = &state.entries[next as usize - 1..][..entries.len()];
                assert!(
                    !entries.is_empty() && entries == expected,
                    "{path}, sector {sector}, {corruption:?}: read returned wrong entries"
                );
                next += entries.len() as u64;
            }
            Err(error) => {
                assert_eq!(error.source.kind(), std::io::ErrorKind::InvalidData);
                return true;
            }
        }
    }
    false
}

fn sectors(disk: &MemoryDisk) -> Vec<(String, usize)> {
    let files = disk.files("log").into_iter();
    files
        .flat_map(|path| {
            (0..disk.bytes(&path).len() / SECTOR).map(move |sector| (path.clone(), sector))
        })
        .collect()
}

#[test]
fn corruption_is_detected_or_harmless_in_small_log() {
    let options =
        LogOptions { segment_bytes: 16 << 10, preallocate_bytes: 2 << 10, record_bytes: 2 << 10 };
    for seed in 0..4 {
        let (disk, state) = log(seed, 60 << 10, options);
        let mut detected = 0;
        for (path, sector) in sectors(&disk) {
            for corruption in CORRUPTIONS {
                detected += usize::from(recovery_detects(
                    &disk, &state, options, &path, sector, corruption,
                ));
            }
            read_detects(&disk, &state, options, &path, sector, CORRUPTIONS[sector % 3]);
        }
        assert!(detected > 250, "only {detected} corruptions detected");
    }
}

#[test]
#[ignore = "takes minutes: part of `cargo xtask prove`"]
fn corruption_is_detected_or_harmless_in_16_mib_log() {
    let options =
        LogOptions { segment_bytes: 1 << 20, preallocate_bytes: 64 << 10, record_bytes: 64 << 10 };
    let (disk, state) = log(16, 16 << 20, options);
    let count = AtomicUsize::new(0);
    let detected = AtomicUsize::new(0);
    let failed = AtomicUsize::new(0);
    let mut sectors = sectors(&disk);
    if let Ok(seed) = std::env::var("QUORATE_SECTORS_SEED") {
        sectors =
            sectors.into_iter().skip(seed.parse::<usize>().unwrap() % 11).step_by(11).collect();
    }
    let threads = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        for shard in 0..threads {
            let disk = &disk;
            let state = &state;
            let sectors = &sectors;
            let count = &count;
            let detected = &detected;
            let failed = &failed;
            scope.spawn(move || {
                for (path, sector) in sectors.iter().skip(shard).step_by(threads) {
                    for corruption in [Corruption::BitFlip, Corruption::Zeroed] {
                        let rejected =
                            recovery_detects(disk, state, options, path, *sector, corruption);
                        detected.fetch_add(usize::from(rejected), Relaxed);
                        count.fetch_add(1, Relaxed);
                    }
                    if sector % 64 == shard {
                        let rejected =
                            read_detects(disk, state, options, path, *sector, Corruption::BitFlip);
                        failed.fetch_add(usize::from(rejected), Relaxed);
                    }
                }
            });
        }
    });
    let count = count.into_inner();
    let detected = detected.into_inner();
    let failed = failed.into_inner();
    println!(
        "{count} corrupted logs: {detected} detected, {} harmless, 0 silent; {failed} reads failed",
        count - detected
    );
}

#[test]
fn missing_segment_is_reported() {
    let options =
        LogOptions { segment_bytes: 16 << 10, preallocate_bytes: 2 << 10, record_bytes: 2 << 10 };
    let (disk, _) = log(5, 60 << 10, options);
    let files = disk.files("log");
    for path in &files[1..files.len() - 1] {
        let corrupted = disk.copy();
        corrupted.remove(path).unwrap();
        let error = Log::open(&corrupted.disk(), options, IDENTITY).map(|_| ()).unwrap_err();
        assert!(matches!(&error, RecoveryError::Missing { segment } if segment == path), "{error}");
    }
}

#[test]
fn sync_mark_exposes_zeroed_tail() {
    // Simulate losing the last synced records but not the sync mark after them.
    let (disk, _) = log(6, 4 << 10, crate::workload::SMALL);
    let path = disk.files("log").pop().unwrap();
    let end = disk.bytes(&path).iter().rposition(|&byte| byte != 0).unwrap();
    let mark = end / SECTOR * SECTOR;
    disk.corrupt(&path, |bytes| bytes[mark - SECTOR..mark].fill(0));
    assert!(matches!(
        Log::open(&disk.disk(), crate::workload::SMALL, IDENTITY),
        Err(RecoveryError::Corrupt { .. })
    ));
}

#[test]
fn log_of_another_member_is_rejected() {
    let (disk, _) = log(7, 1 << 10, crate::workload::SMALL);
    let other = storage::Identity([9; 16]);
    assert!(matches!(
        Log::open(&disk.disk(), crate::workload::SMALL, other),
        Err(RecoveryError::IdentityMismatch { .. })
    ));
}
