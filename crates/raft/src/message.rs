//! The messages between Raft members. They carry what etcd's raftpb.Message carries, in types that allow no wrong combination.

use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Entry, EntryKind, NodeId, Position, Snapshot};

/// A message. The driver knows its sender and its receiver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The sender's term, with three exceptions. In `RequestPreVote` it is the term in which the sender would stand. In a granted `PreVote` it
    /// is the request's term. In `Propose`, `ReadIndex`, `TransferLeadership` and one kind of `Refused` it may be 0, because these belong to no term.
    pub term: u64,
    /// The content.
    pub body: Body,
}

/// The content of a message. etcd's name is in parentheses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// Asks whether the receiver would vote for the sender in this term. Changes no term and no vote (MsgPreVote; thesis §9.6).
    RequestPreVote {
        /// The last entry of the sender's log.
        last: Position,
    },
    /// Answers `RequestPreVote` (MsgPreVoteResp).
    PreVote {
        /// Whether the sender would vote for the receiver.
        granted: bool,
    },
    /// Asks for the receiver's vote in this term (MsgVote; §5.2).
    RequestVote {
        /// The last entry of the sender's log.
        last: Position,
        /// Whether the leader told the sender to stand. Then a voter may answer yes although it has just heard from that leader (context
        /// `CampaignTransfer`; thesis §3.10).
        transfer: bool,
    },
    /// Answers `RequestVote` (MsgVoteResp).
    Vote {
        /// Whether the sender votes for the receiver.
        granted: bool,
    },
    /// From the leader: entries for the receiver's log (MsgApp; §5.3).
    Append {
        /// The entry just before them in the leader's log. The receiver refuses them if its own log does not hold it.
        previous: Position,
        /// The entries after `previous`, without gaps. None if the leader only asks whether `previous` is there, or tells its commit index.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: u64,
    },
    /// Answers `Append`: the sender's log equals the leader's up to `upto`, on disk (MsgAppResp). With `upto` 0 it tells only the sender's
    /// term.
    Appended {
        /// The index of the last entry that is known to equal the leader's.
        upto: u64,
    },
    /// Answers `Append`: the sender's log does not hold `previous` (MsgAppResp, reject). With `previous` 0 and term 0 it answers nothing, and tells a
    /// member that cannot find a leader that `hint` is committed.
    Refused {
        /// The index of the `previous` that is missing.
        previous: u64,
        /// The last entry up to which the two logs may still agree: the sender's last one at or before `previous.index` whose term is at most
        /// `previous.epoch`.
        hint: Position,
    },
    /// From the leader: it still leads (MsgHeartbeat).
    Heartbeat {
        /// The last index that is committed and that the receiver's log is known to hold.
        commit: u64,
        /// Comes back in the answer. It tells the leader which reads the answer confirms (ReadIndex).
        context: Bytes,
    },
    /// Answers `Heartbeat` (MsgHeartbeatResp).
    HeartbeatAck {
        /// The heartbeat's context.
        context: Bytes,
    },
    /// From the leader: a snapshot to install (MsgSnap; §7). It comes with `Output::SendSnapshot`, and the driver sends the snapshot's bytes
    /// along. The receiver's driver hands it over with `Input::SnapshotArrived`, once all bytes are there.
    InstallSnapshot {
        /// What the snapshot covers.
        snapshot: Snapshot,
    },
    /// From a follower: its clients' writes, for the leader to propose (MsgProp).
    Propose {
        /// Kind and data of each entry.
        proposals: Vec<(EntryKind, Bytes)>,
    },
    /// Asks the leader for its commit index. The leader answers once a quorum has confirmed that it still leads (MsgReadIndex; thesis §6.4).
    ReadIndex {
        /// Names the question. The sender chooses it.
        context: Bytes,
    },
    /// Answers `ReadIndex` (MsgReadIndexResp).
    ReadIndexReady {
        /// The question's context.
        context: Bytes,
        /// The commit index. The read is answered once this entry is applied.
        index: u64,
    },
    /// Asks the leader to hand leadership to `to` (MsgTransferLeader).
    TransferLeadership {
        /// The member that is to lead.
        to: NodeId,
    },
    /// From the leader, which hands leadership over: the receiver is to stand for election at once (MsgTimeoutNow; thesis §3.10).
    TimeoutNow,
}
