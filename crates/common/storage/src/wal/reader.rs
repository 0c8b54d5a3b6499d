//! Reads entries from the log.

use super::header::HEADER_BYTES;
use super::index::{Index, POINT_BYTES};
use super::record::{ChecksumSeed, Payload, RECORD_HEADER, RecordHeader};
use super::segment;
use crate::disk::{Disk, File, ReadBuffer};
use crate::error::{DiskError, DiskOperation};
use crate::identity::Identity;
use consensus::Entry;
use std::io;
use std::sync::{Arc, Mutex};

/// Read buffer size, enough to cover the distance between two index points.
const WINDOW_BYTES: usize = 2 * POINT_BYTES as usize;

/// A cloneable handle that reads entries concurrently with the writer.
///
/// Reads verify checksums and include unsynced entries. Each result reflects the log at a single
/// instant during the call, so entries removed before the call are never returned.
pub struct LogReader {
    disk: Disk,
    identity: Identity,
    index: Arc<Mutex<Index>>,
}

impl Clone for LogReader {
    fn clone(&self) -> Self {
        LogReader {
            disk: self.disk.clone(),
            identity: self.identity,
            index: Arc::clone(&self.index),
        }
    }
}

impl LogReader {
    pub(super) fn new(disk: Disk, identity: Identity, index: Arc<Mutex<Index>>) -> LogReader {
        LogReader { disk, identity, index }
    }

    /// The index before the first entry.
    pub fn base_index(&self) -> u64 {
        self.index.lock().expect("index lock poisoned").base()
    }

    /// Reads the longest prefix of `first..=last` whose data fits in `budget` bytes, but at least
    /// one entry. The result is empty if `first` is not in the log.
    ///
    /// # Errors
    ///
    /// Fails on an I/O error or a corrupt record ([`io::ErrorKind::InvalidData`]).
    pub fn read(&self, first: u64, last: u64, budget: usize) -> Result<Vec<Entry>, DiskError> {
        let points = budget / POINT_BYTES as usize + 2;
        let plan = self.index.lock().expect("index lock poisoned").plan(first, last, points);
        let mut collector = EntryCollector {
            entries: Vec::new(),
            next: first,
            remaining_bytes: budget,
            full: false,
        };
        // The planned records are never overwritten, so the result reflects the log at planning
        // time.
        for (point, file, upto) in &plan {
            let seed = ChecksumSeed::of(self.identity, point.segment);
            collector.read(file, seed, point.offset, *upto).map_err(|source| {
                let path = self.disk.describe(&segment::path(point.segment));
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
    entries: Vec<Entry>,
    next: u64,
    remaining_bytes: usize,
    full: bool,
}

impl EntryCollector {
    /// Collects the entries up to index `upto` from the records starting at `offset`.
    fn read(
        &mut self,
        file: &File,
        seed: ChecksumSeed,
        mut offset: u64,
        upto: u64,
    ) -> io::Result<()> {
        debug_assert!(offset >= HEADER_BYTES, "offset is inside the segment header");
        let mut window = ReadBuffer::with_capacity(file, WINDOW_BYTES);
        while self.next <= upto && !self.full {
            let header = RecordHeader::decode(window.at(offset, RECORD_HEADER)?)
                .ok_or_else(|| corrupt_record(offset))?;
            let size = usize::try_from(header.size()).map_err(|_| corrupt_record(offset))?;
            // A corrupt header may claim any length, so check large records against the file size.
            if header.length == 0 || (size > WINDOW_BYTES && offset + header.size() > file.len()?) {
                return Err(corrupt_record(offset));
            }
            let record = window.at(offset, size)?;
            if !header.matches(record, seed, offset) {
                return Err(corrupt_record(offset));
            }
            let payload = &record[RECORD_HEADER..RECORD_HEADER + header.length as usize];
            self.collect_entries(payload, upto).ok_or_else(|| corrupt_record(offset))?;
            offset += header.size();
        }
        Ok(())
    }

    /// Collects the requested entries from one record. Returns `None` if the payload is invalid.
    fn collect_entries(&mut self, payload: &[u8], upto: u64) -> Option<()> {
        let Some(append) = Payload::decode(payload)?.append else {
            return Some(());
        };
        for entry in append.entries() {
            let entry = entry?;
            if entry.position.index < self.next {
                continue;
            }
            if entry.position.index > upto {
                break;
            }
            if entry.position.index != self.next {
                return None;
            }
            if entry.data_len() > self.remaining_bytes && !self.entries.is_empty() {
                self.full = true;
                break;
            }
            self.remaining_bytes = self.remaining_bytes.saturating_sub(entry.data_len());
            self.next += 1;
            self.entries.push(entry.to_entry());
        }
        Some(())
    }
}

fn corrupt_record(offset: u64) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("corrupt record at byte {offset}"))
}
