//! The write-ahead log: hard state updates and entries, in write order.
//!
//! ```text
//!   log/0000000000000007.log         log/0000000000000008.log
//!   ┌────────┬────────┬────────┬──   ┌────────┬────────┬────────┬────────┬──────┬───────────┐
//!   │ header │ record │ record │ …   │ header │ record │ record │ zeros  │ mark │ zeros …   │
//!   └────────┴────────┴────────┴──   └────────┴────────┴────────┴────────┴──────┴───────────┘
//!   0        512                                                ▲        ▲
//!                                                     next record        next sector
//! ```
//!
//! A segment ([`header`]) contains records ([`record`]) and ends with zeros ([`ZeroFill`]). The log
//! is append-only: a truncation is an ordinary record, and truncated entries stay on disk until
//! their segment is removed. Durable records are never overwritten.
//!
//! Each record stores the number of the last record that was durable when it was written. Recovery
//! uses this to distinguish a torn tail, which it truncates, from corruption, which is an error
//! ([`recovery`], [`tail_scan`]). [`Log::write`] coalesces a batch of [`Persist`]s into one write,
//! and [`Log::sync`] makes all earlier writes durable.
//!
//! A [`summary`] repeats the hard state and the end of the log, so that a corrupt log can be
//! replaced safely ([`rebuild`]).

mod compaction;
mod header;
mod history;
mod index;
mod reader;
mod rebuild;
mod record;
mod recovery;
mod relocation;
mod remains;
mod schedule;
mod scrub;
mod segment;
mod summary;
mod survey;
mod tail_scan;

pub use compaction::DurablePosition;
pub use reader::LogReader;
pub use rebuild::LogRepair;
pub use recovery::RecoveryError;
pub use relocation::remove_segments;
pub use schedule::{LogSchedule, LogStep};
pub use scrub::LogScrub;
pub use summary::LOG_SUMMARY;
pub use survey::LogSurvey;

use crate::disk::{Disk, Lock, disk_error};
use crate::error::{DiskError, DiskOperation};
use crate::identity::Identity;
use crate::zero_fill::ZeroFill;
use bytes::BufMut;
use consensus::{Append, Entry, EntrySink, GatherBuffer, HardState, Persist, Position};
use header::{HEADER_BYTES, Header, SECTOR};
use history::EpochHistory;
use index::Index;
use record::{ChecksumSeed, RECORD_HEADER, RecordContext, encode, encode_mark, entry_bytes};
use recovery::recover;
use segment::{DIR, Segment};
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex};
use summary::{StoredSummary, Summary, SummaryFile};

/// Space reserved after the last record for a sync mark.
const MARK_RESERVE_BYTES: u64 = 2 * SECTOR as u64;

/// Maximum write buffer capacity retained between batches.
const BUFFER_RETAINED_BYTES_MAX: usize = 4 << 20;

/// WAL layout settings. They may change between restarts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogOptions {
    /// Segment size at which the log rolls over. Default: 64 MiB.
    pub segment_bytes: u64,
    /// The step in which a segment is filled with zeros while syncs are small. Default: 32 KiB.
    pub preallocate_bytes: u64,
    /// Size above which an append is split into several records. A crash may preserve only a prefix
    /// of them. Default: 256 KiB.
    pub record_bytes: usize,
}

impl Default for LogOptions {
    fn default() -> LogOptions {
        LogOptions {
            segment_bytes: 64 << 20,
            preallocate_bytes: ZeroFill::DEFAULT_STEP_BYTES,
            record_bytes: 256 << 10,
        }
    }
}

/// The state recovered from the log. All of it is synced.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredLogMetadata {
    /// The member that owns the log.
    pub identity: Identity,
    /// The latest hard state.
    pub hard_state: HardState,
    /// The position preceding the first entry.
    pub base: Position,
    /// The terms of the entries after `base`: (first index of the run, its term), ascending.
    pub terms: Vec<(u64, u64)>,
    /// Index of the last entry; `base.index` if there is none.
    pub last: u64,
    /// See [`Log::lost`].
    pub lost: Option<Position>,
}

/// A member's WAL. A single thread alternates between writing and syncing it.
///
/// Entry indexes are contiguous, as in Raft. After any failure all later calls fail, because the
/// on-disk state is unknown until recovery runs.
pub struct Log {
    disk: Disk,
    options: LogOptions,
    identity: Identity,
    segments: Vec<Segment>,
    /// Numbers of the compacted segments awaiting removal, in ascending order.
    pending_removal: VecDeque<u64>,
    history: EpochHistory,
    hard_state: HardState,
    index: Arc<Mutex<Index>>,
    pending: PendingRecords,
    /// The last segment's length.
    allocated: u64,
    zero_fill: ZeroFill,
    /// The next record's number.
    next_record: u64,
    /// Number of the last record known to be durable.
    synced: u64,
    /// Segments that were written to since the last sync.
    dirty: Vec<u64>,
    /// Whether a segment was created since the last sync.
    created: bool,
    failed: bool,
    lost: Option<Position>,
    /// `None` until the first sync if there was no valid summary: the caller may yet find that the
    /// log has lost its end.
    summary: Option<SummaryFile>,
    /// The lock on a separate WAL directory.
    _lock: Option<Lock>,
}

/// Records that are not written to the last segment yet.
struct PendingRecords {
    /// Segment offset at which `bytes` will be written.
    offset: u64,
    bytes: GatherBuffer,
    /// `(offset, after, count)` of each buffered append.
    appends: Vec<(u64, u64, u64)>,
}

impl PendingRecords {
    fn end(&self) -> u64 {
        self.offset + self.bytes.written() as u64
    }
}

impl Log {
    /// Durably creates a log that starts after `base`. The directory must not contain a log.
    pub fn create(
        disk: &Disk,
        options: LogOptions,
        identity: Identity,
        base: Position,
        hard_state: HardState,
    ) -> Result<Log, DiskError> {
        disk.create_dir(DIR).map_err(disk_error(disk, DiskOperation::Create, DIR))?;
        disk.sync_dir("").map_err(disk_error(disk, DiskOperation::Sync, ""))?;
        let mut log = Log {
            disk: disk.clone(),
            options,
            identity,
            segments: Vec::new(),
            pending_removal: VecDeque::new(),
            history: EpochHistory::after(base),
            hard_state,
            index: Arc::new(Mutex::new(Index::after(base.index))),
            pending: PendingRecords {
                offset: 0,
                bytes: GatherBuffer::default(),
                appends: Vec::new(),
            },
            allocated: 0,
            zero_fill: ZeroFill::new(options.preallocate_bytes),
            next_record: 1,
            synced: 0,
            dirty: Vec::new(),
            created: false,
            failed: false,
            lost: None,
            summary: None,
            _lock: None,
        };
        log.begin_segment(true)?;
        log.flush()?;
        log.sync()?;
        Ok(log)
    }

    /// Opens the log and truncates any torn tail.
    pub fn open(
        disk: &Disk,
        options: LogOptions,
        identity: Identity,
    ) -> Result<Log, RecoveryError> {
        let stored = StoredSummary::read(disk, identity)?.valid();
        let recovered = recover(disk, identity, stored)?;
        let mut log = Log {
            disk: disk.clone(),
            options,
            identity,
            segments: recovered.segments,
            pending_removal: VecDeque::new(),
            history: recovered.history,
            hard_state: recovered.hard_state,
            index: Arc::new(Mutex::new(recovered.index)),
            pending: PendingRecords {
                offset: recovered.tail,
                bytes: GatherBuffer::default(),
                appends: Vec::new(),
            },
            allocated: recovered.allocated,
            zero_fill: ZeroFill::new(options.preallocate_bytes),
            next_record: recovered.next,
            synced: recovered.next - 1,
            dirty: Vec::new(),
            created: false,
            failed: false,
            lost: recovered.lost,
            summary: None,
            _lock: None,
        };
        log.clear_reached_bound()?;
        if let Some(stored) = stored {
            // Recovery may have kept a vote that the summary lacks.
            log.summary = Some(SummaryFile::open(disk, identity, log.summarize(stored.is_closed))?);
        }
        log.write_mark()?;
        Ok(log)
    }

    /// Writes `batch` in order. It is durable once the next [`Log::sync`] returns.
    pub fn write(&mut self, batch: &[Persist]) -> Result<(), DiskError> {
        self.unless_failed(|log| {
            if log.summary.as_ref().is_some_and(SummaryFile::is_closed) {
                log.write_summary(false)?;
            }
            for persist in batch {
                log.add(persist)?;
            }
            log.flush()
        })
    }

    /// Makes everything written so far durable.
    pub fn sync(&mut self) -> Result<(), DiskError> {
        self.unless_failed(|log| {
            // A record that is still in the buffer would count as durable.
            assert_eq!(log.pending.bytes.written(), 0, "records must be flushed before a sync");

            if log.dirty.is_empty() && !log.created {
                return Ok(());
            }

            // Sync in order, so that a crash leaves a prefix.
            for number in std::mem::take(&mut log.dirty) {
                log.segment(number)
                    .file
                    .sync()
                    .map_err(log.segment_error(DiskOperation::Sync, number))?;
            }
            if std::mem::take(&mut log.created) {
                log.disk.sync_dir(DIR).map_err(disk_error(&log.disk, DiskOperation::Sync, DIR))?;
            }

            // Recovery takes the summary and the mark as proof of durability, so they follow the
            // sync.
            log.synced = log.next_record - 1;
            log.zero_fill.record_sync();
            log.clear_reached_bound()?;
            log.write_summary(false)?;
            log.write_mark()
        })
    }

    /// Installs a peer's snapshot that ends at `position`: syncs the WAL, calls `publish`, which
    /// must make the snapshot durable, and resets the WAL to `position`. The hard state is kept
    /// unless the snapshot has a later epoch.
    ///
    /// After a crash between the last two steps, recovery must call [`Log::reset_to`].
    pub fn install_snapshot<T>(
        &mut self,
        position: Position,
        publish: impl FnOnce() -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        // Sync first: if recovery has to complete the installation, it must not see a stale hard
        // state.
        self.sync()?;
        self.unless_failed(|log| {
            let published = publish()?;
            log.reset(position)?;
            Ok(published)
        })
    }

    /// Discards all entries and continues after `covered`, which must be durable outside the WAL.
    pub fn reset_to(&mut self, covered: Position) -> Result<(), DiskError> {
        self.unless_failed(|log| log.reset(covered))
    }

    /// Closes the log cleanly: syncs all records and then the summary and the final sync mark.
    pub fn close(mut self) -> Result<(), DiskError> {
        self.sync()?;
        self.unless_failed(|log| {
            log.write_summary(true)?;
            let Segment { number, file, .. } = log.last_segment();
            file.sync().map_err(disk_error(&log.disk, DiskOperation::Sync, &segment::path(*number)))
        })
    }

    /// Returns the current metadata, including unsynced writes. Directly after [`Log::open`], this
    /// is the recovered state.
    pub fn metadata(&self) -> RecoveredLogMetadata {
        RecoveredLogMetadata {
            identity: self.identity,
            hard_state: self.hard_state,
            base: self.history.base(),
            terms: self.history.runs().to_vec(),
            last: self.history.last().index,
            lost: self.lost,
        }
    }

    /// The member that owns the log.
    pub fn identity(&self) -> Identity {
        self.identity
    }

    /// The latest hard state, which may not be synced yet.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The position preceding the first entry.
    pub fn base(&self) -> Position {
        self.history.base()
    }

    /// The last entry written, synced or not; the base if there is none.
    pub fn last(&self) -> Position {
        self.history.last()
    }

    /// Whether `position` is an entry in the log or its base.
    pub fn contains(&self, position: Position) -> bool {
        self.history.contains(position)
    }

    /// Returns a reader that can be used from any thread.
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.disk.clone(), self.identity, Arc::clone(&self.index))
    }

    fn unless_failed<T>(
        &mut self,
        work: impl FnOnce(&mut Log) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        if self.failed {
            let source = io::Error::other("an earlier write or sync failed");
            return Err(disk_error(&self.disk, DiskOperation::Continue, DIR)(source));
        }
        let result = work(self);
        self.failed = result.is_err();
        result
    }

    /// Encodes `persist` into pending records.
    fn add(&mut self, persist: &Persist) -> Result<(), DiskError> {
        let Some(Append { after, entries }) = &persist.append else {
            return match &persist.hard_state {
                Some(hard_state) => self.add_record(Some(hard_state), None),
                None => Ok(()),
            };
        };
        assert!(
            self.history.contains(*after),
            "log ends at {} and does not contain {after}",
            self.history.last()
        );

        // The hard state goes into the first record, so a crash keeps no entry without its term. An
        // append without entries still needs a record, because it may truncate.
        let mut hard_state = persist.hard_state.as_ref();
        let mut after = *after;
        let mut rest = &entries[..];
        loop {
            let (chunk, remaining) = rest.split_at(self.entries_per_record(rest));
            self.add_record(hard_state.take(), Some((after, chunk)))?;
            let (Some(last), false) = (chunk.last(), remaining.is_empty()) else {
                return Ok(());
            };
            after = last.position;
            rest = remaining;
        }
    }

    /// Returns the number of leading `entries` that fit in one record. The first entry always fits.
    fn entries_per_record(&self, entries: &[Entry]) -> usize {
        let mut bytes = 0;
        let fits = entries.iter().take_while(|entry| {
            bytes += entry_bytes(entry);
            bytes <= self.options.record_bytes
        });
        fits.count().max(1).min(entries.len())
    }

    fn add_record(
        &mut self,
        hard_state: Option<&HardState>,
        append: Option<(Position, &[Entry])>,
    ) -> Result<(), DiskError> {
        // An empty segment takes a record of any size, since the next one would have no more room.
        let entries = append.map_or(&[][..], |append| append.1);
        let size_max = 2 * RECORD_HEADER + 64 + entries.iter().map(entry_bytes).sum::<usize>();
        if self.pending.end() > HEADER_BYTES
            && self.pending.end() + size_max as u64 > self.options.segment_bytes
        {
            self.flush()?;
            self.begin_segment(false)?;
        }

        let offset = self.pending.end();
        let seed = ChecksumSeed::of(self.identity, self.last_segment().number);
        let context = RecordContext { seed, offset, number: self.next_record, synced: self.synced };
        encode(&mut self.pending.bytes, context, hard_state, append);
        self.next_record += 1;

        // Recovery must arrive at the same state when it replays the record.
        if let Some(hard_state) = hard_state {
            self.hard_state = *hard_state;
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

    /// Creates the next segment and buffers its header with the pending records.
    fn begin_segment(&mut self, is_reset: bool) -> Result<(), DiskError> {
        // A record's checksum is valid only in the segment for which it was encoded.
        assert_eq!(self.pending.bytes.written(), 0, "records must be flushed before rolling over");

        let number = self.segments.last().map_or(1, |last| last.number + 1);
        let path = segment::path(number);
        let file = Arc::new(self.disk.create(&path).map_err(disk_error(
            &self.disk,
            DiskOperation::Create,
            &path,
        ))?);

        let base = self.history.last();
        self.index.lock().expect("index lock poisoned").add_segment(number, Arc::clone(&file));
        self.segments.push(Segment { number, base, file });
        self.created = true;
        self.allocated = 0;
        self.pending.offset = 0;

        // The header repeats the state so far, so that compaction can remove the earlier segments.
        let identity = self.identity;
        let hard_state = self.hard_state;
        Header {
            identity,
            segment: number,
            first: self.next_record,
            synced: self.synced,
            base,
            hard_state,
            is_reset,
            lost: self.lost,
        }
        .encode(self.pending.bytes.owned_mut());
        Ok(())
    }

    /// Writes all pending records in one call and makes them visible to readers.
    fn flush(&mut self) -> Result<(), DiskError> {
        if self.pending.bytes.written() == 0 {
            return Ok(());
        }

        // The zeros share the write of the records, and leave room for the next sync mark.
        let from = self.pending.offset;
        let end = self.pending.end();
        self.zero_fill.record_write(end - from);
        if end + MARK_RESERVE_BYTES > self.allocated {
            self.allocated = self.zero_fill.end(end + MARK_RESERVE_BYTES);
            self.pending.bytes.owned_mut().put_bytes(0, (self.allocated - end) as usize);
        }

        let Segment { number, file, .. } = self.last_segment();
        let number = *number;
        let slices: Vec<&[u8]> = self.pending.bytes.slices(0).collect();
        file.write_vectored_at(from, &slices)
            .map_err(self.segment_error(DiskOperation::Write, number))?;
        if self.dirty.last() != Some(&number) {
            self.dirty.push(number);
        }

        // Readers use the file, so they may learn of the records only now.
        let mut index = self.index.lock().expect("index lock poisoned");
        for (offset, after, count) in self.pending.appends.drain(..) {
            index.append(number, offset, after, count);
        }
        self.pending.offset = end;
        self.pending.bytes.clear(BUFFER_RETAINED_BYTES_MAX);
        Ok(())
    }

    /// Records the state of the log, which must be synced.
    fn write_summary(&mut self, is_closed: bool) -> Result<(), DiskError> {
        let summary = self.summarize(is_closed);
        match &mut self.summary {
            Some(file) => file.write(&self.disk, summary)?,
            None => self.summary = Some(SummaryFile::create(&self.disk, self.identity, summary)?),
        }
        Ok(())
    }

    fn summarize(&self, is_closed: bool) -> Summary {
        self.assert_synced();
        let Log { next_record: next, lost, hard_state, .. } = *self;
        Summary {
            segment: self.last_segment().number,
            next,
            last: self.last(),
            lost,
            hard_state,
            is_closed,
        }
    }

    /// Guards each claim on disk that the whole log is durable. After a false claim, recovery would
    /// report a torn tail as corruption, or a repaired member would vote without its entries.
    fn assert_synced(&self) {
        assert_eq!(self.synced, self.next_record - 1, "the log has unsynced records");
    }

    /// Writes a sync mark to the next sector, recording that all preceding records are durable. It
    /// prevents corruption of the last records from being mistaken for a torn tail. The mark is not
    /// synced, so it is cheap.
    fn write_mark(&mut self) -> Result<(), DiskError> {
        self.assert_synced();

        let Segment { number, file, .. } = self.last_segment();
        let offset = self.pending.offset.next_multiple_of(SECTOR as u64);
        if offset + RECORD_HEADER as u64 > self.allocated {
            return Ok(());
        }
        let seed = ChecksumSeed::of(self.identity, *number);
        let mark = encode_mark(RecordContext {
            seed,
            offset,
            number: self.next_record,
            synced: self.synced,
        });
        file.write_at(offset, &mark).map_err(self.segment_error(DiskOperation::Write, *number))
    }

    fn reset(&mut self, base: Position) -> Result<(), DiskError> {
        self.history = EpochHistory::after(base);
        if self.hard_state.epoch < base.epoch {
            // Votes are persisted before they are granted, so this member has not voted in that
            // epoch.
            self.hard_state = HardState { epoch: base.epoch, vote: None, ..self.hard_state };
        }
        self.hard_state.committed = self.hard_state.committed.max(base.index);

        // The new segment's header invalidates all earlier records and carries the hard state.
        self.synced = self.next_record - 1;
        self.dirty.clear();
        self.index.lock().expect("index lock poisoned").reset(base.index);
        self.begin_segment(true)?;
        self.flush()?;
        self.sync()?;

        // Recovery ignores everything before the durable reset header, so these removals may reach
        // the disk in any order.
        let last = self.segments.len() - 1;
        for number in self
            .pending_removal
            .drain(..)
            .chain(self.segments.drain(..last).map(|obsolete| obsolete.number))
        {
            let path = segment::path(number);
            self.disk.remove(&path).map_err(disk_error(
                &self.disk,
                DiskOperation::Remove,
                &path,
            ))?;
        }
        self.disk.sync_dir(DIR).map_err(disk_error(&self.disk, DiskOperation::Sync, DIR))
    }

    /// Like [`disk_error`], but formats the segment path lazily because this is on the write path.
    fn segment_error(
        &self,
        operation: DiskOperation,
        number: u64,
    ) -> impl FnOnce(std::io::Error) -> DiskError {
        move |error| disk_error(&self.disk, operation, &segment::path(number))(error)
    }

    fn last_segment(&self) -> &Segment {
        self.segments.last().expect("log has at least one segment")
    }

    fn segment(&self, number: u64) -> &Segment {
        let first = self.segments[0].number;
        let segment = &self.segments[(number - first) as usize];
        // Syncing another file would acknowledge records that are not durable.
        assert_eq!(segment.number, number, "segment numbers must be contiguous");
        segment
    }
}
