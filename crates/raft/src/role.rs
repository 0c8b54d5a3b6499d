//! The roles of a member, and the state of each role.

use crate::CampaignReason;
use crate::read::ReadIndexRounds;
use crate::replicate::Replication;
use crate::transfer::LeaderTransfer;
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use consensus::{Instant, NodeId, Position, SmallMap, Ticket};

/// A role with its state. A role can use only the state in its own variant.
#[derive(Clone, Debug)]
pub(crate) enum Role {
    /// Follows a leader, or waits for one.
    Follower(FollowerState),
    /// Requests pre-votes (thesis §9.6).
    PreCandidate(PreCandidacy),
    /// Requests votes.
    Candidate(Candidacy),
    Leader(Box<LeaderState>),
    /// Receives the log, but never campaigns or counts toward a quorum.
    Learner(FollowerState),
}

/// The state of a follower or a learner.
#[derive(Clone, Debug)]
pub(crate) struct FollowerState {
    pub(crate) leader: Option<NodeId>,
    /// Time of the last leader contact or, before any, of becoming a follower.
    pub(crate) last_contact: Instant,
    /// Election deadline.
    pub(crate) election_at: Instant,
    /// The reason to report for the next campaign, if more specific than a timeout.
    pub(crate) campaign_reason: Option<CampaignReason>,
    /// The leader has stepped down, or is about to because it is no longer a voter. Its delayed messages do not reset this.
    pub(crate) leader_resigned: bool,
    /// This member led the current term until Check Quorum failed, and has not campaigned since.
    pub(crate) lost_quorum: bool,
    pub(crate) deferred_campaign: Option<DeferredCandidacy>,
    /// Pre-vote requests deferred until the leader's lease expires or its address refuses connections.
    pub(crate) deferred_pre_votes: SmallMap<NodeId, DeferredPreVote>,
}

/// A campaign that is deferred until a membership change is applied.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeferredCandidacy {
    pub(crate) reason: CampaignReason,
    /// Whether the campaign is part of a leadership transfer.
    pub(crate) transfer: bool,
    /// Expiry time.
    pub(crate) until: Instant,
}

/// A pre-vote request whose response is deferred.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeferredPreVote {
    pub(crate) term: u64,
    pub(crate) last: Position,
    pub(crate) since: Instant,
}

/// The state of a pre-candidate. It has no leader, so no lease keeps it from voting.
#[derive(Clone, Debug)]
pub(crate) struct PreCandidacy {
    pub(crate) since: Instant,
    pub(crate) responses: BTreeMap<NodeId, bool>,
    /// Deadline for restarting the campaign.
    pub(crate) election_at: Instant,
}

/// The state of a candidate.
#[derive(Clone, Debug)]
pub(crate) struct Candidacy {
    pub(crate) responses: BTreeMap<NodeId, bool>,
    /// The write that must be durable before the candidate's own vote counts.
    pub(crate) own_vote: Ticket,
    /// Whether the campaign is part of a leadership transfer.
    pub(crate) transfer: bool,
    /// Whether a higher-ranked member is a candidate in the same term.
    pub(crate) is_outranked: bool,
    /// Deadline for restarting the campaign.
    pub(crate) election_at: Instant,
}

/// The state of a leader.
#[derive(Clone, Debug)]
pub(crate) struct LeaderState {
    pub(crate) since: Instant,
    pub(crate) replication: Replication,
    pub(crate) rounds: ReadIndexRounds,
    pub(crate) transfer: Option<LeaderTransfer>,
    /// Set once `TimeoutNow` is sent. The target may then campaign at any time in this term, so the lease is no longer valid.
    pub(crate) lease_revoked: bool,
    /// Check Quorum tolerates longer silences until this time, because packets were lost recently.
    pub(crate) lossy_until: Instant,
    /// Last index of the stalled write that has already triggered a transfer attempt.
    pub(crate) stalled_write_index: Option<u64>,
    /// Membership changes are rejected until this index is applied.
    pub(crate) pending_conf_index: u64,
    /// The index last reported in `Decision::ChangeWaits`.
    pub(crate) reported_conf_index: u64,
    /// Whether this leader has reported that it resigns because it is no longer a voter.
    pub(crate) is_resigning: bool,
    /// The start of the last transfer to each target. This member still leads, so none of them has succeeded.
    pub(crate) transfer_attempts: SmallMap<NodeId, Instant>,
}

impl Role {
    /// The role without its internal state.
    pub(crate) fn public(&self) -> consensus::Role {
        match self {
            Role::Follower(following) => consensus::Role::Follower { leader: following.leader },
            Role::Learner(following) => consensus::Role::Learner { leader: following.leader },
            Role::PreCandidate(_) => consensus::Role::PreCandidate,
            Role::Candidate(_) => consensus::Role::Candidate,
            Role::Leader(_) => consensus::Role::Leader,
        }
    }

    /// The state of a follower or learner.
    pub(crate) fn following(&self) -> Option<&FollowerState> {
        match self {
            Role::Follower(following) | Role::Learner(following) => Some(following),
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => None,
        }
    }

    pub(crate) fn following_mut(&mut self) -> Option<&mut FollowerState> {
        match self {
            Role::Follower(following) | Role::Learner(following) => Some(following),
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => None,
        }
    }

    pub(crate) fn leading(&self) -> Option<&LeaderState> {
        match self {
            Role::Leader(leading) => Some(leading),
            _ => None,
        }
    }

    pub(crate) fn leading_mut(&mut self) -> Option<&mut LeaderState> {
        match self {
            Role::Leader(leading) => Some(leading),
            _ => None,
        }
    }
}
