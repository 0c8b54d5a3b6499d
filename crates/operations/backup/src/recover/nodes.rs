//! Recovers a ZooKeeper subtree and its missing ancestors, in three phases: the nodes, the sequence counters, the ACLs.
//!
//! An archived ACL may forbid the creation of the node's children. An authenticated client therefore creates such a node with a
//! temporary ACL: the archived entries, all permissions for its own identities, and a marker that grants nothing. By the marker,
//! a repeated run finds the ACLs that an interrupted one has left. A client without credentials skips the node and its subtree, because
//! the archived ACL would also reject a repeated run with credentials.

mod archived;
mod execute;
mod plan;

use super::Recovery;
use super::error::{RecoverError, Result};
use super::report::Report;
use archive::Product;
use archived::ArchivedTree;
use bytes::Bytes;
use std::collections::BTreeSet;
use znodes::{Acl, ErrorCode, OpResponse, QueryOp, Stat, Tree};
use zookeeper_client::{BatchClient, ServerReply, TreeRequestError};
use zookeeper_wire::client::ReplyBody;

/// Maximum increase of one sequence counter. Each step costs a create and a delete.
const COUNTER_LAG_MAX: u32 = 1_000_000;

type Reply<T> = std::result::Result<T, TreeRequestError>;

pub(super) struct NodeRecovery<'a> {
    client: &'a mut BatchClient,
    archived: ArchivedTree,
    /// Parents precede their children.
    writes: Vec<PlannedWrite>,
    /// The nodes whose sequence counter will lag after the writes.
    lagging_counters: Vec<String>,
    /// The nodes that have a temporary ACL, or will get one.
    temporary_acls: BTreeSet<String>,
    /// The nodes whose children or counter could not be written. They keep a temporary ACL for the next run.
    unfinished: BTreeSet<String>,
}

struct PlannedWrite {
    path: String,
    /// The state to overwrite, or `None` if the node is missing.
    seen: Option<Stat>,
}

/// A node of the running ensemble.
struct CurrentNode {
    data: Option<Bytes>,
    stat: Stat,
}

/// Validates the path of the subtree. A trailing slash is ignored.
pub(super) fn parse_root(text: &str) -> Result<String> {
    if !text.starts_with('/') || text.contains("//") {
        return Err(RecoverError::InvalidPath(text.to_owned()));
    }
    if archived::is_reserved(text) {
        return Err(RecoverError::ReservedPath);
    }
    Ok(format!("/{}", text.trim_matches('/')))
}

impl<'a> NodeRecovery<'a> {
    pub(super) fn new(client: &'a mut BatchClient, tree: Tree, root: String) -> NodeRecovery<'a> {
        NodeRecovery {
            archived: ArchivedTree::new(tree, root, client.has_credentials()),
            client,
            writes: Vec::new(),
            lagging_counters: Vec::new(),
            temporary_acls: BTreeSet::new(),
            unfinished: BTreeSet::new(),
        }
    }

    fn read_nodes<'p>(&mut self, paths: impl IntoIterator<Item = &'p String>) -> Result<Vec<Reply<CurrentNode>>> {
        let replies = self.client.read_all(paths.into_iter().map(|path| QueryOp::GetData { path: path.clone() }));
        let parse = |reply: ServerReply| match reply? {
            ReplyBody::Response(OpResponse::Data { data, stat }) => Ok(CurrentNode { data, stat }),
            _ => Err(TreeRequestError::Code(ErrorCode::MarshallingError.number())),
        };
        Ok(replies.map_err(RecoverError::Read)?.into_iter().map(parse).collect())
    }

    fn read_acls(&mut self, paths: &[String]) -> Result<Vec<Reply<Vec<Acl>>>> {
        let replies = self.client.read_all(paths.iter().map(|path| QueryOp::GetAcl { path: path.clone() }));
        let parse = |reply: ServerReply| match reply? {
            ReplyBody::Response(OpResponse::Acl { acl, .. }) => Ok(acl),
            _ => Err(TreeRequestError::Code(ErrorCode::MarshallingError.number())),
        };
        Ok(replies.map_err(RecoverError::Read)?.into_iter().map(parse).collect())
    }
}

impl Recovery for NodeRecovery<'_> {
    const PRODUCT: Product = Product::ZooKeeper;

    fn destination(&self) -> String {
        self.client.servers().to_owned()
    }

    fn plan(&mut self, overwrite: bool) -> Result<Report> {
        self.client.sync().map_err(RecoverError::Read)?;
        self.compare(overwrite)
    }

    fn execute(&mut self, done: &mut Report) -> Result<()> {
        self.write_nodes(done)?;
        // In the opposite order, a container would be used but empty, and the leader would delete it.
        self.raise_counters(done)?;
        self.restore_acls(done)
    }
}
