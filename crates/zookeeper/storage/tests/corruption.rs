//! Tests that transaction log corruption is either detected or harmless, within the limits of the format.

use crate::ledger::{Line, SMALL, entry, fill, follow, history, line, log_lines, open, persist, stream};
use crate::memory::MemoryDisk;
use consensus::{Append, Chance, Position, Promise};
use storage::FileSystem;
use zookeeper_storage::{LogError, OpenError, Options, Warning};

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

/// Creates a cleanly stopped server with several log files and a few snapshots. Returns its disk and history.
fn server(seed: u64, entries: u64, options: Options) -> (MemoryDisk, Vec<Line>) {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), options).unwrap();
    let (mut chance, mut lines, mut written, mut epoch) = (Chance::new(seed), Vec::new(), 0, 1);
    while written < entries {
        epoch += u64::from(chance.one_in(1, 20));
        let promise = Promise { epoch, current: epoch, ..Promise::default() };
        let last = lines.last().map_or(Position::ZERO, |line: &Line| line.0);
        let news = follow(&mut chance, last, epoch, false, &mut written);
        lines.extend(news.iter().map(line));
        store.log.write(&[persist(written, Some(promise), Some(Append { after: last, entries: news }))]).unwrap();
        store.log.sync().unwrap();
        if chance.one_in(1, 25) && !lines.is_empty() {
            let position = lines.last().unwrap().0;
            let writer = store.snapshots.take(position).unwrap();
            let durable = fill(writer, &stream(position, &lines)).unwrap().finish().unwrap().publish().unwrap();
            store.log.cut(&durable).unwrap();
        }
    }
    store.log.close().unwrap();
    (disk, lines)
}

fn rot(disk: &MemoryDisk, path: &str, sector: usize, rot: Rot, chance: &mut Chance) {
    disk.damage(path, |bytes| {
        let from = sector * SECTOR;
        let end = bytes.len().min(from + SECTOR);
        match rot {
            Rot::Bit => {
                let bit = chance.below((end - from) as u64 * 8) as usize;
                bytes[from + bit / 8] ^= 1 << (bit % 8);
            }
            Rot::Zeros => bytes[from..end].fill(0),
            Rot::Stray => {
                let other = chance.below((bytes.len() / SECTOR) as u64) as usize * SECTOR;
                let copy = bytes[other..bytes.len().min(other + end - from)].to_vec();
                bytes[from..from + copy.len()].copy_from_slice(&copy);
            }
        }
    });
}

/// Corrupts one sector and returns whether recovery detects it. If not, the full history must be recovered.
fn a_start_after(disk: &MemoryDisk, lines: &[Line], path: &str, sector: usize, how: Rot) -> bool {
    let damaged = disk.copy();
    rot(&damaged, path, sector, how, &mut Chance::new(sector as u64));
    let before = damaged.operations();
    match open(&damaged.disk(), SMALL) {
        Ok(store) => {
            assert_eq!(history(&store), lines, "{path}, sector {sector}, {how:?}: silent data loss");
            false
        }
        Err(OpenError::Log(
            LogError::Damaged { .. } | LogError::Inconsistent { .. } | LogError::Missing { .. } | LogError::Version { .. },
        )) => {
            let names = damaged.files("version-2");
            assert_eq!(names, disk.files("version-2"), "{path}, sector {sector}: failed recovery removed files");
            // Only locking and directory syncs are allowed.
            assert!(damaged.operations() - before <= 5, "{path}, sector {sector}, {how:?}: failed recovery modified the log");
            true
        }
        Err(error) => panic!("{path}, sector {sector}, {how:?}: {error}"),
    }
}

fn logs(disk: &MemoryDisk) -> Vec<String> {
    disk.files("version-2").into_iter().filter(|path| path.contains("/log.")).collect()
}

fn sectors(disk: &MemoryDisk) -> Vec<(String, usize)> {
    let files = logs(disk).into_iter();
    files.flat_map(|path| (0..disk.bytes(&path).len().div_ceil(SECTOR)).map(move |sector| (path.clone(), sector))).collect()
}

#[test]
fn rot_is_named_or_harmless_in_a_log_of_ours() {
    for seed in 0..2 {
        let (disk, lines) = server(seed, 250, SMALL);
        let mut named = 0;
        for (path, sector) in sectors(&disk) {
            for how in ROTS {
                named += usize::from(a_start_after(&disk, &lines, &path, sector, how));
            }
        }
        assert!(named > 50, "only {named} corruptions detected");
    }
}

#[test]
#[ignore = "takes minutes: part of `cargo xtask prove`"]
fn rot_is_named_or_harmless_in_many_logs_of_ours() {
    let (mut count, mut named) = (0, 0);
    for seed in 100..120 {
        let (disk, lines) = server(seed, 1_500, SMALL);
        for (path, sector) in sectors(&disk) {
            for how in ROTS {
                named += usize::from(a_start_after(&disk, &lines, &path, sector, how));
                count += 1;
            }
        }
    }
    println!("{count} corrupted logs: {named} detected, {} harmless, 0 silent", count - named);
}

#[test]
fn rot_under_a_running_server_is_named_or_harmless() {
    let (disk, lines) = server(7, 250, SMALL);
    for (path, sector) in sectors(&disk) {
        let damaged = disk.copy();
        let store = open(&damaged.disk(), SMALL).unwrap();
        rot(&damaged, &path, sector, ROTS[sector % 3], &mut Chance::new(sector as u64));
        let mut next = store.log.base().zxid();
        loop {
            match store.log.reader().read(next, u64::MAX, 100_000) {
                Ok(entries) => {
                    for entry in &entries {
                        assert!(lines.contains(&line(entry)), "{path}, sector {sector}: read returned a wrong entry");
                    }
                    let last = entries.last().unwrap().position.zxid();
                    if last == next {
                        break;
                    }
                    next = last;
                }
                Err(fault) => {
                    assert_eq!(fault.source.kind(), std::io::ErrorKind::InvalidData);
                    break;
                }
            }
        }
    }
}

/// Rewrites the log files as Java would have written them: dbid 0 and no sync marks.
fn javas(disk: &MemoryDisk) {
    for path in logs(disk) {
        disk.damage(&path, |bytes| {
            bytes[8..16].fill(0);
            let end = end_of_records(bytes);
            bytes[end..].fill(0);
        });
    }
}

fn end_of_records(bytes: &[u8]) -> usize {
    let mut end = 16;
    while let Some(length) = bytes.get(end + 8..end + 12).map(|length| u32::from_be_bytes(length.try_into().unwrap())) {
        if length == 0 {
            break;
        }
        end += 13 + length as usize;
    }
    end
}

/// The header is synced before any record, so data without a header proves corruption.
#[test]
fn a_last_file_without_a_head_is_not_taken_for_one_that_was_about_to_begin() {
    let (disk, lines) = server(3, 40, SMALL);
    let last = logs(&disk).pop().unwrap();
    let mut chance = Chance::new(5);
    for kept in [0, 600] {
        let damaged = disk.copy();
        damaged.damage(&last, |bytes| {
            bytes[kept..].fill(0);
            bytes[..SECTOR].fill_with(|| chance.draw() as u8);
        });
        let error = open(&damaged.disk(), SMALL).map(|_| ()).unwrap_err();
        assert!(matches!(error, OpenError::Log(LogError::Damaged { .. })), "{error}");
        assert_eq!(damaged.files("version-2"), disk.files("version-2"));
    }
    // An all-zero file is empty, and is removed with a warning.
    disk.put("version-2/log.7f00000000", &[0; 2_000]);
    let store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!(history(&store), lines);
    assert!(
        matches!(&store.warnings[..], [Warning::LogRemoved { file }] if file.ends_with("log.7f00000000")),
        "{:?}",
        store.warnings
    );
}

/// The first transaction of a new file is torn or corrupt. Java cannot start with such a file.
#[test]
fn a_last_file_without_a_whole_transaction_is_set_aside() {
    let (disk, lines) = server(3, 40, SMALL);
    let last = logs(&disk).pop().unwrap();
    let mut torn = disk.bytes(&last)[..16].to_vec();
    torn.extend([0, 0, 0, 0, 1, 2, 3, 4, 0, 0, 0, 50, 7, 7, 7]);
    disk.put("version-2/log.7f00000001", &torn);
    let store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!(history(&store), lines);
    let [Warning::LogSetAside { file, bytes: 15, folder }] = &store.warnings[..] else { panic!("{:?}", store.warnings) };
    assert!(file.ends_with("log.7f00000001") && !disk.files("version-2").contains(file), "{file}");
    assert_eq!(disk.bytes(&format!("{folder}/version-2/log.7f00000001")), torn);
    drop(store);
    assert!(open(&disk.disk(), SMALL).unwrap().warnings.is_empty());
}

/// Java also refuses to start in this case.
#[test]
fn one_wrong_bit_in_the_last_record_of_javas_is_named() {
    let (disk, _) = server(4, 40, SMALL);
    javas(&disk);
    let last = logs(&disk).pop().unwrap();
    let end = end_of_records(&disk.bytes(&last));
    disk.damage(&last, |bytes| bytes[end - 9] ^= 1);
    let error = open(&disk.disk(), SMALL).map(|_| ()).unwrap_err();
    assert!(matches!(error, OpenError::Log(LogError::Damaged { .. })), "{error}");
    // Without its terminator, the record is a torn write.
    disk.damage(&last, |bytes| bytes[end - 9..end].fill(0));
    let store = open(&disk.disk(), SMALL).unwrap();
    assert!(matches!(store.warnings[..], [Warning::LogCut { .. }]), "{:?}", store.warnings);
}

/// In Java's files, only a record's terminator and later records prove that it was durable. Corruption therefore looks like a
/// torn tail if it destroys the last terminator of the last file, or of a file that precedes a new epoch.
#[test]
fn rot_in_a_log_of_javas_loses_the_last_record_of_a_file_at_most() {
    for seed in 0..2 {
        let (disk, lines) = server(seed, 250, SMALL);
        javas(&disk);
        assert_eq!(history(&open(&disk.copy().disk(), SMALL).unwrap()), lines);
        let last_of: Vec<(String, usize)> = logs(&disk)
            .into_iter()
            .map(|path| {
                let bytes = disk.bytes(&path);
                let (mut last, end) = (16, end_of_records(&bytes));
                while let Some(next) =
                    Some(last + 13 + u32::from_be_bytes(bytes[last + 8..last + 12].try_into().unwrap()) as usize)
                    && next < end
                {
                    last = next;
                }
                (path, last)
            })
            .collect();
        let (mut named, mut lost) = (0, 0);
        for (path, sector) in sectors(&disk) {
            for how in ROTS {
                let damaged = disk.copy();
                rot(&damaged, &path, sector, how, &mut Chance::new(sector as u64));
                match open(&damaged.disk(), SMALL) {
                    Ok(store) => {
                        let found = history(&store);
                        let last = last_of.iter().find(|(name, _)| *name == path).unwrap().1;
                        if found != lines {
                            // A sector spans several records. Loss is acceptable only if the sector reaches the last one.
                            assert!(
                                (sector + 1) * SECTOR > last,
                                "{path}, sector {sector}, {how:?}: silent data loss before the last record"
                            );
                            assert!(found.iter().all(|line| lines.contains(line)), "recovered a transaction that was never written");
                            lost += 1;
                        }
                    }
                    Err(OpenError::Log(_)) => named += 1,
                    Err(error) => panic!("{error}"),
                }
            }
        }
        assert!(named > 40, "only {named} corruptions detected, {lost} undetectable");
    }
}

#[test]
fn a_lost_file_is_named() {
    let (disk, lines) = server(11, 600, Options { snapshots_kept: None, ..SMALL });
    let files = logs(&disk);
    assert!(files.len() > 3);
    // Files covered by the newest snapshot may be missing, but the recovered log must be contiguous.
    for path in &files {
        let damaged = disk.copy();
        damaged.remove(path).unwrap();
        match open(&damaged.disk(), SMALL) {
            Ok(store) => {
                let held = log_lines(&store, 500);
                let whole = held.is_empty() || lines.windows(held.len()).any(|part| part == held);
                assert!(whole, "{path}: recovered log has a gap");
                assert!(store.recovered.last == lines.last().unwrap().0 || files.last() == Some(path), "{path}");
            }
            Err(error) => assert!(matches!(&error, OpenError::Log(LogError::Missing { .. })), "{path}: {error}"),
        }
    }
}

#[test]
fn a_batch_that_was_torn_in_the_middle_is_cut_where_it_was_torn() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let promise = Promise { epoch: 1, current: 1, ..Promise::default() };
    let entries = |from: u64| (from..from + 10).map(|index| entry(Position::new(1, index), index, 100)).collect();
    store.log.write(&[persist(1, Some(promise), Some(Append { after: Position::ZERO, entries: entries(1) }))]).unwrap();
    store.log.sync().unwrap();
    store.log.write(&[persist(2, None, Some(Append { after: Position::new(1, 10), entries: entries(11) }))]).unwrap();
    drop(store);
    let path = logs(&disk).pop().unwrap();
    // The fifth record of the second batch did not reach the disk, but later ones did.
    disk.damage(&path, |bytes| bytes[16 + 14 * 153 + 20..16 + 14 * 153 + 60].fill(0));
    let store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!(store.recovered.last, Position::new(1, 14));
    drop(store);
    // Truncated records never reappear.
    assert_eq!(open(&disk.disk(), SMALL).unwrap().recovered.last, Position::new(1, 14));
    let bytes = disk.bytes(&path);
    assert_eq!(end_of_records(&bytes), 16 + 14 * 153);
    assert!(bytes[16 + 14 * 153..].iter().filter(|&&byte| byte != 0).count() < 28, "only a sync mark may remain");
}

#[test]
fn what_a_lost_sector_leaves_before_the_mark_is_cut_too() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk(), SMALL).unwrap();
    let promise = |epoch| Some(Promise { epoch, current: epoch, ..Promise::default() });
    let (first, second) = (Position::new(1, 1), Position::new(1, 2));
    // The record ends 7 bytes before a sector boundary, so the sync mark is one sector further.
    let long = vec![entry(first, 1, 436)];
    store.log.write(&[persist(1, promise(1), Some(Append { after: Position::ZERO, entries: long }))]).unwrap();
    store.log.sync().unwrap();
    let short = vec![entry(second, 2, 0), entry(Position::new(1, 3), 3, 0)];
    store.log.write(&[persist(2, None, Some(Append { after: first, entries: short }))]).unwrap();
    drop(store);
    let path = logs(&disk).remove(0);
    disk.damage(&path, |bytes| bytes[505..512].fill(0));
    let torn = disk.bytes(&path);
    let mut store = open(&disk.disk(), SMALL).unwrap();
    assert_eq!(store.recovered.last, first);
    assert!(disk.bytes(&path)[505..1024].iter().all(|&byte| byte == 0), "Java would read the torn bytes");
    let next = Position::new(2, 1);
    store.log.write(&[persist(3, promise(2), Some(Append { after: first, entries: vec![entry(next, 4, 0)] }))]).unwrap();
    store.log.sync().unwrap();
    drop(store);
    assert_eq!(open(&disk.disk(), SMALL).unwrap().recovered.last, next);
    // Earlier releases did not erase these bytes.
    disk.damage(&path, |bytes| bytes[505..1024].copy_from_slice(&torn[505..1024]));
    assert_eq!(open(&disk.disk(), SMALL).expect("no durable data was lost").recovered.last, next);
}
