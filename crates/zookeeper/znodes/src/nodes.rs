//! The nodes: slots in pages, found by path, linked into a tree.
//!
//! ```text
//!   index: path ──▶ slot          page 0            page 1
//!                              ┌───┬───┬───┐     ┌───┬───┬───┐
//!                              │ / │/a │/a/b│ ... │   │   │   │      first_child, next, previous, parent: slots
//!                              └───┴───┴───┘     └───┴───┴───┘
//! ```
//!
//! A node costs one slot, its path, its data, and 8 bytes in the index; no node moves when the tree grows. Children are linked, the newest
//! first, so that adding and removing one takes the same time however many there are. Each node knows how many are below it: counting them
//! on request would take as long as the tree is large.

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

/// The index of a node. It is stable for as long as the node exists.
pub(crate) type NodeSlot = u32;

/// No node.
const NONE: NodeSlot = NodeSlot::MAX;
/// Every tree has one.
pub(crate) const ROOT: NodeSlot = 0;

/// A node.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) path: Arc<str>,
    pub(crate) data: Option<Bytes>,
    pub(crate) numbers: StoredStat,
    pub(crate) acl: AclKey,
    children: u32,
    /// Children, their children and so on.
    descendants: u32,
    parent: NodeSlot,
    first_child: NodeSlot,
    next: NodeSlot,
    previous: NodeSlot,
    /// The node was shared, so its next change must be reported in `outdated`.
    is_shared: Flag,
}

/// Only the tree's thread uses it. It is atomic so that `Node` is `Sync`, for a snapshot's thread.
#[derive(Default)]
struct Flag(AtomicBool);

impl Clone for Flag {
    fn clone(&self) -> Flag {
        Flag(self.0.load(Ordering::Relaxed).into())
    }
}

impl Node {
    /// A node that is not yet in the tree. Its data gets memory of its own: it often comes as a piece of something larger, which it
    /// would keep alive.
    pub(crate) fn new(path: Arc<str>, data: Option<&[u8]>, numbers: StoredStat, acl: AclKey) -> Node {
        let data = data.map(Bytes::copy_from_slice);
        let (parent, first_child, next, previous) = (NONE, NONE, NONE, NONE);
        Node {
            path,
            data,
            numbers,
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
    index: HashTable<IndexEntry>,
    hasher: FixedState,
    free: Vec<NodeSlot>,
    /// The path of slots that hold nothing.
    vacant: Arc<str>,
    /// Nodes that have changed since they were shared. `None` until the caller first asks for them.
    outdated: RefCell<Option<Vec<Arc<str>>>>,
}

/// The index entry that maps a path to its node's slot. The hash is kept so that the index can grow without looking at the nodes.
struct IndexEntry {
    hash: u32,
    slot: NodeSlot,
}

fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl Nodes {
    /// A tree of nothing but this root.
    pub(crate) fn new(seed: u64, root: Node) -> Nodes {
        let mut nodes = Nodes {
            slots: Slots::new(),
            index: HashTable::new(),
            hasher: FixedState::with_seed(seed),
            free: Vec::new(),
            vacant: "".into(),
            outdated: RefCell::default(),
        };
        assert_eq!(&*root.path, "/", "the root's path");
        let slot = nodes.insert(root, NONE);
        assert_eq!(slot, ROOT, "the root comes first");
        nodes
    }

    /// How many there are.
    pub(crate) fn len(&self) -> usize {
        self.index.len()
    }

    /// The node at `path`. The root has two names (Java: `DataTree`, "rather than fight it, let root have an alias").
    pub(crate) fn find(&self, path: &str) -> Option<NodeSlot> {
        if path.is_empty() {
            return Some(ROOT);
        }
        let hash = self.hash(path);
        self.index.find(spread(hash), |place| place.hash == hash && *self.get(place.slot).path == *path).map(|place| place.slot)
    }

    pub(crate) fn get(&self, slot: NodeSlot) -> &Node {
        self.slots.get(slot as usize)
    }

    /// Every change that a client could see goes through here, so no copy of a node is forgotten.
    pub(crate) fn get_mut(&mut self, slot: NodeSlot) -> &mut Node {
        let node = self.slots.get_mut(slot as usize);
        if core::mem::take(node.is_shared.0.get_mut())
            && let Some(outdated) = self.outdated.get_mut()
        {
            outdated.push(node.path.clone());
        }
        node
    }

    /// A node, to change what no copy holds: its siblings and how many are below it.
    fn links_mut(&mut self, slot: NodeSlot) -> &mut Node {
        self.slots.get_mut(slot as usize)
    }

    /// A node of which a copy is made.
    pub(crate) fn share(&self, slot: NodeSlot) -> &Node {
        let node = self.get(slot);
        node.is_shared.0.store(true, Ordering::Relaxed);
        node
    }

    /// See [`crate::Tree::take_outdated`].
    pub(crate) fn take_outdated(&self) -> Option<Vec<Arc<str>>> {
        self.outdated.replace(Some(Vec::new()))
    }

    /// Adds a node, whose path must be free, as the first child of `parent`.
    pub(crate) fn insert(&mut self, mut node: Node, parent: NodeSlot) -> NodeSlot {
        let hash = self.hash(&node.path);
        node.parent = parent;
        if parent != NONE {
            node.next = self.get(parent).first_child;
        }
        let next = node.next;
        let slot = self.take_slot(node);
        if parent != NONE {
            if next != NONE {
                self.links_mut(next).previous = slot;
            }
            let node = self.get_mut(parent);
            node.first_child = slot;
            node.children += 1;
            self.count_above(parent, |descendants| *descendants += 1);
        }
        self.index.insert_unique(spread(hash), IndexEntry { hash, slot }, |place| spread(place.hash));
        slot
    }

    /// Takes a node without children out of the tree.
    pub(crate) fn remove(&mut self, slot: NodeSlot) {
        let vacant = self.vacant.clone();
        let node = self.get_mut(slot);
        assert_eq!(node.children, 0, "{} still has children", node.path);
        let (parent, next, previous) = (node.parent, node.next, node.previous);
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
        self.count_above(parent, |descendants| *descendants -= 1);
        let hash = self.hash(&path);
        match self.index.find_entry(spread(hash), |place| place.slot == slot) {
            Ok(entry) => drop(entry.remove()),
            Err(_) => unreachable!("{path} is not in the index"),
        }
        self.free.push(slot);
    }

    /// The children of a node, the newest first.
    pub(crate) fn children(&self, slot: NodeSlot) -> impl Iterator<Item = &Node> {
        let first = self.get(slot).first_child;
        core::iter::successors(self.link(first), |node| self.link(node.next))
    }

    /// The first child's slot.
    pub(crate) fn first_child(&self, slot: NodeSlot) -> Option<NodeSlot> {
        Some(self.get(slot).first_child).filter(|&slot| slot != NONE)
    }

    /// A node and all below it, parents first.
    pub(crate) fn below(&self, top: NodeSlot) -> impl Iterator<Item = &Node> {
        let mut at = Some(top);
        core::iter::from_fn(move || {
            let slot = at?;
            at = self.slots.after(slot, top, true);
            Some(self.get(slot))
        })
    }

    /// The nodes as they are now. Later changes do not show in it.
    pub(crate) fn freeze(&self) -> Slots<Node> {
        self.slots.clone()
    }

    /// Something came or went below `slot`, and so below all above it. Those are no more than its path has parts.
    fn count_above(&mut self, mut slot: NodeSlot, change: impl Fn(&mut u32)) {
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

    fn take_slot(&mut self, node: Node) -> NodeSlot {
        let vacant = || Node::new(self.vacant.clone(), None, StoredStat::default(), AclKey::OPEN);
        let slot = self.free.pop().unwrap_or_else(|| NodeSlot::try_from(self.slots.grow(vacant)).unwrap_or(NONE));
        assert!(slot != NONE, "more nodes than there are slots");
        *self.get_mut(slot) = node;
        slot
    }
}

impl Slots<Node> {
    /// Where a walk through `top` and all below it goes from `slot`. Its children are left out unless `enter`.
    pub(crate) fn after(&self, mut slot: NodeSlot, top: NodeSlot, enter: bool) -> Option<NodeSlot> {
        let node = self.get(slot as usize);
        if enter && node.first_child != NONE {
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
        nodes.below(nodes.find(top).unwrap()).map(|node| node.path.clone()).collect()
    }

    #[test]
    fn a_node_is_small() {
        assert!(size_of::<Node>() <= 144, "{}", size_of::<Node>());
    }

    #[test]
    fn nodes_are_found_listed_and_removed() {
        let mut nodes = tree(&["/a", "/b", "/a/x", "/a/y"]);
        assert_eq!(nodes.len(), 5);
        assert_eq!(nodes.find(""), nodes.find("/"));
        let names = |nodes: &Nodes, path| nodes.children(nodes.find(path).unwrap()).map(|n| n.path.clone()).collect::<Vec<_>>();
        assert_eq!(names(&nodes, "/a"), ["/a/y".into(), "/a/x".into()]);
        nodes.remove(nodes.find("/a/y").unwrap());
        assert_eq!(names(&nodes, "/a"), ["/a/x".into()]);
        assert_eq!(nodes.find("/a/y"), None);
        assert_eq!(paths(&nodes, "/"), ["/".into(), "/b".into(), "/a".into(), "/a/x".into()]);
        assert_eq!(paths(&nodes, "/b"), ["/b".into()]);
    }

    #[test]
    fn every_node_knows_how_many_are_below_it() {
        let mut chance = consensus::Chance::new(1);
        let mut nodes = tree(&[]);
        for step in 0..2_000 {
            let alive: Vec<Arc<str>> = nodes.below(ROOT).map(|node| node.path.clone()).collect();
            let path = &alive[chance.below(alive.len() as u64) as usize];
            let slot = nodes.find(path).unwrap();
            if slot != ROOT && nodes.get(slot).children() == 0 && chance.below(2) == 0 {
                nodes.remove(slot);
            } else {
                nodes.insert(node(&alloc::format!("{}/{step}", path.trim_end_matches('/'))), slot);
            }
            for node in nodes.below(ROOT) {
                let slot = nodes.find(&node.path).unwrap();
                assert_eq!(node.descendants() as usize, nodes.below(slot).count() - 1, "{} after {step}", node.path);
            }
        }
        assert!(nodes.len() > 100, "{}", nodes.len());
    }

    #[test]
    fn a_shared_node_is_reported_also_after_its_page_was_copied() {
        let mut nodes = tree(&["/a", "/b"]);
        let (a, b) = (nodes.find("/a").unwrap(), nodes.find("/b").unwrap());
        nodes.take_outdated();
        let _frozen = nodes.freeze();
        nodes.share(a);
        nodes.get_mut(b);
        nodes.get_mut(a);
        assert_eq!(nodes.take_outdated(), Some(vec!["/a".into()]));
    }
}
