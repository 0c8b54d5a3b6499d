//! WAL recovery at startup.
//!
//! ```text
//!   1. read all segment headers; the log starts at the last reset segment, or else at the first segment
//!   2. replay records in sequence until one is missing or invalid
//!   3. scan the tail; if that record was ever durable, report corruption and modify nothing
//!   4. truncate the torn tail: remove later segments and zero the rest of the current one
//!   5. rewrite and sync the records that are not proven durable
//! ```
//!
//! Step 4 is synced before any other write, so a truncated record can never reappear after a new one. Step 5 handles a process
//! crash or failed sync without a reboot: the data may exist only in the page cache, marked clean, and a sync persists it only if
//! it is rewritten.

use super::evidence::search;
use super::header::{FORMAT, FirstSector, HEADER};
use super::history::EpochHistory;
use super::index::Index;
use super::record::{ChecksumSeed, Payload, RECORD_HEADER, RecordHead};
use super::segment::{self, FoundSegment, Segment};
use crate::disk::{Disk, ReadBuffer, fault, write_again, write_zeros};
use crate::error::{DiskOperation, Fault};
use crate::identity::Identity;
use consensus::{Position, Promise};
use std::collections::VecDeque;
use std::sync::Arc;

/// An error from WAL recovery.
#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    /// A disk operation failed.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// Synced data is unreadable. The log was not modified.
    #[error("{segment} is corrupt at byte {offset}: synced data is unreadable; the WAL was not modified")]
    Damaged {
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
    /// A record has a valid checksum but is inconsistent with earlier records. The log was not modified.
    #[error("{segment}: the record at byte {offset} is inconsistent with earlier records; the WAL was not modified")]
    Inconsistent {
        /// The segment's path.
        segment: String,
        /// The record's offset.
        offset: u64,
    },
    /// The log belongs to another member.
    #[error("{segment} belongs to {found}, not to {wanted}")]
    Stranger {
        /// The segment's path.
        segment: String,
        /// The identity in the segment header.
        found: Identity,
        /// This member's identity.
        wanted: Identity,
    },
    /// A segment was written by a newer release.
    #[error("{segment} has format {found}, but this release supports formats up to {known}")]
    Version {
        /// The segment's path.
        segment: String,
        /// The segment's format version.
        found: u32,
        /// The highest supported format version.
        known: u32,
    },
}

/// A recovered log: durable, and ready for writing.
pub(super) struct RecoveredLog {
    /// Never empty. The last segment is the active one.
    pub(super) segments: Vec<Segment>,
    pub(super) history: EpochHistory,
    pub(super) promise: Promise,
    pub(super) index: Index,
    /// Offset of the next record in the last segment.
    pub(super) tail: u64,
    /// The last segment's length.
    pub(super) allocated: u64,
    /// The next record's number.
    pub(super) next: u64,
}

/// Replays the log and repairs the effects of a crash.
pub(super) fn recover(disk: &Disk, identity: Identity) -> Result<RecoveredLog, RecoveryError> {
    let mut void = segment::list(disk)?;
    for listed in &void {
        refuse_others(disk, listed, identity)?;
    }
    let start = void.iter().rposition(|listed| listed.header().is_some_and(|header| header.fresh)).unwrap_or(0);
    let live = void.split_off(start);
    let mut walk = LogScanner::begin(disk, identity, &live)?;
    walk.read_all()?;
    let end = walk.judge()?;
    walk.mend(end, void)?;
    let LogScanner { history, promise, mut index, next, read, .. } = walk;

    let mut recovery =
        RecoveredLog { segments: Vec::new(), history, promise, index: Index::after(0), tail: 0, allocated: 0, next };
    for (listed, (base, end)) in live.into_iter().zip(read) {
        let file = Arc::new(listed.file);
        index.add_segment(listed.number, Arc::clone(&file));
        recovery.segments.push(Segment { number: listed.number, base, file });
        (recovery.tail, recovery.allocated) = (end, listed.length);
    }
    recovery.index = index;
    Ok(recovery)
}

fn refuse_others(disk: &Disk, listed: &FoundSegment, wanted: Identity) -> Result<(), RecoveryError> {
    let segment = || disk.describe(&segment::path(listed.number));
    match &listed.found {
        FirstSector::Header(header) if header.identity != wanted => {
            Err(RecoveryError::Stranger { segment: segment(), found: header.identity, wanted })
        }
        &FirstSector::Later(found) => Err(RecoveryError::Version { segment: segment(), found, known: FORMAT }),
        FirstSector::Header(_) | FirstSector::Bad => Ok(()),
    }
}

/// The location of a record.
#[derive(Clone, Copy)]
struct RecordLocation {
    /// Index into the live segments.
    live: usize,
    offset: u64,
}

/// Scans the log record by record.
struct LogScanner<'a> {
    disk: &'a Disk,
    identity: Identity,
    live: &'a [FoundSegment],
    history: EpochHistory,
    promise: Promise,
    index: Index,
    /// The next expected record number.
    next: u64,
    /// The last record proven durable.
    synced: u64,
    /// Numbers and locations of the records after `synced`.
    unsure: VecDeque<(u64, RecordLocation)>,
    /// The base position and end offset of each scanned segment.
    read: Vec<(Position, u64)>,
}

impl<'a> LogScanner<'a> {
    fn begin(disk: &'a Disk, identity: Identity, live: &'a [FoundSegment]) -> Result<LogScanner<'a>, RecoveryError> {
        let Some(first) = live.first() else {
            return Err(RecoveryError::Missing { segment: disk.describe(&segment::path(1)) });
        };
        let Some(header) = first.header() else {
            return Err(RecoveryError::Damaged { segment: disk.describe(&segment::path(first.number)), offset: 0 });
        };
        Ok(LogScanner {
            disk,
            identity,
            live,
            history: EpochHistory::after(header.base),
            promise: header.promise,
            index: Index::after(header.base.index),
            next: header.first,
            synced: header.synced,
            unsure: VecDeque::new(),
            read: Vec::new(),
        })
    }

    /// Reads segments up to the first discontinuity.
    fn read_all(&mut self) -> Result<(), RecoveryError> {
        for live in 0..self.live.len() {
            let listed = &self.live[live];
            let Some(header) = listed.header() else { break };
            if listed.number != self.live[0].number + live as u64 || header.first > self.next {
                break;
            }
            if header.first < self.next || header.base != self.history.last() || header.promise != self.promise {
                return Err(self.inconsistent(RecordLocation { live, offset: 0 }));
            }
            self.hear(header.synced);
            self.read.push((header.base, HEADER));
            self.read_segment(live)?;
        }
        Ok(())
    }

    /// Reads records up to the first missing or invalid one.
    fn read_segment(&mut self, live: usize) -> Result<(), RecoveryError> {
        let listed = &self.live[live];
        let path = segment::path(listed.number);
        let seed = ChecksumSeed::of(self.identity, listed.number);
        let mut window = ReadBuffer::new(&listed.file, listed.length);
        let mut offset = HEADER;
        loop {
            self.read[live].1 = offset;
            let at = window.at(offset, RECORD_HEADER).map_err(fault(self.disk, DiskOperation::Read, &path))?;
            let Some(head) = RecordHead::decode(at) else { break };
            if head.length == 0 || head.number != self.next || head.size() > listed.length - offset {
                break;
            }
            let record = window.at(offset, head.size() as usize).map_err(fault(self.disk, DiskOperation::Read, &path))?;
            if !head.matches(record, seed, offset) {
                break;
            }
            let payload = &record[RECORD_HEADER..RECORD_HEADER + head.length as usize];
            let place = RecordLocation { live, offset };
            self.take(payload, place).ok_or_else(|| self.inconsistent(place))?;
            self.hear(head.synced);
            self.unsure.push_back((self.next, place));
            self.next += 1;
            offset += head.size();
        }
        Ok(())
    }

    /// Replays one record. Returns `None` if it is inconsistent with earlier records.
    fn take(&mut self, payload: &[u8], place: RecordLocation) -> Option<()> {
        let payload = Payload::decode(payload)?;
        if let Some(promise) = payload.promise {
            self.promise = promise;
        }
        let Some(append) = payload.append else {
            return Some(());
        };
        if append.after.index < self.history.base().index {
            // The first retained segment's base entry was later overwritten, so the log starts at the truncation point.
            self.history = EpochHistory::after(append.after);
        } else if self.history.holds(append.after) {
            self.history.truncate(append.after);
        } else {
            return None;
        }
        for (base, _) in &mut self.read {
            if base.index > append.after.index {
                *base = append.after;
            }
        }
        for entry in append.entries() {
            self.history.push(entry?.position);
        }
        let number = self.live[place.live].number;
        self.index.append(number, place.offset, append.after.index, u64::from(append.count));
        Some(())
    }

    /// Marks all records up to `synced` as proven durable.
    fn hear(&mut self, synced: u64) {
        self.synced = self.synced.max(synced);
        while self.unsure.front().is_some_and(|unsure| unsure.0 <= self.synced) {
            self.unsure.pop_front();
        }
    }

    /// Verifies that no durable record is missing after the last valid one. Returns the offset up to which the tail must be
    /// zeroed.
    fn judge(&mut self) -> Result<u64, RecoveryError> {
        let last = self.read.len() - 1;
        let tail = self.read[last].1;
        let mut witnessed = 0;
        let mut clear = tail;
        for (live, listed) in self.live.iter().enumerate().skip(last) {
            let path = segment::path(listed.number);
            let seed = ChecksumSeed::of(self.identity, listed.number);
            if live > last {
                witnessed = witnessed.max(listed.header().map_or(0, |header| header.synced));
            }
            let from = if live == last { tail } else { HEADER };
            let evidence = search(&listed.file, seed, from, listed.length, self.next).map_err(fault(
                self.disk,
                DiskOperation::Read,
                &path,
            ))?;
            witnessed = witnessed.max(evidence.synced);
            if live == last {
                clear = evidence.end;
            }
            if witnessed >= self.next {
                return Err(self.damaged(last));
            }
        }
        // Record numbers are contiguous across a gap in segment numbers, so the missing segment did exist.
        if let Some(later) = self.live.get(last + 1)
            && later.number != self.live[last].number + 1
            && later.header().is_some_and(|header| header.first == self.next)
        {
            return Err(self.damaged(last));
        }
        self.hear(witnessed);
        Ok(clear)
    }

    /// Builds the error for the corruption that stopped the scan in segment `last`.
    fn damaged(&self, last: usize) -> RecoveryError {
        let number = self.live[last].number;
        let describe = |number| self.disk.describe(&segment::path(number));
        match self.live.get(last + 1) {
            Some(later) if later.number != number + 1 => RecoveryError::Missing { segment: describe(number + 1) },
            Some(later) if later.header().is_none() => RecoveryError::Damaged { segment: describe(later.number), offset: 0 },
            _ => RecoveryError::Damaged { segment: describe(number), offset: self.read[last].1 },
        }
    }

    fn inconsistent(&self, place: RecordLocation) -> RecoveryError {
        let segment = self.disk.describe(&segment::path(self.live[place.live].number));
        RecoveryError::Inconsistent { segment, offset: place.offset }
    }

    /// Makes the replayed records durable and erases everything else.
    fn mend(&self, clear: u64, void: Vec<FoundSegment>) -> Result<(), RecoveryError> {
        let last = self.read.len() - 1;
        // Remove in reverse order, so that after a crash the log is still torn at the same record.
        for later in self.live[last + 1..].iter().rev() {
            self.remove(later.number)?;
        }
        self.sync_folder()?;

        let tail = self.read[last].1;
        let again = self.unsure.front().map_or(RecordLocation { live: last, offset: tail }, |unsure| unsure.1);
        for live in again.live..=last {
            let FoundSegment { number, file, .. } = &self.live[live];
            let path = segment::path(*number);
            let from = if live == again.live { again.offset } else { HEADER };
            // If the first record is not proven durable, neither is the segment header.
            let from = if from == HEADER { 0 } else { from };
            let end = self.read[live].1;
            let clear = if live == last { clear } else { end };
            if from == clear {
                continue;
            }
            write_again(file, from, end).map_err(fault(self.disk, DiskOperation::Write, &path))?;
            write_zeros(file, end, clear).map_err(fault(self.disk, DiskOperation::Write, &path))?;
            file.sync().map_err(fault(self.disk, DiskOperation::Sync, &path))?;
        }
        if !void.is_empty() {
            let FoundSegment { number, file, .. } = &self.live[0];
            let path = segment::path(*number);
            // The reset header must be durable before the obsolete segments are removed.
            write_again(file, 0, HEADER).map_err(fault(self.disk, DiskOperation::Write, &path))?;
            file.sync().map_err(fault(self.disk, DiskOperation::Sync, &path))?;
            for earlier in &void {
                self.remove(earlier.number)?;
            }
            self.sync_folder()?;
        }
        Ok(())
    }

    fn remove(&self, number: u64) -> Result<(), Fault> {
        let path = segment::path(number);
        self.disk.remove(&path).map_err(fault(self.disk, DiskOperation::Remove, &path))
    }

    fn sync_folder(&self) -> Result<(), Fault> {
        self.disk.sync_dir(segment::FOLDER).map_err(fault(self.disk, DiskOperation::Sync, segment::FOLDER))
    }
}
