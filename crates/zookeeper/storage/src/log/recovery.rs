//! Reads the log when a server starts.
//!
//! ```text
//!   1. read the files in order of the zxid in their names, the records of each until one is not whole; but not those that are older than
//!      the newest snapshot, except the last of them, for servers that lag
//!   2. ask the evidence behind that place: was a record there durable once?     yes → damage: refuse, change nothing;
//!      or pass the file over, if the newest snapshot holds all that it can hold
//!   3. see whether each transaction follows from the one before it; a gap is fine only if the newest snapshot covers it, and the
//!      history begins anew behind it
//!   4. cut the torn tail: write zeros over the rest of the last file; remove last files without a record, and set aside what stands in them
//!   5. write the records again that nothing says were durable, and sync
//! ```
//!
//! **What Java leaves.** A start of Java's begins a new file and leaves what was torn in the old one; so does ours, but for the torn
//! bytes. A learner that received a snapshot goes on in the same file, so there may be a gap within it; between two epochs only that
//! snapshot tells of it. TRUNC cuts a file where a record ends, zeros and all.
//!
//! **What is torn and what is damaged.** The format has a checksum for each record, and nothing that says that a record was once
//! durable. So this is what tells:
//!
//! - a mark behind the place ([`super::mark`]): it was durable if the mark says so;
//! - zxids: within an epoch they have no gaps, so nothing is lost before a file that continues where the last one stopped, and
//!   something is before one that does not;
//! - in a file of ours, a whole record that begins more than a batch further on ([`Options::batch_bytes`]): more is never written
//!   unsynced, so this one was durable;
//! - in a file of Java's, any whole record further on, since its batches have no bound. (Java refuses such a file, too, unless the
//!   place looks like the end.) And, as for Java, a record there that has its end and another checksum;
//! - anything at all in a file without a head, which is durable before the first record is written.
//!
//! **What cannot be told apart** from a torn tail, and is cut, with a word in the log: damage that takes the end of the last record along in
//! Java's last file, or in an earlier one if the next begins with another epoch; and in ours, damage to the last batch if power failed before
//! the mark behind it reached the disk, or before it did again after the next batch had been written over it.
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

/// Bytes read at a time: most files of a server that is often restarted are shorter.
const WINDOW: usize = 256 << 10;

/// A recovered log. All of it is durable.
pub(super) struct RecoveredLog {
    /// Those that hold what follows `base`.
    pub(super) files: Vec<LogFile>,
    pub(super) index: Arc<Mutex<Index>>,
    pub(super) base: Position,
    /// The last transaction; `base` if there is none.
    pub(super) last: Position,
    /// The entry before the first of `tail`.
    pub(super) before: Position,
    pub(super) tail: Vec<Entry>,
    /// What was passed over, removed or cut off.
    pub(super) warnings: Vec<Warning>,
}

/// A log file as it was found on disk.
struct FoundSegment {
    number: u64,
    file: Arc<File>,
    length: u64,
    author: Option<WrittenBy>,
    /// The version that its head names, if it is not ours.
    version: Option<i32>,
}

/// The end of a file's records, and what was found after it.
struct EndOfRecords {
    offset: u64,
    evidence: TailScan,
}

/// Whether there are log files at all.
pub(crate) fn any(disk: &Disk) -> Result<bool, Fault> {
    Ok(!numbers(disk)?.is_empty())
}

/// Reads the log that goes with these snapshots, of which `newest` is the newest whole one, and mends what a crash may leave behind.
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
            // The newest snapshot holds all that this file does, since the next one begins with what follows at the latest. Java does not
            // even open it (FileTxnIterator.init).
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

/// Which file is the first to be read. The newest snapshot holds all that is in those before one that begins with what follows it at the latest.
/// Nobody but a server that lags needs them, and one that lags far is sent a snapshot: so the last of them are read until they have `bytes`.
fn first_read(disk: &Disk, listed: &[FoundSegment], newest: Position, bytes: u64) -> Result<usize, Fault> {
    let mut first = listed.iter().rposition(|file| file.number <= newest.zxid() + 1).unwrap_or(0);
    // Files at the end that a crash left empty go, and then the one before them is the last.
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

/// How much of a file was ever written.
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

/// Reads a file, and looks at what stands behind its records. `later` are those after it.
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

/// The numbers of all log files, ascending, whether they count or not.
pub(super) fn numbers(disk: &Disk) -> Result<Vec<u64>, Fault> {
    let names = disk.list(FOLDER).map_err(fault(disk, DiskOperation::List, FOLDER))?;
    let mut numbers: Vec<u64> = names
        .iter()
        .filter_map(|name| directory::log_zxid(name).filter(|number| directory::path(name) == log_path(*number)))
        // Another name for a number is neither ours nor Java's.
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

/// Whether something was durable behind the place where the records of a file end.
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
        // What was there came again, in the next file.
        (Some(last), Some(next)) if next.zxid() <= last.zxid() + 1 => false,
        // The process that began the next file had marked the end of this one. A torn write may lie between the end and the mark.
        (_, Some(_)) if evidence.marked == end && evidence.record < mark::place(end) => false,
        (_, Some(_)) => evidence.record > 0,
        // In a file of ours the head is durable before the first record is written. Java refuses such a file of its own, too.
        (_, None) if file.author.is_none() => evidence.dirty > 0,
        (_, None) => evidence.record >= far && evidence.record > 0,
    }
}

/// Scans the log record by record.
struct LogScanner<'a> {
    disk: &'a Disk,
    /// Those that there are, whole or not, ascending.
    snapshots: &'a [Position],
    /// The newest whole one.
    newest: Position,
    files: Vec<LogFile>,
    index: Arc<Mutex<Index>>,
    base: Position,
    last: Option<Position>,
    before: Position,
    tail: VecDeque<Entry>,
    /// Bytes that `tail` may hold, and holds.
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

    /// Reads the records of a file until one is not whole: where that is.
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
        // The last snapshot before this transaction: where the log does not hold it, it came from a leader, and what it held never
        // was in this log.
        let between = self.snapshots.partition_point(|snapshot| *snapshot < position).checked_sub(1);
        let between = between.map(|number| self.snapshots[number]);
        match self.last {
            // Java may log a transaction twice, and it logs an error under the zxid of the last one for a request that it could not read
            // (PrepRequestProcessor.pRequestHelper). It warns and goes on, and so does a start of it.
            Some(last) if position <= last => {
                if !record::is_refusal(payload) && !self.holds(position, payload)? {
                    return Err(LogError::Inconsistent { file: describe(), offset });
                }
            }
            Some(last) if last.precedes_zxid(position) => match between.filter(|between| *between > last) {
                Some(between) if between > self.newest => return missing(last),
                Some(between) => self.restart(self.begin(between, preceding)),
                // Of what is before the oldest snapshot nothing tells whether it is without gaps.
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
        let mut index = self.index.lock().expect("the index is sound");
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

    /// What a history begins after whose first transaction is the first of an epoch: a snapshot before it only if that is what this
    /// start is built on. Of others nobody knows whether all of the log that followed them is still there.
    fn begin(&self, snapshot: Position, preceding: Position) -> Position {
        if snapshot == self.newest { snapshot } else { preceding }
    }

    /// What was read so far does not count: the history begins after `base`.
    fn restart(&mut self, base: Position) {
        self.files.clear();
        *self.index.lock().expect("the index is sound") = Index::new(base);
        self.tail.clear();
        self.bytes = 0;
        (self.base, self.before, self.last) = (base, base, None);
    }

    /// The log ends here. If it does not reach the snapshot, which came from a leader then, it counts for nothing.
    fn finish(&mut self) {
        if self.last.is_none_or(|last| last < self.newest) {
            self.restart(self.newest);
        }
    }

    /// Whether the log holds this very transaction.
    fn holds(&self, position: Position, payload: &[u8]) -> Result<bool, Fault> {
        let reader = LogReader::new(self.disk.clone(), Arc::clone(&self.index));
        let found = reader.read(position.zxid(), position.zxid(), 0)?;
        Ok(found.last().is_some_and(|found| found.position == position && record::is_same(&found.data, payload)))
    }
}

/// Makes what was read durable, and makes sure that nothing else can ever be read.
fn mend(disk: &Disk, listed: &[FoundSegment], ends: &[Option<EndOfRecords>], warnings: &mut Vec<Warning>) -> Result<(), Fault> {
    // What a crash left of a file that was about to begin. From the last to the first: never is there a file behind a gap.
    // But one behind a file that was passed over stays: it tells that nobody needs that.
    let mut count = listed.len();
    let is_empty = |index: usize| ends[index].as_ref().is_some_and(|end| end.offset <= HEAD);
    let tells = |index: usize| index > 0 && ends[index - 1].is_none();
    while count > 0 && is_empty(count - 1) && !tells(count - 1) {
        count -= 1;
        let FoundSegment { number, file, .. } = &listed[count];
        let (path, dirty) = (log_path(*number), ends[count].as_ref().map_or(0, |end| end.evidence.dirty));
        // Java would not start on a file that ends within its first transaction.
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
        // The mark of an earlier end may stand there, too, and is no transaction.
        let begins = !is_blank(file, *offset, offset + 12).map_err(fault(disk, DiskOperation::Read, &path))?;
        if begins && evidence.dirty > offset + MARK as u64 {
            let (file, bytes) = (disk.describe(&path), evidence.dirty - offset);
            warnings.push(Warning::LogCut { file, offset: *offset, bytes });
        }
        // A process that died, or was told of a failed sync, may have left records in the page cache only, marked clean: only
        // writing them again makes the next sync take them along.
        write_again(file, evidence.marked, *offset).map_err(fault(disk, DiskOperation::Write, &path))?;
        write_zeros(file, *offset, evidence.dirty).map_err(fault(disk, DiskOperation::Write, &path))?;
    }
    file.sync().map_err(fault(disk, DiskOperation::Sync, &path))?;
    directory::sync_folder(disk)?;
    if !at_rest && place + MARK as u64 <= *length {
        file.write_at(place, &mark::encode(*number, *offset)).map_err(fault(disk, DiskOperation::Write, &path))?;
        // The next file may begin at once, and then this is what tells where the records of this one end.
        file.sync().map_err(fault(disk, DiskOperation::Sync, &path))?;
    }
    Ok(())
}

/// Whether there are only zeros between the last record and the place of its mark, which is less than two sectors away.
fn is_blank(file: &File, from: u64, place: u64) -> io::Result<bool> {
    let mut between = vec![0; (place - from) as usize];
    let count = file.read_at(from, &mut between)?;
    Ok(between[..count].iter().all(|&byte| byte == 0))
}
