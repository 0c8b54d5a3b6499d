//! Transaction log recovery at startup.
//!
//! ```text
//!   1. read the files in zxid order, each up to its first invalid record; skip files older than the newest snapshot, except for the
//!      most recent ones, which lagging followers may need
//!   2. scan each tail; if a record there was ever durable, report corruption and modify nothing, or skip the file if the newest
//!      snapshot covers it
//!   3. check that zxids are contiguous; a gap is allowed only if the newest snapshot covers it, and the log then starts after it
//!   4. truncate the torn tail: zero the rest of the last file; remove trailing files without a record and set aside their contents
//!   5. rewrite and sync the records that are not proven durable
//! ```
//!
//! # Files written by Java
//!
//! After a restart, Java starts a new file and leaves the torn tail in the old one; Quorate also starts a new file, but erases
//! the tail. A Java learner keeps appending to the same file after receiving a snapshot, so a file may contain a gap. If the gap
//! is between two epochs, only that snapshot reveals it. TRUNC truncates a file at a record boundary, including its padding.
//!
//! # Torn tail or corruption
//!
//! The format has per-record checksums but does not record which records were durable. An invalid record counts as corruption if:
//!
//! - a later sync mark ([`super::mark`]) covers it;
//! - the next file does not continue at the next zxid, since zxids are contiguous within an epoch;
//! - in a Quorate file, a valid record starts more than [`Options::batch_bytes`] later, the limit on unsynced data;
//! - in a Java file, whose batches are unbounded, any valid record follows (Java also rejects this, unless the invalid record
//!   looks like EOF), or the record has a terminator but a wrong checksum, as in Java;
//! - the file has data but no header, since the header is synced before the first record.
//!
//! # Limitations
//!
//! These cases are indistinguishable from a torn tail, and are truncated with a warning:
//!
//! - in a Java file, corruption that destroys the last record's terminator, if the file is the last one or the next starts a new
//!   epoch;
//! - in a Quorate file, corruption of the last batch, if power failed before its sync mark reached the disk, or after the next
//!   batch overwrote the mark and before a new one reached the disk.
//!
//! [`Options::batch_bytes`]: crate::Options::batch_bytes

use super::LogFile;
use super::evidence::{TailScan, search};
use super::index::Index;
use super::mark::{self, MARK};
use super::reader::{LogReader, entry};
use super::record::{self, HEAD, WrittenBy};
use super::set_aside::set_unread_aside;
use crate::directory::{self, FOLDER, log_path};
use crate::error::{LogError, Warning};
use consensus::{Entry, Position};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};
use storage::{Disk, DiskOperation, Fault, File, ReadBuffer, fault, write_again, write_zeros};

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
    /// Files that were skipped, removed or truncated.
    pub(super) warnings: Vec<Warning>,
}

/// A log file before recovery.
struct FoundSegment {
    number: u64,
    file: Arc<File>,
    length: u64,
    author: Option<WrittenBy>,
    /// The header's format version, if it is unsupported.
    version: Option<i32>,
}

/// The end offset of a file's records, and the scan of its tail.
struct EndOfRecords {
    offset: u64,
    evidence: TailScan,
}

pub(crate) fn any(disk: &Disk) -> Result<bool, Fault> {
    Ok(!numbers(disk)?.is_empty())
}

/// Recovers the log and repairs the effects of a crash. `newest` is the newest valid one of `snapshots`.
pub(super) fn recover(
    disk: &Disk,
    snapshots: &[Position],
    newest: Position,
    batch_bytes: u64,
    tail_bytes: usize,
) -> Result<RecoveredLog, LogError> {
    let listed = list(disk)?;
    let first = first_read(disk, &listed, newest, tail_bytes as u64)?;
    let mut walk = LogScanner::new(disk, snapshots, newest, tail_bytes);
    let (mut ends, mut warnings) = (Vec::new(), Vec::new());
    ends.resize_with(first, || None);
    for (number, file) in listed.iter().enumerate().skip(first) {
        let later = &listed[number + 1..];
        match read(&mut walk, file, later, batch_bytes) {
            Ok(end) => ends.push(Some(end)),
            Err(error @ LogError::Fault(_)) => return Err(error),
            // The next file starts no later than the first transaction after the snapshot, so the snapshot covers this file. Java
            // does not even open it (FileTxnIterator.init).
            Err(error) if later.first().is_some_and(|next| next.number <= newest.zxid() + 1) => {
                walk.restart(newest);
                ends.push(None);
                warnings.push(Warning::LogSkipped(error));
            }
            Err(error) => return Err(error),
        }
    }
    walk.finish();
    mend(disk, &listed, &ends, &mut warnings)?;
    let LogScanner { files, index, base, last, before, tail, .. } = walk;
    Ok(RecoveredLog { files, index, base, last: last.unwrap_or(base), before, tail: tail.into(), warnings })
}

/// Returns the index of the first file to read. Files covered by the newest snapshot are needed only by lagging followers, and a
/// follower that is far behind gets a snapshot, so only about `bytes` of them are included.
fn first_read(disk: &Disk, listed: &[FoundSegment], newest: Position, bytes: u64) -> Result<usize, Fault> {
    let mut first = listed.iter().rposition(|file| file.number <= newest.zxid() + 1).unwrap_or(0);
    // Trailing files that a crash left empty will be removed, so start at a file that has records.
    while first > 0 && first_of(disk, &listed[first..])?.is_none() {
        first -= 1;
    }
    let mut older = 0;
    while first > 0 && older < bytes {
        first -= 1;
        let FoundSegment { number, file, .. } = &listed[first];
        older += written(file).map_err(fault(disk, DiskOperation::Read, &log_path(*number)))?;
    }
    Ok(first)
}

/// Size of a file, excluding holes.
fn written(file: &File) -> io::Result<u64> {
    let (mut sum, mut at) = (0, 0);
    loop {
        let range = file.written(at)?;
        if range.is_empty() {
            return Ok(sum);
        }
        sum += range.end - range.start;
        at = range.end;
    }
}

/// Reads a file's records and checks its tail. `later` contains the subsequent files.
fn read(
    walk: &mut LogScanner<'_>,
    file: &FoundSegment,
    later: &[FoundSegment],
    batch_bytes: u64,
) -> Result<EndOfRecords, LogError> {
    let disk = walk.disk;
    if let Some(version) = file.version {
        return Err(LogError::Version { file: disk.describe(&log_path(file.number)), version });
    }
    let offset = walk.read(file)?;
    let far = if file.author == Some(WrittenBy::Quorate) { offset + batch_bytes } else { offset };
    let floor = walk.last.unwrap_or_default();
    let evidence = search(&file.file, file.number, offset, file.length, floor, far);
    let evidence = evidence.map_err(fault(disk, DiskOperation::Read, &log_path(file.number)))?;
    let is_javas = file.author == Some(WrittenBy::Other);
    let has_end = is_javas
        && record::has_end(&file.file, offset, file.length).map_err(fault(disk, DiskOperation::Read, &log_path(file.number)))?;
    let durable = was_durable(file, offset, far, &evidence, walk.last, first_of(disk, later)?) || has_end;
    if durable {
        return Err(LogError::Damaged { file: disk.describe(&log_path(file.number)), offset });
    }
    Ok(EndOfRecords { offset, evidence })
}

fn list(disk: &Disk) -> Result<Vec<FoundSegment>, Fault> {
    let look = |number: u64| {
        let path = log_path(number);
        let file = disk.open(&path).map_err(fault(disk, DiskOperation::Open, &path))?;
        let length = file.len().map_err(fault(disk, DiskOperation::Read, &path))?;
        let mut head = [0; HEAD as usize];
        let count = file.read_at(0, &mut head).map_err(fault(disk, DiskOperation::Read, &path))?;
        let (author, version) = (record::author(&head[..count]), record::foreign_version(&head[..count]));
        Ok(FoundSegment { number, file: Arc::new(file), length, author, version })
    };
    numbers(disk)?.into_iter().map(look).collect()
}

/// Returns the starting zxids of all log files in ascending order, including obsolete files.
pub(super) fn numbers(disk: &Disk) -> Result<Vec<u64>, Fault> {
    let names = disk.list(FOLDER).map_err(fault(disk, DiskOperation::List, FOLDER))?;
    let mut numbers: Vec<u64> = names
        .iter()
        .filter_map(|name| directory::log_zxid(name).filter(|number| directory::path(name) == log_path(*number)))
        // Ignore non-canonical names.
        .collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// The first transaction in these files.
fn first_of(disk: &Disk, files: &[FoundSegment]) -> Result<Option<Position>, Fault> {
    for FoundSegment { number, file, length, author, .. } in files {
        if author.is_some() {
            let mut window = ReadBuffer::of(file, 1 << 10);
            let first = record::at(&mut window, HEAD, *length, Position::ZERO);
            if let Some(first) = first.map_err(fault(disk, DiskOperation::Read, &log_path(*number)))? {
                return Ok(Some(first.position));
            }
        }
    }
    Ok(None)
}

/// Whether any data after `end`, the end of the file's valid records, was once durable.
fn was_durable(
    file: &FoundSegment,
    end: u64,
    far: u64,
    evidence: &TailScan,
    last: Option<Position>,
    next: Option<Position>,
) -> bool {
    match (last, next) {
        _ if evidence.marked > end => true,
        // The next file continues without a gap, so nothing is lost.
        (Some(last), Some(next)) if next.zxid() <= last.zxid() + 1 => false,
        // The process that started the next file marked the end of this one. A torn write may lie between the end and the mark.
        (_, Some(_)) if evidence.marked == end && evidence.record < mark::place(end) => false,
        (_, Some(_)) => evidence.record > 0,
        // Quorate syncs the header before the first record. Java also rejects a file without a header.
        (_, None) if file.author.is_none() => evidence.dirty > 0,
        (_, None) => evidence.record >= far && evidence.record > 0,
    }
}

/// Scans the log record by record.
struct LogScanner<'a> {
    disk: &'a Disk,
    /// All snapshots, valid or not, in ascending order.
    snapshots: &'a [Position],
    /// The newest valid snapshot.
    newest: Position,
    files: Vec<LogFile>,
    index: Arc<Mutex<Index>>,
    base: Position,
    last: Option<Position>,
    before: Position,
    tail: VecDeque<Entry>,
    /// Maximum size of `tail`; `bytes` is its current size.
    tail_bytes: usize,
    bytes: usize,
}

impl<'a> LogScanner<'a> {
    fn new(disk: &'a Disk, snapshots: &'a [Position], newest: Position, tail_bytes: usize) -> LogScanner<'a> {
        LogScanner {
            disk,
            snapshots,
            newest,
            files: Vec::new(),
            index: Arc::new(Mutex::new(Index::new(newest))),
            base: newest,
            last: None,
            before: newest,
            tail: VecDeque::new(),
            tail_bytes,
            bytes: 0,
        }
    }

    /// Reads a file up to the first invalid record and returns that offset.
    fn read(&mut self, listed: &FoundSegment) -> Result<u64, LogError> {
        let FoundSegment { number, file, length, author, .. } = listed;
        if author.is_none() {
            return Ok(0);
        }
        let path = log_path(*number);
        let mut window = ReadBuffer::of(file, WINDOW);
        let mut offset = HEAD;
        while let Some(record) =
            record::at(&mut window, offset, *length, Position::ZERO).map_err(fault(self.disk, DiskOperation::Read, &path))?
        {
            let end = offset + record.size();
            self.take(record.position, record.payload, listed, offset, end)?;
            offset = end;
        }
        Ok(offset)
    }

    fn take(&mut self, position: Position, payload: &[u8], listed: &FoundSegment, offset: u64, end: u64) -> Result<(), LogError> {
        let describe = || self.disk.describe(&log_path(listed.number));
        if position == Position::ZERO {
            return Err(LogError::Inconsistent { file: describe(), offset });
        }
        let preceding = position.before_zxid();
        let missing = |before| Err(LogError::Missing { file: describe(), before, after: position });
        // Find the last snapshot before this transaction. If the log does not reach it, it came from a leader and covers
        // transactions that were never logged here.
        let between = self.snapshots.partition_point(|snapshot| *snapshot < position).checked_sub(1);
        let between = between.map(|number| self.snapshots[number]);
        match self.last {
            // Java may log a transaction twice, and logs an error with the previous zxid for a request that it cannot parse
            // (PrepRequestProcessor.pRequestHelper). It only warns about this, both at run time and at startup.
            Some(last) if position <= last => {
                if !record::is_refusal(payload) && !self.holds(position, payload)? {
                    return Err(LogError::Inconsistent { file: describe(), offset });
                }
            }
            Some(last) if last.precedes_zxid(position) => match between.filter(|between| *between > last) {
                Some(between) if between > self.newest => return missing(last),
                Some(between) => self.restart(self.begin(between, preceding)),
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
            last => match between {
                Some(between) if between > self.newest => return missing(last.unwrap_or(self.newest)),
                Some(between) => self.restart(self.begin(between, preceding)),
                None => self.restart(preceding),
            },
        }
        self.add(position, payload, listed, offset, end);
        Ok(())
    }

    fn add(&mut self, position: Position, payload: &[u8], listed: &FoundSegment, offset: u64, end: u64) {
        let mut index = self.index.lock().expect("index lock poisoned");
        match self.files.last_mut() {
            Some(file) if file.number == listed.number => file.last = file.last.max(position),
            _ => {
                let file = Arc::clone(&listed.file);
                index.add_file(listed.number, Arc::clone(&file));
                self.files.push(LogFile { number: listed.number, file, first: position, last: position });
            }
        }
        if self.last.is_some_and(|last| position <= last) {
            index.extend(listed.number, end);
            return;
        }
        index.append(position, listed.number, offset, end);
        self.last = Some(position);
        self.bytes += payload.len();
        self.tail.push_back(entry(position, payload));
        while self.bytes > self.tail_bytes {
            let Some(gone) = self.tail.pop_front() else { break };
            self.bytes -= gone.data.len();
            self.before = gone.position;
        }
    }

    /// Returns the base of a log that starts with the first transaction of an epoch. The preceding snapshot qualifies only if
    /// recovery uses it, because part of the log after an older snapshot may have been removed.
    fn begin(&self, snapshot: Position, preceding: Position) -> Position {
        if snapshot == self.newest { snapshot } else { preceding }
    }

    /// Discards the records read so far. The log then starts after `base`.
    fn restart(&mut self, base: Position) {
        self.files.clear();
        *self.index.lock().expect("index lock poisoned") = Index::new(base);
        self.tail.clear();
        self.bytes = 0;
        (self.base, self.before, self.last) = (base, base, None);
    }

    /// Ends the scan. A log that ends before the snapshot is obsolete, because the snapshot came from a leader.
    fn finish(&mut self) {
        if self.last.is_none_or(|last| last < self.newest) {
            self.restart(self.newest);
        }
    }

    /// Whether the log already contains this exact transaction.
    fn holds(&self, position: Position, payload: &[u8]) -> Result<bool, Fault> {
        let reader = LogReader::new(self.disk.clone(), Arc::clone(&self.index));
        let found = reader.read(position.zxid(), position.zxid(), 0)?;
        Ok(found.last().is_some_and(|found| found.position == position && record::is_same(&found.data, payload)))
    }
}

/// Makes the recovered records durable and erases everything else.
fn mend(disk: &Disk, listed: &[FoundSegment], ends: &[Option<EndOfRecords>], warnings: &mut Vec<Warning>) -> Result<(), Fault> {
    // Remove trailing files that a crash left without a record, in reverse order to avoid gaps. Keep one that follows a skipped
    // file: its name proves that the skipped file is obsolete.
    let mut count = listed.len();
    let is_empty = |index: usize| ends[index].as_ref().is_some_and(|end| end.offset <= HEAD);
    let tells = |index: usize| index > 0 && ends[index - 1].is_none();
    while count > 0 && is_empty(count - 1) && !tells(count - 1) {
        count -= 1;
        let FoundSegment { number, file, .. } = &listed[count];
        let (path, dirty) = (log_path(*number), ends[count].as_ref().map_or(0, |end| end.evidence.dirty));
        // Java cannot start with a file that ends within its first transaction.
        let aside = if dirty > HEAD { Some(set_unread_aside(disk, *number, file, dirty)?) } else { None };
        directory::remove(disk, &path)?;
        directory::sync_folder(disk)?;
        let file = disk.describe(&path);
        warnings.push(match aside {
            Some(folder) => Warning::LogSetAside { file, bytes: dirty - HEAD, folder },
            None => Warning::LogRemoved { file },
        });
    }
    let last = count.checked_sub(1).map(|last| (&listed[last], &ends[last]));
    let Some((FoundSegment { number, file, length, .. }, Some(EndOfRecords { offset, evidence }))) = last else { return Ok(()) };
    let path = log_path(*number);
    let place = mark::place(*offset);
    let at_rest = evidence.marked == *offset
        && evidence.dirty <= place + MARK as u64
        && is_blank(file, *offset, place).map_err(fault(disk, DiskOperation::Read, &path))?;
    if !at_rest {
        // The tail may be only a stale sync mark, which needs no warning.
        let begins = !is_blank(file, *offset, offset + 12).map_err(fault(disk, DiskOperation::Read, &path))?;
        if begins && evidence.dirty > offset + MARK as u64 {
            let (file, bytes) = (disk.describe(&path), evidence.dirty - offset);
            warnings.push(Warning::LogCut { file, offset: *offset, bytes });
        }
        // After a process crash or failed sync, records may exist only in the page cache, marked clean. A sync persists them only
        // if they are rewritten.
        write_again(file, evidence.marked, *offset).map_err(fault(disk, DiskOperation::Write, &path))?;
        write_zeros(file, *offset, evidence.dirty).map_err(fault(disk, DiskOperation::Write, &path))?;
    }
    file.sync().map_err(fault(disk, DiskOperation::Sync, &path))?;
    directory::sync_folder(disk)?;
    if !at_rest && place + MARK as u64 <= *length {
        file.write_at(place, &mark::encode(*number, *offset)).map_err(fault(disk, DiskOperation::Write, &path))?;
        // Sync the mark: once the next file exists, recovery relies on it to find the end of this one.
        file.sync().map_err(fault(disk, DiskOperation::Sync, &path))?;
    }
    Ok(())
}

/// Whether `from..end` is all zeros. The range is shorter than two sectors.
fn is_blank(file: &File, from: u64, place: u64) -> io::Result<bool> {
    let mut between = vec![0; (place - from) as usize];
    let count = file.read_at(from, &mut between)?;
    Ok(between[..count].iter().all(|&byte| byte == 0))
}
