//! Sorts a range by value without holding all values in memory, using a merge sort whose runs store only indexes into the key
//! list.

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
    descends: bool,
    run_bytes: usize,
    pace: fn(),
) -> impl Iterator<Item = usize> {
    let directed = move |value| if descends { ValueSortKey::Descending(Reverse(value)) } else { ValueSortKey::Ascending(value) };
    let (mut runs, mut run, mut bytes) = (Vec::new(), Vec::new(), 0);
    for place in 0..count {
        let value = value(place);
        bytes += size_of::<(ValueSortKey, usize)>() + value.len();
        run.push((directed(value), place));
        if bytes >= run_bytes || place + 1 == count {
            run.sort_unstable_by(|one, other| {
                pace();
                one.cmp(other)
            });
            runs.push(run.drain(..).map(|(_, place)| place).collect::<Vec<_>>().into_iter());
            bytes = 0;
        }
    }
    let mut heads = BinaryHeap::new();
    let mut unread: Vec<usize> = (0..runs.len()).collect();
    core::iter::from_fn(move || {
        if let [only] = &mut runs[..] {
            return only.next();
        }
        for run in unread.drain(..) {
            heads.extend(runs[run].next().map(|place| Reverse((directed(value(place)), place, run))));
        }
        let Reverse((_, place, run)) = heads.pop()?;
        unread.push(run);
        Some(place)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_any_length_give_the_order_of_a_stable_sort() {
        let value = |place: usize| Bytes::from(alloc::vec![(place * 7 % 5) as u8; place % 3]);
        for (count, run_bytes) in [(0, 1), (1, 1), (40, 1), (40, 300), (40, RUN_BYTES)] {
            let (mut up, mut down): (Vec<usize>, Vec<usize>) = ((0..count).collect(), (0..count).collect());
            up.sort_by_key(|&place| value(place));
            down.sort_by_key(|&place| Reverse(value(place)));
            assert_eq!(sorted_by_value(count, &value, false, run_bytes, || ()).collect::<Vec<_>>(), up);
            assert_eq!(sorted_by_value(count, &value, true, run_bytes, || ()).collect::<Vec<_>>(), down);
        }
    }
}
