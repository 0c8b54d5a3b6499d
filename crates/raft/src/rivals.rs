//! Avoids and resolves split votes.
//!
//! Raft relies on random timers to keep campaigns apart (§5.2). In an early election all followers
//! campaign at once, so they are ranked instead: by log, then by id.
//!
//! 1. A member that grants a pre-vote *withdraws*: it gives up its own, and campaigns only after
//!    the rival has had time to sync its vote and request the others'. If the requests of two
//!    pre-candidates cross, the lower-ranked one withdraws.
//! 2. A candidate that sees a higher-ranked candidate of its term postpones its next campaign, so
//!    the two do not collide again.
//! 3. Any other candidate retries at once if only the failed leader's vote could still decide the
//!    election.
//! 4. Without Pre-Vote, a candidate retries soon if its term was stale for the second time. A rival
//!    with an older membership is then raising the term without asking for its vote, and would
//!    overtake it again within an election timeout.
//!
//! By rule 1, a member that has granted a pre-vote no longer counts itself. So if the running
//! voters are a bare quorum, as two of three are, concurrent pre-votes yield one candidate. Four of
//! five can yield two, and split 2 to 2. Rules 2 and 3 then leave one, without a timeout.
//!
//! None of this affects safety: the rules change when a member campaigns, and never a vote. A rival
//! that fails or reaches no quorum delays a campaign by one withdrawal at most, and a withdrawn
//! member still grants every other rival's request. Go members follow none of the rules, so a vote
//! that they split may need a timeout.

use crate::Decision;
use crate::context::Context;
use crate::log::Log;
use crate::recovery::Recovery;
use crate::role::{Candidacy, Role};
use crate::slow_disk::write_latency;
use crate::vote::VoteRequest;
use consensus::{Instant, NodeId};

/// Number of terms without an entry after which the election timers spread further.
const SPLIT_TERMS_MIN: u64 = 3;

/// What a member remembers of an election across its own changes of role.
#[derive(Clone, Debug)]
pub(crate) struct Rivals {
    /// The last leader that this member followed, unless it has since taken part in an election.
    silent_leader: Option<NodeId>,
    /// This member has granted a pre-vote, and starts none before this time.
    withdrawn_until: Instant,
    /// Whether a campaign had a stale term since this member last knew a leader.
    was_stale: bool,
}

impl Rivals {
    pub(crate) fn new() -> Rivals {
        Rivals { silent_leader: None, withdrawn_until: Instant::ZERO, was_stale: false }
    }

    pub(crate) fn on_leader_contact(&mut self, leader: NodeId) {
        self.silent_leader = Some(leader);
        self.withdrawn_until = Instant::ZERO;
        self.was_stale = false;
    }

    pub(crate) fn on_elected(&mut self) {
        self.silent_leader = None;
        self.was_stale = false;
    }

    /// Records that `peer` takes part in the election. If it was the leader, its vote is worth
    /// waiting for.
    pub(crate) fn record_participant(&mut self, peer: NodeId) {
        self.silent_leader.take_if(|leader| *leader == peer);
    }

    pub(crate) fn withdrawn_until(&self) -> Instant {
        self.withdrawn_until
    }

    /// Postpones this member's next campaign, because it has granted a pre-vote (rule 1).
    pub(crate) fn withdraw(&mut self, ctx: &Context, role: &mut Role, recovery: &Recovery) {
        let election_at = match role {
            Role::PreCandidate(candidacy) => {
                // This pre-vote has probably failed, but late responses must not complete it with
                // this member's own.
                candidacy.responses.remove(&ctx.id());
                candidacy.election_at
            }
            Role::Candidate(candidacy) => candidacy.election_at,
            Role::Follower(following) | Role::Learner(following) => following.election_at,
            Role::Leader(_) => return,
        };
        // Once a campaign waits, its time is fixed. Otherwise rivals that cannot win could take
        // turns to delay it.
        if election_at <= self.withdrawn_until || !recovery.is_promotable(ctx) {
            return;
        }

        self.withdrawn_until = ctx.now() + ctx.config().round_trip_max() + write_latency(ctx);
        // If the rival has not requested a vote by then, it has failed, and a follower has no
        // reason to wait longer.
        role.schedule_campaign(self.withdrawn_until, None);
    }

    /// Schedules the retry of a former candidate that has just learned a higher term from a
    /// rejection (rule 4).
    pub(crate) fn on_stale_campaign(&mut self, ctx: &Context, role: &mut Role) {
        // The first time, this member may have just returned, and must give a healthy leader a
        // whole timeout to reach it.
        let is_repeated = core::mem::replace(&mut self.was_stale, true);
        if ctx.config().pre_vote || !is_repeated {
            return;
        }

        // If that term has a leader, its heartbeat cancels the retry.
        if let Some(following) = role.following_mut() {
            following.election_at =
                following.election_at.min(ctx.now() + ctx.config().heartbeat_interval * 2);
        }
    }

    /// Whether to campaign again, because all voters but the failed leader have responded without
    /// deciding the election (rule 3). Those that rejected this member are then no quorum, so no
    /// rival has won either.
    pub(crate) fn should_retry(&self, ctx: &Context, log: &Log, candidacy: &Candidacy) -> bool {
        let may_retry =
            ctx.config().uses_early_election() && !candidacy.is_outranked && !candidacy.transfer;
        let is_settled =
            |voter| candidacy.responses.contains_key(&voter) || self.silent_leader == Some(voter);
        // Rivals with different memberships may not rank each other, and then only the random
        // timers separate them.
        may_retry
            && !has_split_often(ctx, log)
            && ctx.members().voters().into_iter().all(is_settled)
    }
}

/// Whether several terms in a row have added no entry to the log.
pub(crate) fn has_split_often(ctx: &Context, log: &Log) -> bool {
    ctx.term() >= log.last().epoch + SPLIT_TERMS_MIN
}

/// Whether this pre-candidate rejects the request because it outranks the rival (rule 1).
pub(crate) fn outranks_pre_candidate(
    ctx: &Context,
    log: &Log,
    role: &Role,
    rival: VoteRequest,
) -> bool {
    let Role::PreCandidate(candidacy) = role else { return false };
    // A rival that has responded has withdrawn already, and campaigns because this member has not
    // won in time.
    started_pre_vote_recently(ctx, role)
        && !is_outranked_by(ctx, log, rival)
        && !candidacy.responses.contains_key(&rival.candidate)
}

/// Lets a higher-ranked candidate of the same term retry first (rule 2).
pub(crate) fn on_rival_candidate(ctx: &Context, log: &Log, role: &mut Role, rival: VoteRequest) {
    let Role::Candidate(candidacy) = role else { return };
    // A longer log may have a membership in which the rival votes. This member would then outpace
    // it without ever asking for its vote.
    let may_be_voter = ctx.members().is_voter(rival.candidate) || rival.last > log.last();
    if !candidacy.is_outranked && is_outranked_by(ctx, log, rival) && may_be_voter {
        candidacy.is_outranked = true;
        // This is the widest spread of the election timers.
        candidacy.election_at = candidacy.election_at + ctx.config().election_timeout;
    }
}

pub(crate) fn explain_withdrawal(
    ctx: &mut Context,
    log: &Log,
    rival: VoteRequest,
    asked_first: bool,
) {
    ctx.explain(Decision::Withdrew {
        before: rival.candidate,
        theirs: rival.last,
        mine: log.last(),
        asked_first,
    });
}

pub(crate) fn is_outranked_by(ctx: &Context, log: &Log, rival: VoteRequest) -> bool {
    (rival.last, rival.candidate) > (log.last(), ctx.id())
}

/// Whether responses to this member's pre-vote may still be on their way.
pub(crate) fn started_pre_vote_recently(ctx: &Context, role: &Role) -> bool {
    let Role::PreCandidate(candidacy) = role else { return false };
    ctx.config().uses_early_election()
        && ctx.now().since(candidacy.since) < ctx.config().round_trip_max()
}
