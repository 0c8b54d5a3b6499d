//! Counts the entries of a range without visiting each of them.
//!
//! Of each subtree is known how many of its entries count, and since which revision it is so many. A count as of an earlier revision looks
//! into that subtree; so does one whose range ends in it.

use super::{Node, SharedMap, child_for};
use core::ops::AddAssign;

/// The count for a group of entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LiveCount {
    /// How many count now.
    pub alive: i64,
    /// That has not changed after this revision.
    pub since: i64,
}

/// A value of a [`SharedMap`]. Unless it says otherwise it never counts.
pub trait Counted: Clone {
    /// Whether it counts now, and since when.
    fn count(&self) -> LiveCount {
        LiveCount::default()
    }

    /// Whether it counted as of a revision.
    fn counts_at(&self, _revision: i64) -> bool {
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
    /// How many entries count now.
    pub fn alive(&self) -> i64 {
        self.0.as_ref().map_or(0, |root| root.sum().alive)
    }

    /// How many entries from `first` to before `end` counted as of revision `at`. `None` if more than `leaves` leaves would have to be looked at.
    pub fn count(&self, first: &K, end: Option<&K>, at: i64, mut leaves: usize) -> Option<i64> {
        match &self.0 {
            Some(root) if end.is_none_or(|end| first < end) => root.count(Some(first), end, at, &mut leaves),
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

    /// A bound is `None` where the range goes beyond this node.
    fn count(&self, first: Option<&K>, end: Option<&K>, at: i64, leaves: &mut usize) -> Option<i64> {
        match self {
            Node::Leaf(entries) => {
                *leaves = leaves.checked_sub(1)?;
                let place = |bound: &K| entries.partition_point(|(key, _)| key < bound);
                let within = &entries[first.map_or(0, place)..end.map_or(entries.len(), place)];
                Some(within.iter().filter(|(_, value)| value.counts_at(at)).count() as i64)
            }
            Node::Branch(children) => {
                let place = |bound: &K| child_for(children, bound);
                let (lowest, highest) = (first.map_or(0, place), end.map_or(children.len() - 1, place));
                let mut count = 0;
                for (number, child) in (lowest..).zip(&children[lowest..=highest]) {
                    count += match (first.filter(|_| number == lowest), end.filter(|_| number == highest)) {
                        (None, None) if child.count.since <= at => child.count.alive,
                        (first, end) => child.node.count(first, end, at, leaves)?,
                    };
                }
                Some(count)
            }
        }
    }
}
