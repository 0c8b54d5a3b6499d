//! Tests that transaction log corruption is either detected or harmless, within the limits of the
//! format.

use crate::ledger::{
    SMALL, TxnId, entry, history, log_txns, open, persist, random_entries, stream, txn_id,
    write_chunks,
};
use crate::memory::MemoryDisk;
use consensus::{Append, HardState, Position, Rng};
use storage::FileSystem;
use zookeeper_storage::{LogError, OpenError, Options, Warning};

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

/// Creates a cleanly stopped server with several log files and a few snapshots. Returns its disk
/// and history.
fn server(seed: u64, entries: u64, options: Options) -> (MemoryDisk, Vec<TxnId>) {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), options).unwrap();
    let mut rng = Rng::new(seed);
    let mut txns = Vec::new();
    let mut written = 0;
    let mut epoch = 1;
    while written < entries {
        epoch += u64::from(rng.one_in(1, 20));
        let hard_state = HardState { epoch, current: epoch, ..HardState::default() };
        let last = txns.last().map_or(Position::ZERO, |txn: &TxnId| txn.0);
        let batch = random_entries(&mut rng, last, epoch, false, &mut written);
        txns.extend(batch.iter().map(txn_id));
        store
            .log
            .write(&[persist(
                written,
                Some(hard_state),
                Some(Append { after: last, entries: batch }),
            )])
            .unwrap();
        store.log.sync().unwrap();
        if rng.one_in(1, 25) && !txns.is_empty() {
            let position = txns.last().unwrap().0;
            let writer = store.snapshots.take(position).unwrap();
            let durable = write_chunks(writer, &stream(position, &txns))
                .unwrap()
                .finish()
                .unwrap()
                .publish()
                .unwrap();
            store.log.roll(&durable).unwrap();
        }
    }
    store.log.close().unwrap();
    (disk, txns)
}

fn corrupt(disk: &MemoryDisk, path: &str, sector: usize, corrupt: Corruption, rng: &mut Rng) {
    disk.corrupt(path, |bytes| {
        let from = sector * SECTOR;
        let end = bytes.len().min(from + SECTOR);
        match corrupt {
            Corruption::BitFlip => {
                let bit = rng.below((end - from) as u64 * 8) as usize;
                bytes[from + bit / 8] ^= 1 << (bit % 8);
            }
            Corruption::Zeroed => bytes[from..end].fill(0),
            Corruption::MisdirectedWrite => {
                let other = rng.below((bytes.len() / SECTOR) as u64) as usize * SECTOR;
                let copy = bytes[other..bytes.len().min(other + end - from)].to_vec();
                bytes[from..from + copy.len()].copy_from_slice(&copy);
            }
        }
    });
}

/// Corrupts one sector and returns whether recovery detects it. If not, the full history must be
/// recovered.
fn recovery_detects(
    disk: &MemoryDisk,
    txns: &[TxnId],
    path: &str,
    sector: usize,
    corruption: Corruption,
) -> bool {
    let corrupted = disk.copy();
    corrupt(&corrupted, path, sector, corruption, &mut Rng::new(sector as u64));
    let before = corrupted.operations();
    match open(&corrupted.disk(), SMALL) {
        Ok(store) => {
            assert_eq!(
                history(&store),
                txns,
                "{path}, sector {sector}, {corruption:?}: silent data loss"
            );
            false
        }
        Err(OpenError::Log(
            LogError::Corrupt { .. }
            | LogError::Inconsistent { .. }
            | LogError::Missing { .. }
            | LogError::Version { .. }
            | LogError::Truncated { .. },
        )) => {
            let names = corrupted.files("version-2");
            assert_eq!(
                names,
                disk.files("version-2"),
                "{path}, sector {sector}: failed recovery removed files"
            );
            // Only locking and directory syncs are allowed.
            assert!(
                corrupted.operations() - before <= 5,
                "{path}, sector {sector}, {corruption:?}: failed recovery modified the log"
            );
            true
        }
        Err(error) => panic!("{path}, sector {sector}, {corruption:?}: {error}"),
    }
}

fn logs(disk: &MemoryDisk) -> Vec<String> {
    disk.files("version-2").into_iter().filter(|path| path.contains("/log.")).collect()
}

fn sectors(disk: &MemoryDisk) -> Vec<(String, usize)> {
    let files = logs(disk).into_iter();
    files
        .flat_map(|path| {
            (0..disk.bytes(&path).len().div_ceil(SECTOR)).map(move |sector| (path.clone(), sector))
        })
        .collect()
}

#[test]
fn corruption_is_detected_or_harmless_in_quorate_log() {
    for seed in 0..2 {
        let (disk, txns) = server(seed, 250, SMALL);
        let mut detected = 0;
        for (path, sector) in sectors(&disk) {
            for corruption in CORRUPTIONS {
                detected += usize::from(recovery_detects(&disk, &txns, &path, sector, corruption));
            }
        }
        assert!(detected > 50, "only {detected} corruptions detected");
    }
}

#[test]
#[ignore = "takes minutes: part of `cargo xtask prove`"]
fn corruption_is_detected_or_harmless_in_many_logs() {
    let mut count = 0;
    let mut detected = 0;
    let sample =
        std::env::var("QUORATE_SECTORS_SEED").ok().map(|seed| seed.parse::<usize>().unwrap() % 11);
    for seed in (100..120).skip(sample.unwrap_or(0)).step_by(if sample.is_some() { 11 } else { 1 })
    {
        let (disk, txns) = server(seed, 1_500, SMALL);
        for (path, sector) in sectors(&disk) {
            for corruption in CORRUPTIONS {
                detected += usize::from(recovery_detects(&disk, &txns, &path, sector, corruption));
                count += 1;
            }
        }
    }
    println!(
        "{count} corrupted logs: {detected} detected, {} harmless, 0 silent",
        count - detected
    );
}

#[test]
fn reads_never_return_corrupt_entries() {
    let (disk, txns) = server(7, 250, SMALL);
    for (path, sector) in sectors(&disk) {
        let corrupted = disk.copy();
        let store = open(&corrupted.disk(), SMALL).unwrap();
        corrupt(&corrupted, &path, sector, CORRUPTIONS[sector % 3], &mut Rng::new(sector as u64));
        let mut next = store.log.base().zxid();
        loop {
            match store.log.reader().read(next, u64::MAX, 100_000) {
                Ok(entries) => {
                    for entry in &entries {
                        assert!(
                            txns.contains(&txn_id(entry)),
                            "{path}, sector {sector}: read returned a wrong entry"
                        );
                    }
                    let last = entries.last().unwrap().position.zxid();
                    if last == next {
                        break;
                    }
                    next = last;
                }
                Err(error) => {
                    assert_eq!(error.source.kind(), std::io::ErrorKind::InvalidData);
                    break;
                }
            }
        }
    }
}

/// Rewrites the log files as Java would have written them: dbid 0 and no sync marks.
fn convert_to_java(disk: &MemoryDisk) {
    disk.remove("version-2/quorate.synced").unwrap();
    for path in logs(disk) {
        disk.corrupt(&path, |bytes| {
            bytes[8..16].fill(0);
            let end = end_of_records(bytes);
            bytes[end..].fill(0);
        });
    }
}

fn end_of_records(bytes: &[u8]) -> usize {
    let mut end = 16;
    while let Some(length) =
        bytes.get(end + 8..end + 12).map(|length| u32::from_be_bytes(length.try_into().unwrap()))
    {
        if length == 0 {
            break;
        }
        end += 13 + length as usize;
    }
    end
}

/// The header is synced before any record, so data without a header proves corruption.
#[test]
fn last_file_without_header_is_corrupt() {
    let (disk, txns) = server(3, 40, SMALL);
    let last = logs(&disk).pop().unwrap();
    let mut rng = Rng::new(5);
    for kept in [0, 600] {
        let corrupted = disk.copy();
        corrupted.corrupt(&last, |bytes| {
            bytes[kept..].fill(0);
            bytes[..SECTOR].fill_with(|| rng.next_u64() as u8);
        });
        let error = open(&corrupted.disk(), SMALL).map(|_| ()).unwrap_err();
        assert!(matches!(error, OpenError::Log(LogError::Corrupt { .. })), "{error}");
        assert_eq!(corrupted.files("version-2"), disk.files("version-2"));
    }
    // An all-zero file is empty, and is removed with a warning.
    disk.put("version-2/log.7f00000000", &[0; 2_000]);
    let store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!(history(&store), txns);
    assert!(
        matches!(&store.warnings[..], [Warning::LogRemoved { file }] if file.ends_with("log.7f00000000")),
        "{:?}",
        store.warnings
    );
}

/// The first transaction of a new file is torn or corrupt. Java cannot start with such a file.
#[test]
fn last_file_without_valid_transaction_is_set_aside() {
    let (disk, txns) = server(3, 40, SMALL);
    let last = logs(&disk).pop().unwrap();
    let mut torn = disk.bytes(&last)[..16].to_vec();
    torn.extend([0, 0, 0, 0, 1, 2, 3, 4, 0, 0, 0, 50, 7, 7, 7]);
    disk.put("version-2/log.7f00000001", &torn);
    let store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!(history(&store), txns);
    let [Warning::LogSetAside { file, bytes: 15, dir }] = &store.warnings[..] else {
        panic!("{:?}", store.warnings)
    };
    assert!(file.ends_with("log.7f00000001") && !disk.files("version-2").contains(file), "{file}");
    assert_eq!(disk.bytes(&format!("{dir}/version-2/log.7f00000001")), torn);
    drop(store);
    assert!(open(&disk.disk(), SMALL).unwrap().warnings.is_empty());
}

/// Java also refuses to start in this case.
#[test]
fn bit_flip_in_last_java_record_is_detected() {
    let (disk, _) = server(4, 40, SMALL);
    convert_to_java(&disk);
    let last = logs(&disk).pop().unwrap();
    let end = end_of_records(&disk.bytes(&last));
    disk.corrupt(&last, |bytes| bytes[end - 9] ^= 1);
    let error = open(&disk.disk(), SMALL).map(|_| ()).unwrap_err();
    assert!(matches!(error, OpenError::Log(LogError::Corrupt { .. })), "{error}");
    // Without its terminator, the record is a torn write.
    disk.corrupt(&last, |bytes| bytes[end - 9..end].fill(0));
    let store = open(&disk.disk(), SMALL).unwrap();
    assert!(matches!(store.warnings[..], [Warning::LogTruncated { .. }]), "{:?}", store.warnings);
}

/// In Java's files, only a record's terminator and later records prove that it was durable.
/// Corruption therefore looks like a torn tail if it destroys the last terminator of the last file,
/// or of a file that precedes a new epoch.
#[test]
fn java_log_corruption_is_silent_only_at_last_record() {
    for seed in 0..2 {
        let (disk, txns) = server(seed, 250, SMALL);
        convert_to_java(&disk);
        assert_eq!(history(&open(&disk.copy().disk(), SMALL).unwrap()), txns);
        let last_record_offsets: Vec<(String, usize)> = logs(&disk)
            .into_iter()
            .map(|path| {
                let bytes = disk.bytes(&path);
                let mut last = 16;
                let end = end_of_records(&bytes);
                while let Some(next) = Some(
                    last + 13
                        + u32::from_be_bytes(bytes[last + 8..last + 12].try_into().unwrap())
                            as usize,
                ) && next < end
                {
                    last = next;
                }
                (path, last)
            })
            .collect();
        let mut detected = 0;
        let mut lost = 0;
        for (path, sector) in sectors(&disk) {
            for corruption in CORRUPTIONS {
                let corrupted = disk.copy();
                corrupt(&corrupted, &path, sector, corruption, &mut Rng::new(sector as u64));
                match open(&corrupted.disk(), SMALL) {
                    Ok(store) => {
                        let recovered = history(&store);
                        let last =
                            last_record_offsets.iter().find(|(name, _)| *name == path).unwrap().1;
                        if recovered != txns {
                            // A sector spans several records. Loss is acceptable only if the sector
                            // reaches the last one.
                            assert!(
                                (sector + 1) * SECTOR > last,
                                "{path}, sector {sector}, {corruption:?}: silent data loss before \
                                 the last record"
                            );
                            assert!(
                                recovered.iter().all(|txn| txns.contains(txn)),
                                "recovered a transaction that was never written"
                            );
                            lost += 1;
                        }
                    }
                    Err(OpenError::Log(_)) => detected += 1,
                    Err(error) => panic!("{error}"),
                }
            }
        }
        assert!(detected > 40, "only {detected} corruptions detected, {lost} undetectable");
    }
}

#[test]
fn missing_file_is_detected_or_harmless() {
    let (disk, txns) = server(11, 600, Options { snapshot_retain_count: None, ..SMALL });
    let files = logs(&disk);
    assert!(files.len() > 3);
    // Files covered by the newest snapshot may be missing, but the recovered log must be
    // contiguous.
    for path in &files {
        let corrupted = disk.copy();
        corrupted.remove(path).unwrap();
        match open(&corrupted.disk(), SMALL) {
            Ok(store) => {
                let logged = log_txns(&store, 500);
                let contiguous =
                    logged.is_empty() || txns.windows(logged.len()).any(|part| part == logged);
                assert!(contiguous, "{path}: recovered log has a gap");
                assert!(store.recovered.last == txns.last().unwrap().0, "{path}");
            }
            Err(error) => assert!(
                matches!(
                    &error,
                    OpenError::Log(LogError::Missing { .. } | LogError::Truncated { .. })
                ),
                "{path}: {error}"
            ),
        }
    }
}

#[test]
fn torn_batch_is_truncated_at_first_invalid_record() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let hard_state = HardState { epoch: 1, current: 1, ..HardState::default() };
    let entries = |from: u64| {
        (from..from + 10).map(|index| entry(Position::new(1, index), index, 100)).collect()
    };
    store
        .log
        .write(&[persist(
            1,
            Some(hard_state),
            Some(Append { after: Position::ZERO, entries: entries(1) }),
        )])
        .unwrap();
    store.log.sync().unwrap();
    store
        .log
        .write(&[persist(
            2,
            None,
            Some(Append { after: Position::new(1, 10), entries: entries(11) }),
        )])
        .unwrap();
    drop(store);
    let path = logs(&disk).pop().unwrap();
    // A sector with the end of the second batch's fourth record did not reach the disk, but later
    // ones did.
    disk.corrupt(&path, |bytes| bytes[4 * SECTOR..5 * SECTOR].fill(0));
    let store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!(store.recovered.last, Position::new(1, 13));
    drop(store);
    // Truncated records never reappear.
    assert_eq!(open(&disk.disk(), SMALL).unwrap().recovered.last, Position::new(1, 13));
    let bytes = disk.bytes(&path);
    assert_eq!(end_of_records(&bytes), 16 + 13 * 153);
    assert!(
        bytes[16 + 13 * 153..].iter().filter(|&&byte| byte != 0).count() < 28,
        "only a sync mark may remain"
    );
}

#[test]
fn flipped_bit_in_the_last_record_is_no_torn_write() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let hard_state = Some(HardState { epoch: 1, current: 1, ..HardState::default() });
    for (index, after) in [(1, Position::ZERO), (2, Position::new(1, 1))] {
        let entries = vec![entry(Position::new(1, index), index, 100)];
        store.log.write(&[persist(index, hard_state, Some(Append { after, entries }))]).unwrap();
        store.log.sync().unwrap();
    }
    let failed = disk.after_the_worst_power_failure();
    let path = logs(&disk).pop().unwrap();
    for bit in (16 + 153) * 8..(16 + 2 * 153) * 8 {
        let disk = failed.copy();
        disk.corrupt(&path, |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
        let last = open(&disk.disk(), SMALL)
            .ok()
            .map(|store| (store.recovered.last, store.recovered.repair_bound));
        assert_ne!(last, Some((Position::new(1, 1), None)), "bit {bit}");
    }
}

#[test]
fn batch_above_the_default_limit_may_be_torn_anywhere() {
    for is_allowed in [false, true] {
        let disk = MemoryDisk::new();
        let mut store = open(&disk.disk(), SMALL).unwrap();
        let hard_state = HardState { epoch: 1, current: 1, ..HardState::default() };
        let entries = (1..=100).map(|index| entry(Position::new(1, index), index, 100)).collect();
        // A new directory has no summary before its first sync.
        store.log.write(&[persist(1, Some(hard_state), None)]).unwrap();
        store.log.sync().unwrap();
        store.log.allow_batch(if is_allowed { usize::MAX } else { 0 }).unwrap();
        store
            .log
            .write(&[persist(2, None, Some(Append { after: Position::ZERO, entries }))])
            .unwrap();
        drop(store);
        disk.corrupt(&logs(&disk).pop().unwrap(), |bytes| bytes[SECTOR..2 * SECTOR].fill(0));
        let last = open(&disk.disk(), SMALL).ok().map(|store| store.recovered.last);
        assert_eq!(last, is_allowed.then_some(Position::new(1, 3)));
    }
}

#[test]
fn torn_bytes_before_sync_mark_are_erased() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let hard_state = |epoch| Some(HardState { epoch, current: epoch, ..HardState::default() });
    let first = Position::new(1, 1);
    let second = Position::new(1, 2);
    // The record ends 7 bytes before a sector boundary, so the sync mark is one sector further.
    let long = vec![entry(first, 1, 436)];
    store
        .log
        .write(&[persist(1, hard_state(1), Some(Append { after: Position::ZERO, entries: long }))])
        .unwrap();
    store.log.sync().unwrap();
    let short = vec![entry(second, 2, 0), entry(Position::new(1, 3), 3, 0)];
    store.log.write(&[persist(2, None, Some(Append { after: first, entries: short }))]).unwrap();
    drop(store);
    let path = logs(&disk).remove(0);
    disk.corrupt(&path, |bytes| bytes[505..512].fill(0));
    let torn = disk.bytes(&path);
    let mut store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!(store.recovered.last, first);
    assert!(
        disk.bytes(&path)[505..1024].iter().all(|&byte| byte == 0),
        "Java would read the torn bytes"
    );
    let next = Position::new(2, 1);
    store
        .log
        .write(&[persist(
            3,
            hard_state(2),
            Some(Append { after: first, entries: vec![entry(next, 4, 0)] }),
        )])
        .unwrap();
    store.log.sync().unwrap();
    drop(store);
    assert_eq!(open(&disk.disk(), SMALL).unwrap().recovered.last, next);
    // Earlier releases did not erase these bytes.
    disk.corrupt(&path, |bytes| bytes[505..1024].copy_from_slice(&torn[505..1024]));
    assert_eq!(open(&disk.disk(), SMALL).expect("no durable data was lost").recovered.last, next);
}
