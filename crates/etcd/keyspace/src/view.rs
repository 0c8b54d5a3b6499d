//! Reads ranges at a revision.

use crate::history::KeyRevision;
use crate::index::Index;
use crate::long_query::fetch_cost;
use crate::sorted::{SortedBatch, sorted_batch};
use crate::{
    KeyChange, KeyRange, KeyValue, KeyspaceError, RangeRequest, RangeResult, ReadError, ReadValues,
    Revision, SortOrder, SortTarget,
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
}

/// A key matched by a range.
struct FoundKey<'a> {
    key: &'a Bytes,
    key_rev: KeyRevision,
    /// The key's lease, if available from the index.
    lease: Option<i64>,
}

impl<V: ReadValues> BorrowedKeyspaceView<'_, V> {
    pub(crate) fn range(&self, request: &RangeRequest) -> Result<RangeResult, KeyspaceError> {
        self.check_outside_gaps(request)?;
        if request.range_end.is_empty() && !request.keys_only && request.is_in_key_order() {
            // Fast path for the most common request, a single-key get.
            let at = self.revision_to_read(request.revision)?;
            let key_rev = self.index.history(&request.key).and_then(|history| history.get(at));
            let kvs = Vec::from_iter(key_rev.map(|key_rev| self.fetch(key_rev)).transpose()?);
            return Ok(RangeResult {
                revision: self.revision,
                count: kvs.len() as i64,
                kvs,
                more: false,
            });
        }
        let mut range_fetch = self.find(request)?;
        range_fetch.fetch(self.values, &mut usize::MAX.clone())?;
        Ok(range_fetch.finish())
    }

    /// Selects the keys of a range. Filters apply before sorting and the limit. The count ignores
    /// all three.
    pub(crate) fn find(&self, request: &RangeRequest) -> Result<RangeFetch, KeyspaceError> {
        let at = self.revision_to_read(request.revision)?;
        let range = KeyRange::new(&request.key, &request.range_end);
        let result = RangeResult { revision: self.revision, ..RangeResult::default() };
        if request.count_only {
            let count = self.index.count(range, at);
            return Ok(RangeFetch {
                result: RangeResult { count, ..result },
                ..RangeFetch::default()
            });
        }

        let (hits, count, more) = self.find_keys(request, Revision::end_of(at));
        let count = count.unwrap_or_else(|| self.index.count(range, at));
        let by_value = request.sort_target == SortTarget::Value;
        let needs_values = !request.keys_only || by_value;
        let from_index = |hit: &FoundKey<'_>| {
            if needs_values {
                KeyValue::default()
            } else {
                hit.key_rev.without_value(hit.key, hit.lease.unwrap_or_default())
            }
        };
        let mut missing: Vec<UnfetchedValue> = (hits.iter().enumerate())
            .filter(|(_, hit)| needs_values || hit.lease.is_none())
            .map(|(position, hit)| UnfetchedValue { at: hit.key_rev.at, position })
            .collect();
        // Fetch in revision order, so that neighbors share a read.
        missing.sort_unstable_by_key(|missing| missing.at);
        Ok(RangeFetch {
            result: RangeResult {
                kvs: hits.iter().map(from_index).collect(),
                count,
                more,
                ..result
            },
            missing,
            fetched: 0,
            needs_values,
            keys_only: request.keys_only,
            by_value: by_value.then_some(SortByValue {
                descending: request.sort_order == SortOrder::Descend,
                limit: request.effective_limit(),
            }),
        })
    }

    /// Returns the keys of a range as of `upto`, the count if all keys were visited, and whether
    /// the limit truncates the result. When sorting by value, neither the order nor the limit is
    /// applied.
    fn find_keys<'r>(
        &'r self,
        request: &'r RangeRequest,
        upto: Revision,
    ) -> (Vec<FoundKey<'r>>, Option<i64>, bool) {
        let limit = request.effective_limit().unwrap_or(usize::MAX);
        let batch_limit = if request.sort_target == SortTarget::Value { usize::MAX } else { limit };
        let SortedBatch { keys, scanned, matching } =
            sorted_batch(self.index, request, upto, batch_limit, V::maybe_yield);
        let hits = keys.into_iter().map(|(_, (key, history))| {
            let key_rev = history.get_upto(upto).expect("key exists at this revision");
            FoundKey { key, key_rev, lease: history.lease_at(key_rev) }
        });
        (
            hits.collect(),
            (scanned < request.scan_limit()).then_some(scanned as i64),
            matching > limit,
        )
    }

    /// Reads a put from the value store.
    pub(crate) fn fetch(&self, key_rev: KeyRevision) -> Result<KeyValue, ReadError> {
        Ok(expect_put(key_rev.at, self.values.get(key_rev.at)?))
    }

    /// Rejects a read at a revision of a lost history. The result must not affect the state (see
    /// [`crate::gaps`]).
    pub(crate) fn check_outside_gaps(&self, request: &RangeRequest) -> Result<(), KeyspaceError> {
        if self.index.gaps.contains(request.revision) {
            Err(KeyspaceError::Compacted)
        } else {
            Ok(())
        }
    }

    pub(crate) fn revision_to_read(&self, requested: i64) -> Result<i64, KeyspaceError> {
        if requested > self.revision {
            return Err(KeyspaceError::FutureRevision);
        }
        let at = if requested <= 0 { self.revision } else { requested };
        if at < self.compacted {
            return Err(KeyspaceError::Compacted);
        }
        Ok(at)
    }
}

/// Fetches the values of a range's keys. Values are immutable, so this can take arbitrarily long
/// provided no sweep runs in between.
#[derive(Default)]
pub(crate) struct RangeFetch {
    /// The partial result.
    result: RangeResult,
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
    position: usize,
}

struct SortByValue {
    descending: bool,
    limit: Option<usize>,
}

impl RangeFetch {
    /// Fetches values until the budget is spent ([`fetch_cost`]). Returns whether all are fetched.
    pub(crate) fn fetch<V: ReadValues>(
        &mut self,
        values: &V,
        budget: &mut usize,
    ) -> Result<bool, ReadError> {
        let mut read = values.reader();
        while *budget > 0
            && let Some(&UnfetchedValue { at, position }) = self.missing.get(self.fetched)
        {
            let kv = expect_put(at, read(at)?);
            *budget = budget.saturating_sub(fetch_cost(&kv));
            if self.needs_values {
                self.result.kvs[position] = kv;
            } else {
                self.result.kvs[position].lease = kv.lease;
            }
            self.fetched += 1;
        }
        Ok(self.fetched == self.missing.len())
    }

    /// Builds the final result after all values are fetched.
    pub(crate) fn finish(self) -> RangeResult {
        let mut result = self.result;
        if let Some(SortByValue { descending, limit }) = self.by_value {
            let directed =
                |ascending: Ordering| if descending { ascending.reverse() } else { ascending };
            result.kvs.sort_by(|a, b| directed(a.value.cmp(&b.value)));
            result.kvs.truncate(limit.unwrap_or(usize::MAX));
        }
        if self.keys_only {
            result.kvs.iter_mut().for_each(|kv| kv.value = Bytes::new());
        }
        result
    }
}

/// Unwraps a change that the index lists as a put.
pub(crate) fn expect_put(at: Revision, change: KeyChange) -> KeyValue {
    match change {
        KeyChange::Put(kv) => kv,
        other => panic!("index has a put at {at}, but the value store has {other:?}"),
    }
}

impl RangeRequest {
    /// Whether the result is simply the range in key order, up to the limit.
    pub(crate) fn is_in_key_order(&self) -> bool {
        !self.count_only
            && self.sort_target == SortTarget::Key
            && self.sort_order != SortOrder::Descend
            && !has_filters(self)
    }

    pub(crate) fn effective_limit(&self) -> Option<usize> {
        usize::try_from(self.limit).ok().filter(|&limit| limit > 0)
    }

    /// Maximum number of keys to scan. The limit applies before sorting unless a sort order is set.
    /// With only a sort target, etcd sorts the first `limit + 1` keys, where the extra key
    /// determines `more`.
    pub(crate) fn scan_limit(&self) -> usize {
        let limit_applies =
            self.is_in_key_order() || (self.sort_order == SortOrder::None && !has_filters(self));
        match self.effective_limit() {
            Some(limit) if limit_applies => limit.saturating_add(1),
            _ => usize::MAX,
        }
    }
}

pub(crate) fn has_filters(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}
