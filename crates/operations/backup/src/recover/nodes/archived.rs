//! The selected subtrees of the archive, and the requests that create their nodes.

use crate::recover::selection::Selection;
use bytes::Bytes;
use std::collections::BTreeSet;
use znodes::{
    Acl, CreateMode, EphemeralOwner, Id, OpResponse, Permissions, QueryOp, Stat, Tree, WriteOp,
};
use zookeeper_client::sequence_counter;
use zookeeper_wire::opcode;

/// Length of a sequential node's suffix.
const SEQUENCE_DIGITS: usize = 10;

/// The methods that take a path require one of [`ArchivedTree::paths`].
pub(super) struct ArchivedTree<'a> {
    tree: Tree,
    selection: &'a Selection,
    /// The tops of the selected subtrees. None is below another.
    roots: BTreeSet<String>,
    /// The ancestors of the roots, which are only created if they are missing.
    above_roots: BTreeSet<String>,
    has_credentials: bool,
}

impl<'a> ArchivedTree<'a> {
    pub(super) fn new(
        mut tree: Tree,
        selection: &'a Selection,
        has_credentials: bool,
    ) -> ArchivedTree<'a> {
        tree.settings_mut().skip_acl = true;
        let mut archived = ArchivedTree {
            tree,
            selection,
            roots: BTreeSet::new(),
            above_roots: BTreeSet::new(),
            has_credentials,
        };

        // An ancestor sorts before its descendants.
        for root in selection.prefixes.iter().map(|path| String::from_utf8_lossy(path)) {
            if ancestors(&root).any(|ancestor| archived.roots.contains(ancestor)) {
                continue;
            }
            if !archived.is_ephemeral(&root) {
                archived.above_roots.extend(ancestors(&root).map(str::to_owned));
            }
            archived.roots.insert(root.into_owned());
        }
        archived
    }

    /// Accepts any path.
    pub(super) fn contains(&self, path: &str) -> bool {
        self.tree.stat(path).is_some()
    }

    /// The subtrees and their ancestors, in pre-order with sorted siblings, so that a queue
    /// reappears in its order.
    pub(super) fn paths(&self) -> Vec<String> {
        let mut paths: Vec<String> =
            self.roots.iter().flat_map(|root| self.tree.paths(root)).collect();
        paths.extend(self.above_roots.iter().cloned());
        paths.retain(|path| !is_reserved(path) && !self.selection.excludes(path.as_bytes()));
        paths.sort_unstable_by(|one, other| one.split('/').cmp(other.split('/')));
        paths
    }

    pub(super) fn is_above_root(&self, path: &str) -> bool {
        self.above_roots.contains(path)
    }

    /// Whether `current` belongs to the archived node itself. Two timelines can share a zxid, so
    /// the time counts too.
    pub(super) fn is_same_node(&self, path: &str, current: &Stat) -> bool {
        self.tree.stat(path).is_some_and(|archived| {
            (archived.czxid, archived.ctime) == (current.czxid, current.ctime)
        })
    }

    pub(super) fn is_ephemeral(&self, path: &str) -> bool {
        matches!(self.tree.owner_of(path), Some(EphemeralOwner::Session(_)))
    }

    /// Whether the leader may delete the node while it has no children.
    pub(super) fn may_expire(&self, path: &str) -> bool {
        matches!(self.tree.owner_of(path), Some(EphemeralOwner::Container | EphemeralOwner::Ttl(_)))
    }

    pub(super) fn data(&self, path: &str) -> Option<Bytes> {
        let Ok(OpResponse::Data { data, .. }) = self.tree.get_data(path, &[]) else {
            unreachable!("{path} is archived")
        };
        data
    }

    pub(super) fn acl(&self, path: &str) -> Vec<Acl> {
        let response = self.tree.query(0, &[], &QueryOp::GetAcl { path: path.to_owned() });
        let Ok(OpResponse::Acl { acl, .. }) = response else { unreachable!("{path} is archived") };
        acl
    }

    /// The value that the node's sequence counter must reach. Raising a counter triggers watches,
    /// so it is 0 without a sequential child.
    pub(super) fn counter(&self, path: &str) -> u32 {
        let (mut children, stat) = self.tree.children(path, &[]).expect("the node is archived");
        let is_needed = if self.is_above_root(path) {
            let leads_to_root =
                |child: &String| self.roots.contains(child) || self.above_roots.contains(child);
            children.any(|name| is_sequential(name) && leads_to_root(&child_path(path, name)))
        } else {
            // Raising the counter of an empty container would make the leader delete it.
            children.any(is_sequential)
                && (self.tree.owner_of(path) != Some(EphemeralOwner::Container)
                    || self.has_persistent_child(path))
        };
        if is_needed { sequence_counter(&stat) } else { 0 }
    }

    /// Whether the node, once created with its archived ACL, would reject this client's creation of
    /// its children.
    pub(super) fn needs_credentials(&self, path: &str) -> bool {
        // Only the server knows whether an entry of another scheme, such as `ip` or `x509`, matches
        // this client.
        let may_permit = |entry: &Acl| {
            entry.permissions.any_of(Permissions::CREATE)
                && !matches!(entry.id.scheme.as_str(), "digest" | "sasl")
        };
        !self.has_credentials
            && !self.acl(path).iter().any(may_permit)
            && (self.has_persistent_child(path) || self.counter(path) > 0)
    }

    pub(super) fn needs_temporary_acl(&self, path: &str) -> bool {
        if !self.has_credentials
            || self.tree.stat(path).is_none_or(|stat| sequence_counter(&stat) == 0)
        {
            return false;
        }
        let acl = self.acl(path);
        let is_public = |wanted| {
            acl.iter().any(|entry| entry.id.scheme == "world" && entry.permissions.any_of(wanted))
        };
        ![Permissions::READ, Permissions::CREATE, Permissions::DELETE].into_iter().all(is_public)
    }

    pub(super) fn creation(&self, path: &str) -> WriteOp {
        let mut acl = self.acl(path);
        if self.needs_temporary_acl(path) {
            let own_identities = Id { scheme: "auth".to_owned(), id: String::new() };
            acl.extend([
                Acl { permissions: Permissions::ALL, id: own_identities },
                temporary_acl_marker(),
            ]);
        }

        let (mode, op) = match self.tree.owner_of(path) {
            Some(EphemeralOwner::Container) => (CreateMode::Container, opcode::CREATE_CONTAINER),
            Some(EphemeralOwner::Ttl(ttl)) => {
                (CreateMode::Ttl { ttl, sequential: false }, opcode::CREATE_TTL)
            }
            _ => (CreateMode::Persistent { sequential: false }, opcode::CREATE),
        };
        WriteOp::Create { path: path.to_owned(), data: self.data(path), acl, mode, op }
    }

    /// Ignores the excluded children.
    fn has_persistent_child(&self, path: &str) -> bool {
        let (children, _) = self.tree.children(path, &[]).expect("the node is archived");
        children
            .map(|name| child_path(path, name))
            .any(|child| !self.is_ephemeral(&child) && !self.selection.excludes(child.as_bytes()))
    }
}

/// Uses the `ip` scheme, which no server can disable.
pub(super) fn temporary_acl_marker() -> Acl {
    Acl {
        permissions: Permissions(0),
        id: Id { scheme: "ip".to_owned(), id: "0.0.0.0/32".to_owned() },
    }
}

pub(in crate::recover) fn is_reserved(path: &str) -> bool {
    path == "/zookeeper" || path.starts_with("/zookeeper/")
}

pub(super) fn parent(path: &str) -> Option<&str> {
    if path == "/" {
        return None;
    }
    path.rfind('/').map(|end| &path[..end.max(1)])
}

/// From the parent upwards.
pub(super) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(parent(path), |&path| parent(path))
}

fn child_path(path: &str, name: &str) -> String {
    format!("{}/{name}", path.trim_end_matches('/'))
}

/// Accepts a name or a path.
pub(super) fn is_sequential(name: &str) -> bool {
    name.bytes().rev().take_while(u8::is_ascii_digit).count() >= SEQUENCE_DIGITS
}
