//! Local sessions (`localSessionsEnabled`). This server creates, tracks and expires them without involving the leader. Their
//! writes are forwarded as usual. Java: `UpgradeableSessionTracker`, `LocalSessionTracker`.
//!
//! An ephemeral node is deleted with its session, so it requires a global session. With `localSessionsUpgradingEnabled`, the
//! server upgrades the session just before creating the node. Otherwise the create is rejected (Java:
//! `QuorumZooKeeperServer.checkUpgradeSession`).

use crate::{ConnectionEventKind, ConnectionId, Connections, ServerView};
use alloc::vec::Vec;
use consensus::Instant;
use znodes::{ClientWriteRequest, CreateMode, ErrorCode, MultiOpResult, OpResponse, Response, SessionTracker, WriteOp};
use zookeeper_wire::client::{encode_header, encode_reply};
use zookeeper_wire::opcode;

/// The xid of the request that upgrades a session (Java: `makeUpgradeRequest`).
const UPGRADE_XID: i32 = 0;

/// How a write from a local session is handled.
pub(crate) enum LocalWriteAction {
    /// Forward the write to the leader.
    Forward,
    /// Leave the write in the input buffer and retry later.
    Wait,
    /// The reply is already queued.
    Replied,
}

impl Connections {
    /// Returns the tracker for local sessions.
    pub fn local_sessions(&self) -> &SessionTracker {
        &self.local
    }

    /// Decides how to handle a write, upgrading a local session if necessary.
    pub(crate) fn route_local_write(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        xid: i32,
        op: i32,
        write: &WriteOp,
    ) -> LocalWriteAction {
        let Some(session) = self.session_of(id).filter(|&session| self.local.contains(session)) else {
            return LocalWriteAction::Forward;
        };
        if matches!(write, WriteOp::CloseSession) {
            self.local.remove(session);
            self.reply_in_order(view, id, true, |out| encode_header(xid, view.zxid, 0, out));
            return LocalWriteAction::Replied;
        }
        if !needs_global_session(write) {
            return LocalWriteAction::Forward;
        }
        if !self.settings.tree.upgrade_local_sessions {
            self.audit_rejected(id, write);
            let rejection = rejection(write);
            self.reply_in_order(view, id, false, |out| encode_reply(xid, view.zxid, op, &rejection, out));
            return LocalWriteAction::Replied;
        }
        #[cfg(feature = "mutants")]
        if self.mutant == Some(crate::Mutant::SkipsSessionUpgrade) {
            return LocalWriteAction::Forward;
        }
        if !self.poll_write_id(id, (session, UPGRADE_XID)) {
            return LocalWriteAction::Wait;
        }
        self.local.remove(session);
        let timeout = self.get(id).map_or(0, |connection| connection.timeout);
        let request = ClientWriteRequest { session, cxid: UPGRADE_XID, ids: Vec::new(), op: WriteOp::CreateSession { timeout } };
        self.begin_lease(view, id);
        self.submit_write(view, id, opcode::CREATE_SESSION, request, 0);
        LocalWriteAction::Forward
    }

    /// Expires the local sessions that have timed out.
    pub(crate) fn expire_local(&mut self, now: Instant) {
        if self.local.is_empty() {
            return;
        }
        // Apply the touches of local sessions, and keep the rest for the leader.
        self.pending_touches = self.take_touches();
        for session in self.local.expire(now) {
            self.local.remove(session);
            if let Some(&id) = self.by_session.get(&session) {
                let timeout = self.get(id).map_or(0, |connection| connection.timeout);
                self.log_event(id, ConnectionEventKind::Expired { timeout });
                self.close(id);
            }
        }
    }
}

/// Whether the write creates an ephemeral node.
fn needs_global_session(write: &WriteOp) -> bool {
    match write {
        WriteOp::Create { mode, .. } => matches!(mode, CreateMode::Ephemeral { .. }),
        WriteOp::Multi(ops) => ops.iter().any(needs_global_session),
        _ => false,
    }
}

/// Builds the error response for an ephemeral create. A multi fails atomically, at its first ephemeral create.
fn rejection(write: &WriteOp) -> Response {
    let error = ErrorCode::EphemeralOnLocalSession;
    let WriteOp::Multi(ops) = write else { return Err(error) };
    let failed = ops.iter().position(needs_global_session).unwrap_or(0);
    let code = |index: usize| match index.cmp(&failed) {
        core::cmp::Ordering::Less => 0,
        core::cmp::Ordering::Equal => error.number(),
        core::cmp::Ordering::Greater => ErrorCode::RuntimeInconsistency.number(),
    };
    Ok(OpResponse::Multi((0..ops.len()).map(|index| MultiOpResult::Failed { code: code(index) }).collect()))
}
