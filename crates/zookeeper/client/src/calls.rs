//! Requests to a server, each with its matching response type.

use super::connection::{ClientError, Connection};
use bytes::Bytes;
use znodes::{Acl, ClientInfo, ErrorCode, OpResponse, QueryOp, Reconfig, Stat, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestBody};
use zookeeper_wire::opcode;

impl Connection {
    /// Returns `None` if the node does not exist.
    pub(super) async fn exists(&mut self, path: &str, watch: bool) -> Result<Option<Stat>, ClientError> {
        match self.read(QueryOp::Exists { path: path.to_owned() }, watch).await {
            Err(ClientError::Refused(code)) if code == ErrorCode::NoNode.number() => Ok(None),
            reply => stat(reply?).map(Some),
        }
    }

    pub(super) async fn data(&mut self, path: &str, watch: bool) -> Result<(Option<Bytes>, Stat), ClientError> {
        match self.read(QueryOp::GetData { path: path.to_owned() }, watch).await? {
            ReplyBody::Answer(OpResponse::Data { data, stat }) => Ok((data, stat)),
            _ => Err(strange()),
        }
    }

    /// Returns the children sorted by name.
    pub(super) async fn children(&mut self, path: &str, watch: bool) -> Result<(Vec<String>, Stat), ClientError> {
        match self.read(QueryOp::GetChildren { path: path.to_owned() }, watch).await? {
            ReplyBody::Answer(OpResponse::Children { mut children, stat }) => {
                children.sort();
                Ok((children, stat))
            }
            _ => Err(strange()),
        }
    }

    /// Returns the paths of the subtree in pre-order.
    pub(super) async fn tree(&mut self, path: &str) -> Result<Vec<String>, ClientError> {
        let mut paths = Vec::new();
        let mut unseen = vec![path.to_owned()];
        while let Some(path) = unseen.pop() {
            let (children, _) = self.children(&path, false).await?;
            let prefix = if path == "/" { "" } else { &path };
            unseen.extend(children.iter().rev().map(|name| format!("{prefix}/{name}")));
            paths.push(path);
        }
        Ok(paths)
    }

    pub(super) async fn acl(&mut self, path: &str) -> Result<(Vec<Acl>, Stat), ClientError> {
        match self.read(QueryOp::GetAcl { path: path.to_owned() }, false).await? {
            ReplyBody::Answer(OpResponse::Acl { acl, stat }) => Ok((acl, stat)),
            _ => Err(strange()),
        }
    }

    /// Sets a node's data or ACL.
    pub(super) async fn set(&mut self, op: WriteOp) -> Result<Stat, ClientError> {
        stat(self.write(op).await?)
    }

    /// Returns the path of the created node.
    pub(super) async fn create(&mut self, op: WriteOp) -> Result<String, ClientError> {
        match self.write(op).await? {
            ReplyBody::Answer(OpResponse::Created { path, .. }) => Ok(path),
            _ => Err(strange()),
        }
    }

    pub(super) async fn delete(&mut self, path: &str, version: i32) -> Result<(), ClientError> {
        self.write(WriteOp::Delete { path: path.to_owned(), version }).await.map(|_| ())
    }

    pub(super) async fn who_am_i(&mut self) -> Result<Vec<ClientInfo>, ClientError> {
        match self.read(QueryOp::WhoAmI, false).await? {
            ReplyBody::Answer(OpResponse::Who(who)) => Ok(who),
            _ => Err(strange()),
        }
    }

    pub(super) async fn authenticate(&mut self, scheme: &str, credentials: Option<Bytes>) -> Result<(), ClientError> {
        let request = RequestBody::Auth { scheme: scheme.to_owned(), auth: credentials };
        self.request(opcode::AUTH, request).await.map(|_| ())
    }

    /// Returns the new configuration.
    pub(super) async fn reconfigure(&mut self, change: Reconfig) -> Result<(Bytes, Stat), ClientError> {
        match self.request(opcode::RECONFIG, RequestBody::Reconfig(change)).await? {
            ReplyBody::Answer(OpResponse::Data { data, stat }) => Ok((data.unwrap_or_default(), stat)),
            _ => Err(strange()),
        }
    }
}

fn stat(reply: ReplyBody) -> Result<Stat, ClientError> {
    match reply {
        ReplyBody::Answer(OpResponse::Stat(stat)) => Ok(stat),
        _ => Err(strange()),
    }
}

pub(super) const STRANGE: &str = "unexpected reply type from the server";

fn strange() -> ClientError {
    ClientError::Connection(STRANGE.to_owned())
}
