//! The reasons for decisions.

use consensus::{NodeId, Position};
use core::fmt;
use core::time::Duration;

/// Why a server whose vote has a quorum no longer waits for a better one (`finalizeWait`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FinalizeWaitEndReason {
    /// No better vote came in time.
    Silence {
        /// How long the server waited.
        lasted: Duration,
    },
    /// No voter is left that could have a better vote: each has voted in this round, or its election port refuses connections.
    NobodyLeft {
        /// How many voters have voted.
        voted: usize,
        /// How many voters do not run.
        absent: usize,
    },
}

/// How a leader brings a learner's history up to its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyncMode {
    /// The leader sends the transactions that follow the learner's history: DIFF.
    Diff {
        /// The last committed transaction.
        upto: Position,
    },
    /// The learner first cuts transactions that the leader does not have: TRUNC.
    Truncate {
        /// The last transaction that the learner keeps.
        to: Position,
    },
    /// The leader sends a snapshot, and then the transactions that follow it: SNAP.
    Snapshot {
        /// The last transaction that the snapshot covers.
        position: Position,
    },
}

/// Why a server stopped following its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaveReason {
    /// The quorum link to the leader is lost.
    LinkLost,
    /// The leader's quorum port refuses connections: its process is gone.
    LinkRefused,
    /// The server could not connect to the leader.
    Unreachable {
        /// How often it tried.
        attempts: u32,
    },
    /// The leader was silent.
    Silence {
        /// For how long.
        lasted: Duration,
    },
    /// The leader leads an older epoch than the server has accepted.
    OldEpoch {
        /// The leader's epoch.
        theirs: u64,
        /// The epoch that the server has accepted.
        accepted: u64,
    },
    /// The list of servers has changed, and the leader is none any more. It named the next one.
    HandsOver {
        /// The next leader.
        to: NodeId,
    },
    /// The list of servers has changed, and the server is no observer any more, or is one now. It comes back as what it is.
    OtherPart,
    /// The server's own disk does not answer.
    DiskStuck {
        /// How long its write has been open.
        lasted: Duration,
    },
    /// The leader sent a packet that no correct leader sends there.
    Nonsense {
        /// What is wrong with the packet.
        what: &'static str,
    },
}

/// Why a leader stopped leading.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepDownReason {
    /// It heard from no quorum.
    QuorumLost {
        /// How many voters it heard from, itself included.
        heard: usize,
        /// The number of voters.
        of: usize,
        /// For how long.
        lasted: Duration,
    },
    /// It was elected, but no quorum took the next step towards following it in time.
    NotEnoughCame {
        /// The step.
        step: EpochPhase,
        /// How many voters took it, itself included.
        came: usize,
        /// The number of voters.
        of: usize,
        /// How long the leader waited.
        waited: Duration,
    },
    /// A voter looks for another leader, and the voters that are connected to this one are no quorum.
    VoterLooksElsewhere {
        /// The voter that looks for a leader.
        voter: NodeId,
        /// How many voters are connected, the leader included.
        connected: usize,
        /// The number of voters.
        of: usize,
    },
    /// A follower has a fresher history than the leader, and should lead.
    FollowerAhead {
        /// The follower.
        follower: NodeId,
        /// The follower's currentEpoch and last transaction.
        theirs: (u64, Position),
        /// The leader's currentEpoch and last transaction.
        mine: (u64, Position),
    },
    /// A server has accepted a later epoch than the leader's, and can follow only in an epoch after that. The next election brings one.
    PromisedElsewhere {
        /// The server.
        peer: NodeId,
        /// The epoch that it has accepted.
        accepted: u64,
    },
    /// Its own disk does not answer.
    DiskStuck {
        /// How long its write has been open.
        lasted: Duration,
    },
    /// The epoch has no zxids left. The next election begins a new epoch.
    EpochFull {
        /// The last transaction of the epoch.
        last: Position,
    },
    /// The list of servers has changed, and it is no voter any more. It named the next leader.
    Replaced {
        /// The next leader.
        by: NodeId,
    },
    /// A peer uses a later list of servers than the leader. Only a server that knows that list may lead.
    OldList {
        /// The server.
        peer: NodeId,
        /// The version of its list.
        version: Position,
    },
    /// It hands leadership over, as `Input::TransferLeadership` asked.
    HandsOver {
        /// The server that it will vote for; `None` if no other is fit to lead.
        to: Option<NodeId>,
    },
}

/// The steps between an election and the leader's first proposal. Each needs a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EpochPhase {
    /// Voters connect and tell which epoch they have accepted (FOLLOWERINFO).
    Epoch,
    /// Voters accept the new epoch (ACKEPOCH).
    AckEpoch,
    /// Voters hold the leader's history (ACK of NEWLEADER).
    NewLeader,
}

/// Why a server closed the link of a learner. "The server" here is the one that closed it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DropLearnerReason {
    /// The server does not lead.
    DoesNotLead,
    /// The learner took the server for its leader while the server was still in the election, and the server did not win in time.
    CameTooEarly {
        /// How long the learner waited.
        waited: Duration,
    },
    /// The learner has a fresher history than the leader, but is not one that can lead.
    Ahead {
        /// The learner's currentEpoch and last transaction.
        theirs: (u64, Position),
    },
    /// The learner goes by a later list of servers than the leader.
    LaterList {
        /// The version of its list.
        version: Position,
    },
    /// The learner was silent.
    Silence {
        /// For how long.
        lasted: Duration,
    },
    /// The learner has not acknowledged a proposal.
    NoAck {
        /// The proposal.
        oldest: Position,
        /// For how long.
        lasted: Duration,
    },
    /// The learner has too many proposals to acknowledge.
    Lags {
        /// Their bytes.
        bytes: usize,
    },
    /// The leader's log no longer holds the transactions that the learner needs.
    LogTooShort {
        /// The last transaction that the learner has.
        after: Position,
    },
    /// The snapshot did not reach the learner.
    SnapshotLost,
    /// The learner sent a packet that no correct learner sends there.
    Nonsense {
        /// What is wrong with the packet.
        what: &'static str,
    },
}

impl fmt::Display for FinalizeWaitEndReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FinalizeWaitEndReason::Silence { lasted } => write!(f, "no better vote came for {}", ShownDuration(*lasted)),
            FinalizeWaitEndReason::NobodyLeft { voted, absent: 0 } => write!(f, "all {voted} have voted"),
            FinalizeWaitEndReason::NobodyLeft { voted, absent } => {
                write!(f, "nobody is left who could vote better: {voted} have voted, {absent} not running")
            }
        }
    }
}

impl fmt::Display for SyncMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SyncMode::Diff { upto } => write!(f, "DIFF up to {}", ZxidDisplay(*upto)),
            SyncMode::Truncate { to } => write!(f, "TRUNC to {}", ZxidDisplay(*to)),
            SyncMode::Snapshot { position } => write!(f, "SNAP at {}", ZxidDisplay(*position)),
        }
    }
}

impl fmt::Display for LeaveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LeaveReason::LinkLost => f.write_str("its quorum link is gone"),
            LeaveReason::LinkRefused => f.write_str("no process listens there any more"),
            LeaveReason::Unreachable { attempts } => write!(f, "could not connect in {attempts} attempts"),
            LeaveReason::Silence { lasted } => write!(f, "heard nothing for {}", ShownDuration(*lasted)),
            LeaveReason::DiskStuck { lasted } => write!(f, "its own log write has been open for {}", ShownDuration(*lasted)),
            LeaveReason::HandsOver { to: NodeId(to) } => write!(f, "the servers have changed, and {to} leads from now on"),
            LeaveReason::OtherPart => f.write_str("the servers have changed, and this one comes back in another part"),
            LeaveReason::OldEpoch { theirs, accepted } => {
                write!(f, "it leads epoch {theirs}, and this server has accepted {accepted}")
            }
            LeaveReason::Nonsense { what } => f.write_str(what),
        }
    }
}

impl fmt::Display for StepDownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StepDownReason::QuorumLost { heard, of, lasted } => {
                write!(f, "heard from {heard} of {of} for {}", ShownDuration(*lasted))
            }
            StepDownReason::NotEnoughCame { step, came, of, waited } => {
                write!(f, "{came} of {of} {step} in {}", ShownDuration(*waited))
            }
            StepDownReason::VoterLooksElsewhere { voter: NodeId(voter), connected, of } => {
                write!(f, "{voter} looks for another leader, and only {connected} of {of} are connected")
            }
            StepDownReason::FollowerAhead { follower: NodeId(follower), theirs, mine } => {
                write!(f, "{follower} has fresher data, epoch {} zxid {}", theirs.0, ZxidDisplay(theirs.1))?;
                write!(f, ", mine: epoch {} zxid {}", mine.0, ZxidDisplay(mine.1))
            }
            StepDownReason::PromisedElsewhere { peer: NodeId(peer), accepted } => {
                write!(f, "{peer} has accepted epoch {accepted} and can only follow in a later one")
            }
            StepDownReason::DiskStuck { lasted } => write!(f, "its log write has been open for {}", ShownDuration(*lasted)),
            StepDownReason::EpochFull { last } => write!(f, "the zxids of its epoch are used up at {}", ZxidDisplay(*last)),
            StepDownReason::Replaced { by: NodeId(by) } => write!(f, "the servers have changed, and {by} leads from now on"),
            StepDownReason::OldList { peer: NodeId(peer), version } => {
                write!(f, "{peer} goes by a later list of servers, of {}", ZxidDisplay(*version))
            }
            StepDownReason::HandsOver { to: Some(NodeId(to)) } => write!(f, "hands over, and votes for {to}"),
            StepDownReason::HandsOver { to: None } => f.write_str("hands over"),
        }
    }
}

impl fmt::Display for EpochPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            EpochPhase::Epoch => "came",
            EpochPhase::AckEpoch => "accepted the epoch",
            EpochPhase::NewLeader => "had its history",
        })
    }
}

impl fmt::Display for DropLearnerReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DropLearnerReason::DoesNotLead => f.write_str("does not lead"),
            DropLearnerReason::CameTooEarly { waited } => write!(f, "did not come to lead within {}", ShownDuration(*waited)),
            DropLearnerReason::Ahead { theirs } => {
                write!(f, "it has fresher data, epoch {} zxid {}, and cannot lead", theirs.0, ZxidDisplay(theirs.1))
            }
            DropLearnerReason::LaterList { version } => {
                write!(f, "it goes by a later list of servers, of {}", ZxidDisplay(*version))
            }
            DropLearnerReason::Silence { lasted } => write!(f, "heard nothing for {}", ShownDuration(*lasted)),
            DropLearnerReason::NoAck { oldest, lasted } => {
                write!(f, "it has not acknowledged {} for {}", ZxidDisplay(*oldest), ShownDuration(*lasted))
            }
            DropLearnerReason::Lags { bytes } => write!(f, "it has left {bytes} bytes unconfirmed"),
            DropLearnerReason::LogTooShort { after } => write!(f, "the log no longer holds what follows {}", ZxidDisplay(*after)),
            DropLearnerReason::SnapshotLost => f.write_str("the snapshot did not get there"),
            DropLearnerReason::Nonsense { what } => f.write_str(what),
        }
    }
}

/// Displays a position as a zxid.
pub(crate) struct ZxidDisplay(pub(crate) Position);

impl fmt::Display for ZxidDisplay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", (self.0.epoch << 32) | (self.0.index & 0xffff_ffff))
    }
}

/// Displays a duration: milliseconds below a second, then seconds with one decimal.
pub(crate) struct ShownDuration(pub(crate) Duration);

impl fmt::Display for ShownDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_millis() {
            millis @ ..1_000 => write!(f, "{millis} ms"),
            millis => write!(f, "{}.{} s", millis / 1_000, millis / 100 % 10),
        }
    }
}
