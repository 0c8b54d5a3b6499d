//! The sizes of nodes for administrators, and the rules for commands that cover many nodes.

use crate::nodes::{Node, NodeSlot, ROOT};
use crate::slots::Slots;
use crate::{Access, Acl, ErrorCode, Id, Permissions, Tree};

/// Maximum number of distinct ACLs that are checked for one request.
const CHECKED_ACLS_MAX: usize = 1024;

/// A point-in-time view of a subtree, and the progress of measuring it on any thread.
pub struct SpaceCursor {
    nodes: Slots<Node>,
    top: NodeSlot,
    next: Option<NodeSlot>,
}

impl SpaceCursor {
    /// Visits at most `budget` nodes in pre-order, with the size of their path and data. Returns
    /// whether more remain.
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

    /// Whether a client is a superuser, or has all permissions on a root that is not open. Any
    /// client can replace the ACL of an open root, so this proves nothing unless the operator has
    /// restricted the root first.
    pub fn owns_root(&self, ids: &[Id]) -> bool {
        self.bypasses_acls(ids) || self.is_administrator(ids) && !self.is_administrator(&[])
    }

    /// Whether a client may see the users, addresses and load of other clients.
    pub fn may_see_usage(&self, ids: &[Id]) -> bool {
        self.owns_root(ids) || self.acls.len() <= CHECKED_ACLS_MAX && self.may_read_all(ids)
    }

    /// Whether a client has all permissions on the root, and could read every node and its unmasked
    /// ACL one by one.
    pub fn may_read_all(&self, ids: &[Id]) -> bool {
        let access = Access::new(ids);
        let is_satisfied = |acl: &[Acl]| {
            let has_owner = acl.iter().any(|entry| entry.id.scheme != "world");
            access.evaluate(&self.settings, acl, Permissions::READ)
                && (!has_owner || access.evaluate(&self.settings, acl, Permissions::ADMIN))
        };
        self.bypasses_acls(ids) || self.is_administrator(ids) && self.acls.iter().all(is_satisfied)
    }

    /// Whether a client has all permissions on the root, and could change the ACL of every node
    /// that a restore replaces.
    pub fn may_replace_all(&self, ids: &[Id]) -> bool {
        let mut replaced =
            self.nodes.subtree(ROOT).filter(|node| &*node.path != crate::path::CONFIG);
        let access = Access::new(ids);
        let is_satisfied = |node: &Node| {
            access.allows(&self.settings, self.acls.get(node.acl), Permissions::ADMIN)
        };
        self.bypasses_acls(ids) || self.is_administrator(ids) && replaced.all(is_satisfied)
    }

    /// Whether a listing may show `path` to a client: it may read every existing node from the root
    /// down to `path`. A watched path need not exist or be valid.
    pub fn may_list(&self, path: &str, access: &Access<'_>) -> bool {
        let ancestors =
            path.match_indices('/').filter(|&(at, _)| at > 0).map(|(at, _)| &path[..at]);
        let below_root = ancestors.chain([path]).map_while(|node| self.nodes.find(node));
        let mut slots = core::iter::once(ROOT).chain(below_root);
        slots.all(|slot| {
            access.allows(
                &self.settings,
                self.acls.get(self.nodes.get(slot).acl),
                Permissions::READ,
            )
        })
    }

    /// The length of the part of `path` that a client could discover by listing children from the
    /// root. Only names that end with a slash after the first `checked` bytes are looked up.
    ///
    /// A missing node is hidden, because its parent may have been recreated with another ACL. The
    /// root cannot be recreated.
    pub fn visible_length(&self, path: &[u8], checked: usize, ids: &[Id]) -> usize {
        if self.bypasses_acls(ids) {
            return path.len();
        }
        let access = Access::new(ids);
        let mut visible = checked;
        for at in (checked..path.len()).filter(|&at| path[at] == b'/') {
            match str::from_utf8(&path[..at])
                .map_err(|_| ErrorCode::NoNode)
                .and_then(|node| self.readable_node(node, &access))
            {
                Ok(_) => visible = at + 1,
                Err(ErrorCode::NoNode) if visible > "/".len() => return visible,
                Err(_) => return at + 1,
            }
        }
        path.len()
    }

    /// Requires every permission on the root node, as Java does since 3.9.4
    /// (`Commands.handleAuthorization`).
    fn is_administrator(&self, ids: &[Id]) -> bool {
        let mut bits =
            (0..i32::BITS).map(|bit| 1 << bit).filter(|bit| Permissions::ALL.0 & bit != 0);
        bits.all(|bit| {
            self.settings.allows(self.acls.get(self.nodes.get(ROOT).acl), Permissions(bit), ids)
        })
    }

    fn bypasses_acls(&self, ids: &[Id]) -> bool {
        self.settings.skip_acl || ids.iter().any(Id::is_superuser)
    }
}
