//! Reads ranges at a revision.

use crate::history::KeyRevision;
use crate::index::Index;
use crate::long_query::{FETCHED_AT_ONCE, fetching_costs};
use crate::sorted::{SortedBatch, sorted_batch};
use crate::{
    KeyChange, KeyRange, KeyValue, KeyspaceError, RangeAnswer, RangeRequest, ReadValues, Revision, SortOrder, SortTarget,
};
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::Ordering;

/// A reader's view of the keyspace.
pub(crate) struct BorrowedKeyspaceView<'a, V> {
    pub(crate) index: &'a Index,
    pub(crate) values: &'a V,
    /// The current revision. After a write in the same transaction, the revision being created.
    pub(crate) revision: i64,
    /// The compaction revision.
    pub(crate) compacted: i64,
    /// Injected bug for mutation testing: fetches values that the response omits.
    #[cfg(feature = "mutants")]
    pub(crate) fetches_all: bool,
}

/// A key matched by a range.
struct FoundKey<'a> {
    key: &'a Bytes,
    mark: KeyRevision,
    /// The key's lease, if available from the index.
    lease: Option<i64>,
}

impl<V: ReadValues> BorrowedKeyspaceView<'_, V> {
    pub(crate) fn range(&self, request: &RangeRequest) -> Result<RangeAnswer, KeyspaceError> {
        if request.range_end.is_empty() && !request.keys_only && request.is_in_key_order() {
            // Fast path for the most common request, a single-key get.
            let at = self.revision_to_read(request.revision)?;
            let mark = self.index.history(&request.key).and_then(|history| history.get(at));
            let kvs = Vec::from_iter(mark.map(|mark| self.fetch(mark)));
            return Ok(RangeAnswer { revision: self.revision, count: kvs.len() as i64, kvs, more: false });
        }
        let mut found = self.find(request)?;
        found.fetch(self.values, &mut usize::MAX.clone());
        Ok(found.finish())
    }

    /// Selects the keys of a range. Filters apply before sorting and the limit. The count ignores all three.
    pub(crate) fn find(&self, request: &RangeRequest) -> Result<RangeFetch, KeyspaceError> {
        let at = self.revision_to_read(request.revision)?;
        let range = KeyRange::new(&request.key, &request.range_end);
        let answer = RangeAnswer { revision: self.revision, ..RangeAnswer::default() };
        #[cfg(feature = "mutants")]
        if self.fetches_all {
            self.now(range).for_each(drop);
        }
        if request.count_only {
            let count = self.index.count(range, at);
            return Ok(RangeFetch { answer: RangeAnswer { count, ..answer }, ..RangeFetch::default() });
        }

        let (hits, count, more) = self.find_keys(request, Revision::end_of(at));
        let count = count.unwrap_or_else(|| self.index.count(range, at));
        let by_value = request.sort_target == SortTarget::Value;
        let needs_values = !request.keys_only || by_value;
        let known = |hit: &FoundKey<'_>| {
            if needs_values { KeyValue::default() } else { hit.mark.without_value(hit.key, hit.lease.unwrap_or_default()) }
        };
        let mut missing: Vec<UnfetchedValue> = (hits.iter().enumerate())
            .filter(|(_, hit)| needs_values || hit.lease.is_none())
            .map(|(number, hit)| UnfetchedValue { at: hit.mark.at, number })
            .collect();
        // Fetch in revision order, so that each file page is read once.
        missing.sort_unstable_by_key(|missing| missing.at);
        Ok(RangeFetch {
            answer: RangeAnswer { kvs: hits.iter().map(known).collect(), count, more, ..answer },
            missing,
            fetched: 0,
            needs_values,
            keys_only: request.keys_only,
            by_value: by_value
                .then_some(SortByValue { descends: request.sort_order == SortOrder::Descend, limit: request.most() }),
        })
    }

    /// Returns the keys of a range as of `upto`, the count if all keys were visited, and whether the limit truncates the result.
    /// When sorting by value, neither the order nor the limit is applied.
    fn find_keys<'r>(&'r self, request: &'r RangeRequest, upto: Revision) -> (Vec<FoundKey<'r>>, Option<i64>, bool) {
        let limit = request.most().unwrap_or(usize::MAX);
        let most = if request.sort_target == SortTarget::Value { usize::MAX } else { limit };
        let SortedBatch { keys, scanned, matching } = sorted_batch(self.index, request, upto, None, most, V::pace);
        let hits = keys.into_iter().map(|(_, (key, history))| {
            let mark = history.get_upto(upto).expect("key exists at this revision");
            FoundKey { key, mark, lease: history.lease_at(mark) }
        });
        (hits.collect(), (scanned < request.keys_to_find()).then_some(scanned as i64), matching > limit)
    }

    /// All key-value pairs in `range` at the current revision.
    pub(crate) fn now<'r>(&'r self, range: KeyRange<'r>) -> impl Iterator<Item = KeyValue> {
        self.index.range(range).filter_map(|(_, history)| history.get(self.revision)).map(|mark| self.fetch(mark))
    }

    /// Reads a put from the value store.
    pub(crate) fn fetch(&self, mark: KeyRevision) -> KeyValue {
        fetched(mark.at, self.values.get(mark.at))
    }

    pub(crate) fn revision_to_read(&self, asked: i64) -> Result<i64, KeyspaceError> {
        if asked > self.revision {
            return Err(KeyspaceError::FutureRevision);
        }
        let at = if asked <= 0 { self.revision } else { asked };
        if at < self.compacted {
            return Err(KeyspaceError::Compacted);
        }
        Ok(at)
    }
}

/// Fetches the values of a range's keys. Values are immutable, so this can take arbitrarily long provided no sweep runs in
/// between.
#[derive(Default)]
pub(crate) struct RangeFetch {
    /// The partial result.
    answer: RangeAnswer,
    missing: Vec<UnfetchedValue>,
    /// The number of entries of `missing` fetched so far.
    fetched: usize,
    /// If false, only the lease is needed from each fetched change.
    needs_values: bool,
    keys_only: bool,
    by_value: Option<SortByValue>,
}

struct UnfetchedValue {
    /// The revision of the put.
    at: Revision,
    /// The position in the result.
    number: usize,
}

struct SortByValue {
    descends: bool,
    limit: Option<usize>,
}

impl RangeFetch {
    /// Fetches values until the budget is spent ([`fetch_cost`]). Returns whether all are fetched.
    pub(crate) fn fetch<V: ReadValues>(&mut self, values: &V, budget: &mut usize) -> bool {
        while *budget > 0 {
            let missing = &self.missing[self.fetched..];
            if missing.is_empty() {
                return true;
            }
            let missing = &missing[..missing.len().min(FETCHED_AT_ONCE).min(*budget)];
            let ats: Vec<Revision> = missing.iter().map(|missing| missing.at).collect();
            for (&UnfetchedValue { at, number }, change) in missing.iter().zip(values.get_all(&ats)) {
                let kv = fetched(at, change);
                *budget = budget.saturating_sub(fetching_costs(&kv));
                if self.needs_values {
                    self.answer.kvs[number] = kv;
                } else {
                    self.answer.kvs[number].lease = kv.lease;
                }
            }
            self.fetched += missing.len();
        }
        self.fetched == self.missing.len()
    }

    /// Builds the final result after all values are fetched.
    pub(crate) fn finish(self) -> RangeAnswer {
        let mut answer = self.answer;
        if let Some(SortByValue { descends, limit }) = self.by_value {
            let directed = |ascending: Ordering| if descends { ascending.reverse() } else { ascending };
            answer.kvs.sort_by(|a, b| directed(a.value.cmp(&b.value)));
            answer.kvs.truncate(limit.unwrap_or(usize::MAX));
        }
        if self.keys_only {
            answer.kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        answer
    }
}

/// Unwraps a change that the index lists as a put.
pub(crate) fn fetched(at: Revision, change: Option<KeyChange>) -> KeyValue {
    match change {
        Some(KeyChange::Put(kv)) => kv,
        other => panic!("index has a put at {at}, but the value store has {other:?}"),
    }
}

impl RangeRequest {
    /// Whether the result is simply the range in key order, up to the limit.
    pub(crate) fn is_in_key_order(&self) -> bool {
        !self.count_only && self.sort_target == SortTarget::Key && self.sort_order != SortOrder::Descend && !has_filters(self)
    }

    pub(crate) fn most(&self) -> Option<usize> {
        usize::try_from(self.limit).ok().filter(|&limit| limit > 0)
    }

    /// Maximum number of keys to scan. The limit applies before sorting unless a sort order is set. With only a sort target, etcd
    /// sorts the first `limit + 1` keys, where the extra key determines `more`.
    pub(crate) fn keys_to_find(&self) -> usize {
        let cuts = self.is_in_key_order() || (self.sort_order == SortOrder::None && !has_filters(self));
        self.most().filter(|_| cuts).map_or(usize::MAX, |limit| limit.saturating_add(1))
    }
}

fn has_filters(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}
