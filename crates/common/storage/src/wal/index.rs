//! A sparse in-memory index from entries to their offsets in the segments.

use crate::disk::File;
use consensus::SmallMap;
use std::collections::VecDeque;
use std::sync::Arc;

/// Approximate maximum distance between two index points.
pub(super) const POINT_BYTES: u64 = 16 << 10;

/// Locates the records that contain the entries from `first` up to the next point.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct IndexPoint {
    pub(super) first: u64,
    pub(super) segment: u64,
    pub(super) offset: u64,
}

/// The index points of a log and the segment files that they refer to.
///
/// A truncation always starts a new point. A reader that starts at one point and stops at the next
/// point's first entry therefore never returns a truncated entry.
#[derive(Debug)]
pub(super) struct Index<F = File> {
    base: u64,
    last: u64,
    segments: SmallMap<u64, Arc<F>>,
    points: VecDeque<IndexPoint>,
    /// Whether the next append must start a new point.
    force_point: bool,
}

/// A run of records to read: its start, its file, and the last entry index to return from it.
pub(super) type RecordsToRead<F> = (IndexPoint, Arc<F>, u64);

impl<F> Index<F> {
    /// Creates an empty index that starts after `base`.
    pub(super) fn after(base: u64) -> Index<F> {
        Index {
            base,
            last: base,
            segments: SmallMap::new(),
            points: VecDeque::new(),
            force_point: true,
        }
    }

    /// Makes a segment available to readers.
    pub(super) fn add_segment(&mut self, number: u64, file: Arc<F>) {
        self.segments.insert(number, file);
    }

    pub(super) fn has_segment(&self, number: u64) -> bool {
        self.segments.contains_key(&number)
    }

    /// Indexes a record that truncates the log after index `after` and appends `count` entries.
    pub(super) fn append(&mut self, segment: u64, offset: u64, after: u64, count: u64) {
        if after < self.last {
            self.points.truncate(self.points.partition_point(|point| point.first <= after));
            self.force_point = true;
            self.last = after;
            self.base = self.base.min(after);
        }
        debug_assert_eq!(after, self.last, "entries must be contiguous");
        if count == 0 {
            return;
        }
        let near =
            |point: &IndexPoint| point.segment == segment && offset - point.offset < POINT_BYTES;
        if self.force_point || !self.points.back().is_some_and(near) {
            self.points.push_back(IndexPoint { first: after + 1, segment, offset });
            self.force_point = false;
        }
        self.last = after + count;
    }

    /// Drops the entries up to `base` and the segments before `segment`.
    pub(super) fn compact(&mut self, base: u64, segment: u64) {
        self.segments.retain(|&number, _| number >= segment);
        while self.points.front().is_some_and(|point| point.segment < segment) {
            self.points.pop_front();
        }
        self.base = base;
    }

    /// Resets the index to start after `base`. The caller must add the new segment.
    pub(super) fn reset(&mut self, base: u64) {
        *self = Index::after(base);
    }

    pub(super) fn base(&self) -> u64 {
        self.base
    }

    /// Plans a read of `first..=last`, or of the prefix that `points` index points cover. The plan
    /// is empty if `first` is not in the log.
    pub(super) fn plan(&self, first: u64, last: u64, points: usize) -> Vec<RecordsToRead<F>> {
        let mut plan = Vec::new();
        let last = last.min(self.last);
        if first <= self.base || first > last {
            return plan;
        }
        let start = self.points.partition_point(|point| point.first <= first) - 1;
        for number in (start..self.points.len()).take(points) {
            let point = self.points[number];
            if point.first > last {
                break;
            }
            let upto = self.points.get(number + 1).map_or(self.last, |next| next.first - 1);
            plan.push((point, Arc::clone(&self.segments[&point.segment]), upto.min(last)));
        }
        plan
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn points(index: &Index<()>, first: u64, last: u64) -> Vec<(u64, u64, u64)> {
        let plan = index.plan(first, last, 100);
        plan.iter().map(|(point, _, upto)| (point.first, point.offset, *upto)).collect()
    }

    #[test]
    fn truncation_starts_new_point() {
        let mut index = Index::after(0);
        index.add_segment(1, Arc::new(()));
        index.append(1, 512, 0, 5);
        index.append(1, 600, 5, 5);
        index.append(1, 700, 3, 1);
        assert_eq!(points(&index, 1, 100), [(1, 512, 3), (4, 700, 4)]);
        assert_eq!(points(&index, 4, 4), [(4, 700, 4)]);
        assert_eq!(points(&index, 5, 9), []);
    }

    #[test]
    fn empty_truncation_starts_point_at_next_append() {
        let mut index = Index::after(0);
        index.add_segment(1, Arc::new(()));
        index.append(1, 512, 0, 5);
        index.append(1, 600, 2, 0);
        index.append(1, 700, 2, 2);
        assert_eq!(points(&index, 1, 4), [(1, 512, 2), (3, 700, 4)]);
    }

    #[test]
    fn compact_drops_only_the_prefix() {
        let mut index = Index::after(0);
        for number in 1..=3 {
            index.add_segment(number, Arc::new(()));
            index.append(number, 512, (number - 1) * 10, 10);
        }
        index.compact(10, 2);
        assert_eq!(points(&index, 10, 30), []);
        assert_eq!(points(&index, 11, 25), [(11, 512, 20), (21, 512, 25)]);
    }
}
