//! Compares source nodes with target nodes, many at a time, and updates the target to match.

use super::{Copier, PassMode};
use crate::access;
use crate::calls::UNEXPECTED_REPLY;
use crate::tree::{ServerReply, TreeClient, TreeRequestError};
use anyhow::{Result, anyhow};
use bytes::Bytes;
use std::collections::VecDeque;
use tokio::try_join;
use znodes::{Acl, CreateMode, EphemeralOwner, ErrorCode, OpResponse, QueryOp, Stat, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};
use zookeeper_wire::opcode;

/// Maximum node data read per batch, unless a single node exceeds it.
const BATCH_BYTES_MAX: i64 = 8 << 20;

pub(super) struct NodeToCompare {
    /// The path relative to the roots of both trees.
    pub(super) path: String,
    /// The parent was just created, so the node cannot exist on the target.
    pub(super) is_new: bool,
}

/// A node whose children have not been visited yet.
pub(super) struct PendingParent {
    pub(super) path: String,
    /// Number of children on the source.
    pub(super) children: i32,
    /// The node was just created (or would be, in a dry run), so it has no children on the target.
    pub(super) is_new: bool,
}

/// The result of a comparison.
#[derive(Default)]
pub(super) struct Comparison {
    pub(super) parents: Vec<PendingParent>,
    /// Target nodes that no longer exist on the source.
    pub(super) deleted: Vec<String>,
}

/// A source node and its counterpart on the target.
struct NodePair {
    path: String,
    source: Stat,
    target: Option<Stat>,
}

#[derive(PartialEq, Eq)]
struct NodeDataAndAcl {
    data: Option<Bytes>,
    acl: Vec<Acl>,
}

struct Write {
    path: String,
    op: WriteOp,
}

pub fn is_ephemeral(stat: &Stat) -> bool {
    matches!(EphemeralOwner::decode(stat.ephemeral_owner, true), EphemeralOwner::Session(_))
}

impl Copier {
    pub(super) async fn compare(&mut self, visits: Vec<NodeToCompare>) -> Result<Comparison> {
        let exists = |path| RequestWithHeader::read(0, QueryOp::Exists { path }, false);
        let mut on_source: Vec<RequestWithHeader> =
            visits.iter().map(|visit| exists(self.source.absolute_path(&visit.path))).collect();
        let existing = visits.iter().filter(|visit| !visit.is_new);
        let mut on_target: Vec<RequestWithHeader> =
            existing.map(|visit| exists(self.target.absolute_path(&visit.path))).collect();
        let (on_source, on_target) = try_join!(
            self.source.send_batch(&mut on_source),
            self.target.send_batch(&mut on_target)
        )?;
        let mut on_target = on_target.into_iter();
        let mut compared = Comparison::default();
        let mut pairs = VecDeque::new();
        for (NodeToCompare { path, is_new }, on_source) in visits.into_iter().zip(on_source) {
            let on_target = if is_new { None } else { on_target.next() };
            match stats(on_source, on_target) {
                Err(error) => self.progress.record_failure(&path, &format!("{error:#}")),
                Ok((Some(source), target)) if !is_ephemeral(&source) => {
                    pairs.push_back(NodePair { path, source, target })
                }
                Ok((source, target)) => {
                    self.progress.ephemeral += u64::from(source.is_some());
                    // If the source node is ephemeral, the target may have an unrelated node at
                    // that path. Keep it.
                    if source.is_none() && target.is_some_and(|stat| !is_ephemeral(&stat)) {
                        compared.deleted.push(path);
                    }
                }
            }
        }
        self.progress.compared += pairs.len() as u64;
        while !pairs.is_empty() {
            let mut bytes = 0;
            let mut batch = Vec::new();
            while let Some(pair) = pairs.front()
                && (batch.is_empty() || bytes + size(pair) <= BATCH_BYTES_MAX)
            {
                bytes += size(pair);
                batch.extend(pairs.pop_front());
            }
            compared.parents.extend(self.compare_contents(batch).await?);
        }
        Ok(compared)
    }

    async fn compare_contents(&mut self, pairs: Vec<NodePair>) -> Result<Vec<PendingParent>> {
        let mut on_source: Vec<RequestWithHeader> =
            pairs.iter().flat_map(|pair| read(&self.source, &pair.path)).collect();
        let existing = pairs.iter().filter(|pair| pair.target.is_some());
        let mut on_target: Vec<RequestWithHeader> =
            existing.flat_map(|pair| read(&self.target, &pair.path)).collect();
        let (on_source, on_target) = try_join!(
            self.source.send_batch(&mut on_source),
            self.target.send_batch(&mut on_target)
        )?;
        let mut on_source = on_source.into_iter();
        let mut on_target = on_target.into_iter();
        let mut parents = Vec::new();
        let mut writes = Vec::new();
        let mut lagging = Vec::new();
        for NodePair { path, source, target } in pairs {
            let desired = contents(on_source.next(), on_source.next());
            let current = target.map(|stat| (stat, contents(on_target.next(), on_target.next())));
            let desired = match desired {
                Ok(desired) => desired,
                Err(error) => {
                    // The node may have been deleted concurrently.
                    if !error.is(ErrorCode::NoNode) {
                        self.progress.record_failure(&path, &read_error("source", &error));
                    }
                    continue;
                }
            };
            if access::hides_hashes(&desired.acl) {
                self.progress.record_failure(
                    &path,
                    "password hashes in the ACL are hidden; use --auth with an identity that has \
                     ADMIN permission",
                );
                continue;
            }
            match &current {
                None => writes.push(self.creation(&path, &source, desired)),
                Some((stat, Ok(current))) => {
                    if self.mode != PassMode::Check {
                        self.progress.record_node_type(
                            &path,
                            source.ephemeral_owner == stat.ephemeral_owner,
                        );
                        lagging.extend(self.lagging_counter(&path, &source, stat));
                    }
                    writes.extend(self.changes(&path, stat, desired, current));
                }
                Some((_, Err(error))) if error.is(ErrorCode::NoNode) => {
                    _ = self.retry_paths.insert(path.clone())
                }
                Some((_, Err(error))) => {
                    self.progress.record_failure(&path, &read_error("target", error));
                }
            }
            let is_new = current.is_none();
            let children = current.map_or(0, |(stat, _)| stat.num_children);
            // A subtree that is missing on the target cannot conflict.
            if (source.num_children > 0 || children > 0)
                && !(is_new && self.mode == PassMode::Check)
            {
                parents.push(PendingParent { path, children: source.num_children, is_new });
            }
        }
        let missing = self.write(writes).await?;
        parents.retain(|parent| !missing.contains(&parent.path));
        self.raise_counters(lagging).await?;
        Ok(parents)
    }

    fn creation(&self, path: &str, source: &Stat, desired: NodeDataAndAcl) -> Write {
        let (mode, op) = match EphemeralOwner::decode(source.ephemeral_owner, true) {
            EphemeralOwner::Container => (CreateMode::Container, opcode::CREATE_CONTAINER),
            EphemeralOwner::Ttl(ttl) if !self.lacks_ttl => {
                (CreateMode::Ttl { ttl, sequential: false }, opcode::CREATE_TTL)
            }
            _ => (CreateMode::Persistent { sequential: false }, opcode::CREATE),
        };
        let op = WriteOp::Create {
            path: self.target.absolute_path(path),
            data: desired.data,
            acl: desired.acl,
            mode,
            op,
        };
        Write { path: path.to_owned(), op }
    }

    fn changes(
        &self,
        path: &str,
        target: &Stat,
        desired: NodeDataAndAcl,
        current: &NodeDataAndAcl,
    ) -> Vec<Write> {
        // The root always exists. If it was never modified, treat it as absent.
        if self.mode == PassMode::Check && target.mzxid == 0 && target.aversion == 0 {
            return Vec::new();
        }
        let mut writes = Vec::new();
        let target_path = self.target.absolute_path(path);
        if desired.data != current.data {
            let op =
                WriteOp::SetData { path: target_path.clone(), data: desired.data, version: -1 };
            writes.push(Write { path: path.to_owned(), op });
        }
        if desired.acl != current.acl {
            writes.push(Write {
                path: path.to_owned(),
                op: WriteOp::SetAcl { path: target_path, acl: desired.acl, version: -1 },
            });
        }
        writes
    }

    /// Performs or reports the writes, depending on the mode. Returns the nodes that could not be
    /// created.
    async fn write(&mut self, mut writes: Vec<Write>) -> Result<Vec<String>> {
        let mut missing = Vec::new();
        match self.mode {
            PassMode::Check => {
                writes
                    .iter()
                    .filter(|write| !is_creation(write))
                    .for_each(|write| self.progress.record_conflict(&write.path));
                return Ok(missing);
            }
            PassMode::DryRun => {
                for write in &writes {
                    self.progress.record_dry_run(&write.op)?;
                }
                return Ok(missing);
            }
            PassMode::Copy => {}
        }
        // ZooKeeper delivers a watch event before a read can return the change.
        self.collect_events();
        while !writes.is_empty() {
            let mut calls: Vec<RequestWithHeader> =
                writes.iter().map(|write| RequestWithHeader::write(0, write.op.clone())).collect();
            let reply = self.target.send_batch(&mut calls).await?;
            let mut as_persistent = Vec::new();
            for (mut write, reply) in writes.into_iter().zip(reply) {
                let Err(error) = reply else {
                    self.progress.record_write(&write.op, !self.changed.contains(&write.path));
                    continue;
                };
                if error.is(ErrorCode::NodeExists) {
                    // Written by us before a connection was lost, or by another client. Compare it
                    // again.
                    self.retry_later(write);
                    continue;
                }
                if is_creation(&write) {
                    missing.push(write.path.clone());
                }
                if error.is(ErrorCode::NoNode) {
                    self.retry_later(write);
                } else if error.is(ErrorCode::Unimplemented) && is_container_or_ttl(&write.op) {
                    // TTL nodes need extendedTypesEnabled on the target, and containers need
                    // ZooKeeper 3.5.
                    self.lacks_ttl |=
                        matches!(write.op, WriteOp::Create { mode: CreateMode::Ttl { .. }, .. });
                    make_persistent(&mut write.op);
                    missing.pop();
                    as_persistent.push(write);
                } else {
                    self.progress.record_failure(&write.path, &write_error(&write.op, &error));
                }
            }
            writes = as_persistent;
        }
        Ok(missing)
    }

    /// Schedules a node and its parent for another comparison.
    fn retry_later(&mut self, write: Write) {
        self.progress.stale += u64::from(!self.changed.contains(&write.path));
        self.progress.written += 1;
        if let Some((parent, _)) = write.path.rsplit_once('/') {
            self.retry_paths.insert(parent.to_owned());
        }
        self.retry_paths.insert(write.path);
    }
}

/// Returns the stats on the source and on the target.
fn stats(
    on_source: ServerReply,
    on_target: Option<ServerReply>,
) -> Result<(Option<Stat>, Option<Stat>)> {
    let source = stat(on_source, "source")?;
    let target = match on_target {
        Some(reply) => stat(reply, "target")?,
        None => None,
    };
    Ok((source, target))
}

/// Returns `None` if the node does not exist.
fn stat(reply: ServerReply, side: &str) -> Result<Option<Stat>> {
    match reply {
        Ok(ReplyBody::Response(OpResponse::Stat(stat))) => Ok(Some(stat)),
        Ok(_) => Err(anyhow!("unexpected reply type from the {side}")),
        Err(error) if error.is(ErrorCode::NoNode) => Ok(None),
        Err(error) => Err(anyhow!(read_error(side, &error))),
    }
}

fn read_error(side: &str, error: &TreeRequestError) -> String {
    format!("cannot read from the {side}: {}", error.message())
}

fn size(pair: &NodePair) -> i64 {
    i64::from(pair.source.data_length)
        + pair.target.map_or(0, |target| i64::from(target.data_length))
}

fn read(tree: &TreeClient, path: &str) -> [RequestWithHeader; 2] {
    let path = tree.absolute_path(path);
    [QueryOp::GetData { path: path.clone() }, QueryOp::GetAcl { path }]
        .map(|op| RequestWithHeader::read(0, op, false))
}

fn contents(
    data: Option<ServerReply>,
    acl: Option<ServerReply>,
) -> Result<NodeDataAndAcl, TreeRequestError> {
    let unexpected_reply = || TreeRequestError::ConnectionLost(UNEXPECTED_REPLY.to_owned());
    match (data.ok_or_else(unexpected_reply)??, acl.ok_or_else(unexpected_reply)??) {
        (
            ReplyBody::Response(OpResponse::Data { data, .. }),
            ReplyBody::Response(OpResponse::Acl { acl, .. }),
        ) => Ok(NodeDataAndAcl { data, acl }),
        _ => Err(unexpected_reply()),
    }
}

fn is_creation(write: &Write) -> bool {
    matches!(write.op, WriteOp::Create { .. })
}

fn is_container_or_ttl(op: &WriteOp) -> bool {
    matches!(op, WriteOp::Create { mode: CreateMode::Container | CreateMode::Ttl { .. }, .. })
}

fn make_persistent(op: &mut WriteOp) {
    if let WriteOp::Create { mode, op, .. } = op {
        *mode = CreateMode::Persistent { sequential: false };
        *op = opcode::CREATE;
    }
}

fn write_error(op: &WriteOp, error: &TreeRequestError) -> String {
    match (op, error) {
        (
            WriteOp::Create { data: Some(data), .. } | WriteOp::SetData { data: Some(data), .. },
            TreeRequestError::ConnectionLost(write_error),
        ) => {
            format!(
                "the target did not accept {} bytes of data ({write_error}); try raising its \
                 jute.maxbuffer",
                data.len()
            )
        }
        (_, error) if error.is(ErrorCode::InvalidAcl) => {
            "the target does not support a scheme in the ACL; configure the same authProvider on \
             its servers"
                .to_owned()
        }
        (_, error) => format!("cannot write to the target: {}", error.message()),
    }
}
