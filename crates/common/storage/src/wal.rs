//! The log: promises and entries, in the order in which they were made.
//!
//! ```text
//!   log/0000000000000007.log         log/0000000000000008.log
//!   ┌────────┬────────┬────────┬──   ┌────────┬────────┬────────┬────────┬──────┬───────────┐
//!   │ header │ record │ record │ …   │ header │ record │ record │ zeros  │ mark │ zeros …   │
//!   └────────┴────────┴────────┴──   └────────┴────────┴────────┴────────┴──────┴───────────┘
//!   0        512                                                ▲        ▲
//!                                            the next record's place     the next sector
//! ```
//!
//! A segment ([`header`]) holds records ([`record`]) and grows by zeros written ahead, so that most syncs have no metadata to
//! write. Records only ever follow each other: a truncation is a record like any other, and what it cuts off stays where it is until
//! its segment goes. Nothing that was durable is written over.
//!
//! Each record says which records were durable when it was written. So a start can tell a tail that was torn, which it cuts, from
//! damage, which it refuses ([`recovery`], [`evidence`]). Several [`Persist`]s given to [`Log::write`] together become one write, and
//! one [`Log::sync`] makes all that was written before it durable.

mod compaction;
mod evidence;
mod header;
mod history;
mod index;
mod reader;
mod record;
mod recovery;
mod relocation;
mod schedule;
mod segment;

pub use compaction::DurablePosition;
pub use reader::LogReader;
pub use recovery::RecoveryError;
pub use relocation::remove_segments;
pub use schedule::{LogSchedule, LogStep};

use crate::disk::{Disk, Lock, fault};
use crate::error::{DiskOperation, Fault};
use crate::identity::Identity;
use bytes::BufMut;
use consensus::{Append, Entry, EntrySink, GatherBuffer, Persist, Position, Promise};
use header::{HEADER, Header, SECTOR};
use history::EpochHistory;
use index::Index;
use record::{ChecksumSeed, RECORD_HEADER, RecordContext, encode, encode_mark, entry_bytes};
use recovery::recover;
use segment::{FOLDER, Segment};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};

/// Room kept behind the last record for a mark.
const MARK_ROOM: u64 = 2 * SECTOR as u64;

/// Zeros are written in pieces of this size. Linux may cache all of one write as one folio, and then looks at each of its blocks in
/// every later write and sync.
static ZEROS: [u8; 32 << 10] = [0; _];

/// A buffer that grew above this for one batch is not kept.
const BUFFER_KEPT: usize = 4 << 20;

/// The layout settings of the log. They may differ at each start.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogOptions {
    /// A record that would make a segment larger than this goes into the next one. 64 MiB.
    pub segment_bytes: u64,
    /// A segment grows by this many bytes of zeros at a time, so that most syncs have no metadata to write. 512 KiB.
    pub step_bytes: u64,
    /// An append of more bytes than this is split into several records, of which a crash may leave the first ones. 256 KiB.
    pub record_bytes: usize,
}

impl Default for LogOptions {
    fn default() -> LogOptions {
        LogOptions { segment_bytes: 64 << 20, step_bytes: 512 << 10, record_bytes: 256 << 10 }
    }
}

/// The state recovered from the log. All of it is synced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredLogMetadata {
    /// Whose log it is.
    pub identity: Identity,
    /// The last promise.
    pub promise: Promise,
    /// What the log begins after.
    pub base: Position,
    /// The terms of the entries after `base`: (first index of the run, its term), ascending.
    pub terms: Vec<(u64, u64)>,
    /// Index of the last entry; `base.index` if there is none.
    pub last: u64,
}

/// The log of a member: made for one thread that writes and syncs, by turns.
///
/// Entries are numbered without gaps (Raft's indexes). After any failure, every later call fails: nobody knows what the disk holds
/// then but a new start.
pub struct Log {
    disk: Disk,
    options: LogOptions,
    identity: Identity,
    segments: Vec<Segment>,
    /// Numbers of the segments before those that were cut off and are still to be removed, in order.
    cut_off: VecDeque<u64>,
    history: EpochHistory,
    promise: Promise,
    index: Arc<Mutex<Index>>,
    pending: PendingRecords,
    /// The last segment's length.
    allocated: u64,
    /// The next record's number.
    next: u64,
    /// Number of the last record known to be durable.
    synced: u64,
    /// Segments that were written to since the last sync.
    dirty: Vec<u64>,
    /// Whether a segment was created since the last sync.
    created: bool,
    failed: bool,
    /// Keeps other processes out of a folder in which nothing but the log is.
    _lock: Option<Lock>,
}

/// Records that are not written to the last segment yet.
struct PendingRecords {
    /// Where the bytes go.
    offset: u64,
    bytes: GatherBuffer,
    /// (Offset, after, count) of each append among them.
    appends: Vec<(u64, u64, u64)>,
}

impl PendingRecords {
    fn end(&self) -> u64 {
        self.offset + self.bytes.written() as u64
    }
}

impl Log {
    /// Makes a log that begins after `base`, in a folder without one. Durable when it returns.
    pub fn create(disk: &Disk, options: LogOptions, identity: Identity, base: Position, promise: Promise) -> Result<Log, Fault> {
        disk.create_dir(FOLDER).map_err(fault(disk, DiskOperation::Create, FOLDER))?;
        disk.sync_dir("").map_err(fault(disk, DiskOperation::Sync, ""))?;
        let mut log = Log {
            disk: disk.clone(),
            options,
            identity,
            segments: Vec::new(),
            cut_off: VecDeque::new(),
            history: EpochHistory::after(base),
            promise,
            index: Arc::new(Mutex::new(Index::after(base.index))),
            pending: PendingRecords { offset: 0, bytes: GatherBuffer::default(), appends: Vec::new() },
            allocated: 0,
            next: 1,
            synced: 0,
            dirty: Vec::new(),
            created: false,
            failed: false,
            _lock: None,
        };
        log.begin_segment(true)?;
        log.flush()?;
        log.sync()?;
        Ok(log)
    }

    /// Opens the log, and cuts off a tail that a crash tore.
    pub fn open(disk: &Disk, options: LogOptions, identity: Identity) -> Result<Log, RecoveryError> {
        let found = recover(disk, identity)?;
        let mut log = Log {
            disk: disk.clone(),
            options,
            identity,
            segments: found.segments,
            cut_off: VecDeque::new(),
            history: found.history,
            promise: found.promise,
            index: Arc::new(Mutex::new(found.index)),
            pending: PendingRecords { offset: found.tail, bytes: GatherBuffer::default(), appends: Vec::new() },
            allocated: found.allocated,
            next: found.next,
            synced: found.next - 1,
            dirty: Vec::new(),
            created: false,
            failed: false,
            _lock: None,
        };
        log.write_mark()?;
        Ok(log)
    }

    /// Writes these, in order. They are durable when the next [`Log::sync`] returns.
    pub fn write(&mut self, batch: &[Persist]) -> Result<(), Fault> {
        self.unless_failed(|log| {
            for persist in batch {
                log.add(persist)?;
            }
            log.flush()
        })
    }

    /// Makes everything written so far durable.
    pub fn sync(&mut self) -> Result<(), Fault> {
        self.unless_failed(|log| {
            if log.dirty.is_empty() && !log.created {
                return Ok(());
            }
            // In order, so that a crash in between leaves a prefix.
            for number in std::mem::take(&mut log.dirty) {
                log.segment(number).file.sync().map_err(log.fault_in(DiskOperation::Sync, number))?;
            }
            if std::mem::take(&mut log.created) {
                log.disk.sync_dir(FOLDER).map_err(fault(&log.disk, DiskOperation::Sync, FOLDER))?;
            }
            log.synced = log.next - 1;
            log.write_mark()
        })
    }

    /// Installs a peer's snapshot that ends at `position`: syncs the WAL, calls `publish`, which must make the snapshot durable, and
    /// resets the WAL to `position`. The hard state is kept unless the snapshot has a later epoch.
    ///
    /// After a crash between the last two steps, recovery must call [`Log::reset_to`].
    pub fn install_snapshot<T>(&mut self, position: Position, publish: impl FnOnce() -> Result<T, Fault>) -> Result<T, Fault> {
        // What was promised comes first: a start that completes this must not find an older promise.
        self.sync()?;
        self.unless_failed(|log| {
            let published = publish()?;
            log.begin_anew(position)?;
            Ok(published)
        })
    }

    /// Discards all entries and continues after `covered`, which must be durable outside the WAL.
    pub fn reset_to(&mut self, covered: Position) -> Result<(), Fault> {
        self.unless_failed(|log| log.begin_anew(covered))
    }

    /// Syncs, and makes the mark behind the last records durable, too: for an orderly end.
    pub fn close(mut self) -> Result<(), Fault> {
        self.sync()?;
        self.unless_failed(|log| {
            let Segment { number, file, .. } = log.last_segment();
            file.sync().map_err(fault(&log.disk, DiskOperation::Sync, &segment::path(*number)))
        })
    }

    /// What the log says, synced or not: right after [`Log::open`], what was found.
    pub fn contents(&self) -> RecoveredLogMetadata {
        RecoveredLogMetadata {
            identity: self.identity,
            promise: self.promise,
            base: self.history.base(),
            terms: self.history.runs().to_vec(),
            last: self.history.last().index,
        }
    }

    /// Whose log it is.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// What was last promised, synced or not.
    pub fn promise(&self) -> Promise {
        self.promise
    }

    /// What the log begins after.
    pub fn base(&self) -> Position {
        self.history.base()
    }

    /// The last entry written, synced or not; the base if there is none.
    pub fn last(&self) -> Position {
        self.history.last()
    }

    /// Whether the log holds this very entry, or begins after it.
    pub fn holds(&self, position: Position) -> bool {
        self.history.holds(position)
    }

    /// A reader of entries, for any thread.
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.disk.clone(), self.identity, Arc::clone(&self.index))
    }

    fn unless_failed<T>(&mut self, work: impl FnOnce(&mut Log) -> Result<T, Fault>) -> Result<T, Fault> {
        if self.failed {
            let source = io::Error::other("an earlier write or sync of it failed");
            return Err(fault(&self.disk, DiskOperation::Continue, FOLDER)(source));
        }
        let result = work(self);
        self.failed = result.is_err();
        result
    }

    /// Makes records of what is to be persisted.
    fn add(&mut self, persist: &Persist) -> Result<(), Fault> {
        let Some(Append { after, entries }) = &persist.append else {
            return match &persist.promise {
                Some(promise) => self.add_record(Some(promise), None),
                None => Ok(()),
            };
        };
        assert!(self.history.holds(*after), "the log ends {} and does not hold {after}", self.history.last());
        let (mut promise, mut after, mut rest) = (persist.promise.as_ref(), *after, &entries[..]);
        loop {
            let (part, later) = rest.split_at(self.fitting(rest));
            self.add_record(promise.take(), Some((after, part)))?;
            let (Some(last), false) = (part.last(), later.is_empty()) else {
                return Ok(());
            };
            (after, rest) = (last.position, later);
        }
    }

    /// How many of these entries one record takes: as many as its bytes allow, but at least one.
    fn fitting(&self, entries: &[Entry]) -> usize {
        let mut bytes = 0;
        let fits = entries.iter().take_while(|entry| {
            bytes += entry_bytes(entry);
            bytes <= self.options.record_bytes
        });
        fits.count().max(1).min(entries.len())
    }

    fn add_record(&mut self, promise: Option<&Promise>, append: Option<(Position, &[Entry])>) -> Result<(), Fault> {
        let entries = append.map_or(&[][..], |append| append.1);
        let at_most = 2 * RECORD_HEADER + 64 + entries.iter().map(entry_bytes).sum::<usize>();
        if self.pending.end() > HEADER && self.pending.end() + at_most as u64 > self.options.segment_bytes {
            self.flush()?;
            self.begin_segment(false)?;
        }
        let offset = self.pending.end();
        let seed = ChecksumSeed::of(self.identity, self.last_segment().number);
        let place = RecordContext { seed, offset, number: self.next, synced: self.synced };
        encode(&mut self.pending.bytes, place, promise, append);
        self.next += 1;
        if let Some(promise) = promise {
            self.promise = *promise;
        }
        if let Some((after, entries)) = append {
            self.history.truncate(after);
            for segment in &mut self.segments {
                if segment.base.index > after.index {
                    segment.base = after;
                }
            }
            for entry in entries {
                self.history.push(entry.position);
            }
            self.pending.appends.push((offset, after.index, entries.len() as u64));
        }
        Ok(())
    }

    /// Creates the next segment; its header waits with the records.
    fn begin_segment(&mut self, fresh: bool) -> Result<(), Fault> {
        debug_assert_eq!(self.pending.bytes.written(), 0, "the last segment has all its records");
        let number = self.segments.last().map_or(1, |last| last.number + 1);
        let path = segment::path(number);
        let file = Arc::new(self.disk.create(&path).map_err(fault(&self.disk, DiskOperation::Create, &path))?);
        let base = self.history.last();
        self.index.lock().expect("the index is sound").add_segment(number, Arc::clone(&file));
        self.segments.push(Segment { number, base, file });
        self.created = true;
        self.allocated = 0;
        self.pending.offset = 0;
        let (identity, promise) = (self.identity, self.promise);
        Header { identity, segment: number, first: self.next, synced: self.synced, base, promise, fresh }
            .encode(self.pending.bytes.own());
        Ok(())
    }

    /// Writes the records that wait, all at once, and lets readers see them.
    fn flush(&mut self) -> Result<(), Fault> {
        if self.pending.bytes.written() == 0 {
            return Ok(());
        }
        let (from, end) = (self.pending.offset, self.pending.end());
        // The first zeros, up to here, go in the same write as the records.
        let mut zeroed = self.allocated;
        if end + MARK_ROOM > self.allocated {
            self.allocated = (end + MARK_ROOM).next_multiple_of(self.options.step_bytes);
            zeroed = (end + MARK_ROOM).next_multiple_of(ZEROS.len() as u64).min(self.allocated);
            self.pending.bytes.own().put_bytes(0, (zeroed - end) as usize);
        }
        let Segment { number, file, .. } = self.last_segment();
        let number = *number;
        let slices: Vec<&[u8]> = self.pending.bytes.slices(0).collect();
        file.write_vectored_at(from, &slices).map_err(self.fault_in(DiskOperation::Write, number))?;
        for offset in (zeroed..self.allocated).step_by(ZEROS.len()) {
            let zeros = &ZEROS[..ZEROS.len().min((self.allocated - offset) as usize)];
            file.write_at(offset, zeros).map_err(self.fault_in(DiskOperation::Write, number))?;
        }
        if self.dirty.last() != Some(&number) {
            self.dirty.push(number);
        }
        let mut index = self.index.lock().expect("the index is sound");
        for (offset, after, count) in self.pending.appends.drain(..) {
            index.append(number, offset, after, count);
        }
        self.pending.offset = end;
        self.pending.bytes.clear(BUFFER_KEPT);
        Ok(())
    }

    /// Says in the next sector that everything before it is durable. Is not synced: it costs nothing, and saves the last records
    /// from being taken for a torn tail if they rot.
    fn write_mark(&mut self) -> Result<(), Fault> {
        let Segment { number, file, .. } = self.last_segment();
        let offset = self.pending.offset.next_multiple_of(SECTOR as u64);
        if offset + RECORD_HEADER as u64 > self.allocated {
            return Ok(());
        }
        let seed = ChecksumSeed::of(self.identity, *number);
        let mark = encode_mark(RecordContext { seed, offset, number: self.next, synced: self.synced });
        file.write_at(offset, &mark).map_err(self.fault_in(DiskOperation::Write, *number))
    }

    fn begin_anew(&mut self, base: Position) -> Result<(), Fault> {
        self.history = EpochHistory::after(base);
        if self.promise.epoch < base.epoch {
            // A vote in that epoch would have been durable before it was given, so none was.
            self.promise = Promise { epoch: base.epoch, vote: None, ..self.promise };
        }
        self.promise.committed = self.promise.committed.max(base.index);
        // All records so far are void: the new segment's header says so, and says what was promised.
        self.synced = self.next - 1;
        self.dirty.clear();
        self.index.lock().expect("the index is sound").reset(base.index);
        self.begin_segment(true)?;
        self.flush()?;
        self.sync()?;
        let last = self.segments.len() - 1;
        for number in self.cut_off.drain(..).chain(self.segments.drain(..last).map(|gone| gone.number)) {
            let path = segment::path(number);
            self.disk.remove(&path).map_err(fault(&self.disk, DiskOperation::Remove, &path))?;
        }
        self.disk.sync_dir(FOLDER).map_err(fault(&self.disk, DiskOperation::Sync, FOLDER))
    }

    /// Names the segment only if something goes wrong with it: every write comes here.
    fn fault_in(&self, action: DiskOperation, number: u64) -> impl FnOnce(std::io::Error) -> Fault {
        move |error| fault(&self.disk, action, &segment::path(number))(error)
    }

    fn last_segment(&self) -> &Segment {
        self.segments.last().expect("a log has a segment")
    }

    fn segment(&self, number: u64) -> &Segment {
        let first = self.segments[0].number;
        &self.segments[(number - first) as usize]
    }
}
