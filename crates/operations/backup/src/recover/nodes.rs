//! Recovers ZooKeeper subtrees and their missing ancestors, in three phases: the nodes, the
//! sequence counters, the ACLs.
//!
//! An archived ACL may forbid the creation of the node's children. An authenticated client
//! therefore creates such a node with a temporary ACL: the archived entries, all permissions for
//! its own identities, and a marker that grants nothing. By the marker, a repeated run finds the
//! ACLs that an interrupted one has left. A client without credentials skips the node and its
//! subtree, because the archived ACL would also reject a repeated run with credentials.
//!
//! A sequential name does not identify a node: under a recreated parent, the numbers start again.
//! If the ensemble's node of such a name is not the archived one by its creation, the command
//! writes neither its data nor its descendants, even with `--overwrite`. Equal data proves nothing,
//! because the jobs of a queue can be equal.
//!
//! The marker is the entry `ip:0.0.0.0/32`. A counter is raised with the child `quorate-copy`, and
//! only if an archived child, even an ephemeral one, has a name that ends in ten digits. A counter
//! that is over a million behind stays unchanged.

mod archived;
mod execute;
mod plan;

pub(super) use archived::is_reserved;

use super::Recovery;
use super::error::{RecoverError, Result};
use super::report::Report;
use super::selection::Selection;
use archive::Product;
use archived::{ArchivedTree, ancestors};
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
    archived: ArchivedTree<'a>,
    /// Parents precede their children.
    writes: Vec<PlannedWrite>,
    /// The nodes whose sequence counter will lag after the writes.
    lagging_counters: Vec<String>,
    /// The nodes that have a temporary ACL, or will get one.
    temporary_acls: BTreeSet<String>,
    /// The nodes whose children or counter could not be written. They keep a temporary ACL for the
    /// next run.
    unfinished: BTreeSet<String>,
    /// The sequential names that may belong to other nodes in the ensemble.
    taken_names: BTreeSet<String>,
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

impl<'a> NodeRecovery<'a> {
    pub(super) fn new(
        client: &'a mut BatchClient,
        tree: Tree,
        selection: &'a Selection,
    ) -> NodeRecovery<'a> {
        NodeRecovery {
            archived: ArchivedTree::new(tree, selection, client.has_credentials()),
            client,
            writes: Vec::new(),
            lagging_counters: Vec::new(),
            temporary_acls: BTreeSet::new(),
            unfinished: BTreeSet::new(),
            taken_names: BTreeSet::new(),
        }
    }

    /// Whether the node or an ancestor has one of the `taken_names`.
    fn is_name_taken(&self, path: &str) -> bool {
        self.taken_names.contains(path)
            || ancestors(path).any(|ancestor| self.taken_names.contains(ancestor))
    }

    fn read_nodes<'p>(
        &mut self,
        paths: impl IntoIterator<Item = &'p String>,
    ) -> Result<Vec<Reply<CurrentNode>>> {
        let replies = self
            .client
            .read_all(paths.into_iter().map(|path| QueryOp::GetData { path: path.clone() }));
        let parse = |reply: ServerReply| match reply? {
            ReplyBody::Response(OpResponse::Data { data, stat }) => Ok(CurrentNode { data, stat }),
            _ => Err(TreeRequestError::Code(ErrorCode::MarshallingError.number())),
        };
        Ok(replies.map_err(RecoverError::Read)?.into_iter().map(parse).collect())
    }

    fn read_acls(&mut self, paths: &[String]) -> Result<Vec<Reply<Vec<Acl>>>> {
        let replies =
            self.client.read_all(paths.iter().map(|path| QueryOp::GetAcl { path: path.clone() }));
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

    fn is_archived(&self, name: &[u8], _: bool) -> Result<bool> {
        Ok(self.archived.contains(&String::from_utf8_lossy(name)))
    }

    fn plan(&mut self, overwrite: bool) -> Result<Report> {
        self.client.sync().map_err(RecoverError::Read)?;
        self.compare(overwrite)
    }

    fn execute(&mut self, done: &mut Report) -> Result<()> {
        self.write_nodes(done)?;
        // In the opposite order, a container would be used but empty, and the leader would delete
        // it.
        self.raise_counters(done)?;
        self.restore_acls(done)
    }
}
