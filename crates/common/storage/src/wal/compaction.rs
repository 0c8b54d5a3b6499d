//! Removes the start of the log once its entries are durable elsewhere.
//!
//! ```text
//!   cut            0005 │ 0006 │ 0007 │ 0008 …    the log begins with 0008; the files before it stay
//!   remove_next           0006 │ 0007 │ 0008 …    one file, one sync of the folder
//!   remove_next                  0007 │ 0008 …
//! ```
//!
//! Each removal is synced before the next one, since a crash must not leave an earlier segment where a later one is gone. With many segments in a
//! slow folder that takes seconds, and a leader that writes nothing for so long is one no more. So a cut removes nothing itself: the log's thread
//! removes one segment at a time, between writes. A start after a crash in between finds a log that begins earlier, which the next cut makes up for.

use super::Log;
use super::segment::{self, FOLDER, Segment};
use crate::disk::fault;
use crate::error::{DiskOperation, Fault};
use consensus::Position;

/// Proof that everything up to a position is durable outside the WAL.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct DurablePosition {
    position: Position,
}

impl DurablePosition {
    /// Only the storage of a state machine may call this, after it has synced all changes up to `position`.
    pub fn assume_durable(position: Position) -> DurablePosition {
        DurablePosition { position }
    }

    /// The last entry whose effect is durable.
    pub fn position(&self) -> Position {
        self.position
    }
}

impl Log {
    /// Cuts off whole segments whose entries all have an index of at most `upto`, which may not be above `covered`. Their
    /// files go with [`Log::remove_next`].
    pub fn cut_below(&mut self, upto: u64, covered: &DurablePosition) -> Result<(), Fault> {
        let durable = covered.position().index;
        assert!(upto <= durable, "the log is never cut above what is durable elsewhere: {upto} > {durable}");
        let keep = self.segments.iter().rposition(|segment| segment.base.index <= upto).unwrap_or(0);
        if keep == 0 {
            return Ok(());
        }
        // The segment that the log will begin with carries the promise, so it has to be durable first.
        self.sync()?;
        let Segment { number, base, .. } = self.segments[keep];
        self.history.cut(base);
        self.index.lock().expect("the index is sound").cut(base.index, number);
        self.cut_off.extend(self.segments.drain(..keep).map(|gone| gone.number));
        Ok(())
    }

    /// How many segments were cut off whose files are still there.
    pub fn to_remove(&self) -> usize {
        self.cut_off.len()
    }

    /// Removes the file of one segment that was cut off, durably. Does nothing if there is none.
    pub fn remove_next(&mut self) -> Result<(), Fault> {
        self.unless_failed(|log| {
            let Some(number) = log.cut_off.pop_front() else { return Ok(()) };
            let path = segment::path(number);
            log.disk.remove(&path).map_err(fault(&log.disk, DiskOperation::Remove, &path))?;
            log.disk.sync_dir(FOLDER).map_err(fault(&log.disk, DiskOperation::Sync, FOLDER))
        })
    }
}
