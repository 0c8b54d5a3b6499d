//! Sums over many nodes. A small request can ask for the same sum again and again, so the large
//! ones are stored, and updated with every change. Small ones are computed, which keeps a node
//! small. The last long list of children is kept too, because all watchers of a node request it
//! after each change.

use super::{NONE, NodeSlot, Nodes};
use crate::path::name;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cell::RefCell;
use core::ops::RangeInclusive;

/// Minimum number of children or descendants for which a sum is stored.
const STORED_NODES_MIN: u32 = 64;
/// Encoded size of a list of children that is kept.
const KEPT_LIST_BYTES: RangeInclusive<usize> = 64 << 10..=8 << 20;

#[derive(Default)]
pub(super) struct Totals {
    /// Total length of the children's names, for every node with many children.
    child_name_bytes: BTreeMap<NodeSlot, usize>,
    /// Bytes of data in a subtree, for the large ones that a quota has measured.
    subtree_bytes: BTreeMap<NodeSlot, i64>,
    /// The last result of [`Nodes::encoded_children`], until its node's children change.
    kept_list: RefCell<Option<(NodeSlot, Bytes)>>,
}

/// A large subtree that a traversal is inside of.
struct OpenSubtree {
    top: NodeSlot,
    bytes_before: i64,
    /// The traversal's node count at the end of the subtree.
    count_after: u32,
}

impl Nodes {
    /// Total length of the names of a node's children.
    pub(crate) fn child_name_bytes(&self, slot: NodeSlot) -> usize {
        let stored = self.totals.child_name_bytes.get(&slot).copied();
        stored.unwrap_or_else(|| self.children(slot).map(|child| name(&child.path).len()).sum())
    }

    /// See [`crate::ReadableNode::encoded_children`].
    pub(crate) fn encoded_children(&self, slot: NodeSlot) -> Option<Bytes> {
        let bytes = 4 * self.get(slot).children as usize + self.child_name_bytes(slot);
        if !KEPT_LIST_BYTES.contains(&bytes) {
            return None;
        }

        let mut kept = self.totals.kept_list.borrow_mut();
        kept.take_if(|(parent, _)| *parent != slot);
        let (_, list) = kept.get_or_insert_with(|| {
            let mut list = Vec::with_capacity(bytes);
            for name in self.child_names(slot) {
                list.extend_from_slice(&(name.len() as u32).to_be_bytes());
                list.extend_from_slice(name.as_bytes());
            }
            (slot, list.into())
        });
        Some(list.clone())
    }

    /// Bytes of data in the subtree at `top`. Only the first call visits every node.
    pub(crate) fn subtree_bytes(&mut self, top: NodeSlot) -> i64 {
        let mut bytes = 0;
        let mut count = 0;
        let mut open = Vec::new();
        let mut next = Some(top);
        while let Some(slot) = next {
            let node = self.get(slot);
            let count_after = count + 1 + node.descendants;
            let stored = self.totals.subtree_bytes.get(&slot).copied();
            if stored.is_none() && node.descendants >= STORED_NODES_MIN {
                open.push(OpenSubtree { top: slot, bytes_before: bytes, count_after });
            }
            bytes += stored.unwrap_or(node.data_length() as i64);
            count = if stored.is_some() { count_after } else { count + 1 };

            // Store the inner subtrees too, or each nested quota would visit them again.
            while let Some(subtree) = open.pop_if(|subtree| subtree.count_after == count) {
                self.totals.subtree_bytes.insert(subtree.top, bytes - subtree.bytes_before);
            }
            next = self.slots.next_preorder(slot, top, stored.is_none());
        }
        bytes
    }

    /// Records that the data in the subtree at `slot` has grown by `bytes`.
    pub(crate) fn count_growth(&mut self, mut slot: NodeSlot, bytes: i64) {
        while slot != NONE && !self.totals.subtree_bytes.is_empty() {
            let node = self.slots.get(slot as usize);
            if node.descendants == STORED_NODES_MIN - 1 {
                self.totals.subtree_bytes.remove(&slot);
            } else if node.descendants >= STORED_NODES_MIN
                && let Some(total) = self.totals.subtree_bytes.get_mut(&slot)
            {
                *total += bytes;
            }
            slot = node.parent;
        }
    }

    /// Called after a node was linked to its parent.
    pub(super) fn count_inserted(&mut self, slot: NodeSlot) {
        let node = self.slots.get(slot as usize);
        let parent = node.parent;
        let data_length = node.data_length();
        self.totals.kept_list.get_mut().take_if(|(slot, _)| *slot == parent);
        if self.get(parent).children == STORED_NODES_MIN {
            let total = self.child_name_bytes(parent);
            self.totals.child_name_bytes.insert(parent, total);
        } else if let Some(total) = self.totals.child_name_bytes.get_mut(&parent) {
            *total += name(&node.path).len();
        }
        self.count_growth(parent, data_length as i64);
    }

    /// Called after a node was unlinked from `parent`.
    pub(super) fn count_removed(&mut self, parent: NodeSlot, path: &str, data_length: usize) {
        self.totals.kept_list.get_mut().take_if(|(slot, _)| *slot == parent);
        if self.get(parent).children == STORED_NODES_MIN - 1 {
            self.totals.child_name_bytes.remove(&parent);
        } else if let Some(total) = self.totals.child_name_bytes.get_mut(&parent) {
            *total -= name(path).len();
        }
        self.count_growth(parent, -(data_length as i64));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::acls::AclKey;
    use crate::digest::StoredStat;
    use crate::nodes::{Node, ROOT};
    use alloc::{format, vec};
    use consensus::Rng;

    fn node(path: &str, data_length: u64) -> Node {
        let data = vec![0; data_length as usize];
        Node::new(path.into(), Some(&data), StoredStat::default(), AclKey::OPEN)
    }

    #[test]
    fn long_list_is_encoded_once_for_each_change() {
        let mut nodes = Nodes::new(0, node("/", 0));
        let long = "n".repeat(70_000);
        let parents = ["/a", "/b"].map(|parent| {
            let slot = nodes.insert(node(parent, 0), ROOT);
            nodes.insert(node(&format!("{parent}/{long}"), 0), slot);
            slot
        });
        let list = |nodes: &Nodes, slot| nodes.encoded_children(slot).expect("list is long");
        let first = list(&nodes, parents[0]);
        assert_eq!(first, [&70_000_u32.to_be_bytes(), long.as_bytes()].concat());
        assert_eq!(list(&nodes, parents[0]).as_ptr(), first.as_ptr());
        assert_eq!(nodes.encoded_children(ROOT), None);

        let added = nodes.insert(node("/a/x", 0), parents[0]);
        assert_eq!(list(&nodes, parents[0]), [b"\0\0\0\x01x", &first[..]].concat());
        assert_eq!(list(&nodes, parents[1]), first);
        list(&nodes, parents[0]);
        nodes.remove(added);
        assert_eq!(list(&nodes, parents[0]), first);
    }

    #[test]
    fn stored_sums_equal_computed_ones_as_subtrees_grow_and_shrink() {
        let mut rng = Rng::new(1);
        let mut nodes = Nodes::new(0, node("/", 0));
        let outer = nodes.insert(node("/a", 1), ROOT);
        let parents = [ROOT, outer, nodes.insert(node("/a/b", 2), outer)];
        let mut leaves = Vec::new();
        for step in 0..3_000 {
            let is_growing = step % 1_000 < 500;
            if leaves.is_empty() || (rng.below(5) > 0) == is_growing {
                let leaf = node(&format!("/{step}"), rng.below(9));
                leaves.push(nodes.insert(leaf, parents[rng.below(3) as usize]));
            } else {
                nodes.remove(leaves.swap_remove(rng.below(leaves.len() as u64) as usize));
            }

            let top = parents[rng.below(3) as usize];
            let names: usize = nodes.children(top).map(|child| name(&child.path).len()).sum();
            let data: usize = nodes.subtree(top).map(Node::data_length).sum();
            assert_eq!(
                (nodes.child_name_bytes(top), nodes.subtree_bytes(top)),
                (names, data as i64)
            );
            let is_large = nodes.get(top).descendants >= STORED_NODES_MIN;
            assert_eq!(nodes.totals.subtree_bytes.contains_key(&top), is_large);
        }
    }
}
