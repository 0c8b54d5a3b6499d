//! Filters and sorts the keys of a range using only the index.
//!
//! One scan of the range selects a batch: the first keys in response order, or those after an earlier batch. Memory use therefore
//! depends on the batch size, not the range size.

use crate::history::{KeyHistory, KeyRevision};
use crate::index::Index;
use crate::{KeyRange, RangeRequest, Revision, SortOrder, SortTarget};
use alloc::vec::Vec;
use bytes::Bytes;

/// A key's sort position in a response. Identical in every view that contains the range's revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Rank {
    /// The value of the sort target, negated for descending order.
    number: i64,
    /// One-based position among the live keys of the range, before filtering. Ties thus stay in key order, as in etcd for small
    /// results (Go's sort is unstable above 12 elements).
    place_in_span: usize,
}

/// Consecutive keys of a response.
pub(crate) struct SortedBatch<'a> {
    pub(crate) keys: Vec<(Rank, &'a (Bytes, KeyHistory))>,
    /// The number of keys visited: the entire range, up to [`RangeRequest::scan_limit`].
    pub(crate) scanned: usize,
    /// The number of visited keys that pass the filters, including those outside this batch.
    pub(crate) matching: usize,
}

/// The first `limit` keys of a range that rank after `after`, as of `upto`. Does not sort by value. `maybe_yield` is
/// [`crate::ReadValues::maybe_yield`].
pub(crate) fn sorted_batch<'a>(
    index: &'a Index,
    request: &'a RangeRequest,
    upto: Revision,
    after: Option<Rank>,
    most: usize,
    pace: fn(),
) -> SortedBatch<'a> {
    let span = index.range(KeyRange::new(&request.key, &request.range_end));
    let existing = span.inspect(|_| pace()).filter_map(|entry| Some((entry, entry.1.get_upto(upto)?)));
    let (mut keys, mut scanned, mut matching) = (Vec::new(), 0, 0);
    let mut first_dropped = None;
    let by_rank = |(one, _): &(Rank, _), (other, _): &(Rank, _)| {
        pace();
        one.cmp(other)
    };
    for (entry, mark) in existing.take(request.keys_to_find()) {
        scanned += 1;
        if !passes_filters(request, mark) {
            continue;
        }
        matching += 1;
        let rank = rank(request, mark, scanned);
        if after.is_none_or(|after| after < rank) && first_dropped.is_none_or(|dropped| rank < dropped) {
            keys.push((rank, entry));
            // At twice `limit`, drop the upper half. No key ranked after a dropped one can be in the batch.
            if keys.len() / 2 >= most {
                keys.select_nth_unstable_by(most, by_rank);
                first_dropped = Some(keys[most].0);
                keys.truncate(most);
            }
        }
    }
    keys.sort_unstable_by(by_rank);
    keys.truncate(most);
    SortedBatch { keys, scanned, matching }
}

fn rank(request: &RangeRequest, mark: KeyRevision, place_in_span: usize) -> Rank {
    let number = match request.sort_target {
        SortTarget::Key => place_in_span as i64,
        SortTarget::Value => 0,
        SortTarget::Version => mark.version,
        SortTarget::Create => mark.created,
        SortTarget::Mod => mark.at.main,
    };
    Rank { number: if request.sort_order == SortOrder::Descend { -number } else { number }, place_in_span }
}

fn passes_filters(request: &RangeRequest, mark: KeyRevision) -> bool {
    let within = |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(mark.at.main, request.min_mod_revision, request.max_mod_revision)
        && within(mark.created, request.min_create_revision, request.max_create_revision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::Chance;

    #[test]
    fn batches_of_any_size_add_up_to_the_whole_order_and_hold_no_more_than_a_few_batches() {
        let (mut index, mut chance) = (Index::default(), Chance::new(1));
        for main in 2..600 {
            index.put(&alloc::format!("k{}", chance.below(200)).into(), Revision::new(main, 0), 0, 0);
        }
        let all = RangeRequest { key: "k".into(), range_end: "l".into(), min_mod_revision: 100, ..RangeRequest::default() };
        for sort_target in [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod] {
            for sort_order in [SortOrder::Ascend, SortOrder::Descend] {
                let request = RangeRequest { sort_target, sort_order, ..all.clone() };
                let batch = |after, most| sorted_batch(&index, &request, Revision::end_of(500), after, most, || ());
                let whole = batch(None, usize::MAX);
                assert!(100 < whole.matching && whole.matching < whole.scanned);
                for most in [1, 2, 7, 64] {
                    let mut after = None;
                    for wanted in whole.keys.chunks(most) {
                        let keys = batch(after, most).keys;
                        assert!(keys.iter().map(|(_, (key, _))| key).eq(wanted.iter().map(|(_, (key, _))| key)), "{request:?}");
                        assert!(keys.capacity() <= 4 * most);
                        after = keys.last().map(|(rank, _)| *rank);
                    }
                }
            }
        }
    }
}
