//! Tracks which log entries are membership changes.

use alloc::vec::Vec;
use consensus::{Entry, EntryKind};

/// The log indexes of membership changes, from the applied index on.
#[derive(Clone, Debug)]
pub(super) struct ConfChangeIndexes {
    /// Entries up to this index were recovered from disk, so their kind is unknown.
    unknown_upto: u64,
    /// Indexes of the membership changes appended since startup.
    known: Vec<u64>,
}

impl ConfChangeIndexes {
    /// Creates the tracker for a log that ends at `last`.
    pub(super) fn new(last: u64) -> ConfChangeIndexes {
        ConfChangeIndexes { unknown_upto: last, known: Vec::new() }
    }

    /// Records that the log was truncated after `after` and extended with `entries`.
    pub(super) fn on_append(&mut self, after: u64, entries: &[Entry]) {
        self.unknown_upto = self.unknown_upto.min(after);
        self.known.retain(|&index| index <= after);
        self.known.extend(
            entries.iter().filter(|entry| is_change(entry)).map(|entry| entry.position.index),
        );
    }

    pub(super) fn on_applied(&mut self, applied: u64) {
        self.known.retain(|&index| index > applied);
    }

    /// Whether `(after, upto]` may contain a membership change.
    pub(super) fn may_have_change_in(&self, after: u64, upto: u64) -> bool {
        after < upto.min(self.unknown_upto) || self.has_change_in(after, upto)
    }

    /// Whether `(after, upto]` is known to contain a membership change.
    pub(super) fn has_change_in(&self, after: u64, upto: u64) -> bool {
        self.known.iter().any(|&index| after < index && index <= upto)
    }
}

pub(crate) fn is_change(entry: &Entry) -> bool {
    entry.kind == EntryKind::Configuration
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use consensus::Position;

    fn entries(first: u64, kinds: &str) -> Vec<Entry> {
        let entry = |(index, kind)| Entry {
            position: Position::new(1, index),
            kind: if kind == 'c' { EntryKind::Configuration } else { EntryKind::Command },
            data: Bytes::new(),
        };
        (first..).zip(kinds.chars()).map(entry).collect()
    }

    #[test]
    fn tracks_change_indexes() {
        let mut changes = ConfChangeIndexes::new(3);
        changes.on_append(3, &entries(4, ".c.c"));
        assert!(changes.may_have_change_in(2, 3), "recovered entries may be changes");
        assert!(
            !changes.may_have_change_in(3, 4) && changes.may_have_change_in(3, 5),
            "appended entries are tracked exactly"
        );
        assert!(!changes.may_have_change_in(5, 6) && changes.may_have_change_in(5, 7));
        changes.on_append(5, &entries(6, "c"));
        assert!(
            changes.may_have_change_in(5, 6) && !changes.may_have_change_in(6, 9),
            "the suffix was truncated"
        );
        changes.on_applied(5);
        assert_eq!(changes.known, [6]);
        changes.on_append(1, &entries(2, "."));
        assert!(changes.may_have_change_in(0, 1) && !changes.may_have_change_in(1, 9));
    }
}
