//! Reads all valid entries of a WAL without modifying it, for offline verification and salvage.
//! Unlike [`super::remains`], it also returns the entries after a gap.

use super::header::{FORMAT, FirstSector, HEADER_BYTES, Header};
use super::record::{ALIGN, ChecksumSeed, Payload, RECORD_HEADER};
use super::recovery::RecoveryError;
use super::remains::{Place, ends_in_torn_write, read_sectors, record_at};
use super::segment::{self, DIR};
use super::summary::{LOG_SUMMARY, StoredSummary};
use crate::disk::{Disk, disk_error};
use crate::error::DiskOperation;
use crate::identity::Identity;
use crate::repair::{Component, Damage, set_aside_files};
use consensus::{Entry, Position};

/// The readable contents of a WAL.
#[derive(Default)]
pub struct LogSurvey {
    /// In order, possibly with gaps.
    pub entries: Vec<Entry>,
    /// The highest index that the log is known to have reached.
    pub last: u64,
    /// Whether an unknown number of entries may have followed `last`.
    pub is_end_lost: bool,
    /// See [`super::Log::lost`].
    pub lost: Option<Position>,
    pub damage: Vec<Damage>,
}

/// A valid record, segment header or summary.
struct Item {
    /// The next record's number, before and after this item.
    numbers: (u64, u64),
    /// The segment and the offset at which the item ends.
    end: (u64, usize),
    committed: u64,
    /// The entry before `entries`, which ended the log at that time.
    after: Option<Position>,
    entries: Vec<Entry>,
}

#[derive(Default)]
struct Scan {
    items: Vec<Item>,
    /// All records before this number are proven durable.
    durable_before: u64,
    invalid_headers: Vec<u64>,
    /// Whether more than the remains of sync marks follow the last valid record.
    has_invalid_end: bool,
    lost: Option<Position>,
}

impl LogSurvey {
    /// The owner of the log, according to its first valid segment header.
    pub fn identity(disk: &Disk) -> Option<Identity> {
        segment::list(disk).ok()?.iter().find_map(|segment| Some(segment.header()?.identity))
    }

    pub fn read(disk: &Disk, identity: Identity) -> Result<LogSurvey, RecoveryError> {
        let mut scan = Scan::default();
        let numbers = segment::numbers(disk)?;
        for &number in &numbers {
            scan.read_segment(disk, identity, number, &segment::path(number))?;
        }

        // The summary is replayed at its place among the records, so that it reveals a lost end.
        let stored = StoredSummary::read(disk, identity)?;
        if let Some(summary) = stored.valid() {
            let at = scan.items.partition_point(|item| {
                (item.end.0, item.numbers.1) <= (summary.segment, summary.next)
            });
            // A crash can leave a summary from before the last reset.
            if at > 0 || scan.items.is_empty() {
                scan.items.insert(
                    at,
                    Item::state(
                        summary.segment,
                        summary.next,
                        summary.hard_state.committed,
                        summary.last,
                    ),
                );
            }
            scan.durable_before = scan.durable_before.max(summary.next);
        }

        // Without a summary, corruption of the last records and their sync mark looks like a torn
        // write.
        let is_end_ambiguous = scan.has_invalid_end && stored.valid().is_none();
        let (mut survey, end, offset) = scan.replay(disk);
        let is_end_known =
            survey.is_end_lost || stored.valid().is_some_and(|summary| summary.is_closed);
        if !is_end_known && !ends_in_torn_write(disk, identity, end, offset)? {
            survey.is_end_lost = true;
            survey.report(
                disk,
                &segment::path(end.segment),
                format!("the record at byte {offset} is corrupt"),
            );
        }
        survey.is_end_lost |= is_end_ambiguous;

        let newest = stored.valid().map_or(1, |summary| summary.segment);
        if numbers.last().is_none_or(|last| *last < newest) {
            survey.report(disk, &segment::path(newest), "the segment is missing".to_owned());
        }
        if stored == StoredSummary::Corrupt {
            survey.report(disk, LOG_SUMMARY, "the checksum does not match".to_owned());
        }
        Ok(survey)
    }

    /// The entries in the segments that repairs have set aside.
    pub fn set_aside_entries(disk: &Disk, identity: Identity) -> Result<Vec<Entry>, RecoveryError> {
        let mut scan = Scan::default();
        let mut paths = segment::kept(disk)?;
        for (original, path) in set_aside_files(disk, DIR)? {
            if let Some(number) = segment::number(&original) {
                paths.entry(number).or_insert(path);
            }
        }
        for (number, path) in paths {
            scan.read_segment(disk, identity, number, &path)?;
        }
        Ok(scan.replay(disk).0.entries)
    }

    fn report(&mut self, disk: &Disk, path: &str, detail: String) {
        self.damage.push(Damage { component: Component::Log, file: disk.describe(path), detail });
    }

    fn append(&mut self, after: Position, entries: Vec<Entry>, committed: u64) {
        self.truncate(after.index);
        if self.entries.last().is_some_and(|last| last.position.epoch != after.epoch) {
            // The records in the gap span a leader change, so they may have replaced uncommitted
            // entries.
            self.truncate(committed);
        }
        self.last = entries.last().map_or(after.index, |entry| entry.position.index);
        self.entries.extend(entries);
        self.is_end_lost = false;
    }

    fn truncate(&mut self, last: u64) {
        self.entries.truncate(self.entries.partition_point(|entry| entry.position.index <= last));
    }
}

impl Scan {
    fn read_segment(
        &mut self,
        disk: &Disk,
        identity: Identity,
        segment: u64,
        path: &str,
    ) -> Result<(), RecoveryError> {
        let (bytes, _) =
            read_sectors(disk, path).map_err(disk_error(disk, DiskOperation::Read, path))?;
        match Header::decode(&bytes) {
            FirstSector::Header(header)
                if (header.identity, header.segment) == (identity, segment) =>
            {
                if header.is_reset {
                    *self = Scan::default();
                }
                self.durable_before = self.durable_before.max(header.synced + 1);
                self.lost = self.lost.max(header.lost);
                self.items.push(Item::state(
                    segment,
                    header.first,
                    header.hard_state.committed,
                    header.base,
                ));
            }
            FirstSector::UnsupportedFormat(found) => {
                return Err(RecoveryError::Version {
                    segment: disk.describe(path),
                    found,
                    supported: FORMAT,
                });
            }
            FirstSector::Header(_) | FirstSector::Invalid => self.invalid_headers.push(segment),
        }

        // A record's checksum does not depend on the header, so the search continues past any
        // damage.
        let seed = ChecksumSeed::of(identity, segment);
        let mut offset = HEADER_BYTES as usize;
        let mut valid_end = offset;
        while offset < bytes.len() {
            let Some((header, payload)) = record_at(&bytes, seed, offset) else {
                offset += ALIGN as usize;
                continue;
            };
            offset += header.size() as usize;
            valid_end = offset;
            self.durable_before = self.durable_before.max(header.synced + 1);
            self.items.extend(Item::record(header.number, (segment, offset), payload));
        }

        self.has_invalid_end =
            bytes.iter().skip(valid_end).filter(|byte| **byte != 0).count() > RECORD_HEADER;
        Ok(())
    }

    /// Also returns the place and the offset at which the valid records end.
    fn replay(self, disk: &Disk) -> (LogSurvey, Place, u64) {
        let mut survey = LogSurvey { is_end_lost: true, lost: self.lost, ..LogSurvey::default() };
        let report_gap = |survey: &mut LogSurvey, (segment, offset): (u64, usize), records: u64| {
            survey.is_end_lost = true;
            survey.report(
                disk,
                &segment::path(segment),
                format!("unreadable or missing records after byte {offset}: {records}"),
            );
        };

        let (mut next, mut end) =
            self.items.first().map_or((u64::MAX, (u64::MAX, 0)), |item| (item.numbers.0, item.end));
        let mut committed = 0;
        for item in self.items {
            if item.numbers.0 > next {
                if next >= self.durable_before {
                    // A torn write, which was never acknowledged.
                    break;
                }
                report_gap(&mut survey, end, item.numbers.0 - next);
            }

            next = item.numbers.1;
            end = end.max(item.end);
            if let Some(after) = item.after {
                survey.append(after, item.entries, committed);
            }
            if !survey.is_end_lost {
                committed = committed.max(item.committed);
            }
        }

        if next < self.durable_before {
            report_gap(&mut survey, end, self.durable_before - next);
        }

        // A crash can tear the header of a segment that has no durable record.
        for segment in self.invalid_headers.into_iter().filter(|segment| *segment <= end.0) {
            survey.report(
                disk,
                &segment::path(segment),
                "the header is corrupt or belongs to another log".to_owned(),
            );
        }
        (survey, Place { segment: end.0, next }, end.1 as u64)
    }
}

impl Item {
    fn state(segment: u64, next: u64, committed: u64, last: Position) -> Item {
        Item {
            numbers: (next, next),
            end: (segment, HEADER_BYTES as usize),
            committed,
            after: Some(last),
            entries: Vec::new(),
        }
    }

    /// Returns `None` for a sync mark or a malformed payload.
    fn record(number: u64, end: (u64, usize), payload: &[u8]) -> Option<Item> {
        let Payload { hard_state, append } = Payload::decode(payload)?;
        let entries = append
            .iter()
            .flat_map(|append| append.entries())
            .map(|entry| Some(entry?.to_entry()))
            .collect::<Option<_>>()?;
        let committed = hard_state.map_or(0, |hard_state| hard_state.committed);
        Some(Item {
            numbers: (number, number + 1),
            end,
            committed,
            after: append.map(|append| append.after),
            entries,
        })
    }
}
