//! Filters and sorts the keys of a range using only the index.
//!
//! One scan of the range selects a batch: the first keys in response order. Memory use therefore
//! depends on the batch size, not the range size.
//!
//! A sorted response takes up to 32 bytes of memory per key, or 64 if it is sorted by value.

use crate::history::{KeyHistory, KeyRevision};
use crate::index::Index;
use crate::{KeyRange, RangeRequest, Revision, SortOrder, SortTarget};
use alloc::vec::Vec;
use bytes::Bytes;

/// A key's sort position in a response.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Rank {
    /// The value of the sort target, negated for descending order.
    sort_value: i64,
    /// Increases with the key. Ties thus stay in key order, as in etcd for small results (Go's sort
    /// is unstable above 12 elements).
    pub(crate) position: usize,
}

/// The sort target and direction of a range.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RankOrder {
    target: SortTarget,
    is_descending: bool,
}

/// The first keys of a response.
pub(crate) struct SortedBatch<'a> {
    pub(crate) keys: Vec<(Rank, &'a (Bytes, KeyHistory))>,
    /// The number of keys visited: the entire range, up to [`RangeRequest::scan_limit`].
    pub(crate) scanned: usize,
    /// The number of visited keys that pass the filters, including those outside this batch.
    pub(crate) matching: usize,
}

/// The first `limit` keys of a range as of `upto`. Does not sort by value. `maybe_yield` is
/// [`crate::ReadValues::maybe_yield`].
pub(crate) fn sorted_batch<'a>(
    index: &'a Index,
    request: &'a RangeRequest,
    upto: Revision,
    limit: usize,
    maybe_yield: fn(),
) -> SortedBatch<'a> {
    let span = index.live(KeyRange::new(&request.key, &request.range_end), upto.oldest_read());
    let existing =
        span.inspect(|_| maybe_yield()).filter_map(|entry| Some((entry, entry.1.get_upto(upto)?)));
    let mut keys = Vec::new();
    let mut scanned = 0;
    let mut matching = 0;
    let mut first_dropped = None;
    let by_rank = |(one, _): &(Rank, _), (other, _): &(Rank, _)| {
        maybe_yield();
        one.cmp(other)
    };
    for (entry, key_rev) in existing.take(request.scan_limit()) {
        scanned += 1;
        if !passes_filters(request, key_rev) {
            continue;
        }
        matching += 1;
        let rank = RankOrder::of(request).rank(key_rev, scanned);
        if first_dropped.is_none_or(|dropped| rank < dropped) {
            keys.push((rank, entry));
            // At twice `limit`, drop the upper half. No key ranked after a dropped one can be in
            // the batch.
            if keys.len() / 2 >= limit {
                keys.select_nth_unstable_by(limit, by_rank);
                first_dropped = Some(keys[limit].0);
                keys.truncate(limit);
            }
        }
    }
    keys.sort_unstable_by(by_rank);
    keys.truncate(limit);
    SortedBatch { keys, scanned, matching }
}

impl RankOrder {
    pub(crate) fn of(request: &RangeRequest) -> RankOrder {
        RankOrder {
            target: request.sort_target,
            is_descending: request.sort_order == SortOrder::Descend,
        }
    }

    pub(crate) fn rank(self, key_rev: KeyRevision, position: usize) -> Rank {
        let sort_value = match self.target {
            SortTarget::Key => position as i64,
            SortTarget::Value => 0,
            SortTarget::Version => key_rev.version,
            SortTarget::Create => key_rev.created,
            SortTarget::Mod => key_rev.at.main,
        };
        Rank { sort_value: if self.is_descending { -sort_value } else { sort_value }, position }
    }
}

pub(crate) fn passes_filters(request: &RangeRequest, key_rev: KeyRevision) -> bool {
    let within =
        |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(key_rev.at.main, request.min_mod_revision, request.max_mod_revision)
        && within(key_rev.created, request.min_create_revision, request.max_create_revision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::Rng;

    #[test]
    fn batch_matches_full_sort_in_bounded_memory() {
        let mut index = Index::default();
        let mut rng = Rng::new(1);
        for main in 2..600 {
            index.put(&alloc::format!("k{}", rng.below(200)).into(), Revision::new(main, 0), 0, 0);
        }
        let all = RangeRequest {
            key: "k".into(),
            range_end: "l".into(),
            min_mod_revision: 100,
            ..RangeRequest::default()
        };
        for sort_target in
            [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod]
        {
            for sort_order in [SortOrder::Ascend, SortOrder::Descend] {
                let request = RangeRequest { sort_target, sort_order, ..all.clone() };
                let batch =
                    |limit| sorted_batch(&index, &request, Revision::end_of(500), limit, || ());
                let unbatched = batch(usize::MAX);
                assert!(100 < unbatched.matching && unbatched.matching < unbatched.scanned);
                for limit in [1, 2, 7, 64] {
                    let keys = batch(limit).keys;
                    let expected = &unbatched.keys[..limit];
                    assert!(
                        keys.iter()
                            .map(|(_, (key, _))| key)
                            .eq(expected.iter().map(|(_, (key, _))| key)),
                        "{request:?}"
                    );
                    assert!(keys.capacity() <= 4 * limit);
                }
            }
        }
    }
}
