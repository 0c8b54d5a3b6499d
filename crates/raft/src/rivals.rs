//! Avoids and resolves split votes.
//!
//! Raft relies on random timers to keep campaigns apart (§5.2). In an early election all followers campaign at once, so they
//! are ranked instead: by log, then by id.
//!
//! 1. A member that grants a pre-vote *withdraws*: it gives up its own, and campaigns only after the rival has had time to
//!    sync its vote and request the others'. If the requests of two pre-candidates cross, the lower-ranked one withdraws.
//! 2. A candidate that sees a higher-ranked candidate of its term postpones its next campaign, so the two do not collide again.
//! 3. Any other candidate retries at once if only the failed leader's vote could still decide the election.
//!
//! By rule 1, a member that has granted a pre-vote no longer counts itself. So if the running voters are a bare quorum, as two of
//! three are, concurrent pre-votes yield one candidate. Four of five can yield two, and split 2 to 2. Rules 2 and 3 then leave one,
//! without a timeout.
//!
//! None of this affects safety: the rules change when a member campaigns, and never a vote. A rival that fails or reaches no
//! quorum delays a campaign by one withdrawal at most, and a withdrawn member still grants every other rival's request. Go members
//! follow none of the rules, so a vote that they split may need a timeout.

use crate::election::SPLIT_TERMS_MIN;
use crate::role::Role;
use crate::vote::VoteRequest;
use crate::{CampaignReason, Decision, Raft};
use consensus::NodeId;
use core::time::Duration;

impl Raft {
    /// Whether this pre-candidate rejects the request because it outranks the rival (rule 1).
    pub(crate) fn outranks_pre_candidate(&self, rival: VoteRequest) -> bool {
        let Role::PreCandidate(candidacy) = &self.role else { return false };
        // A rival that has responded has withdrawn already, and campaigns because this member has not won in time.
        self.started_pre_vote_recently() && !self.is_outranked_by(rival) && !candidacy.responses.contains_key(&rival.candidate)
    }

    /// Withdraws in favor of a rival that gets this member's pre-vote (rule 1).
    pub(crate) fn withdraw_for(&mut self, rival: VoteRequest) {
        if !self.config.uses_early_election() || rival.term <= self.term || !self.members.is_voter(rival.candidate) {
            return;
        }
        if self.started_pre_vote_recently() {
            self.explain_withdrawal(rival, !self.is_outranked_by(rival));
            self.become_follower(None);
        }

        let election_at = match &mut self.role {
            Role::PreCandidate(candidacy) => {
                // This pre-vote has probably failed, but late responses must not complete it with this member's own.
                candidacy.responses.remove(&self.config.id);
                candidacy.election_at
            }
            Role::Candidate(candidacy) => candidacy.election_at,
            Role::Follower(following) | Role::Learner(following) => following.election_at,
            Role::Leader(_) => return,
        };
        // Once a campaign waits, its time is fixed. Otherwise rivals that cannot win could take turns to delay it.
        if election_at <= self.withdrawn_until || !self.is_promotable() {
            return;
        }

        self.withdrawn_until = self.now + self.round_trip_max() + self.write_latency();
        // If the rival has not requested a vote by then, it has failed, and a follower has no reason to wait longer.
        self.schedule_campaign(self.withdrawn_until, None);
    }

    pub(crate) fn explain_withdrawal(&mut self, rival: VoteRequest, asked_first: bool) {
        self.explain(Decision::StoodBack { before: rival.candidate, theirs: rival.last, mine: self.log.last(), asked_first });
    }

    /// Lets a higher-ranked candidate of the same term retry first (rule 2).
    pub(crate) fn on_rival_candidate(&mut self, rival: VoteRequest) {
        let is_outranked = self.is_outranked_by(rival) && self.members.is_voter(rival.candidate);
        if let Role::Candidate(candidacy) = &mut self.role
            && is_outranked
            && !candidacy.is_outranked
        {
            candidacy.is_outranked = true;
            // This is the widest spread of the election timers.
            candidacy.election_at = candidacy.election_at + self.config.election_timeout;
        }
    }

    /// Campaigns again if all voters but the failed leader have responded without deciding the election (rule 3). Those that
    /// rejected this member are then no quorum, so no rival has won either.
    pub(crate) fn retry_if_split(&mut self) {
        let Role::Candidate(candidacy) = &self.role else { return };
        let may_retry = self.config.uses_early_election() && !candidacy.is_outranked && !candidacy.transfer;
        let is_settled = |voter| candidacy.responses.contains_key(&voter) || self.silent_leader == Some(voter);
        // Rivals with different memberships may not rank each other, and then only the random timers separate them.
        let has_split_often = self.term >= self.log.last().epoch + SPLIT_TERMS_MIN;
        if may_retry && !has_split_often && self.members.voters().into_iter().all(is_settled) {
            self.campaign(CampaignReason::Undecided);
        }
    }

    /// Records that `peer` takes part in the election. If it was the leader, its vote is worth waiting for.
    pub(crate) fn record_participant(&mut self, peer: NodeId) {
        self.silent_leader.take_if(|leader| *leader == peer);
    }

    fn is_outranked_by(&self, rival: VoteRequest) -> bool {
        (rival.last, rival.candidate) > (self.log.last(), self.id())
    }

    /// Whether responses to this member's pre-vote may still be on their way.
    fn started_pre_vote_recently(&self) -> bool {
        let Role::PreCandidate(candidacy) = &self.role else { return false };
        self.config.uses_early_election() && self.now.since(candidacy.since) < self.round_trip_max()
    }

    /// Maximum round-trip time that a cluster tolerates.
    pub(crate) fn round_trip_max(&self) -> Duration {
        self.config.election_timeout / 2
    }
}
