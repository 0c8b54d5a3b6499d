//! Turns requests into transactions on the leader (Java: `PrepRequestProcessor`). A request is
//! validated against the tree including pending changes. A rejected request becomes an error
//! transaction.
//!
//! Checks run in Java's order, so a request with several errors gets the same error as in Java.

use crate::digest::{self, StoredStat};
use crate::owner::{EphemeralOwner, TTL_MAX};
use crate::path::{self, CONFIG};
use crate::paths::{self, PathSet};
use crate::pending::PendingNode;
use crate::quota;
use crate::reconfig::is_own_reconfig;
use crate::sizes::{MULTI_OP_OVERHEAD_BYTES, TXN_OVERHEAD_BYTES};
use crate::{
    Access, Acl, Change, ClientWriteRequest, CreateMode, ErrorCode, Header, Id, Permissions,
    Reconfig, Tree, TreeDigest, Txn, TxnOpCode, WriteOp,
};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{NodeId, Position};

/// The sender of a request, and the position and time that its transaction will have.
struct RequestContext<'a> {
    session: i64,
    ids: &'a [Id],
    access: Access<'a>,
    from: NodeId,
    position: Position,
    zxid: i64,
    time: i64,
}

type PreparedTxn = Result<(TxnOpCode, Change), ErrorCode>;

impl Tree {
    pub(crate) fn prepare_txn(
        &mut self,
        position: Position,
        from: NodeId,
        request: ClientWriteRequest,
    ) -> Txn {
        let ClientWriteRequest { session, cxid, ids, op } = request;
        let ctx = RequestContext {
            session,
            ids: &ids,
            access: Access::new(&ids),
            from,
            position,
            zxid: position.zxid() as i64,
            time: self.wall,
        };
        let prepared = match op {
            WriteOp::Multi(ops) => self.prepare_multi(&ctx, ops),
            // Java has no standalone check transaction, and its followers would fail to read the
            // log.
            WriteOp::Check { .. } => Err(ErrorCode::Unimplemented),
            op => self.prepare_op(&ctx, op),
        };

        // A rejected request still occupies a log position, but has no digest.
        let (kind, change, digest) = match prepared {
            Ok((kind, change)) => {
                (kind, change, self.settings.digest.then(|| self.pending_digest()))
            }
            Err(code) => (TxnOpCode::ERROR, Change::Error { code: code.number() }, None),
        };
        let header = Header { session, cxid, position, time: ctx.time, kind };
        Txn {
            header,
            change,
            digest: digest.map(|value| TreeDigest { version: TreeDigest::VERSION, value }),
        }
    }

    fn prepare_op(&mut self, ctx: &RequestContext<'_>, op: WriteOp) -> PreparedTxn {
        match op {
            WriteOp::CreateSession { timeout } => self.prepare_create_session(ctx, timeout),
            WriteOp::CloseSession => Ok(self.prepare_close_session(ctx)),
            WriteOp::Create { path, data, acl, mode, op } => {
                self.prepare_create(ctx, path, data, acl, mode, op)
            }
            WriteOp::Delete { path, version } => self.prepare_delete(ctx, path, version),
            WriteOp::DeleteContainer { path } => self.prepare_delete_container(ctx, path),
            WriteOp::SetData { path, data, version } => {
                self.prepare_set_data(ctx, path, data, version)
            }
            WriteOp::SetAcl { path, acl, version } => self.prepare_set_acl(ctx, path, acl, version),
            WriteOp::Check { path, version } => self.prepare_check(ctx, path, version),
            WriteOp::Reconfig(reconfig) => self.prepare_reconfig(ctx, &reconfig),
            WriteOp::Multi(_) => Err(ErrorCode::MarshallingError),
            WriteOp::Rejected { error, .. } => Err(error),
        }
    }

    /// Prepares an atomic multi. As in Java, the transaction keeps the operations before a failed
    /// one, although none will be applied.
    fn prepare_multi(&mut self, ctx: &RequestContext<'_>, ops: Vec<WriteOp>) -> PreparedTxn {
        if !ops.iter().all(is_allowed_in_multi) {
            return Err(ErrorCode::MarshallingError);
        }

        let mut failed = false;
        let mut changes = Vec::with_capacity(ops.len());
        let mut bytes = TXN_OVERHEAD_BYTES + Change::Multi(Vec::new()).encoded_size();
        self.pending.begin_multi();
        for op in ops.into_iter().map(with_opcode_of_mode) {
            let prepared = if failed {
                Err(ErrorCode::RuntimeInconsistency)
            } else {
                self.prepare_op(ctx, op)
            };
            let (kind, change) = prepared.unwrap_or_else(|code| {
                self.pending.undo();
                failed = true;
                (TxnOpCode::ERROR, Change::Error { code: code.number() })
            });

            bytes += MULTI_OP_OVERHEAD_BYTES + change.encoded_size();
            if bytes > self.settings.txn_bytes_max {
                // Stop early: no server could read this transaction. Java returns this error when
                // it cannot serialize a record.
                self.pending.undo();
                return Err(ErrorCode::MarshallingError);
            }
            changes.push((kind, change));
        }

        self.pending.commit_multi();
        Ok((TxnOpCode::MULTI, Change::Multi(changes)))
    }

    fn prepare_create_session(&mut self, ctx: &RequestContext<'_>, timeout: i32) -> PreparedTxn {
        let now = self.now;
        let tracker = &mut self.leader_state().tracker;
        tracker.track(now, ctx.session, timeout);
        tracker.set_owner(ctx.session, ctx.from)?;
        Ok((TxnOpCode::CREATE_SESSION, Change::CreateSession { timeout }))
    }

    /// Does not check session ownership, because the request may come from expiry.
    fn prepare_close_session(&mut self, ctx: &RequestContext<'_>) -> (TxnOpCode, Change) {
        let mut paths = self.ephemerals.get(&ctx.session).cloned().unwrap_or_default().into_set();
        // Pending changes override the tree, even if they give a node to another session.
        paths.retain(|path| self.pending.get(path).is_none());
        paths.extend(self.pending.owned_by(ctx.session).cloned());

        // There may be many paths. Siblings are adjacent, so update their parent only once.
        let mut current_parent: Option<(&str, StoredStat, PendingNode)> = None;
        for path in &paths {
            let Ok(node) = self.pending_node(path) else { continue };
            let parent = path::parent(path).unwrap_or(path);
            if current_parent.as_ref().is_none_or(|(path, ..)| *path != parent) {
                self.stage_parent(ctx, current_parent.take());
                let Ok(pending_node) = self.pending_node(parent) else { continue };
                current_parent = Some((parent, pending_node.stat, pending_node));
            }
            let (_, _, parent) = current_parent.as_mut().expect("parent was just looked up");
            parent.children -= 1;
            parent.stat.pzxid = ctx.zxid;
            self.stage_removal(ctx, node);
        }
        self.stage_parent(ctx, current_parent);

        self.leader_state().tracker.close(ctx.session);
        let paths = paths.iter().map(|path| path.to_string()).collect();
        (TxnOpCode::CLOSE_SESSION, Change::CloseSession { paths })
    }

    fn prepare_create(
        &mut self,
        ctx: &RequestContext<'_>,
        path: String,
        data: Option<Bytes>,
        acl: Vec<Acl>,
        mode: CreateMode,
        op: i32,
    ) -> PreparedTxn {
        let kind = match TxnOpCode(op) {
            kind @ (TxnOpCode::CREATE2 | TxnOpCode::CREATE_CONTAINER | TxnOpCode::CREATE_TTL) => {
                kind
            }
            _ => TxnOpCode::CREATE,
        };
        let (sequential, ephemeral, ttl) = match mode {
            CreateMode::Persistent { sequential } => (sequential, false, None),
            CreateMode::Ephemeral { sequential } => (sequential, true, None),
            CreateMode::Container => (false, false, None),
            CreateMode::Ttl { ttl, sequential } => (sequential, false, Some(ttl)),
        };

        if ttl.is_some() && !self.settings.extended_types {
            return Err(ErrorCode::Unimplemented);
        }
        // Reject a TTL without createTTL, createTTL without a TTL, and a TTL that does not fit in
        // `ephemeralOwner`.
        if ttl.is_some() != (kind == TxnOpCode::CREATE_TTL)
            || ttl.is_some_and(|ttl| !(1..=TTL_MAX).contains(&ttl))
        {
            return Err(ErrorCode::BadArguments);
        }

        // Ephemeral nodes require a global session. A server upgrades a local session before
        // forwarding the create.
        if ephemeral {
            self.check_global_session(ctx)?
        } else {
            self.check_session(ctx)?
        }

        if path.contains('\0') || !path.contains('/') {
            return Err(ErrorCode::BadArguments);
        }
        let acl = self.settings.fixup_acl(acl, ctx.ids)?;
        let mut parent = self.pending_parent(&path).ok_or(ErrorCode::NoNode)?;
        ctx.access.check(&self.settings, &parent.acl, Permissions::CREATE)?;

        // The sequence number counts all children ever created, including deleted ones.
        let path = if sequential { format!("{path}{:010}", parent.stat.cversion) } else { path };
        if !path::is_valid(&path) {
            return Err(ErrorCode::BadArguments);
        }
        if self.pending_node(&path).is_ok() {
            return Err(ErrorCode::NodeExists);
        }
        if matches!(self.owner(&parent.stat), EphemeralOwner::Session(_)) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }

        quota::check_node(&path, data.as_deref())?;
        let bytes: &[u8] = data.as_deref().unwrap_or(&[]);
        self.check_quota(&path, 1, bytes.len() as i64)?;
        if ephemeral {
            self.check_ephemerals(ctx.session, &path)?;
        }

        let before = parent.stat;
        let parent_cversion = before.cversion.wrapping_add(1);
        parent.stat.cversion = parent_cversion;
        parent.stat.pzxid = ctx.zxid;
        parent.children += 1;

        let owner = EphemeralOwner::encode(kind, ctx.session, ephemeral, ttl);
        let node = PendingNode {
            path: path.as_str().into(),
            stat: StoredStat::created(
                ctx.zxid,
                ctx.time,
                owner,
                digest::content(&path, bytes, self.charset),
            ),
            children: 0,
            acl: acl.as_slice().into(),
            data_length: bytes.len(),
        };

        let change = Change::Create { path, data, acl, ephemeral, parent_cversion, ttl };
        self.check_size(&change)?;
        self.stage(ctx, Some(before), parent);
        self.stage(ctx, None, node);
        Ok((kind, change))
    }

    fn prepare_delete(
        &mut self,
        ctx: &RequestContext<'_>,
        path: String,
        version: i32,
    ) -> PreparedTxn {
        self.check_session(ctx)?;
        let parent = self.parent_to_delete_from(&path)?;
        ctx.access.check(&self.settings, &parent.acl, Permissions::DELETE)?;
        let node = self.pending_node(&path)?;
        check_version(node.stat.version, version)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        self.stage_delete(ctx, node, parent);
        Ok((TxnOpCode::DELETE, Change::Delete { path }))
    }

    /// Prepares a leader-initiated delete. There is no ACL check, but the node must still be empty
    /// and expired.
    fn prepare_delete_container(&mut self, ctx: &RequestContext<'_>, path: String) -> PreparedTxn {
        let parent = self.parent_to_delete_from(&path)?;
        let node = self.pending_node(&path)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        // A client may have modified or replaced the node since the scan. Java would delete it, and
        // lose that write.
        if !self.is_expired(&node.stat) {
            return Err(ErrorCode::BadVersion);
        }
        self.stage_delete(ctx, node, parent);
        Ok((TxnOpCode::DELETE_CONTAINER, Change::Delete { path }))
    }

    fn prepare_set_data(
        &mut self,
        ctx: &RequestContext<'_>,
        path: String,
        data: Option<Bytes>,
        version: i32,
    ) -> PreparedTxn {
        self.check_session(ctx)?;
        check_path(&path)?;
        let mut node = self.pending_node(&path)?;
        ctx.access.check(&self.settings, &node.acl, Permissions::WRITE)?;
        quota::check_node(&path, data.as_deref())?;
        let bytes: &[u8] = data.as_deref().unwrap_or(&[]);
        self.check_quota(&path, 0, bytes.len() as i64 - node.data_length as i64)?;

        let before = node.stat;
        let version = check_version(before.version, version)?;
        let content = digest::content(&path, bytes, self.charset);
        node.stat = StoredStat { version, mtime: ctx.time, mzxid: ctx.zxid, content, ..before };
        node.data_length = bytes.len();

        let change = Change::SetData { path, data, version };
        self.check_size(&change)?;
        self.stage(ctx, Some(before), node);
        Ok((TxnOpCode::SET_DATA, change))
    }

    fn prepare_set_acl(
        &mut self,
        ctx: &RequestContext<'_>,
        path: String,
        acl: Vec<Acl>,
        version: i32,
    ) -> PreparedTxn {
        self.check_session(ctx)?;
        check_path(&path)?;
        let acl = self.settings.fixup_acl(acl, ctx.ids)?;
        let mut node = self.pending_node(&path)?;
        ctx.access.check(&self.settings, &node.acl, Permissions::ADMIN)?;

        let before = node.stat;
        let version = check_version(before.aversion, version)?;
        node.stat.aversion = version;
        node.acl = acl.as_slice().into();

        let change = Change::SetAcl { path, acl, version };
        self.check_size(&change)?;
        self.stage(ctx, Some(before), node);
        Ok((TxnOpCode::SET_ACL, change))
    }

    /// Prepares a reconfig as a setData on `/zookeeper/config`. The node's version stays -1.
    fn prepare_reconfig(&mut self, ctx: &RequestContext<'_>, reconfig: &Reconfig) -> PreparedTxn {
        if self.ensemble.is_none() {
            return Err(ErrorCode::ReconfigDisabled);
        }
        if !is_own_reconfig(ctx.session, ctx.ids) {
            self.check_session(ctx)?;
        }

        let Some(servers) = &self.ensemble else { return Err(ErrorCode::ReconfigDisabled) };
        if servers.is_changing || servers.version < self.prepared_reconfig {
            return Err(ErrorCode::ReconfigInProgress);
        }
        if reconfig.from_version != -1 && reconfig.from_version != servers.version.zxid() as i64 {
            return Err(ErrorCode::BadVersion);
        }

        let config = (servers.change)(servers, reconfig, ctx.position)?;
        let mut node = self.pending_node(CONFIG)?;
        ctx.access.check(&self.settings, &node.acl, Permissions::WRITE)?;

        let before = node.stat;
        let content = digest::content(CONFIG, config.as_bytes(), self.charset);
        node.stat = StoredStat { version: -1, mtime: ctx.time, mzxid: ctx.zxid, content, ..before };
        node.data_length = config.len();

        let change =
            Change::SetData { path: CONFIG.to_string(), data: Some(config.into()), version: -1 };
        self.check_size(&change)?;
        self.stage(ctx, Some(before), node);
        self.prepared_reconfig = ctx.position;
        Ok((TxnOpCode::RECONFIG, change))
    }

    fn prepare_check(
        &mut self,
        ctx: &RequestContext<'_>,
        path: String,
        version: i32,
    ) -> PreparedTxn {
        self.check_session(ctx)?;
        check_path(&path)?;
        let node = self.pending_node(&path)?;
        ctx.access.check(&self.settings, &node.acl, Permissions::READ)?;
        let version = check_version(node.stat.version, version)?;
        Ok((TxnOpCode::CHECK, Change::Check { path, version }))
    }

    fn check_session(&mut self, ctx: &RequestContext<'_>) -> Result<(), ErrorCode> {
        if self.may_be_local(ctx.session, ctx.from) {
            Ok(())
        } else {
            self.check_global_session(ctx)
        }
    }

    fn check_global_session(&mut self, ctx: &RequestContext<'_>) -> Result<(), ErrorCode> {
        self.leader_state().tracker.check(ctx.session, ctx.from)
    }

    /// Every server must be able to read a logged transaction. A follower that cannot will
    /// disconnect, which costs the leader its quorum, and the next leader resends the same
    /// transaction (ZOOKEEPER-2101).
    fn check_size(&self, change: &Change) -> Result<(), ErrorCode> {
        if TXN_OVERHEAD_BYTES + change.encoded_size() > self.settings.txn_bytes_max {
            Err(ErrorCode::MarshallingError)
        } else {
            Ok(())
        }
    }

    /// closeSession lists all of a session's ephemeral nodes and cannot be rejected, so their total
    /// size must be limited up front (ZOOKEEPER-4306; Java has no such limit). Existing nodes with
    /// pending changes are counted twice, which is conservative.
    fn check_ephemerals(&self, session: i64, path: &str) -> Result<(), ErrorCode> {
        if !self.settings.close_session_txn {
            return Ok(());
        }
        let overhead =
            TXN_OVERHEAD_BYTES + Change::CloseSession { paths: Vec::new() }.encoded_size();
        let applied = self.ephemerals.get(&session).map_or(0, PathSet::bytes);
        let bytes = applied + self.pending.owned_bytes(session) + paths::encoded_size(path);
        if overhead + bytes > self.settings.txn_bytes_max {
            Err(ErrorCode::MarshallingError)
        } else {
            Ok(())
        }
    }

    fn parent_to_delete_from(&self, path: &str) -> Result<PendingNode, ErrorCode> {
        if !path.contains('/') || path.contains('\0') || path::is_special(path) {
            return Err(ErrorCode::BadArguments);
        }
        self.pending_parent(path).ok_or(ErrorCode::NoNode)
    }

    /// Looks up a node, including pending changes (Java: `getRecordForPath`).
    fn pending_node(&self, path: &str) -> Result<PendingNode, ErrorCode> {
        if let Some(pending_node) = self.pending.get(path) {
            return pending_node.cloned().ok_or(ErrorCode::NoNode);
        }
        let node = self.nodes.get(self.nodes.find(path).ok_or(ErrorCode::NoNode)?);
        Ok(PendingNode {
            path: node.path.clone(),
            stat: node.stat,
            children: node.children(),
            acl: self.acls.get(node.acl).clone(),
            data_length: node.data_length(),
        })
    }

    fn pending_parent(&self, path: &str) -> Option<PendingNode> {
        let slash = path.rfind('/')?;
        self.pending_node(&path[..slash]).ok()
    }

    fn stage_delete(
        &mut self,
        ctx: &RequestContext<'_>,
        node: PendingNode,
        mut parent: PendingNode,
    ) {
        let before = parent.stat;
        parent.children -= 1;
        parent.stat.pzxid = ctx.zxid;
        self.stage(ctx, Some(before), parent);
        self.stage_removal(ctx, node);
    }

    fn stage_removal(&mut self, ctx: &RequestContext<'_>, node: PendingNode) {
        let digest = self.pending_digest();
        self.pending.stage(ctx.position, node.path, Some(&node.stat), None, digest);
    }

    fn stage_parent(
        &mut self,
        ctx: &RequestContext<'_>,
        changed: Option<(&str, StoredStat, PendingNode)>,
    ) {
        if let Some((_, before, after)) = changed {
            self.stage(ctx, Some(before), after);
        }
    }

    fn stage(&mut self, ctx: &RequestContext<'_>, before: Option<StoredStat>, after: PendingNode) {
        let digest = self.pending_digest();
        self.pending.stage(ctx.position, after.path.clone(), before.as_ref(), Some(after), digest);
    }

    /// The digest of the tree when everything prepared so far is applied.
    fn pending_digest(&self) -> u64 {
        self.pending.digest().unwrap_or(self.digest)
    }
}

/// Accepts the operations of Java's `MultiOperationRecord`, and those rejected during decoding.
fn is_allowed_in_multi(op: &WriteOp) -> bool {
    matches!(
        op,
        WriteOp::Create { .. }
            | WriteOp::Delete { .. }
            | WriteOp::SetData { .. }
            | WriteOp::Check { .. }
            | WriteOp::Rejected { .. }
    )
}

/// In a multi, the flags of a create decide whether it makes a container, or a node without a TTL
/// (Java: `Op.create`).
fn with_opcode_of_mode(mut write: WriteOp) -> WriteOp {
    if let WriteOp::Create { mode, op, .. } = &mut write {
        *op = match (*mode, TxnOpCode(*op)) {
            (CreateMode::Container, _) => TxnOpCode::CREATE_CONTAINER.0,
            (
                CreateMode::Persistent { .. } | CreateMode::Ephemeral { .. },
                TxnOpCode::CREATE_TTL,
            ) => TxnOpCode::CREATE.0,
            _ => *op,
        };
    }
    write
}

fn check_path(path: &str) -> Result<(), ErrorCode> {
    if path::is_valid(path) { Ok(()) } else { Err(ErrorCode::BadArguments) }
}

/// Checks the expected version and returns the new one (Java: `checkAndIncVersion`). A version that
/// has wrapped around skips −1, which would make the client's next conditional write unconditional
/// (ZOOKEEPER-4743).
fn check_version(current: i32, expected: i32) -> Result<i32, ErrorCode> {
    if expected != -1 && expected != current {
        return Err(ErrorCode::BadVersion);
    }
    Ok(if current == -2 { 0 } else { current.wrapping_add(1) })
}
