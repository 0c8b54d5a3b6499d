//! Sorts a range by value without holding all values in memory.
//!
//! Each value is read once, to sort runs that fit in memory. A run keeps only a short prefix of
//! each value, and the merge reads a value again only if another run has the same prefix.

use crate::ReadError;
use alloc::collections::{BTreeMap, BinaryHeap};
use alloc::vec::{IntoIter, Vec};
use bytes::Bytes;
use core::cmp::Reverse;

/// Approximate value bytes per in-memory run. The merge holds at most one value per run.
pub(super) const RUN_BYTES: usize = 8 << 20;

/// The settings of a sort.
pub(super) struct ValueOrder {
    pub(super) is_descending: bool,
    pub(super) run_bytes: usize,
    pub(super) maybe_yield: fn(),
}

/// A value, ordered in the direction of the sort.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortKey {
    Ascending(Bytes),
    Descending(Reverse<Bytes>),
}

/// The start of a value, padded with zeros, in the direction of the sort.
type Prefix = u64;

/// The prefixes and positions of some values, in order.
type Run = IntoIter<(Prefix, usize)>;

impl ValueOrder {
    /// Returns the first `limit` of the positions `0..count`, stably sorted by value.
    pub(super) fn sort(
        &self,
        count: usize,
        limit: usize,
        mut value: impl FnMut(usize) -> Result<Bytes, ReadError>,
    ) -> Result<Vec<usize>, ReadError> {
        let mut runs = self.sort_runs(count, limit, &mut value)?;
        let next_prefix = |run: &Run| run.as_slice().first().map(|(prefix, _)| *prefix);
        let mut by_prefix: BTreeMap<Prefix, Vec<usize>> = BTreeMap::new();
        for (number, run) in runs.iter().enumerate() {
            by_prefix.entry(next_prefix(run).expect("no run is empty")).or_default().push(number);
        }

        let mut sorted = Vec::new();
        while sorted.len() < limit
            && let Some((prefix, tied)) = by_prefix.pop_first()
        {
            let mut take = |number: usize| {
                let has_prefix = next_prefix(&runs[number]) == Some(prefix);
                has_prefix.then(|| runs[number].next()).flatten().map(|(_, position)| position)
            };
            if let [only] = tied[..] {
                sorted.extend(core::iter::from_fn(|| take(only)));
            } else {
                let mut heads = BinaryHeap::new();
                let mut to_refill = tied.clone();
                while sorted.len() < limit {
                    for number in to_refill.drain(..) {
                        if let Some(position) = take(number) {
                            heads.push(Reverse((self.key(value(position)?), position, number)));
                        }
                    }
                    let Some(Reverse((_, position, number))) = heads.pop() else { break };
                    sorted.push(position);
                    to_refill.push(number);
                }
            }

            for number in tied {
                if let Some(next) = next_prefix(&runs[number]) {
                    by_prefix.entry(next).or_default().push(number);
                }
            }
            (self.maybe_yield)();
        }
        sorted.truncate(limit);
        Ok(sorted)
    }

    fn sort_runs(
        &self,
        count: usize,
        limit: usize,
        value: &mut impl FnMut(usize) -> Result<Bytes, ReadError>,
    ) -> Result<Vec<Run>, ReadError> {
        let mut runs = Vec::new();
        let mut run = Vec::new();
        let mut bytes = 0;
        for position in 0..count {
            let value = value(position)?;
            bytes += size_of::<(Prefix, SortKey, usize)>() + value.len();
            run.push((self.prefix(&value), self.key(value), position));

            if bytes >= self.run_bytes || position + 1 == count {
                run.sort_unstable_by(|one, other| {
                    (self.maybe_yield)();
                    one.cmp(other)
                });
                let kept = run.drain(..).take(limit.max(1));
                let kept: Vec<_> = kept.map(|(prefix, _, position)| (prefix, position)).collect();
                runs.push(kept.into_iter());
                bytes = 0;
            }
        }
        Ok(runs)
    }

    fn prefix(&self, value: &[u8]) -> Prefix {
        let mut bytes = [0; size_of::<Prefix>()];
        bytes.iter_mut().zip(value).for_each(|(slot, byte)| *slot = *byte);
        let prefix = Prefix::from_be_bytes(bytes);
        if self.is_descending { !prefix } else { prefix }
    }

    fn key(&self, value: Bytes) -> SortKey {
        if self.is_descending {
            SortKey::Descending(Reverse(value))
        } else {
            SortKey::Ascending(value)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{format, vec};

    #[test]
    fn matches_stable_sort_for_any_run_size_and_limit() {
        let value = |position: usize| {
            let start = vec![(position * 7 % 5) as u8; position % 4 * 4];
            Bytes::from([&start[..], &vec![(position % 3) as u8; position % 2]].concat())
        };
        for (count, run_bytes) in [(0, 1), (1, 1), (90, 1), (90, 500), (90, RUN_BYTES)] {
            for (is_descending, limit) in [(false, usize::MAX), (true, usize::MAX), (true, 7)] {
                let order = ValueOrder { is_descending, run_bytes, maybe_yield: || () };
                let mut expected: Vec<usize> = (0..count).collect();
                expected.sort_by_key(|position| order.key(value(*position)));
                expected.truncate(limit);
                assert_eq!(order.sort(count, limit, |position| Ok(value(position))), Ok(expected));
            }
        }
    }

    #[test]
    fn values_with_different_prefixes_are_read_once() {
        let order = ValueOrder { is_descending: false, run_bytes: 500, maybe_yield: || () };
        let mut reads = 0;
        let value = |position: usize| {
            reads += 1;
            Ok(format!("{:03} and more", position * 37 % 100).into())
        };
        assert_eq!(order.sort(100, usize::MAX, value).unwrap().len(), 100);
        assert_eq!(reads, 100);
    }
}
