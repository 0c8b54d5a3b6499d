//! Replaces a corrupt WAL with one segment that starts at the state machine's durable position.
//!
//! | Provable from [`super::remains`] | New log | [`Log::lost`] |
//! |---|---|---|
//! | All later entries | These entries | none |
//! | The end of the log | The committed entries before the corruption | that end |
//! | Only the term | The same | the end of that term |
//! | Not even the term and vote | No repair | |
//!
//! If entries are lost, the new log is in the next term. Every leader that knows of their
//! acknowledgement is then outdated, and its successor starts without a match index. Go etcd never
//! lowers a match index, and would not resend the entries otherwise.
//!
//! One rename commits the repair. The segment header carries the bound, in a format that earlier
//! releases reject. The old segments are kept until the log has reached the bound.

use super::Log;
use super::header::{FirstSector, Header, SECTOR};
use super::record::{ChecksumSeed, RecordContext, encode};
use super::remains::Remains;
use super::segment::{self, DIR, Segment};
use crate::disk::{Disk, disk_error, remove_if_exists};
use crate::error::{DiskError, DiskOperation};
use crate::identity::Identity;
use crate::repair::set_aside_copy;
use consensus::{Entry, EntrySink, GatherBuffer, HardState, Position};

const TEMP_FILE: &str = "log/rebuilt.tmp";

/// The planned replacement of a corrupt WAL.
pub struct LogRepair {
    disk: Disk,
    header: Header,
    entries: Vec<Entry>,
    /// The segment to keep a copy of, for diagnosis.
    set_aside: Option<u64>,
}

impl LogRepair {
    /// Plans a repair without changing the disk. Returns `None` if the latest term and vote are
    /// lost.
    ///
    /// Everything up to `covered` must be durable outside the WAL. `is_end_lost` states that the
    /// log was longer than it appears.
    pub fn plan(
        disk: &Disk,
        identity: Identity,
        covered: Position,
        is_end_lost: bool,
    ) -> Result<Option<LogRepair>, DiskError> {
        let remains = Remains::read(disk, identity, covered, is_end_lost)?;
        if !remains.is_vote_known {
            return Ok(None);
        }

        // The commit index must be the latest too: a member with two membership changes must know
        // that the first is committed.
        let complete = match remains.last {
            Some(last) if remains.is_hard_state_latest => remains.count_up_to(last),
            _ => None,
        };
        let Remains {
            mut entries,
            committed,
            mut hard_state,
            last,
            mut lost,
            unused,
            corrupt_segments,
            ..
        } = remains;
        let set_aside = corrupt_segments.first().copied();

        // Records in a gap may have replaced any entry that is not known to be committed.
        entries.truncate(complete.unwrap_or((committed - covered.index) as usize));
        if complete.is_none() {
            lost = lost.max(Some(last.unwrap_or(Position::new(hard_state.epoch, u64::MAX))));
            hard_state = HardState { epoch: hard_state.epoch + 1, vote: None, ..hard_state };
        }

        let end = entries.last().map_or(covered, |entry| entry.position);
        let header = Header {
            identity,
            segment: unused.segment,
            first: unused.next,
            synced: unused.next - 1,
            base: covered,
            hard_state: HardState { committed: committed.min(end.index), ..hard_state },
            is_reset: true,
            lost: lost.filter(|&lost| lost > end),
        };
        Ok(Some(LogRepair { disk: disk.clone(), header, entries, set_aside }))
    }

    /// The value of [`Log::lost`] after the repair.
    pub fn lost(&self) -> Option<Position> {
        self.header.lost
    }

    /// Durably replaces the log, which must not be open.
    pub fn execute(self) -> Result<(), DiskError> {
        let disk = &self.disk;
        if let Some(number) = self.set_aside {
            set_aside_copy(disk, &segment::path(number))?;
        }

        remove_if_exists(disk, TEMP_FILE)?;
        let file =
            disk.create(TEMP_FILE).map_err(disk_error(disk, DiskOperation::Create, TEMP_FILE))?;
        let bytes = self.encode();
        let slices: Vec<&[u8]> = bytes.slices(0).collect();
        file.write_vectored_at(0, &slices).map_err(disk_error(
            disk,
            DiskOperation::Write,
            TEMP_FILE,
        ))?;
        file.sync().map_err(disk_error(disk, DiskOperation::Sync, TEMP_FILE))?;

        // The rename commits the repair. After a crash, recovery retires the old segments.
        let obsolete = segment::numbers(disk)?;
        disk.rename(TEMP_FILE, &segment::path(self.header.segment)).map_err(disk_error(
            disk,
            DiskOperation::Rename,
            TEMP_FILE,
        ))?;
        disk.sync_dir(DIR).map_err(disk_error(disk, DiskOperation::Sync, DIR))?;
        for number in obsolete {
            segment::retire(disk, number, self.lost().is_some())?;
        }
        disk.sync_dir(DIR).map_err(disk_error(disk, DiskOperation::Sync, DIR))
    }

    fn encode(&self) -> GatherBuffer {
        let mut bytes = GatherBuffer::default();
        self.header.encode(bytes.owned_mut());
        let seed = ChecksumSeed::of(self.header.identity, self.header.segment);
        let mut after = self.header.base;
        for (number, entry) in (self.header.first..).zip(&self.entries) {
            // All records are durable before the segment exists.
            let context =
                RecordContext { seed, offset: bytes.written() as u64, number, synced: number - 1 };
            encode(&mut bytes, context, None, Some((after, std::slice::from_ref(entry))));
            after = entry.position;
        }
        bytes
    }
}

impl Log {
    /// An upper bound on the entries that a repair has dropped, until the synced log has reached it
    /// again. The member may have acknowledged them, so it must not vote for a log that ends
    /// earlier, including its own.
    pub fn lost(&self) -> Option<Position> {
        self.lost
    }

    /// Removes the bound from the segment headers once the log, which must be synced, has reached
    /// it.
    pub(super) fn clear_reached_bound(&mut self) -> Result<(), DiskError> {
        let last = self.last();
        if self.lost.take_if(|lost| *lost <= last).is_none() {
            return Ok(());
        }

        self.assert_synced();

        for path in segment::kept(&self.disk)?.values() {
            remove_if_exists(&self.disk, path)?;
        }
        self.disk.sync_dir(DIR).map_err(disk_error(&self.disk, DiskOperation::Sync, DIR))?;

        // Recovery takes the highest bound of all headers, so each one must drop it.
        for Segment { number, file, .. } in &self.segments {
            let mut sector = vec![0; SECTOR];
            file.read_at(0, &mut sector)
                .map_err(self.segment_error(DiskOperation::Read, *number))?;
            if let FirstSector::Header(header) = Header::decode(&sector) {
                sector.clear();
                Header { lost: None, ..header }.encode(&mut sector);
                file.write_at(0, &sector)
                    .map_err(self.segment_error(DiskOperation::Write, *number))?;
                file.sync().map_err(self.segment_error(DiskOperation::Sync, *number))?;
            }
        }
        Ok(())
    }
}
