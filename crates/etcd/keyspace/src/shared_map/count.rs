//! Counts the entries of a range without visiting each of them.
//!
//! Each subtree stores its live count and the revision since which that count is valid. Counting
//! descends into a subtree only for an earlier revision, or if a range boundary falls inside it.

use super::{Node, SharedMap, child_for, partition_point};
use core::ops::AddAssign;

/// Entries of a leaf, and the next leaf's lower bound.
type LeafAndNext<'a, K, V> = (&'a [(K, V)], Option<&'a K>);

/// The live count of a group of entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LiveCount {
    /// The current number of live entries.
    pub alive: i64,
    /// The revision since which the count is unchanged.
    pub since: i64,
}

/// A value in a [`SharedMap`]. By default it is never counted as live.
pub trait Counted: Clone {
    /// Whether the value is live, and since which revision.
    fn count(&self) -> LiveCount {
        LiveCount::default()
    }

    /// Whether the value was live at a revision.
    fn is_live_at(&self, _revision: i64) -> bool {
        false
    }
}

impl AddAssign for LiveCount {
    fn add_assign(&mut self, other: LiveCount) {
        self.alive += other.alive;
        self.since = self.since.max(other.since);
    }
}

impl<K: Ord, V: Counted> SharedMap<K, V> {
    /// The current number of live entries.
    pub fn live_count(&self) -> i64 {
        self.0.as_ref().map_or(0, |root| root.sum().alive)
    }

    /// Like [`SharedMap::iter_from`], but skips the subtrees in which no entry has been live since
    /// revision `since`.
    pub fn iter_live_from<'a>(
        &'a self,
        key: &K,
        since: i64,
    ) -> impl Iterator<Item = &'a (K, V)> + use<'a, K, V> {
        let leaf_from = move |key: &K| self.0.as_ref()?.live_leaf(key, None, since);
        let (entries, mut next) = leaf_from(key).unwrap_or((&[], None));
        let mut entries = entries.iter();
        core::iter::from_fn(move || {
            entries.next().or_else(|| {
                let (leaf, after) = leaf_from(next.take()?)?;
                entries = leaf.iter();
                next = after;
                entries.next()
            })
        })
    }

    /// The number of entries in `start..end` that were live at revision `at`. `None` if that
    /// requires visiting more than `leaf_budget` leaves.
    pub fn count(
        &self,
        start: &K,
        end: Option<&K>,
        at: i64,
        mut leaf_budget: usize,
    ) -> Option<i64> {
        match &self.0 {
            Some(root) if end.is_none_or(|end| start < end) => {
                root.count(Some(start), end, at, &mut leaf_budget)
            }
            _ => Some(0),
        }
    }
}

impl<K: Ord, V: Counted> Node<K, V> {
    pub(super) fn sum(&self) -> LiveCount {
        let mut sum = LiveCount::default();
        match self {
            Node::Leaf(entries) => entries.iter().for_each(|(_, value)| sum += value.count()),
            Node::Branch(children) => children.iter().for_each(|child| sum += child.count),
        }
        sum
    }

    /// The entries from `key` on of the first leaf that may have a live one.
    fn live_leaf<'a>(
        &'a self,
        key: &K,
        next: Option<&'a K>,
        since: i64,
    ) -> Option<LeafAndNext<'a, K, V>> {
        match self {
            Node::Leaf(entries) => {
                let rest = &entries[partition_point(entries, |(other, _)| other < key)..];
                (!rest.is_empty()).then_some((rest, next))
            }
            Node::Branch(children) => (child_for(children, key)..children.len())
                .filter(|&at| children[at].count.alive > 0 || children[at].count.since > since)
                .find_map(|at| {
                    let next = children.get(at + 1).map(|child| &child.lower_bound).or(next);
                    children[at].node.live_leaf(key, next, since)
                }),
        }
    }

    /// A bound is `None` if the range extends beyond this node on that side.
    fn count(
        &self,
        start: Option<&K>,
        end: Option<&K>,
        at: i64,
        leaf_budget: &mut usize,
    ) -> Option<i64> {
        match self {
            Node::Leaf(entries) => {
                *leaf_budget = leaf_budget.checked_sub(1)?;
                let position = |bound: &K| partition_point(entries, |(key, _)| key < bound);
                let within =
                    &entries[start.map_or(0, position)..end.map_or(entries.len(), position)];
                Some(within.iter().filter(|(_, value)| value.is_live_at(at)).count() as i64)
            }
            Node::Branch(children) => {
                let position = |bound: &K| child_for(children, bound);
                let lowest = start.map_or(0, position);
                let highest = end.map_or(children.len() - 1, position);
                let mut count = 0;
                for (index, child) in (lowest..).zip(&children[lowest..=highest]) {
                    let start = if index == lowest { start } else { None };
                    let end = if index == highest { end } else { None };
                    count += match (start, end) {
                        (None, None) if child.count.since <= at => child.count.alive,
                        (start, end) => child.node.count(start, end, at, leaf_budget)?,
                    };
                }
                Some(count)
            }
        }
    }
}
