//! Sorts and filters a range with one index scan and about four bytes per key.
//!
//! The scan splits the range into runs of consecutive keys, and sorts each run. The runs are merged
//! as the response is read.
//!
//! A run cannot point into the index, because a cursor outlives its view, and a handle for each key
//! would take 32 bytes. It therefore stores only some keys, its *anchors*, and identifies every key
//! by a 16-bit *slot*:
//!
//! ```text
//!   slot = number of the anchor × ANCHOR_SPAN + distance from the anchor
//! ```
//!
//! The distance counts only keys that are live at the range's revision, so it is the same in every
//! view that has this revision.

use crate::history::{KeyHistory, KeyRevision};
use crate::index::Index;
use crate::sorted::{Rank, RankOrder, passes_filters};
use crate::{KeyRange, RangeRequest, Revision};
use alloc::boxed::Box;
use alloc::collections::BinaryHeap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::Reverse;

/// Maximum number of index entries that an anchor covers. A higher number saves memory and slows
/// lookups.
const ANCHOR_SPAN: usize = 16;
/// Number of slots per run. Sorting a full run takes 1 MiB.
const RUN_SLOTS: usize = 1 << u16::BITS;

/// A merge of sorted runs in progress. Clones share the runs.
#[derive(Clone, Debug)]
pub(super) struct MergedRuns {
    runs: Arc<[Run]>,
    order: RankOrder,
    heads: BinaryHeap<Reverse<Head>>,
}

#[derive(Debug)]
struct Run {
    /// In key order.
    anchors: Box<[Bytes]>,
    /// In response order. Never empty.
    slots: Box<[u16]>,
}

/// The first unread key of a run.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Head {
    /// Its position is `run × RUN_SLOTS + slot`.
    rank: Rank,
    /// The number of keys consumed from the run.
    consumed: usize,
}

impl MergedRuns {
    /// Scans a range as of `upto`. Does not sort by value.
    pub(super) fn new(
        index: &Index,
        request: &RangeRequest,
        upto: Revision,
        maybe_yield: fn(),
    ) -> MergedRuns {
        let order = RankOrder::of(request);
        let span =
            index.range(KeyRange::new(&request.key, &request.range_end)).inspect(|_| maybe_yield());
        let live = span
            .enumerate()
            .filter_map(|(visited, (key, history))| Some((visited, key, history.get_upto(upto)?)));
        let scanned = live.take(request.scan_limit()).enumerate();
        let mut matching =
            scanned.filter(|(_, (_, _, key_rev))| passes_filters(request, *key_rev)).peekable();

        let mut runs = Vec::new();
        let mut heads = BinaryHeap::new();
        let mut ranks = Vec::new();
        while matching.peek().is_some() {
            let mut anchors = Vec::new();
            for anchor_slot in (0..RUN_SLOTS).step_by(ANCHOR_SPAN) {
                let Some(&(anchor_ordinal, (anchor_visited, anchor, _))) = matching.peek() else {
                    break;
                };
                anchors.push(anchor.clone());
                // Deleted and filtered keys count toward the span, because a lookup has to skip
                // them too.
                let span_end = anchor_visited + ANCHOR_SPAN;
                while let Some((ordinal, (_, _, key_rev))) =
                    matching.next_if(|(_, (visited, ..))| *visited < span_end)
                {
                    ranks.push(order.rank(
                        key_rev,
                        runs.len() * RUN_SLOTS + anchor_slot + (ordinal - anchor_ordinal),
                    ));
                }
            }

            ranks.sort_unstable_by(|one, other| {
                maybe_yield();
                one.cmp(other)
            });
            heads.push(Reverse(Head { rank: ranks[0], consumed: 0 }));
            let slots = ranks.drain(..).map(|rank| (rank.position % RUN_SLOTS) as u16).collect();
            runs.push(Run { anchors: anchors.into(), slots });
        }
        MergedRuns { runs: runs.into(), order, heads }
    }

    /// The number of keys that pass the filters, including those already read.
    pub(super) fn matching(&self) -> usize {
        self.runs.iter().map(|run| run.slots.len()).sum()
    }

    /// Memory used by the runs and the merge.
    pub(super) fn bytes(&self) -> usize {
        self.runs
            .iter()
            .map(|run| {
                size_of::<(Run, Head)>() + size_of_val(&*run.anchors) + size_of_val(&*run.slots)
            })
            .sum()
    }

    /// Consumes keys in response order. A later call continues after the last key returned.
    pub(super) fn resume<'a>(
        &mut self,
        index: &'a Index,
        upto: Revision,
        maybe_yield: fn(),
    ) -> impl Iterator<Item = &'a (Bytes, KeyHistory)> {
        // Ranking a head finds its index entry. Keep the entry to save a second lookup.
        let mut head_entries = alloc::vec![None; self.runs.len()];
        core::iter::from_fn(move || {
            let Reverse(Head { rank, consumed }) = self.heads.pop()?;
            let number = rank.position / RUN_SLOTS;
            let run = &self.runs[number];
            let entry = head_entries[number]
                .unwrap_or_else(|| run.find(run.slots[consumed], index, upto, maybe_yield).0);

            if let Some(&slot) = run.slots.get(consumed + 1) {
                let (next, key_rev) = run.find(slot, index, upto, maybe_yield);
                let rank = self.order.rank(key_rev, number * RUN_SLOTS + usize::from(slot));
                head_entries[number] = Some(next);
                self.heads.push(Reverse(Head { rank, consumed: consumed + 1 }));
            }
            Some(entry)
        })
    }
}

impl Run {
    fn find<'a>(
        &self,
        slot: u16,
        index: &'a Index,
        upto: Revision,
        maybe_yield: fn(),
    ) -> (&'a (Bytes, KeyHistory), KeyRevision) {
        let slot = usize::from(slot);
        let entries =
            index.starting_at(&self.anchors[slot / ANCHOR_SPAN]).inspect(|_| maybe_yield());
        let mut live = entries.filter_map(|entry| Some((entry, entry.1.get_upto(upto)?)));
        live.nth(slot % ANCHOR_SPAN).expect("view contains every key of a readable revision")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sorted::sorted_batch;
    use crate::{SortOrder, SortTarget};
    use consensus::Rng;
    use core::ops::Range;

    /// Puts and deletes random keys, a thousand per revision, so that every sort target but the key
    /// has ties.
    fn write(index: &mut Index, revisions: Range<i64>) {
        let mut rng = Rng::new(revisions.start as u64);
        for at in revisions.flat_map(|main| (0..1_000).map(move |sub| Revision::new(main, sub))) {
            let key = alloc::format!("k{}", rng.below(120_000)).into();
            if rng.below(4) == 0 {
                index.delete(KeyRange::One(&key), at, &mut 1, |_| ());
            } else {
                index.put(&key, at, 0, 0);
            }
        }
    }

    #[test]
    fn merge_matches_full_sort_across_writes_and_compaction() {
        let upto = Revision::new(190, 500);
        let mut index = Index::default();
        write(&mut index, 2..200);
        let mut newer = index.clone();
        write(&mut newer, 200..230);
        newer.prune(upto.main - 1, &Bytes::new(), None, &mut usize::MAX.clone(), |_| ());

        let all =
            RangeRequest { key: "k".into(), range_end: "l".into(), ..RangeRequest::default() };
        for sort_target in
            [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod]
        {
            for request in [
                RangeRequest { sort_target, limit: 60_000, ..all.clone() },
                RangeRequest {
                    sort_target,
                    sort_order: SortOrder::Ascend,
                    max_create_revision: 100,
                    ..all.clone()
                },
                RangeRequest {
                    sort_target,
                    sort_order: SortOrder::Descend,
                    min_mod_revision: 100,
                    ..all.clone()
                },
            ] {
                let expected = sorted_batch(&index, &request, upto, usize::MAX, || ());
                let mut merge = MergedRuns::new(&index, &request, upto, || ());
                assert!(merge.runs.len() > 1);
                assert_eq!(merge.matching(), expected.matching);

                for (chunk, view) in
                    expected.keys.chunks(100).zip([&index, &newer].into_iter().cycle())
                {
                    let keys = merge.resume(view, upto, || ()).take(100).map(|(key, _)| key);
                    assert!(keys.eq(chunk.iter().map(|(_, (key, _))| key)), "{request:?}");
                }
            }
        }
    }
}
