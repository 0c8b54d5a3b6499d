//! Converts Raft's decisions to events.

use crate::{Event, Reason, millis};
use consensus::NodeId;
use raft::{CampaignReason, Decision, Ineligibility, StepDownReason, VoteKind, VoteRejection};

/// Whether the leadership history is reconstructed from this decision, so that it must never be
/// throttled.
pub fn affects_leadership(decision: &Decision) -> bool {
    let is_transfer_campaign =
        matches!(decision, Decision::Campaigned { why: CampaignReason::Transfer { .. }, .. });
    let changes_leader = matches!(
        decision,
        Decision::Won { .. }
            | Decision::SteppedDown { .. }
            | Decision::LeadershipTransfer { .. }
            | Decision::Transfers { .. }
    );
    changes_leader || is_transfer_campaign
}

impl From<&Decision> for Event {
    fn from(decision: &Decision) -> Event {
        match *decision {
            Decision::Campaigned { kind, term, why: reason } => {
                Event::Campaigned { term, pre_vote: kind == VoteKind::Pre, reason: reason.into() }
            }
            Decision::CampaignSkipped(reason) => Event::CampaignSkipped { reason: reason.into() },
            Decision::Withdrew { before, asked_first: true, .. } => Event::CampaignWithdrawn {
                candidate: before.to_string(),
                reason: Reason::PeerCampaignedFirst,
            },
            Decision::Withdrew { before, theirs, mine, .. } => Event::CampaignWithdrawn {
                candidate: before.to_string(),
                reason: if theirs == mine {
                    Reason::PeerHasHigherId
                } else {
                    Reason::PeerHasNewerLog
                },
            },
            Decision::Won { term, votes, of } => Event::Leading { term, votes, voters: of },
            Decision::Lost { kind, term, against, of } => Event::CampaignLost {
                term,
                pre_vote: kind == VoteKind::Pre,
                rejections: against,
                voters: of,
            },
            Decision::Voted { candidate, kind, term } => Event::VoteGranted {
                candidate: candidate.to_string(),
                term,
                pre_vote: kind == VoteKind::Pre,
            },
            Decision::RejectedVote { candidate, kind, term, because: reason } => {
                Event::VoteRejected {
                    candidate: candidate.to_string(),
                    term,
                    pre_vote: kind == VoteKind::Pre,
                    reason: reason.into(),
                }
            }
            Decision::PreVoteDeferred { candidate, .. } => {
                Event::VoteDeferred { candidate: candidate.to_string() }
            }
            Decision::AdoptedTerm { term, from } => {
                Event::TermAdopted { peer: from.to_string(), term }
            }
            Decision::SteppedDown { term, because: reason } => {
                Event::SteppedDown { term: Some(term), reason: reason.into() }
            }
            Decision::LeadershipTransfer { because: reason } => {
                Event::TransferNeeded { reason: reason.into() }
            }
            Decision::Paused { lasted } => Event::Paused { elapsed_ms: millis(lasted) },
            Decision::StaleLeader { leader, mine, .. } => {
                Event::TermReported { leader: leader.to_string(), term: mine }
            }
            Decision::RejectedAppend { leader, previous, .. } => {
                Event::AppendRejected { peer: leader.to_string(), index: previous.index }
            }
            Decision::ContradictsCommitted { from, entry, .. } => {
                Event::AppendRejected { peer: from.to_string(), index: entry.index }
            }
            Decision::ProtocolViolation { from, .. } => {
                Event::MessageIgnored { peer: from.to_string(), reason: Reason::ProtocolViolation }
            }
            Decision::NotLeader { from, .. } => {
                Event::MessageIgnored { peer: from.to_string(), reason: Reason::NotLeader }
            }
            Decision::FollowerLostEntries { follower, matched } => {
                Event::FollowerLostEntries { peer: follower.to_string(), matched }
            }
            Decision::SendsSnapshot { to, needs, .. } => {
                Event::SendingSnapshot { peer: to.to_string(), index: needs }
            }
            Decision::RejectedSnapshot { from, index, .. } => {
                Event::SnapshotRejected { peer: from.to_string(), index }
            }
            Decision::Transfers { to, .. } => Event::TransferStarted { to: to.to_string() },
            Decision::TransferEnded { to, .. } => Event::TransferFailed { to: to.to_string() },
            Decision::Forgot { from, .. } => Event::DataForgotten { peer: from.to_string() },
            Decision::AllResponded { term, .. } => Event::AllVotersResponded { term },
            Decision::VotesAgain { committed } => Event::VotingResumed { committed },
            Decision::MembersChanged { ref configuration, ref old } => Event::MembershipChanged {
                voters: configuration.voters.iter().map(NodeId::to_string).collect(),
                outgoing: old.iter().map(NodeId::to_string).collect(),
                learners: configuration.learners.difference(old).map(NodeId::to_string).collect(),
            },
            Decision::CommitReceived { from, entry } => {
                Event::CommitLearned { peer: from.to_string(), index: entry.index }
            }
            Decision::ChangeWaits { entry, .. } => Event::MembershipChangeDeferred { index: entry },
        }
    }
}

impl From<CampaignReason> for Reason {
    fn from(reason: CampaignReason) -> Reason {
        match reason {
            CampaignReason::Silence { leader, lasted } => {
                Reason::LeaderSilent { leader: leader.to_string(), elapsed_ms: millis(lasted) }
            }
            CampaignReason::NoLeader { lasted } => Reason::NoLeader { elapsed_ms: millis(lasted) },
            CampaignReason::Undecided => Reason::ElectionUndecided,
            CampaignReason::LinkRefused { leader } => {
                Reason::LeaderDown { leader: leader.to_string() }
            }
            CampaignReason::PreVoteWon { votes, of } => Reason::PreVoteWon { votes, voters: of },
            CampaignReason::Transfer { leader } => {
                Reason::TransferReceived { leader: leader.to_string() }
            }
            CampaignReason::Alone => Reason::OnlyVoter,
        }
    }
}

impl From<Ineligibility> for Reason {
    fn from(reason: Ineligibility) -> Reason {
        match reason {
            Ineligibility::NotAVoter => Reason::NotVoter,
            Ineligibility::DiskStuck { lasted } => {
                Reason::DiskStalled { elapsed_ms: millis(lasted) }
            }
            Ineligibility::Installing => Reason::InstallingSnapshot,
            Ineligibility::ChangeNotApplied { .. } => Reason::MembershipChangePending,
            Ineligibility::LacksCommitted { .. } => Reason::DataLost,
        }
    }
}

impl From<VoteRejection> for Reason {
    fn from(reason: VoteRejection) -> Reason {
        match reason {
            VoteRejection::Lease { .. } => Reason::LeaseActive,
            VoteRejection::Leads => Reason::IsLeader,
            VoteRejection::LeaseBeforeRestart { .. } => Reason::RecentlyRestarted,
            VoteRejection::LogBehind { .. } | VoteRejection::LacksCommitted { .. } => {
                Reason::PeerBehind
            }
            VoteRejection::AlreadyVoted { .. } => Reason::AlreadyVoted,
            VoteRejection::LeaderKnown { .. } => Reason::LeaderKnown,
            VoteRejection::LowerTerm { .. } => Reason::StaleTerm,
            VoteRejection::IsCandidate => Reason::IsCandidate,
            VoteRejection::Abstains => Reason::DataLost,
        }
    }
}

impl From<StepDownReason> for Reason {
    fn from(reason: StepDownReason) -> Reason {
        match reason {
            StepDownReason::QuorumLost { active, of, lasted } => {
                Reason::QuorumLost { reachable: active, voters: of, elapsed_ms: millis(lasted) }
            }
            StepDownReason::DiskStuck { lasted } => {
                Reason::DiskStalled { elapsed_ms: millis(lasted) }
            }
            StepDownReason::NotAVoter => Reason::NotVoter,
            StepDownReason::HigherTerm { term, from } => {
                Reason::HigherTerm { peer: from.to_string(), term }
            }
        }
    }
}
