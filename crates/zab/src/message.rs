//! The messages between ZooKeeper's servers. Field names follow the wire (`crates/zookeeper/wire` encodes them).

use crate::Vote;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Entry, LinkKind, Position, SessionNote};

/// A message. Two servers have two links, and each kind of message has its own.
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
    /// What the sender does.
    pub state: State,
    /// The sender's vote.
    pub vote: Vote,
    /// The sender's round of the election, its logical clock ("electionEpoch" on the wire).
    pub round: i64,
}

/// The state of a server, as its notifications report it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum State {
    /// It looks for a leader.
    Looking,
    /// It follows a leader, and votes.
    Following,
    /// It leads.
    Leading,
    /// It follows a leader as an observer, without a vote.
    Observing,
}

/// A message between a leader and its learner. ZooKeeper's name is in capitals.
///
/// The link delivers packets in order. When it is lost, everything on its way is lost with it.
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
    /// The leader tells its new epoch: LEADERINFO.
    LeaderInfo {
        /// The epoch.
        epoch: u64,
    },
    /// The learner has accepted the epoch: ACKEPOCH.
    AckEpoch {
        /// The learner's currentEpoch; `None` (−1 on the wire) if it had accepted this epoch before.
        current: Option<u64>,
        /// The last transaction in the learner's log; `None` (−1) if it does not trust its database.
        last: Option<Position>,
    },
    /// The next proposals continue the learner's log: DIFF.
    Diff {
        /// The leader's last committed transaction.
        upto: Position,
    },
    /// The learner cuts the end of its log. The next proposals continue what is left: TRUNC.
    Truncate {
        /// The last transaction to keep.
        to: Position,
    },
    /// A snapshot takes the place of the learner's data. The next proposals continue it: SNAP. This packet comes with
    /// `Output::SendSnapshot`, and the driver sends the snapshot's bytes after it. The learner's driver hands it over with
    /// `Input::SnapshotArrived`, once all bytes are there.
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
    /// The learner's log holds everything up to a transaction, on disk: ACK. The position (epoch, 0) acknowledges NEWLEADER, and UPTODATE.
    Ack {
        /// The last transaction that is synced.
        position: Position,
    },
    /// The leader proposes a transaction, for the learner's log: PROPOSAL. `entry.data` is the transaction with its header, byte for byte as in
    /// the log.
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
    /// A sign of life from the leader, and the learner's answer: PING.
    Ping {
        /// The leader's last proposal, or a value above its epoch if it confirms its leadership for a sync. The answer repeats it.
        last: Position,
        /// In the answer: the sessions that the learner has heard from since its last answer, with their time-outs in milliseconds.
        touched: Vec<(i64, i32)>,
    },
    /// The learner asks whether a client's session is still alive, or the leader answers: REVALIDATE. It never carries `SessionNote::Touched`.
    Revalidate(SessionNote),
    /// A client's write, for the leader to propose: REQUEST. The bytes are those of `Input::Tell`.
    Request(Bytes),
    /// The learner asks to be told when everything that is proposed by now is committed: REQUEST of type sync.
    SyncRequest,
    /// Answers `SyncRequest`, in the order of the requests: SYNC.
    Sync,
    /// A change of the configuration is committed: COMMITANDACTIVATE. Without [`Config::reconfiguration`](crate::Config) a server leaves a
    /// leader that says so.
    Activate {
        /// The change's transaction.
        position: Position,
    },
}
