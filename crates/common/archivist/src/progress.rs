//! Tracks the writes that a member has applied and does not know to be archived, and bounds the
//! times at which they were committed.
//!
//! The time at which a member applies a write is only an upper bound, because the member may lag.
//! For a lower bound, it repeats a linearizable read, called a *sync*: a write that is applied
//! after a sync has ended was committed after that sync began. This also works under a Go or Java
//! leader.

use crate::{Mark, Moment, Now, TIME_TOLERANCE_MS};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use consensus::Position;

/// Time within which applied writes share a batch, and thus a timestamp.
const RESOLUTION_MS: u64 = 5;
/// Maximum number of batches. At the limit, neighboring batches are merged.
const BATCHES_MAX: usize = 1 << 16;

/// A member's unarchived writes and its latest sync.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    batches: VecDeque<Batch>,
    /// The last batch that was removed because it is archived.
    forgotten: Option<Batch>,
    /// The applied position, and its revision or zxid.
    applied: Option<(Position, u64)>,
    /// The latest sync whose position is recorded as applied.
    sync: Option<Barrier>,
    /// A later sync whose position is not recorded yet.
    next_sync: Option<Barrier>,
    /// The applied position after the first sync. Entries up to it may come from a copied data
    /// directory. Later ones were committed by the running cluster.
    inherited: Option<Position>,
}

/// Consecutive writes that were applied at about the same time.
#[derive(Clone, Copy, Debug)]
struct Batch {
    position: Position,
    point: u64,
    /// The start of the last sync before the first write.
    earliest: Option<Now>,
    /// The time from which the first write counts toward the backup's lag.
    lags_since_ms: u64,
    first_applied_ms: u64,
    last_applied: Now,
}

/// A completed sync. `position` includes every write that was committed when it started.
#[derive(Clone, Copy, Debug)]
struct Barrier {
    position: Position,
    started: Now,
    ended_ms: u64,
}

impl Progress {
    /// The time between the starts of two syncs, for a backup interval.
    pub fn sync_interval_ms(interval_ms: u64) -> u64 {
        (interval_ms / 4).clamp(50, 400)
    }

    /// Records the applied position with its revision or zxid.
    pub fn record(&mut self, position: Position, point: u64, now: Now) {
        if self.applied.replace((position, point)).is_some_and(|(previous, _)| previous == position)
        {
            return;
        }

        // The position moves back if a ZooKeeper server replaces its history with its leader's.
        self.forgotten.take_if(|batch| batch.position >= position);
        while self.batches.back().is_some_and(|batch| batch.position >= position) {
            self.batches.pop_back();
        }
        let batch = Batch {
            position,
            point,
            earliest: self.sync.map(|sync| sync.started),
            lags_since_ms: self.unsynced_since_ms(now).unwrap_or(now.monotonic_ms),
            first_applied_ms: now.monotonic_ms,
            last_applied: now,
        };
        match self.batches.back_mut() {
            Some(last) if now.monotonic_ms < last.first_applied_ms + RESOLUTION_MS => {
                last.extend(&batch)
            }
            _ => self.batches.push_back(batch),
        }

        self.merge_if_full();
        self.complete_sync();
    }

    /// Records that the member has applied `position`, which includes everything that was committed
    /// at `started`.
    pub fn record_sync(&mut self, position: Position, started: Now, now: Now) {
        self.next_sync = Some(Barrier { position, started, ended_ms: now.monotonic_ms });
        self.complete_sync();
    }

    pub fn has_unarchived_writes(&self) -> bool {
        !self.batches.is_empty()
    }

    /// The age of the oldest write that the cluster may have committed, and that is not known to be
    /// archived.
    pub(crate) fn lag_ms(&self, now: Now) -> u64 {
        let since_ms =
            self.batches.front().map(|batch| batch.lags_since_ms).or(self.unsynced_since_ms(now));
        since_ms.map_or(0, |since_ms| now.monotonic_ms.saturating_sub(since_ms))
    }

    pub(crate) fn applied(&self) -> Option<(Position, u64)> {
        self.applied
    }

    pub(crate) fn inherited(&self) -> Option<Position> {
        self.inherited
    }

    /// When the oldest unarchived write was applied.
    pub(crate) fn oldest_ms(&self) -> Option<u64> {
        self.batches.front().map(|batch| batch.first_applied_ms)
    }

    /// Whether the member applies writes as they are committed.
    pub(crate) fn is_current(&self, now: Now) -> bool {
        self.has_synced_since(now.monotonic_ms.saturating_sub(TIME_TOLERANCE_MS))
    }

    pub(crate) fn has_synced_since(&self, monotonic_ms: u64) -> bool {
        self.sync.is_some_and(|sync| sync.started.monotonic_ms >= monotonic_ms)
    }

    /// Whether the member reaches a quorum: its syncs succeed, however slowly.
    pub(crate) fn has_quorum(&self, now: Now) -> bool {
        self.sync.is_some_and(|sync| {
            let took_ms = sync.ended_ms.saturating_sub(sync.started.monotonic_ms);
            now.monotonic_ms <= sync.ended_ms + 2 * took_ms + TIME_TOLERANCE_MS
        })
    }

    /// Returns the marks for the writes up to `position`, and a time before which no later entry
    /// was committed. If the wall clock has stepped, the bounds hold for both its old and its new
    /// setting.
    pub(crate) fn marks_upto(&self, position: Position, now: Now) -> (Vec<Mark>, u64) {
        let count = self.batches.partition_point(|batch| batch.position <= position);
        let lower_bound = |time: Option<Now>| time.map_or(0, |time| time.bounds(now).0);

        let mut time_ms = now.wall_ms;
        let mut marks = Vec::with_capacity(count);
        for batch in self.batches.range(..count).rev() {
            time_ms = time_ms.min(batch.last_applied.bounds(now).1);
            let moment = Moment { time_ms, point: batch.point };
            marks.push(Mark {
                position: batch.position,
                moment,
                earliest_ms: lower_bound(batch.earliest),
            });
        }
        marks.reverse();

        let confirmed = self
            .batches
            .get(count)
            .map_or(self.sync.map(|sync| sync.started), |next| next.earliest);
        (marks, lower_bound(confirmed))
    }

    /// Removes the writes up to `position`, which are archived.
    pub(crate) fn forget_upto(&mut self, position: Position) {
        let count = self.batches.partition_point(|batch| batch.position <= position);
        self.forgotten = self.batches.drain(..count).next_back().or(self.forgotten);
    }

    /// Counts the removed writes as unarchived again, because the archive has lost some of them.
    /// Their commit times are unknown.
    pub(crate) fn recall(&mut self) {
        if let Some(batch) = self.forgotten.take() {
            self.batches.push_front(Batch { earliest: None, ..batch });
        }
    }

    /// Since when the cluster may have committed writes that this member lacks, unless it is
    /// current.
    fn unsynced_since_ms(&self, now: Now) -> Option<u64> {
        let synced_ms = self.sync.map_or(0, |sync| sync.started.monotonic_ms);
        (!self.is_current(now)).then_some(synced_ms)
    }

    fn complete_sync(&mut self) {
        let Some((applied, _)) = self.applied else { return };
        if let Some(sync) = self.next_sync.take_if(|sync| sync.position <= applied) {
            self.sync = Some(sync);
            self.inherited.get_or_insert(applied);
        }
    }

    /// Merges the batches within time slices of equal length, so that old and new writes keep about
    /// the same resolution.
    fn merge_if_full(&mut self) {
        if self.batches.len() < BATCHES_MAX {
            return;
        }
        let mut batches = Vec::from(core::mem::take(&mut self.batches));
        let span_ms = batches[batches.len() - 1].first_applied_ms - batches[0].first_applied_ms;
        let slice_ms = span_ms / (BATCHES_MAX as u64 / 2) + 1;
        batches.dedup_by(|next, kept| {
            let is_merged = next.first_applied_ms < kept.first_applied_ms + slice_ms;
            if is_merged {
                kept.extend(next);
            }
            is_merged
        });
        self.batches = batches.into();
    }
}

impl Batch {
    fn extend(&mut self, next: &Batch) {
        *self = Batch {
            position: next.position,
            point: next.point,
            last_applied: next.last_applied,
            ..*self
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(monotonic_ms: u64) -> Now {
        Now { monotonic_ms, wall_ms: monotonic_ms }
    }

    fn apply(progress: &mut Progress, index: u64, monotonic_ms: u64) {
        progress.record(Position::new(1, index), index, at(monotonic_ms));
    }

    #[test]
    fn lag_counts_from_the_last_sync_of_a_lagging_member() {
        let mut progress = Progress::default();
        apply(&mut progress, 1, 100);
        progress.record_sync(Position::new(1, 1), at(200), at(210));
        progress.forget_upto(Position::new(1, 1));
        assert_eq!(progress.lag_ms(at(900)), 0);
        assert_eq!(progress.lag_ms(at(9200)), 9000);

        apply(&mut progress, 2, 60_000);
        assert_eq!(progress.lag_ms(at(60_200)), 60_000);
        assert_eq!(progress.marks_upto(Position::new(1, 2), at(60_200)).0[0].earliest_ms, 200);
    }

    #[test]
    fn long_outage_keeps_the_memory_bounded_and_the_resolution_even() {
        let mut progress = Progress::default();
        (1..360_000).for_each(|index| apply(&mut progress, index, index * 10));

        assert!(progress.batches.len() < BATCHES_MAX);
        assert!(
            progress
                .batches
                .iter()
                .all(|batch| batch.last_applied.monotonic_ms - batch.first_applied_ms < 300)
        );
        assert_eq!(progress.batches.back().unwrap().point, 359_999);
    }
}
