//! The messages between the [`Replica`](crate::Replica) and the
//! [`ProtocolRunner`](crate::ProtocolRunner).
//!
//! The driver delivers them reliably and in order, but with arbitrary delay, so the replica's view
//! may be stale. `leadership` acts as a fencing token: the protocol increments it on each change of
//! epoch or leader, and the replica echoes the last value that it received. Commands with a stale
//! value are never proposed or sent.

use crate::overload::{BOOKKEEPING_BYTES, weight};
use crate::{CallHandle, RequestId};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{
    Configuration, DetachedSnapshot, DropReason, Entry, EntryKind, Instant, NodeId, Position,
    ReadId, Role, SessionMessage, SideMessage, Snapshot,
};

/// A message from the replica to the protocol.
#[derive(Debug)]
pub enum ProtocolCommand {
    /// Appends commands to the log, in order. They are queued while the log is full.
    Propose {
        /// The leadership period in which the commands were prepared.
        leadership: u64,
        /// The commands, encoded.
        commands: Vec<Bytes>,
        /// The originating request of each command.
        requests: Vec<EncodedRequest>,
    },
    /// Send these requests to the leader.
    Forward {
        /// The expected leadership.
        leadership: u64,
        /// The expected value of [`ProtocolState::binds_forwarded_writes`].
        is_bound: bool,
        /// The requests.
        requests: Vec<EncodedRequest>,
    },
    /// Send these requests back to the member that forwarded them.
    ReturnToForwarder {
        /// The forwarding member.
        to: NodeId,
        /// The requests, encoded.
        requests: Vec<(EntryKind, Bytes)>,
    },
    /// Proposes a membership change. The response is [`ProtocolReport::ReconfigureResult`].
    Reconfigure {
        /// The expected leadership.
        leadership: u64,
        /// The change, encoded.
        change: Bytes,
        /// The call that requested the change.
        call: CallHandle,
    },
    /// Sends a session message.
    SendSessionMessage {
        /// The expected leadership.
        leadership: u64,
        /// The receiver.
        to: NodeId,
        /// The message.
        note: SessionMessage,
    },
    /// Close the quorum link to a peer, because a write that it forwarded was dropped.
    CloseLink {
        /// The leadership in which the write arrived.
        leadership: u64,
        /// The peer.
        peer: NodeId,
        /// The reason, for the journal.
        reason: &'static str,
    },
    /// See [`consensus::Input::Read`].
    Read(ReadId),
    /// See [`consensus::Input::TransferLeadership`].
    TransferLeadership(Option<NodeId>),
    /// See [`consensus::Input::Applied`].
    Applied(Position),
    /// An applied entry changed the membership.
    MembersChanged(Configuration),
    /// See [`ProtocolEffect::SaveSnapshot`](crate::ProtocolEffect::SaveSnapshot).
    SaveSnapshot(Snapshot, DetachedSnapshot),
    /// Requests [`ProtocolReport::Synced`] once the local log is durable up to this applied
    /// position.
    AwaitSync(Position),
    /// The machine is durable up to this snapshot.
    Durable(Snapshot),
    /// Like `Durable`, but keeps no entries for slow followers.
    TrimLog(Snapshot),
    /// The machine is durable up to this snapshot, and a member with an empty log must get a
    /// snapshot instead of the whole log.
    RequireSnapshot(Snapshot),
    /// The state machine was replaced with a peer's snapshot.
    Installed(Snapshot),
    /// Before anything expires, the protocol checks its own timers. A lost leadership is reported
    /// before [`ProtocolReport::TimersChecked`].
    CheckTimers,
    /// The response to [`ProtocolReport::Probe`].
    ProbeResponse,
    /// The response to [`ProtocolReport::Barrier`].
    BarrierPassed,
    /// The replica has consumed this number of backlog bytes.
    BacklogConsumed(usize),
}

/// A message from the protocol to the replica.
#[derive(Clone, Debug)]
pub enum ProtocolReport {
    /// The protocol's state has changed.
    State(ProtocolState),
    /// The role, the epoch or the leader has changed.
    Role {
        /// The number of changes of epoch or leader so far.
        leadership: u64,
        /// The epoch.
        epoch: u64,
        /// The role.
        role: Role,
    },
    /// The connection for forwarding requests to a peer opened or closed.
    Link {
        /// The peer.
        peer: NodeId,
        /// Whether the connection is open.
        is_up: bool,
    },
    /// These entries are committed: apply them.
    Apply(Vec<Entry>),
    /// The response to [`ProtocolCommand::AwaitSync`].
    Synced(Position),
    /// See [`consensus::Output::ReadReady`].
    ReadReady(ReadId),
    /// A read will not be confirmed.
    ReadDropped(ReadId, DropReason),
    /// The leadership transfer was rejected.
    TransferDropped(DropReason),
    /// These requests were not proposed or sent, because of a leader change, a disconnect or the
    /// end of their calls. They have had no effect.
    NotSent(Vec<EncodedRequest>),
    /// The protocol rejected these requests instead of forwarding them.
    ForwardRejected(Vec<RequestId>, DropReason),
    /// A membership change was appended or rejected.
    ReconfigureResult(Result<(), DropReason>),
    /// A peer message outside the log.
    SideMessage(NodeId, SideMessage),
    /// A peer's snapshot is about to replace the machine.
    Installing,
    /// The protocol has checked its timers and reported all messages received until then.
    TimersChecked,
    /// A liveness probe for the replica, with its send time.
    Probe(Instant),
    /// A peer's message waits until the requests that were reported before it are proposed.
    Barrier,
    /// The leader has requested the touched sessions. ZooKeeper only; `zookeeper_member` collects
    /// them.
    Pinged,
}

impl ProtocolReport {
    /// The memory that this report uses while queued, or 0 if peers cannot generate an unbounded
    /// number of its kind.
    pub(crate) fn backlog_bytes(&self) -> usize {
        match self {
            ProtocolReport::SideMessage(_, SideMessage::Request(requests)) => {
                requests.iter().map(|(_, encoded)| weight(encoded)).sum()
            }
            ProtocolReport::SideMessage(
                _,
                SideMessage::Sessions(SessionMessage::Touched(sessions)),
            ) => BOOKKEEPING_BYTES + size_of_val(sessions.as_slice()),
            ProtocolReport::SideMessage(..)
            | ProtocolReport::Link { .. }
            | ProtocolReport::Pinged => BOOKKEEPING_BYTES,
            _ => 0,
        }
    }
}

/// The replica's view of the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProtocolState {
    /// The position of the first proposal, while proposals are accepted. The replica derives later
    /// positions from it.
    pub accepts_from: Option<Position>,
    /// See [`consensus::Consensus::epoch`].
    pub epoch: u64,
    /// See [`consensus::Consensus::committed`].
    pub committed: Position,
    /// See [`consensus::Consensus::serving`].
    pub serving: bool,
    /// Whether the state machine's timers may fire. See
    /// [`consensus::Consensus::is_role_confirmed`].
    pub timers_enabled: bool,
    /// See [`consensus::Consensus::keeps_sessions_alive`].
    pub keeps_sessions_alive: bool,
    /// See [`consensus::Consensus::binds_forwarded_writes`].
    pub binds_forwarded_writes: bool,
}

/// A write request, encoded for forwarding.
#[derive(Clone, Debug)]
pub struct EncodedRequest {
    pub(crate) id: RequestId,
    /// The member that received the request from the client.
    pub(crate) from: NodeId,
    /// The epoch in which it was submitted.
    pub(crate) epoch: u64,
    pub(crate) kind: EntryKind,
    /// The request.
    pub encoded: Bytes,
    /// The driver must check this if it queues the message that forwards the request.
    pub call: CallHandle,
}
