//! The transaction log, in Java's file format, and its epochs.
//!
//! ```text
//!   log.100000001                              log.100000f43
//!   ┌────────┬────────┬────────┬───┬───────┐   ┌────────┬────────┬────────┬───────┬──────┬─────────┐
//!   │ header │ record │ record │ … │ zeros │   │ header │ record │ record │ zeros │ mark │ zeros … │
//!   └────────┴────────┴────────┴───┴───────┘   └────────┴────────┴────────┴───────┴──────┴─────────┘
//! ```
//!
//! Each file ([`record`]) is named after its first zxid. As in Java, the first append after startup
//! or after a snapshot starts a new file; recovered files are never appended to. Only the file list
//! and a sparse [`index`] are kept in memory.
//!
//! [`Log::write`] coalesces a batch of [`Persist`]s into one write. [`Log::sync`] makes all earlier
//! writes durable: first the entries, then the epochs. An append at an earlier position first
//! truncates the log durably ([`truncate`]).

mod appender;
mod bound;
mod covered;
mod index;
mod mark;
mod purge;
mod reader;
mod record;
mod recovery;
mod replace;
mod scrub;
mod set_aside;
mod survey;
mod tail_scan;
mod truncate;

pub(crate) use bound::upper_bound;
pub use purge::purge_unlocked;
pub use reader::LogReader;
pub(crate) use recovery::{file_zxids, has_log_files, has_only_java_files};
pub use scrub::ScrubTarget;
pub use set_aside::SetAsideData;
pub use survey::{CorruptRange, LogSurvey};

use crate::directory::{self, VERSION_DIR, log_path, sync_version_dir};
use crate::epochs::Epochs;
use crate::error::{OpenError, Warning};
use crate::options::Options;
use crate::snapshot::{PublishedSnapshot, Snapshots, SyncedTemporarySnapshot};
use crate::summary::{Evidence, Head, Links, Summary};
use appender::Appender;
use consensus::{Append, Entry, HardState, Persist, Position};
use index::Index;
use recovery::{RecoveredLog, recover};
use replace::RepairStage;
use std::io;
use std::sync::{Arc, Mutex};
use storage::{Disk, DiskError, DiskOperation, File, disk_error};

struct LogFile {
    /// The zxid in the file name.
    number: u64,
    file: Arc<File>,
    /// The offset of `first`. Earlier bytes may be corrupt.
    start: u64,
    first: Position,
    last: Position,
}

/// Maximum size of a batch, in multiples of [`Options::batch_bytes`].
const BATCH_GROWTH_MAX: usize = 64;

/// The recovered contents of the log.
pub(crate) struct RecoveredContents {
    pub(crate) last: Position,
    pub(crate) before: Position,
    pub(crate) tail: Vec<Entry>,
    pub(crate) reconfigs: Vec<Entry>,
    /// Files that were skipped, removed or truncated.
    pub(crate) warnings: Vec<Warning>,
}

/// A server's transaction log and epochs. A single thread alternates between writing and syncing
/// them.
///
/// After any failure all later calls fail, because the on-disk state is unknown until recovery
/// runs.
pub struct Log {
    disk: Disk,
    options: Options,
    snapshots: Snapshots,
    epochs: Epochs,
    hard_state: HardState,
    files: Vec<LogFile>,
    index: Arc<Mutex<Index>>,
    base: Position,
    last: Position,
    /// The newest snapshot known to be valid, which the next startup may need.
    valid_snapshot: Position,
    /// Snapshots that cannot be read.
    pub(crate) corrupt_snapshots: Vec<Position>,
    current: Option<Appender>,
    /// Maximum unsynced bytes until the next sync.
    batch_bytes: usize,
    set_aside: Vec<SetAsideData>,
    /// `None` until the history is known to be complete.
    summary: Option<Summary>,
    repair: Option<RepairStage>,
    failed: bool,
}

impl Log {
    /// Recovers the log on `disk` relative to `snapshot`, and the epochs on `data`.
    pub(crate) fn open(
        data: &Disk,
        disk: &Disk,
        options: Options,
        snapshots: Snapshots,
        snapshot: Position,
        evidence: &Evidence,
    ) -> Result<(Log, RecoveredContents), OpenError> {
        let batch_bytes = evidence.batch_bytes.max(options.batch_bytes as u64);
        let recovery =
            recover(disk, &snapshots.positions()?, snapshot, batch_bytes, options, evidence)?;
        let epochs = Epochs::open(data, recovery.last.epoch, options.standalone)?;
        Ok(Log::new(disk, options, snapshots, epochs, snapshot, recovery))
    }

    fn new(
        disk: &Disk,
        options: Options,
        snapshots: Snapshots,
        epochs: Epochs,
        snapshot: Position,
        recovery: RecoveredLog,
    ) -> (Log, RecoveredContents) {
        let RecoveredLog { files, index, base, last, before, tail, reconfigs, warnings } = recovery;
        let log = Log {
            disk: disk.clone(),
            options,
            snapshots,
            hard_state: epochs.hard_state(),
            epochs,
            files,
            index,
            base,
            last,
            valid_snapshot: snapshot,
            corrupt_snapshots: Vec::new(),
            current: None,
            batch_bytes: options.batch_bytes,
            set_aside: Vec::new(),
            summary: None,
            repair: None,
            failed: false,
        };
        (log, RecoveredContents { last, before, tail, reconfigs, warnings })
    }

    /// Records that the recovered history is complete. `links` are those of the previous summary.
    pub(crate) fn confirm_recovery(&mut self, mut links: Links) -> Result<(), DiskError> {
        let numbers = file_zxids(&self.disk)?;
        links.retain(|first, _| numbers.binary_search(&first.zxid()).is_ok());
        let mut preceding = Some(self.base).filter(|&base| base == self.valid_snapshot);
        for file in &self.files {
            if let Some(preceding) = preceding.replace(file.last)
                && file.first.index == 1
            {
                links.insert(file.first, preceding);
            }
        }
        self.summary = Some(Summary::create(&self.disk, self.head(), &links)?);
        self.epochs.end_repair()
    }

    /// The default and the maximum size of a batch that needs only one sync.
    pub fn batch_bytes_range(&self) -> (usize, usize) {
        (self.options.batch_bytes, self.options.batch_bytes.saturating_mul(BATCH_GROWTH_MAX))
    }

    /// Lets up to `bytes` share the next [`Log::sync`]. Recovery must know of a raised limit to
    /// recognize a torn write, so this has no effect during a repair, when there is no summary.
    pub fn allow_batch(&mut self, bytes: usize) -> Result<(), DiskError> {
        let (bytes_min, bytes_max) = self.batch_bytes_range();
        if bytes <= bytes_min || self.summary.is_none() {
            return Ok(());
        }
        self.batch_bytes = bytes.min(bytes_max);
        self.unless_failed(|log| {
            log.with_summary(|summary| summary.announce_batch(bytes_max as u64))
        })
    }

    /// Writes `batch` in order. It is durable once the next [`Log::sync`] returns. An append at an
    /// earlier position first sets aside the later entries ([`Log::take_set_aside`]) and durably
    /// truncates the log.
    pub fn write(&mut self, batch: &[Persist]) -> Result<(), DiskError> {
        self.unless_failed(|log| {
            for Persist { hard_state, append, .. } in batch {
                if let Some(append) = append {
                    log.append(append)?;
                }
                if let Some(hard_state) = hard_state {
                    log.hard_state = *hard_state;
                    log.track_repair(*hard_state);
                }
            }
            log.flush()
        })
    }

    /// Makes everything written so far durable: first the entries, then the epochs.
    pub fn sync(&mut self) -> Result<(), DiskError> {
        self.unless_failed(|log| {
            log.sync_entries()?;
            log.batch_bytes = log.options.batch_bytes;
            let hard_state = log.epochs.to_persist(log.hard_state, log.last.epoch);
            log.with_summary(|summary| summary.announce(hard_state.current))?;
            log.epochs.persist(&hard_state, log.last.epoch)?;
            log.finish_repair()?;
            log.record_head()
        })
    }

    /// Syncs the evidence of earlier syncs. Until then, a power failure can make damage to their
    /// transactions look like a torn write.
    pub fn sync_summary(&mut self) -> Result<(), DiskError> {
        self.unless_failed(|log| log.with_summary(Summary::sync))
    }

    /// Records that a local snapshot is durable and, as in Java, rolls the log: the next entry
    /// starts a new file.
    pub fn roll(&mut self, covered: &PublishedSnapshot) -> Result<(), DiskError> {
        self.valid_snapshot = self.valid_snapshot.max(covered.position());
        self.corrupt_snapshots.retain(|&position| position != covered.position());
        self.unless_failed(Log::close_file)
    }

    /// Installs a snapshot produced by [`crate::merge`]: truncates the log after it, publishes it,
    /// and removes the old log files. Durable on return; a crash leaves the old state or the new
    /// one.
    ///
    /// The snapshot is known to match the local history up to `shared`. Later local transactions
    /// are set aside first.
    pub fn install(
        &mut self,
        sealed: SyncedTemporarySnapshot,
        shared: Position,
    ) -> Result<PublishedSnapshot, DiskError> {
        // Sync first: recovery must not see the new state with stale epochs.
        self.sync()?;
        self.unless_failed(|log| {
            let position = sealed.position();
            log.begin_replacing(position)?;
            log.close_file()?;

            // Transactions before the log's base exist only in snapshots.
            let in_log = shared > Position::ZERO && shared >= log.base;
            match log.last {
                last if last <= shared => {}
                _ if in_log => log.set_suffix_aside(shared)?,
                _ => log.set_all_aside()?,
            }

            log.prepare_epoch(position.epoch)?;
            // Entries that the leader lacks were never acknowledged by a quorum, and must not be
            // replayed on top of its snapshot.
            log.truncate(position)?;
            let durable = sealed.publish()?;
            // A Java server may have left newer snapshots with uncommitted data, and recovery would
            // pick the newest.
            log.snapshots.remove_newer(position)?;

            // The old files may go only now that a restart would load the snapshot.
            log.close_file()?;
            log.remove_all()?;
            log.files.clear();
            *log.index.lock().expect("index lock poisoned") = Index::new(position);
            log.base = position;
            log.last = position;
            log.valid_snapshot = position;
            log.corrupt_snapshots.retain(|&corrupt| corrupt < position);
            log.summary = Some(Summary::create(&log.disk, log.head(), &Links::new())?);
            Ok(durable)
        })
    }

    /// Recreates the log directory if an operator moved it away, so that a snapshot can be
    /// installed.
    pub fn ensure_dir(&mut self) -> Result<(), DiskError> {
        self.unless_failed(|log| directory::ensure_version_dir(&log.disk))
    }

    /// Syncs and closes the log.
    pub fn close(mut self) -> Result<(), DiskError> {
        self.sync()?;
        self.unless_failed(Log::close_file)?;
        self.sync_summary()
    }

    /// The latest hard state, which may not be synced yet.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The position preceding the first entry.
    pub fn base(&self) -> Position {
        self.base
    }

    /// The last entry written, synced or not; the base if there is none.
    pub fn last(&self) -> Position {
        self.last
    }

    /// Returns a reader that can be used from any thread.
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.disk.clone(), Arc::clone(&self.index))
    }

    fn unless_failed<T>(
        &mut self,
        work: impl FnOnce(&mut Log) -> Result<T, DiskError>,
    ) -> Result<T, DiskError> {
        if self.failed {
            let source = io::Error::other("an earlier write or sync failed");
            return Err(disk_error(&self.disk, DiskOperation::Continue, VERSION_DIR)(source));
        }
        let result = work(self);
        self.failed = result.is_err();
        result
    }

    fn with_summary(
        &mut self,
        work: impl FnOnce(&mut Summary) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        match &mut self.summary {
            Some(summary) => work(summary),
            None => Ok(()),
        }
    }

    /// All entries must be durable.
    fn record_head(&mut self) -> Result<(), DiskError> {
        let head = self.head();
        self.with_summary(|summary| summary.record(head))
    }

    fn head(&self) -> Head {
        // Recovery reports corruption if the log ends before the head.
        assert!(
            self.current.as_ref().is_none_or(Appender::is_synced),
            "the log has unsynced entries"
        );

        let HardState { epoch: accepted, current, .. } = self.epochs.hard_state();
        let open_file =
            self.current.as_ref().map(|appender| (appender.number(), appender.synced()));
        Head {
            last: self.last,
            open_file,
            accepted,
            current,
            next_current: current.max(self.last.epoch),
        }
    }

    fn append(&mut self, append: &Append) -> Result<(), DiskError> {
        let Append { after, entries } = append;
        assert!(
            self.base <= *after,
            "log starts after {} and cannot be truncated to {after}",
            self.base
        );

        if self.last > *after {
            self.close_file()?;
            self.set_suffix_aside(*after)?;
            self.truncate(*after)?;
        }

        for entry in entries {
            let position = entry.position;
            assert!(self.last < position, "{position} does not follow {}", self.last);
            assert_eq!(
                record::position(&entry.data),
                Some(position),
                "transaction zxid does not match the entry position"
            );
            self.prepare_epoch(position.epoch)?;
            self.add(entry)?;
        }
        Ok(())
    }

    /// Records `epoch` as pending, because its transactions may become durable before currentEpoch
    /// is updated.
    fn prepare_epoch(&mut self, epoch: u64) -> Result<(), DiskError> {
        self.with_summary(|summary| summary.announce(epoch))?;
        let last = self.last.epoch;
        if last > self.epochs.current() && epoch > last {
            // Only one epoch can be pending, so make the previous one current. Damage to its
            // initial history must then not pass as a torn tail.
            self.sync_entries()?;
            self.record_head()?;
            self.epochs.set_current(last)?;
        }
        self.epochs.set_pending(epoch)
    }

    fn add(&mut self, entry: &Entry) -> Result<(), DiskError> {
        // Recovery relies on this limit to tell a torn write from corruption.
        if self.current.as_ref().is_some_and(|current| current.is_full_for(entry, self.batch_bytes))
        {
            self.sync_entries()?;
        }

        if self.current.is_none() {
            let preceding = self.last;
            self.with_summary(|summary| summary.link(entry.position, preceding))?;
            let current = Appender::create(&self.disk, self.options, entry.position)?;
            self.index
                .lock()
                .expect("index lock poisoned")
                .add_file(current.number(), current.file());
            let number = current.number();
            let file = current.file();
            let position = entry.position;
            self.files.push(LogFile {
                number,
                file,
                start: record::FILE_HEADER_BYTES,
                first: position,
                last: position,
            });
            self.current = Some(current);
        }

        let current = self.current.as_mut().expect("appender was created above");
        current.add(entry);
        self.files.last_mut().expect("appender has a file").last = entry.position;
        self.last = entry.position;
        Ok(())
    }

    /// Writes the buffered records and makes them visible to readers.
    fn flush(&mut self) -> Result<(), DiskError> {
        let Some(current) = &mut self.current else { return Ok(()) };
        let written = current.flush()?;
        let mut index = self.index.lock().expect("index lock poisoned");
        for record in written {
            index.append(record.position, current.number(), record.offset, record.end);
        }
        Ok(())
    }

    fn sync_entries(&mut self) -> Result<(), DiskError> {
        self.flush()?;
        if let Some(current) = &mut self.current {
            current.sync()?;
        }
        Ok(())
    }

    /// Syncs and closes the current file. Recovery treats the existence of a later file as proof
    /// that earlier ones were durable.
    fn close_file(&mut self) -> Result<(), DiskError> {
        self.sync_entries()?;
        let Some(current) = self.current.take() else { return Ok(()) };
        current.close()?;
        self.record_head()
    }

    /// Durably discards the entries following `after`.
    fn truncate(&mut self, after: Position) -> Result<(), DiskError> {
        if self.last <= after {
            return Ok(());
        }
        self.close_file()?;

        let kept = self.files.iter().rfind(|file| file.first <= after);
        let point = kept
            .filter(|file| file.last > after)
            .map(|file| truncate::find_point(&self.disk, file, after))
            .transpose()?;
        let last =
            point.as_ref().map_or(kept.map_or(self.base, |file| file.last), |point| point.last);

        // The summary goes back first, or a crash would make the truncation look like a lost end.
        self.with_summary(|summary| summary.retract(last.min(after)))?;

        while let Some(LogFile { number, .. }) = self.files.pop_if(|file| file.first > after) {
            directory::remove(&self.disk, &log_path(number))?;
            // Sync each removal, or a crash could leave a gap between files that no snapshot
            // covers.
            sync_version_dir(&self.disk)?;
            self.index.lock().expect("index lock poisoned").truncate(number);
        }
        if let Some((file, point)) = self.files.last_mut().zip(point) {
            file.file = truncate::rewrite(&self.disk, file, point.end)?;
            file.last = last;
            self.index.lock().expect("index lock poisoned").replace(
                file.number,
                Arc::clone(&file.file),
                point.end,
                last,
            );
        }
        self.last = last;
        Ok(())
    }

    /// Removes all log files, which a durable snapshot must cover. Recovery ignores a log that ends
    /// before the snapshot, so undetectable gaps in such a log are harmless. The last file may
    /// reach the snapshot and is therefore removed and synced first. The others, possibly hundreds,
    /// share one sync.
    fn remove_all(&mut self) -> Result<(), DiskError> {
        let mut zxids = file_zxids(&self.disk)?;
        let last = zxids.pop();
        for zxids in [Vec::from_iter(last), zxids] {
            for &number in zxids.iter().rev() {
                directory::remove_if_present(&self.disk, &log_path(number))?;
            }
            if !zxids.is_empty() {
                sync_version_dir(&self.disk)?;
            }
        }
        Ok(())
    }
}
