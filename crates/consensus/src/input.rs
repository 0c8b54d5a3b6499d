//! The inputs of a protocol.

use crate::{Entry, EntryKind, FetchRecipient, NodeId, Position, Snapshot, Ticket};
use alloc::vec::Vec;
use bytes::Bytes;

/// An input to a protocol. Each variant documents when the driver sends it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input<M> {
    /// The deadline has passed.
    Timeout,

    /// A message arrived from another member of this cluster. The driver must not deliver messages
    /// from a link that it has reported lost.
    Receive {
        /// The sender.
        from: NodeId,
        /// The message.
        message: M,
    },

    /// A link to a peer was established.
    Connected {
        /// The peer.
        peer: NodeId,
        /// The kind of link.
        link: LinkKind,
        /// Identifies the peer's process and changes on every restart. 0 if the peer does not
        /// report it.
        incarnation: u64,
    },

    /// A link to a peer was lost.
    Disconnected {
        /// The peer.
        peer: NodeId,
        /// The kind of link.
        link: LinkKind,
        /// The cause, as far as it is known.
        cause: LinkLoss,
    },

    /// Proposes commands. Valid only while `next()` is `Some`; the commands get consecutive
    /// positions starting there.
    Propose {
        /// The encoded commands.
        commands: Vec<Bytes>,
    },

    /// Requests a read that observes everything committed before this input. Results in
    /// `Output::ReadReady` or `Output::Drop`. Raft: ReadIndex (thesis §6.4). Zab: SYNC.
    Read {
        /// Correlates the read with its result. Must not be reused.
        id: ReadId,
    },

    /// All persist requests up to and including `ticket` are durable.
    Persisted {
        /// The last completed request.
        ticket: Ticket,
    },

    /// The state machine has applied all entries up to and including `position`.
    Applied {
        /// The last entry applied.
        position: Position,
    },

    /// The result of `Output::Fetch`: contiguous entries from the first requested index, limited by
    /// the budget. Empty if the log no longer contains the first entry (Raft) or any entry in the
    /// range (Zab).
    Fetched {
        /// The reader that the entries were fetched for.
        reader: FetchRecipient,
        /// The entries.
        entries: Vec<Entry>,
    },

    /// A snapshot of the state machine is durable, and the log is about to be compacted up to and
    /// including index `cut`.
    SnapshotTaken {
        /// The snapshot's metadata.
        snapshot: Snapshot,
        /// The compaction index. Must not exceed the snapshot's index or
        /// [`Consensus::log_held_after`](crate::Consensus::log_held_after). Ignored by Zab, whose
        /// log is purged in whole files.
        cut: u64,
    },

    /// An outgoing snapshot transfer has ended.
    SnapshotSent {
        /// The receiver.
        to: NodeId,
        /// Whether the receiver has the complete snapshot.
        delivered: bool,
    },

    /// A peer's snapshot has been fully received, but not yet installed.
    SnapshotArrived {
        /// The sender.
        from: NodeId,
        /// The message that accompanied the snapshot data.
        message: M,
    },

    /// `Output::InstallSnapshot` has completed and is durable.
    Installed {
        /// The installed snapshot's metadata.
        snapshot: Snapshot,
    },

    /// Sends a peer a message that is not part of log replication.
    SendSideMessage {
        /// The receiver.
        to: NodeId,
        /// The message.
        note: SideMessage,
    },

    /// Proposes a membership change in the original system's encoding (raftpb.ConfChange). It is
    /// either appended to the log or rejected with `Output::Drop`.
    Reconfigure {
        /// The encoded change.
        change: Bytes,
    },

    /// Requests a leadership transfer.
    TransferLeadership {
        /// The target, or `None` for the most up-to-date member.
        to: Option<NodeId>,
    },
}

/// The id of a pending read.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ReadId(pub u64);

/// The kind of a link between two members.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum LinkKind {
    /// The peer connection, Raft's only kind of link.
    Peer,
    /// ZooKeeper's election port. Zab only.
    Election,
    /// ZooKeeper's quorum port. Zab only.
    Quorum,
}

/// The reason why a link was lost, as far as it is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkLoss {
    /// A timeout, a reset or any other error. The peer may still be running.
    Lost,
    /// The stream ended with FIN or RST, *and* all of the peer's addresses refused a new
    /// connection: no process is listening.
    Refused,
}

/// A message between members that is not part of log replication.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SideMessage {
    /// A client's write for the leader to prepare and propose. Raft: MsgProp, whose bytes are the
    /// command itself. Zab: REQUEST.
    Request(Vec<(EntryKind, Bytes)>),
    /// A message about client sessions. ZooKeeper only.
    Sessions(SessionMessage),
}

/// A message between ZooKeeper's members about client sessions. Only the leader expires sessions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SessionMessage {
    /// To the leader: recently active sessions, each with its timeout in milliseconds from now.
    /// Piggybacked on the ping reply.
    Touched(Vec<(i64, i32)>),
    /// To the leader: checks whether the session of a reconnecting client is still valid.
    Revalidate {
        /// The session id.
        session: i64,
        /// The session timeout in milliseconds.
        timeout: i32,
    },
    /// The leader's reply to `Revalidate`. If the session is valid, the requesting member now
    /// serves it.
    Revalidated {
        /// The session id.
        session: i64,
        /// Whether the session is still valid.
        valid: bool,
    },
}
