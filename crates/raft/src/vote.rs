//! Decides on vote requests (Raft §5.2, §5.4.1; Pre-Vote: thesis §9.6).

use crate::mutant::Mutant;
use crate::role::DeferredPreVote;
use crate::{Body, Decision, Raft, Refusal, VoteKind};
use consensus::{NodeId, Position, SmallMap, Ticket};
use core::mem;

/// A request for a vote or a pre-vote.
#[derive(Clone, Copy, Debug)]
pub(crate) struct VoteRequest {
    pub(crate) candidate: NodeId,
    /// The term of the election.
    pub(crate) term: u64,
    /// The last entry of the candidate's log.
    pub(crate) last: Position,
    pub(crate) ballot: VoteKind,
}

impl Raft {
    /// Ignores or defers a higher-term request while a lease is valid (thesis §4.2.3).
    ///
    /// A pre-vote request is deferred, because the candidate may have been the first to notice that the leader exited. This
    /// member responds as soon as it notices too.
    pub(crate) fn on_request_in_lease(&mut self, request: VoteRequest, because: Refusal) {
        let VoteRequest { candidate, term, last, ballot } = request;
        let since = self.now;
        match (self.role.following_mut(), because) {
            (Some(following), Refusal::Lease { leader, left }) if ballot == VoteKind::Pre && self.config.stands_early() => {
                following.kept.insert(candidate, DeferredPreVote { term, last, since });
                self.explain(Decision::KeptWaiting { candidate, leader, left });
            }
            _ => self.explain(Decision::RefusedVote { candidate, ballot, term, because }),
        }
    }

    /// Handles a request for the current term, or a pre-vote request for a later one. Learners respond too, since they may not
    /// know yet that they were promoted.
    pub(crate) fn on_request(&mut self, request: VoteRequest) {
        let VoteRequest { candidate, term, ballot, .. } = request;
        self.tell_committed(candidate);
        if let Some(because) = self.judge(request) {
            self.explain(Decision::RefusedVote { candidate, ballot, term, because });
            // A rejection carries our term, so that a lagging candidate learns it (etcd #8243).
            self.send(candidate, answer(ballot, false));
            return;
        }
        self.explain(Decision::Voted { candidate, ballot, term });
        match ballot {
            // Echo the request's term, as the candidate might ignore our lower one. Several candidates may be granted a pre-vote.
            VoteKind::Pre => self.send_at(term, candidate, answer(ballot, true), self.disk.promised_by()),
            VoteKind::Real => {
                if self.vote != Some(candidate) {
                    self.vote = Some(candidate);
                    self.disk.on_promise(self.term);
                }
                self.restart_election_timer();
                let until = if self.config.is_bent(Mutant::VoteBeforeSync) { Ticket(0) } else { self.disk.promised_by() };
                self.send_at(term, candidate, answer(ballot, true), until);
            }
        }
    }

    /// Rejects a request with a stale term, so that the candidate learns the current one (§5.1).
    pub(crate) fn on_late_request(&mut self, request: VoteRequest) {
        let VoteRequest { candidate, term, ballot, .. } = request;
        if ballot == VoteKind::Real && self.vote == Some(candidate) {
            // The candidate has since reached our term, and would attribute the rejection to its newer request.
            return;
        }
        self.explain(Decision::RefusedVote { candidate, ballot, term, because: Refusal::LowerTerm { mine: self.term } });
        self.send(candidate, answer(ballot, false));
    }

    /// Responds to deferred pre-vote requests once the lease has ended. Granting two at once would split the vote, so only the
    /// highest-ranked viable candidate gets a grant. The others retry.
    pub(crate) fn answer_kept(&mut self) {
        let mut kept = self.take_kept();
        let may_win = |kept: &DeferredPreVote| kept.term > self.term && self.is_as_recent(kept.last);
        let best =
            kept.iter().filter(|(_, kept)| may_win(kept)).max_by_key(|&(&id, kept)| (self.members.is_voter(id), kept.last, id));
        let best = best.map(|(&candidate, _)| candidate);
        kept.retain(|&candidate, kept| Some(candidate) == best || !may_win(kept));
        for (candidate, kept) in kept {
            let request = VoteRequest { candidate, term: kept.term, last: kept.last, ballot: VoteKind::Pre };
            if kept.term < self.term {
                self.on_late_request(request);
            } else {
                self.on_request(request);
            }
        }
    }

    /// Takes the deferred requests, discarding those older than an election timeout: their senders have retried or found a
    /// leader.
    pub(crate) fn take_kept(&mut self) -> SmallMap<NodeId, DeferredPreVote> {
        let (now, timeout) = (self.now, self.config.election_timeout);
        let mut kept = self.role.following_mut().map(|following| mem::take(&mut following.kept)).unwrap_or_default();
        kept.retain(|_, kept| now.since(kept.since) <= timeout);
        kept
    }

    /// Whether a log that ends at `last` is at least as up to date as ours (§5.4.1). The ordering of `Position` implements this
    /// rule.
    pub(crate) fn is_as_recent(&self, last: Position) -> bool {
        let mine = self.history.last();
        if self.config.is_bent(Mutant::VoteComparesIndexBeforeTerm) {
            return (last.index, last.epoch) >= (mine.index, mine.epoch);
        }
        last >= mine
    }

    /// Returns `None` if the vote is granted.
    fn judge(&self, request: VoteRequest) -> Option<Refusal> {
        let VoteRequest { candidate, term, last, ballot } = request;
        // Grant one vote per term (§5.2). A pre-vote for a later term is not binding, so several may be granted.
        let later = ballot == VoteKind::Pre && term > self.term;
        if !later && self.vote != Some(candidate) {
            if let Some(other) = self.vote {
                return Some(Refusal::AlreadyVoted { candidate: other });
            }
            if let Some(leader) = self.leader() {
                return Some(Refusal::LeaderKnown { leader });
            }
        }
        let unchecked = ballot == VoteKind::Pre && self.config.is_bent(Mutant::PreVoteWithoutLogCheck);
        if !self.is_as_recent(last) && !unchecked {
            return Some(Refusal::LogBehind { theirs: last, mine: self.history.last() });
        }
        // Concurrent pre-candidates that granted each other's requests would split the vote, so only the higher-ranked one
        // proceeds.
        if ballot == VoteKind::Pre && self.stood_lately() && (last, candidate) < (self.history.last(), self.id()) {
            return Some(Refusal::StandsItself);
        }
        None
    }
}

fn answer(ballot: VoteKind, granted: bool) -> Body {
    match ballot {
        VoteKind::Pre => Body::PreVote { granted },
        VoteKind::Real => Body::Vote { granted },
    }
}
