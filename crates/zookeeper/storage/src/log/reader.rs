//! Reads transactions from the log.

use super::index::{Index, LogFileRange, POINT_BYTES};
use super::record;
use crate::damage::read_damage;
use crate::directory::log_path;
use bytes::Bytes;
use consensus::{Entry, EntryKind, Fetch, FetchRecipient, Position};
use std::io;
use std::sync::{Arc, Mutex};
use storage::repair::Damage;
use storage::{Disk, DiskError, DiskOperation, ReadBuffer};

/// Read buffer size, enough to cover the distance between two index points.
const WINDOW: usize = 2 * POINT_BYTES as usize;

/// A cloneable handle that reads entries concurrently with the writer.
///
/// Reads verify checksums and include unsynced entries. Each result reflects the log at a single
/// instant during the call, so entries removed before the call are never returned.
pub struct LogReader {
    disk: Disk,
    index: Arc<Mutex<Index>>,
}

impl Clone for LogReader {
    fn clone(&self) -> Self {
        LogReader { disk: self.disk.clone(), index: Arc::clone(&self.index) }
    }
}

impl LogReader {
    pub(super) fn new(disk: Disk, index: Arc<Mutex<Index>>) -> LogReader {
        LogReader { disk, index }
    }

    /// The position preceding the first entry.
    pub fn base(&self) -> Position {
        self.index.lock().expect("index lock poisoned").base()
    }

    /// Executes a fetch. If the entries for a learner are damaged, returns none of them, so that
    /// the learner gets a snapshot.
    pub fn fetch(&self, fetch: &Fetch) -> Result<(Vec<Entry>, Option<Damage>), DiskError> {
        let read = self.read(fetch.first, fetch.last, fetch.budget);
        match (fetch.reader, read.as_ref().err().and_then(read_damage)) {
            (FetchRecipient::Peer(_), Some(damage)) => Ok((Vec::new(), Some(damage))),
            _ => Ok((read?, None)),
        }
    }

    /// Reads the entries from zxid `first` to zxid `last`, as [`consensus::Fetch`] requires.
    ///
    /// The result starts with the last entry at or before `first`, or with the log's first entry if
    /// that directly follows `first`. Entries after `first` are limited to `budget` bytes of data,
    /// but the first of them is always included, so a caller that resumes from the last returned
    /// entry makes progress. The result is empty if the range has no entries, or if the log starts
    /// too late to rule out a gap.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error or a corrupt record ([`io::ErrorKind::InvalidData`]).
    pub fn read(&self, first: u64, last: u64, budget: usize) -> Result<Vec<Entry>, DiskError> {
        let first = Position::from_zxid(first);
        let last = Position::from_zxid(last);
        let plan = self.index.lock().expect("index lock poisoned").plan(first);
        let mut collector = EntryCollector {
            first,
            last,
            entries: Vec::new(),
            newest: None,
            progress: false,
            remaining_bytes: budget,
            full: false,
        };
        // The planned records are never overwritten, so the result reflects the log at planning
        // time.
        for range in &plan {
            collector.read(range).map_err(|source| {
                let path = self.disk.describe(&log_path(range.number));
                DiskError { operation: DiskOperation::Read, path, source }
            })?;
            if collector.full {
                break;
            }
        }
        Ok(collector.entries)
    }
}

/// The entries read so far.
struct EntryCollector {
    first: Position,
    last: Position,
    /// Contains at most one entry at or before `first`.
    entries: Vec<Entry>,
    newest: Option<Position>,
    /// Whether an entry after `first` has been collected.
    progress: bool,
    remaining_bytes: usize,
    full: bool,
}

impl EntryCollector {
    fn read(&mut self, range: &LogFileRange) -> io::Result<()> {
        let mut window = ReadBuffer::with_capacity(&range.file, WINDOW);
        let mut offset = range.offset;
        while offset < range.end && !self.full {
            let record = record::read_at(&mut window, offset, range.end, Position::ZERO)?;
            // A misplaced block can contain valid records.
            let leaves_gap = |position| {
                self.newest
                    .is_some_and(|newest| newest < position && !newest.precedes_zxid(position))
            };
            let record = record.filter(|record| !leaves_gap(record.position)).ok_or_else(|| {
                io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("corrupt record at byte {offset}"),
                )
            })?;
            offset += record.size();
            self.push(record.position, record.payload);
        }
        Ok(())
    }

    fn push(&mut self, position: Position, payload: &[u8]) {
        // Java may have logged a transaction twice.
        if self.newest.is_some_and(|newest| position <= newest) {
            return;
        }
        if position > self.last {
            self.full = true;
            return;
        }
        self.newest = Some(position);
        if position <= self.first {
            // Keep only the last such entry. It anchors the result and does not count against the
            // budget.
            self.entries.clear();
        } else if payload.len() > self.remaining_bytes && self.progress {
            self.full = true;
            return;
        } else {
            self.remaining_bytes = self.remaining_bytes.saturating_sub(payload.len());
            self.progress = true;
        }
        self.entries.push(entry(position, payload));
    }
}

/// Converts a record to an entry.
pub(super) fn entry(position: Position, payload: &[u8]) -> Entry {
    Entry { position, kind: EntryKind::Command, data: Bytes::copy_from_slice(payload) }
}
