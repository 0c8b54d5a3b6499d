//! The term of each log entry, stored without the entries.
//!
//! Terms never decrease along a log, so they are run-length encoded:
//! `1..=4 of term 1, 5..=9 of term 3`. This is all that elections and the append consistency check
//! need, regardless of the log's length.

use alloc::vec::Vec;
use consensus::Position;

/// The terms of all entries after `base`.
///
/// Invariants: runs ascend in index and in term; the first begins at `base.index + 1`; none is
/// empty; no term is below the base's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct TermHistory {
    base: Position,
    /// (first index of the run, its term).
    runs: Vec<(u64, u64)>,
    last: u64,
}

impl TermHistory {
    /// The history of a log that begins after `base` and ends at `last`. `runs` as in
    /// [`crate::Recovered::terms`].
    pub(super) fn new(base: Position, runs: Vec<(u64, u64)>, last: u64) -> TermHistory {
        assert!(last >= base.index, "last index {last} is before the log base {base}");
        assert_eq!(
            runs.is_empty(),
            last == base.index,
            "term runs must be empty exactly when the log is empty"
        );
        if let (Some(&(first, _)), Some(&(final_run, _))) = (runs.first(), runs.last()) {
            assert!(first == base.index + 1 && final_run <= last, "term runs are outside the log");
        }
        assert!(
            runs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1),
            "term runs are not ascending: {runs:?}"
        );
        TermHistory { base, runs, last }
    }

    /// The position just before the first entry.
    pub(super) fn base(&self) -> Position {
        self.base
    }

    /// The end of the log.
    pub(super) fn last(&self) -> Position {
        Position::new(self.runs.last().map_or(self.base.epoch, |&(_, term)| term), self.last)
    }

    /// The term of the entry at `index`. `None` before the base and after the end.
    pub(super) fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.base.index {
            return Some(self.base.epoch);
        }
        if index < self.base.index || index > self.last {
            return None;
        }
        let run = self.runs.partition_point(|&(first, _)| first <= index) - 1;
        Some(self.runs[run].1)
    }

    /// The position of the entry at `index`.
    pub(super) fn position(&self, index: u64) -> Option<Position> {
        self.term_at(index).map(|term| Position::new(term, index))
    }

    /// Whether the log contains this entry. Two logs that share an entry are identical up to it
    /// (Log Matching, Raft §5.3).
    pub(super) fn contains(&self, position: Position) -> bool {
        self.term_at(position.index) == Some(position.epoch)
    }

    /// Returns the last entry at or before `index` whose term is at most `term`, or the base if
    /// there is none. This is the last point at which the log can match one that has `term` at
    /// `index`, so probing skips a whole term at a time (end of §5.3). An `index` before the base
    /// is returned unchanged with term 0, since its term is unknown.
    pub(super) fn find_conflict_by_term(&self, index: u64, term: u64) -> Position {
        if index < self.base.index {
            return Position::new(0, index);
        }
        let index = index.min(self.last);
        let runs =
            self.runs.partition_point(|&(first, entry_term)| first <= index && entry_term <= term);
        match runs.checked_sub(1) {
            None => self.base,
            Some(run) => {
                let end = self.runs.get(run + 1).map_or(self.last, |&(first, _)| first - 1);
                Position::new(self.runs[run].1, end.min(index))
            }
        }
    }

    pub(super) fn push(&mut self, position: Position) {
        let last = self.last();
        assert!(position.index == last.index + 1, "{position} does not follow {last}");
        assert!(position.epoch >= last.epoch, "{position} has a lower term than {last}");
        if self.runs.last().is_none_or(|&(_, term)| term < position.epoch) {
            self.runs.push((position.index, position.epoch));
        }
        self.last = position.index;
    }

    /// Drops the entries after `index`.
    pub(super) fn truncate(&mut self, index: u64) {
        assert!(index >= self.base.index, "cannot truncate below the log base");
        self.last = self.last.min(index);
        while self.runs.last().is_some_and(|&(first, _)| first > self.last) {
            self.runs.pop();
        }
    }

    /// Drops the entries up to `index`, which becomes the base.
    pub(super) fn compact(&mut self, index: u64) {
        let Some(base) = self.position(index) else { return };
        self.base = base;
        let compacted_runs = self.runs.partition_point(|&(first, _)| first <= index + 1);
        // Keep the run that contains the first remaining entry, and move its start there.
        let keep = compacted_runs.saturating_sub(1);
        self.runs.drain(..keep);
        match self.runs.first_mut() {
            Some(first) if self.last > index => first.0 = first.0.max(index + 1),
            _ => self.runs.clear(),
        }
    }

    /// Resets to an empty log at `base`.
    pub(super) fn reset(&mut self, base: Position) {
        *self = TermHistory::new(base, Vec::new(), base.index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// A simple model of a history, with one term per entry.
    #[derive(Clone, Debug)]
    struct Model {
        base: Position,
        terms: Vec<u64>,
    }

    impl Model {
        fn last(&self) -> u64 {
            self.base.index + self.terms.len() as u64
        }

        fn term_at(&self, index: u64) -> Option<u64> {
            if index == self.base.index {
                return Some(self.base.epoch);
            }
            self.terms.get(usize::try_from(index.checked_sub(self.base.index + 1)?).ok()?).copied()
        }

        fn find_conflict_by_term(&self, index: u64, term: u64) -> Position {
            if index < self.base.index {
                return Position::new(0, index);
            }
            let entries = (self.base.index + 1..=index.min(self.last())).rev();
            let found = entries
                .map(|index| (index, self.term_at(index).unwrap()))
                .find(|&(_, entry_term)| entry_term <= term);
            found.map_or(self.base, |(index, entry_term)| Position::new(entry_term, index))
        }
    }

    #[derive(Clone, Debug)]
    enum Change {
        Push { term_delta: u64 },
        Truncate { keep: u64 },
        Compact { count: u64 },
        Reset { term_delta: u64, index_delta: u64 },
    }

    fn change() -> impl Strategy<Value = Change> {
        prop_oneof![
            8 => (0_u64..3).prop_map(|term_delta| Change::Push { term_delta: term_delta.saturating_sub(1) }),
            2 => (0_u64..12).prop_map(|keep| Change::Truncate { keep }),
            1 => (0_u64..8).prop_map(|count| Change::Compact { count }),
            1 => (0_u64..3, 0_u64..9).prop_map(|(term_delta, index_delta)| Change::Reset { term_delta, index_delta }),
        ]
    }

    proptest! {
        #[test]
        fn history_matches_model(changes in prop::collection::vec(change(), 0..60)) {
            let mut history = TermHistory::new(Position::ZERO, Vec::new(), 0);
            let mut model = Model { base: Position::ZERO, terms: Vec::new() };
            for change in changes {
                match change {
                    Change::Push { term_delta } => {
                        let term = model.term_at(model.last()).unwrap().max(1) + term_delta;
                        model.terms.push(term);
                        history.push(Position::new(term, model.last()));
                    }
                    Change::Truncate { keep } => {
                        model.terms.truncate(keep as usize);
                        history.truncate(model.base.index + keep);
                    }
                    Change::Compact { count } => {
                        let count = count.min(model.terms.len() as u64);
                        let base = model.base.index + count;
                        model.base = Position::new(model.term_at(base).unwrap(), base);
                        model.terms.drain(..count as usize);
                        history.compact(base);
                    }
                    Change::Reset { term_delta, index_delta } => {
                        let term = model.term_at(model.last()).unwrap().max(1) + term_delta;
                        model = Model { base: Position::new(term, model.last() + index_delta), terms: Vec::new() };
                        history.reset(model.base);
                    }
                }
                prop_assert_eq!(history.base(), model.base);
                prop_assert_eq!(history.last().index, model.last());
                prop_assert_eq!(Some(history.last().epoch), model.term_at(model.last()));
                for index in model.base.index.saturating_sub(2)..model.last() + 3 {
                    prop_assert_eq!(history.term_at(index), model.term_at(index), "at {}", index);
                    for term in 0..history.last().epoch + 2 {
                        prop_assert_eq!(history.find_conflict_by_term(index, term), model.find_conflict_by_term(index, term));
                    }
                }
                // The state round-trips through the constructor.
                let rebuilt = TermHistory::new(history.base, history.runs.clone(), history.last);
                prop_assert_eq!(&rebuilt, &history);
            }
        }
    }

    #[test]
    fn find_conflict_skips_higher_terms() {
        // Indexes 1..=9 have terms 1 1 1 4 4 5 5 6 6.
        let history = TermHistory::new(Position::ZERO, [(1, 1), (4, 4), (6, 5), (8, 6)].into(), 9);
        let cases = [
            ((9, 6), (6, 9)),
            ((9, 5), (5, 7)),
            ((5, 5), (4, 5)),
            ((9, 3), (1, 3)),
            ((2, 9), (1, 2)),
            ((9, 0), (0, 0)),
            ((12, 4), (4, 5)),
        ];
        for ((index, term), (entry_term, at)) in cases {
            assert_eq!(
                history.find_conflict_by_term(index, term),
                Position::new(entry_term, at),
                "{index} of term {term}"
            );
        }
    }
}
