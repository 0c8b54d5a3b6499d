//! The outputs of a protocol.

use crate::{
    Entry, HardState, LinkKind, LinkLoss, NodeId, Position, ReadId, SideMessage, Snapshot,
};
use alloc::vec::Vec;
use core::fmt;

/// An action that a protocol requests from its driver. The driver may run it at once: an output
/// that depends on a sync is emitted only after that sync.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output<M, D> {
    /// Write and sync the data, then report `Input::Persisted`. Several writes may be in flight;
    /// they must take effect in order.
    Persist(Persist),

    /// Send a message. Messages to one peer are sent in order. Raft tolerates loss, delay and
    /// duplication; Zab tolerates loss only when the link fails.
    Send {
        /// The receiver: a member of the configuration, or a peer that has sent this member a
        /// message (a new member does not know the leader from the log yet). Never this member
        /// itself.
        to: NodeId,
        /// The message.
        message: M,
    },

    /// Apply these committed entries in order, then report `Input::Applied`.
    Apply {
        /// Contiguous entries that follow the last applied entry.
        entries: Vec<Entry>,
    },

    /// The read can be served: the state machine has applied everything that was committed when the
    /// read was requested.
    ReadReady {
        /// The id from `Input::Read`.
        id: ReadId,
    },

    /// A request was dropped.
    Drop {
        /// The dropped request.
        what: Dropped,
        /// The reason for dropping it.
        reason: DropReason,
    },

    /// Read entries from the log on disk, then report `Input::Fetched`. At most one fetch is in
    /// flight per reader.
    Fetch(Fetch),

    /// Open a link. Zab only; Raft's driver maintains links automatically.
    Connect {
        /// The peer.
        peer: NodeId,
        /// The kind of link.
        link: LinkKind,
    },

    /// Close a link. Zab only.
    Disconnect {
        /// The peer.
        peer: NodeId,
        /// The kind of link.
        link: LinkKind,
        /// The cause, as the peer would observe it.
        why: LinkLoss,
    },

    /// Send the latest snapshot (Zab: the one named in the message) together with `message`, then
    /// report `Input::SnapshotSent`. At most one transfer is in flight per peer.
    SendSnapshot {
        /// The receiver.
        to: NodeId,
        /// The message that accompanies the snapshot data.
        message: M,
    },

    /// Durably replace the log and the state machine with the received snapshot, then report
    /// `Input::Installed`.
    InstallSnapshot {
        /// The snapshot's metadata.
        snapshot: Snapshot,
        /// Committed entries to install atomically with the snapshot, so that the result covers the
        /// last of them. Otherwise a crash could lose entries that the member has acknowledged. Zab
        /// only: a Raft snapshot is never behind the receiver's commit index.
        entries: Vec<Entry>,
    },

    /// A peer sent a message that is not part of log replication.
    SideMessageReceived {
        /// The sender.
        from: NodeId,
        /// The message.
        note: SideMessage,
    },

    /// This member's role, its epoch, or the leader that it follows changed.
    ChangeRole {
        /// The current epoch.
        epoch: u64,
        /// The current role.
        role: Role,
    },

    /// A protocol decision and its reason, for diagnostics.
    Explain(D),
}

/// Data to write and sync as one unit. If a crash tears the write, the surviving part must begin
/// with the hard state: a member that has an entry must also have the commit index that it knew
/// when the entry arrived.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Persist {
    /// Increases by one with each request.
    pub ticket: Ticket,
    /// The hard state, if it changed.
    pub hard_state: Option<HardState>,
    /// The log update, if any.
    pub append: Option<Append>,
}

/// A log update: an optional truncation followed by new entries.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Append {
    /// Existing entries after this position are truncated first.
    pub after: Position,
    /// Contiguous entries that follow `after`.
    pub entries: Vec<Entry>,
}

/// The sequence number of a persist request. It starts at 1 in each process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Ticket(pub u64);

/// A request to read entries from the log on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fetch {
    /// The reader that needs the entries.
    pub reader: FetchRecipient,
    /// The first index to read. For Zab this is a zxid. Zxids have gaps, so the result starts with
    /// the last entry at or before it, or with the log's first entry if that is its immediate
    /// successor. The result is empty if the log starts later.
    pub first: u64,
    /// The last index to read. For Zab this is a zxid.
    pub last: u64,
    /// Maximum payload bytes to read. The first entry is returned regardless of its size.
    pub budget: usize,
}

/// The consumer of fetched entries: the state machine or a peer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FetchRecipient {
    /// The state machine, when it lags behind the log, for example after a restart.
    Machine,
    /// A peer that needs entries that are no longer cached.
    Peer(NodeId),
}

/// The role of a member. ZooKeeper: LOOKING is a candidate; FOLLOWING and OBSERVING name the leader
/// that was elected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Follows `leader`, if it knows one.
    Follower {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// Requests pre-votes without incrementing its term (Raft thesis §9.6). Raft only.
    PreCandidate,
    /// Requests votes.
    Candidate,
    /// The leader of the current epoch.
    Leader,
    /// Receives the log but does not count toward quorums.
    Learner {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Role::Follower { .. } => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Leader => "leader",
            Role::Learner { .. } => "learner",
        })
    }
}

impl Role {
    /// The leader known to member `me` in this role.
    pub fn leader(self, me: NodeId) -> Option<NodeId> {
        match self {
            Role::Leader => Some(me),
            Role::Follower { leader } | Role::Learner { leader } => leader,
            Role::PreCandidate | Role::Candidate => None,
        }
    }
}

/// A request that the protocol has dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dropped {
    /// All commands of the last `Input::Propose`.
    Proposal,
    /// The read with this id.
    Read(ReadId),
    /// The last `Input::SendSideMessage`.
    Note,
    /// The pending leadership transfer.
    Transfer,
    /// The received snapshot.
    Snapshot,
    /// The last `Input::Reconfigure`.
    Reconfiguration,
}

/// The reason why a request was dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DropReason {
    /// No leader is known.
    NoLeader,
    /// This member is not the leader.
    NotLeader,
    /// A leadership transfer is in progress.
    Transferring,
    /// The leader changed before the request completed.
    LeaderChanged,
    /// Too much work is pending, such as an earlier membership change.
    Busy,
    /// The target is not a voter, or is this member itself.
    BadTarget,
    /// The request did not complete within an election timeout.
    TimedOut,
    /// The data is not newer than this member's state.
    Stale,
    /// The protocol does not support the request.
    Unsupported,
}
