//! The newest entries, kept in memory for followers and for the state machine.
//!
//! The cache is limited in bytes. Lagging followers get older entries from disk.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use consensus::Entry;

/// A suffix of the log. Older entries are fetched from the disk.
///
/// Invariant: indexes are consecutive and end where the log ends.
#[derive(Clone, Debug)]
pub(super) struct EntryCache {
    entries: VecDeque<Entry>,
    /// Index of the first cached entry, or of the next entry if the cache is empty.
    first: u64,
    bytes: usize,
}

/// Approximate memory used by an entry.
pub(crate) fn entry_size(entry: &Entry) -> usize {
    entry.data.len() + size_of::<Entry>()
}

impl EntryCache {
    /// Creates an empty cache for a log that ends at `last`.
    pub(super) fn new(last: u64) -> EntryCache {
        EntryCache { entries: VecDeque::new(), first: last + 1, bytes: 0 }
    }

    /// Index of the first cached entry; equal to `end()` if the cache is empty.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// The log's last index plus one.
    pub(super) fn end(&self) -> u64 {
        self.first + self.entries.len() as u64
    }

    pub(super) fn push(&mut self, entry: Entry) {
        assert_eq!(entry.position.index, self.end(), "cached entries must be contiguous");
        self.bytes += entry_size(&entry);
        self.entries.push_back(entry);
    }

    /// Drops the entries after `index`.
    pub(super) fn truncate(&mut self, index: u64) {
        while self.end() > index + 1 {
            match self.entries.pop_back() {
                Some(entry) => self.bytes -= entry_size(&entry),
                None => self.first = index + 1,
            }
        }
    }

    /// Drops the entries up to and including `index`.
    pub(super) fn compact(&mut self, index: u64) {
        while self.first <= index && self.pop() {}
    }

    /// Evicts the oldest entries until at most `bytes_max` remain. Entries after `evictable_upto`
    /// stay, as they may exist nowhere else.
    pub(super) fn shrink(&mut self, bytes_max: usize, evictable_upto: u64) {
        while self.bytes > bytes_max && self.first <= evictable_upto && self.pop() {}
    }

    /// Returns entries `first..=last`, limited to `budget` payload bytes but including at least the
    /// first. Returns `None` if `first` has been evicted.
    pub(super) fn slice(&self, first: u64, last: u64, budget: usize) -> Option<Vec<Entry>> {
        let skip = usize::try_from(first.checked_sub(self.first)?).ok()?;
        let mut remaining = budget;
        // Count first, to allocate only once.
        let cached = self.entries.range(skip.min(self.entries.len())..);
        let mut count = 0;
        for entry in cached.clone() {
            if entry.position.index > last || (count > 0 && entry.data.len() > remaining) {
                break;
            }
            remaining = remaining.saturating_sub(entry.data.len());
            count += 1;
        }
        Some(cached.take(count).cloned().collect())
    }

    fn pop(&mut self) -> bool {
        let Some(entry) = self.entries.pop_front() else { return false };
        self.bytes -= entry_size(&entry);
        self.first += 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use bytes::Bytes;
    use consensus::{EntryKind, Position};
    use proptest::prelude::*;

    fn entry(index: u64, bytes: usize) -> Entry {
        Entry {
            position: Position::new(1, index),
            kind: EntryKind::Command,
            data: Bytes::from(vec![0; bytes]),
        }
    }

    #[derive(Clone, Debug)]
    enum Change {
        Push(usize),
        Truncate(u64),
        Compact(u64),
        Shrink(usize, u64),
    }

    fn change() -> impl Strategy<Value = Change> {
        prop_oneof![
            6 => (0_usize..200).prop_map(Change::Push),
            1 => (0_u64..10).prop_map(Change::Truncate),
            1 => (0_u64..10).prop_map(Change::Compact),
            1 => (0_usize..2_000, 0_u64..20).prop_map(|(bytes, evictable_upto)| Change::Shrink(bytes, evictable_upto)),
        ]
    }

    proptest! {
        #[test]
        fn cache_matches_log_suffix(changes in prop::collection::vec(change(), 0..80), budget in 0_usize..500) {
            let mut cache = EntryCache::new(0);
            // The full log, as a reference model.
            let mut log: Vec<Entry> = Vec::new();
            for change in changes {
                match change {
                    Change::Push(bytes) => {
                        log.push(entry(log.len() as u64 + 1, bytes));
                        cache.push(log.last().unwrap().clone());
                    }
                    Change::Truncate(back) => {
                        log.truncate(log.len().saturating_sub(back as usize));
                        cache.truncate(log.len() as u64);
                    }
                    Change::Compact(ahead) => {
                        cache.compact((cache.first() + ahead).min(log.len() as u64));
                    }
                    Change::Shrink(bytes_max, evictable_upto) => {
                        let first = cache.first();
                        cache.shrink(bytes_max, evictable_upto);
                        prop_assert!(cache.first() == first || cache.first() <= evictable_upto + 1, "evicted an entry that is not evictable");
                        prop_assert!(cache.bytes <= bytes_max || cache.first() > evictable_upto);
                    }
                }
                let last = log.len() as u64;
                prop_assert_eq!(cache.end(), last + 1);
                prop_assert_eq!(cache.bytes, cache.entries.iter().map(entry_size).sum::<usize>());
                for first in 1..=last {
                    let Some(slice) = cache.slice(first, last, budget) else {
                        prop_assert!(first < cache.first());
                        continue;
                    };
                    prop_assert_eq!(&slice[..], &log[first as usize - 1..][..slice.len()]);
                    let bytes: usize = slice.iter().map(|entry| entry.data.len()).sum();
                    prop_assert!(bytes <= budget.max(slice[0].data.len()), "slice exceeds its budget");
                    let next = log.get(first as usize - 1 + slice.len());
                    let remaining = budget.saturating_sub(bytes);
                    prop_assert!(next.is_none_or(|next| next.data.len() > remaining), "slice ends early");
                }
            }
        }
    }

    #[test]
    fn truncating_below_cache_moves_its_end() {
        let mut cache = EntryCache::new(9);
        cache.truncate(4);
        assert_eq!((cache.first(), cache.end()), (5, 5));
        cache.push(entry(5, 1));
        assert_eq!(cache.slice(4, 5, 10), None);
        assert_eq!(cache.slice(6, 9, 10), Some(Vec::new()));
    }
}
