//! The in-memory view of the replicated log. [`crate::disk`] tracks which part of it is durable.

mod cache;
mod changes;
mod history;

pub(crate) use cache::entry_size;
pub(crate) use changes::is_change;

use alloc::vec::Vec;
use cache::EntryCache;
use changes::ConfChangeIndexes;
use consensus::{Entry, Fetch, FetchRecipient, Position, SmallMap};
use history::TermHistory;

/// The replicated log and its commit index.
///
/// Invariants: the terms and the cache end at the same entry, and committed entries are never
/// truncated.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    history: TermHistory,
    cache: EntryCache,
    changes: ConfChangeIndexes,
    committed: u64,
    /// Disk reads in flight, for entries that are not cached.
    fetches: SmallMap<FetchRecipient, Fetch>,
}

impl Log {
    /// A recovered log that begins after `base` and ends at `last`. `terms` as in
    /// [`crate::Recovered::terms`].
    pub(crate) fn new(base: Position, terms: Vec<(u64, u64)>, last: u64, committed: u64) -> Log {
        Log {
            history: TermHistory::new(base, terms, last),
            cache: EntryCache::new(last),
            changes: ConfChangeIndexes::new(last),
            committed,
            fetches: SmallMap::new(),
        }
    }

    /// The position just before the first entry.
    pub(crate) fn base(&self) -> Position {
        self.history.base()
    }

    pub(crate) fn last(&self) -> Position {
        self.history.last()
    }

    pub(crate) fn committed(&self) -> u64 {
        self.committed
    }

    pub(crate) fn committed_position(&self) -> Position {
        self.position(self.committed).unwrap_or(self.base())
    }

    /// The term of the entry at `index`. `None` before the base and after the end.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        self.history.term_at(index)
    }

    pub(crate) fn position(&self, index: u64) -> Option<Position> {
        self.history.position(index)
    }

    pub(crate) fn contains(&self, position: Position) -> bool {
        self.history.contains(position)
    }

    /// See [`TermHistory::find_conflict_by_term`].
    pub(crate) fn find_conflict_by_term(&self, index: u64, term: u64) -> Position {
        self.history.find_conflict_by_term(index, term)
    }

    /// Whether `(after, upto]` may contain an unapplied membership change.
    pub(crate) fn may_have_change_in(&self, after: u64, upto: u64) -> bool {
        self.changes.may_have_change_in(after, upto)
    }

    /// Whether `(after, upto]` is known to contain an unapplied membership change.
    pub(crate) fn has_change_in(&self, after: u64, upto: u64) -> bool {
        self.changes.has_change_in(after, upto)
    }

    /// Replaces everything after `after` with `entries`. Returns true if that truncated the log.
    pub(crate) fn append(&mut self, after: Position, entries: &[Entry]) -> bool {
        let truncates = after.index < self.history.last().index;
        if truncates {
            assert!(
                after.index >= self.committed,
                "cannot truncate committed entries: {after} is before commit index {}",
                self.committed
            );
            self.history.truncate(after.index);
            self.cache.truncate(after.index);
        } else {
            // The index alone would also match an entry of another leader (Log Matching, §5.3).
            assert_eq!(after, self.last(), "an append must continue the log");
        }

        for entry in entries {
            self.history.push(entry.position);
            self.cache.push(entry.clone());
        }
        self.changes.on_append(after.index, entries);
        truncates
    }

    /// Raises the commit index to `index`. Returns true if it advanced.
    pub(crate) fn commit_to(&mut self, index: u64) -> bool {
        if index <= self.committed {
            return false;
        }
        assert!(
            index <= self.history.last().index,
            "commit index {index} is beyond the end of the log"
        );
        self.committed = index;
        true
    }

    pub(crate) fn on_applied(&mut self, applied: u64) {
        self.changes.on_applied(applied);
    }

    /// Drops the entries up to and including `index`.
    pub(crate) fn compact(&mut self, index: u64) {
        if index > self.base().index {
            self.history.compact(index);
            self.cache.compact(index);
        }
    }

    /// Resets to an empty log after an installed snapshot. Fetches stay in flight, because the
    /// driver still completes them.
    pub(crate) fn reset(&mut self, base: Position) {
        self.history.reset(base);
        self.cache = EntryCache::new(base.index);
        self.changes = ConfChangeIndexes::new(base.index);
        self.committed = base.index;
    }

    /// See [`EntryCache::slice`].
    pub(crate) fn cached(&self, first: u64, last: u64, budget: usize) -> Option<Vec<Entry>> {
        self.cache.slice(first, last, budget)
    }

    /// See [`EntryCache::shrink`].
    pub(crate) fn shrink_cache(&mut self, bytes_max: usize, evictable_upto: u64) {
        self.cache.shrink(bytes_max, evictable_upto);
    }

    /// Starts a fetch of the uncached part of `first..=last`, unless `reader` already has one in
    /// flight.
    pub(crate) fn start_fetch(
        &mut self,
        reader: FetchRecipient,
        first: u64,
        last: u64,
        budget: usize,
    ) -> Option<Fetch> {
        if self.is_fetching(reader) {
            return None;
        }
        let fetch = Fetch { reader, first, last: last.min(self.cache.first() - 1), budget };
        self.fetches.insert(reader, fetch);
        Some(fetch)
    }

    pub(crate) fn is_fetching(&self, reader: FetchRecipient) -> bool {
        self.fetches.contains_key(&reader)
    }

    /// Returns the usable entries of a completed fetch, or `None` if `reader` has no fetch in
    /// flight.
    pub(crate) fn finish_fetch(
        &mut self,
        reader: FetchRecipient,
        entries: Vec<Entry>,
    ) -> Option<Vec<Entry>> {
        let fetch = self.fetches.remove(&reader)?;
        // The log may have changed during the fetch. Use only the prefix that still matches.
        let is_valid = |(offset, entry): &(usize, Entry)| {
            entry.position.index == fetch.first + *offset as u64
                && self.history.contains(entry.position)
        };
        Some(entries.into_iter().enumerate().take_while(is_valid).map(|(_, entry)| entry).collect())
    }

    pub(crate) fn cancel_fetch(&mut self, reader: FetchRecipient) {
        self.fetches.remove(&reader);
    }

    /// Panics unless the cache is a suffix of the log and contains all entries after `synced`.
    pub(crate) fn check_cache(&self, synced: u64) {
        assert_eq!(
            self.cache.end(),
            self.last().index + 1,
            "the cache does not end where the log ends"
        );
        assert!(self.cache.first() <= synced + 1, "an unsynced entry is missing from the cache");
    }
}
