//! The messages between ZooKeeper's servers. Field names follow the wire (`crates/zookeeper/wire`
//! encodes them).

use crate::Vote;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Entry, LinkKind, Position, SessionMessage};

/// A peer message. Each variant uses a separate connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// Over the election port (3888).
    Notification(Notification),
    /// Over the quorum port (2888), between a leader and its learner.
    Packet(Packet),
}

impl Message {
    /// The link that this message travels over.
    pub fn link(&self) -> LinkKind {
        match self {
            Message::Notification(_) => LinkKind::Election,
            Message::Packet(_) => LinkKind::Quorum,
        }
    }
}

/// A server's vote in the election.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Notification {
    /// The sender's state.
    pub state: State,
    /// The sender's vote.
    pub vote: Vote,
    /// The sender's round of the election, its logical clock ("electionEpoch" on the wire).
    pub round: i64,
}

/// The state of a server, as its notifications report it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum State {
    /// Electing a leader.
    Looking,
    /// Following a leader as a voter.
    Following,
    /// Acting as the leader.
    Leading,
    /// Following a leader as a non-voting observer.
    Observing,
}

/// A message between a leader and a learner. ZooKeeper's packet types are given in capitals.
///
/// Packets are delivered in order. A disconnect loses all packets in flight.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Packet {
    /// A learner's first packet: FOLLOWERINFO, OBSERVERINFO.
    LearnerInfo {
        /// The learner's acceptedEpoch.
        accepted: u64,
        /// Whether the learner is an observer.
        observer: bool,
        /// The version of the learner's configuration.
        config_version: u64,
    },
    /// Announces the new epoch: LEADERINFO.
    LeaderInfo {
        /// The epoch.
        epoch: u64,
    },
    /// The learner has accepted the epoch: ACKEPOCH.
    AckEpoch {
        /// The learner's currentEpoch; `None` (−1 on the wire) if it had accepted this epoch
        /// before.
        current: Option<u64>,
        /// The last transaction in the learner's log; `None` (−1) if it does not trust its
        /// database.
        last: Option<Position>,
    },
    /// The next proposals continue the learner's log: DIFF.
    Diff {
        /// The leader's last committed transaction.
        upto: Position,
    },
    /// The learner must truncate its log before appending the next proposals: TRUNC.
    Truncate {
        /// The last transaction to keep.
        to: Position,
    },
    /// A snapshot replaces the learner's data, and the next proposals follow it: SNAP. Emitted with
    /// `Output::SendSnapshot`; the driver sends the snapshot data after the packet. The receiving
    /// driver reports `Input::SnapshotArrived` when the transfer is complete.
    Snapshot {
        /// The last transaction that the snapshot covers.
        position: Position,
    },
    /// The leader has sent its whole history: NEWLEADER.
    NewLeader {
        /// The leader's epoch.
        epoch: u64,
    },
    /// A quorum holds the leader's history, so the learner may serve clients: UPTODATE.
    UpToDate,
    /// The learner's log is durable up to a transaction: ACK. The position (epoch, 0) acknowledges
    /// NEWLEADER and UPTODATE.
    Ack {
        /// The last transaction that is synced.
        position: Position,
    },
    /// The leader proposes a transaction, for the learner's log: PROPOSAL. `entry.data` is the
    /// transaction with its header, byte for byte as in the log.
    Proposal {
        /// The transaction.
        entry: Entry,
    },
    /// A quorum has the transaction on disk: COMMIT.
    Commit {
        /// The transaction.
        position: Position,
    },
    /// A committed transaction, for an observer: INFORM.
    Inform {
        /// The transaction.
        entry: Entry,
    },
    /// The leader's heartbeat, or the learner's reply: PING.
    Ping {
        /// The leader's last proposal, or a value above its epoch in a leadership probe for a sync.
        /// The reply echoes it, except that a learner with a failure detector replies to
        /// [`Packet::HEARTBEAT`] with another reserved value.
        last: Position,
        /// In a reply, the sessions touched since the previous reply, with their timeouts in
        /// milliseconds.
        touched: Vec<(i64, i32)>,
    },
    /// A session validation request or its reply: REVALIDATE. Never carries
    /// `SessionMessage::Touched`.
    Revalidate(SessionMessage),
    /// A client's write, for the leader to propose: REQUEST. The bytes are those of
    /// `Input::SendSideMessage`.
    Request(Bytes),
    /// Requests a SYNC once all current proposals are committed: REQUEST of type sync.
    SyncRequest,
    /// The reply to `SyncRequest`, in request order: SYNC.
    Sync,
    /// Commits a reconfig: COMMITANDACTIVATE. A server without
    /// [`Config::reconfiguration`](crate::Config) disconnects on receiving it.
    Activate {
        /// The reconfig transaction.
        position: Position,
    },
}
