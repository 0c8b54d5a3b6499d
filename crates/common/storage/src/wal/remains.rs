//! Reads what remains of a corrupt WAL.
//!
//! ```text
//!   header │ 17 │ 18 │ ?? │ ?? │ 21 │ 22 │ summary
//! ```
//!
//! A gap may hide votes, entries and truncations. After it, the hard state and the end of the log
//! are unknown until a record, a segment header or the summary states them again. Entries need no
//! such care: a position identifies an entry and all entries before it (Raft §5.3), so the entries
//! that link the data file to the end of the log are the log.

use super::header::{FirstSector, HEADER_BYTES, Header, SECTOR};
use super::record::{ALIGN, ChecksumSeed, Payload, RECORD_HEADER, RecordHeader};
use super::segment;
use super::summary::{StoredSummary, Summary};
use super::tail_scan::is_torn;
use crate::disk::{Disk, disk_error, is_unreadable};
use crate::error::{DiskError, DiskOperation};
use crate::identity::Identity;
use consensus::{Entry, HardState, Position};
use std::io;

/// Upper bound on record numbers. It rejects most garbage before a checksum is computed.
const RECORD_NUMBER_MAX: u64 = 1 << 48;

/// The provable state of a corrupt WAL.
pub(super) struct Remains {
    covered: Position,
    /// Contiguous entries after `covered`. The log may have truncated them.
    pub(super) entries: Vec<Entry>,
    /// The index up to which `entries` are known to be committed.
    pub(super) committed: u64,
    /// The last hard state that is readable.
    pub(super) hard_state: HardState,
    /// Whether no gap follows `hard_state`.
    pub(super) is_hard_state_latest: bool,
    /// Whether `hard_state` has the latest term and vote, and `lost` is complete.
    pub(super) is_vote_known: bool,
    /// The end of the log, if it is known.
    pub(super) last: Option<Position>,
    /// The bound of an unfinished repair.
    pub(super) lost: Option<Position>,
    /// An unused segment number and record number.
    pub(super) unused: Place,
    /// The segments in which readable records border on a gap.
    pub(super) corrupt_segments: Vec<u64>,
}

/// A point between two records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub(super) struct Place {
    pub(super) segment: u64,
    /// The next record's number.
    pub(super) next: u64,
}

/// A valid record, segment header or summary.
struct Item {
    place: Place,
    /// The offset of the next record in the segment.
    end_offset: u64,
    kind: ItemKind,
    hard_state: Option<HardState>,
    last: Option<Position>,
    /// The entries beyond the data file, each with the position before it.
    entries: Vec<(Position, Entry)>,
}

/// In the order in which items at one place were written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ItemKind {
    Header,
    Summary,
    Record,
}

/// The valid parts of all segments.
#[derive(Default)]
struct Scan {
    items: Vec<Item>,
    /// All records before this number are proven durable.
    durable_before: u64,
    lost: Option<Position>,
    /// Whether an unreadable sector follows the last item.
    has_unreadable_end: bool,
}

impl Remains {
    /// Reads the log after `covered`. `is_end_lost` states that records followed the last readable
    /// one.
    pub(super) fn read(
        disk: &Disk,
        identity: Identity,
        covered: Position,
        is_end_lost: bool,
    ) -> Result<Remains, DiskError> {
        let stored = StoredSummary::read(disk, identity)?;
        let numbers = segment::numbers(disk)?;
        let mut scan = Scan::default();
        for &number in &numbers {
            let path = segment::path(number);
            scan.read_segment(disk, identity, number, covered).map_err(disk_error(
                disk,
                DiskOperation::Read,
                &path,
            ))?;
        }

        // An earlier release may have written to the log since the summary, and have voted.
        let has_header = scan.items.iter().any(|item| item.kind == ItemKind::Header);
        let summary = stored.valid().filter(|summary| !scan.proves_outdated(summary));
        if let Some(summary) = summary {
            scan.add_summary(summary);
        }

        let newest = scan.items.last().map_or(Place::default(), |item| item.place);
        let mut remains = Remains {
            covered,
            entries: Vec::new(),
            committed: covered.index,
            hard_state: HardState::default(),
            is_hard_state_latest: false,
            is_vote_known: false,
            last: None,
            lost: scan.lost,
            unused: Place {
                segment: numbers.iter().copied().fold(newest.segment, u64::max) + 1,
                next: scan.durable_before.max(newest.next + 1),
            },
            corrupt_segments: Vec::new(),
        };

        // The last readable record ends the log only after a clean close, or if a torn write
        // explains what follows it. Otherwise later entries may have been acknowledged.
        let (readable_end, offset, end) = remains.replay(scan.items, scan.durable_before);
        let is_end_known = end.next >= scan.durable_before
            && (summary.is_some_and(|summary| summary.is_closed)
                || readable_end == end
                    && !scan.has_unreadable_end
                    && ends_in_torn_write(disk, identity, end, offset)?);
        if is_end_lost || !is_end_known || remains.last.is_some_and(|last| last < covered) {
            remains.on_gap(readable_end.segment, end.segment);
        }

        // A current summary has the latest vote even across a gap, because each vote syncs it.
        remains.is_vote_known = remains.hard_state.epoch >= covered.epoch
            && (summary.is_some()
                || remains.is_hard_state_latest
                    && (has_header || stored == StoredSummary::Missing));
        remains.corrupt_segments.retain(|number| numbers.contains(number));
        Ok(remains)
    }

    /// The number of `entries` up to `position`, if they lead there.
    pub(super) fn count_up_to(&self, position: Position) -> Option<usize> {
        let count = usize::try_from(position.index.checked_sub(self.covered.index)?).ok()?;
        let found = if count == 0 { self.covered } else { self.entries.get(count - 1)?.position };
        (found == position).then_some(count)
    }

    /// Replays the items up to a torn tail. Returns the place and offset that they reach without
    /// the summary, and the place with it.
    fn replay(&mut self, items: Vec<Item>, durable_before: u64) -> (Place, u64, Place) {
        let mut readable_end = Place::default();
        let mut offset = 0;
        let mut end = Place::default();
        for item in items {
            if item.place.next > end.next {
                if end.next >= durable_before {
                    break;
                }
                if end.next > 0 || item.kind != ItemKind::Header {
                    self.on_gap(end.segment, item.place.segment);
                }
            }
            end = Place {
                next: item.place.next + u64::from(item.kind == ItemKind::Record),
                ..item.place
            };
            if item.kind != ItemKind::Summary {
                readable_end = end;
                offset = item.end_offset;
            }
            self.apply(item);
        }
        (readable_end, offset, end)
    }

    fn on_gap(&mut self, from_segment: u64, to_segment: u64) {
        self.last = None;
        self.is_hard_state_latest = false;
        self.corrupt_segments.extend([from_segment, to_segment]);
    }

    fn apply(&mut self, item: Item) {
        if let Some(hard_state) = item.hard_state {
            self.hard_state = hard_state;
            self.is_hard_state_latest = true;
        }
        for (previous, entry) in item.entries {
            if let Some(count) = self.count_up_to(previous) {
                self.entries.truncate(count);
                self.entries.push(entry);
            }
        }
        self.last = item.last.or(self.last);
        if let Some(last) = self.last.filter(|&last| self.count_up_to(last).is_some()) {
            self.committed = self.committed.max(self.hard_state.committed.min(last.index));
        }
    }
}

impl Scan {
    fn read_segment(
        &mut self,
        disk: &Disk,
        identity: Identity,
        segment: u64,
        covered: Position,
    ) -> io::Result<()> {
        let (bytes, unreadable_end) = read_sectors(disk, &segment::path(segment))?;
        self.has_unreadable_end |= unreadable_end > 0;
        if let FirstSector::Header(header) = Header::decode(&bytes)
            && (header.identity, header.segment) == (identity, segment)
        {
            if header.is_reset {
                self.items.clear();
            }
            self.durable_before = self.durable_before.max(header.synced + 1);
            self.lost = self.lost.max(header.lost);
            self.add_state(
                Place { segment, next: header.first },
                ItemKind::Header,
                header.hard_state,
                header.base,
            );
        }

        // The checksums do not depend on the header, and bind each record to its offset. So the
        // search can continue past any damage.
        let seed = ChecksumSeed::of(identity, segment);
        let mut offset = HEADER_BYTES as usize;
        while offset < bytes.len() {
            let Some((header, payload)) = record_at(&bytes, seed, offset) else {
                offset += ALIGN as usize;
                continue;
            };
            self.durable_before = self.durable_before.max(header.synced + 1);
            offset += header.size() as usize;
            if let Some(item) =
                decode_record(Place { segment, next: header.number }, payload, covered)
            {
                self.items.push(Item { end_offset: offset as u64, ..item });
                self.has_unreadable_end = unreadable_end > offset;
            }
        }
        Ok(())
    }

    /// Whether the log was written without an update of `summary`, as earlier releases do.
    fn proves_outdated(&self, summary: &Summary) -> bool {
        let vote = |hard_state: HardState| (hard_state.epoch, hard_state.vote);
        let is_unsummarized = |item: &Item| {
            let has_new_vote = item
                .hard_state
                .is_some_and(|hard_state| vote(hard_state) != vote(summary.hard_state));
            summary.is_closed || has_new_vote && item.place.next < self.durable_before
        };
        summary.is_closed && self.durable_before > summary.next
            || self
                .items
                .iter()
                .filter(|item| item.kind == ItemKind::Record && item.place.next >= summary.next)
                .any(is_unsummarized)
    }

    fn add_summary(&mut self, summary: Summary) {
        self.durable_before = self.durable_before.max(summary.next);
        self.lost = self.lost.max(summary.lost);
        let place = Place { segment: summary.segment, next: summary.next };
        self.add_state(place, ItemKind::Summary, summary.hard_state, summary.last);
    }

    fn add_state(&mut self, place: Place, kind: ItemKind, hard_state: HardState, last: Position) {
        let at = self.items.partition_point(|item| (item.place, item.kind) < (place, kind));
        let hard_state = Some(hard_state);
        let last = Some(last);
        self.items.insert(
            at,
            Item { place, end_offset: HEADER_BYTES, kind, hard_state, last, entries: Vec::new() },
        );
    }
}

/// Whether nothing but an interrupted write follows `offset`, the end of the valid records.
pub(super) fn ends_in_torn_write(
    disk: &Disk,
    identity: Identity,
    end: Place,
    offset: u64,
) -> Result<bool, DiskError> {
    let path = segment::path(end.segment);
    let seed = ChecksumSeed::of(identity, end.segment);
    match disk.open(&path).and_then(|file| is_torn(&file, seed, offset, end.next)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
        Err(error) if is_unreadable(&error) => Ok(false),
        result => result.map_err(disk_error(disk, DiskOperation::Read, &path)),
    }
}

/// Reads a file, with zeros for unreadable sectors. Also returns the end of the last such sector,
/// or 0.
pub(super) fn read_sectors(disk: &Disk, path: &str) -> io::Result<(Vec<u8>, usize)> {
    let file = disk.open(path)?;
    let mut bytes = vec![0; file.len()? as usize];
    let is_readable = |offset: usize, buffer: &mut [u8]| match file.read_at(offset as u64, buffer) {
        Err(error) if is_unreadable(&error) => Ok(false),
        result => result.map(|_| true),
    };
    let mut unreadable_end = 0;
    if !is_readable(0, &mut bytes)? {
        for (number, sector) in bytes.chunks_mut(SECTOR).enumerate() {
            if !is_readable(number * SECTOR, sector)? {
                sector.fill(0);
                unreadable_end = (number + 1) * SECTOR;
            }
        }
    }
    Ok((bytes, unreadable_end))
}

/// The valid record or sync mark at `offset`, with its payload.
pub(super) fn record_at(
    bytes: &[u8],
    seed: ChecksumSeed,
    offset: usize,
) -> Option<(RecordHeader, &[u8])> {
    let rest = &bytes[offset..];
    let header = RecordHeader::decode(rest)
        .filter(|header| header.synced < header.number && header.number < RECORD_NUMBER_MAX)?;
    let record = rest.get(..usize::try_from(header.size()).ok()?)?;
    header
        .matches(record, seed, offset as u64)
        .then(|| (header, &record[RECORD_HEADER..][..header.length as usize]))
}

/// Returns `None` for a sync mark or a malformed payload.
fn decode_record(place: Place, payload: &[u8], covered: Position) -> Option<Item> {
    let Payload { hard_state, append } = Payload::decode(payload)?;
    let mut item = Item {
        place,
        end_offset: 0,
        kind: ItemKind::Record,
        hard_state,
        last: None,
        entries: Vec::new(),
    };
    if let Some(append) = append {
        let mut previous = append.after;
        for entry in append.entries() {
            let entry = entry?;
            if entry.position.index > covered.index {
                item.entries.push((previous, entry.to_entry()));
            }
            previous = entry.position;
        }
        item.last = Some(previous);
    }
    Some(item)
}
