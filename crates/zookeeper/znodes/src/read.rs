//! Reads (Java: `FinalRequestProcessor`).

use crate::nodes::NodeSlot;
use crate::{
    Access, Acl, ClientInfo, ErrorCode, Id, MultiOpResult, OpResponse, Permissions, Query, QueryOp,
    Response, Stat, Tree, sizes,
};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use bytes::Bytes;
use core::ops::Bound;

/// Opcodes in multiRead results.
const GET_DATA: i32 = 4;
const GET_CHILDREN: i32 = 8;

/// A node that a client may read.
#[derive(Clone, Copy)]
pub struct ReadableNode<'a> {
    tree: &'a Tree,
    slot: NodeSlot,
}

impl<'a> ReadableNode<'a> {
    /// The node's metadata.
    pub fn stat(self) -> Stat {
        self.tree.stat_of(self.slot)
    }

    /// The node's data.
    pub fn data(self) -> Option<&'a [u8]> {
        self.tree.nodes.get(self.slot).data.as_deref()
    }

    /// The names of the node's children.
    pub fn children(self) -> impl Iterator<Item = &'a str> {
        self.tree.nodes.child_names(self.slot)
    }

    /// Those names as jute strings, if the list is long enough to be kept for the next request.
    pub fn encoded_children(self) -> Option<Bytes> {
        self.tree.nodes.encoded_children(self.slot)
    }

    /// Total length of those names, in constant time.
    pub fn child_name_bytes(self) -> usize {
        self.tree.nodes.child_name_bytes(self.slot)
    }
}

impl Tree {
    pub(crate) fn run_query(&self, query: &Query) -> Response {
        self.query(query.session, &query.ids, &query.op)
    }

    /// Runs the read of a [`Query`] for a client with the identities `ids`.
    pub fn query(&self, session: i64, ids: &[Id], op: &QueryOp) -> Response {
        match op {
            QueryOp::Exists { path } => self.exists(path, ids),
            QueryOp::GetData { path } => self.get_data(path, ids),
            QueryOp::GetAcl { path } => self.get_acl(path, ids),
            QueryOp::GetChildren { path } => self.get_children(path, ids),
            QueryOp::GetAllChildrenNumber { path } => {
                let slot = self.readable(path, Permissions::READ, ids)?;
                Ok(OpResponse::Count(self.nodes.get(slot).descendants() as i32))
            }
            QueryOp::GetEphemerals { prefix } => {
                Ok(OpResponse::Paths(self.get_ephemerals(session, prefix)))
            }
            QueryOp::WhoAmI => {
                let info = |id: &Id| ClientInfo {
                    scheme: id.scheme.clone(),
                    user: self.settings.user(id).to_string(),
                };
                Ok(OpResponse::WhoAmI(ids.iter().map(info).collect()))
            }
            QueryOp::Sync { path } => Ok(OpResponse::Synced { path: path.clone() }),
            QueryOp::MultiRead(ops) => Ok(OpResponse::Multi(self.multi_read(ops, ids)?)),
        }
    }

    /// exists, for a client with the identities `ids`. The most frequent reads can be called
    /// without a [`Query`].
    pub fn exists(&self, path: &str, ids: &[Id]) -> Response {
        if path.contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        self.readable(path, Permissions::READ, ids).map(|slot| OpResponse::Stat(self.stat_of(slot)))
    }

    /// getData.
    pub fn get_data(&self, path: &str, ids: &[Id]) -> Response {
        let slot = self.readable(path, Permissions::READ, ids)?;
        Ok(OpResponse::Data { data: self.nodes.get(slot).data.clone(), stat: self.stat_of(slot) })
    }

    /// The node at `path`, for a read that borrows from the tree.
    pub fn readable_node(
        &self,
        path: &str,
        access: &Access<'_>,
    ) -> Result<ReadableNode<'_>, ErrorCode> {
        let slot = self.permitted(path, Permissions::READ, access)?;
        Ok(ReadableNode { tree: self, slot })
    }

    /// Like [`Tree::get_data`], but borrows the data.
    pub fn data(&self, path: &str, ids: &[Id]) -> Result<(Option<&[u8]>, Stat), ErrorCode> {
        self.readable_node(path, &Access::new(ids)).map(|node| (node.data(), node.stat()))
    }

    /// getChildren and getChildren2. Returns an iterator, since there may be many names, and the
    /// Stat, which holds their count.
    pub fn children<'a>(
        &'a self,
        path: &str,
        ids: &[Id],
    ) -> Result<(impl Iterator<Item = &'a str> + use<'a>, Stat), ErrorCode> {
        self.readable_node(path, &Access::new(ids)).map(|node| (node.children(), node.stat()))
    }

    /// Encoded size of the list of a node's children, or zero if the node does not exist.
    pub fn children_bytes(&self, path: &str) -> usize {
        self.nodes.find(path).map_or(0, |slot| {
            4 * self.nodes.get(slot).children() as usize + self.nodes.child_name_bytes(slot)
        })
    }

    /// Encoded size of a node's ACL, or zero if the node does not exist.
    pub fn acl_bytes(&self, path: &str) -> usize {
        let acl = self.nodes.find(path).map(|slot| self.acls.get(self.nodes.get(slot).acl));
        acl.map_or(0, |acl| sizes::acl_size(acl))
    }

    /// Takes the [work](Access::checked_entries) of the permission checks that reads have made
    /// since the last call.
    pub fn take_checked_entries(&self) -> usize {
        self.checked_entries.take()
    }

    fn get_children(&self, path: &str, ids: &[Id]) -> Response {
        let (names, stat) = self.children(path, ids)?;
        Ok(OpResponse::Children { children: names.map(str::to_string).collect(), stat })
    }

    /// Masks password digests unless the client has ADMIN permission.
    fn get_acl(&self, path: &str, ids: &[Id]) -> Response {
        let slot =
            self.readable(path, Permissions(Permissions::READ.0 | Permissions::ADMIN.0), ids)?;
        let mut acl = self.acls.get(self.nodes.get(slot).acl).to_vec();
        if !self.settings.allows(&acl, Permissions::ADMIN, ids) {
            acl.iter_mut().for_each(Acl::mask_digest);
        }
        Ok(OpResponse::Acl { acl, stat: self.stat_of(slot) })
    }

    fn get_ephemerals(&self, session: i64, prefix: &str) -> Vec<String> {
        // As in Java, whitespace is trimmed only to recognize the empty prefix and the root.
        let all = matches!(prefix.trim(), "" | "/");
        let Some(paths) = self.ephemerals.get(&session) else { return Vec::new() };
        // Paths with a common prefix are contiguous, so a range scan suffices.
        let prefix = if all { "" } else { prefix };
        let from = paths.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(|path| path.starts_with(prefix)).map(|path| path.to_string()).collect()
    }

    fn multi_read(&self, ops: &[QueryOp], ids: &[Id]) -> Result<Vec<MultiOpResult>, ErrorCode> {
        let mut results = Vec::with_capacity(ops.len());
        for op in ops {
            let (kind, response) = match op {
                QueryOp::GetData { path } => (GET_DATA, self.get_data(path, ids)),
                QueryOp::GetChildren { path } => (GET_CHILDREN, self.get_children(path, ids)),
                _ => return Err(ErrorCode::MarshallingError),
            };
            results.push(match response {
                Ok(response) => MultiOpResult::Done { kind, response },
                Err(code) => MultiOpResult::Failed { code: code.number() },
            });
        }
        Ok(results)
    }

    /// The node at `path`, if a client with the identities `ids` has any of the permissions
    /// `wanted` on it.
    fn readable(&self, path: &str, wanted: Permissions, ids: &[Id]) -> Result<NodeSlot, ErrorCode> {
        self.permitted(path, wanted, &Access::new(ids))
    }

    fn permitted(
        &self,
        path: &str,
        wanted: Permissions,
        access: &Access<'_>,
    ) -> Result<NodeSlot, ErrorCode> {
        let slot = self.nodes.find(path).ok_or(ErrorCode::NoNode)?;
        let before = access.checked_entries();
        let verdict = access.check(&self.settings, self.acls.get(self.nodes.get(slot).acl), wanted);
        self.checked_entries.update(|entries| entries + (access.checked_entries() - before));
        verdict.map(|()| slot)
    }
}
