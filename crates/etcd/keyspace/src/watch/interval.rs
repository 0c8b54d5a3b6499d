//! An interval tree that finds the ranges containing a key. It is an AVL tree augmented with each
//! subtree's maximum range end, so that entire subtrees can be skipped (Cormen et al., Introduction
//! to Algorithms, §14.3).
//!
//! ```text
//!              [d,m) …z              ordered by start, then end
//!             ╱       ╲              …x is the maximum end in the subtree
//!        [a,c) …f     [k,z) …z
//!             ╲
//!            [b,f) …f                a search for "e" skips subtrees that end by "e" or start after it
//! ```

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cmp::Ordering;
use core::mem;

/// The end of a range. An unbounded end sorts last.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum RangeEnd {
    /// An exclusive bound.
    Before(Bytes),
    Unbounded,
}

impl RangeEnd {
    pub(super) fn is_after(&self, key: &[u8]) -> bool {
        match self {
            RangeEnd::Before(end) => key < &end[..],
            RangeEnd::Unbounded => true,
        }
    }
}

/// The null node index.
const NONE: u32 = u32::MAX;

#[derive(Debug)]
struct Node {
    start: Bytes,
    end: RangeEnd,
    /// The maximum end in this subtree.
    max_end: RangeEnd,
    /// The groups of exactly this range. Empty only in free nodes.
    groups: BTreeSet<u32>,
    left: u32,
    right: u32,
    height: u8,
}

/// An interval tree of ranges, each with its groups.
#[derive(Debug)]
pub(super) struct IntervalTree {
    nodes: Vec<Node>,
    free: Vec<u32>,
    root: u32,
}

impl Default for IntervalTree {
    fn default() -> IntervalTree {
        IntervalTree { nodes: Vec::new(), free: Vec::new(), root: NONE }
    }
}

impl IntervalTree {
    /// Adds a group of the range.
    pub(super) fn insert(&mut self, start: &Bytes, end: &RangeEnd, group: u32) {
        self.root = self.insert_into(self.root, start, end, group);
    }

    /// Removes a group of the range. Panics if it is not registered.
    pub(super) fn remove(&mut self, start: &Bytes, end: &RangeEnd, group: u32) {
        self.root = self.remove_from(self.root, start, end, group);
    }

    /// Appends the groups of all ranges that contain `key`.
    pub(super) fn stab(&self, key: &[u8], found: &mut Vec<u32>) {
        self.stab_subtree(self.root, key, found);
    }

    fn stab_subtree(&self, at: u32, key: &[u8], found: &mut Vec<u32>) {
        if at == NONE {
            return;
        }
        let node = &self.nodes[at as usize];
        if !node.max_end.is_after(key) {
            return;
        }
        self.stab_subtree(node.left, key, found);
        if &node.start[..] > key {
            return;
        }
        if node.end.is_after(key) {
            found.extend(&node.groups);
        }
        self.stab_subtree(node.right, key, found);
    }

    fn insert_into(&mut self, at: u32, start: &Bytes, end: &RangeEnd, group: u32) -> u32 {
        if at == NONE {
            return self.allocate_node(start, end, group);
        }
        match self.order(at, start, end) {
            Ordering::Equal => {
                self.node_mut(at).groups.insert(group);
                return at;
            }
            Ordering::Less => {
                let left = self.insert_into(self.node(at).left, start, end, group);
                self.node_mut(at).left = left;
            }
            Ordering::Greater => {
                let right = self.insert_into(self.node(at).right, start, end, group);
                self.node_mut(at).right = right;
            }
        }
        self.balance(at)
    }

    fn remove_from(&mut self, at: u32, start: &Bytes, end: &RangeEnd, group: u32) -> u32 {
        assert!(at != NONE, "range is not in the tree");
        match self.order(at, start, end) {
            Ordering::Equal => {
                assert!(self.node_mut(at).groups.remove(&group), "group is not registered");
                if !self.node(at).groups.is_empty() {
                    return at;
                }
                return self.drop_node(at);
            }
            Ordering::Less => {
                let left = self.remove_from(self.node(at).left, start, end, group);
                self.node_mut(at).left = left;
            }
            Ordering::Greater => {
                let right = self.remove_from(self.node(at).right, start, end, group);
                self.node_mut(at).right = right;
            }
        }
        self.balance(at)
    }

    /// Compares a range with the node's range.
    fn order(&self, at: u32, start: &Bytes, end: &RangeEnd) -> Ordering {
        let node = self.node(at);
        start.cmp(&node.start).then_with(|| end.cmp(&node.end))
    }

    /// Removes a node and returns the new root of its subtree.
    fn drop_node(&mut self, at: u32) -> u32 {
        let (left, right) = (self.node(at).left, self.node(at).right);
        self.free.push(at);
        // Free the keys, which may be large.
        let node = self.node_mut(at);
        (node.start, node.end, node.max_end) =
            (Bytes::new(), RangeEnd::Unbounded, RangeEnd::Unbounded);
        if right == NONE {
            return left;
        }
        let (rest, next) = self.detach_min(right);
        let node = self.node_mut(next);
        (node.left, node.right) = (left, rest);
        self.balance(next)
    }

    /// Detaches a subtree's minimum node. Returns the new subtree root and that node.
    fn detach_min(&mut self, at: u32) -> (u32, u32) {
        let (left, right) = (self.node(at).left, self.node(at).right);
        if left == NONE {
            return (right, at);
        }
        let (rest, first) = self.detach_min(left);
        self.node_mut(at).left = rest;
        (self.balance(at), first)
    }

    /// Restores the height, maximum end and balance of a node whose subtrees are valid.
    fn balance(&mut self, at: u32) -> u32 {
        let (left, right) = (self.node(at).left, self.node(at).right);
        if self.height(left) > self.height(right) + 1 {
            if self.height(self.node(left).left) < self.height(self.node(left).right) {
                let rotated = self.rotate_left(left);
                self.node_mut(at).left = rotated;
            }
            return self.rotate_right(at);
        }
        if self.height(right) > self.height(left) + 1 {
            if self.height(self.node(right).right) < self.height(self.node(right).left) {
                let rotated = self.rotate_right(right);
                self.node_mut(at).right = rotated;
            }
            return self.rotate_left(at);
        }
        self.update(at);
        at
    }

    fn rotate_left(&mut self, at: u32) -> u32 {
        let pivot = self.node(at).right;
        let middle = mem::replace(&mut self.node_mut(pivot).left, at);
        self.node_mut(at).right = middle;
        self.update(at);
        self.update(pivot);
        pivot
    }

    fn rotate_right(&mut self, at: u32) -> u32 {
        let pivot = self.node(at).left;
        let middle = mem::replace(&mut self.node_mut(pivot).right, at);
        self.node_mut(at).left = middle;
        self.update(at);
        self.update(pivot);
        pivot
    }

    fn update(&mut self, at: u32) {
        let node = self.node(at);
        let height = 1 + self.height(node.left).max(self.height(node.right));
        let children = [node.left, node.right].into_iter().filter(|&child| child != NONE);
        let max_end = children
            .map(|child| &self.node(child).max_end)
            .chain([&node.end])
            .max()
            .expect("includes the node's own end")
            .clone();
        let node = self.node_mut(at);
        (node.height, node.max_end) = (height, max_end);
    }

    fn height(&self, at: u32) -> u8 {
        if at == NONE { 0 } else { self.node(at).height }
    }

    fn allocate_node(&mut self, start: &Bytes, end: &RangeEnd, group: u32) -> u32 {
        let mut node = Node {
            start: start.clone(),
            end: end.clone(),
            max_end: end.clone(),
            groups: BTreeSet::new(),
            left: NONE,
            right: NONE,
            height: 1,
        };
        node.groups.insert(group);
        if let Some(at) = self.free.pop() {
            *self.node_mut(at) = node;
            return at;
        }
        self.nodes.push(node);
        u32::try_from(self.nodes.len() - 1).expect("node count fits in u32")
    }

    fn node(&self, at: u32) -> &Node {
        &self.nodes[at as usize]
    }

    fn node_mut(&mut self, at: u32) -> &mut Node {
        &mut self.nodes[at as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use consensus::Rng;

    impl IntervalTree {
        /// Checks order, balance and maximum ends. Returns the height.
        fn check(&self, at: u32) -> u8 {
            if at == NONE {
                return 0;
            }
            let node = self.node(at);
            assert!(!node.groups.is_empty());
            let (left, right) = (self.check(node.left), self.check(node.right));
            assert!(left.abs_diff(right) <= 1, "balanced");
            assert_eq!(node.height, 1 + left.max(right));
            let mut max_end = node.end.clone();
            for (child, order) in [(node.left, Ordering::Less), (node.right, Ordering::Greater)] {
                if child != NONE {
                    let child = self.node(child);
                    assert_eq!(
                        child.start.cmp(&node.start).then_with(|| child.end.cmp(&node.end)),
                        order
                    );
                    max_end = max_end.max(child.max_end.clone());
                }
            }
            assert_eq!(node.max_end, max_end);
            node.height
        }
    }

    fn key(number: u64) -> Bytes {
        Bytes::from(vec![b'a' + number as u8])
    }

    #[test]
    fn stab_matches_naive_search() {
        for seed in 0..50 {
            let mut rng = Rng::new(seed);
            let mut intervals = IntervalTree::default();
            let mut naive: Vec<(Bytes, RangeEnd, u32)> = Vec::new();
            for group in 0..300 {
                if rng.one_in(2, 5) && !naive.is_empty() {
                    let (start, end, group) =
                        naive.swap_remove(rng.below(naive.len() as u64) as usize);
                    intervals.remove(&start, &end, group);
                } else {
                    let start = rng.below(20);
                    let end = match rng.below(22) {
                        n if n < 21 => RangeEnd::Before(key(start + 1 + n % (21 - start))),
                        _ => RangeEnd::Unbounded,
                    };
                    intervals.insert(&key(start), &end, group);
                    naive.push((key(start), end, group));
                }
                intervals.check(intervals.root);
                let probe = key(rng.below(22));
                let mut found = Vec::new();
                intervals.stab(&probe, &mut found);
                found.sort_unstable();
                let mut expected: Vec<_> = naive
                    .iter()
                    .filter(|(start, end, _)| *start <= probe && end.is_after(&probe))
                    .map(|&(.., id)| id)
                    .collect();
                expected.sort_unstable();
                assert_eq!(found, expected);
            }
        }
    }

    #[test]
    fn sorted_inserts_stay_balanced() {
        let mut intervals = IntervalTree::default();
        for group in 0..10_000_u32 {
            let start = Bytes::copy_from_slice(&group.to_be_bytes());
            intervals.insert(
                &start,
                &RangeEnd::Before(Bytes::copy_from_slice(&(group + 1).to_be_bytes())),
                group,
            );
        }
        assert!(intervals.check(intervals.root) <= 19, "height exceeds 1.44 log2(n)");
        let mut found = Vec::new();
        intervals.stab(&7777_u32.to_be_bytes(), &mut found);
        assert_eq!(found, [7777]);
    }
}
