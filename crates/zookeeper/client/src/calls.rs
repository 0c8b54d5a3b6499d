//! Requests to a server, each with its matching response type.

use super::connection::{ClientError, Connection};
use super::walk::{Node, Order, Walk};
use bytes::Bytes;
use znodes::{Acl, ClientInfo, ErrorCode, OpResponse, QueryOp, Reconfig, Stat, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestBody};
use zookeeper_wire::opcode;

impl Connection {
    /// Returns `None` if the node does not exist.
    pub(super) async fn exists(
        &mut self,
        path: &str,
        watch: bool,
    ) -> Result<Option<Stat>, ClientError> {
        match self.read(QueryOp::Exists { path: path.to_owned() }, watch).await {
            Err(ClientError::Rejected(code)) if code == ErrorCode::NoNode.number() => Ok(None),
            reply => stat(reply?).map(Some),
        }
    }

    pub(super) async fn data(
        &mut self,
        path: &str,
        watch: bool,
    ) -> Result<(Option<Bytes>, Stat), ClientError> {
        match self.read(QueryOp::GetData { path: path.to_owned() }, watch).await? {
            ReplyBody::Response(OpResponse::Data { data, stat }) => Ok((data, stat)),
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns the children sorted by name.
    pub(super) async fn children(
        &mut self,
        path: &str,
        watch: bool,
    ) -> Result<(Vec<String>, Stat), ClientError> {
        match self.read(QueryOp::GetChildren { path: path.to_owned() }, watch).await? {
            ReplyBody::Response(OpResponse::Children { mut children, stat }) => {
                children.sort();
                Ok((children, stat))
            }
            _ => Err(unexpected_reply()),
        }
    }

    /// Returns the nodes of the subtree, parents first. Fails if one cannot be read.
    pub(super) async fn tree(&mut self, root: &str) -> Result<Vec<(String, Stat)>, ClientError> {
        let mut nodes = Vec::new();
        self.walk(root, |node| node.stat.map(|stat| nodes.push((node.path.to_owned(), stat))))
            .await?;
        Ok(nodes)
    }

    /// Visits the nodes of the subtree, parents first, until `visit` returns an error code.
    pub(super) async fn walk(
        &mut self,
        root: &str,
        mut visit: impl FnMut(Node<'_>) -> Result<(), i32>,
    ) -> Result<(), ClientError> {
        let mut walk = Walk::new(&[root], Order::ParentsFirst);
        while let Some(mut calls) = walk.requests() {
            walk.on_replies(self.pipeline(&mut calls).await?);
            while let Some(node) = walk.pop() {
                visit(node).map_err(ClientError::Rejected)?;
            }
        }
        Ok(())
    }

    pub(super) async fn acl(&mut self, path: &str) -> Result<(Vec<Acl>, Stat), ClientError> {
        match self.read(QueryOp::GetAcl { path: path.to_owned() }, false).await? {
            ReplyBody::Response(OpResponse::Acl { acl, stat }) => Ok((acl, stat)),
            _ => Err(unexpected_reply()),
        }
    }

    /// Sets a node's data or ACL.
    pub(super) async fn set(&mut self, op: WriteOp) -> Result<Stat, ClientError> {
        stat(self.write(op).await?)
    }

    /// Returns the path of the created node.
    pub(super) async fn create(&mut self, op: WriteOp) -> Result<String, ClientError> {
        match self.write(op).await? {
            ReplyBody::Response(OpResponse::Created { path, .. }) => Ok(path),
            _ => Err(unexpected_reply()),
        }
    }

    pub(super) async fn delete(&mut self, path: &str, version: i32) -> Result<(), ClientError> {
        self.write(WriteOp::Delete { path: path.to_owned(), version }).await.map(|_| ())
    }

    pub(super) async fn who_am_i(&mut self) -> Result<Vec<ClientInfo>, ClientError> {
        match self.read(QueryOp::WhoAmI, false).await? {
            ReplyBody::Response(OpResponse::WhoAmI(identities)) => Ok(identities),
            _ => Err(unexpected_reply()),
        }
    }

    /// Adds an identity to the connection, like `addauth`.
    pub async fn authenticate(
        &mut self,
        scheme: &str,
        credentials: Option<Bytes>,
    ) -> Result<(), ClientError> {
        let request = RequestBody::Auth { scheme: scheme.to_owned(), auth: credentials };
        self.request(opcode::AUTH, request).await.map(|_| ())
    }

    /// Returns the new configuration.
    pub(super) async fn reconfigure(
        &mut self,
        change: Reconfig,
    ) -> Result<(Bytes, Stat), ClientError> {
        match self.request(opcode::RECONFIG, RequestBody::Reconfig(change)).await? {
            ReplyBody::Response(OpResponse::Data { data, stat }) => {
                Ok((data.unwrap_or_default(), stat))
            }
            _ => Err(unexpected_reply()),
        }
    }
}

fn stat(reply: ReplyBody) -> Result<Stat, ClientError> {
    match reply {
        ReplyBody::Response(OpResponse::Stat(stat)) => Ok(stat),
        _ => Err(unexpected_reply()),
    }
}

pub(super) const UNEXPECTED_REPLY: &str = "unexpected reply type from the server";

fn unexpected_reply() -> ClientError {
    ClientError::Connection(UNEXPECTED_REPLY.to_owned())
}
