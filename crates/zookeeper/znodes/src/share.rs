//! Copies of single nodes, for threads that answer reads without the tree. The tree tracks which copies are out of date.

use crate::{Acl, Stat, Tree};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

/// A node as it is now. Path, data and access list share their memory with the tree.
#[derive(Clone, Debug)]
pub struct PublishableNode {
    /// Where it is.
    pub path: Arc<str>,
    /// What it holds.
    pub data: Option<Bytes>,
    /// Its numbers.
    pub stat: Stat,
    /// Who may read it.
    pub acl: Arc<[Acl]>,
}

impl Tree {
    /// A copy of a node. [`Tree::take_outdated`] names it once the node, or the list of its children, has changed.
    pub fn share(&self, path: &str) -> Option<PublishableNode> {
        let slot = self.nodes.find(path)?;
        let node = self.nodes.share(slot);
        let (stat, acl) = (self.stat_of(slot), self.acls.get(node.acl).clone());
        Some(PublishableNode { path: node.path.clone(), data: node.data.clone(), stat, acl })
    }

    /// The paths of shared nodes that have changed since this was last asked. `None` the first time: whatever copies there are may be
    /// those of another tree.
    pub fn take_outdated(&self) -> Option<Vec<Arc<str>>> {
        self.nodes.take_outdated()
    }
}
