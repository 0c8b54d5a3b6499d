//! Moves a resumed session to its new server, and records that in the log.
//!
//! Only a session's *owner*, the server to which its client is connected, may write for it
//! (ZOOKEEPER-417). Java's leader keeps the owners in memory, which is enough because an election
//! closes every connection. Ours survive it, so each server must learn from the log which of its
//! connections were abandoned.
//!
//! The leader therefore queues a *move record* for every successful revalidation. It is logged as a
//! failed write, which has no effect on any server, including Java's:
//!
//! ```text
//!   error SESSIONMOVED, with the cxid │ 1 │ sequence number: 23 bits │ low byte of the new owner's id │
//! ```
//!
//! The previous owner loses the session at once, and the new one gets it when the record is
//! prepared. So once a write of a connection has failed, all its queued writes do, even if the
//! session has returned to the same server by then.

use crate::{Change, ClientWriteRequest, ErrorCode, Tree, Txn, TxnOpCode, WriteOp};
use alloc::vec::Vec;
use consensus::NodeId;

const RECORD: WriteOp =
    WriteOp::Rejected { op: TxnOpCode::ERROR.0, error: ErrorCode::SessionMoved };

impl Txn {
    /// Whether this transaction records that its session was resumed on `server`.
    pub fn moves_session_to(&self, server: NodeId) -> bool {
        self.change == Change::Error { code: ErrorCode::SessionMoved.number() }
            && self.header.cxid < 0
            && self.header.cxid as u8 == server.0 as u8
    }
}

impl Tree {
    /// Handles the revalidation of a live session by server `to`.
    pub(crate) fn begin_move(&mut self, session: i64, to: NodeId) {
        if self.settings.standalone {
            return;
        }
        self.internal_requests = self.internal_requests.wrapping_add(1);
        let cxid = i32::MIN | self.internal_requests << 8 | i32::from(to.0 as u8);
        self.leader_state().tracker.begin_move(session, to, cxid);
        self.move_record = Some(ClientWriteRequest { session, cxid, ids: Vec::new(), op: RECORD });
    }

    /// Gives the session to `from` if `request` is its latest move record.
    pub(crate) fn complete_move(&mut self, from: NodeId, request: &ClientWriteRequest) {
        if request.op == RECORD {
            self.leader_state().tracker.complete_move(request.session, from, request.cxid);
        }
    }
}
