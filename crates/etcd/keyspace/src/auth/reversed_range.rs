//! The permission check for a range whose end is before its start.
//!
//! Such a range is empty, but the check decides whether the rest of its transaction runs, so all
//! members must agree. etcd searches for a permission that covers the start key in an interval tree
//! that assumes start < end (pkg/adt/interval_tree.go), and skips subtrees for a reversed range.
//! The result thus depends on the tree's shape, which this module reproduces: a red-black tree
//! (Cormen, Introduction to Algorithms, chapter 13) ordered by start key, with insertion in order
//! of role name and then permission.

use super::Permission;
use super::spans::{SpanEnd, end};
use alloc::vec::Vec;
use bytes::Bytes;

/// Index of the black sentinel node.
const NIL: usize = 0;

/// The order of permissions with the same start key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TieBreak {
    /// Up to etcd 3.6.
    Insertion,
    /// Since etcd 3.7.
    EndKey,
}

/// A red-black tree of permissions, ordered by start key.
pub(super) struct PermissionTree {
    nodes: Vec<Node>,
    root: usize,
}

struct Node {
    /// An empty key sorts last, as in etcd.
    start: SpanEnd,
    end: SpanEnd,
    /// The node with the highest end in this subtree, once the tree is complete.
    highest: usize,
    parent: usize,
    /// Left and right child.
    children: [usize; 2],
    is_red: bool,
}

impl PermissionTree {
    pub(super) fn from_permissions<'a>(
        permissions: impl Iterator<Item = &'a Permission>,
        tie_break: TieBreak,
    ) -> PermissionTree {
        let sentinel = Node {
            start: SpanEnd::Unbounded,
            end: SpanEnd::Unbounded,
            highest: NIL,
            parent: NIL,
            children: [NIL; 2],
            is_red: false,
        };
        let mut tree = PermissionTree { nodes: Vec::from([sentinel]), root: NIL };
        permissions
            .for_each(|permission| tree.insert(bound(&permission.key), end(permission), tie_break));
        tree.find_highest(tree.root);
        tree
    }

    fn find_highest(&mut self, node: usize) -> Option<usize> {
        if node == NIL {
            return None;
        }
        let below = self.nodes[node].children.map(|child| self.find_highest(child));
        let candidates = below.into_iter().flatten().chain([node]);
        self.nodes[node].highest = candidates.max_by_key(|&other| &self.nodes[other].end)?;
        Some(self.nodes[node].highest)
    }

    /// Whether etcd finds a permission covering `key` when queried with `range_end <= key`.
    pub(super) fn covers(&self, key: &Bytes, range_end: &Bytes) -> bool {
        self.subtree_covers(self.root, &bound(key), &bound(range_end))
    }

    fn subtree_covers(&self, node: usize, key: &SpanEnd, range_end: &SpanEnd) -> bool {
        if node == NIL || *key >= self.nodes[self.nodes[node].highest].end {
            return false;
        }
        let Node { start, end, children: [left, right], .. } = &self.nodes[node];
        if key < start {
            return self.subtree_covers(*left, key, range_end);
        }
        // Both subtrees are skipped if this node starts at or after `range_end`.
        key < end
            || start < range_end
                && (self.subtree_covers(*left, key, range_end)
                    || self.subtree_covers(*right, key, range_end))
    }

    fn insert(&mut self, start: SpanEnd, end: SpanEnd, tie_break: TieBreak) {
        let mut parent = NIL;
        let mut side = 0;
        let mut node = self.root;
        while node != NIL {
            let other = &self.nodes[node];
            side = usize::from(match tie_break {
                TieBreak::Insertion => start >= other.start,
                TieBreak::EndKey => (&start, &end) >= (&other.start, &other.end),
            });
            parent = node;
            node = self.nodes[node].children[side];
        }
        let new = self.nodes.len();
        self.nodes.push(Node {
            start,
            end,
            highest: new,
            parent,
            children: [NIL; 2],
            is_red: true,
        });
        if parent == NIL {
            self.root = new;
        } else {
            self.nodes[parent].children[side] = new;
        }
        self.balance(new);
    }

    /// Restores the invariant that no red node has a red parent.
    fn balance(&mut self, mut node: usize) {
        while self.nodes[self.nodes[node].parent].is_red {
            let parent = self.nodes[node].parent;
            let grandparent = self.nodes[parent].parent;
            let side = usize::from(self.nodes[grandparent].children[1] == parent);
            let uncle = self.nodes[grandparent].children[1 - side];
            if self.nodes[uncle].is_red {
                self.nodes[uncle].is_red = false;
                self.nodes[parent].is_red = false;
                self.nodes[grandparent].is_red = true;
                node = grandparent;
                continue;
            }
            if self.nodes[parent].children[1 - side] == node {
                node = parent;
                self.rotate(node, side);
            }
            let parent = self.nodes[node].parent;
            self.nodes[parent].is_red = false;
            self.nodes[grandparent].is_red = true;
            self.rotate(grandparent, 1 - side);
        }
        let root = self.root;
        self.nodes[root].is_red = false;
    }

    /// Rotates a node down toward `side`. Its opposite child replaces it.
    fn rotate(&mut self, node: usize, side: usize) {
        let child = self.nodes[node].children[1 - side];
        let inner = self.nodes[child].children[side];
        let parent = self.nodes[node].parent;
        self.nodes[node].children[1 - side] = inner;
        if inner != NIL {
            self.nodes[inner].parent = node;
        }
        self.nodes[child].parent = parent;
        if parent == NIL {
            self.root = child;
        } else {
            let side = usize::from(self.nodes[parent].children[1] == node);
            self.nodes[parent].children[side] = child;
        }
        self.nodes[child].children[side] = node;
        self.nodes[node].parent = child;
    }
}

fn bound(key: &Bytes) -> SpanEnd {
    if key.is_empty() { SpanEnd::Unbounded } else { SpanEnd::Before(key.clone()) }
}

#[cfg(test)]
mod tests {
    use super::super::PermissionKind;
    use super::*;

    fn covers(
        ranges: &[(&'static str, &'static str)],
        key: &'static str,
        range_end: &'static str,
    ) -> bool {
        let permission = |&(key, range_end): &(&'static str, &'static str)| Permission {
            kind: PermissionKind::Read,
            key: key.into(),
            range_end: range_end.into(),
        };
        let permissions: Vec<Permission> = ranges.iter().map(permission).collect();
        PermissionTree::from_permissions(permissions.iter(), TieBreak::Insertion)
            .covers(&key.into(), &range_end.into())
    }

    /// Expected results are from Go etcd 3.5.16.
    #[test]
    fn node_starting_after_range_end_hides_its_subtrees() {
        let three = [("a", "b"), ("c", "d"), ("e", "f")];
        assert!(
            !covers(&three, "e", "b")
                && covers(&three, "e", "d")
                && covers(&three, "a", "a")
                && covers(&three, "c", "a")
        );
        let two = [("a", "c"), ("d", "f")];
        assert!(!covers(&two, "d", "a") && covers(&two, "d", "b") && covers(&two, "b", "a"));
        assert!(!covers(&two, "c", "a") && !covers(&[], "b", "a"));
    }

    #[test]
    fn tree_is_sorted_and_balanced() {
        for count in 0..200_u8 {
            let key = |n: u8| Bytes::copy_from_slice(&[n.wrapping_mul(37).max(1)]);
            let permissions: Vec<Permission> = (0..count)
                .map(|n| Permission {
                    kind: PermissionKind::Read,
                    key: key(n),
                    range_end: Bytes::new(),
                })
                .collect();
            let tree = PermissionTree::from_permissions(permissions.iter(), TieBreak::Insertion);
            let mut found = Vec::new();
            tree.check_subtree(tree.root, &mut found);
            assert!(found.len() == usize::from(count) && found.is_sorted());
        }
    }

    impl PermissionTree {
        /// Collects the start keys in order and returns the black height.
        fn check_subtree(&self, node: usize, found: &mut Vec<SpanEnd>) -> usize {
            if node == NIL {
                return 1;
            }
            let Node { start, children, is_red, .. } = &self.nodes[node];
            assert!(!is_red || children.iter().all(|&child| !self.nodes[child].is_red));
            let black_height = self.check_subtree(children[0], found);
            found.push(start.clone());
            assert_eq!(self.check_subtree(children[1], found), black_height);
            black_height + usize::from(!is_red)
        }
    }
}
