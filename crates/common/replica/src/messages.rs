//! The messages between a member's two halves: the [`Replica`](crate::Replica) and the [`ProtocolRunner`](crate::ProtocolRunner).
//!
//! The driver keeps their order in each direction and loses none. It may delay them for any time. So the replica always acts on old news,
//! and says with `leadership` how old: the protocol counts the changes of epoch or leader, and the replica repeats the last
//! number that it has heard. What was meant for an earlier leadership is
//! never proposed or sent.

use crate::RequestId;
use crate::request::{BOOKKEEPING_BYTES, weight};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{
    Configuration, DetachedSnapshot, DropReason, Entry, EntryKind, Instant, NodeId, Position, ReadId, Role, SessionNote,
    SideMessage, Snapshot,
};

/// A message from the replica to the protocol.
#[derive(Debug)]
pub enum ProtocolCommand {
    /// Put these commands into the log, after those of earlier messages. They wait while the log is full.
    Propose {
        /// The leadership that they were prepared in.
        leadership: u64,
        /// The commands, encoded.
        commands: Vec<Bytes>,
        /// The request behind each command.
        requests: Vec<EncodedRequest>,
    },
    /// Send these requests to the leader.
    Forward {
        /// The leadership that they are meant for.
        leadership: u64,
        /// The requests.
        requests: Vec<EncodedRequest>,
    },
    /// Send these requests back to the member that forwarded them.
    ReturnToForwarder {
        /// That member.
        to: NodeId,
        /// The requests, encoded.
        requests: Vec<(EntryKind, Bytes)>,
    },
    /// Put a change of the members into the log. Answered by [`ProtocolReport::ChangeJudged`].
    Reconfigure {
        /// The leadership that it is meant for.
        leadership: u64,
        /// The change, encoded.
        change: Bytes,
    },
    /// Send a note about sessions.
    TellOfSessions {
        /// The leadership that it is meant for.
        leadership: u64,
        /// The receiver.
        to: NodeId,
        /// The note.
        note: SessionNote,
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
    /// An applied entry has changed the members.
    MembersChanged(Configuration),
    /// See [`ProtocolEffect::SaveSnapshot`](crate::ProtocolEffect::SaveSnapshot).
    SaveSnapshot(Snapshot, DetachedSnapshot),
    /// The machine is durable up to this snapshot.
    Durable(Snapshot),
    /// The machine is that of a peer's snapshot now.
    Installed(Snapshot),
    /// Before anything expires, the protocol checks its own timers. A lost leadership is reported before [`ProtocolReport::TimersChecked`].
    CheckTimers,
    /// The answer to [`ProtocolReport::Probe`].
    ProbeAnswer,
    /// The answer to [`ProtocolReport::Barrier`].
    BarrierPassed,
    /// The replica has taken reports out of its queue that counted as so many bytes of backlog.
    TookReports(usize),
}

/// A message from the protocol to the replica.
#[derive(Debug)]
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
    /// The link that carries requests to a peer is up, or down.
    Link {
        /// The peer.
        peer: NodeId,
        /// Whether it is up.
        is_up: bool,
    },
    /// These entries are committed: apply them.
    Apply(Vec<Entry>),
    /// See [`consensus::Output::ReadReady`].
    ReadReady(ReadId),
    /// A read will not be confirmed.
    ReadDropped(ReadId, DropReason),
    /// Leadership will not be handed over.
    TransferDropped(DropReason),
    /// These requests were not proposed or sent, because the leadership or its link has ended. They may go to the next leader.
    NotSent(Vec<EncodedRequest>),
    /// The protocol has refused to forward these requests.
    ForwardRefused(Vec<RequestId>, DropReason),
    /// A change of the members is in the log, or was refused.
    ChangeJudged(Result<(), DropReason>),
    /// A peer has sent something beside the log.
    Told(NodeId, SideMessage),
    /// A peer's snapshot is about to replace the machine.
    Installing,
    /// The protocol has looked at its own timers. All that it had heard by then is reported.
    TimersChecked,
    /// Does the replica still take its messages? This one was sent at that time.
    Probe(Instant),
    /// A peer's message waits until the requests that were reported before it are proposed.
    Barrier,
    /// The leader has asked which sessions were heard from. ZooKeeper only: see `zookeeper_member::turn`.
    Pinged,
}

impl ProtocolReport {
    /// The memory that it takes while it waits, if peers can cause any number of its kind. Otherwise 0.
    pub(crate) fn backlog_bytes(&self) -> usize {
        match self {
            ProtocolReport::Told(_, SideMessage::Request(requests)) => requests.iter().map(|(_, encoded)| weight(encoded)).sum(),
            ProtocolReport::Told(_, SideMessage::Sessions(SessionNote::Touched(sessions))) => {
                BOOKKEEPING_BYTES + size_of_val(sessions.as_slice())
            }
            ProtocolReport::Told(..) | ProtocolReport::Link { .. } | ProtocolReport::Pinged => BOOKKEEPING_BYTES,
            _ => 0,
        }
    }
}

/// What the replica knows of the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ProtocolState {
    /// While proposals are accepted: the position of the first one. The replica counts on from there.
    pub accepts_from: Option<Position>,
    /// See [`consensus::Consensus::epoch`].
    pub epoch: u64,
    /// See [`consensus::Consensus::committed`].
    pub committed: Position,
    /// See [`consensus::Consensus::serving`].
    pub serving: bool,
    /// Whether the machine's timers may run out. See [`consensus::Consensus::is_sure`].
    pub is_sure: bool,
}

/// A write request in the form in which it is forwarded.
#[derive(Debug)]
pub struct EncodedRequest {
    pub(crate) id: RequestId,
    /// The member whose client asks.
    pub(crate) from: NodeId,
    pub(crate) kind: EntryKind,
    pub(crate) encoded: Bytes,
}
