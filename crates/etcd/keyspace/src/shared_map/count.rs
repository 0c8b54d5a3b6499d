//! Counts the entries of a range without visiting each of them.
//!
//! Each subtree stores its live count and the revision since which that count is valid. Counting
//! descends into a subtree only for an earlier revision, or if a range boundary falls inside it.

use super::{Node, SharedMap, child_for};
use core::ops::AddAssign;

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
                let position = |bound: &K| entries.partition_point(|(key, _)| key < bound);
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
