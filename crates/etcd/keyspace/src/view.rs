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
    /// The newest revision; within a transaction that has written, the one being made.
    pub(crate) revision: i64,
    /// The last compaction.
    pub(crate) compacted: i64,
    /// A known mistake: it fetches also what nobody wants to see.
    #[cfg(feature = "mutants")]
    pub(crate) fetches_all: bool,
}

/// A key that a range found.
struct FoundKey<'a> {
    key: &'a Bytes,
    mark: KeyRevision,
    /// Its lease, where the index knows it.
    lease: Option<i64>,
}

impl<V: ReadValues> BorrowedKeyspaceView<'_, V> {
    /// Answers a range.
    pub(crate) fn range(&self, request: &RangeRequest) -> Result<RangeAnswer, KeyspaceError> {
        if request.range_end.is_empty() && !request.keys_only && request.is_in_key_order() {
            // The most common of all.
            let at = self.revision_to_read(request.revision)?;
            let mark = self.index.history(&request.key).and_then(|history| history.get(at));
            let kvs = Vec::from_iter(mark.map(|mark| self.fetch(mark)));
            return Ok(RangeAnswer { revision: self.revision, count: kvs.len() as i64, kvs, more: false });
        }
        let mut found = self.find(request)?;
        found.fetch(self.values, &mut usize::MAX.clone());
        Ok(found.finish())
    }

    /// Finds the keys of a range. Filters come before order and limit; the count heeds none of them.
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
        // In the order in which they were written, so that a file's pages are read once.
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

    /// The keys of a range as of a change, the count if all were looked at, and whether the limit left any out.
    /// An order by value and its limit are not applied.
    fn find_keys<'r>(&'r self, request: &'r RangeRequest, upto: Revision) -> (Vec<FoundKey<'r>>, Option<i64>, bool) {
        let limit = request.most().unwrap_or(usize::MAX);
        let most = if request.sort_target == SortTarget::Value { usize::MAX } else { limit };
        let SortedBatch { keys, scanned, matching } = sorted_batch(self.index, request, upto, None, most, V::pace);
        let hits = keys.into_iter().map(|(_, (key, history))| {
            let mark = history.get_upto(upto).expect("it was found");
            FoundKey { key, mark, lease: history.lease_at(mark) }
        });
        (hits.collect(), (scanned < request.keys_to_find()).then_some(scanned as i64), matching > limit)
    }

    /// All keys in `range`, as they are now.
    pub(crate) fn now<'r>(&'r self, range: KeyRange<'r>) -> impl Iterator<Item = KeyValue> {
        self.index.range(range).filter_map(|(_, history)| history.get(self.revision)).map(|mark| self.fetch(mark))
    }

    /// Fetches what a mark stands for.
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

/// Fetches the values of the keys that a range found. The values never change, so this may take any time, as long as no sweep runs in between.
#[derive(Default)]
pub(crate) struct RangeFetch {
    /// What is known so far.
    answer: RangeAnswer,
    missing: Vec<UnfetchedValue>,
    /// How many of them were fetched.
    fetched: usize,
    /// Of what is fetched the lease alone is missing otherwise.
    needs_values: bool,
    keys_only: bool,
    by_value: Option<SortByValue>,
}

/// A value that is not fetched yet.
struct UnfetchedValue {
    /// When it was written.
    at: Revision,
    /// Its place in the answer.
    number: usize,
}

/// How to sort by value.
struct SortByValue {
    descends: bool,
    limit: Option<usize>,
}

impl RangeFetch {
    /// Fetches until the budget is spent ([`fetching_costs`]). Returns whether that was all.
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

    /// The answer, once all is fetched.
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

/// What the values hold where the index holds a put.
pub(crate) fn fetched(at: Revision, change: Option<KeyChange>) -> KeyValue {
    match change {
        Some(KeyChange::Put(kv)) => kv,
        other => panic!("the index holds a put at {at}, the values {other:?}"),
    }
}

impl RangeRequest {
    /// Whether its answer is just the keys of its range, in order and up to the limit.
    pub(crate) fn is_in_key_order(&self) -> bool {
        !self.count_only && self.sort_target == SortTarget::Key && self.sort_order != SortOrder::Descend && !has_filters(self)
    }

    pub(crate) fn most(&self) -> Option<usize> {
        usize::try_from(self.limit).ok().filter(|&limit| limit > 0)
    }

    /// A limit cuts the keys off before they are sorted unless an order is asked for. If only a target is, etcd sorts what the limit left,
    /// with the one key more that shows that there are more.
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
