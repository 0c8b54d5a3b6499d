//! The roles of a member, and the state of each role.

use crate::apply::Applier;
use crate::change::ChangeGate;
use crate::check_quorum::QuorumMonitor;
use crate::context::Context;
use crate::log::Log;
use crate::read::ReadIndexRounds;
use crate::recovery::Recovery;
use crate::replicate::Replication;
use crate::transfer::Transfers;
use crate::{CampaignReason, Progress, lease, pause, slow_disk};
use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use consensus::{DropReason, Instant, NodeId, Position, SmallMap, Ticket};
use core::time::Duration;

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
    /// The leader has stepped down, or is about to because it is no longer a voter. Its delayed
    /// messages do not reset this.
    pub(crate) leader_resigned: bool,
    /// This member led the current term until Check Quorum failed, and has not campaigned since.
    pub(crate) lost_quorum: bool,
    pub(crate) deferred_campaign: Option<DeferredCandidacy>,
    /// Pre-vote requests deferred until the leader's lease expires or its address refuses
    /// connections.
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
    pub(crate) replication: Replication,
    pub(crate) rounds: ReadIndexRounds,
    pub(crate) quorum: QuorumMonitor,
    pub(crate) transfers: Transfers,
    pub(crate) changes: ChangeGate,
    /// Last index of the stalled write that has already triggered a transfer attempt.
    pub(crate) stalled_write_index: Option<u64>,
    /// Whether this leader has reported that it resigns because it is no longer a voter.
    pub(crate) is_resigning: bool,
}

impl Role {
    /// A follower or a learner, according to the membership.
    pub(crate) fn follower_or_learner(ctx: &Context, following: FollowerState) -> Role {
        let is_learner = ctx.members().all().learners.contains(&ctx.id()) && !ctx.is_voter();
        if is_learner { Role::Learner(following) } else { Role::Follower(following) }
    }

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

    pub(crate) fn is_leader(&self) -> bool {
        self.leading().is_some()
    }

    /// The leader, as far as this member knows.
    pub(crate) fn leader(&self, ctx: &Context) -> Option<NodeId> {
        self.public().leader(ctx.id())
    }

    /// A leader's followers and learners, ordered by id. Empty in other roles.
    pub(crate) fn followers(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        self.leading().into_iter().flat_map(|leading| leading.replication.followers())
    }

    /// The progress of `id`, if this member is the leader.
    pub(crate) fn follower_mut(&mut self, id: NodeId) -> Option<&mut Progress> {
        self.leading_mut()?.replication.follower_mut(id)
    }

    /// The reason to drop a proposal at a member that does not lead.
    pub(crate) fn not_leader_reason(&self, ctx: &Context) -> DropReason {
        if self.leader(ctx).is_none() { DropReason::NoLeader } else { DropReason::NotLeader }
    }

    /// Makes a follower campaign at `election_at`.
    pub(crate) fn schedule_campaign(
        &mut self,
        election_at: Instant,
        reason: Option<CampaignReason>,
    ) {
        if let Some(following) = self.following_mut() {
            following.election_at = election_at;
            following.campaign_reason = reason;
        }
    }

    /// The next time at which a timer of this role expires.
    pub(crate) fn deadline(
        &self,
        ctx: &Context,
        log: &Log,
        applier: &Applier,
        recovery: &Recovery,
    ) -> Instant {
        match self {
            Role::Leader(leading) => leading.deadline(ctx, log, applier, recovery),
            Role::PreCandidate(PreCandidacy { election_at, .. })
            | Role::Candidate(Candidacy { election_at, .. }) => *election_at,
            Role::Follower(following) | Role::Learner(following) => following.deadline(ctx),
        }
    }
}

impl FollowerState {
    pub(crate) fn new(leader: Option<NodeId>, now: Instant, election_at: Instant) -> FollowerState {
        FollowerState {
            leader,
            last_contact: now,
            election_at,
            campaign_reason: None,
            leader_resigned: false,
            lost_quorum: false,
            deferred_campaign: None,
            deferred_pre_votes: SmallMap::new(),
        }
    }

    /// The reason to report for a campaign when the election timer expires.
    pub(crate) fn timeout_reason(&self, ctx: &Context, recovery: &Recovery) -> CampaignReason {
        let lasted = ctx.now().since(self.last_contact);
        self.campaign_reason.unwrap_or(match self.leader {
            _ if recovery.is_sole_voter(ctx) => CampaignReason::Alone,
            Some(leader) => CampaignReason::Silence { leader, lasted },
            None => CampaignReason::NoLeader { lasted },
        })
    }

    fn deadline(&self, ctx: &Context) -> Instant {
        if self.deferred_pre_votes.is_empty() {
            return self.election_at;
        }
        self.election_at.min(lease::leader_lease_until(ctx, self.last_contact))
    }
}

impl LeaderState {
    /// The state of a new leader whose log ends at `last`, before its first entry.
    pub(crate) fn new(ctx: &Context, last: u64) -> LeaderState {
        LeaderState {
            replication: Replication::new(
                ctx.other_members(),
                last,
                ctx.now() + ctx.config().heartbeat_interval,
            ),
            rounds: ReadIndexRounds::default(),
            quorum: QuorumMonitor::new(ctx.now()),
            transfers: Transfers::default(),
            changes: ChangeGate::new(last + 1),
            stalled_write_index: None,
            is_resigning: false,
        }
    }

    /// Returns `None` if proposals are currently accepted.
    pub(crate) fn proposal_drop_reason(&self, ctx: &Context) -> Option<DropReason> {
        if self.transfers.is_active() {
            return Some(DropReason::Transferring);
        }
        (self.replication.uncommitted_bytes() >= ctx.config().uncommitted_bytes_max)
            .then_some(DropReason::Busy)
    }

    /// Whether no quorum has responded since a recent pause, during which another leader may have
    /// been elected.
    pub(crate) fn may_be_deposed(&self, ctx: &Context) -> bool {
        ctx.now() < pause::leader_grace_until(ctx)
            && self.quorum.last_quorum_contact(ctx, &self.replication) < Some(ctx.resumed_at())
    }

    /// Whether this leader must give up leadership because a log write has stalled.
    pub(crate) fn is_disk_overdue(
        &self,
        ctx: &Context,
        log: &Log,
        applier: &Applier,
        recovery: &Recovery,
    ) -> bool {
        ctx.config().check_quorum && ctx.now() > self.disk_deadline(ctx, log, applier, recovery)
    }

    fn deadline(
        &self,
        ctx: &Context,
        log: &Log,
        applier: &Applier,
        recovery: &Recovery,
    ) -> Instant {
        let deadline = self.replication.heartbeat_at().min(self.transfers.deadline());
        if !ctx.config().check_quorum {
            return deadline;
        }

        // A write that has just become the oldest may already be overdue.
        let tick = Duration::from_nanos(1);
        let disk_deadline =
            (self.disk_deadline(ctx, log, applier, recovery) + tick).max(ctx.now() + tick);
        deadline.min(self.quorum.deadline(ctx, &self.replication)).min(disk_deadline)
    }

    fn disk_deadline(
        &self,
        ctx: &Context,
        log: &Log,
        applier: &Applier,
        recovery: &Recovery,
    ) -> Instant {
        // A transfer has its own deadline, and a sole voter remains leader.
        if self.transfers.is_active() || recovery.is_sole_voter(ctx) {
            return Instant::NEVER;
        }
        slow_disk::deadline(ctx, log, applier)
    }
}
