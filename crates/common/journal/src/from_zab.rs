//! Converts Zab's decisions to events.

use crate::{Event, Reason, millis};
use consensus::{NodeId, Position};
use zab::{
    Decision, DropLearnerReason, FinalizeWaitEndReason, LeaveReason, SplitDecision, StepDownReason,
};

impl From<&Decision> for Event {
    fn from(decision: &Decision) -> Event {
        match *decision {
            Decision::ElectionStarted { round, vote } => Event::Looking {
                round,
                candidate: (vote.leader >= 0).then(|| vote.leader.to_string()),
            },
            Decision::UntrustedElectionStarted { round } => {
                Event::Looking { round, candidate: None }
            }
            Decision::Forgot { .. } => Event::CampaignSkipped { reason: Reason::DataLost },
            Decision::VotesAgain { last } => Event::VotingResumed { committed: last.zxid() },
            Decision::Paused { lasted } => Event::Paused { elapsed_ms: millis(lasted) },
            Decision::JoinedRound { round, from, .. } => {
                Event::RoundJoined { peer: decimal(from), round }
            }
            Decision::Prefers { vote, .. } => {
                Event::VoteChanged { candidate: vote.leader.to_string() }
            }
            Decision::NoQuorum { agree, of } => Event::NoQuorum { votes: agree, voters: of },
            Decision::Elected { leader, round, agree, of, because: reason } => {
                Event::ElectionEnded {
                    leader: decimal(leader),
                    round,
                    votes: agree,
                    voters: of,
                    down: voters_down(reason),
                }
            }
            Decision::Joins { leader, round } => {
                Event::LeaderFound { leader: decimal(leader), round }
            }
            Decision::Leads { epoch, have, of, .. } => {
                Event::Leading { term: epoch, votes: have, voters: of }
            }
            Decision::Serves { leader, epoch } => {
                Event::Following { leader: decimal(leader), term: epoch }
            }
            Decision::LearnerSyncStarted { learner, from, .. } => {
                Event::SyncingLearner { peer: decimal(learner), zxid: from.map(zxid) }
            }
            Decision::Backoff { leader, times, pause } => Event::JoinDelayed {
                leader: decimal(leader),
                attempts: times,
                delay_ms: millis(pause),
            },
            Decision::SyncStarted { leader, from, .. } => {
                Event::SyncingWithLeader { leader: decimal(leader), zxid: zxid(from) }
            }
            Decision::WantsSnapshot { leader, .. } => {
                Event::SnapshotRequested { leader: decimal(leader) }
            }
            Decision::Reconfigured { version, voters } => {
                Event::Reconfigured { zxid: zxid(version), voters }
            }
            Decision::Split(
                SplitDecision::IgnoresPeer { peer, .. } | SplitDecision::Superseded { peer },
            ) => Event::MessageIgnored { peer: decimal(peer), reason: Reason::StaleConfiguration },
            // A membership from zoo.cfg has no version.
            Decision::Split(
                SplitDecision::Fenced { voters } | SplitDecision::Separated { voters, .. },
            ) => Event::Reconfigured { zxid: zxid(Position::ZERO), voters },
            Decision::Left { leader, because: reason } => {
                Event::LeaderLeft { leader: decimal(leader), reason: reason.into() }
            }
            Decision::StoppedLeading { epoch, because: reason } => {
                Event::SteppedDown { term: epoch, reason: reason.into() }
            }
            Decision::LearnerDropped { learner, because: reason } => {
                Event::LearnerDropped { peer: decimal(learner), reason: reason.into() }
            }
            Decision::ProtocolViolation { from, .. } => {
                Event::MessageIgnored { peer: decimal(from), reason: Reason::ProtocolViolation }
            }
        }
    }
}

impl From<LeaveReason> for Reason {
    fn from(reason: LeaveReason) -> Reason {
        match reason {
            LeaveReason::LinkLost => Reason::ConnectionLost,
            LeaveReason::LinkRefused => Reason::ConnectionRefused,
            LeaveReason::Unreachable { .. } => Reason::Unreachable,
            LeaveReason::Silence { lasted } => Reason::PeerSilent { elapsed_ms: millis(lasted) },
            LeaveReason::OldEpoch { .. } => Reason::StaleTerm,
            LeaveReason::LeadershipTransfer { .. }
            | LeaveReason::ROLE_CHANGED
            | LeaveReason::Separated => Reason::Reconfigured,
            LeaveReason::DiskStuck { lasted } => Reason::DiskStalled { elapsed_ms: millis(lasted) },
            LeaveReason::Diverged { .. } => Reason::DataLost,
            LeaveReason::ProtocolViolation { .. } => Reason::ProtocolViolation,
        }
    }
}

impl From<StepDownReason> for Reason {
    fn from(reason: StepDownReason) -> Reason {
        match reason {
            StepDownReason::QuorumLost { active, of, lasted } => {
                Reason::QuorumLost { reachable: active, voters: of, elapsed_ms: millis(lasted) }
            }
            StepDownReason::QuorumTimeout { .. } | StepDownReason::VoterLooksElsewhere { .. } => {
                Reason::QuorumNotFormed
            }
            StepDownReason::FollowerAhead { .. } => Reason::PeerAhead,
            StepDownReason::HigherEpoch { .. } => Reason::StaleTerm,
            StepDownReason::DiskStuck { lasted } => {
                Reason::DiskStalled { elapsed_ms: millis(lasted) }
            }
            StepDownReason::EpochFull { .. } => Reason::ZxidsExhausted,
            StepDownReason::Replaced { .. } | StepDownReason::Separated => Reason::Reconfigured,
            StepDownReason::StaleConfiguration { .. } => Reason::StaleConfiguration,
            StepDownReason::LeadershipTransfer { .. } => Reason::Transfer,
        }
    }
}

impl From<DropLearnerReason> for Reason {
    fn from(reason: DropLearnerReason) -> Reason {
        match reason {
            DropLearnerReason::DoesNotLead | DropLearnerReason::NotElected { .. } => {
                Reason::NotLeader
            }
            DropLearnerReason::Ahead { .. } => Reason::PeerAhead,
            DropLearnerReason::NewerConfiguration { .. } => Reason::StaleConfiguration,
            DropLearnerReason::Silence { lasted } => {
                Reason::PeerSilent { elapsed_ms: millis(lasted) }
            }
            DropLearnerReason::NoAck { lasted, .. } => {
                Reason::AckTimeout { elapsed_ms: millis(lasted) }
            }
            DropLearnerReason::Lags { .. } => Reason::PeerBehind,
            DropLearnerReason::LogTooShort { .. } => Reason::LogCompacted,
            DropLearnerReason::SnapshotLost => Reason::SnapshotFailed,
            DropLearnerReason::ProtocolViolation { .. } => Reason::ProtocolViolation,
        }
    }
}

fn voters_down(reason: FinalizeWaitEndReason) -> Option<usize> {
    match reason {
        FinalizeWaitEndReason::AllVoted { absent, .. } => Some(absent),
        FinalizeWaitEndReason::Silence { .. } => None,
    }
}

fn decimal(id: NodeId) -> String {
    id.0.to_string()
}

/// Unlike `Position::zxid`, accepts any position: a peer may have sent it.
fn zxid(position: Position) -> String {
    format!("{:#x}", (position.epoch << 32) | (position.index & 0xffff_ffff))
}
