//! Verifies the segments of a WAL that is in use.
//!
//! Written records never change, so the scrub needs no lock. A segment leaves the index before its
//! file is removed, which distinguishes a compaction from a lost file.

use super::Log;
use super::header::{FirstSector, HEADER_BYTES, Header, SECTOR};
use super::index::Index;
use super::record::{ChecksumSeed, RECORD_HEADER, RecordHeader};
use super::segment;
use super::summary::{LOG_SUMMARY, StoredSummary};
use crate::repair::{Component, Damage};
use crate::scrub::{READ_BYTES, ScrubError, Scrubber, evict};
use crate::{Disk, DiskError, Identity, ReadBuffer};
use std::sync::{Arc, Mutex};

/// The records that a log had at one instant. It keeps no segment open.
pub struct LogScrub {
    disk: Disk,
    identity: Identity,
    index: Arc<Mutex<Index>>,
    segments: Vec<u64>,
    next_record: u64,
}

impl Log {
    /// Verifies the summary, which changes with every sync. Returns the damage if it had to be
    /// rewritten.
    pub fn scrub_summary(&mut self) -> Result<Option<Damage>, DiskError> {
        evict(&self.disk, LOG_SUMMARY);
        if self.summary.is_none()
            || StoredSummary::read(&self.disk, self.identity)?.valid().is_some()
        {
            return Ok(None);
        }
        self.sync()?;
        self.summary = None;
        self.unless_failed(|log| log.write_summary(false))?;
        Ok(Some(Damage::new(Component::Metadata, LOG_SUMMARY, "the file is missing or invalid")))
    }

    /// Prepares a scrub, which may run on any thread.
    pub fn plan_scrub(&self) -> LogScrub {
        let segments = self.segments.iter().map(|segment| segment.number).collect();
        let disk = self.disk.clone();
        let index = Arc::clone(&self.index);
        LogScrub { disk, identity: self.identity, index, segments, next_record: self.next_record }
    }
}

impl LogScrub {
    /// Verifies the segments that are still part of the log.
    pub fn run(&self, scrubber: &mut Scrubber<'_>) -> Result<(), ScrubError> {
        // Go backward, because a segment's header tells where its predecessor ends.
        let mut end = self.next_record;
        for &number in self.segments.iter().rev() {
            let verified = match self.verify(scrubber, number, end) {
                // A repair rewrites headers in place, and the read may have overlapped that.
                Err(ScrubError::Damaged(_)) => self.verify(scrubber, number, end),
                verified => verified,
            };
            if !self.is_live(number) {
                break;
            }
            if let Err(ScrubError::Damaged(damage)) = &verified {
                evict(&self.disk, &damage.file);
            }
            end = verified?;
        }
        Ok(())
    }

    /// Verifies a segment up to the record numbered `end`, and returns the number of its first
    /// record.
    fn verify(
        &self,
        scrubber: &mut Scrubber<'_>,
        number: u64,
        end: u64,
    ) -> Result<u64, ScrubError> {
        let path = segment::path(number);
        let unreadable = |error| ScrubError::of_read(Component::Log, &self.disk, &path, error);
        let corrupt = |at| {
            Damage::new(
                Component::Log,
                &path,
                format!("{} is corrupt at byte {at}", self.disk.describe(&path)),
            )
        };

        let file = scrubber.open(&self.disk, &path).map_err(unreadable)?;
        let length = file.len().map_err(unreadable)?;
        let mut window = ReadBuffer::with_capacity(&file, READ_BYTES);
        let first = match Header::decode(window.at(0, SECTOR).map_err(unreadable)?) {
            FirstSector::Header(header)
                if header.segment == number && header.identity == self.identity =>
            {
                header.first
            }
            _ => return Err(corrupt(0).into()),
        };

        let seed = ChecksumSeed::of(self.identity, number);
        let mut offset = HEADER_BYTES;
        for record in first..end {
            // A scrub is slow, and compaction may have dropped the segment meanwhile.
            if !self.is_live(number) {
                break;
            }

            let header =
                RecordHeader::decode(window.at(offset, RECORD_HEADER).map_err(unreadable)?)
                    .filter(|header| {
                        header.number == record
                            && header.length > 0
                            && offset + header.size() <= length
                    })
                    .ok_or_else(|| corrupt(offset))?;
            if !header.matches(
                window.at(offset, header.size() as usize).map_err(unreadable)?,
                seed,
                offset,
            ) {
                return Err(corrupt(offset).into());
            }
            offset += header.size();
            scrubber.pause()?;
        }
        Ok(first)
    }

    fn is_live(&self, number: u64) -> bool {
        self.index.lock().expect("index lock poisoned").has_segment(number)
    }
}
