//! The in-memory tail of the log.
//!
//! ```text
//!   on disk ...  (4,7) (4,8) (4,9) │ (4,10) (5,1) (5,2)
//!                             ▲      ▲                ▲
//!                          before    window         last
//! ```
//!
//! Zxids are not contiguous: each epoch counts from 1, and an empty epoch has no entries. Use
//! [`Position::precedes_zxid`] to test adjacency.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use consensus::{Entry, Position};

/// Approximate memory overhead per entry, in bytes: the window slot plus allocator overhead.
const ENTRY_OVERHEAD_BYTES: usize = 128;

/// The newest entries of the log.
#[derive(Clone, Debug)]
pub(crate) struct LogTail {
    before: Position,
    /// Entries, each with the cumulative byte count since process start, including that entry.
    window: VecDeque<(u64, Entry)>,
    /// Cumulative byte count at `before`.
    bytes_before: u64,
}

impl LogTail {
    /// Builds the initial window. If the log starts mid-epoch, or has a gap that only a snapshot
    /// covers, the window starts after the gap.
    pub(crate) fn new(before: Position, tail: Vec<Entry>) -> LogTail {
        let mut history = LogTail { before, window: VecDeque::new(), bytes_before: 0 };
        for entry in tail {
            if !history.last().precedes_zxid(entry.position) {
                history.reset(entry.position.before_zxid());
            }
            history.push(entry);
        }
        history
    }

    /// The position that precedes the window.
    pub(crate) fn before(&self) -> Position {
        self.before
    }

    /// The end of the log.
    pub(crate) fn last(&self) -> Position {
        self.window.back().map_or(self.before, |(_, entry)| entry.position)
    }

    /// Cumulative size of all entries since process start.
    pub(crate) fn bytes(&self) -> u64 {
        self.window.back().map_or(self.bytes_before, |&(bytes, _)| bytes)
    }

    /// Cumulative size up to and including `position`, clamped to the window.
    pub(crate) fn bytes_upto(&self, position: Position) -> u64 {
        self.index_after(position)
            .checked_sub(1)
            .map_or(self.bytes_before, |index| self.window[index].0)
    }

    pub(crate) fn push(&mut self, entry: Entry) {
        assert!(
            self.last().precedes_zxid(entry.position),
            "{} does not follow {}",
            entry.position,
            self.last()
        );
        let bytes = self.bytes() + entry.data.len() as u64;
        self.window.push_back((bytes, entry));
    }

    /// Whether `position` is in the window or equals `before`.
    pub(crate) fn contains(&self, position: Position) -> bool {
        self.floor(position) == Some(position)
    }

    /// The last position at or before `position`; `None` if that lies before the window.
    pub(crate) fn floor(&self, position: Position) -> Option<Position> {
        match self.index_after(position) {
            0 => (self.before <= position).then_some(self.before),
            index => Some(self.window[index - 1].1.position),
        }
    }

    /// The entries in the window after `position`, up to and including `upto`.
    pub(crate) fn between(
        &self,
        position: Position,
        upto: Position,
    ) -> impl Iterator<Item = &Entry> {
        let first = self.index_after(position);
        let end = self.index_after(upto);
        self.window.range(first..end.max(first)).map(|(_, entry)| entry)
    }

    /// Removes the entries after `position`, which must be in the window.
    pub(crate) fn truncate(&mut self, position: Position) {
        assert!(self.contains(position), "cannot truncate to {position}: not in the window");
        self.window.truncate(self.index_after(position));
    }

    /// Empties the window and restarts it after `position`.
    pub(crate) fn reset(&mut self, position: Position) {
        self.bytes_before = self.bytes();
        self.before = position;
        self.window.clear();
    }

    /// Evicts the oldest entries, no further than `upto`, until memory use is at most `bytes`.
    pub(crate) fn shrink(&mut self, bytes: usize, upto: Position) {
        while let Some((bytes_upto, first)) = self.window.front() {
            let used = self.bytes() - self.bytes_before
                + (self.window.len() * ENTRY_OVERHEAD_BYTES) as u64;
            if used <= bytes as u64 || first.position > upto {
                return;
            }
            self.bytes_before = *bytes_upto;
            self.before = first.position;
            self.window.pop_front();
        }
    }

    fn index_after(&self, position: Position) -> usize {
        // Fast path: most lookups are in the newest epoch, whose indexes are contiguous. The window
        // is too large for the CPU cache.
        let behind = self
            .window
            .back()
            .and_then(|(_, last)| last.position.index.checked_sub(position.index));
        let guess = behind
            .and_then(|behind| (self.window.len() - 1).checked_sub(usize::try_from(behind).ok()?));
        match guess.filter(|&index| self.window[index].1.position == position) {
            Some(index) => index + 1,
            None => self.window.partition_point(|(_, entry)| entry.position <= position),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use bytes::Bytes;
    use consensus::EntryKind;

    fn entry(epoch: u64, index: u64) -> Entry {
        Entry {
            position: Position::new(epoch, index),
            kind: EntryKind::Command,
            data: Bytes::from_static(b"12345"),
        }
    }

    #[test]
    fn window_starts_after_gap() {
        let history = LogTail::new(Position::ZERO, vec![entry(2, 5), entry(2, 6)]);
        assert_eq!((history.before(), history.last()), (Position::new(2, 4), Position::new(2, 6)));
        let history = LogTail::new(Position::new(1, 3), vec![entry(1, 4), entry(2, 5)]);
        assert_eq!((history.before(), history.last()), (Position::new(2, 4), Position::new(2, 5)));
    }

    #[test]
    fn window_evicts_prefix_and_truncates_suffix() {
        let mut history = LogTail::new(
            Position::new(1, 3),
            vec![entry(1, 4), entry(2, 1), entry(2, 2), entry(5, 1)],
        );
        assert_eq!(history.last(), Position::new(5, 1));
        assert_eq!(history.floor(Position::new(3, 9)), Some(Position::new(2, 2)));
        assert_eq!(history.floor(Position::new(1, 2)), None);
        assert!(history.contains(Position::new(1, 3)) && !history.contains(Position::new(3, 0)));
        assert_eq!(history.between(Position::new(1, 9), Position::new(4, 0)).count(), 2);
        history.truncate(Position::new(2, 2));
        history.shrink((5 + ENTRY_OVERHEAD_BYTES) * 2 - 1, Position::new(9, 9));
        assert_eq!((history.before(), history.last()), (Position::new(2, 1), Position::new(2, 2)));
        assert_eq!((history.bytes(), history.bytes_upto(Position::new(2, 1))), (15, 10));
        history.reset(Position::new(7, 0));
        history.push(entry(7, 1));
        assert_eq!(history.bytes(), 20);
    }
}
