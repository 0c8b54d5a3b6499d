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
    /// The term that the candidate wants to lead.
    pub(crate) term: u64,
    /// The end of its log.
    pub(crate) last: Position,
    pub(crate) ballot: VoteKind,
}

impl Raft {
    /// A request of a higher term while a lease binds this member: it gets no answer, or none yet (thesis §4.2.3).
    ///
    /// A pre-vote request is kept. The leader's process may be gone, and the candidate may have noticed first. This member answers as soon
    /// as it notices, too.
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

    /// A request of this term, or a pre-vote request of a later one. Learners answer too: the candidate may know better than they
    /// whether they are voters by now.
    pub(crate) fn on_request(&mut self, request: VoteRequest) {
        let VoteRequest { candidate, term, ballot, .. } = request;
        self.tell_committed(candidate);
        if let Some(because) = self.judge(request) {
            self.explain(Decision::RefusedVote { candidate, ballot, term, because });
            // A refusal carries our own term: a candidate that lags behind learns it (etcd #8243).
            self.send(candidate, answer(ballot, false));
            return;
        }
        self.explain(Decision::Voted { candidate, ballot, term });
        match ballot {
            // Echoes the request's term: ours may be so low that the candidate would ignore it. Several may be told yes.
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

    /// Handles a request of an old term: tells the candidate that its term is over (§5.1).
    pub(crate) fn on_late_request(&mut self, request: VoteRequest) {
        let VoteRequest { candidate, term, ballot, .. } = request;
        if ballot == VoteKind::Real && self.vote == Some(candidate) {
            // It has come to our term since, and would take the answer for one to its later request.
            return;
        }
        self.explain(Decision::RefusedVote { candidate, ballot, term, because: Refusal::LowerTerm { mine: self.term } });
        self.send(candidate, answer(ballot, false));
    }

    /// The lease is over, or void: the pre-vote requests that waited for that are answered. Two that hear yes at the same moment would
    /// stand in the same term and split the vote, so of those that may win only the best-ranked one does; the others ask again.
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

    /// The kept requests that are young enough: who asked longer than an election timeout ago has asked again, or has a leader.
    pub(crate) fn take_kept(&mut self) -> SmallMap<NodeId, DeferredPreVote> {
        let (now, timeout) = (self.now, self.config.election_timeout);
        let mut kept = self.role.following_mut().map(|following| mem::take(&mut following.kept)).unwrap_or_default();
        kept.retain(|_, kept| now.since(kept.since) <= timeout);
        kept
    }

    /// Whether a log that ends at `last` is at least as recent as ours (§5.4.1). The order of positions *is* that rule.
    pub(crate) fn is_as_recent(&self, last: Position) -> bool {
        let mine = self.history.last();
        if self.config.is_bent(Mutant::VoteComparesIndexBeforeTerm) {
            return (last.index, last.epoch) >= (mine.index, mine.epoch);
        }
        last >= mine
    }

    /// Why this vote is refused. `None`: it is granted.
    fn judge(&self, request: VoteRequest) -> Option<Refusal> {
        let VoteRequest { candidate, term, last, ballot } = request;
        // One vote a term (§5.2). A pre-vote for a later term promises nothing, so it may be given to several.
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
        // Two that stood at the same moment would each help the other to split the vote: the better-ranked one goes first.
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
