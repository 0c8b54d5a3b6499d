//! Filters and sorts the keys of a range by what the index knows.
//!
//! One pass over the span selects a batch: the first keys in the order of the answer, or those that follow an earlier batch. So the
//! memory depends on the size of the batch, and not on that of the span.

use crate::history::{KeyHistory, KeyRevision};
use crate::index::Index;
use crate::{KeyRange, RangeRequest, Revision, SortOrder, SortTarget};
use alloc::vec::Vec;
use bytes::Bytes;

/// Where a key stands in an answer. It is the same in every view that has the range's revision.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Rank {
    /// The sort target's number; negated if the order descends.
    number: i64,
    /// Counted from 1 among the keys that exist at that revision, filtered out or not.
    /// So ties stay in key order, as etcd's do while they are few (Go's sort is not stable above a dozen).
    place_in_span: usize,
}

/// Keys that follow each other in an answer.
pub(crate) struct SortedBatch<'a> {
    pub(crate) keys: Vec<(Rank, &'a (Bytes, KeyHistory))>,
    /// How many keys were looked at: all of the span, up to [`RangeRequest::keys_to_find`].
    pub(crate) scanned: usize,
    /// How many of those pass the filters, in this batch or not.
    pub(crate) matching: usize,
}

/// The first `most` keys of a range that rank behind `after`, as of a change. An order by value is not applied.
/// `pace` is [`crate::ReadValues::pace`].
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
            // At twice `most`, the later half is dropped. No key that ranks behind a dropped one can be in the batch.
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
