//! Flushes: all changes since the previous flush, written to disk atomically.
//!
//! ```text
//!   flush() ──▶ FlushBatch ──▶ written in the background, in one transaction ──▶ flushed()
//! ```
//!
//! Each batch carries its applied position. The data file therefore always holds a consistent state
//! at some position, and the log supplies the rest. The next flush waits until the previous one is
//! durable.

use crate::{KeyChangeList, Keyspace, Revision, UnwrittenChanges, ValueStore};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::Position;

/// The changes since the last flush.
#[derive(Clone, Debug)]
pub struct FlushBatch {
    /// The last entry included.
    pub applied: Position,
    /// The complete metadata, encoded as a snapshot head.
    pub head: Bytes,
    /// Rows of granted or updated leases. `None` for revoked leases.
    pub leases: Vec<(i64, Option<Bytes>)>,
    /// New changes that have not been swept.
    pub changes: KeyChangeList,
    /// Sorted revisions of previously flushed changes that have since been swept.
    pub removed: Vec<Revision>,
}

impl<V: ValueStore> Keyspace<V> {
    /// Takes the changes since the last flush. Call [`Keyspace::flushed`] before flushing again.
    ///
    /// Only for write-behind value stores. Others do not track unflushed changes.
    pub fn flush(&mut self) -> FlushBatch {
        assert!(!self.has_partial_changes(), "cannot flush a partially applied command");
        let UnwrittenChanges { changes, removed } = self.values.take_unwritten();
        FlushBatch {
            applied: self.applied,
            head: self.head().into(),
            leases: self.leases.take_dirty(),
            changes,
            removed,
        }
    }

    /// Marks the last flush as durable.
    pub fn flushed(&mut self) {
        self.values.mark_durable();
    }
}
