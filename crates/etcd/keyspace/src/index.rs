//! The in-memory index from keys to their revision histories.
//!
//! Counts, deletions, key listings and most response sizes (`value_length`) need only the index.
//! Startup reads no values either.

use crate::gaps::Gaps;
use crate::history::{KeyHistory, KeyRevision, PruneOutcome};
use crate::shared_map::{Counted, LeafMut, LiveCount, SharedMap};
use crate::stored_key::copy_key;
use crate::value_length::ValueLength;
use crate::{KeyRange, Revision};
use bytes::Bytes;

/// Number of consecutive keys with nothing to prune after which a sweep stops editing leaves.
const SWEPT_KEYS_MAX: usize = 8;

/// The key index. Keys are copied, so that a small key does not keep a large request message alive.
///
/// Clones are cheap and unaffected by later changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    keys: SharedMap<Bytes, KeyHistory>,
    pub(crate) gaps: Gaps,
}

/// The outcome of a put in the index.
pub(crate) struct PutOutcome {
    /// The index's copy of the key.
    pub(crate) key: Bytes,
    pub(crate) key_rev: KeyRevision,
    /// The lease that the key was attached to.
    pub(crate) old_lease: i64,
}

pub(crate) struct DeletedKey<'a> {
    pub(crate) key: &'a Bytes,
    /// The revision of the tombstone.
    pub(crate) at: Revision,
    /// The lease that the key was attached to.
    pub(crate) lease: i64,
}

impl Index {
    /// The number of live keys, without the empty key that ends a gap.
    pub(crate) fn live_keys(&self) -> u64 {
        self.keys.live_count() as u64
            - u64::from(self.history(b"").is_some_and(KeyHistory::is_alive))
    }

    pub(crate) fn history(&self, key: &[u8]) -> Option<&KeyHistory> {
        self.keys.get(key).map(|(_, history)| history)
    }

    /// Returns a function that finds the index's copy of a key, with its history. It is faster if
    /// a key is near the previous one.
    pub(crate) fn finder<'a>(&'a self) -> impl FnMut(&Bytes) -> Option<&'a (Bytes, KeyHistory)> {
        self.keys.finder()
    }

    /// The history of each key in `range`, in order.
    pub(crate) fn range(&self, range: KeyRange<'_>) -> impl Iterator<Item = &(Bytes, KeyHistory)> {
        let (KeyRange::One(first) | KeyRange::Span(first, _)) = range;
        self.keys.iter_from(first).take_while(move |(key, _)| !is_past_end(key, range))
    }

    /// Like `range`, but skips long runs of keys that have not existed since revision `since`.
    pub(crate) fn live<'a>(
        &'a self,
        range: KeyRange<'_>,
        since: i64,
    ) -> impl Iterator<Item = &'a (Bytes, KeyHistory)> {
        let (KeyRange::One(first) | KeyRange::Span(first, _)) = range;
        self.keys.iter_live_from(first, since).take_while(move |(key, _)| !is_past_end(key, range))
    }

    /// The histories of `first` and all later keys, in order.
    pub(crate) fn starting_at<'a>(
        &'a self,
        first: &Bytes,
    ) -> impl Iterator<Item = &'a (Bytes, KeyHistory)> + use<'a> {
        self.keys.iter_from(first)
    }

    /// All histories in key order.
    pub(crate) fn all(&self) -> impl Iterator<Item = &(Bytes, KeyHistory)> {
        self.keys.iter_from(&Bytes::new())
    }

    /// The number of keys in `range` at revision `at`.
    pub(crate) fn count(&self, range: KeyRange<'_>, at: i64) -> i64 {
        self.count_within(range, at, usize::MAX).expect("leaf budget is unlimited")
    }

    /// Like `count`, but returns `None` rather than visit more than `leaves_max` leaves.
    pub(crate) fn count_within(
        &self,
        range: KeyRange<'_>,
        at: i64,
        leaves_max: usize,
    ) -> Option<i64> {
        match range {
            KeyRange::One(key) => {
                Some(self.history(key).is_some_and(|history| history.is_live_at(at)).into())
            }
            KeyRange::Span(first, end) => self.keys.count(first, end, at, leaves_max),
        }
    }

    /// Puts a key and attaches it to `lease`.
    pub(crate) fn put(
        &mut self,
        key: &Bytes,
        at: Revision,
        lease: i64,
        value_bytes: usize,
    ) -> PutOutcome {
        self.keys.edit(key, |leaf| {
            let key_rev = if leaf.has_key {
                leaf.entries[leaf.at].1.latest().put(at)
            } else {
                KeyRevision::creation(at)
            };
            push_change(leaf, key, key_rev, lease, Some(value_bytes))
        })
    }

    /// Deletes the live keys in `range` in order, at consecutive sub-revisions from `at`. Each
    /// visited key costs one unit of `budget`. Returns the number deleted and, if unfinished, the
    /// key to resume from.
    pub(crate) fn delete(
        &mut self,
        range: KeyRange<'_>,
        mut at: Revision,
        budget: &mut usize,
        mut on_deleted: impl FnMut(DeletedKey<'_>),
    ) -> (i64, Option<Bytes>) {
        let first = at.sub;
        let next = self.walk(
            range,
            matches!(range, KeyRange::Span(..)),
            &mut |key, history, count_delta| {
                if *budget == 0 {
                    return PruneOutcome::Incomplete;
                }
                *budget -= 1;
                if history.is_alive() {
                    history.push(KeyRevision::deletion(at));
                    *count_delta += LiveCount { alive: -1, since: at.main };
                    on_deleted(DeletedKey { key, at, lease: core::mem::take(&mut history.lease) });
                    at.sub += 1;
                }
                PruneOutcome::Keep
            },
        );
        (at.sub - first, next)
    }

    /// Inserts a key that is not in the index yet.
    pub(crate) fn add(&mut self, key: &[u8], history: KeyHistory) {
        self.keys.insert(&copy_key(key), history);
    }

    /// Restores a change from a snapshot, in revision order. Returns the index's copy of the key,
    /// or `None` if the change is inconsistent with its history. Compacted but unswept changes are
    /// accepted.
    pub(crate) fn restore(
        &mut self,
        key: &Bytes,
        key_rev: KeyRevision,
        lease: i64,
        compacted: i64,
    ) -> Option<Bytes> {
        self.keys.edit(key, |leaf| {
            let is_consistent = if leaf.has_key {
                leaf.entries[leaf.at].1.can_follow(key_rev)
            } else {
                KeyHistory::can_begin(key_rev, compacted)
            };
            is_consistent.then(|| push_change(leaf, key, key_rev, lease, None).key)
        })
    }

    /// Prunes the keys in `from..end` after a compaction at `compacted`. Each pruned change, or
    /// each key with nothing to prune, costs one unit of `budget`. Returns the key to resume from,
    /// if unfinished.
    pub(crate) fn prune(
        &mut self,
        compacted: i64,
        from: &Bytes,
        end: Option<&Bytes>,
        budget: &mut usize,
        mut on_pruned: impl FnMut(Revision),
    ) -> Option<Bytes> {
        let mut from = from.clone();
        loop {
            // An edit copies each leaf that a view shares, so pass the swept keys without one.
            let (key, _) = self.range(KeyRange::Span(&from, end)).find(|(_, history)| {
                let is_passed = *budget > 0 && history.is_swept(compacted);
                *budget -= usize::from(is_passed);
                !is_passed
            })?;
            from = key.clone();
            if *budget == 0 {
                return Some(from);
            }

            // Counts need no update: a removed key has not existed since the compaction, and
            // earlier revisions are unreadable.
            let mut swept_keys = 0;
            from = self.walk(KeyRange::Span(&from, end), false, &mut |_, history, _| {
                if *budget == 0 || swept_keys == SWEPT_KEYS_MAX {
                    return PruneOutcome::Incomplete;
                }
                swept_keys = if history.is_swept(compacted) { swept_keys + 1 } else { 0 };
                let before = *budget;
                let outcome = history.prune(compacted, budget, &mut on_pruned);
                // Charge for the visit only if nothing was pruned, so that a budget of one makes
                // progress.
                *budget -= usize::from(*budget == before);
                outcome
            })?;
        }
    }

    /// Calls `visit` on each history in `range`, in order. Its result keeps the key, removes it, or
    /// stops the walk and returns the key to resume from. With `skips_deleted`, it neither visits
    /// nor copies a leaf that has only deleted keys.
    fn walk(
        &mut self,
        range: KeyRange<'_>,
        skips_deleted: bool,
        visit: &mut dyn FnMut(&Bytes, &mut KeyHistory, &mut LiveCount) -> PruneOutcome,
    ) -> Option<Bytes> {
        let (KeyRange::One(first) | KeyRange::Span(first, _)) = range;
        let mut next_leaf = None;
        let mut resume_key = None;
        loop {
            if skips_deleted {
                let rest = self.keys.iter_live_from(next_leaf.as_ref().unwrap_or(first), i64::MAX);
                let mut rest = rest.take_while(|(key, _)| !is_past_end(key, range));
                let (key, _) = rest.find(|(_, history)| history.is_alive())?;
                next_leaf = Some(key.clone());
            }
            next_leaf = self.keys.edit(
                next_leaf.as_ref().unwrap_or(first),
                |LeafMut { entries, mut at, next, count_delta, .. }| {
                    while let Some((key, history)) = entries.get_mut(at) {
                        if is_past_end(key, range) {
                            return None;
                        }
                        match visit(key, history, count_delta) {
                            PruneOutcome::Keep => at += 1,
                            PruneOutcome::Remove => drop(entries.remove(at)),
                            PruneOutcome::Incomplete => {
                                resume_key = Some(key.clone());
                                return None;
                            }
                        }
                    }
                    next.filter(|next| !is_past_end(next, range)).cloned()
                },
            );
            if next_leaf.is_none() {
                return resume_key;
            }
        }
    }
}

/// Appends a change to a key's history, creating the history if needed.
fn push_change(
    leaf: LeafMut<'_, Bytes, KeyHistory>,
    key: &Bytes,
    key_rev: KeyRevision,
    lease: i64,
    value_bytes: Option<usize>,
) -> PutOutcome {
    let mut was_alive = false;
    if leaf.has_key {
        was_alive = leaf.entries[leaf.at].1.is_alive();
        leaf.entries[leaf.at].1.push(key_rev);
    } else {
        leaf.entries.insert(leaf.at, (copy_key(key), KeyHistory::new(key_rev)));
    }
    let (key, history) = &mut leaf.entries[leaf.at];
    history.value_length = ValueLength::new(value_bytes);
    let LiveCount { alive, since } = history.count();
    *leaf.count_delta += LiveCount { alive: alive - i64::from(was_alive), since };
    PutOutcome {
        key: key.clone(),
        key_rev,
        old_lease: core::mem::replace(&mut history.lease, lease),
    }
}

/// Whether `key`, which must not precede `range`, is past its end.
fn is_past_end(key: &Bytes, range: KeyRange<'_>) -> bool {
    match range {
        KeyRange::One(one) => key != one,
        KeyRange::Span(_, end) => end.is_some_and(|end| key >= end),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;
    use consensus::Rng;

    fn key(number: u64) -> Bytes {
        format!("{number:06}").into()
    }

    fn naive_count(index: &Index, range: KeyRange<'_>, at: i64) -> i64 {
        index.range(range).filter(|(_, history)| history.get(at).is_some()).count() as i64
    }

    #[test]
    fn count_matches_naive_scan() {
        let mut rng = Rng::new(1);
        let mut index = Index::default();
        let mut compacted = 0;
        let keys = 6_000;
        for main in 2..30_000 {
            let first = key(rng.below(keys));
            let second = key(rng.below(keys));
            let at = Revision::new(main, 0);
            match rng.below(3_000) {
                0 => drop(index.delete(
                    KeyRange::Span(&first, Some(&second)),
                    at,
                    &mut usize::MAX.clone(),
                    |_| {},
                )),
                1 => drop(index.delete(
                    KeyRange::Span(&first, None),
                    at,
                    &mut usize::MAX.clone(),
                    |_| {},
                )),
                2..10 => {
                    compacted = compacted.max(main - 1 - rng.below(500) as i64);
                    index.prune(compacted, &Bytes::new(), None, &mut { usize::MAX }, |_| {});
                }
                10..500 => {
                    drop(index.delete(KeyRange::One(&first), at, &mut usize::MAX.clone(), |_| {}))
                }
                _ => drop(index.put(&first, at, 0, 0)),
            }
            if main % 50 == 0 {
                let past = main - rng.below((main - compacted) as u64 + 1) as i64;
                for range in [
                    KeyRange::Span(&first, Some(&second)),
                    KeyRange::Span(&first, None),
                    KeyRange::One(&first),
                ] {
                    for at in [main, past] {
                        let live = index.live(range, at).filter(|(_, it)| it.get(at).is_some());
                        assert_eq!(
                            live.count() as i64,
                            index.count(range, at),
                            "{range:?} at {at}"
                        );
                        assert_eq!(
                            index.count(range, at),
                            naive_count(&index, range, at),
                            "{range:?} at revision {at}, current {main}"
                        );
                    }
                }
            }
        }
        let mut rebuilt = Index::default();
        index.all().for_each(|(key, history)| rebuilt.add(key, history.clone()));
        for at in [compacted, compacted + 100, 30_000] {
            let first = key(1_000);
            let end = key(4_321);
            let range = KeyRange::Span(&first, Some(&end));
            assert_eq!(rebuilt.count(range, at), naive_count(&index, range, at), "at {at}");
        }
    }

    #[test]
    fn prune_copies_only_the_leaves_near_its_changes() {
        let mut index = Index::default();
        for (main, number) in (2..).zip((0..10_000).chain([100, 5_000])) {
            index.put(&key(number), Revision::new(main, 0), 0, 0);
        }
        let view = index.clone();
        let mut pruned = 0;
        index.prune(20_000, &Bytes::new(), None, &mut { usize::MAX }, |_| pruned += 1);

        let copied = index.all().zip(view.all()).filter(|(new, old)| !core::ptr::eq(*new, *old));
        assert!(pruned == 2 && copied.count() < 200);
    }

    #[test]
    fn count_visits_few_leaves() {
        let mut index = Index::default();
        let keys = 100_000;
        for number in 0..keys {
            index.put(&key(number * 7_919 % keys), Revision::new(2 + number as i64, 0), 0, 0);
        }
        let newest = keys as i64 + 1;
        let first = key(10);
        let end = key(90_010);
        let range = KeyRange::Span(&first, Some(&end));
        assert_eq!(index.count_within(range, newest, 2), Some(90_000));
        // A count at a past revision also visits the leaves in which keys were created or deleted
        // since.
        index.delete(KeyRange::One(&key(50_000)), Revision::new(newest + 1, 0), &mut 1, |_| {});
        assert_eq!(
            (index.count_within(range, newest, 2), index.count_within(range, newest, 3)),
            (None, Some(90_000))
        );
        assert_eq!(index.count(range, newest + 1), 89_999);
    }
}
