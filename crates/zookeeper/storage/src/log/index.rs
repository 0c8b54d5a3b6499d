//! A sparse in-memory index from transactions to their offsets in the files.

use super::record::FILE_HEADER_BYTES;
use consensus::{Position, SmallMap};
use std::collections::VecDeque;
use std::sync::Arc;
use storage::File;

/// Approximate maximum distance between two index points.
pub(super) const POINT_BYTES: u64 = 16 << 10;

/// The location of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct IndexPoint {
    pub(super) position: Position,
    /// The zxid in the file's name.
    pub(super) file: u64,
    pub(super) offset: u64,
}

/// A file and the end offset of its records.
#[derive(Debug)]
struct FileWithWrittenEnd<F> {
    file: Arc<F>,
    end: u64,
}

/// A byte range of records to read.
#[derive(Debug)]
pub(super) struct LogFileRange<F = File> {
    pub(super) number: u64,
    pub(super) file: Arc<F>,
    pub(super) offset: u64,
    pub(super) end: u64,
}

/// The index points of a log and the files that they refer to.
#[derive(Debug)]
pub(super) struct Index<F = File> {
    /// The position preceding the first entry. Zxids alone cannot reveal a gap before it, because
    /// the counter restarts in each epoch.
    base: Position,
    files: SmallMap<u64, FileWithWrittenEnd<F>>,
    points: VecDeque<IndexPoint>,
}

impl<F> Index<F> {
    /// Creates an empty index that starts after `base`.
    pub(super) fn new(base: Position) -> Index<F> {
        Index { base, files: SmallMap::new(), points: VecDeque::new() }
    }

    pub(super) fn base(&self) -> Position {
        self.base
    }

    /// Makes a file available to readers, replacing any file with the same number.
    pub(super) fn add_file(&mut self, number: u64, file: Arc<F>) {
        self.files.insert(number, FileWithWrittenEnd { file, end: FILE_HEADER_BYTES });
    }

    /// Indexes a record appended to the last file.
    pub(super) fn append(&mut self, position: Position, file: u64, offset: u64, end: u64) {
        let near = |point: &IndexPoint| point.file == file && offset - point.offset < POINT_BYTES;
        if !self.points.back().is_some_and(near) {
            self.points.push_back(IndexPoint { position, file, offset });
        }
        self.extend(file, end);
    }

    /// Advances a file's end offset without adding a point, as for a duplicate record.
    pub(super) fn extend(&mut self, file: u64, end: u64) {
        self.files.get_mut(&file).expect("file is indexed").end = end;
    }

    /// Drops the files before `number`. The log then starts after `base`.
    pub(super) fn compact(&mut self, number: u64, base: Position) {
        self.base = base;
        self.files.retain(|&other, _| other >= number);
        while self.points.front().is_some_and(|point| point.file < number) {
            self.points.pop_front();
        }
    }

    /// Adds an index that ends directly before this one.
    pub(super) fn prepend(&mut self, mut earlier: Index<F>) {
        earlier.points.append(&mut self.points);
        self.points = earlier.points;
        for (&number, FileWithWrittenEnd { file, end }) in &earlier.files {
            self.files.insert(number, FileWithWrittenEnd { file: Arc::clone(file), end: *end });
        }
    }

    /// Drops file `number` and all later files.
    pub(super) fn truncate(&mut self, number: u64) {
        self.files.retain(|&other, _| other < number);
        while self.points.back().is_some_and(|point| point.file >= number) {
            self.points.pop_back();
        }
    }

    /// Replaces the last file with a copy that was truncated after `last`.
    pub(super) fn replace(&mut self, number: u64, file: Arc<F>, end: u64, last: Position) {
        self.files.insert(number, FileWithWrittenEnd { file, end });
        while self.points.back().is_some_and(|point| point.position > last) {
            self.points.pop_back();
        }
    }

    /// The last point at or before `position`, or else the first point.
    pub(super) fn before(&self, position: Position) -> Option<IndexPoint> {
        let after = self.points.partition_point(|point| point.position <= position);
        self.points.get(after.saturating_sub(1)).copied()
    }

    /// Returns the ranges to read, starting at or before `first`. Empty if the log starts later,
    /// because the caller assumes that the result has no gap.
    pub(super) fn plan(&self, first: Position) -> Vec<LogFileRange<F>> {
        if first < self.base {
            return Vec::new();
        }
        let Some(start) = self.before(first) else { return Vec::new() };
        let range = |(&number, indexed): (&u64, &FileWithWrittenEnd<F>)| {
            let offset = if number == start.file { start.offset } else { FILE_HEADER_BYTES };
            LogFileRange { number, file: Arc::clone(&indexed.file), offset, end: indexed.end }
        };
        self.files.range(start.file..).map(range).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64) -> Position {
        Position::new(1, index)
    }

    /// Three files, each with ten 10 KiB records.
    fn index() -> Index<()> {
        let mut index = Index::new(at(0));
        for number in [1, 11, 21] {
            index.add_file(number, Arc::new(()));
            for record in 0..10 {
                let offset = FILE_HEADER_BYTES + record * 10_240;
                index.append(at(number + record), number, offset, offset + 10_240);
            }
        }
        index
    }

    fn plan(index: &Index<()>, first: u64) -> Vec<(u64, u64)> {
        index.plan(at(first)).iter().map(|range| (range.number, range.offset)).collect()
    }

    #[test]
    fn plan_starts_at_or_before_requested_entry() {
        let index = index();
        assert_eq!(plan(&index, 0), [(1, 16), (11, 16), (21, 16)]);
        assert_eq!(plan(&index, 4), [(1, 16 + 2 * 10_240), (11, 16), (21, 16)]);
        assert_eq!(plan(&index, 30), [(21, 16 + 8 * 10_240)]);
        assert_eq!(plan(&Index::new(at(0)), 3), []);
    }

    #[test]
    fn plan_excludes_removed_files() {
        let mut index = index();
        index.compact(11, at(10));
        assert_eq!(plan(&index, 10), [(11, 16), (21, 16)]);
        // Some entries after index 4 were compacted.
        assert_eq!(plan(&index, 4), []);
        index.truncate(21);
        assert_eq!(plan(&index, 40), [(11, 16 + 8 * 10_240)]);
    }
}
