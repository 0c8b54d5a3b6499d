//! The reasons for decisions.

use consensus::{NodeId, Position};
use core::fmt;
use core::time::Duration;

/// Why a server whose vote has a quorum no longer waits for a better one (`finalizeWait`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FinalizeWaitEndReason {
    /// No better vote arrived before the timeout.
    Silence {
        /// The time waited.
        lasted: Duration,
    },
    /// No better vote is possible: every voter has voted in this round, refuses connections on its
    /// election port, or is the leader that has just failed.
    AllVoted {
        /// The number of voters that have voted.
        voted: usize,
        /// The number of voters that are down or unreachable.
        absent: usize,
    },
}

/// The method that a leader uses to synchronize a learner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SyncMode {
    /// The leader sends the transactions that follow the learner's history: DIFF.
    Diff {
        /// The last committed transaction.
        upto: Position,
    },
    /// The learner first truncates transactions that the leader does not have: TRUNC.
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
    /// The leader's quorum port refuses connections: the process is down.
    LinkRefused,
    /// The server could not connect to the leader.
    Unreachable {
        /// The number of connection attempts.
        attempts: u32,
    },
    /// The leader timed out.
    Silence {
        /// Time since the last packet.
        lasted: Duration,
    },
    /// The leader's epoch is below the server's acceptedEpoch.
    OldEpoch {
        /// The leader's epoch.
        theirs: u64,
        /// The epoch that the server has accepted.
        accepted: u64,
    },
    /// A reconfig designated a different leader.
    LeadershipTransfer {
        /// The next leader.
        to: NodeId,
    },
    /// A reconfig changed the server from observer to participant or vice versa. The server
    /// reconnects in its new role.
    LearnerTypeChanged,
    /// The server no longer requires the voters that its list omits, or its leader belongs to a
    /// separate ensemble.
    Separated,
    /// The local disk is stalled.
    DiskStuck {
        /// Age of the oldest pending write.
        lasted: Duration,
    },
    /// The leader's history lacks a transaction that the server has committed.
    Diverged {
        /// That transaction.
        committed: Position,
    },
    /// The leader violated the protocol.
    ProtocolViolation {
        /// A description of the violation.
        what: &'static str,
    },
}

impl LeaveReason {
    /// Preferred name of [`Self::LearnerTypeChanged`].
    pub const ROLE_CHANGED: Self = Self::LearnerTypeChanged;
}

/// Why a leader stopped leading.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepDownReason {
    /// The leader lost contact with a quorum.
    QuorumLost {
        /// The number of reachable voters, including the leader.
        active: usize,
        /// The number of voters.
        of: usize,
        /// Time since the last contact with a quorum.
        lasted: Duration,
    },
    /// A phase of epoch establishment timed out without a quorum.
    QuorumTimeout {
        /// The phase that timed out.
        step: EpochPhase,
        /// The number of voters that completed the phase, including the leader.
        came: usize,
        /// The number of voters.
        of: usize,
        /// The time waited.
        waited: Duration,
    },
    /// A voter is looking for another leader, and the connected voters do not form a quorum.
    VoterLooksElsewhere {
        /// The LOOKING voter.
        voter: NodeId,
        /// The number of connected voters, including the leader.
        connected: usize,
        /// The number of voters.
        of: usize,
    },
    /// A follower has a more recent history than the leader, and should lead.
    FollowerAhead {
        /// The follower.
        follower: NodeId,
        /// The follower's currentEpoch and last transaction.
        theirs: (u64, Position),
        /// The leader's currentEpoch and last transaction.
        mine: (u64, Position),
    },
    /// A peer has accepted a later epoch than the leader's, so it cannot follow until an election
    /// starts a higher one.
    HigherEpoch {
        /// The server.
        peer: NodeId,
        /// The peer's acceptedEpoch.
        accepted: u64,
    },
    /// The local disk is stalled.
    DiskStuck {
        /// Age of the oldest pending write.
        lasted: Duration,
    },
    /// The epoch has no zxids left. The next election begins a new epoch.
    EpochFull {
        /// The last transaction of the epoch.
        last: Position,
    },
    /// The leader no longer requires the voters that its list omits.
    Separated,
    /// A reconfig removed the leader from the voters.
    Replaced {
        /// The next leader.
        by: NodeId,
    },
    /// A peer has a newer configuration. Only a server that knows that configuration may lead.
    StaleConfiguration {
        /// The server.
        peer: NodeId,
        /// The peer's configuration version.
        version: Position,
    },
    /// `Input::TransferLeadership` requested a leadership transfer.
    LeadershipTransfer {
        /// The successor that the leader will vote for; `None` if no server is eligible.
        to: Option<NodeId>,
    },
}

/// The phases between an election and the leader's first proposal. Each needs a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EpochPhase {
    /// Voters connect and report their acceptedEpoch (FOLLOWERINFO).
    Epoch,
    /// Voters accept the new epoch (ACKEPOCH).
    AckEpoch,
    /// Voters hold the leader's history (ACK of NEWLEADER).
    NewLeader,
}

/// Why this server disconnected a learner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DropLearnerReason {
    /// This server is not the leader.
    DoesNotLead,
    /// The learner connected during an election that this server did not win in time.
    NotElected {
        /// The time waited.
        waited: Duration,
    },
    /// The learner has a more recent history than the leader, but is not eligible to lead.
    Ahead {
        /// The learner's currentEpoch and last transaction.
        theirs: (u64, Position),
    },
    /// The learner has a newer configuration than the leader.
    NewerConfiguration {
        /// The learner's configuration version.
        version: Position,
    },
    /// The learner timed out.
    Silence {
        /// Time since the last packet.
        lasted: Duration,
    },
    /// The learner has not acknowledged a proposal.
    NoAck {
        /// The proposal.
        oldest: Position,
        /// Time since the proposal was sent.
        lasted: Duration,
    },
    /// The learner has too much unacknowledged data.
    Lags {
        /// The size of the unacknowledged proposals.
        bytes: usize,
    },
    /// The leader's log no longer holds the transactions that the learner needs.
    LogTooShort {
        /// The last transaction that the learner has.
        after: Position,
    },
    /// The snapshot did not reach the learner.
    SnapshotLost,
    /// The learner violated the protocol.
    ProtocolViolation {
        /// A description of the violation.
        what: &'static str,
    },
}

impl fmt::Display for FinalizeWaitEndReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FinalizeWaitEndReason::Silence { lasted } => {
                write!(f, "no better vote arrived within {}", DurationDisplay(*lasted))
            }
            FinalizeWaitEndReason::AllVoted { voted, absent: 0 } => {
                write!(f, "all {voted} have voted")
            }
            FinalizeWaitEndReason::AllVoted { voted, absent } => {
                write!(f, "no better vote is possible: {voted} voted, {absent} unreachable")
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
            LeaveReason::LinkLost => f.write_str("quorum connection lost"),
            LeaveReason::LinkRefused => f.write_str("connection refused"),
            LeaveReason::Unreachable { attempts } => {
                write!(f, "could not connect in {attempts} attempts")
            }
            LeaveReason::Silence { lasted } => {
                write!(f, "no message for {}", DurationDisplay(*lasted))
            }
            LeaveReason::DiskStuck { lasted } => {
                write!(f, "local transaction log write pending for {}", DurationDisplay(*lasted))
            }
            LeaveReason::LeadershipTransfer { to: NodeId(to) } => {
                write!(f, "reconfig designated server {to} as leader")
            }
            &LeaveReason::ROLE_CHANGED => {
                f.write_str("reconfig changed this server's role, reconnecting")
            }
            LeaveReason::Separated => {
                f.write_str("the ensemble has separated from the omitted servers")
            }
            LeaveReason::OldEpoch { theirs, accepted } => {
                write!(f, "leader's epoch {theirs} is below the accepted epoch {accepted}")
            }
            LeaveReason::Diverged { committed } => {
                write!(
                    f,
                    "the leader's history lacks the committed transaction {}",
                    ZxidDisplay(*committed)
                )
            }
            LeaveReason::ProtocolViolation { what } => f.write_str(what),
        }
    }
}

impl fmt::Display for StepDownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StepDownReason::QuorumLost { active, of, lasted } => {
                write!(
                    f,
                    "only {active} of {of} voters active in the last {}",
                    DurationDisplay(*lasted)
                )
            }
            StepDownReason::QuorumTimeout { step, came, of, waited } => {
                write!(f, "only {came} of {of} voters {step} within {}", DurationDisplay(*waited))
            }
            StepDownReason::VoterLooksElsewhere { voter: NodeId(voter), connected, of } => {
                write!(
                    f,
                    "server {voter} is looking for another leader, and only {connected} of {of} \
                     voters are connected"
                )
            }
            StepDownReason::FollowerAhead { follower: NodeId(follower), theirs, mine } => {
                write!(
                    f,
                    "follower {follower} is ahead, at epoch {} zxid {}",
                    theirs.0,
                    ZxidDisplay(theirs.1)
                )?;
                write!(f, " (local: epoch {} zxid {})", mine.0, ZxidDisplay(mine.1))
            }
            StepDownReason::HigherEpoch { peer: NodeId(peer), accepted } => {
                write!(
                    f,
                    "server {peer} has accepted epoch {accepted}, so a higher epoch is required"
                )
            }
            StepDownReason::DiskStuck { lasted } => {
                write!(f, "transaction log write pending for {}", DurationDisplay(*lasted))
            }
            StepDownReason::EpochFull { last } => {
                write!(f, "zxid counter exhausted at {}", ZxidDisplay(*last))
            }
            StepDownReason::Separated => {
                f.write_str("the ensemble has separated from the omitted servers")
            }
            StepDownReason::Replaced { by: NodeId(by) } => {
                write!(f, "reconfig designated server {by} as leader")
            }
            StepDownReason::StaleConfiguration { peer: NodeId(peer), version } => {
                write!(f, "server {peer} has the newer configuration {}", ZxidDisplay(*version))
            }
            StepDownReason::LeadershipTransfer { to: Some(NodeId(to)) } => {
                write!(f, "transferring leadership to {to}")
            }
            StepDownReason::LeadershipTransfer { to: None } => {
                f.write_str("transferring leadership")
            }
        }
    }
}

impl fmt::Display for EpochPhase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            EpochPhase::Epoch => "connected",
            EpochPhase::AckEpoch => "accepted the epoch",
            EpochPhase::NewLeader => "acknowledged NEWLEADER",
        })
    }
}

impl fmt::Display for DropLearnerReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DropLearnerReason::DoesNotLead => f.write_str("this server is not the leader"),
            DropLearnerReason::NotElected { waited } => {
                write!(f, "this server was not elected within {}", DurationDisplay(*waited))
            }
            DropLearnerReason::Ahead { theirs } => {
                write!(
                    f,
                    "learner is ahead, at epoch {} zxid {}, but not eligible to lead",
                    theirs.0,
                    ZxidDisplay(theirs.1)
                )
            }
            DropLearnerReason::NewerConfiguration { version } => {
                write!(f, "learner has the newer configuration {}", ZxidDisplay(*version))
            }
            DropLearnerReason::Silence { lasted } => {
                write!(f, "no message for {}", DurationDisplay(*lasted))
            }
            DropLearnerReason::NoAck { oldest, lasted } => {
                write!(
                    f,
                    "proposal {} unacknowledged for {}",
                    ZxidDisplay(*oldest),
                    DurationDisplay(*lasted)
                )
            }
            DropLearnerReason::Lags { bytes } => {
                write!(f, "too far behind, {bytes} bytes unacknowledged")
            }
            DropLearnerReason::LogTooShort { after } => {
                write!(f, "transactions after {} are no longer in the log", ZxidDisplay(*after))
            }
            DropLearnerReason::SnapshotLost => f.write_str("snapshot transfer failed"),
            DropLearnerReason::ProtocolViolation { what } => f.write_str(what),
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
pub(crate) struct DurationDisplay(pub(crate) Duration);

impl fmt::Display for DurationDisplay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_millis() {
            millis @ ..1_000 => write!(f, "{millis} ms"),
            millis => write!(f, "{}.{} s", millis / 1_000, millis / 100 % 10),
        }
    }
}
