//! Applies transactions to the tree (Java: `DataTree.processTxn`).
//!
//! Applying must be idempotent: a fuzzy snapshot is taken while the tree changes, and all
//! transactions since its start are replayed on top of it. Versions are therefore assigned rather
//! than incremented, a parent's cversion and pzxid only increase, and existing or missing nodes are
//! tolerated.

use crate::digest;
use crate::nodes::{Node, NodeSlot};
use crate::owner::EphemeralOwner;
use crate::path;
use crate::quota::{self, QuotaValues};
use crate::{
    Acl, Change, ErrorCode, Event, Header, MultiOpResult, NodeEventKind, OpResponse, Response,
    Stat, Tree, Txn, TxnOpCode,
};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

/// A node that a transaction creates.
struct NewNode<'a> {
    path: &'a str,
    data: Option<Bytes>,
    acl: Vec<Acl>,
    owner: i64,
    parent_cversion: i32,
}

impl Tree {
    pub(crate) fn apply_txn(&mut self, txn: Txn, events: &mut Vec<Event>) -> Response {
        match txn.change {
            Change::Multi(changes) => self.apply_multi(&txn.header, changes, events),
            change => self.apply_change(&txn.header, txn.header.kind, change, events),
        }
    }

    fn apply_change(
        &mut self,
        header: &Header,
        kind: TxnOpCode,
        change: Change,
        events: &mut Vec<Event>,
    ) -> Response {
        match change {
            Change::CreateSession { timeout } => {
                self.sessions.insert(header.session, timeout);
                Ok(OpResponse::SessionCreated { timeout })
            }
            Change::CloseSession { paths } => {
                self.close_session(header, paths, events);
                Ok(OpResponse::SessionClosed)
            }
            Change::Create { path, data, acl, ephemeral, parent_cversion, ttl } => {
                let owner = EphemeralOwner::encode(kind, header.session, ephemeral, ttl);
                let node = NewNode { path: &path, data, acl, owner, parent_cversion };
                let stat = self.create(header, node, events)?;
                Ok(OpResponse::Created { path, stat })
            }
            Change::Delete { path } => {
                self.delete(header, &path, events).map(|()| OpResponse::Deleted)
            }
            // The reply to a reconfig contains the new membership.
            Change::SetData { path, data, version } if kind == TxnOpCode::RECONFIG => {
                let stat = self.set_data(header, &path, data.clone(), version, events)?;
                Ok(OpResponse::Data { data, stat })
            }
            Change::SetData { path, data, version } => {
                self.set_data(header, &path, data, version, events).map(OpResponse::Stat)
            }
            Change::SetAcl { path, acl, version } => {
                self.set_acl(&path, acl, version).map(OpResponse::Stat)
            }
            // The version was checked during prepare.
            Change::Check { .. } => Ok(OpResponse::Deleted),
            Change::Error { code } => {
                Err(ErrorCode::from_number(code).unwrap_or(ErrorCode::SystemError))
            }
            // Both the leader and the log decoder reject nested multis.
            Change::Multi(_) => Err(ErrorCode::MarshallingError),
        }
    }

    fn apply_multi(
        &mut self,
        header: &Header,
        changes: Vec<(TxnOpCode, Change)>,
        events: &mut Vec<Event>,
    ) -> Response {
        let code =
            |change: &Change| if let Change::Error { code } = change { Some(*code) } else { None };
        let failed = changes.iter().position(|(_, change)| code(change).is_some());
        if !self.is_response_awaited {
            for (kind, change) in changes.into_iter().filter(|_| failed.is_none()) {
                let _unused = self.apply_change(header, kind, change, events);
            }
            return Ok(OpResponse::Multi(Vec::new()));
        }

        if let Some(failed) = failed {
            // If any operation failed, none is applied, even though the log contains the earlier
            // ones.
            let outcome =
                |(index, (_, change)): (usize, &(TxnOpCode, Change))| MultiOpResult::Failed {
                    code: code(change).unwrap_or(if index < failed {
                        0
                    } else {
                        ErrorCode::RuntimeInconsistency.number()
                    }),
                };
            let results: Vec<MultiOpResult> = changes.iter().enumerate().map(outcome).collect();
            // SessionMoved is a connection error, not an operation error (Java:
            // `FinalRequestProcessor`).
            let moved = MultiOpResult::Failed { code: ErrorCode::SessionMoved.number() };
            return if results.contains(&moved) {
                Err(ErrorCode::SessionMoved)
            } else {
                Ok(OpResponse::Multi(results))
            };
        }

        let mut results = Vec::with_capacity(changes.len());
        for (kind, change) in changes {
            let outcome = self.apply_change(header, kind, change, events);
            results.push(match outcome {
                Ok(response) => MultiOpResult::Done { kind: result_kind(kind), response },
                // This happens only during replay, when no client is waiting for the response.
                Err(code) => MultiOpResult::Failed { code: code.number() },
            });
        }
        Ok(OpResponse::Multi(results))
    }

    fn create(
        &mut self,
        header: &Header,
        creation: NewNode<'_>,
        events: &mut Vec<Event>,
    ) -> Result<Stat, ErrorCode> {
        let NewNode { path, data, acl, owner, parent_cversion } = creation;
        let zxid = header.position.zxid() as i64;
        let parent = self.parent_of(path).ok_or(ErrorCode::NoNode)?;

        // During replay the child may have been deleted again, and the parent's Stat is then newer
        // than this transaction. (If the node still exists, Java updates the parent only for a
        // plain `create`.)
        self.update_stat(parent, |parent| {
            let cversion = if parent_cversion == -1 {
                parent.cversion.wrapping_add(1)
            } else {
                parent_cversion
            };
            if cversion > parent.cversion {
                parent.cversion = cversion;
                parent.pzxid = zxid;
            }
        });

        if let Some(slot) = self.nodes.find(path) {
            // Java writes the ACLs before the nodes, so a snapshot can have this node without its
            // ACL (ZOOKEEPER-4846). If the node has a newer ACL, the transaction that set it is
            // replayed next.
            self.replace_acl(slot, acl);
            return Err(ErrorCode::NodeExists);
        }

        let acl = self.acls.acquire(acl);
        let bytes: &[u8] = data.as_deref().unwrap_or(&[]);
        let stored_stat = digest::StoredStat::created(
            zxid,
            header.time,
            owner,
            digest::content(path, bytes, self.charset),
        );
        let path: Arc<str> = path.into();
        let slot = self.attach(Node::new(path.clone(), data.as_deref(), stored_stat, acl), parent);
        // Take the Stat first, because the quota update below may write to this same node. The
        // client must get the Stat as of creation (Java: `DataTree.createNode`).
        let stat = self.stat_of(slot);

        if let Some(quota_path) = quota::limits_target(&path) {
            self.quotas.insert(quota_path);
        }
        if let Some(quota_path) = quota::stats_target(&path) {
            self.recompute_quota_usage(quota_path);
        }
        self.update_quota_usage(&path, 1, bytes.len() as i64);

        let acl = self.acls.get(acl).clone();
        let parent_acl = self.acls.get(self.nodes.get(parent).acl).clone();
        events.push(Event::Node {
            path,
            kind: NodeEventKind::Created,
            data_length: stat.data_length,
            acl,
            parent_acl,
        });
        Ok(stat)
    }

    fn delete(
        &mut self,
        header: &Header,
        path: &str,
        events: &mut Vec<Event>,
    ) -> Result<(), ErrorCode> {
        if path::is_special(path) {
            // The leader also rejects this. On the server that sent the transaction, these paths
            // refer to different nodes.
            return Err(ErrorCode::BadArguments);
        }

        let zxid = header.position.zxid() as i64;
        let parent = self.parent_of(path).ok_or(ErrorCode::NoNode)?;
        // The parent's cversion counts only creations. Its pzxid may already come from a later
        // child, or from a sibling deleted in this transaction.
        if self.nodes.get(parent).stat.pzxid < zxid {
            self.update_stat(parent, |parent| parent.pzxid = zxid);
        }

        let slot = self.nodes.find(path).ok_or(ErrorCode::NoNode)?;
        let node = self.nodes.get(slot);
        let path = node.path.clone();
        let bytes = node.data_length() as i64;
        let acl = self.acls.get(node.acl).clone();
        let parent_acl = self.acls.get(self.nodes.get(parent).acl).clone();

        self.detach_subtree(slot);
        if let Some(quota_path) = quota::limits_target(&path) {
            self.quotas.remove(quota_path);
        }
        self.update_quota_usage(&path, -1, -bytes);

        events.push(Event::Node {
            path,
            kind: NodeEventKind::Deleted,
            data_length: 0,
            acl,
            parent_acl,
        });
        Ok(())
    }

    /// Removes a subtree. A deleted node has children only during replay. They, and the node
    /// itself, were created by later transactions, which will recreate them.
    fn detach_subtree(&mut self, top: NodeSlot) {
        let mut slot = top;
        loop {
            while let Some(child) = self.nodes.first_child(slot) {
                slot = child;
            }
            if slot == top {
                return self.detach(top);
            }
            let path = self.nodes.get(slot).path.clone();
            self.detach(slot);
            slot = self.parent_of(&path).expect("parent exists");
        }
    }

    fn set_data(
        &mut self,
        header: &Header,
        path: &str,
        data: Option<Bytes>,
        version: i32,
        events: &mut Vec<Event>,
    ) -> Result<Stat, ErrorCode> {
        let zxid = header.position.zxid() as i64;
        let slot = self.nodes.find(path).ok_or(ErrorCode::NoNode)?;
        let (path, growth) = self.put_data(slot, data.as_deref());
        let content = digest::content(&path, data.as_deref().unwrap_or(&[]), self.charset);
        self.update_stat(slot, |node| {
            node.mzxid = zxid;
            node.mtime = header.time;
            node.version = version;
            node.content = content;
        });

        let stat = self.stat_of(slot);
        if growth != 0 {
            self.update_quota_usage(&path, 0, growth);
        }

        let acl = self.acls.get(self.nodes.get(slot).acl).clone();
        let parent_acl = self.acls.empty().clone();
        events.push(Event::Node {
            path,
            kind: NodeEventKind::DataChanged,
            data_length: stat.data_length,
            acl,
            parent_acl,
        });
        Ok(stat)
    }

    /// Replaces a node's data. Returns its path and the change in size.
    pub(crate) fn put_data(&mut self, slot: NodeSlot, data: Option<&[u8]>) -> (Arc<str>, i64) {
        let node = self.nodes.get_mut(slot);
        let before = node.data_length();
        // Copy the data: see `Node::new`.
        node.data = data.map(Bytes::copy_from_slice);
        let after = node.data_length();
        self.data_size = self.data_size - before as u64 + after as u64;
        let path = node.path.clone();
        let growth = after as i64 - before as i64;
        self.nodes.count_growth(slot, growth);
        (path, growth)
    }

    fn set_acl(&mut self, path: &str, acl: Vec<Acl>, version: i32) -> Result<Stat, ErrorCode> {
        let slot = self.nodes.find(path).ok_or(ErrorCode::NoNode)?;
        self.replace_acl(slot, acl);
        self.update_stat(slot, |node| node.aversion = version);
        Ok(self.stat_of(slot))
    }

    fn replace_acl(&mut self, slot: NodeSlot, acl: Vec<Acl>) {
        let after = self.acls.acquire(acl);
        let before = core::mem::replace(&mut self.nodes.get_mut(slot).acl, after);
        self.acls.release(before);
    }

    /// Deletes the listed ephemeral nodes, then any others that the session owns (Java:
    /// `DataTree.killSession`).
    pub(crate) fn close_session(
        &mut self,
        header: &Header,
        paths: Vec<String>,
        events: &mut Vec<Event>,
    ) {
        let owned = self.ephemerals.remove(&header.session).unwrap_or_default();
        for path in paths {
            let _already_gone = self.delete(header, &path, events);
        }
        for path in &owned {
            if self.nodes.find(path).is_some() {
                let _gone = self.delete(header, path, events);
            }
        }

        self.sessions.remove(&header.session);
        if let Some(leader_state) = &mut self.leader_state {
            leader_state.tracker.remove(header.session);
            if self.settings.local_sessions {
                leader_state.closed.add(header.session);
            }
        }
        events.push(Event::SessionClosed(header.session));
    }

    /// Updates the usage of the quota that covers `path`, without changing any version (Java:
    /// `DataTree.updateQuotaStat`).
    fn update_quota_usage(&mut self, path: &str, count: i64, bytes: i64) {
        let Some(stats) = self.quotas.longest_prefix(path).map(quota::stats_of) else { return };
        let Some(slot) = self.nodes.find(&stats) else { return };
        let usage = QuotaValues::parse(self.nodes.get(slot).data.as_deref().unwrap_or(&[]))
            .plus(count, bytes);
        self.put_data(slot, Some(usage.to_string().as_bytes()));
    }

    /// Recomputes and stores the usage of the subtree at `quota_path` (Java:
    /// `DataTree.updateQuotaForPath`).
    pub(crate) fn recompute_quota_usage(&mut self, quota_path: &str) {
        let Some(slot) = self.nodes.find(&quota::stats_of(quota_path)) else { return };
        let top = self.nodes.find(quota_path);
        let count = top.map_or(0, |top| i64::from(self.nodes.get(top).descendants()) + 1);
        let bytes = top.map_or(0, |top| self.nodes.subtree_bytes(top));
        self.put_data(slot, Some(QuotaValues::new(count, bytes).to_string().as_bytes()));
    }
}

/// The opcode of a multi result. Every create that returns a Stat is reported as `create2`, and
/// every delete as `delete` (Java: `OpResult`).
fn result_kind(kind: TxnOpCode) -> i32 {
    match kind {
        TxnOpCode::CREATE2 | TxnOpCode::CREATE_CONTAINER | TxnOpCode::CREATE_TTL => {
            TxnOpCode::CREATE2.0
        }
        TxnOpCode::DELETE | TxnOpCode::DELETE_CONTAINER => TxnOpCode::DELETE.0,
        other => other.0,
    }
}
