//! Spreads a compaction's removals of large values over several flushes.
//!
//! Removing a row copies the rest of its [leaf](super::packing), and the old leaf is free only
//! after the flush. In one flush, a compaction could thus double the file, although it is the
//! remedy for a full disk.
//!
//! The oldest revisions go first. After a crash, each key has therefore lost a prefix of its
//! history, as in any interrupted sweep. That includes changes that are not in the file yet:
//! omitting one early would revive a deleted key, or leave a gap in its versions.

use super::file::{DataTotals, after};
use keyspace::Revision;
use std::collections::BTreeSet;
use std::mem;
use std::ops::Range;

/// Average row sizes at which rows share large leaves. At other sizes, all removals are flushed
/// together.
const PACKED_ROW_BYTES: Range<u64> = (1 << 10)..(128 << 10);
/// Number of removed rows that count as a run of their own, because a run can skip the other rows
/// of each transaction.
const REMOVED_ROWS_PER_RUN: u64 = 32;
/// Estimated number of rows that are copied for each run of removed rows.
const COPIED_ROWS_PER_RUN: u64 = 8;
/// A flush may copy the file's size divided by this number.
const COPIED_SHARE_DIVISOR: u64 = 32;
/// Lower bound of that limit.
const COPIED_BYTES_MIN: u64 = 4 << 20;

/// The revisions to remove that no flush has taken yet.
#[derive(Default)]
pub(super) struct PendingRemovals {
    revisions: BTreeSet<Revision>,
    has_deferred: bool,
}

impl PendingRemovals {
    pub(super) fn insert(&mut self, revision: Revision) {
        self.revisions.insert(revision);
    }

    pub(super) fn contains(&self, revision: &Revision) -> bool {
        self.revisions.contains(revision)
    }

    pub(super) fn count(&self) -> usize {
        self.revisions.len()
    }

    /// Whether the last call of [`PendingRemovals::take`] left some revisions.
    pub(super) fn has_deferred(&self) -> bool {
        self.has_deferred
    }

    /// Takes the revisions for the next flush of a file with these `totals`.
    pub(super) fn take(&mut self, totals: DataTotals) -> BTreeSet<Revision> {
        let deferred = self.first_deferred(totals).map(|first| self.revisions.split_off(&first));
        self.has_deferred = deferred.is_some();
        mem::replace(&mut self.revisions, deferred.unwrap_or_default())
    }

    fn first_deferred(&self, totals: DataTotals) -> Option<Revision> {
        let row_bytes = totals.bytes.checked_div(totals.changes)?;
        if !PACKED_ROW_BYTES.contains(&row_bytes) {
            return None;
        }

        let copied_bytes_max = (totals.bytes / COPIED_SHARE_DIVISOR).max(COPIED_BYTES_MIN);
        let runs_max = copied_bytes_max / (row_bytes * COPIED_ROWS_PER_RUN);
        let pairs = self.revisions.iter().zip(self.revisions.iter().skip(1));
        let mut run_starts =
            pairs.filter(|(previous, next)| !continues_run(previous, next)).map(|(_, next)| next);
        let limits = [
            run_starts.nth(runs_max as usize),
            self.revisions.iter().nth((runs_max * REMOVED_ROWS_PER_RUN) as usize),
        ];
        limits.into_iter().flatten().min().copied()
    }
}

/// Whether at most the rest of a transaction lies between two revisions.
pub(super) fn continues_run(previous: &Revision, next: &Revision) -> bool {
    *next == after(*previous) || *next == Revision::new(previous.main + 1, 0)
}
