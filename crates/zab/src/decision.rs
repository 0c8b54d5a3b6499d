//! The decisions of a server, with their reasons. They are structured data; `Display` formats them
//! as sentences.

use crate::Vote;
use crate::reason::{
    DropLearnerReason, DurationDisplay, FinalizeWaitEndReason, LeaveReason, StepDownReason,
    SyncMode, ZxidDisplay,
};
use consensus::{NodeId, Position};
use core::fmt;
use core::time::Duration;

/// A protocol decision and its reason. `Display` formats it as a log message.
///
/// "This server" is the one that emitted the decision with `Output::Explain`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Decision {
    /// This server started an election.
    ElectionStarted {
        /// The election's round (logical clock).
        round: i64,
        /// The initial vote: for itself, or [`Vote::NONE`] for an observer and for a voter that
        /// reaches no quorum or has a slow disk.
        vote: Vote,
    },
    /// This server started an election without voting, because its empty database is untrusted.
    UntrustedElectionStarted {
        /// The election's round.
        round: i64,
    },
    /// This server has less data than it once had, so its vote does not count for now.
    Forgot {
        /// A committed position that it had synced. Zero if it is only known to have been emptied.
        recorded: Position,
        /// Its last transaction now.
        last: Position,
    },
    /// This server votes again without having caught up: no voter has a later history, or an
    /// operator has accepted the loss.
    VotesAgain {
        /// Its last transaction.
        last: Position,
    },
    /// This server detected a process pause from an overdue timer, and granted its peers another
    /// half timeout.
    Paused {
        /// Time since the timer expired.
        lasted: Duration,
    },
    /// This server joined a later election round.
    JoinedRound {
        /// The later round.
        round: i64,
        /// The previous round.
        left: i64,
        /// The peer that reported the later round.
        from: NodeId,
    },
    /// This server adopted a better vote.
    Prefers {
        /// The better vote.
        vote: Vote,
        /// The previous vote.
        over: Vote,
    },
    /// The resend interval elapsed without a quorum for this server's vote.
    NoQuorum {
        /// The number of voters that agree, including this server.
        agree: usize,
        /// The number of voters.
        of: usize,
    },
    /// A quorum agrees with this server's vote, which ends the election.
    Elected {
        /// The elected leader.
        leader: NodeId,
        /// The election's round.
        round: i64,
        /// The number of voters that agree.
        agree: usize,
        /// The number of voters.
        of: usize,
        /// Why this server no longer waits for a better vote.
        because: FinalizeWaitEndReason,
    },
    /// This server joined a leader that was already elected.
    Joins {
        /// The leader.
        leader: NodeId,
        /// The round in which it was elected.
        round: i64,
    },
    /// This server is the established leader: a quorum has its history.
    Leads {
        /// The new epoch.
        epoch: u64,
        /// The last transaction of its history.
        last: Position,
        /// The number of synchronized voters, including the leader.
        have: usize,
        /// The number of voters.
        of: usize,
    },
    /// This server received UPTODATE and may serve clients.
    Serves {
        /// The leader.
        leader: NodeId,
        /// The leader's epoch.
        epoch: u64,
    },
    /// This leader started to synchronize a learner.
    LearnerSyncStarted {
        /// The learner.
        learner: NodeId,
        /// The learner's last transaction; `None` if its database is untrusted.
        from: Option<Position>,
        /// The synchronization mode.
        sync: SyncMode,
    },
    /// This server is backing off from a leader after several consecutive short-lived connections.
    Backoff {
        /// The leader.
        leader: NodeId,
        /// The number of consecutive failures.
        times: u32,
        /// The backoff delay.
        pause: Duration,
    },
    /// This server acted on server lists that have no quorum of voters in common.
    Split(crate::SplitDecision),
    /// This server started to synchronize with its leader.
    SyncStarted {
        /// The leader.
        leader: NodeId,
        /// The last transaction that this server has.
        from: Position,
        /// The synchronization mode.
        sync: SyncMode,
    },
    /// This server requested a snapshot, because TRUNC would remove applied transactions, because
    /// DIFF or TRUNC is incomplete or invalid, or because its history is corrupt.
    WantsSnapshot {
        /// The leader.
        leader: NodeId,
        /// The last transaction that DIFF or TRUNC would keep; zero if the history is corrupt.
        cut: Position,
        /// The last transaction that its state machine has applied.
        applied: Position,
    },
    /// A reconfiguration took effect.
    Reconfigured {
        /// The position of the reconfig transaction.
        version: Position,
        /// The number of voters in the new membership.
        voters: usize,
    },
    /// This server stopped following its leader.
    Left {
        /// The leader.
        leader: NodeId,
        /// The reason.
        because: LeaveReason,
    },
    /// This server stopped leading.
    StoppedLeading {
        /// The epoch that it led; `None` if it had not begun one yet.
        epoch: Option<u64>,
        /// The reason.
        because: StepDownReason,
    },
    /// This server disconnected a learner, or a peer that mistook it for the leader.
    LearnerDropped {
        /// The other server.
        learner: NodeId,
        /// The reason.
        because: DropLearnerReason,
    },
    /// This server ignored a message that violates the protocol.
    ProtocolViolation {
        /// The sender.
        from: NodeId,
        /// A description of the violation.
        what: &'static str,
    },
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decision::ElectionStarted { round, vote } if vote.leader < 0 => {
                write!(f, "started election round {round}")
            }
            Decision::ElectionStarted { round, vote } => {
                write!(f, "started election round {round}: voting for {}", VoteDisplay(*vote))
            }
            Decision::UntrustedElectionStarted { round } => {
                write!(
                    f,
                    "started election round {round} without voting: the empty database is \
                     untrusted"
                )
            }
            Decision::Forgot { recorded: Position::ZERO, .. } => f.write_str(
                "the data directory is empty, but the ensemble has a history. Not voting until a \
                 leader has sent the data, or all other voters have responded",
            ),
            Decision::Forgot { recorded, last } => write!(
                f,
                "the data directory was emptied or put back to a copy: it ends at {}, but had \
                 reached {}. Not voting until a leader has sent the data, or all other voters have \
                 responded",
                ZxidDisplay(*last),
                ZxidDisplay(*recorded)
            ),
            Decision::VotesAgain { last } => {
                write!(
                    f,
                    "voting again at {}: no voter has later data, or the loss was accepted",
                    ZxidDisplay(*last)
                )
            }
            Decision::Paused { lasted } => {
                write!(
                    f,
                    "paused for at least {}: waiting for the next heartbeat",
                    DurationDisplay(*lasted)
                )
            }
            Decision::JoinedRound { round, left, from: NodeId(from) } => {
                write!(f, "advanced from round {left} to round {round} of server {from}")
            }
            Decision::Prefers { vote, over } => fmt_vote_change(f, *vote, *over),
            Decision::NoQuorum { agree, of } => {
                write!(f, "no quorum: {agree} of {of} voters agree")
            }
            Decision::Elected { leader: NodeId(leader), round, agree, of, because } => {
                write!(
                    f,
                    "{leader} is elected in round {round}: {agree} of {of} voters agree, and \
                     {because}"
                )
            }
            Decision::Joins { leader: NodeId(leader), round } => {
                write!(f, "joining {leader}: leader since round {round}")
            }
            Decision::Backoff { leader: NodeId(leader), times, pause } => {
                write!(
                    f,
                    "rejected by leader {leader} {times} times in a row: retrying in {}",
                    DurationDisplay(*pause)
                )
            }
            Decision::Split(decision) => decision.fmt(f),
            Decision::Leads { epoch, last, have, of } => {
                write!(
                    f,
                    "leading epoch {epoch}: {have} of {of} voters are synced up to {}",
                    ZxidDisplay(*last)
                )
            }
            Decision::Serves { leader: NodeId(leader), epoch } => {
                write!(f, "following {leader} in epoch {epoch} and serving clients")
            }
            Decision::LearnerSyncStarted { learner: NodeId(learner), from: Some(from), sync } => {
                write!(f, "syncing learner {learner} from {}: {sync}", ZxidDisplay(*from))
            }
            Decision::LearnerSyncStarted { learner: NodeId(learner), from: None, sync } => {
                write!(f, "syncing learner {learner}, which has no trusted data: {sync}")
            }
            Decision::SyncStarted { leader: NodeId(leader), from, sync } => {
                write!(f, "syncing with leader {leader} from {}: {sync}", ZxidDisplay(*from))
            }
            Decision::WantsSnapshot { leader: NodeId(leader), cut: Position::ZERO, .. } => {
                write!(f, "requesting a snapshot from leader {leader}: no local data is usable")
            }
            Decision::WantsSnapshot { leader: NodeId(leader), cut, applied } => {
                let cut = ZxidDisplay(*cut);
                let applied = ZxidDisplay(*applied);
                write!(
                    f,
                    "requesting a snapshot from leader {leader}: cannot continue from {cut}, \
                     applied up to {applied}"
                )
            }
            Decision::Reconfigured { version, voters: 1 } => {
                write!(f, "activated configuration {} with 1 voter", ZxidDisplay(*version))
            }
            Decision::Reconfigured { version, voters } => {
                write!(f, "activated configuration {} with {voters} voters", ZxidDisplay(*version))
            }
            Decision::Left { leader: NodeId(leader), because } => {
                write!(f, "stopped following {leader}: {because}")
            }
            Decision::StoppedLeading { epoch: Some(epoch), because } => {
                write!(f, "stopped leading epoch {epoch}: {because}")
            }
            Decision::StoppedLeading { epoch: None, because } => {
                write!(f, "stopped leading: {because}")
            }
            Decision::LearnerDropped { learner: NodeId(learner), because } => {
                write!(f, "disconnected learner {learner}: {because}")
            }
            Decision::ProtocolViolation { from: NodeId(from), what } => {
                write!(f, "ignored a message from server {from}: {what}")
            }
        }
    }
}

/// Explains a vote change by the first field that differs.
fn fmt_vote_change(f: &mut fmt::Formatter<'_>, vote: Vote, previous: Vote) -> fmt::Result {
    if previous.leader < 0 {
        return write!(f, "voting for {}", vote.leader);
    }
    write!(f, "changed vote to {} from {}: ", vote.leader, previous.leader)?;
    if vote.epoch != previous.epoch {
        write!(f, "later epoch, {} > {}", vote.epoch, previous.epoch)
    } else if vote.zxid != previous.zxid {
        write!(f, "newer data, zxid {:#x} > {:#x}", vote.zxid, previous.zxid)
    } else {
        f.write_str("same data, larger id")
    }
}

/// Displays a vote with all of its fields.
struct VoteDisplay(Vote);

impl fmt::Display for VoteDisplay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, epoch {} zxid {:#x}", self.0.leader, self.0.epoch, self.0.zxid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use core::time::Duration;

    #[test]
    fn display_formats_decisions() {
        let vote = |leader, zxid| Vote { epoch: 2, zxid, leader };
        let prefers =
            Decision::Prefers { vote: vote(2, 0x2_0000_0005), over: vote(3, 0x2_0000_0003) };
        assert_eq!(
            prefers.to_string(),
            "changed vote to 2 from 3: newer data, zxid 0x200000005 > 0x200000003"
        );
        assert_eq!(
            Decision::NoQuorum { agree: 2, of: 5 }.to_string(),
            "no quorum: 2 of 5 voters agree"
        );
        let left = Decision::Left { leader: NodeId(3), because: LeaveReason::LinkLost };
        assert_eq!(left.to_string(), "stopped following 3: quorum connection lost");
        let because =
            StepDownReason::QuorumLost { active: 1, of: 3, lasted: Duration::from_millis(4_000) };
        let stopped = Decision::StoppedLeading { epoch: Some(7), because };
        assert_eq!(
            stopped.to_string(),
            "stopped leading epoch 7: only 1 of 3 voters active in the last 4.0 s"
        );
    }
}
