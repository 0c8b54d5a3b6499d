//! Decides on vote requests (Raft §5.2, §5.4.1; Pre-Vote: thesis §9.6).

use crate::role::DeferredPreVote;
use crate::{Body, Decision, Raft, VoteKind, VoteRejection};
use consensus::{NodeId, Position, SmallMap};
use core::mem;

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VoteRequest {
    pub(crate) candidate: NodeId,
    /// The term of the election.
    pub(crate) term: u64,
    /// The last entry of the candidate's log.
    pub(crate) last: Position,
    pub(crate) kind: VoteKind,
}

impl Raft {
    /// Ignores or defers a higher-term request while a lease is valid (thesis §4.2.3).
    ///
    /// A pre-vote request is deferred, because the candidate may have been the first to notice that the leader exited. This
    /// member responds as soon as it notices too.
    pub(crate) fn on_vote_request_in_lease(&mut self, request: VoteRequest, because: VoteRejection) {
        let VoteRequest { candidate, term, last, kind } = request;
        let since = self.now;
        match (self.role.following_mut(), because) {
            (Some(following), VoteRejection::Lease { leader, left })
                if kind == VoteKind::Pre && self.config.uses_early_election() =>
            {
                following.deferred_pre_votes.insert(candidate, DeferredPreVote { term, last, since });
                self.explain(Decision::KeptWaiting { candidate, leader, left });
            }
            _ => self.explain(Decision::RefusedVote { candidate, ballot: kind, term, because }),
        }
    }

    /// Handles a request for the current term, or a pre-vote request for a later one. Learners respond too, since they may not
    /// know yet that they were promoted.
    pub(crate) fn on_vote_request(&mut self, request: VoteRequest) {
        let VoteRequest { candidate, term, kind, .. } = request;
        self.record_participant(candidate);
        self.share_commit(candidate);
        if let Some(because) = self.rejection_reason(request) {
            self.explain(Decision::RefusedVote { candidate, ballot: kind, term, because });
            // A rejection carries our term, so that a lagging candidate learns it (etcd #8243).
            self.send(candidate, vote_response(kind, false));
            if kind == VoteKind::Pre && matches!(because, VoteRejection::LogBehind { .. }) {
                self.on_outdated_pre_candidate();
            }
            return;
        }
        if kind == VoteKind::Pre {
            self.withdraw_for(request);
        }
        self.explain(Decision::Voted { candidate, ballot: kind, term });
        match kind {
            // Echo the request's term, as the candidate might ignore our lower one. Several candidates may be granted a pre-vote.
            VoteKind::Pre => self.send_at(term, candidate, vote_response(kind, true), self.disk.hard_state_ticket()),
            VoteKind::Real => {
                if self.vote != Some(candidate) {
                    self.vote = Some(candidate);
                    self.disk.on_hard_state_changed(self.term);
                }
                self.restart_election_timer();
                self.send_at(term, candidate, vote_response(kind, true), self.disk.hard_state_ticket());
            }
        }
    }

    /// Rejects a request with a stale term, so that the candidate learns the current one (§5.1).
    pub(crate) fn on_stale_vote_request(&mut self, request: VoteRequest) {
        let VoteRequest { candidate, term, kind, .. } = request;
        if kind == VoteKind::Real && self.vote == Some(candidate) {
            // The candidate has since reached our term, and would attribute the rejection to its newer request.
            return;
        }
        self.explain(Decision::RefusedVote {
            candidate,
            ballot: kind,
            term,
            because: VoteRejection::LowerTerm { mine: self.term },
        });
        self.send(candidate, vote_response(kind, false));
    }

    /// Responds to deferred pre-vote requests once the lease has ended. Granting two at once would split the vote, so only the
    /// highest-ranked viable candidate gets a grant. The others retry.
    pub(crate) fn process_deferred_pre_votes(&mut self) {
        let mut deferred = self.take_deferred_pre_votes();
        let may_win = |deferred: &DeferredPreVote| deferred.term > self.term && self.is_up_to_date(deferred.last);
        let best = deferred
            .iter()
            .filter(|(_, deferred)| may_win(deferred))
            .max_by_key(|&(&id, deferred)| (self.members.is_voter(id), deferred.last, id));
        let best = best.map(|(&candidate, _)| candidate);
        // Rejecting an outdated log starts this member's own campaign, which would compete with the best candidate.
        deferred.retain(|&candidate, deferred| best.is_none_or(|best| best == candidate) || deferred.term <= self.term);
        for (candidate, deferred) in deferred {
            let request = VoteRequest { candidate, term: deferred.term, last: deferred.last, kind: VoteKind::Pre };
            if deferred.term < self.term {
                self.on_stale_vote_request(request);
            } else {
                self.on_vote_request(request);
            }
        }
    }

    /// Takes the deferred requests, discarding those older than an election timeout: their senders have retried or found a
    /// leader.
    pub(crate) fn take_deferred_pre_votes(&mut self) -> SmallMap<NodeId, DeferredPreVote> {
        let (now, timeout) = (self.now, self.config.election_timeout);
        let mut deferred =
            self.role.following_mut().map(|following| mem::take(&mut following.deferred_pre_votes)).unwrap_or_default();
        deferred.retain(|_, deferred| now.since(deferred.since) <= timeout);
        deferred
    }

    /// Whether a log that ends at `last` is at least as up to date as ours (§5.4.1). The ordering of `Position` implements this
    /// rule.
    pub(crate) fn is_up_to_date(&self, last: Position) -> bool {
        last >= self.voting_position()
    }

    /// Returns `None` if the vote is granted.
    fn rejection_reason(&self, request: VoteRequest) -> Option<VoteRejection> {
        let VoteRequest { candidate, term, last, kind } = request;
        // Grant one vote per term (§5.2). A pre-vote for a later term is not binding, so several may be granted.
        let is_future_pre_vote = kind == VoteKind::Pre && term > self.term;
        if !is_future_pre_vote && self.vote != Some(candidate) {
            if let Some(other) = self.vote {
                return Some(VoteRejection::AlreadyVoted { candidate: other });
            }
            if let Some(leader) = self.leader() {
                return Some(VoteRejection::LeaderKnown { leader });
            }
        }
        if !self.is_up_to_date(last) {
            return Some(VoteRejection::LogBehind { theirs: last, mine: self.voting_position() });
        }
        // Concurrent pre-candidates that granted each other's requests would split the vote, so only the higher-ranked one
        // proceeds.
        if kind == VoteKind::Pre && self.outranks_pre_candidate(request) {
            return Some(VoteRejection::ALSO_CAMPAIGNING);
        }
        None
    }
}

fn vote_response(kind: VoteKind, granted: bool) -> Body {
    match kind {
        VoteKind::Pre => Body::PreVote { granted },
        VoteKind::Real => Body::Vote { granted },
    }
}
