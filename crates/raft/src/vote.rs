//! Decides on vote requests (Raft §5.2, §5.4.1; Pre-Vote: thesis §9.6).

use crate::context::Context;
use crate::log::Log;
use crate::recovery::Recovery;
use crate::role::{DeferredPreVote, Role};
use crate::{Body, Decision, VoteKind, VoteRejection, rivals};
use alloc::vec::Vec;
use consensus::{NodeId, Position};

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

/// The state that decides a vote.
pub(crate) struct Voter<'a> {
    pub(crate) ctx: &'a Context,
    pub(crate) log: &'a Log,
    pub(crate) role: &'a Role,
    pub(crate) recovery: &'a Recovery,
    /// A committed position that a peer has reported: see [`crate::forgetting`].
    pub(crate) required_commit: Position,
}

impl Voter<'_> {
    /// Returns `None` if the vote is granted.
    pub(crate) fn rejection(&self, request: VoteRequest) -> Option<VoteRejection> {
        let VoteRequest { candidate, term, last, kind } = request;

        // Grant one vote per term (§5.2). A pre-vote for a later term is not binding, so several
        // may be granted.
        let is_future_pre_vote = kind == VoteKind::Pre && term > self.ctx.term();
        if !is_future_pre_vote && self.ctx.vote() != Some(candidate) {
            if let Some(other) = self.ctx.vote() {
                return Some(VoteRejection::AlreadyVoted { candidate: other });
            }
            if let Some(leader) = self.role.leader(self.ctx) {
                return Some(VoteRejection::LeaderKnown { leader });
            }
        }

        if !self.is_up_to_date(last) {
            return Some(VoteRejection::LogBehind { theirs: last, mine: self.voting_position() });
        }

        if last < self.required_commit {
            return Some(VoteRejection::LacksCommitted { entry: self.required_commit });
        }

        // Concurrent pre-candidates that granted each other's requests would split the vote, so
        // only the higher-ranked one proceeds.
        let outranks = kind == VoteKind::Pre
            && rivals::outranks_pre_candidate(self.ctx, self.log, self.role, request);
        outranks.then_some(VoteRejection::ALSO_CAMPAIGNING)
    }

    /// The highest-ranked of the `deferred` requests that could win. Voters rank above other
    /// members.
    pub(crate) fn best_request(&self, deferred: &[VoteRequest]) -> Option<VoteRequest> {
        let viable = deferred
            .iter()
            .filter(|request| request.term > self.ctx.term() && self.is_up_to_date(request.last));
        let viable = viable.filter(|request| request.last >= self.required_commit);
        viable
            .max_by_key(|request| {
                (self.ctx.members().is_voter(request.candidate), request.last, request.candidate)
            })
            .copied()
    }

    /// Whether a log that ends at `last` is at least as up to date as ours (§5.4.1). The ordering
    /// of `Position` implements this rule.
    fn is_up_to_date(&self, last: Position) -> bool {
        last >= self.voting_position()
    }

    /// The position that a candidate's log must reach to get this member's vote: see
    /// [`crate::lost_entries`].
    pub(crate) fn voting_position(&self) -> Position {
        self.log.last().max(self.recovery.lost_bound().unwrap_or(Position::ZERO))
    }
}

impl VoteRequest {
    /// Returns `None` unless `body` requests a vote or a pre-vote.
    pub(crate) fn parse(candidate: NodeId, term: u64, body: &Body) -> Option<VoteRequest> {
        let (last, kind) = match *body {
            Body::RequestPreVote { last } => (last, VoteKind::Pre),
            Body::RequestVote { last, .. } => (last, VoteKind::Real),
            _ => return None,
        };
        Some(VoteRequest { candidate, term, last, kind })
    }

    /// Grants the request. The response is withheld until term and vote are durable (§5.2, thesis
    /// §3.8).
    pub(crate) fn grant(self, ctx: &mut Context) {
        let VoteRequest { candidate, term, kind, .. } = self;
        ctx.explain(Decision::Voted { candidate, kind, term });

        // Several candidates may be granted a pre-vote.
        if kind == VoteKind::Real && ctx.vote() != Some(candidate) {
            ctx.vote_for(candidate);
        }

        // Echo the request's term, as a pre-candidate might ignore our lower one.
        ctx.send_at(term, candidate, self.response(true), ctx.disk.hard_state_ticket());
    }

    /// Rejects the request. The response carries our term, so that a lagging candidate learns it
    /// (etcd #8243).
    pub(crate) fn reject(self, ctx: &mut Context, because: VoteRejection) {
        self.ignore(ctx, because);
        ctx.send(self.candidate, self.response(false));
    }

    /// Rejects a request with a stale term, so that the candidate learns the current one (§5.1).
    pub(crate) fn reject_stale(self, ctx: &mut Context) {
        if self.kind == VoteKind::Real && ctx.vote() == Some(self.candidate) {
            // The candidate has since reached our term, and would attribute the rejection to its
            // newer request.
            return;
        }
        self.reject(ctx, VoteRejection::LowerTerm { mine: ctx.term() });
    }

    /// Rejects the request without a response.
    pub(crate) fn ignore(self, ctx: &mut Context, because: VoteRejection) {
        ctx.explain(Decision::RejectedVote {
            candidate: self.candidate,
            kind: self.kind,
            term: self.term,
            because,
        });
    }

    /// Ignores or defers the request because a lease is valid (thesis §4.2.3).
    ///
    /// A pre-vote request is deferred, because the candidate may have been the first to notice that
    /// the leader exited. This member responds as soon as it notices too.
    pub(crate) fn defer_or_ignore(
        self,
        ctx: &mut Context,
        role: &mut Role,
        because: VoteRejection,
    ) {
        let VoteRequest { candidate, term, last, kind } = self;
        let may_defer = kind == VoteKind::Pre && ctx.config().uses_early_election();
        match (role.following_mut(), because) {
            (Some(following), VoteRejection::Lease { leader, left }) if may_defer => {
                following
                    .deferred_pre_votes
                    .insert(candidate, DeferredPreVote { term, last, since: ctx.now() });
                ctx.explain(Decision::PreVoteDeferred { candidate, leader, left });
            }
            _ => self.ignore(ctx, because),
        }
    }

    fn response(self, granted: bool) -> Body {
        match self.kind {
            VoteKind::Pre => Body::PreVote { granted },
            VoteKind::Real => Body::Vote { granted },
        }
    }
}

/// Takes the deferred requests, ordered by id. Those older than an election timeout are discarded:
/// their senders have retried or found a leader.
pub(crate) fn take_deferred_pre_votes(ctx: &Context, role: &mut Role) -> Vec<VoteRequest> {
    let Some(following) = role.following_mut() else { return Vec::new() };
    core::mem::take(&mut following.deferred_pre_votes)
        .into_iter()
        .filter(|(_, deferred)| ctx.now().since(deferred.since) <= ctx.config().election_timeout)
        .map(|(candidate, DeferredPreVote { term, last, .. })| VoteRequest {
            candidate,
            term,
            last,
            kind: VoteKind::Pre,
        })
        .collect()
}
