//! Removes a prefix of the log once its entries are durable elsewhere.
//!
//! ```text
//!   compact        0005 │ 0006 │ 0007 │ 0008 …    the log starts at 0008; earlier files remain
//!   remove_next           0006 │ 0007 │ 0008 …    one unlink, one directory sync
//!   remove_next                  0007 │ 0008 …
//! ```
//!
//! Each removal is synced before the next, because a crash must not leave a gap between segments.
//! With many segments on a slow disk this takes seconds, and a leader that cannot write for that
//! long loses leadership. Compaction therefore only queues the segments, and the WAL thread removes
//! them one at a time between writes. After a crash the log may start earlier than it did; the next
//! compaction corrects that.

use super::Log;
use super::segment::{self, DIR, Segment};
use crate::disk::disk_error;
use crate::error::{DiskError, DiskOperation};
use consensus::Position;

/// Proof that everything up to a position is durable outside the WAL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DurablePosition {
    position: Position,
}

impl DurablePosition {
    /// Only the storage of a state machine may call this, after it has synced all changes up to
    /// `position`.
    pub fn assume_durable(position: Position) -> DurablePosition {
        DurablePosition { position }
    }

    /// The last entry whose effect is durable.
    pub fn position(&self) -> Position {
        self.position
    }
}

impl Log {
    /// Drops the segments whose entries are all at or below index `upto`, which must not exceed
    /// `covered`. [`Log::remove_next`] deletes their files.
    pub fn compact(&mut self, upto: u64, covered: &DurablePosition) -> Result<(), DiskError> {
        let durable = covered.position().index;
        assert!(upto <= durable, "cannot compact past the durable position: {upto} > {durable}");

        // A segment's base is the last entry before it, so it bounds all earlier segments.
        let first_retained =
            self.segments.iter().rposition(|segment| segment.base.index <= upto).unwrap_or(0);
        if first_retained == 0 {
            return Ok(());
        }

        // The new first segment carries the hard state, so it must be durable first.
        self.sync()?;
        let Segment { number, base, .. } = self.segments[first_retained];
        self.history.compact(base);
        self.index.lock().expect("index lock poisoned").compact(base.index, number);
        self.pending_removal
            .extend(self.segments.drain(..first_retained).map(|obsolete| obsolete.number));
        Ok(())
    }

    /// The index up to which the log must be compacted to take about `bytes` at most.
    pub fn index_for_size(&self, bytes: u64) -> u64 {
        let count =
            usize::try_from(bytes / self.options.segment_bytes).unwrap_or(usize::MAX).max(1);
        self.segments[self.segments.len().saturating_sub(count)].base.index
    }

    /// Number of compacted segments whose files await removal.
    pub fn pending_removals(&self) -> usize {
        self.pending_removal.len()
    }

    /// Durably removes the oldest compacted segment file, if any.
    pub fn remove_next(&mut self) -> Result<(), DiskError> {
        self.unless_failed(|log| {
            let Some(number) = log.pending_removal.pop_front() else { return Ok(()) };
            assert!(number < log.segments[0].number, "segment {number} is still part of the log");

            let path = segment::path(number);
            log.disk.remove_large(&path).map_err(disk_error(
                &log.disk,
                DiskOperation::Remove,
                &path,
            ))?;
            log.disk.sync_dir(DIR).map_err(disk_error(&log.disk, DiskOperation::Sync, DIR))
        })
    }
}
