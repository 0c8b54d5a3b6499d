//! The epoch of each log entry, stored without the entries.

use consensus::Position;

/// The run-length encoded epochs of a log's entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct EpochHistory {
    /// The position preceding the first entry.
    base: Position,
    /// `(first index, epoch)` of each run, in index order.
    runs: Vec<(u64, u64)>,
    /// Index of the last entry, or of the base if the log is empty.
    last: u64,
}

impl EpochHistory {
    /// Creates an empty history that starts after `base`.
    pub(super) fn after(base: Position) -> EpochHistory {
        EpochHistory { base, runs: Vec::new(), last: base.index }
    }

    pub(super) fn base(&self) -> Position {
        self.base
    }

    pub(super) fn runs(&self) -> &[(u64, u64)] {
        &self.runs
    }

    /// The last entry, or the base if the log is empty.
    pub(super) fn last(&self) -> Position {
        let epoch = self.runs.last().map_or(self.base.epoch, |run| run.1);
        Position { epoch, index: self.last }
    }

    /// Whether `position` is an entry in the log or its base.
    pub(super) fn contains(&self, position: Position) -> bool {
        // Fast path: most appends follow the last entry.
        if position.index == self.last {
            return position == self.last();
        }
        if position.index == self.base.index {
            return position == self.base;
        }
        let run = self.runs.partition_point(|run| run.0 <= position.index);
        position.index <= self.last && run > 0 && self.runs[run - 1].1 == position.epoch
    }

    /// Discards the entries following `after`, which the log must contain.
    pub(super) fn truncate(&mut self, after: Position) {
        debug_assert!(self.contains(after), "log does not contain {after}");
        if after.index < self.last {
            self.runs.truncate(self.runs.partition_point(|run| run.0 <= after.index));
            self.last = after.index;
        }
    }

    /// Appends one entry.
    pub(super) fn push(&mut self, position: Position) {
        assert_eq!(position.index, self.last + 1, "entries must be contiguous");
        if self.runs.last().is_none_or(|run| run.1 != position.epoch) {
            self.runs.push((position.index, position.epoch));
        }
        self.last = position.index;
    }

    /// Discards the entries up to and including `base`, which the log must contain.
    pub(super) fn compact(&mut self, base: Position) {
        debug_assert!(self.contains(base), "log does not contain {base}");
        let run = self.runs.partition_point(|run| run.0 <= base.index);
        if run > 0 {
            self.runs.drain(..run - 1);
            self.runs[0].0 = base.index + 1;
        }
        if base.index == self.last {
            self.runs.clear();
        } else if self.runs.len() > 1 && self.runs[1].0 == base.index + 1 {
            self.runs.remove(0);
        }
        self.base = base;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn history(epochs: &[u64]) -> EpochHistory {
        let mut history = EpochHistory::after(Position::ZERO);
        for (index, &epoch) in epochs.iter().enumerate() {
            history.push(Position::new(epoch, index as u64 + 1));
        }
        history
    }

    #[test]
    fn truncate_drops_later_runs() {
        let mut history = history(&[1, 1, 2, 2, 5]);
        assert_eq!(history.runs(), [(1, 1), (3, 2), (5, 5)]);
        assert!(history.contains(Position::new(2, 4)) && !history.contains(Position::new(1, 4)));
        history.truncate(Position::new(2, 3));
        assert_eq!((history.runs(), history.last()), (&[(1, 1), (3, 2)][..], Position::new(2, 3)));
        history.push(Position::new(6, 4));
        assert_eq!(history.last(), Position::new(6, 4));
    }

    #[test]
    fn compact_preserves_remaining_epochs() {
        for base in 0..=5 {
            let epochs = [1, 1, 2, 2, 5];
            let mut history = history(&epochs);
            let epoch = if base == 0 { 0 } else { epochs[base as usize - 1] };
            history.compact(Position::new(epoch, base));
            let mut expected = EpochHistory::after(Position::new(epoch, base));
            for index in base + 1..=5 {
                expected.push(Position::new(epochs[index as usize - 1], index));
            }
            assert_eq!(history, expected);
        }
    }
}
