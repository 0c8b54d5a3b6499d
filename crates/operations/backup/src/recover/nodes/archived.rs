//! The selected subtree of the archive, and the requests that create its nodes.

use bytes::Bytes;
use znodes::{Acl, CreateMode, EphemeralOwner, Id, OpResponse, Permissions, QueryOp, Tree, WriteOp};
use zookeeper_client::sequence_counter;
use zookeeper_wire::opcode;

/// Length of a sequential node's suffix.
const SEQUENCE_DIGITS: usize = 10;

/// The methods that take a path require one of [`ArchivedTree::paths`].
pub(super) struct ArchivedTree {
    tree: Tree,
    root: String,
    has_credentials: bool,
}

impl ArchivedTree {
    pub(super) fn new(mut tree: Tree, root: String, has_credentials: bool) -> ArchivedTree {
        tree.settings_mut().skip_acl = true;
        ArchivedTree { tree, root, has_credentials }
    }

    /// The subtree and its ancestors, in pre-order with sorted siblings, so that a queue reappears in its order.
    pub(super) fn paths(&self) -> Vec<String> {
        let mut paths = self.tree.paths(&self.root);
        if !paths.is_empty() && !self.is_ephemeral(&self.root) {
            paths.extend(ancestors(&self.root).map(str::to_owned));
        }
        paths.retain(|path| !is_reserved(path));
        paths.sort_unstable_by(|one, other| one.split('/').cmp(other.split('/')));
        paths
    }

    pub(super) fn is_above_root(&self, path: &str) -> bool {
        path.len() < self.root.len()
    }

    pub(super) fn is_ephemeral(&self, path: &str) -> bool {
        matches!(self.tree.owner_of(path), Some(EphemeralOwner::Session(_)))
    }

    /// Whether the leader may delete the node while it has no children.
    pub(super) fn may_expire(&self, path: &str) -> bool {
        matches!(self.tree.owner_of(path), Some(EphemeralOwner::Container | EphemeralOwner::Ttl(_)))
    }

    pub(super) fn data(&self, path: &str) -> Option<Bytes> {
        let Ok(OpResponse::Data { data, .. }) = self.tree.get_data(path, &[]) else { unreachable!("{path} is archived") };
        data
    }

    pub(super) fn acl(&self, path: &str) -> Vec<Acl> {
        let response = self.tree.query(0, &[], &QueryOp::GetAcl { path: path.to_owned() });
        let Ok(OpResponse::Acl { acl, .. }) = response else { unreachable!("{path} is archived") };
        acl
    }

    /// The value that the node's sequence counter must reach. Raising a counter triggers watches, so it is 0 without a sequential child.
    pub(super) fn counter(&self, path: &str) -> u32 {
        let (mut children, stat) = self.tree.children(path, &[]).expect("the node is archived");
        let is_needed = if self.is_above_root(path) {
            self.root[path.len()..].split('/').find(|name| !name.is_empty()).is_some_and(is_sequential)
        } else {
            // Raising the counter of an empty container would make the leader delete it.
            children.any(is_sequential)
                && (self.tree.owner_of(path) != Some(EphemeralOwner::Container) || self.has_persistent_child(path))
        };
        if is_needed { sequence_counter(&stat) } else { 0 }
    }

    /// Whether the node, once created with its archived ACL, would reject this client's creation of its children.
    pub(super) fn needs_credentials(&self, path: &str) -> bool {
        // Only the server knows whether an entry of another scheme, such as `ip` or `x509`, matches this client.
        let may_permit =
            |entry: &Acl| entry.permissions.any_of(Permissions::CREATE) && !matches!(entry.id.scheme.as_str(), "digest" | "sasl");
        !self.has_credentials
            && !self.acl(path).iter().any(may_permit)
            && (self.has_persistent_child(path) || self.counter(path) > 0)
    }

    pub(super) fn needs_temporary_acl(&self, path: &str) -> bool {
        if !self.has_credentials || self.tree.stat(path).is_none_or(|stat| sequence_counter(&stat) == 0) {
            return false;
        }
        let acl = self.acl(path);
        let is_public = |wanted| acl.iter().any(|entry| entry.id.scheme == "world" && entry.permissions.any_of(wanted));
        ![Permissions::READ, Permissions::CREATE, Permissions::DELETE].into_iter().all(is_public)
    }

    pub(super) fn creation(&self, path: &str) -> WriteOp {
        let mut acl = self.acl(path);
        if self.needs_temporary_acl(path) {
            let own_identities = Id { scheme: "auth".to_owned(), id: String::new() };
            acl.extend([Acl { permissions: Permissions::ALL, id: own_identities }, temporary_acl_marker()]);
        }

        let (mode, op) = match self.tree.owner_of(path) {
            Some(EphemeralOwner::Container) => (CreateMode::Container, opcode::CREATE_CONTAINER),
            Some(EphemeralOwner::Ttl(ttl)) => (CreateMode::Ttl { ttl, sequential: false }, opcode::CREATE_TTL),
            _ => (CreateMode::Persistent { sequential: false }, opcode::CREATE),
        };
        WriteOp::Create { path: path.to_owned(), data: self.data(path), acl, mode, op }
    }

    fn has_persistent_child(&self, path: &str) -> bool {
        let (mut children, _) = self.tree.children(path, &[]).expect("the node is archived");
        children.any(|name| !self.is_ephemeral(&format!("{}/{name}", path.trim_end_matches('/'))))
    }
}

/// Uses the `ip` scheme, which no server can disable.
pub(super) fn temporary_acl_marker() -> Acl {
    Acl { permissions: Permissions(0), id: Id { scheme: "ip".to_owned(), id: "0.0.0.0/32".to_owned() } }
}

pub(super) fn is_reserved(path: &str) -> bool {
    path == "/zookeeper" || path.starts_with("/zookeeper/")
}

pub(super) fn parent(path: &str) -> Option<&str> {
    path.rfind('/').filter(|_| path != "/").map(|end| &path[..end.max(1)])
}

/// From the parent upwards.
pub(super) fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(parent(path), |&path| parent(path))
}

fn is_sequential(name: &str) -> bool {
    name.bytes().rev().take_while(u8::is_ascii_digit).count() >= SEQUENCE_DIGITS
}
