//! The transaction log: files of Java's format, and the epochs that go with them.
//!
//! ```text
//!   log.100000001                            log.100000f43
//!   ┌──────┬────────┬────────┬───┬───────┐   ┌──────┬────────┬────────┬───────┬──────┬─────────┐
//!   │ head │ record │ record │ … │ zeros │   │ head │ record │ record │ zeros │ mark │ zeros … │
//!   └──────┴────────┴────────┴───┴───────┘   └──────┴────────┴────────┴───────┴──────┴─────────┘
//! ```
//!
//! A file ([`record`]) is named after its first transaction. A new one begins with the first append of each process and with the first
//! after a snapshot, as with Java; a file that was found is never appended to. What is in memory: which files there are, and a sparse
//! index of them ([`index`]).
//!
//! Several [`Persist`]s given to [`Log::write`] together become one write, and one [`Log::sync`] makes all that was written before it
//! durable: first the entries, then the epochs. An append after an earlier position cuts the log there first, durably ([`truncate`]).

mod appender;
mod evidence;
mod index;
mod mark;
mod purge;
mod reader;
mod record;
mod recovery;
mod set_aside;
mod truncate;

pub use reader::LogReader;
pub(crate) use recovery::any;
pub use set_aside::SetAsideData;

use crate::directory::{self, FOLDER, log_path, sync_folder};
use crate::epochs::Epochs;
use crate::error::{OpenError, Warning};
use crate::options::Options;
use crate::snapshot::{PublishedSnapshot, Snapshots, SyncedTemporarySnapshot};
use appender::Appender;
use consensus::{Append, Entry, Persist, Position, Promise};
use index::Index;
use recovery::{RecoveredLog, numbers, recover};
use std::io;
use std::sync::{Arc, Mutex};
use storage::{Disk, DiskOperation, Fault, File, fault};

/// A file of the log.
struct LogFile {
    /// The zxid in its name.
    number: u64,
    file: Arc<File>,
    first: Position,
    last: Position,
}

/// The recovered contents of the log.
pub(crate) struct RecoveredContents {
    pub(crate) base: Position,
    pub(crate) last: Position,
    pub(crate) before: Position,
    pub(crate) tail: Vec<Entry>,
    /// What was passed over, removed or cut off.
    pub(crate) warnings: Vec<Warning>,
}

/// The log of a server, and its epochs: made for one thread that writes and syncs, by turns.
///
/// After any failure, every later call fails: nobody knows what the disk holds then but a new start.
pub struct Log {
    disk: Disk,
    options: Options,
    snapshots: Snapshots,
    epochs: Epochs,
    promise: Promise,
    files: Vec<LogFile>,
    index: Arc<Mutex<Index>>,
    base: Position,
    last: Position,
    /// The newest snapshot that is known to be whole: a start may need it.
    whole: Position,
    /// Snapshots that cannot be read.
    pub(crate) damaged: Vec<Position>,
    current: Option<Appender>,
    set_aside: Vec<SetAsideData>,
    failed: bool,
}

impl Log {
    /// Reads the log that goes with the snapshot of `snapshot`, and the epochs, which are kept beside the snapshots.
    pub(crate) fn open(
        data: &Disk,
        disk: &Disk,
        options: Options,
        snapshots: Snapshots,
        snapshot: Position,
    ) -> Result<(Log, RecoveredContents), OpenError> {
        let recovery = recover(disk, &snapshots.positions()?, snapshot, options.batch_bytes as u64, options.tail_bytes)?;
        let RecoveredLog { files, index, base, last, before, tail, warnings } = recovery;
        let epochs = Epochs::open(data, last.epoch, options.alone)?;
        let log = Log {
            disk: disk.clone(),
            options,
            snapshots,
            promise: epochs.promise(),
            epochs,
            files,
            index,
            base,
            last,
            whole: snapshot,
            damaged: Vec::new(),
            current: None,
            set_aside: Vec::new(),
            failed: false,
        };
        Ok((log, RecoveredContents { base, last, before, tail, warnings }))
    }

    /// Writes these, in order. They are durable when the next [`Log::sync`] returns. An append after an earlier position cuts the
    /// log there first, durably, and sets aside what it held beyond: see [`Log::take_set_aside`].
    pub fn write(&mut self, batch: &[Persist]) -> Result<(), Fault> {
        self.unless_failed(|log| {
            for Persist { promise, append, .. } in batch {
                if let Some(append) = append {
                    log.append(append)?;
                }
                if let Some(promise) = promise {
                    log.promise = *promise;
                }
            }
            log.flush()
        })
    }

    /// Makes everything written so far durable: first the entries, then the epochs.
    pub fn sync(&mut self) -> Result<(), Fault> {
        self.unless_failed(|log| {
            log.sync_entries()?;
            log.epochs.keep(&log.promise, log.last.epoch)
        })
    }

    /// A snapshot of this server's own is durable: the next entry begins a new file, as with Java.
    pub fn cut(&mut self, covered: &PublishedSnapshot) -> Result<(), Fault> {
        self.whole = self.whole.max(covered.position());
        self.damaged.retain(|&damaged| damaged != covered.position());
        self.unless_failed(Log::end_file)
    }

    /// Puts what [`crate::merge`] made of a peer's snapshot into force: cuts the log after it, publishes the file, then removes the
    /// old log files. Durable when it returns; a crash on the way leaves the old state or the new one.
    ///
    /// The snapshot is known to have come of this server's own history up to `shared`. What that holds beyond is set aside first.
    pub fn install(&mut self, sealed: SyncedTemporarySnapshot, shared: Position) -> Result<PublishedSnapshot, Fault> {
        // What was promised comes first: a start that finds the new state must not find an older promise.
        self.sync()?;
        self.unless_failed(|log| {
            let position = sealed.position();
            log.end_file()?;
            // What the log does not hold is in the snapshots alone.
            let in_log = shared > Position::ZERO && shared >= log.base;
            match log.last {
                last if last <= shared => {}
                _ if in_log => log.set_rest_aside(shared)?,
                _ => log.set_all_aside()?,
            }
            log.announce(position.epoch)?;
            // What the leader does not have: never acknowledged by a quorum, and not to be applied on top of its snapshot.
            log.truncate(position)?;
            let durable = sealed.publish()?;
            // Of a Java server's, which may hold what was never committed: the next start would take the newest.
            log.snapshots.remove_newer(position)?;
            log.end_file()?;
            log.remove_all()?;
            log.files.clear();
            *log.index.lock().expect("the index is sound") = Index::new(position);
            (log.base, log.last, log.whole) = (position, position, position);
            Ok(durable)
        })
    }

    /// Makes the folder of the log anew if an operator has moved it away, so that a snapshot can be installed.
    pub fn make_folder_if_gone(&mut self) -> Result<(), Fault> {
        self.unless_failed(|log| directory::make_if_gone(&log.disk))
    }

    /// Syncs, for an orderly end.
    pub fn close(mut self) -> Result<(), Fault> {
        self.sync()?;
        self.unless_failed(Log::end_file)
    }

    /// What was last promised, synced or not.
    pub fn promise(&self) -> Promise {
        self.promise
    }

    /// What the log begins after.
    pub fn base(&self) -> Position {
        self.base
    }

    /// The last entry written, synced or not; the base if there is none.
    pub fn last(&self) -> Position {
        self.last
    }

    /// A reader of entries, for any thread.
    pub fn reader(&self) -> LogReader {
        LogReader::new(self.disk.clone(), Arc::clone(&self.index))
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

    fn append(&mut self, append: &Append) -> Result<(), Fault> {
        let Append { after, entries } = append;
        assert!(self.base <= *after, "the log begins after {} and cannot be cut after {after}", self.base);
        if self.last > *after {
            self.end_file()?;
            self.set_rest_aside(*after)?;
            self.truncate(*after)?;
        }
        for entry in entries {
            let position = entry.position;
            assert!(self.last < position, "{position} does not follow {}", self.last);
            assert_eq!(record::position(&entry.data), Some(position), "a transaction that stands elsewhere says so");
            self.announce(position.epoch)?;
            self.add(entry)?;
        }
        Ok(())
    }

    /// Transactions of this epoch are about to become durable, perhaps before currentEpoch says what it is to say.
    fn announce(&mut self, epoch: u64) -> Result<(), Fault> {
        let last = self.last.epoch;
        if last > self.epochs.current() && epoch > last {
            // Two epochs that were not completed: only one can be announced.
            self.sync_entries()?;
            self.epochs.complete(last)?;
        }
        self.epochs.announce(epoch)
    }

    fn add(&mut self, entry: &Entry) -> Result<(), Fault> {
        if self.current.as_ref().is_some_and(|current| current.is_full_for(entry)) {
            self.sync_entries()?;
        }
        if self.current.is_none() {
            let current = Appender::begin(&self.disk, self.options, entry.position)?;
            self.index.lock().expect("the index is sound").add_file(current.number(), current.file());
            let (number, file, position) = (current.number(), current.file(), entry.position);
            self.files.push(LogFile { number, file, first: position, last: position });
            self.current = Some(current);
        }
        let current = self.current.as_mut().expect("it was begun");
        current.add(entry);
        self.files.last_mut().expect("a file was begun").last = entry.position;
        self.last = entry.position;
        Ok(())
    }

    /// Writes what waits, and lets readers see it.
    fn flush(&mut self) -> Result<(), Fault> {
        let Some(current) = &mut self.current else { return Ok(()) };
        let written = current.flush()?;
        let mut index = self.index.lock().expect("the index is sound");
        for record in written {
            index.append(record.position, current.number(), record.offset, record.end);
        }
        Ok(())
    }

    fn sync_entries(&mut self) -> Result<(), Fault> {
        self.flush()?;
        self.current.as_mut().map_or(Ok(()), Appender::sync)
    }

    /// The next entry begins a new file. What is in this one is durable first: a file behind another says that that one was.
    fn end_file(&mut self) -> Result<(), Fault> {
        self.sync_entries()?;
        self.current.take().map_or(Ok(()), Appender::end_file)
    }

    /// Cuts off what is after `after`, durably.
    fn truncate(&mut self, after: Position) -> Result<(), Fault> {
        if self.last <= after {
            return Ok(());
        }
        self.end_file()?;
        while let Some(LogFile { number, .. }) = self.files.pop_if(|file| file.first > after) {
            directory::remove(&self.disk, &log_path(number))?;
            // One by one: no snapshot covers a gap that a crash would leave where a later file is still there and an earlier one is gone.
            sync_folder(&self.disk)?;
            self.index.lock().expect("the index is sound").truncate(number);
        }
        self.last = self.base;
        let Some(file) = self.files.last_mut() else { return Ok(()) };
        if file.last > after {
            let truncate::TruncationPoint { end, last } = truncate::place(&self.disk, file, after)?;
            file.file = truncate::rewrite(&self.disk, file, end)?;
            file.last = last;
            self.index.lock().expect("the index is sound").replace(file.number, Arc::clone(&file.file), end, last);
        }
        self.last = file.last;
        Ok(())
    }

    /// Removes all files: a durable snapshot holds what they do. A crash may leave any of them, with gaps of which nothing tells, as long as
    /// they end before the snapshot, for then they count for nothing. So the last one, which may reach it, goes first and for itself; the
    /// others, of which there may be hundreds, go together.
    fn remove_all(&mut self) -> Result<(), Fault> {
        let mut names = numbers(&self.disk)?;
        let last = names.pop();
        for names in [Vec::from_iter(last), names] {
            for &number in names.iter().rev() {
                directory::remove(&self.disk, &log_path(number))?;
            }
            if !names.is_empty() {
                sync_folder(&self.disk)?;
            }
        }
        Ok(())
    }
}
