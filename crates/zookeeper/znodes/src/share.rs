//! Copies of individual nodes, for threads that serve reads without the tree. The tree tracks which
//! copies are stale.

use crate::{Acl, Stat, Tree};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

/// A point-in-time copy of a node. The path, data and ACL share memory with the tree.
#[derive(Clone, Debug)]
pub struct PublishableNode {
    /// The node's path.
    pub path: Arc<str>,
    /// The node's data.
    pub data: Option<Bytes>,
    /// The node's metadata.
    pub stat: Stat,
    /// The node's ACL.
    pub acl: Arc<[Acl]>,
}

impl Tree {
    /// Copies a node. [`Tree::take_outdated`] reports its path once the node or its child list
    /// changes.
    pub fn share(&self, path: &str) -> Option<PublishableNode> {
        let slot = self.nodes.find(path)?;
        let node = self.nodes.share(slot);
        let stat = self.stat_of(slot);
        let acl = self.acls.get(node.acl).clone();
        Some(PublishableNode { path: node.path.clone(), data: node.data.clone(), stat, acl })
    }

    /// Takes the paths of shared nodes that changed since the last call. The first call returns
    /// `None`, because existing copies may come from another tree.
    pub fn take_outdated(&self) -> Option<Vec<Arc<str>>> {
        self.nodes.take_outdated()
    }
}
