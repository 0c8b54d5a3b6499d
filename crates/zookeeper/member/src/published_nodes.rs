//! Nodes that can be read without involving the server's thread.
//!
//! A node is published when a client reads it, and withdrawn when it changes. A write therefore has
//! no overhead unless its node was read since the previous write. See [`crate::publisher`] for the
//! order of updates, and [`crate::relay`] for when reads are permitted.
//!
//! Sessions, watches and write ordering stay on the replica's thread, and the tree exists only
//! once. A second tree (left-right) would double the memory, and a persistent one (im) would copy
//! on each write. A lock-free map (papaya) has no point at which a node, the zxid and a
//! connection's output are consistent. A single-threaded server publishes nothing.

use crate::{LoadObserver, Settings};
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use consensus::Instant;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use znodes::{Id, Permissions, PublishableNode};

/// Limits on the number of nodes and the total size of child names. Exceeding either withdraws all
/// nodes; they are republished on their next read.
pub(crate) const NODES_MAX: usize = 50_000;
const NAME_BYTES_MAX: usize = 8 << 20;

/// A subset of the tree's nodes. Each is current as of `zxid`, and of every later zxid that this
/// server has sent to any client.
pub struct PublishedNodes {
    nodes: HashMap<Arc<str>, PublishedNode, FixedState>,
    name_bytes: usize,
    /// All watch events up to this zxid have been delivered to the relays.
    pub(crate) zxid: i64,
    /// Relays stop serving reads at this time, because a stalled server thread would not notice the
    /// loss of its leader.
    pub(crate) valid_until: Instant,
    pub(crate) frame_bytes_max: usize,
    tree: znodes::Settings,
    pub(crate) load_observer: Option<Arc<dyn LoadObserver>>,
}

#[derive(Debug)]
pub(crate) struct PublishedNode {
    pub(crate) node: PublishableNode,
    /// Child names, each followed by a slash. `None` if no client has requested them.
    pub(crate) children: Option<Box<str>>,
}

/// A change to the published nodes.
#[derive(Debug)]
pub struct PublishedUpdate(pub(crate) UpdateKind);

#[derive(Debug)]
pub(crate) enum UpdateKind {
    Withdraw(Vec<Arc<str>>),
    WithdrawAll,
    Publish { nodes: Vec<PublishedNode>, zxid: i64, valid_until: Instant },
}

impl PublishedNodes {
    pub(crate) fn new(
        settings: &Settings,
        load_observer: Option<Arc<dyn LoadObserver>>,
    ) -> PublishedNodes {
        PublishedNodes {
            nodes: HashMap::with_hasher(FixedState::with_seed(settings.tree.hash_seed)),
            name_bytes: 0,
            zxid: 0,
            valid_until: Instant::ZERO,
            frame_bytes_max: settings.frame_bytes_max,
            tree: settings.tree.clone(),
            load_observer,
        }
    }

    /// Applies an update. The call must be atomic with respect to relays.
    pub fn apply(&mut self, PublishedUpdate(update): PublishedUpdate) {
        match update {
            UpdateKind::Withdraw(paths) => {
                for path in paths {
                    self.name_bytes -=
                        self.nodes.remove(&path).map_or(0, |removed| removed.name_bytes());
                }
            }
            UpdateKind::WithdrawAll => self.clear(),
            UpdateKind::Publish { nodes, zxid, valid_until } => {
                nodes.into_iter().for_each(|node| self.insert(node));
                self.zxid = zxid;
                self.valid_until = valid_until;
            }
        }
    }

    /// The node at `path`, if it is published and a client with the identities `ids` may read it.
    pub(crate) fn readable(&self, path: &str, ids: &[Id]) -> Option<&PublishedNode> {
        self.nodes
            .get(path)
            .filter(|found| self.tree.allows(&found.node.acl, Permissions::READ, ids))
    }

    fn insert(&mut self, new: PublishedNode) {
        // Keep the existing entry: it is still current, and may include the children.
        if new.children.is_none() && self.nodes.contains_key(&new.node.path) {
            return;
        }
        if self.nodes.len() >= NODES_MAX || self.name_bytes > NAME_BYTES_MAX {
            self.clear();
        }
        self.name_bytes += new.name_bytes();
        self.name_bytes -=
            self.nodes.insert(new.node.path.clone(), new).map_or(0, |old| old.name_bytes());
    }

    fn clear(&mut self) {
        self.nodes.clear();
        self.name_bytes = 0;
    }
}

impl PublishedNode {
    fn name_bytes(&self) -> usize {
        self.children.as_deref().map_or(0, str::len)
    }
}
