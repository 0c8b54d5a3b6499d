//! Sorts a range by value without holding all values in memory, using a merge sort whose runs store
//! only indexes into the key list.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::Reverse;

/// Approximate value bytes per in-memory run. The merge holds one value per run.
pub(super) const RUN_BYTES: usize = 8 << 20;

/// A value, ordered in the direction of the sort.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ValueSortKey {
    Ascending(Bytes),
    Descending(Reverse<Bytes>),
}

/// Returns the indexes `0..count`, stably sorted by value. Each value is fetched at most twice.
pub(super) fn sorted_by_value(
    count: usize,
    value: &dyn Fn(usize) -> Bytes,
    descending: bool,
    run_bytes: usize,
    maybe_yield: fn(),
) -> impl Iterator<Item = usize> {
    let sort_key = move |value| {
        if descending {
            ValueSortKey::Descending(Reverse(value))
        } else {
            ValueSortKey::Ascending(value)
        }
    };
    let mut runs = Vec::new();
    let mut run = Vec::new();
    let mut bytes = 0;
    for index in 0..count {
        let value = value(index);
        bytes += size_of::<(ValueSortKey, usize)>() + value.len();
        run.push((sort_key(value), index));
        if bytes >= run_bytes || index + 1 == count {
            run.sort_unstable_by(|one, other| {
                maybe_yield();
                one.cmp(other)
            });
            runs.push(run.drain(..).map(|(_, index)| index).collect::<Vec<_>>().into_iter());
            bytes = 0;
        }
    }
    let mut heads = BinaryHeap::new();
    let mut to_refill: Vec<usize> = (0..runs.len()).collect();
    core::iter::from_fn(move || {
        if let [only] = &mut runs[..] {
            return only.next();
        }
        for run in to_refill.drain(..) {
            heads.extend(
                runs[run].next().map(|index| Reverse((sort_key(value(index)), index, run))),
            );
        }
        let Reverse((_, index, run)) = heads.pop()?;
        to_refill.push(run);
        Some(index)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_stable_sort_for_any_run_size() {
        let value = |index: usize| Bytes::from(alloc::vec![(index * 7 % 5) as u8; index % 3]);
        for (count, run_bytes) in [(0, 1), (1, 1), (40, 1), (40, 300), (40, RUN_BYTES)] {
            let mut ascending: Vec<usize> = (0..count).collect();
            let mut descending: Vec<usize> = (0..count).collect();
            ascending.sort_by_key(|&index| value(index));
            descending.sort_by_key(|&index| Reverse(value(index)));
            assert_eq!(
                sorted_by_value(count, &value, false, run_bytes, || ()).collect::<Vec<_>>(),
                ascending
            );
            assert_eq!(
                sorted_by_value(count, &value, true, run_bytes, || ()).collect::<Vec<_>>(),
                descending
            );
        }
    }
}
