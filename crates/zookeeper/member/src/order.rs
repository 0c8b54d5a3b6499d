//! Keeps a session's requests in order across its connections (ZooKeeper paper §2.3).
//!
//! After CONNECTIONLOSS, a client reads to learn whether its last write took effect. The answer
//! must be final, so a connection runs requests only after those of the session's earlier
//! connections have completed or can no longer succeed.
//!
//! **On the same server,** the handshake closes the earlier connection, and the new one waits for
//! the session's pending writes. The handshake itself does not wait, or a stalled disk would look
//! like an outage to the client.
//!
//! **On another server,** the leader rejects the earlier connection's writes from the revalidation
//! on, and a sync covers those that it had accepted. But a new leader knows no owners, and would
//! accept a write from a [held](crate::hold) connection that its client has abandoned. So the
//! leader logs each move ([`Txn::moves_session_to`](znodes::Txn::moves_session_to)), before any
//! sync or write of the new connection. A server applies the whole log before it ends a hold, and
//! then *fences* every connection that the log does not show to be its session's latest. A fenced
//! connection still reads and watches. Its first write or sync closes it, so that the client
//! resumes its session, as it does after every election in Java.
//!
//! | The log cannot show the latest connection if | Because |
//! |---|---|
//! | its move record was lost in the election | the previous connection still looks like the latest |
//! | a Java leader may have served since it was opened | Java logs no moves |
//! | it resumed its session at an observer behind a master | the record names the master |

use crate::connection::{Connection, WaitingRequest};
use crate::request::{is_for_replica, opcode_of};
use crate::submissions::Submissions;
use crate::table::ConnectionTable;
use crate::{ConnectionId, ServerView};
use consensus::{Entry, NodeId, SessionMessage};
use zookeeper_wire::{opcode, txn};

/// What the log shows about a connection's right to write for its session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ownership {
    /// The session was created or last resumed on this connection.
    Recorded,
    /// The session was resumed, and the move record is not applied yet.
    Claimed,
    /// The session may have moved. The leader knows.
    Uncertain,
    /// The session may have moved, and the leader may not know.
    Fenced,
}

/// Whether a request may run.
pub(crate) enum Admission {
    Run,
    /// The request stays in the input buffer. The connection is resumed later.
    Wait,
    /// The connection must be closed, because its session may have moved.
    Fenced,
}

impl Connection {
    /// Returns the note that asks the leader to move a global session to this connection.
    pub(crate) fn claim_session(&mut self) -> SessionMessage {
        self.ownership = Ownership::Claimed;
        SessionMessage::Revalidate { session: self.session, timeout: self.timeout }
    }

    /// Decides whether the request in `frame` may run now.
    pub(crate) fn admit_in_order(&self, view: &ServerView<'_>, frame: &[u8]) -> Admission {
        match (opcode_of(frame), self.ownership) {
            // Clients authenticate before they consider themselves connected. Java handles this
            // outside its pipeline too.
            (Some(opcode::AUTH | opcode::SASL), _) => Admission::Run,
            _ if self.awaits_earlier_writes => Admission::Wait,
            // A learner's sync follows the record through the leader's queue. The leader's own
            // would overtake it.
            (Some(opcode::SYNC), Ownership::Claimed) if view.is_leader() => Admission::Wait,
            (op, Ownership::Fenced)
                if is_for_replica(frame) && op != Some(opcode::CLOSE_SESSION) =>
            {
                Admission::Fenced
            }
            _ => Admission::Run,
        }
    }

    /// Fences a held connection, unless the log shows that it is its session's latest. Returns
    /// whether it must be closed.
    pub(crate) fn fence_unless_recorded(&mut self) -> bool {
        if self.ownership == Ownership::Recorded {
            return false;
        }
        self.ownership = Ownership::Fenced;
        self.queue.iter().any(|waiting| matches!(waiting, WaitingRequest::Submitted { .. }))
    }
}

impl ConnectionTable {
    /// Tracks the ownership of sessions that have a transaction in `entries` that this server did
    /// not submit.
    pub(crate) fn track_ownership(
        &mut self,
        submissions: &Submissions,
        me: NodeId,
        entries: &[Entry],
        mut on_move_recorded: impl FnMut(ConnectionId),
    ) {
        for entry in entries {
            let Some(write_id) = txn::origin_of(&entry.data) else { continue };
            let Some(id) = self.of_session(write_id.0) else { continue };
            if submissions.is_in_flight(write_id) {
                continue;
            }
            let Some(connection) = self.get_mut(id) else { continue };
            match connection.ownership {
                Ownership::Recorded => connection.ownership = Ownership::Uncertain,
                // The records and writes of earlier connections precede this connection's record.
                Ownership::Claimed
                    if txn::decode(&entry.data).is_ok_and(|txn| txn.moves_session_to(me)) =>
                {
                    connection.ownership = Ownership::Recorded;
                    on_move_recorded(id);
                }
                Ownership::Claimed | Ownership::Uncertain | Ownership::Fenced => {}
            }
        }
    }

    /// Called if the log may lack move records. Local sessions cannot move.
    pub(crate) fn doubt_ownership(&mut self) {
        for connection in self.all_mut().filter(|connection| connection.lease.is_some()) {
            connection.ownership = Ownership::Fenced;
        }
    }
}
