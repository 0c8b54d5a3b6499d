//! The in-memory tail of the history: all unflushed changes, plus a bounded cache of flushed ones.

use keyspace::{KeyChange, KeyChangeList, Revision, SharedMap};

/// Maximum number of cached durable changes. Small changes take far more memory than their size,
/// and neighbors share a read of the file.
const CACHED_CHANGES_MAX: usize = 10_000;

/// A contiguous run of the most recent changes. Clones are cheap copy-on-write snapshots.
#[derive(Clone, Default)]
pub(super) struct RecentChanges {
    changes: SharedMap<Revision, KeyChange>,
    /// For each put that is held without its value, the earlier put that has it.
    value_sources: SharedMap<Revision, Revision>,
    count: usize,
    bytes: usize,
    /// All changes after this revision are in memory.
    floor: Revision,
    /// The most recently added revision.
    last: Revision,
}

impl RecentChanges {
    /// Creates an empty run that starts after `floor`, the last revision in the file.
    pub(super) fn after(floor: Revision) -> RecentChanges {
        RecentChanges { floor, last: floor, ..RecentChanges::default() }
    }

    /// All changes after this revision are in memory.
    pub(super) fn floor(&self) -> Revision {
        self.floor
    }

    pub(super) fn last(&self) -> Revision {
        self.last
    }

    /// Appends a change and returns its size in bytes.
    pub(super) fn push(&mut self, at: Revision, change: KeyChange) -> usize {
        assert!(self.last < at, "revisions must increase: {at} after {}", self.last);
        let bytes = size(&change);
        (self.count, self.bytes, self.last) = (self.count + 1, self.bytes + bytes, at);
        self.changes.insert(&at, change);
        bytes
    }

    /// Records that the put at `at` lacks its value, which is that of the put at `source`.
    pub(super) fn set_value_source(&mut self, at: Revision, source: Revision) {
        self.value_sources.insert(&at, source);
    }

    pub(super) fn value_source(&self, at: Revision) -> Option<Revision> {
        self.value_sources.get(&at).map(|&(_, source)| source)
    }

    /// The change at `at`, which must be after the floor. A put may lack its value.
    pub(super) fn get(&self, at: Revision) -> Option<&KeyChange> {
        self.changes.get(&at).map(|(_, change)| change)
    }

    pub(super) fn remove(&mut self, at: Revision) {
        if let Some((_, change)) =
            self.changes.edit(&at, |leaf| leaf.has_key.then(|| leaf.entries.remove(leaf.at)))
        {
            (self.count, self.bytes) = (self.count - 1, self.bytes - size(&change));
        }
    }

    /// Iterates over the changes starting at `from`. A put may lack its value.
    pub(super) fn range(&self, from: Revision) -> impl Iterator<Item = &(Revision, KeyChange)> {
        self.changes.iter_from(&from)
    }

    /// Like [`RecentChanges::range`], but shares the changes with another thread without copying.
    pub(super) fn share(&self, from: Revision) -> KeyChangeList {
        KeyChangeList::shared_with(&self.changes, &self.value_sources, from)
    }

    /// Evicts the oldest changes, up to `durable`, until at most `bytes_max` bytes and
    /// [`CACHED_CHANGES_MAX`] changes remain. No durable put without its value remains, because the
    /// file may have lost its source.
    pub(super) fn evict(&mut self, durable: Revision, bytes_max: usize) {
        let mut last_incomplete = None;
        while let Some(&(at, _)) = self.value_sources.first().filter(|(at, _)| *at <= durable) {
            self.value_sources.edit(&at, |leaf| leaf.entries.remove(leaf.at));
            last_incomplete = Some(at);
        }

        let must_evict = |at: Revision, count, bytes| {
            let is_over_limit = count > CACHED_CHANGES_MAX || bytes > bytes_max;
            at <= durable && is_over_limit || Some(at) <= last_incomplete
        };
        while let Some(&(first, _)) = self.changes.first()
            && must_evict(first, self.count, self.bytes)
        {
            self.changes.edit(&first, |leaf| {
                let mut count = 0;
                while let Some((at, change)) = leaf
                    .entries
                    .get(count)
                    .filter(|(at, _)| must_evict(*at, self.count, self.bytes))
                {
                    (self.floor, self.bytes, count) = (*at, self.bytes - size(change), count + 1);
                    self.count -= 1;
                }
                leaf.entries.drain(..count);
            });
        }
    }
}

fn size(change: &KeyChange) -> usize {
    change.bytes() as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    #[test]
    fn shared_changes_are_a_zero_copy_snapshot() {
        let at = |main| Revision::new(main, 0);
        let mut memory = RecentChanges::default();
        for main in 1..=100 {
            memory.push(at(main), KeyChange::Delete { key: "key".into() });
        }
        let shared = memory.share(at(41));
        assert!(
            shared
                .iter()
                .zip(memory.range(at(41)))
                .all(|(flushed, kept)| std::ptr::eq(flushed, kept))
        );
        memory.push(at(101), KeyChange::Delete { key: "key".into() });
        memory.remove(at(50));
        memory.evict(at(60), 0);
        assert!(shared.iter().map(|(at, _)| at.main).eq(41..=100));
    }

    #[test]
    fn eviction_enforces_count_limit() {
        let mut memory = RecentChanges::default();
        let at = |main: usize| Revision::new(main as i64, 0);
        for main in 1..=CACHED_CHANGES_MAX + 100 {
            memory.push(at(main), KeyChange::Delete { key: Bytes::from_static(b"key") });
        }
        memory.remove(at(500));
        memory.evict(memory.last(), usize::MAX);
        assert_eq!((memory.floor(), memory.range(at(0)).count()), (at(99), CACHED_CHANGES_MAX));
    }

    #[test]
    fn unflushed_changes_are_never_evicted() {
        let mut memory = RecentChanges::default();
        let at = |main| Revision::new(main, 0);
        for main in 2..100 {
            memory.push(at(main), KeyChange::Delete { key: Bytes::from_static(b"key") });
        }
        memory.remove(at(50));
        assert!(memory.get(at(50)).is_none() && memory.get(at(51)).is_some());
        memory.evict(at(49), 0);
        assert_eq!((memory.floor(), memory.range(at(0)).count()), (at(49), 49));
        memory.evict(at(60), usize::MAX);
        assert_eq!(memory.floor(), at(49), "no eviction below the limit");
        memory.evict(at(99), 0);
        assert_eq!((memory.floor(), memory.last(), memory.bytes), (at(99), at(99), 0));
    }
}
