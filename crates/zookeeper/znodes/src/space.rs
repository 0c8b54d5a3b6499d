//! The sizes of nodes for administrators, and the rules for what they may see.

use crate::nodes::{Node, NodeSlot, ROOT};
use crate::slots::Slots;
use crate::{Id, Permissions, Tree};

/// A point-in-time view of a subtree, and the progress of measuring it on any thread.
pub struct SpaceCursor {
    nodes: Slots<Node>,
    top: NodeSlot,
    next: Option<NodeSlot>,
}

impl SpaceCursor {
    /// Visits at most `budget` nodes in pre-order, with the size of their path and data. Returns whether more remain.
    pub fn step(&mut self, budget: usize, visit: &mut dyn FnMut(&str, u64)) -> bool {
        for _ in 0..budget {
            let Some(slot) = self.next else { break };
            let node = self.nodes.get(slot as usize);
            visit(&node.path, (node.path.len() + node.data_length()) as u64);
            self.next = self.nodes.next_preorder(slot, self.top, true);
        }
        self.next.is_some()
    }
}

impl Tree {
    /// Starts measuring the subtree at `top`, which is empty if the node does not exist.
    pub fn space_cursor(&self, top: &str) -> SpaceCursor {
        let next = self.nodes.find(top);
        SpaceCursor { nodes: self.nodes.freeze(), top: next.unwrap_or(ROOT), next }
    }

    /// Requires every permission on the root node. Java also checks for `ALL`, but accepts any one permission
    /// (`Commands.handleAuthorization`).
    pub fn is_administrator(&self, ids: &[Id]) -> bool {
        let mut bits = (0..i32::BITS).map(|bit| 1 << bit).filter(|bit| Permissions::ALL.0 & bit != 0);
        bits.all(|bit| self.settings.allows(self.acls.get(self.nodes.get(ROOT).acl), Permissions(bit), ids))
    }

    /// The length of the part of `path` that a client could discover by listing children from the root. The ACL of a missing node is
    /// unknown, so only a super user sees the names below it.
    pub fn visible_length(&self, path: &[u8], ids: &[Id]) -> usize {
        if self.settings.skip_acl || ids.iter().any(|id| id.scheme == "super") {
            return path.len();
        }
        let may_list = |parent: &[u8]| str::from_utf8(parent).is_ok_and(|parent| self.data(parent, ids).is_ok());
        (0..path.len()).find(|&at| path[at] == b'/' && !may_list(&path[..at])).map_or(path.len(), |at| at + 1)
    }
}
