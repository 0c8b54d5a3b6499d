//! The revision history of one key.
//!
//! etcd's keyIndex models it as a sequence of *generations*, each from a creation to a deletion:
//!
//! ```text
//!   put 2   put 3   delete 5   put 8   put 9
//!   v1      v2      ×          v1      v2        version: counts from each creation
//!   ╰─ created 2 ───────╯      ╰─ created 8 ─…
//! ```
//!
//! This module uses one flat list, oldest first. Each entry stores the create revision and version
//! that etcd derives from the generation. A tombstone has version 0. The latest entry is stored
//! inline, so the common case of a key written once needs no list.

use crate::shared_map::{Counted, LiveCount, SharedMap};
use crate::value_length::ValueLength;
use crate::{KeyValue, Revision};
use bytes::Bytes;

/// One change of one key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct KeyRevision {
    /// The revision of the change.
    pub(crate) at: Revision,
    /// The key's create revision; 0 for a tombstone.
    pub(crate) created: i64,
    /// The number of writes since creation; 0 for a tombstone.
    pub(crate) version: i64,
}

impl KeyRevision {
    pub(crate) fn creation(at: Revision) -> KeyRevision {
        KeyRevision { at, created: at.main, version: 1 }
    }

    pub(crate) fn deletion(at: Revision) -> KeyRevision {
        KeyRevision { at, created: 0, version: 0 }
    }

    /// The entry for a subsequent put at `at`.
    pub(crate) fn put(self, at: Revision) -> KeyRevision {
        if self.is_deletion() {
            KeyRevision::creation(at)
        } else {
            KeyRevision { at, created: self.created, version: self.version + 1 }
        }
    }

    /// Builds a `KeyValue` from index data alone.
    pub(crate) fn without_value(self, key: &Bytes, lease: i64) -> KeyValue {
        let create_revision = self.created;
        let mod_revision = self.at.main;
        KeyValue {
            key: key.clone(),
            create_revision,
            mod_revision,
            version: self.version,
            value: Bytes::new(),
            lease,
        }
    }

    pub(crate) fn is_deletion(self) -> bool {
        self.version == 0
    }
}

/// The history of one key. Never empty.
#[derive(Clone, Debug)]
pub(crate) struct KeyHistory {
    latest: KeyRevision,
    /// Earlier changes. A key may have millions, so clones of the index share them too.
    older: SharedMap<Revision, CreateRevisionAndVersion>,
    /// The currently attached lease, or 0 for none.
    pub(crate) lease: i64,
    /// The value length of `latest`.
    pub(crate) value_length: ValueLength,
}

/// A [`KeyRevision`] without its revision.
#[derive(Clone, Copy)]
struct CreateRevisionAndVersion {
    created: i64,
    version: i64,
}

impl Counted for CreateRevisionAndVersion {}

fn key_rev(
    &(at, CreateRevisionAndVersion { created, version }): &(Revision, CreateRevisionAndVersion),
) -> KeyRevision {
    KeyRevision { at, created, version }
}

/// A key is counted while it exists.
impl Counted for KeyHistory {
    fn count(&self) -> LiveCount {
        LiveCount {
            alive: self.is_alive().into(),
            since: if self.is_alive() { self.latest.created } else { self.latest.at.main },
        }
    }

    fn is_live_at(&self, revision: i64) -> bool {
        let LiveCount { alive, since } = self.count();
        if since <= revision { alive == 1 } else { self.get(revision).is_some() }
    }
}

/// The outcome of [`KeyHistory::prune`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PruneOutcome {
    /// Readable changes remain.
    Keep,
    /// No changes remain, so the key must be removed.
    Remove,
    /// The budget ran out before pruning finished.
    Incomplete,
}

impl KeyHistory {
    pub(crate) fn new(key_rev: KeyRevision) -> KeyHistory {
        KeyHistory {
            latest: key_rev,
            older: SharedMap::default(),
            lease: 0,
            value_length: ValueLength::new(None),
        }
    }

    pub(crate) fn latest(&self) -> KeyRevision {
        self.latest
    }

    /// The changes at or after `from`, oldest first.
    pub(crate) fn changes_from(&self, from: Revision) -> impl Iterator<Item = KeyRevision> {
        self.older
            .iter_from(&from)
            .map(key_rev)
            .chain(Some(self.latest).filter(|latest| latest.at >= from))
    }

    /// Whether the key exists now.
    pub(crate) fn is_alive(&self) -> bool {
        !self.latest.is_deletion()
    }

    pub(crate) fn push(&mut self, key_rev: KeyRevision) {
        assert!(
            self.latest.at < key_rev.at,
            "key revision out of order: {} after {}",
            key_rev.at,
            self.latest.at
        );
        let KeyRevision { at, created, version } = core::mem::replace(&mut self.latest, key_rev);
        self.older.insert(&at, CreateRevisionAndVersion { created, version });
        self.value_length = ValueLength::new(None);
    }

    /// Whether `key_rev` is a valid first entry. After a compaction, a history may start
    /// mid-generation or with a tombstone.
    pub(crate) fn can_begin(key_rev: KeyRevision, compacted: i64) -> bool {
        key_rev.at.main <= compacted || key_rev == KeyRevision::creation(key_rev.at)
    }

    /// Whether `key_rev` is a valid next entry.
    pub(crate) fn can_follow(&self, key_rev: KeyRevision) -> bool {
        let is_consistent = if key_rev.is_deletion() {
            self.is_alive()
        } else {
            key_rev == self.latest.put(key_rev.at)
        };
        is_consistent && self.latest.at < key_rev.at
    }

    /// Whether [`KeyHistory::prune`] has nothing to remove.
    pub(crate) fn is_swept(&self, compacted: i64) -> bool {
        self.survives_compaction(self.older.first().map_or(self.latest, key_rev).at, compacted)
    }

    /// The newest change at or before `main`, deletions included.
    pub(crate) fn newest_upto(&self, main: i64) -> Option<KeyRevision> {
        if self.latest.at.main <= main {
            return Some(self.latest);
        }
        self.older.floor(&Revision::new(main, i64::MAX)).map(key_rev)
    }

    /// The key's last write as of `main`, if it existed then.
    pub(crate) fn get(&self, main: i64) -> Option<KeyRevision> {
        self.get_upto(Revision::end_of(main))
    }

    /// Like `get`, at a sub-revision that may be in the middle of a transaction.
    pub(crate) fn get_upto(&self, upto: Revision) -> Option<KeyRevision> {
        let newest =
            if self.latest.at <= upto { self.latest } else { key_rev(self.older.floor(&upto)?) };
        (!newest.is_deletion()).then_some(newest)
    }

    /// The lease at `key_rev`, if that is the latest change. Earlier leases are only in the value
    /// store.
    pub(crate) fn lease_at(&self, key_rev: KeyRevision) -> Option<i64> {
        (key_rev.at == self.latest.at).then_some(self.lease)
    }

    /// The value length at `key_rev`, if that is the latest change.
    pub(crate) fn value_length_at(&self, key_rev: KeyRevision) -> Option<&ValueLength> {
        (key_rev.at == self.latest.at).then_some(&self.value_length)
    }

    /// The change that etcd's HashKV includes for this key at `main`: the last put, if the key
    /// existed then. If the key was deleted and put again within `main`, etcd treats it as deleted.
    pub(crate) fn hashed_change(&self, main: i64) -> Option<KeyRevision> {
        let deleted_at_main = || {
            self.older
                .iter_from(&Revision::new(main, 0))
                .map(key_rev)
                .take_while(|key_rev| key_rev.at.main == main)
                .any(|key_rev| key_rev.is_deletion())
        };
        self.get(main).filter(|key_rev| key_rev.at.main < main || !deleted_at_main())
    }

    /// Whether the change at `at` survives a compaction at `compacted`. All newer changes survive,
    /// as does the latest of the rest unless it is an older tombstone. A tombstone exactly at
    /// `compacted` is kept for watchers that start there (etcd since 3.5.16).
    pub(crate) fn survives_compaction(&self, at: Revision, compacted: i64) -> bool {
        if at.main > compacted {
            return true;
        }
        self.newest_upto(compacted).is_some_and(|key_rev| {
            key_rev.at == at && !(key_rev.is_deletion() && at.main < compacted)
        })
    }

    /// Removes the changes that do not survive a compaction at `compacted`, oldest first. Each
    /// costs one unit of `budget` and is passed to `on_pruned`.
    pub(crate) fn prune(
        &mut self,
        compacted: i64,
        budget: &mut usize,
        on_pruned: &mut impl FnMut(Revision),
    ) -> PruneOutcome {
        while let Some(&(oldest, _)) = self.older.first() {
            if self.survives_compaction(oldest, compacted) {
                return PruneOutcome::Keep;
            }
            if *budget == 0 {
                return PruneOutcome::Incomplete;
            }
            *budget -= 1;
            self.older.edit(&oldest, |leaf| leaf.entries.remove(leaf.at));
            on_pruned(oldest);
        }
        if self.survives_compaction(self.latest.at, compacted) {
            return PruneOutcome::Keep;
        }
        on_pruned(self.latest.at);
        PruneOutcome::Remove
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use alloc::vec::Vec;

    /// The history from the module documentation.
    fn history() -> KeyHistory {
        let mut history = KeyHistory::new(KeyRevision::creation(Revision::new(2, 0)));
        history.push(history.latest().put(Revision::new(3, 0)));
        history.push(KeyRevision::deletion(Revision::new(5, 0)));
        history.push(history.latest().put(Revision::new(8, 0)));
        history.push(history.latest().put(Revision::new(9, 0)));
        history
    }

    fn prune(history: &mut KeyHistory, compacted: i64) -> (PruneOutcome, Vec<i64>) {
        let mut pruned = Vec::new();
        let outcome = history.prune(compacted, &mut 100, &mut |at| pruned.push(at.main));
        (outcome, pruned)
    }

    #[test]
    fn reads_key_at_past_revisions() {
        let history = history();
        let read_at = |main| {
            history.get(main).map(|key_rev| (key_rev.at.main, key_rev.created, key_rev.version))
        };
        assert_eq!(read_at(1), None);
        assert_eq!(read_at(2), Some((2, 2, 1)));
        assert_eq!(read_at(4), Some((3, 2, 2)));
        assert_eq!(read_at(5), None);
        assert_eq!(read_at(7), None);
        assert_eq!(read_at(8), Some((8, 8, 1)));
        assert_eq!(read_at(100), Some((9, 8, 2)));
    }

    #[test]
    fn compaction_keeps_visible_and_later_changes() {
        for (compacted, expected) in [
            (1, vec![]),
            (2, vec![]),
            (3, vec![2]),
            (4, vec![2]),
            (5, vec![2, 3]),
            (6, vec![2, 3, 5]),
            (8, vec![2, 3, 5]),
        ] {
            assert_eq!(
                prune(&mut history(), compacted),
                (PruneOutcome::Keep, expected),
                "at {compacted}"
            );
        }
        assert_eq!(prune(&mut history(), 9), (PruneOutcome::Keep, vec![2, 3, 5, 8]));
    }

    #[test]
    fn compaction_past_tombstone_removes_key() {
        let mut history = KeyHistory::new(KeyRevision::creation(Revision::new(2, 0)));
        history.push(KeyRevision::deletion(Revision::new(4, 0)));
        assert_eq!(prune(&mut history, 4), (PruneOutcome::Keep, vec![2]));
        assert_eq!(prune(&mut history, 5), (PruneOutcome::Remove, vec![4]));
    }

    #[test]
    fn pruning_respects_budget() {
        let mut history = history();
        assert_eq!(history.prune(9, &mut 2, &mut |_| {}), PruneOutcome::Incomplete);
        assert_eq!(prune(&mut history, 9), (PruneOutcome::Keep, vec![5, 8]));
    }
}
