//! The nodes that may be read without asking the server's thread.
//!
//! A node is published when a client has read it, and withdrawn when it changes. So a write costs nothing unless its node was read since
//! the last one. [`crate::publish`] has the order of the updates, [`crate::relay`] who may read.

use crate::Settings;
use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use consensus::Instant;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use znodes::{Id, Permissions, PublishableNode};

/// With more nodes than this, or more bytes of children's names, all are withdrawn. Those that are still read come back.
pub(crate) const NODES_MAX: usize = 50_000;
const NAME_BYTES_MAX: usize = 8 << 20;

/// A subset of the tree's nodes. Each is as it was at `zxid`, and at every later zxid that this server has sent to any client.
pub struct PublishedNodes {
    nodes: HashMap<Arc<str>, PublishedNode, FixedState>,
    name_bytes: usize,
    /// The watch events up to here are with their connections' relays.
    pub(crate) zxid: i64,
    /// Nothing is read from then on. A server whose thread hangs would not notice that it has lost its leader.
    pub(crate) until: Instant,
    pub(crate) frame_bytes_max: usize,
    tree: znodes::Settings,
}

#[derive(Debug)]
pub(crate) struct PublishedNode {
    pub(crate) node: PublishableNode,
    /// The names of its children, each followed by a slash. `None`: nobody has asked for them.
    pub(crate) children: Option<Box<str>>,
}

/// A change to the published nodes.
#[derive(Debug)]
pub struct PublishedUpdate(pub(crate) UpdateKind);

#[derive(Debug)]
pub(crate) enum UpdateKind {
    Withdraw(Vec<Arc<str>>),
    WithdrawAll,
    Publish { nodes: Vec<PublishedNode>, zxid: i64, until: Instant },
}

impl PublishedNodes {
    pub(crate) fn new(settings: &Settings) -> PublishedNodes {
        PublishedNodes {
            nodes: HashMap::with_hasher(FixedState::with_seed(settings.tree.hash_seed)),
            name_bytes: 0,
            zxid: 0,
            until: Instant::ZERO,
            frame_bytes_max: settings.frame_bytes_max,
            tree: settings.tree.clone(),
        }
    }

    /// Carries out an update. No relay may see a part of one.
    pub fn apply(&mut self, PublishedUpdate(update): PublishedUpdate) {
        match update {
            UpdateKind::Withdraw(paths) => {
                for path in paths {
                    self.name_bytes -= self.nodes.remove(&path).map_or(0, |gone| gone.name_bytes());
                }
            }
            UpdateKind::WithdrawAll => self.clear(),
            UpdateKind::Publish { nodes, zxid, until } => {
                nodes.into_iter().for_each(|node| self.insert(node));
                (self.zxid, self.until) = (zxid, until);
            }
        }
    }

    /// The node at `path`, if it is published and a client with the identities `ids` may read it.
    pub(crate) fn readable(&self, path: &str, ids: &[Id]) -> Option<&PublishedNode> {
        self.nodes.get(path).filter(|found| self.tree.allows(&found.node.acl, Permissions::READ, ids))
    }

    fn insert(&mut self, new: PublishedNode) {
        // What is there has not changed, and may have its children with it.
        if new.children.is_none() && self.nodes.contains_key(&new.node.path) {
            return;
        }
        if self.nodes.len() >= NODES_MAX || self.name_bytes > NAME_BYTES_MAX {
            self.clear();
        }
        self.name_bytes += new.name_bytes();
        self.name_bytes -= self.nodes.insert(new.node.path.clone(), new).map_or(0, |old| old.name_bytes());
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
