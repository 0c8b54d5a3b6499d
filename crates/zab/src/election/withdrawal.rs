//! Withdraws a candidate that cannot reach a quorum.
//!
//! In a partial partition, the best vote can spread to servers that cannot reach its candidate, and Java elects that candidate
//! again and again. Here only a server that is connected to a quorum campaigns (Ng, Haridi and Carbone, "Omni-Paxos", 2023). A
//! voter is *isolated* if the peers that reply to its polls form no quorum with it. It then withdraws:
//!
//! - It votes like an observer: only for others, and only for a history at least as recent as its own.
//! - It cannot count a quorum of votes, so it follows any server with such a history that reports LEADING.
//! - It campaigns again as soon as it hears from a quorum.
//!
//! These rules only choose which server attempts discovery. That server still needs a quorum in which no history is newer, so
//! there is no leader while the only connected server is behind.

use super::{Looking, ROUND_MAX};
use crate::role::RoleState;
use crate::{Decision, Vote, Zab};

impl Zab {
    pub(super) fn is_isolated(&self) -> bool {
        self.is_voter && self.trusted && !self.lists.is_local_quorum(|id| !self.polls.is_silent(id))
    }

    /// Whether the candidate's history is at least as recent as this server's.
    pub(crate) fn is_up_to_date(&self, vote: Vote) -> bool {
        let (current, last) = self.required_history();
        (vote.epoch, vote.zxid) >= (current as i64, last.zxid() as i64)
    }

    /// Withdraws if this server is isolated and its vote can spread, or else ends a withdrawal.
    pub(crate) fn update_candidacy(&mut self) {
        if !self.is_isolated() || self.lists.voters().all(|id| self.polls.latest(id).is_none()) {
            return self.resume_campaign();
        }
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return };
        election.is_withdrawn = true;
        if election.proposal.leader == self.config.id.0 as i64 {
            // A vote never gets worse within a round, so only a new round releases the peers that have adopted it.
            election.proposal = Vote::NONE;
            election.votes.clear();
            self.round = self.round.saturating_add(1).min(ROUND_MAX);
            self.explain(Decision::Looks { round: self.round, vote: Vote::NONE });
            self.broadcast_vote();
        }
    }

    /// Ends a withdrawal if this server is no longer isolated.
    pub(super) fn resume_campaign(&mut self) {
        let is_isolated = self.is_isolated();
        let RoleState::Looking(Looking { election: Some(election), .. }) = &mut self.role else { return };
        let (initial, proposal) = (election.initial, election.proposal);
        if !is_isolated && core::mem::take(&mut election.is_withdrawn) && self.is_better(initial, proposal) {
            self.change_vote(initial);
            self.count_votes();
        }
    }
}
