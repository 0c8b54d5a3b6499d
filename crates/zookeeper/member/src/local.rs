//! Sessions that only this server knows (`localSessionsEnabled`). They begin, live and end here, without the leader. What their clients
//! write goes to the leader like any other write. Java: `UpgradeableSessionTracker`, `LocalSessionTracker`.
//!
//! An ephemeral node ends with its session, so the whole ensemble has to know that session. With `localSessionsUpgradingEnabled` the server
//! announces it to the leader just before the node is created. Without, the node is refused (Java: `QuorumZooKeeperServer.checkUpgradeSession`).

use crate::{ConnectionEventKind, ConnectionId, Connections, ServerView};
use alloc::vec::Vec;
use consensus::Instant;
use znodes::{ClientWriteRequest, CreateMode, ErrorCode, MultiOpResult, OpResponse, Response, SessionTracker, WriteOp};
use zookeeper_wire::client::{encode_answer, encode_header};
use zookeeper_wire::opcode;

/// The number of the request that makes a session known to the whole ensemble (Java: `makeUpgradeRequest`).
const UPGRADE_XID: i32 = 0;

/// How a write from a local session is handled.
pub(crate) enum LocalWriteAction {
    /// It goes to the leader.
    Forward,
    /// It has to wait where it is.
    Wait,
    /// It was answered.
    Answered,
}

impl Connections {
    /// The sessions that only this server knows.
    pub fn local_sessions(&self) -> &SessionTracker {
        &self.local
    }

    /// Looks at a write that a client with a local session asks for.
    pub(crate) fn write_locally(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        xid: i32,
        op: i32,
        write: &WriteOp,
    ) -> LocalWriteAction {
        let Some(session) = self.session_of(id).filter(|&session| self.local.knows(session)) else {
            return LocalWriteAction::Forward;
        };
        if matches!(write, WriteOp::CloseSession) {
            self.local.remove(session);
            self.answer_in_turn(view, id, true, |out| encode_header(xid, view.zxid, 0, out));
            return LocalWriteAction::Answered;
        }
        if !needs_global_session(write) {
            return LocalWriteAction::Forward;
        }
        if !self.settings.tree.upgrade_local_sessions {
            let refusal = refusal(write);
            self.answer_in_turn(view, id, false, |out| encode_answer(xid, view.zxid, op, &refusal, out));
            return LocalWriteAction::Answered;
        }
        if !self.is_free(id, (session, UPGRADE_XID)) {
            return LocalWriteAction::Wait;
        }
        self.local.remove(session);
        let timeout = self.get(id).map_or(0, |connection| connection.timeout);
        let request = ClientWriteRequest { session, cxid: UPGRADE_XID, ids: Vec::new(), op: WriteOp::CreateSession { timeout } };
        self.write(view, id, opcode::CREATE_SESSION, request, 0);
        LocalWriteAction::Forward
    }

    /// Ends the local sessions whose clients were silent for too long.
    pub(crate) fn expire_local(&mut self, now: Instant) {
        if self.local.is_empty() {
            return;
        }
        // What is said of other sessions waits for the leader.
        self.last_signs = self.signs_of_life();
        for session in self.local.expire(now) {
            self.local.remove(session);
            if let Some(&id) = self.by_session.get(&session) {
                let timeout = self.get(id).map_or(0, |connection| connection.timeout);
                self.note(id, ConnectionEventKind::Expired { timeout });
                self.close(id);
            }
        }
    }
}

/// Whether it creates an ephemeral node.
fn needs_global_session(write: &WriteOp) -> bool {
    match write {
        WriteOp::Create { mode, .. } => matches!(mode, CreateMode::Ephemeral { .. }),
        WriteOp::Multi(ops) => ops.iter().any(needs_global_session),
        _ => false,
    }
}

/// The answer to a write that creates an ephemeral node. Of a multi nothing is done: the first such node is what failed.
fn refusal(write: &WriteOp) -> Response {
    let error = ErrorCode::EphemeralOnLocalSession;
    let WriteOp::Multi(ops) = write else { return Err(error) };
    let failed = ops.iter().position(needs_global_session).unwrap_or(0);
    let code = |at: usize| match at.cmp(&failed) {
        core::cmp::Ordering::Less => 0,
        core::cmp::Ordering::Equal => error.number(),
        core::cmp::Ordering::Greater => ErrorCode::RuntimeInconsistency.number(),
    };
    Ok(OpResponse::Multi((0..ops.len()).map(|at| MultiOpResult::Failed { code: code(at) }).collect()))
}
