//! Local sessions (`localSessionsEnabled`). This server creates, tracks and expires them without
//! involving the leader. Their writes are forwarded as usual. Java: `UpgradeableSessionTracker`,
//! `LocalSessionTracker`.
//!
//! An ephemeral node is deleted with its session, so it requires a global session. With
//! `localSessionsUpgradingEnabled`, the server upgrades the session just before creating the node.
//! Otherwise the create is rejected (Java: `QuorumZooKeeperServer.checkUpgradeSession`).

use crate::session::Sessions;
use crate::table::ConnectionTable;
use alloc::vec::Vec;
use consensus::Instant;
use znodes::{CreateMode, ErrorCode, MultiOpResult, OpResponse, Response, WriteOp};

/// How a write from a local session is handled.
pub(crate) enum LocalWriteAction {
    /// Forward the write to the leader.
    Forward,
    /// The write has closed the session.
    Closed,
    /// Reply with this error.
    Reject(Response),
    /// Make the session global, then forward the write.
    Upgrade,
}

impl Sessions {
    /// Decides how to handle a write. Closing a local session takes effect here.
    pub(crate) fn route_write(
        &mut self,
        session: i64,
        write: &WriteOp,
        may_upgrade: bool,
    ) -> LocalWriteAction {
        if !self.local.contains(session) {
            LocalWriteAction::Forward
        } else if matches!(write, WriteOp::CloseSession) {
            self.local.remove(session);
            LocalWriteAction::Closed
        } else if !needs_global_session(write) {
            LocalWriteAction::Forward
        } else if may_upgrade {
            LocalWriteAction::Upgrade
        } else {
            LocalWriteAction::Reject(rejection(write))
        }
    }

    /// Removes and returns the local sessions that have timed out.
    pub(crate) fn expire_local(&mut self, table: &mut ConnectionTable, now: Instant) -> Vec<i64> {
        if self.local.is_empty() {
            return Vec::new();
        }
        self.touch_local(table);
        let expired = self.local.expire(now);
        for &session in &expired {
            self.local.remove(session);
        }
        expired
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

/// Builds the error response for an ephemeral create. A multi fails atomically, at its first
/// ephemeral create.
fn rejection(write: &WriteOp) -> Response {
    let error = ErrorCode::EphemeralOnLocalSession;
    let WriteOp::Multi(ops) = write else { return Err(error) };
    let failed = ops.iter().position(needs_global_session).unwrap_or(0);
    let code = |index: usize| match index.cmp(&failed) {
        core::cmp::Ordering::Less => 0,
        core::cmp::Ordering::Equal => error.number(),
        core::cmp::Ordering::Greater => ErrorCode::RuntimeInconsistency.number(),
    };
    Ok(OpResponse::Multi(
        (0..ops.len()).map(|index| MultiOpResult::Failed { code: code(index) }).collect(),
    ))
}
