//! Transaction log recovery at startup.
//!
//! ```text
//!   1. read the files in zxid order, each up to its first invalid record; skip files older than the newest snapshot, except for the
//!      most recent ones, which lagging followers may need, and those that a backup needs
//!   2. scan each tail; if a record there was ever durable, report corruption and modify nothing, or skip the part of the file
//!      that the newest snapshot covers
//!   3. check that zxids are contiguous; a gap is allowed only if the newest snapshot covers it, and the log then starts after it
//!   4. truncate the torn tail: zero the rest of the last file; remove trailing files without a record and set aside their contents
//!   5. rewrite and sync the records that are not proven durable
//! ```
//!
//! # Files written by Java
//!
//! After a restart, Java starts a new file and leaves the torn tail in the old one; Quorate also
//! starts a new file, but erases the tail. A Java learner keeps appending to the same file after
//! receiving a snapshot, so a file may contain a gap. If the gap is between two epochs, only that
//! snapshot reveals it. TRUNC truncates a file at a record boundary, including its padding.
//!
//! # Torn tail or corruption
//!
//! The format has per-record checksums but does not record which records were durable. An invalid
//! record counts as corruption if:
//!
//! - the summary ([`crate::summary`]) names a later transaction;
//! - a later sync mark ([`super::mark`]) covers it;
//! - the next file does not continue at the next zxid, since zxids are contiguous within an epoch;
//! - in a Quorate file, a valid record starts more than [`Options::batch_bytes`] later, the limit
//!   on unsynced data, or more than the higher limit in the summary;
//! - in Quorate's last file, all of the record's sectors were written, so it is not torn;
//! - in a Java file, whose batches are unbounded, any valid record follows (Java also rejects this,
//!   unless the invalid record looks like EOF), or the record has a terminator but a wrong
//!   checksum, as in Java;
//! - the file has data but no header, since the header is synced before the first record.
//!
//! # Limitations
//!
//! These cases are indistinguishable from a torn tail, and are truncated with a warning:
//!
//! - in a Java file, corruption that destroys the last record's terminator, if the file is the last
//!   one or the next starts a new epoch;
//! - in a Quorate file, corruption of a last transaction that has a sector of zeros, if power
//!   failed before the summary and the sync mark reached the disk.

use super::LogFile;
use super::bound::upper_bound;
use super::covered::suffix_start;
use super::index::Index;
use super::mark::{self, MARK_BYTES};
use super::purge::{first_for_backup, first_needed};
use super::reader::{LogReader, entry};
use super::record::{self, FILE_HEADER_BYTES, WrittenBy};
use super::set_aside::set_unreadable_aside;
use super::tail_scan::{TailScan, is_torn, scan_tail};
use crate::directory::{self, VERSION_DIR, log_path};
use crate::error::{LogError, Warning};
use crate::options::Options;
use crate::summary::{Evidence, Links};
use consensus::{Entry, Position};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};
use storage::{
    Disk, DiskError, DiskOperation, File, ReadBuffer, disk_error, rewrite_range, write_zeros,
};

/// Read buffer size. Most files of a frequently restarted server are smaller.
const WINDOW: usize = 256 << 10;

/// A recovered log. All of it is durable.
pub(super) struct RecoveredLog {
    /// The files that contain the entries after `base`.
    pub(super) files: Vec<LogFile>,
    pub(super) index: Arc<Mutex<Index>>,
    pub(super) base: Position,
    /// The last transaction; `base` if there is none.
    pub(super) last: Position,
    /// The position preceding `tail`.
    pub(super) before: Position,
    pub(super) tail: Vec<Entry>,
    pub(super) reconfigs: Vec<Entry>,
    /// Files that were skipped, removed or truncated.
    pub(super) warnings: Vec<Warning>,
}

impl RecoveredLog {
    pub(super) fn empty() -> RecoveredLog {
        let zero = Position::ZERO;
        let index = Arc::new(Mutex::new(Index::new(Position::ZERO)));
        RecoveredLog {
            files: Vec::new(),
            index,
            base: zero,
            last: zero,
            before: zero,
            tail: Vec::new(),
            reconfigs: Vec::new(),
            warnings: Vec::new(),
        }
    }
}

/// A log file before recovery.
struct SegmentFile {
    number: u64,
    file: Arc<File>,
    /// The offset of the first record to read.
    start: u64,
    length: u64,
    written_by: Option<WrittenBy>,
    /// The header's format version, if it is unsupported.
    version: Option<i32>,
}

/// The end offset of a file's records, and the scan of its tail.
struct EndOfRecords {
    offset: u64,
    scan: TailScan,
}

pub(crate) fn has_log_files(disk: &Disk) -> Result<bool, DiskError> {
    Ok(!file_zxids(disk)?.is_empty())
}

/// Whether all log files are known to be Java's. [`recover`] reports a file that cannot be read.
pub(crate) fn has_only_java_files(disk: &Disk) -> bool {
    list(disk)
        .is_ok_and(|files| files.iter().all(|file| file.written_by != Some(WrittenBy::Quorate)))
}

/// Recovers the log and repairs the effects of a crash. `newest` is the newest valid one of
/// `snapshots`.
pub(super) fn recover(
    disk: &Disk,
    snapshots: &[Position],
    newest: Position,
    batch_bytes: u64,
    options: Options,
    evidence: &Evidence,
) -> Result<RecoveredLog, LogError> {
    let segments = list(disk)?;

    // Startup reads only the files that a restart, a lagging follower or the backup needs.
    let mut first = first_file_to_read(disk, &segments, newest, options.tail_bytes as u64)?;
    if let Some(backup) = options.backup {
        let zxids: Vec<u64> = segments.iter().map(|file| file.number).collect();
        let retained = snapshots
            .iter()
            .rev()
            .take(options.snapshot_retain_count.unwrap_or(1))
            .min()
            .unwrap_or(&newest);
        first = first.min(first_for_backup(disk, &zxids, first_needed(&zxids, *retained), backup));
    }

    let mut scanner = LogScanner::new(disk, snapshots, &evidence.links, newest, options);
    let mut ends = Vec::new();
    let mut warnings = Vec::new();
    ends.resize_with(first, || None);
    for (number, file) in segments.iter().enumerate().skip(first) {
        let later = &segments[number + 1..];
        let error = match read(&mut scanner, file, later, batch_bytes) {
            Ok(end) => {
                ends.push(Some(end));
                continue;
            }
            Err(error) if error.damage().is_none() => return Err(error),
            Err(error) => error,
        };

        // Damage is harmless only in transactions that the snapshot has. The log then starts after
        // it, so that a leader sends no DIFF across the gap.
        scanner.restart(newest);
        if is_covered(disk, later.first(), newest, evidence)? {
            ends.push(None);
        } else {
            let start = suffix_start(&file.file, file.number, newest);
            let start =
                start.map_err(disk_error(disk, DiskOperation::Read, &log_path(file.number)))?;
            let Some(start) = start else { return Err(error) };
            if file.version.is_some() && evidence.head.is_none() {
                return Err(error);
            }
            let written_by = file.written_by.or(Some(WrittenBy::Other));
            let suffix = SegmentFile {
                file: Arc::clone(&file.file),
                start,
                written_by,
                version: None,
                ..*file
            };
            ends.push(Some(read(&mut scanner, &suffix, later, batch_bytes)?));
        }
        warnings.push(Warning::LogSkipped(error));
    }

    scanner.finish();
    let last = scanner.last.unwrap_or(newest);

    // Only the summary reveals a log that has lost its end. A last file that ends at its sync mark
    // is complete, so the error names the missing file after it.
    let ends_at_mark = matches!(ends.last(), Some(Some(end)) if end.scan.synced_end == end.offset);
    if let Some(head) = evidence.head.filter(|head| head.last > last)
        && !is_earlier_copy(disk, &segments, &ends, evidence)?
    {
        let number = match segments.last() {
            Some(file) if !ends_at_mark => file.number,
            _ => last.zxid() + 1,
        };
        return Err(LogError::Truncated {
            file: disk.describe(&log_path(number)),
            last,
            synced: head.last,
        });
    }

    // Nothing was modified so far, so a rejected log stays as it is for a salvage.
    repair(disk, &segments, &ends, &mut warnings)?;
    let LogScanner { files, index, base, last, before, tail, reconfigs, .. } = scanner;
    Ok(RecoveredLog {
        files,
        index,
        base,
        last: last.unwrap_or(base),
        before,
        tail: tail.into(),
        reconfigs,
        warnings,
    })
}

/// Whether the log was copied from a running server, before its summary. The open file then ends
/// between two records, which a lost sector cannot explain.
fn is_earlier_copy(
    disk: &Disk,
    segments: &[SegmentFile],
    ends: &[Option<EndOfRecords>],
    evidence: &Evidence,
) -> Result<bool, DiskError> {
    let (Some(SegmentFile { number, file, length, .. }), Some(Some(EndOfRecords { offset, scan }))) =
        (segments.last(), ends.last())
    else {
        return Ok(false);
    };
    let was_open =
        evidence.head.and_then(|head| head.open_file).is_some_and(|(open, _)| open == *number);
    if !evidence.is_live_copy || !was_open || *offset <= FILE_HEADER_BYTES {
        return Ok(false);
    }
    let header_end = offset + record::RECORD_HEADER_BYTES as u64;
    let shares_sector = header_end <= offset.next_multiple_of(mark::SECTOR).min(*length);
    let is_unwritten = is_zeroed(file, *offset, header_end).map_err(disk_error(
        disk,
        DiskOperation::Read,
        &log_path(*number),
    ))?;
    Ok(scan.synced_end == *offset || shares_sector && is_unwritten)
}

/// Whether `snapshot` covers all of the file before `next`, or of the last file.
fn is_covered(
    disk: &Disk,
    next: Option<&SegmentFile>,
    snapshot: Position,
    evidence: &Evidence,
) -> Result<bool, DiskError> {
    let last = match next {
        // Java does not even open such a file (FileTxnIterator.init).
        Some(next) if next.number <= snapshot.zxid() + 1 => return Ok(true),
        Some(next) => evidence.links.get(&Position::from_zxid(next.number)).copied(),
        None => upper_bound(disk, evidence.head)?,
    };
    Ok(last.is_some_and(|last| last <= snapshot))
}

/// Returns the index of the first file to read. Files covered by the newest snapshot are needed
/// only by lagging followers, and a follower that is far behind gets a snapshot, so only about
/// `bytes` of them are included.
fn first_file_to_read(
    disk: &Disk,
    segments: &[SegmentFile],
    newest: Position,
    bytes: u64,
) -> Result<usize, DiskError> {
    let mut first = segments.iter().rposition(|file| file.number <= newest.zxid() + 1).unwrap_or(0);
    // Trailing files that a crash left empty will be removed, so start at a file that has records.
    while first > 0 && first_position(disk, &segments[first..])?.is_none() {
        first -= 1;
    }
    let mut older_bytes = 0;
    while first > 0 && older_bytes < bytes {
        first -= 1;
        let SegmentFile { number, file, .. } = &segments[first];
        older_bytes += allocated_bytes(file).map_err(disk_error(
            disk,
            DiskOperation::Read,
            &log_path(*number),
        ))?;
    }
    Ok(first)
}

/// Size of a file, excluding holes.
pub(super) fn allocated_bytes(file: &File) -> io::Result<u64> {
    let mut sum = 0;
    let mut at = 0;
    loop {
        let range = file.next_data_range(at)?;
        if range.is_empty() {
            return Ok(sum);
        }
        sum += range.end - range.start;
        at = range.end;
    }
}

/// Reads a file's records and checks its tail. `later` contains the subsequent files.
fn read(
    scanner: &mut LogScanner<'_>,
    file: &SegmentFile,
    later: &[SegmentFile],
    batch_bytes: u64,
) -> Result<EndOfRecords, LogError> {
    let disk = scanner.disk;
    if let Some(version) = file.version {
        return Err(LogError::Version { file: disk.describe(&log_path(file.number)), version });
    }
    let offset = scanner.read(file)?;

    // A record beyond this offset proves that the invalid one was synced. Java's batches have no
    // known limit, so any later record counts.
    let proof_offset = if file.written_by == Some(WrittenBy::Quorate) {
        offset.saturating_add(batch_bytes)
    } else {
        offset
    };
    let floor = scanner.last.unwrap_or_default();
    let scan = scan_tail(&file.file, file.number, offset, file.length, floor, proof_offset);
    let scan = scan.map_err(disk_error(disk, DiskOperation::Read, &log_path(file.number)))?;

    // Without such a proof, the invalid record itself must look torn.
    let is_java_file = file.written_by == Some(WrittenBy::Other);
    let has_terminator = is_java_file
        && record::has_terminator(&file.file, offset, file.length).map_err(disk_error(
            disk,
            DiskOperation::Read,
            &log_path(file.number),
        ))?;
    let next = first_position(disk, later)?;
    let was_complete = file.written_by == Some(WrittenBy::Quorate)
        && next.is_none()
        && !is_torn(&file.file, file.number, offset).map_err(disk_error(
            disk,
            DiskOperation::Read,
            &log_path(file.number),
        ))?;

    if was_durable(file, offset, proof_offset, &scan, scanner.last, next)
        || has_terminator
        || was_complete
    {
        return Err(LogError::Corrupt { file: disk.describe(&log_path(file.number)), offset });
    }
    Ok(EndOfRecords { offset, scan })
}

fn list(disk: &Disk) -> Result<Vec<SegmentFile>, DiskError> {
    let open = |number: u64| {
        let path = log_path(number);
        let file = disk.open(&path).map_err(disk_error(disk, DiskOperation::Open, &path))?;
        let length = file.len().map_err(disk_error(disk, DiskOperation::Read, &path))?;
        let mut header = [0; FILE_HEADER_BYTES as usize];
        let count =
            file.read_at(0, &mut header).map_err(disk_error(disk, DiskOperation::Read, &path))?;
        let written_by = record::written_by(&header[..count]);
        let version = record::unsupported_version(&header[..count]);
        Ok(SegmentFile {
            number,
            file: Arc::new(file),
            start: FILE_HEADER_BYTES,
            length,
            written_by,
            version,
        })
    };
    file_zxids(disk)?.into_iter().map(open).collect()
}

/// Returns the starting zxids of all log files in ascending order, including obsolete files.
pub(crate) fn file_zxids(disk: &Disk) -> Result<Vec<u64>, DiskError> {
    let names =
        disk.list(VERSION_DIR).map_err(disk_error(disk, DiskOperation::List, VERSION_DIR))?;
    let mut file_zxids: Vec<u64> = names
        .iter()
        .filter_map(|name| {
            directory::log_zxid(name).filter(|number| directory::path(name) == log_path(*number))
        })
        // Ignore non-canonical names.
        .collect();
    file_zxids.sort_unstable();
    Ok(file_zxids)
}

/// The first transaction in these files.
fn first_position(disk: &Disk, files: &[SegmentFile]) -> Result<Option<Position>, DiskError> {
    for SegmentFile { number, file, length, written_by, .. } in files {
        if written_by.is_some() {
            let mut window = ReadBuffer::with_capacity(file, 1 << 10);
            let first = record::read_at(&mut window, FILE_HEADER_BYTES, *length, Position::ZERO);
            if let Some(first) =
                first.map_err(disk_error(disk, DiskOperation::Read, &log_path(*number)))?
            {
                return Ok(Some(first.position));
            }
        }
    }
    Ok(None)
}

/// Whether any data after `end`, the end of the file's valid records, was once durable.
fn was_durable(
    file: &SegmentFile,
    end: u64,
    proof_offset: u64,
    scan: &TailScan,
    last: Option<Position>,
    next: Option<Position>,
) -> bool {
    match (last, next) {
        _ if scan.synced_end > end => true,
        // The next file continues without a gap, so nothing is lost.
        (Some(last), Some(next)) if next.zxid() <= last.zxid() + 1 => false,
        // The process that started the next file marked the end of this one. A torn write may lie
        // between the end and the mark.
        (_, Some(_))
            if end > 0 && scan.synced_end == end && scan.last_record < mark::offset_after(end) =>
        {
            false
        }
        (_, Some(_)) => scan.last_record > 0,
        // Quorate syncs the header before the first record. Java also rejects a file without a
        // header.
        (_, None) if file.written_by.is_none() => scan.data_end > 0,
        (_, None) => scan.last_record >= proof_offset && scan.last_record > 0,
    }
}

/// Scans the log record by record.
struct LogScanner<'a> {
    disk: &'a Disk,
    /// All snapshots, valid or not, in ascending order.
    snapshots: &'a [Position],
    links: &'a Links,
    /// The newest valid snapshot.
    newest: Position,
    files: Vec<LogFile>,
    index: Arc<Mutex<Index>>,
    base: Position,
    last: Option<Position>,
    before: Position,
    tail: VecDeque<Entry>,
    /// The reconfigs between the newest snapshot and `tail`.
    reconfigs: Vec<Entry>,
    /// Maximum size of `tail`; `bytes` is its current size.
    tail_bytes: usize,
    bytes: usize,
    /// Whether a backup needs the log before the oldest snapshot.
    has_backup: bool,
    /// Whether transactions may be missing between two epochs after `base`, where only a snapshot
    /// would reveal it.
    may_have_gap: bool,
}

impl<'a> LogScanner<'a> {
    fn new(
        disk: &'a Disk,
        snapshots: &'a [Position],
        links: &'a Links,
        newest: Position,
        options: Options,
    ) -> LogScanner<'a> {
        LogScanner {
            disk,
            snapshots,
            links,
            newest,
            files: Vec::new(),
            index: Arc::new(Mutex::new(Index::new(newest))),
            base: newest,
            last: None,
            before: newest,
            tail: VecDeque::new(),
            reconfigs: Vec::new(),
            tail_bytes: options.tail_bytes,
            bytes: 0,
            has_backup: options.backup.is_some(),
            may_have_gap: false,
        }
    }

    /// Reads a file up to the first invalid record and returns that offset.
    fn read(&mut self, segment: &SegmentFile) -> Result<u64, LogError> {
        let SegmentFile { number, file, length, written_by, .. } = segment;
        if written_by.is_none() {
            return Ok(0);
        }
        let path = log_path(*number);
        let mut window = ReadBuffer::with_capacity(file, WINDOW);
        let mut offset = segment.start;
        while let Some(record) = record::read_at(&mut window, offset, *length, Position::ZERO)
            .map_err(disk_error(self.disk, DiskOperation::Read, &path))?
        {
            let end = offset + record.size();
            self.replay_record(record.position, record.payload, segment, offset, end)?;
            offset = end;
        }
        Ok(offset)
    }

    fn replay_record(
        &mut self,
        position: Position,
        payload: &[u8],
        segment: &SegmentFile,
        offset: u64,
        end: u64,
    ) -> Result<(), LogError> {
        let describe = || self.disk.describe(&log_path(segment.number));
        if position == Position::ZERO {
            return Err(LogError::Inconsistent { file: describe(), offset });
        }
        let preceding = position.before_zxid();
        let missing = |before| Err(LogError::Missing { file: describe(), before, after: position });
        // Find the last snapshot before this transaction. If the log does not reach it, it came
        // from a leader and covers transactions that were never logged here.
        let prior_snapshot =
            self.snapshots.partition_point(|snapshot| *snapshot < position).checked_sub(1);
        let prior_snapshot = prior_snapshot.map(|number| self.snapshots[number]);
        let lost = self.links.get(&position).copied().filter(|&linked| Some(linked) > self.last);
        if self.last.is_some_and(|last| last.epoch < position.epoch) {
            // Quorate leaves no gap within a file, and links each file that starts an epoch to the
            // preceding transaction.
            let is_within_file =
                segment.written_by == Some(WrittenBy::Quorate) && offset > segment.start;
            self.may_have_gap |= !is_within_file && self.links.get(&position).copied() != self.last;
        }
        match self.last {
            last if lost > Some(self.newest) => return missing(last.unwrap_or(self.newest)),
            _ if lost.is_some() => {
                self.restart(if self.newest < position { self.newest } else { preceding })
            }
            // Java may log a transaction twice, and logs an error with the previous zxid for a
            // request that it cannot parse (PrepRequestProcessor.pRequestHelper). It only warns
            // about this, both at run time and at startup.
            Some(last) if position <= last => {
                if !record::is_error_txn(payload) && !self.contains(position, payload)? {
                    return Err(LogError::Inconsistent { file: describe(), offset });
                }
            }
            Some(last) if last.precedes_zxid(position) => match prior_snapshot
                .filter(|prior_snapshot| *prior_snapshot > last)
            {
                Some(prior_snapshot) if prior_snapshot > self.newest => return missing(last),
                Some(prior_snapshot) => self.restart(self.choose_base(prior_snapshot, preceding)),
                None if self.has_backup && !self.may_have_gap => {}
                // The log before the oldest snapshot may have undetectable gaps.
                None if self.snapshots.first() == Some(&position) => self.restart(preceding),
                None => {}
            },
            last if position.index > 1 => {
                if self.newest < preceding {
                    return missing(last.unwrap_or(self.newest));
                }
                self.restart(preceding);
            }
            last => match prior_snapshot {
                Some(prior_snapshot) if prior_snapshot > self.newest => {
                    return missing(last.unwrap_or(self.newest));
                }
                Some(prior_snapshot) => self.restart(self.choose_base(prior_snapshot, preceding)),
                None => self.restart(preceding),
            },
        }
        self.add(position, payload, segment, offset, end);
        Ok(())
    }

    fn add(
        &mut self,
        position: Position,
        payload: &[u8],
        segment: &SegmentFile,
        offset: u64,
        end: u64,
    ) {
        let mut index = self.index.lock().expect("index lock poisoned");
        match self.files.last_mut() {
            Some(file) if file.number == segment.number => file.last = file.last.max(position),
            _ => {
                let file = Arc::clone(&segment.file);
                index.add_file(segment.number, Arc::clone(&file));
                self.files.push(LogFile {
                    number: segment.number,
                    file,
                    start: offset,
                    first: position,
                    last: position,
                });
            }
        }
        if self.last.is_some_and(|last| position <= last) {
            index.extend(segment.number, end);
            return;
        }
        index.append(position, segment.number, offset, end);
        self.last = Some(position);
        self.bytes += payload.len();
        self.tail.push_back(entry(position, payload));
        while self.bytes > self.tail_bytes {
            let Some(evicted) = self.tail.pop_front() else { break };
            self.bytes -= evicted.data.len();
            self.before = evicted.position;
            if evicted.position > self.newest && record::is_reconfig(&evicted.data) {
                self.reconfigs.push(evicted);
            }
        }
    }

    /// Returns the base of a log that starts with the first transaction of an epoch. The preceding
    /// snapshot qualifies only if recovery uses it, because part of the log after an older snapshot
    /// may have been removed.
    fn choose_base(&self, snapshot: Position, preceding: Position) -> Position {
        if snapshot == self.newest { snapshot } else { preceding }
    }

    /// Discards the records read so far. The log then starts after `base`.
    fn restart(&mut self, base: Position) {
        self.files.clear();
        *self.index.lock().expect("index lock poisoned") = Index::new(base);
        self.tail.clear();
        self.reconfigs.clear();
        self.bytes = 0;
        self.may_have_gap = false;
        self.base = base;
        self.before = base;
        self.last = None;
    }

    /// Ends the scan. A log that ends before the snapshot is obsolete, because the snapshot came
    /// from a leader.
    fn finish(&mut self) {
        if self.last.is_none_or(|last| last < self.newest) {
            self.restart(self.newest);
        }
    }

    /// Whether the log already contains this exact transaction.
    fn contains(&self, position: Position, payload: &[u8]) -> Result<bool, DiskError> {
        let reader = LogReader::new(self.disk.clone(), Arc::clone(&self.index));
        let found = reader.read(position.zxid(), position.zxid(), 0)?;
        Ok(found.last().is_some_and(|found| {
            found.position == position && record::is_same_txn(&found.data, payload)
        }))
    }
}

/// Makes the recovered records durable and erases everything else.
fn repair(
    disk: &Disk,
    segments: &[SegmentFile],
    ends: &[Option<EndOfRecords>],
    warnings: &mut Vec<Warning>,
) -> Result<(), DiskError> {
    // Remove trailing files that a crash left without a record, in reverse order to avoid gaps.
    // Keep one that follows a skipped file: its name proves that the skipped file is obsolete.
    let mut count = segments.len();
    let is_empty =
        |index: usize| ends[index].as_ref().is_some_and(|end| end.offset <= FILE_HEADER_BYTES);
    let follows_skipped = |index: usize| index > 0 && ends[index - 1].is_none();
    while count > 0 && is_empty(count - 1) && !follows_skipped(count - 1) {
        count -= 1;
        let SegmentFile { number, file, .. } = &segments[count];
        let path = log_path(*number);
        let data_end = ends[count].as_ref().map_or(0, |end| end.scan.data_end);
        // Java cannot start with a file that ends within its first transaction.
        let set_aside_dir = if data_end > FILE_HEADER_BYTES {
            Some(set_unreadable_aside(disk, *number, file, data_end)?)
        } else {
            None
        };
        directory::remove(disk, &path)?;
        directory::sync_version_dir(disk)?;
        let file = disk.describe(&path);
        warnings.push(match set_aside_dir {
            Some(dir) => Warning::LogSetAside { file, bytes: data_end - FILE_HEADER_BYTES, dir },
            None => Warning::LogRemoved { file },
        });
    }
    let last = count.checked_sub(1).map(|last| (&segments[last], &ends[last]));
    let Some((SegmentFile { number, file, length, .. }, Some(EndOfRecords { offset, scan }))) =
        last
    else {
        return Ok(());
    };
    let path = log_path(*number);
    let mark_offset = mark::offset_after(*offset);
    let is_clean = scan.synced_end == *offset
        && scan.data_end <= mark_offset + MARK_BYTES as u64
        && is_zeroed(file, *offset, mark_offset).map_err(disk_error(
            disk,
            DiskOperation::Read,
            &path,
        ))?;
    if !is_clean {
        // The tail may be only a stale sync mark, which needs no warning.
        let has_partial_record = !is_zeroed(file, *offset, offset + 12).map_err(disk_error(
            disk,
            DiskOperation::Read,
            &path,
        ))?;
        if has_partial_record && scan.data_end > offset + MARK_BYTES as u64 {
            let file = disk.describe(&path);
            let bytes = scan.data_end - offset;
            warnings.push(Warning::LogTruncated { file, offset: *offset, bytes });
        }
        // After a process crash or failed sync, records may exist only in the page cache, marked
        // clean. A sync persists them only if they are rewritten.
        rewrite_range(file, scan.synced_end, *offset).map_err(disk_error(
            disk,
            DiskOperation::Write,
            &path,
        ))?;
        write_zeros(file, *offset, scan.data_end).map_err(disk_error(
            disk,
            DiskOperation::Write,
            &path,
        ))?;
    }
    file.sync().map_err(disk_error(disk, DiskOperation::Sync, &path))?;
    directory::sync_version_dir(disk)?;
    if !is_clean && mark_offset + MARK_BYTES as u64 <= *length {
        file.write_at(mark_offset, &mark::encode(*number, *offset)).map_err(disk_error(
            disk,
            DiskOperation::Write,
            &path,
        ))?;
        // Sync the mark: once the next file exists, recovery relies on it to find the end of this
        // one.
        file.sync().map_err(disk_error(disk, DiskOperation::Sync, &path))?;
    }
    Ok(())
}

/// Whether `from..end` is all zeros. The range is shorter than two sectors.
pub(super) fn is_zeroed(file: &File, from: u64, end: u64) -> io::Result<bool> {
    let mut bytes = vec![0; (end - from) as usize];
    let count = file.read_at(from, &mut bytes)?;
    Ok(bytes[..count].iter().all(|&byte| byte == 0))
}
