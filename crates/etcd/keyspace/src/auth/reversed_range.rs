//! The permission check for a range whose end is before its start.
//!
//! Such a range is empty, but the check decides whether the rest of its transaction runs, so all members must agree. etcd
//! searches for a permission that covers the start key in an interval tree that assumes start < end (pkg/adt/interval_tree.go),
//! and skips subtrees for a reversed range. The result thus depends on the tree's shape, which this module reproduces: a
//! red-black tree (Cormen, Introduction to Algorithms, chapter 13) ordered by start key, with insertion in order of role name and
//! then permission.

use super::Permission;
use super::spans::{SpanEnd, end};
use alloc::vec::Vec;
use bytes::Bytes;

/// Index of the black sentinel node.
const NONE: usize = 0;

/// A red-black tree of permissions, ordered by start key.
pub(super) struct PermissionTree {
    nodes: Vec<Node>,
    root: usize,
}

struct Node {
    /// An empty key sorts last, as in etcd.
    first: SpanEnd,
    end: SpanEnd,
    parent: usize,
    /// Left and right child. Equal start keys go right.
    children: [usize; 2],
    is_red: bool,
}

impl PermissionTree {
    pub(super) fn of<'a>(permissions: impl Iterator<Item = &'a Permission>) -> PermissionTree {
        let none = Node { first: SpanEnd::Nowhere, end: SpanEnd::Nowhere, parent: NONE, children: [NONE; 2], is_red: false };
        let mut tree = PermissionTree { nodes: Vec::from([none]), root: NONE };
        permissions.for_each(|permission| tree.insert(place(&permission.key), end(permission)));
        tree
    }

    /// Whether etcd finds a permission covering `key` when queried with `range_end <= key`.
    pub(super) fn covers(&self, key: &Bytes, range_end: &Bytes) -> bool {
        self.covers_below(self.root, &place(key), &place(range_end))
    }

    fn covers_below(&self, at: usize, key: &SpanEnd, range_end: &SpanEnd) -> bool {
        if at == NONE {
            return false;
        }
        let Node { first, end, children: [before, behind], .. } = &self.nodes[at];
        if key < first {
            return self.covers_below(*before, key, range_end);
        }
        // Both subtrees are skipped if this node starts at or after `range_end`.
        key < end
            || first < range_end && (self.covers_below(*before, key, range_end) || self.covers_below(*behind, key, range_end))
    }

    fn insert(&mut self, first: SpanEnd, end: SpanEnd) {
        let (mut parent, mut side, mut at) = (NONE, 0, self.root);
        while at != NONE {
            side = usize::from(first >= self.nodes[at].first);
            (parent, at) = (at, self.nodes[at].children[side]);
        }
        let new = self.nodes.len();
        self.nodes.push(Node { first, end, parent, children: [NONE; 2], is_red: true });
        if parent == NONE {
            self.root = new;
        } else {
            self.nodes[parent].children[side] = new;
        }
        self.balance(new);
    }

    /// Restores the invariant that no red node has a red parent.
    fn balance(&mut self, mut at: usize) {
        while self.nodes[self.nodes[at].parent].is_red {
            let parent = self.nodes[at].parent;
            let above = self.nodes[parent].parent;
            let side = usize::from(self.nodes[above].children[1] == parent);
            let beside = self.nodes[above].children[1 - side];
            if self.nodes[beside].is_red {
                (self.nodes[beside].is_red, self.nodes[parent].is_red, self.nodes[above].is_red) = (false, false, true);
                at = above;
                continue;
            }
            if self.nodes[parent].children[1 - side] == at {
                at = parent;
                self.rotate(at, side);
            }
            let parent = self.nodes[at].parent;
            (self.nodes[parent].is_red, self.nodes[above].is_red) = (false, true);
            self.rotate(above, 1 - side);
        }
        let root = self.root;
        self.nodes[root].is_red = false;
    }

    /// Rotates a node down toward `side`. Its opposite child replaces it.
    fn rotate(&mut self, at: usize, side: usize) {
        let child = self.nodes[at].children[1 - side];
        let (inner, parent) = (self.nodes[child].children[side], self.nodes[at].parent);
        self.nodes[at].children[1 - side] = inner;
        if inner != NONE {
            self.nodes[inner].parent = at;
        }
        self.nodes[child].parent = parent;
        if parent == NONE {
            self.root = child;
        } else {
            let side = usize::from(self.nodes[parent].children[1] == at);
            self.nodes[parent].children[side] = child;
        }
        self.nodes[child].children[side] = at;
        self.nodes[at].parent = child;
    }
}

fn place(key: &Bytes) -> SpanEnd {
    if key.is_empty() { SpanEnd::Nowhere } else { SpanEnd::Before(key.clone()) }
}

#[cfg(test)]
mod tests {
    use super::super::PermissionKind;
    use super::*;

    fn covers(ranges: &[(&'static str, &'static str)], key: &'static str, range_end: &'static str) -> bool {
        let permission = |&(key, range_end): &(&'static str, &'static str)| Permission {
            kind: PermissionKind::Read,
            key: key.into(),
            range_end: range_end.into(),
        };
        let permissions: Vec<Permission> = ranges.iter().map(permission).collect();
        PermissionTree::of(permissions.iter()).covers(&key.into(), &range_end.into())
    }

    /// Expected results are from Go etcd 3.5.16.
    #[test]
    fn what_begins_behind_the_end_hides_what_is_below_it() {
        let three = [("a", "b"), ("c", "d"), ("e", "f")];
        assert!(!covers(&three, "e", "b") && covers(&three, "e", "d") && covers(&three, "a", "a") && covers(&three, "c", "a"));
        let two = [("a", "c"), ("d", "f")];
        assert!(!covers(&two, "d", "a") && covers(&two, "d", "b") && covers(&two, "b", "a"));
        assert!(!covers(&two, "c", "a") && !covers(&[], "b", "a"));
    }

    #[test]
    fn the_tree_is_in_order_and_even() {
        for count in 0..200_u8 {
            let key = |n: u8| Bytes::copy_from_slice(&[n.wrapping_mul(37).max(1)]);
            let permissions: Vec<Permission> =
                (0..count).map(|n| Permission { kind: PermissionKind::Read, key: key(n), range_end: Bytes::new() }).collect();
            let tree = PermissionTree::of(permissions.iter());
            let mut found = Vec::new();
            tree.look(tree.root, &mut found);
            assert!(found.len() == usize::from(count) && found.is_sorted());
        }
    }

    impl PermissionTree {
        /// Collects the start keys in order and returns the black height.
        fn look(&self, at: usize, found: &mut Vec<SpanEnd>) -> usize {
            if at == NONE {
                return 1;
            }
            let Node { first, children, is_red, .. } = &self.nodes[at];
            assert!(!is_red || children.iter().all(|&child| !self.nodes[child].is_red));
            let before = self.look(children[0], found);
            found.push(first.clone());
            assert_eq!(self.look(children[1], found), before);
            before + usize::from(!is_red)
        }
    }
}
