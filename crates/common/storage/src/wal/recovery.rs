//! WAL recovery at startup.
//!
//! ```text
//!   1. read all segment headers; the log starts at the last reset segment, or else at the first segment
//!   2. replay records in sequence until one is missing or invalid
//!   3. scan the tail and the summary; if that record was ever durable or is not torn, report corruption and modify nothing
//!   4. truncate the torn tail: remove later segments and zero the rest of the current one
//!   5. rewrite and sync the records that are not proven durable
//! ```
//!
//! Step 4 is synced before any other write, so a truncated record can never reappear after a new
//! one. Step 5 handles a process crash or failed sync without a reboot: the data may exist only in
//! the page cache, marked clean, and a sync persists it only if it is rewritten.

use super::header::{FORMAT, FirstSector, HEADER_BYTES};
use super::history::EpochHistory;
use super::index::Index;
use super::record::{ChecksumSeed, Payload, RECORD_HEADER, RecordHeader};
use super::segment::{self, Segment, SegmentFile};
use super::summary::Summary;
use super::tail_scan::{is_torn, scan_tail};
use crate::disk::{Disk, ReadBuffer, disk_error, rewrite_range, write_zeros};
use crate::error::{DiskError, DiskOperation};
use crate::identity::Identity;
use consensus::{HardState, Position};
use std::collections::VecDeque;
use std::sync::Arc;

/// An error from WAL recovery.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// Synced data is unreadable. The log was not modified.
    #[error(
        "{segment} is corrupt at byte {offset}: synced data is unreadable; the WAL was not modified"
    )]
    Corrupt {
        /// The segment's path.
        segment: String,
        /// Offset at which the corruption starts.
        offset: u64,
    },
    /// A segment is missing. The log was not modified.
    #[error("{segment} is missing; the WAL was not modified")]
    Missing {
        /// The segment's path.
        segment: String,
    },
    /// A record has a valid checksum but is inconsistent with earlier records. The log was not
    /// modified.
    #[error(
        "{segment}: the record at byte {offset} is inconsistent with earlier records; the WAL was \
         not modified"
    )]
    Inconsistent {
        /// The segment's path.
        segment: String,
        /// The record's offset.
        offset: u64,
    },
    /// The log belongs to another member.
    #[error("{segment} belongs to {found}, not to {expected}")]
    IdentityMismatch {
        /// The segment's path.
        segment: String,
        /// The identity in the segment header.
        found: Identity,
        /// This member's identity.
        expected: Identity,
    },
    /// A segment was written by a newer release.
    #[error("{segment} has format {found}, but this release supports formats up to {supported}")]
    Version {
        /// The segment's path.
        segment: String,
        /// The segment's format version.
        found: u32,
        /// The highest supported format version.
        supported: u32,
    },
}

/// A recovered log: durable, and ready for writing.
pub(super) struct RecoveredLog {
    /// Never empty. The last segment is the active one.
    pub(super) segments: Vec<Segment>,
    pub(super) history: EpochHistory,
    pub(super) hard_state: HardState,
    pub(super) index: Index,
    /// Offset of the next record in the last segment.
    pub(super) tail: u64,
    /// The last segment's length.
    pub(super) allocated: u64,
    /// The next record's number.
    pub(super) next: u64,
    /// See [`super::Log::lost`].
    pub(super) lost: Option<Position>,
}

/// Replays the log and repairs the effects of a crash.
pub(super) fn recover(
    disk: &Disk,
    identity: Identity,
    summary: Option<Summary>,
) -> Result<RecoveredLog, RecoveryError> {
    let mut obsolete = segment::list(disk)?;
    for segment_file in &obsolete {
        check_identity_and_format(disk, segment_file, identity)?;
    }

    // A crash may have interrupted the removal of the segments before a reset.
    let start = obsolete
        .iter()
        .rposition(|segment_file| segment_file.header().is_some_and(|header| header.is_reset))
        .unwrap_or(0);
    let live = obsolete.split_off(start);

    // All checks precede the first write, so a corrupt log stays as it is for a repair or a
    // salvage.
    let mut scanner = LogScanner::new(disk, identity, &live)?;
    scanner.read_all()?;
    let end = scanner.verify_tail()?;
    if let Some(summary) = summary {
        scanner.verify_reaches(summary)?;
    }
    if !summary.is_some_and(|summary| summary.is_closed) {
        scanner.verify_torn()?;
    }

    let lost = live.iter().filter_map(|segment_file| segment_file.header()?.lost).max();
    scanner.repair(end, obsolete, lost.is_some())?;
    let LogScanner { history, hard_state, mut index, next, scanned, .. } = scanner;

    let mut recovery = RecoveredLog {
        segments: Vec::new(),
        history,
        hard_state,
        index: Index::after(0),
        tail: 0,
        allocated: 0,
        next,
        lost,
    };
    for (segment_file, (base, end)) in live.into_iter().zip(scanned) {
        let file = Arc::new(segment_file.file);
        index.add_segment(segment_file.number, Arc::clone(&file));
        recovery.segments.push(Segment { number: segment_file.number, base, file });
        recovery.tail = end;
        recovery.allocated = segment_file.length;
    }
    recovery.index = index;
    Ok(recovery)
}

fn check_identity_and_format(
    disk: &Disk,
    segment_file: &SegmentFile,
    expected: Identity,
) -> Result<(), RecoveryError> {
    let segment = || disk.describe(&segment::path(segment_file.number));
    match &segment_file.first_sector {
        FirstSector::Header(header) if header.identity != expected => {
            Err(RecoveryError::IdentityMismatch {
                segment: segment(),
                found: header.identity,
                expected,
            })
        }
        &FirstSector::UnsupportedFormat(found) => {
            Err(RecoveryError::Version { segment: segment(), found, supported: FORMAT })
        }
        FirstSector::Header(_) | FirstSector::Invalid => Ok(()),
    }
}

/// The location of a record.
#[derive(Clone, Copy)]
struct RecordLocation {
    /// Index into the live segments.
    segment_index: usize,
    offset: u64,
}

/// Scans the log record by record.
struct LogScanner<'a> {
    disk: &'a Disk,
    identity: Identity,
    live: &'a [SegmentFile],
    history: EpochHistory,
    hard_state: HardState,
    index: Index,
    /// The next expected record number.
    next: u64,
    /// The last record proven durable.
    synced: u64,
    /// Numbers and locations of the records after `synced`.
    unconfirmed: VecDeque<(u64, RecordLocation)>,
    /// The base position and end offset of each scanned segment.
    scanned: Vec<(Position, u64)>,
}

impl<'a> LogScanner<'a> {
    fn new(
        disk: &'a Disk,
        identity: Identity,
        live: &'a [SegmentFile],
    ) -> Result<LogScanner<'a>, RecoveryError> {
        let Some(first) = live.first() else {
            return Err(RecoveryError::Missing { segment: disk.describe(&segment::path(1)) });
        };
        let Some(header) = first.header() else {
            return Err(RecoveryError::Corrupt {
                segment: disk.describe(&segment::path(first.number)),
                offset: 0,
            });
        };
        Ok(LogScanner {
            disk,
            identity,
            live,
            history: EpochHistory::after(header.base),
            hard_state: header.hard_state,
            index: Index::after(header.base.index),
            next: header.first,
            synced: header.synced,
            unconfirmed: VecDeque::new(),
            scanned: Vec::new(),
        })
    }

    /// Reads segments up to the first discontinuity.
    fn read_all(&mut self) -> Result<(), RecoveryError> {
        for segment_index in 0..self.live.len() {
            let segment_file = &self.live[segment_index];
            let Some(header) = segment_file.header() else { break };
            if segment_file.number != self.live[0].number + segment_index as u64
                || header.first > self.next
            {
                break;
            }

            // A valid header repeats the state at the end of the previous segment. A crash can lose
            // records, but cannot make the two disagree.
            if header.first < self.next
                || header.base != self.history.last()
                || header.hard_state != self.hard_state
            {
                return Err(self.inconsistent(RecordLocation { segment_index, offset: 0 }));
            }

            self.advance_synced(header.synced);
            self.scanned.push((header.base, HEADER_BYTES));
            self.read_segment(segment_index)?;
        }
        Ok(())
    }

    /// Reads records up to the first missing or invalid one.
    fn read_segment(&mut self, segment_index: usize) -> Result<(), RecoveryError> {
        let segment_file = &self.live[segment_index];
        let path = segment::path(segment_file.number);
        let seed = ChecksumSeed::of(self.identity, segment_file.number);
        let mut window = ReadBuffer::new(&segment_file.file, segment_file.length);
        let mut offset = HEADER_BYTES;
        loop {
            self.scanned[segment_index].1 = offset;
            // An invalid record is no error yet: only the scan of the tail can tell whether it was
            // durable.
            let bytes = window.at(offset, RECORD_HEADER).map_err(disk_error(
                self.disk,
                DiskOperation::Read,
                &path,
            ))?;
            let Some(header) = RecordHeader::decode(bytes) else { break };
            if header.length == 0
                || header.number != self.next
                || header.size() > segment_file.length - offset
            {
                break;
            }
            let record = window.at(offset, header.size() as usize).map_err(disk_error(
                self.disk,
                DiskOperation::Read,
                &path,
            ))?;
            if !header.matches(record, seed, offset) {
                break;
            }

            let payload = &record[RECORD_HEADER..RECORD_HEADER + header.length as usize];
            let location = RecordLocation { segment_index, offset };
            self.replay_record(payload, location).ok_or_else(|| self.inconsistent(location))?;
            self.advance_synced(header.synced);
            self.unconfirmed.push_back((self.next, location));
            self.next += 1;
            offset += header.size();
        }
        Ok(())
    }

    /// Replays one record. Returns `None` if it is inconsistent with earlier records.
    fn replay_record(&mut self, payload: &[u8], location: RecordLocation) -> Option<()> {
        let payload = Payload::decode(payload)?;
        if let Some(hard_state) = payload.hard_state {
            self.hard_state = hard_state;
        }
        let Some(append) = payload.append else {
            return Some(());
        };
        if append.after.index < self.history.base().index {
            // The first retained segment's base entry was later overwritten, so the log starts at
            // the truncation point.
            self.history = EpochHistory::after(append.after);
        } else if self.history.contains(append.after) {
            self.history.truncate(append.after);
        } else {
            return None;
        }

        // Compaction relies on each segment's base being in the log, so a truncation lowers it.
        for (base, _) in &mut self.scanned {
            if base.index > append.after.index {
                *base = append.after;
            }
        }
        for entry in append.entries() {
            self.history.push(entry?.position);
        }
        let number = self.live[location.segment_index].number;
        self.index.append(number, location.offset, append.after.index, u64::from(append.count));
        Some(())
    }

    /// Marks all records up to `synced` as proven durable.
    fn advance_synced(&mut self, synced: u64) {
        self.synced = self.synced.max(synced);
        while self.unconfirmed.front().is_some_and(|unconfirmed| unconfirmed.0 <= self.synced) {
            self.unconfirmed.pop_front();
        }
    }

    /// Verifies that no durable record is missing after the last valid one. Returns the offset up
    /// to which the tail must be zeroed.
    fn verify_tail(&mut self) -> Result<u64, RecoveryError> {
        let last = self.scanned.len() - 1;
        let tail = self.scanned[last].1;
        let mut proven_synced = 0;
        let mut zero_end = tail;
        for (segment_index, segment_file) in self.live.iter().enumerate().skip(last) {
            let path = segment::path(segment_file.number);
            let seed = ChecksumSeed::of(self.identity, segment_file.number);
            if segment_index > last {
                proven_synced =
                    proven_synced.max(segment_file.header().map_or(0, |header| header.synced));
            }
            let from = if segment_index == last { tail } else { HEADER_BYTES };
            let scan = scan_tail(&segment_file.file, seed, from, segment_file.length, self.next)
                .map_err(disk_error(self.disk, DiskOperation::Read, &path))?;
            proven_synced = proven_synced.max(scan.synced);
            if segment_index == last {
                zero_end = scan.end;
            }
            if proven_synced >= self.next {
                return Err(self.corruption_error(last));
            }
        }

        // Record numbers are contiguous across a gap in segment numbers, so the missing segment did
        // exist.
        if let Some(later) = self.live.get(last + 1)
            && later.number != self.live[last].number + 1
            && later.header().is_some_and(|header| header.first == self.next)
        {
            return Err(self.corruption_error(last));
        }
        self.advance_synced(proven_synced);
        Ok(zero_end)
    }

    /// Verifies that the log has the segments and records that `summary` proves durable.
    fn verify_reaches(&self, summary: Summary) -> Result<(), RecoveryError> {
        let last = self.scanned.len() - 1;
        if self.live.iter().all(|segment_file| segment_file.number < summary.segment) {
            Err(RecoveryError::Missing {
                segment: self.disk.describe(&segment::path(summary.segment)),
            })
        } else if self.live[last].number < summary.segment || self.next < summary.next {
            Err(self.corruption_error(last))
        } else {
            Ok(())
        }
    }

    /// Verifies that an interrupted write explains whatever follows the last valid record.
    fn verify_torn(&self) -> Result<(), RecoveryError> {
        let last = self.scanned.len() - 1;
        let SegmentFile { number, file, .. } = &self.live[last];
        let offset = self.scanned[last].1;
        let path = segment::path(*number);
        let seed = ChecksumSeed::of(self.identity, *number);
        let is_torn = is_torn(file, seed, offset, self.next).map_err(disk_error(
            self.disk,
            DiskOperation::Read,
            &path,
        ))?;
        if is_torn {
            Ok(())
        } else {
            Err(RecoveryError::Corrupt { segment: self.disk.describe(&path), offset })
        }
    }

    /// Builds the error for the corruption that stopped the scan in segment `last`.
    fn corruption_error(&self, last: usize) -> RecoveryError {
        let number = self.live[last].number;
        let describe = |number| self.disk.describe(&segment::path(number));
        match self.live.get(last + 1) {
            Some(later) if later.number != number + 1 => {
                RecoveryError::Missing { segment: describe(number + 1) }
            }
            Some(later) if later.header().is_none() => {
                RecoveryError::Corrupt { segment: describe(later.number), offset: 0 }
            }
            _ => RecoveryError::Corrupt { segment: describe(number), offset: self.scanned[last].1 },
        }
    }

    fn inconsistent(&self, location: RecordLocation) -> RecoveryError {
        let segment = self.disk.describe(&segment::path(self.live[location.segment_index].number));
        RecoveryError::Inconsistent { segment, offset: location.offset }
    }

    /// Makes the replayed records durable and erases everything else.
    fn repair(
        &self,
        zero_end: u64,
        obsolete: Vec<SegmentFile>,
        is_repairing: bool,
    ) -> Result<(), RecoveryError> {
        let last = self.scanned.len() - 1;
        // Remove in reverse order, so that after a crash the log is still torn at the same record.
        for later in self.live[last + 1..].iter().rev() {
            self.remove(later.number)?;
        }
        self.sync_dir()?;

        // After a failed sync, these records may be only in the page cache, and marked clean.
        let tail = self.scanned[last].1;
        let rewrite_from = self
            .unconfirmed
            .front()
            .map_or(RecordLocation { segment_index: last, offset: tail }, |unconfirmed| {
                unconfirmed.1
            });
        for segment_index in rewrite_from.segment_index..=last {
            let SegmentFile { number, file, .. } = &self.live[segment_index];
            let path = segment::path(*number);
            let from = if segment_index == rewrite_from.segment_index {
                rewrite_from.offset
            } else {
                HEADER_BYTES
            };
            // If the first record is not proven durable, neither is the segment header.
            let from = if from == HEADER_BYTES { 0 } else { from };
            let end = self.scanned[segment_index].1;
            let zero_end = if segment_index == last { zero_end } else { end };
            if from == zero_end {
                continue;
            }

            rewrite_range(file, from, end).map_err(disk_error(
                self.disk,
                DiskOperation::Write,
                &path,
            ))?;
            write_zeros(file, end, zero_end).map_err(disk_error(
                self.disk,
                DiskOperation::Write,
                &path,
            ))?;
            file.sync().map_err(disk_error(self.disk, DiskOperation::Sync, &path))?;
        }

        if !obsolete.is_empty() {
            let SegmentFile { number, file, .. } = &self.live[0];
            let path = segment::path(*number);
            // The reset header must be durable before the obsolete segments are removed.
            rewrite_range(file, 0, HEADER_BYTES).map_err(disk_error(
                self.disk,
                DiskOperation::Write,
                &path,
            ))?;
            file.sync().map_err(disk_error(self.disk, DiskOperation::Sync, &path))?;
            for earlier in &obsolete {
                segment::retire(self.disk, earlier.number, is_repairing)?;
            }
            self.sync_dir()?;
        }
        Ok(())
    }

    fn remove(&self, number: u64) -> Result<(), DiskError> {
        let path = segment::path(number);
        self.disk.remove(&path).map_err(disk_error(self.disk, DiskOperation::Remove, &path))
    }

    fn sync_dir(&self) -> Result<(), DiskError> {
        self.disk.sync_dir(segment::DIR).map_err(disk_error(
            self.disk,
            DiskOperation::Sync,
            segment::DIR,
        ))
    }
}
