//! Raft messages. They are equivalent to etcd's raftpb.Message, but make invalid field combinations
//! unrepresentable.

use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Entry, EntryKind, NodeId, Position, Snapshot};

/// A message. The driver knows its sender and its receiver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The sender's term, with three exceptions. In `RequestPreVote` it is the term in which the
    /// sender would campaign. In a granted `PreVote` it is the request's term. It may be 0 in
    /// `Propose`, `ReadIndex`, `TransferLeadership` and one kind of `Refused`, which are
    /// independent of terms.
    pub term: u64,
    /// The content.
    pub body: Body,
}

impl Message {
    /// Whether this is the commit index that a member without a leader sends periodically. It is no
    /// response, and so does not show that the sender receives anything.
    pub fn is_shared_commit(&self) -> bool {
        self.term == 0 && matches!(self.body, Body::Refused { previous: 0, .. })
    }
}

/// The content of a message. etcd's name is in parentheses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// Requests a pre-vote for this term, without changing any term or vote (MsgPreVote; thesis
    /// §9.6).
    RequestPreVote {
        /// The last entry of the sender's log.
        last: Position,
    },
    /// Response to `RequestPreVote` (MsgPreVoteResp).
    PreVote {
        /// Whether the sender would vote for the receiver.
        granted: bool,
    },
    /// Requests a vote in this term (MsgVote; §5.2).
    RequestVote {
        /// The last entry of the sender's log.
        last: Position,
        /// Whether the campaign is part of a leadership transfer, which lets voters ignore the
        /// leader's lease (context `CampaignTransfer`; thesis §3.10).
        transfer: bool,
    },
    /// Response to `RequestVote` (MsgVoteResp).
    Vote {
        /// Whether the sender votes for the receiver.
        granted: bool,
    },
    /// From the leader: entries for the receiver's log (MsgApp; §5.3).
    Append {
        /// The entry that precedes `entries`. The receiver rejects the append if its log lacks this
        /// entry.
        previous: Position,
        /// Contiguous entries after `previous`. Empty if the leader is only probing or sending its
        /// commit index.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: u64,
    },
    /// Acknowledges `Append`: the sender's durable log matches the leader's up to `upto`
    /// (MsgAppResp). If `upto` is 0, it only conveys the sender's term.
    Appended {
        /// The index of the last entry that is known to equal the leader's.
        upto: u64,
    },
    /// Rejects `Append`: the sender's log lacks `previous` (MsgAppResp, reject). If `previous` and
    /// the term are both 0, it instead informs a leaderless member that `hint` is committed. If
    /// only `previous` is 0, it is a receipt for an append that the sender cannot acknowledge yet;
    /// etcd ignores it as a stale rejection.
    Refused {
        /// The index of the `previous` that is missing.
        previous: u64,
        /// The last entry at which the logs may match: the sender's last entry at or before
        /// `previous.index` whose term is at most `previous.epoch`.
        hint: Position,
    },
    /// The leader's heartbeat (MsgHeartbeat).
    Heartbeat {
        /// The leader's commit index, capped at the receiver's match index.
        commit: u64,
        /// Echoed in the response, to identify the ReadIndex round that it confirms.
        context: Bytes,
    },
    /// Response to `Heartbeat` (MsgHeartbeatResp).
    HeartbeatAck {
        /// The heartbeat's context.
        context: Bytes,
    },
    /// From the leader: a snapshot to install (MsgSnap; §7). It is emitted in
    /// `Output::SendSnapshot`, and the driver attaches the data. The receiving driver delivers it
    /// in `Input::SnapshotArrived` once the data is complete.
    InstallSnapshot {
        /// The snapshot's metadata.
        snapshot: Snapshot,
    },
    /// Client writes that a follower forwards to the leader (MsgProp). With a term, only the leader
    /// of that term accepts them; see
    /// [`Raft::set_accepts_bound_proposals`](crate::Raft::set_accepts_bound_proposals).
    Propose {
        /// Kind and data of each entry.
        proposals: Vec<(EntryKind, Bytes)>,
    },
    /// Requests the leader's commit index. The leader responds once a quorum has confirmed its
    /// leadership (MsgReadIndex; thesis §6.4). With a term, it also shows that the sender is in
    /// that term, and may be sent to the other voters as a poll; see
    /// [`Raft::set_accepts_bound_reads`](crate::Raft::set_accepts_bound_reads).
    ReadIndex {
        /// A request id chosen by the sender.
        context: Bytes,
    },
    /// Response to `ReadIndex` (MsgReadIndexResp).
    ReadIndexReady {
        /// The request's context. A response to a poll appends `?`, and confirms the read only
        /// together with a quorum of others.
        context: Bytes,
        /// The commit index. The read can be served once this entry is applied. 0 if the sender
        /// does not lead.
        index: u64,
    },
    /// Requests a leadership transfer (MsgTransferLeader).
    TransferLeadership {
        /// The transfer target.
        to: NodeId,
    },
    /// Makes the target of a leadership transfer campaign immediately (MsgTimeoutNow; thesis
    /// §3.10).
    TimeoutNow,
}
