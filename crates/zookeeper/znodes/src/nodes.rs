//! Node storage: paged slots, indexed by path and linked into a tree.
//!
//! ```text
//!   index: path ──▶ slot          page 0            page 1
//!                              ┌───┬───┬───┐     ┌───┬───┬───┐
//!                              │ / │/a │/a/b│ ... │   │   │   │      first_child, next, previous, parent: slots
//!                              └───┴───┴───┘     └───┴───┴───┘
//! ```
//!
//! A node costs one slot, its path, its data, and 8 bytes in the index. Nodes never move when the
//! tree grows. Children form a linked list, newest first, so linking and unlinking take constant
//! time. Each node caches its descendant count, which would otherwise take linear time to compute.

mod totals;

use crate::acls::AclKey;
use crate::digest::StoredStat;
use crate::slots::Slots;
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;
use core::cell::RefCell;
use core::hash::BuildHasher;
use core::sync::atomic::{AtomicBool, Ordering};
use foldhash::fast::FixedState;
use hashbrown::HashTable;
use totals::Totals;

/// The index of a node. It is stable for as long as the node exists.
pub(crate) type NodeSlot = u32;

/// The null link.
const NONE: NodeSlot = NodeSlot::MAX;
pub(crate) const ROOT: NodeSlot = 0;

#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) path: Arc<str>,
    pub(crate) data: Option<Bytes>,
    pub(crate) stat: StoredStat,
    pub(crate) acl: AclKey,
    children: u32,
    descendants: u32,
    parent: NodeSlot,
    first_child: NodeSlot,
    next: NodeSlot,
    previous: NodeSlot,
    /// The node was shared, so its next change must be reported in `outdated`.
    is_shared: Flag,
}

/// Used only by the tree's thread. It is atomic so that `Node` is `Sync`, which the snapshot thread
/// requires.
#[derive(Default)]
struct Flag(AtomicBool);

impl Clone for Flag {
    fn clone(&self) -> Flag {
        Flag(self.0.load(Ordering::Relaxed).into())
    }
}

impl Node {
    /// Creates an unlinked node. The data is copied, because it is often a slice that would keep a
    /// larger buffer alive.
    pub(crate) fn new(path: Arc<str>, data: Option<&[u8]>, stat: StoredStat, acl: AclKey) -> Node {
        let data = data.map(Bytes::copy_from_slice);
        let parent = NONE;
        let first_child = NONE;
        let next = NONE;
        let previous = NONE;
        Node {
            path,
            data,
            stat,
            acl,
            children: 0,
            descendants: 0,
            parent,
            first_child,
            next,
            previous,
            is_shared: Flag::default(),
        }
    }

    pub(crate) fn children(&self) -> u32 {
        self.children
    }

    pub(crate) fn descendants(&self) -> u32 {
        self.descendants
    }

    pub(crate) fn data_length(&self) -> usize {
        self.data.as_ref().map_or(0, Bytes::len)
    }
}

/// All nodes.
pub(crate) struct Nodes {
    slots: Slots<Node>,
    index: Vec<HashTable<IndexEntry>>,
    len: usize,
    hasher: FixedState,
    free: Vec<NodeSlot>,
    totals: Totals,
    /// Placeholder path for free slots.
    vacant: Arc<str>,
    /// Paths of nodes that changed after being shared. `None` until the first `take_outdated`.
    outdated: RefCell<Option<Vec<Arc<str>>>>,
}

/// Maps a path to its slot. The hash is stored so that the index can grow without accessing the
/// nodes.
struct IndexEntry {
    hash: u32,
    slot: NodeSlot,
}

/// The index is sharded, because a table stops all requests while it grows, and does so on every
/// server at the same time.
const SHARD_BITS: u32 = 6;

fn shard(hash: u32) -> usize {
    (hash >> (u32::BITS - SHARD_BITS)) as usize
}

fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl Nodes {
    /// Creates a tree that contains only `root`.
    pub(crate) fn new(seed: u64, root: Node) -> Nodes {
        let mut nodes = Nodes {
            slots: Slots::new(),
            index: (0..1 << SHARD_BITS).map(|_| HashTable::new()).collect(),
            len: 0,
            hasher: FixedState::with_seed(seed),
            free: Vec::new(),
            totals: Totals::default(),
            vacant: "".into(),
            outdated: RefCell::default(),
        };
        assert_eq!(&*root.path, "/", "root path must be /");
        let slot = nodes.insert(root, NONE);
        assert_eq!(slot, ROOT, "root must occupy the first slot");
        nodes
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Looks up a node. The empty path is also the root (Java: `DataTree`, "rather than fight it,
    /// let root have an alias").
    pub(crate) fn find(&self, path: &str) -> Option<NodeSlot> {
        if path.is_empty() {
            return Some(ROOT);
        }
        let hash = self.hash(path);
        self.index[shard(hash)]
            .find(spread(hash), |entry| entry.hash == hash && *self.get(entry.slot).path == *path)
            .map(|entry| entry.slot)
    }

    pub(crate) fn get(&self, slot: NodeSlot) -> &Node {
        self.slots.get(slot as usize)
    }

    /// All client-visible changes go through this method, which invalidates shared copies.
    pub(crate) fn get_mut(&mut self, slot: NodeSlot) -> &mut Node {
        let node = self.slots.get_mut(slot as usize);
        if core::mem::take(node.is_shared.0.get_mut())
            && let Some(outdated) = self.outdated.get_mut()
        {
            outdated.push(node.path.clone());
        }
        node
    }

    /// Mutable access without invalidation, for fields that shared copies omit: sibling links and
    /// the descendant count.
    fn links_mut(&mut self, slot: NodeSlot) -> &mut Node {
        self.slots.get_mut(slot as usize)
    }

    /// Returns a node and marks it as shared.
    pub(crate) fn share(&self, slot: NodeSlot) -> &Node {
        let node = self.get(slot);
        node.is_shared.0.store(true, Ordering::Relaxed);
        node
    }

    /// See [`crate::Tree::take_outdated`].
    pub(crate) fn take_outdated(&self) -> Option<Vec<Arc<str>>> {
        self.outdated.replace(Some(Vec::new()))
    }

    /// Inserts a node as the first child of `parent`. Its path must not exist yet.
    pub(crate) fn insert(&mut self, mut node: Node, parent: NodeSlot) -> NodeSlot {
        let hash = self.hash(&node.path);
        node.parent = parent;
        if parent != NONE {
            node.next = self.get(parent).first_child;
        }
        let next = node.next;
        let slot = self.allocate_slot(node);
        if parent != NONE {
            if next != NONE {
                self.links_mut(next).previous = slot;
            }
            let node = self.get_mut(parent);
            node.first_child = slot;
            node.children += 1;
            self.update_ancestors(parent, |descendants| *descendants += 1);
            self.count_inserted(slot);
        }
        self.len += 1;
        self.index[shard(hash)]
            .insert_unique(spread(hash), IndexEntry { hash, slot }, |entry| spread(entry.hash));
        slot
    }

    /// Removes a leaf node.
    pub(crate) fn remove(&mut self, slot: NodeSlot) {
        let vacant = self.vacant.clone();
        let node = self.get_mut(slot);
        assert_eq!(node.children, 0, "{} still has children", node.path);
        let parent = node.parent;
        let next = node.next;
        let previous = node.previous;
        let data_length = node.data_length();
        node.data = None;
        let path = core::mem::replace(&mut node.path, vacant);
        if previous != NONE {
            self.links_mut(previous).next = next;
        } else {
            self.get_mut(parent).first_child = next;
        }
        if next != NONE {
            self.links_mut(next).previous = previous;
        }
        self.get_mut(parent).children -= 1;
        self.update_ancestors(parent, |descendants| *descendants -= 1);
        self.count_removed(parent, &path, data_length);
        let hash = self.hash(&path);
        self.len -= 1;
        match self.index[shard(hash)].find_entry(spread(hash), |entry| entry.slot == slot) {
            Ok(entry) => drop(entry.remove()),
            Err(_) => unreachable!("{path} is not in the index"),
        }
        self.free.push(slot);
    }

    /// Iterates over a node's children, newest first.
    pub(crate) fn children(&self, slot: NodeSlot) -> impl Iterator<Item = &Node> {
        let first = self.get(slot).first_child;
        core::iter::successors(self.link(first), |node| self.link(node.next))
    }

    /// The names of a node's children, newest first.
    pub(crate) fn child_names(&self, slot: NodeSlot) -> impl Iterator<Item = &str> {
        // Searching each path for its last slash would take longer than the listing.
        let prefix_len = (slot != ROOT).then(|| self.get(slot).path.len() + 1);
        self.children(slot).map(move |child| match prefix_len {
            Some(len) => &child.path[len..],
            None => crate::path::name(&child.path),
        })
    }

    pub(crate) fn first_child(&self, slot: NodeSlot) -> Option<NodeSlot> {
        Some(self.get(slot).first_child).filter(|&slot| slot != NONE)
    }

    /// Iterates over a subtree in pre-order.
    pub(crate) fn subtree(&self, top: NodeSlot) -> impl Iterator<Item = &Node> {
        let mut current = Some(top);
        core::iter::from_fn(move || {
            let slot = current?;
            current = self.slots.next_preorder(slot, top, true);
            Some(self.get(slot))
        })
    }

    /// Returns a copy-on-write snapshot of the nodes.
    pub(crate) fn freeze(&self) -> Slots<Node> {
        self.slots.clone()
    }

    /// Updates the descendant counts of `slot` and its ancestors, in O(depth).
    fn update_ancestors(&mut self, mut slot: NodeSlot, change: impl Fn(&mut u32)) {
        while slot != NONE {
            let node = self.links_mut(slot);
            change(&mut node.descendants);
            slot = node.parent;
        }
    }

    fn link(&self, slot: NodeSlot) -> Option<&Node> {
        (slot != NONE).then(|| self.get(slot))
    }

    fn hash(&self, path: &str) -> u32 {
        self.hasher.hash_one(path) as u32
    }

    fn allocate_slot(&mut self, node: Node) -> NodeSlot {
        let vacant = || Node::new(self.vacant.clone(), None, StoredStat::default(), AclKey::OPEN);
        let slot = self
            .free
            .pop()
            .unwrap_or_else(|| NodeSlot::try_from(self.slots.grow(vacant)).unwrap_or(NONE));
        assert!(slot != NONE, "node slots exhausted");
        *self.get_mut(slot) = node;
        slot
    }
}

impl Slots<Node> {
    /// Returns the successor of `slot` in a pre-order traversal of the subtree at `top`. Skips the
    /// children of `slot` unless `descend` is set.
    pub(crate) fn next_preorder(
        &self,
        mut slot: NodeSlot,
        top: NodeSlot,
        descend: bool,
    ) -> Option<NodeSlot> {
        let node = self.get(slot as usize);
        if descend && node.first_child != NONE {
            return Some(node.first_child);
        }
        while slot != top {
            let node = self.get(slot as usize);
            if node.next != NONE {
                return Some(node.next);
            }
            slot = node.parent;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    fn node(path: &str) -> Node {
        Node::new(path.into(), None, StoredStat::default(), AclKey::OPEN)
    }

    fn tree(paths: &[&str]) -> Nodes {
        let mut nodes = Nodes::new(1, node("/"));
        for path in paths {
            let parent = nodes.find(crate::path::parent(path).unwrap()).unwrap();
            nodes.insert(node(path), parent);
        }
        nodes
    }

    fn paths(nodes: &Nodes, top: &str) -> Vec<Arc<str>> {
        nodes.subtree(nodes.find(top).unwrap()).map(|node| node.path.clone()).collect()
    }

    #[test]
    fn node_size_is_bounded() {
        assert!(size_of::<Node>() <= 144, "{}", size_of::<Node>());
    }

    #[test]
    fn nodes_are_found_listed_and_removed() {
        let mut nodes = tree(&["/a", "/b", "/a/x", "/a/y"]);
        assert_eq!(nodes.len(), 5);
        assert_eq!(nodes.find(""), nodes.find("/"));
        let names = |nodes: &Nodes, path| {
            nodes.children(nodes.find(path).unwrap()).map(|n| n.path.clone()).collect::<Vec<_>>()
        };
        assert_eq!(names(&nodes, "/a"), ["/a/y".into(), "/a/x".into()]);
        nodes.remove(nodes.find("/a/y").unwrap());
        assert_eq!(names(&nodes, "/a"), ["/a/x".into()]);
        assert_eq!(nodes.find("/a/y"), None);
        assert_eq!(paths(&nodes, "/"), ["/".into(), "/b".into(), "/a".into(), "/a/x".into()]);
        assert_eq!(paths(&nodes, "/b"), ["/b".into()]);
    }

    #[test]
    fn descendant_counts_stay_correct() {
        let mut rng = consensus::Rng::new(1);
        let mut nodes = tree(&[]);
        for step in 0..2_000 {
            let alive: Vec<Arc<str>> = nodes.subtree(ROOT).map(|node| node.path.clone()).collect();
            let path = &alive[rng.below(alive.len() as u64) as usize];
            let slot = nodes.find(path).unwrap();
            if slot != ROOT && nodes.get(slot).children() == 0 && rng.below(2) == 0 {
                nodes.remove(slot);
            } else {
                nodes.insert(node(&alloc::format!("{}/{step}", path.trim_end_matches('/'))), slot);
            }
            for node in nodes.subtree(ROOT) {
                let slot = nodes.find(&node.path).unwrap();
                assert_eq!(
                    node.descendants() as usize,
                    nodes.subtree(slot).count() - 1,
                    "{} after step {step}",
                    node.path
                );
            }
        }
        assert!(nodes.len() > 100, "{}", nodes.len());
    }

    #[test]
    fn shared_flag_survives_page_copy() {
        let mut nodes = tree(&["/a", "/b"]);
        let a = nodes.find("/a").unwrap();
        let b = nodes.find("/b").unwrap();
        nodes.take_outdated();
        let _frozen = nodes.freeze();
        nodes.share(a);
        nodes.get_mut(b);
        nodes.get_mut(a);
        assert_eq!(nodes.take_outdated(), Some(vec!["/a".into()]));
    }
}
