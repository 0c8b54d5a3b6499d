//! Compares source nodes with target nodes, many at a time, and updates the target to match.

use super::{CheckRehearseOrCopy, Copier};
use crate::access;
use crate::calls::STRANGE;
use crate::tree::{ServerReply, TreeClient, TreeRequestError};
use bytes::Bytes;
use std::collections::VecDeque;
use tokio::try_join;
use znodes::{Acl, CreateMode, EphemeralOwner, ErrorCode, OpResponse, QueryOp, Stat, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};
use zookeeper_wire::opcode;

/// Maximum node data read per batch, unless a single node exceeds it.
const BYTES_MAX: i64 = 8 << 20;

pub(super) struct NodeToCompare {
    /// The path relative to the roots of both trees.
    pub(super) path: String,
    /// The parent was just created, so the node cannot exist on the target.
    pub(super) fresh: bool,
}

/// A node whose children have not been visited yet.
pub(super) struct PendingParent {
    pub(super) path: String,
    /// Number of children on the source.
    pub(super) children: i32,
    /// The node was just created (or would be, in a dry run), so it has no children on the target.
    pub(super) fresh: bool,
}

/// The result of a comparison.
#[derive(Default)]
pub(super) struct NodesToVisitOrDelete {
    pub(super) parents: Vec<PendingParent>,
    /// Target nodes that no longer exist on the source.
    pub(super) gone: Vec<String>,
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

pub(super) fn is_ephemeral(stat: &Stat) -> bool {
    matches!(EphemeralOwner::of(stat.ephemeral_owner, true), EphemeralOwner::Session(_))
}

impl Copier {
    pub(super) async fn compare(&mut self, visits: Vec<NodeToCompare>) -> Result<NodesToVisitOrDelete, String> {
        let exists = |path| RequestWithHeader::read(0, QueryOp::Exists { path }, false);
        let mut here: Vec<RequestWithHeader> = visits.iter().map(|visit| exists(self.source.at(&visit.path))).collect();
        let old = visits.iter().filter(|visit| !visit.fresh);
        let mut there: Vec<RequestWithHeader> = old.map(|visit| exists(self.target.at(&visit.path))).collect();
        let (here, there) = try_join!(self.source.ask(&mut here), self.target.ask(&mut there))?;
        let mut there = there.into_iter();
        let mut compared = NodesToVisitOrDelete::default();
        let mut pairs = VecDeque::new();
        for (NodeToCompare { path, fresh }, here) in visits.into_iter().zip(here) {
            let there = if fresh { None } else { there.next() };
            let stats =
                stat(here, "source").and_then(|source| Ok((source, there.map_or(Ok(None), |said| stat(said, "target"))?)));
            match stats {
                Err(why) => self.tally.fail(&path, &why),
                Ok((Some(source), target)) if !is_ephemeral(&source) => pairs.push_back(NodePair { path, source, target }),
                Ok((source, target)) => {
                    self.tally.ephemeral += u64::from(source.is_some());
                    // If the source node is ephemeral, the target may have an unrelated node at that path. Keep it.
                    compared.gone.extend(target.filter(|stat| source.is_none() && !is_ephemeral(stat)).map(|_| path));
                }
            }
        }
        self.tally.compared += pairs.len() as u64;
        while !pairs.is_empty() {
            let mut bytes = 0;
            let mut portion = Vec::new();
            while let Some(pair) = pairs.front()
                && (portion.is_empty() || bytes + size(pair) <= BYTES_MAX)
            {
                bytes += size(pair);
                portion.extend(pairs.pop_front());
            }
            compared.parents.extend(self.compare_contents(portion).await?);
        }
        Ok(compared)
    }

    async fn compare_contents(&mut self, pairs: Vec<NodePair>) -> Result<Vec<PendingParent>, String> {
        let mut here: Vec<RequestWithHeader> = pairs.iter().flat_map(|pair| read(&self.source, &pair.path)).collect();
        let old = pairs.iter().filter(|pair| pair.target.is_some());
        let mut there: Vec<RequestWithHeader> = old.flat_map(|pair| read(&self.target, &pair.path)).collect();
        let (here, there) = try_join!(self.source.ask(&mut here), self.target.ask(&mut there))?;
        let (mut here, mut there) = (here.into_iter(), there.into_iter());
        let mut parents = Vec::new();
        let mut writes = Vec::new();
        let mut behind = Vec::new();
        for NodePair { path, source, target } in pairs {
            let wanted = contents(here.next(), here.next());
            let found = target.map(|stat| (stat, contents(there.next(), there.next())));
            let wanted = match wanted {
                Ok(wanted) => wanted,
                Err(refusal) => {
                    // The node may have been deleted concurrently.
                    if !refusal.is(ErrorCode::NoNode) {
                        self.tally.fail(&path, &unreadable("source", &refusal));
                    }
                    continue;
                }
            };
            if access::hides_hashes(&wanted.acl) {
                self.tally.fail(&path, "password hashes in the ACL are hidden; use --auth with an identity that has ADMIN permission");
                continue;
            }
            match &found {
                None => writes.push(self.creation(&path, &source, wanted)),
                Some((stat, Ok(found))) => {
                    if self.purpose != CheckRehearseOrCopy::Check {
                        self.tally.kind(&path, source.ephemeral_owner == stat.ephemeral_owner);
                        behind.extend(self.behind(&path, &source, stat));
                    }
                    writes.extend(self.changes(&path, stat, wanted, found));
                }
                Some((_, Err(refusal))) if refusal.is(ErrorCode::NoNode) => _ = self.again.insert(path.clone()),
                Some((_, Err(refusal))) => {
                    self.tally.fail(&path, &unreadable("target", refusal));
                }
            }
            let fresh = found.is_none();
            let children = found.map_or(0, |(stat, _)| stat.num_children);
            // A subtree that is missing on the target cannot conflict.
            if (source.num_children > 0 || children > 0) && !(fresh && self.purpose == CheckRehearseOrCopy::Check) {
                parents.push(PendingParent { path, children: source.num_children, fresh });
            }
        }
        let missing = self.write(writes).await?;
        parents.retain(|parent| !missing.contains(&parent.path));
        self.raise(behind).await?;
        Ok(parents)
    }

    fn creation(&self, path: &str, source: &Stat, wanted: NodeDataAndAcl) -> Write {
        let (mode, op) = match EphemeralOwner::of(source.ephemeral_owner, true) {
            EphemeralOwner::Container => (CreateMode::Container, opcode::CREATE_CONTAINER),
            EphemeralOwner::Ttl(ttl) if !self.lacks_ttl => (CreateMode::Ttl { ttl, sequential: false }, opcode::CREATE_TTL),
            _ => (CreateMode::Persistent { sequential: false }, opcode::CREATE),
        };
        let op = WriteOp::Create { path: self.target.at(path), data: wanted.data, acl: wanted.acl, mode, op };
        Write { path: path.to_owned(), op }
    }

    fn changes(&self, path: &str, target: &Stat, wanted: NodeDataAndAcl, found: &NodeDataAndAcl) -> Vec<Write> {
        // The root always exists. If it was never modified, treat it as absent.
        if self.purpose == CheckRehearseOrCopy::Check && target.mzxid == 0 && target.aversion == 0 {
            return Vec::new();
        }
        let mut writes = Vec::new();
        let whole = self.target.at(path);
        if wanted.data != found.data {
            let op = WriteOp::SetData { path: whole.clone(), data: wanted.data, version: -1 };
            writes.push(Write { path: path.to_owned(), op });
        }
        if wanted.acl != found.acl {
            writes.push(Write { path: path.to_owned(), op: WriteOp::SetAcl { path: whole, acl: wanted.acl, version: -1 } });
        }
        writes
    }

    /// Performs or reports the writes, depending on the mode. Returns the nodes that could not be created.
    async fn write(&mut self, mut writes: Vec<Write>) -> Result<Vec<String>, String> {
        let mut missing = Vec::new();
        match self.purpose {
            CheckRehearseOrCopy::Check => {
                writes.iter().filter(|write| !is_creation(write)).for_each(|write| self.tally.differ(&write.path));
                return Ok(missing);
            }
            CheckRehearseOrCopy::Rehearse => {
                for write in &writes {
                    self.tally.rehearse(&write.op)?;
                }
                return Ok(missing);
            }
            CheckRehearseOrCopy::Copy => {}
        }
        // ZooKeeper delivers a watch event before a read can return the change.
        self.listen();
        while !writes.is_empty() {
            let mut calls: Vec<RequestWithHeader> =
                writes.iter().map(|write| RequestWithHeader::write(0, write.op.clone())).collect();
            let said = self.target.ask(&mut calls).await?;
            let mut plain = Vec::new();
            for (mut write, said) in writes.into_iter().zip(said) {
                let Err(refusal) = said else {
                    self.tally.wrote(&write.op, !self.changed.contains(&write.path));
                    continue;
                };
                if refusal.is(ErrorCode::NodeExists) {
                    // Written by us before a connection was lost, or by another client. Compare it again.
                    self.put_off(write);
                    continue;
                }
                if is_creation(&write) {
                    missing.push(write.path.clone());
                }
                if refusal.is(ErrorCode::NoNode) {
                    self.put_off(write);
                } else if refusal.is(ErrorCode::Unimplemented) && is_special(&write.op) {
                    // TTL nodes need extendedTypesEnabled on the target, and containers need ZooKeeper 3.5.
                    self.lacks_ttl |= matches!(write.op, WriteOp::Create { mode: CreateMode::Ttl { .. }, .. });
                    make_plain(&mut write.op);
                    missing.pop();
                    plain.push(write);
                } else {
                    self.tally.fail(&write.path, &why(&write.op, &refusal));
                }
            }
            writes = plain;
        }
        Ok(missing)
    }

    /// Schedules a node and its parent for another comparison.
    fn put_off(&mut self, write: Write) {
        self.tally.stale += u64::from(!self.changed.contains(&write.path));
        self.tally.written += 1;
        if let Some((parent, _)) = write.path.rsplit_once('/') {
            self.again.insert(parent.to_owned());
        }
        self.again.insert(write.path);
    }
}

/// Returns `None` if the node does not exist.
fn stat(said: ServerReply, side: &str) -> Result<Option<Stat>, String> {
    match said {
        Ok(ReplyBody::Answer(OpResponse::Stat(stat))) => Ok(Some(stat)),
        Ok(_) => Err(format!("unexpected reply type from the {side}")),
        Err(refusal) if refusal.is(ErrorCode::NoNode) => Ok(None),
        Err(refusal) => Err(unreadable(side, &refusal)),
    }
}

fn unreadable(side: &str, refusal: &TreeRequestError) -> String {
    format!("cannot read from the {side}: {}", refusal.sentence())
}

fn size(pair: &NodePair) -> i64 {
    i64::from(pair.source.data_length) + pair.target.map_or(0, |target| i64::from(target.data_length))
}

fn read(tree: &TreeClient, path: &str) -> [RequestWithHeader; 2] {
    let path = tree.at(path);
    [QueryOp::GetData { path: path.clone() }, QueryOp::GetAcl { path }].map(|op| RequestWithHeader::read(0, op, false))
}

fn contents(data: Option<ServerReply>, acl: Option<ServerReply>) -> Result<NodeDataAndAcl, TreeRequestError> {
    let strange = || TreeRequestError::Lost(STRANGE.to_owned());
    match (data.ok_or_else(strange)??, acl.ok_or_else(strange)??) {
        (ReplyBody::Answer(OpResponse::Data { data, .. }), ReplyBody::Answer(OpResponse::Acl { acl, .. })) => {
            Ok(NodeDataAndAcl { data, acl })
        }
        _ => Err(strange()),
    }
}

fn is_creation(write: &Write) -> bool {
    matches!(write.op, WriteOp::Create { .. })
}

fn is_special(op: &WriteOp) -> bool {
    matches!(op, WriteOp::Create { mode: CreateMode::Container | CreateMode::Ttl { .. }, .. })
}

fn make_plain(op: &mut WriteOp) {
    if let WriteOp::Create { mode, op, .. } = op {
        (*mode, *op) = (CreateMode::Persistent { sequential: false }, opcode::CREATE);
    }
}

fn why(op: &WriteOp, refusal: &TreeRequestError) -> String {
    match (op, refusal) {
        (WriteOp::Create { data: Some(data), .. } | WriteOp::SetData { data: Some(data), .. }, TreeRequestError::Lost(why)) => {
            format!("the target did not accept {} bytes of data ({why}); try raising its jute.maxbuffer", data.len())
        }
        (_, refusal) if refusal.is(ErrorCode::InvalidAcl) => {
            "the target does not support a scheme in the ACL; configure the same authProvider on its servers".to_owned()
        }
        (_, refusal) => format!("cannot write to the target: {}", refusal.sentence()),
    }
}
