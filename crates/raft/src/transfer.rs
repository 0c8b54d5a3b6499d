//! Leadership transfer (Raft thesis §3.10).
//!
//! The leader stops accepting proposals, brings the target up to date and sends it `TimeoutNow`.
//! The resulting election bypasses leases. If the transfer does not complete within an election
//! timeout, the leader aborts it.

use crate::context::Context;
use crate::log::Log;
use crate::replicate::Replication;
use crate::{Body, Decision};
use consensus::{DropReason, Dropped, Instant, NodeId, SmallMap, SmallSet};
use core::cmp::Reverse;

/// Time, in election timeouts, for which the target of a failed transfer ranks behind the other
/// voters.
const FAILED_TARGET_TIMEOUTS: u32 = 10;

/// The transfers of one term's leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transfers {
    current: Option<Transfer>,
    /// The start of the last transfer to each target. This member still leads, so none of them has
    /// succeeded.
    attempts: SmallMap<NodeId, Instant>,
    /// Set once `TimeoutNow` is sent. The target may then campaign at any time in this term, so the
    /// lease is no longer valid.
    has_revoked_lease: bool,
}

/// A transfer in progress.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    to: NodeId,
    deadline: Instant,
    timeout_now_sent: bool,
    /// Whether the transfer was requested locally rather than forwarded by a peer.
    local: bool,
}

/// The peers to which leadership may be transferred.
#[derive(Clone, Debug, Default)]
pub(crate) struct Successors {
    /// See [`Raft::set_leader_eligible`](crate::Raft::set_leader_eligible).
    ineligible: SmallSet<NodeId>,
    /// The last term in which this member resigned in favor of each peer without bringing it up to
    /// date.
    resignations: SmallMap<NodeId, u64>,
}

/// Watches for the outcome of a transfer request that this member forwarded to its leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct ForwardedTransfer {
    /// Target and deadline.
    pending: Option<(NodeId, Instant)>,
}

impl Transfers {
    /// The target of the transfer in progress.
    pub(crate) fn target(&self) -> Option<NodeId> {
        self.current.map(|transfer| transfer.to)
    }

    pub(crate) fn is_active(&self) -> bool {
        self.current.is_some()
    }

    /// Whether a transfer waits for its target to catch up.
    pub(crate) fn is_catching_up(&self) -> bool {
        self.current.is_some_and(|transfer| !transfer.timeout_now_sent)
    }

    pub(crate) fn has_revoked_lease(&self) -> bool {
        self.has_revoked_lease
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.current.map_or(Instant::NEVER, |transfer| transfer.deadline)
    }

    /// Starts a transfer to `to`, in place of any other. Returns false if that transfer is already
    /// in progress.
    pub(crate) fn start(&mut self, ctx: &mut Context, to: NodeId, local: bool) -> bool {
        match &mut self.current {
            // A repeated request does not extend the deadline.
            Some(current) if current.to == to => {
                current.local |= local;
                return false;
            }
            Some(current) => {
                // When one local request replaces another, emit no `Drop`: the caller would
                // attribute it to the new request.
                current.local &= !local;
                self.abort(ctx, DropReason::Transferring, "another target was chosen");
            }
            None => {}
        }

        let deadline = ctx.now() + ctx.config().election_timeout;
        self.current = Some(Transfer { to, deadline, timeout_now_sent: false, local });
        self.attempts.insert(to, ctx.now());
        true
    }

    /// Sends `TimeoutNow` once the target has caught up.
    pub(crate) fn advance(&mut self, ctx: &mut Context, log: &Log, replication: &Replication) {
        let Some(transfer) = self.current.as_mut().filter(|transfer| !transfer.timeout_now_sent)
        else {
            return;
        };
        if replication
            .follower(transfer.to)
            .is_some_and(|progress| progress.matched() >= log.last().index)
        {
            transfer.timeout_now_sent = true;
            self.has_revoked_lease = true;
            ctx.send(transfer.to, Body::TimeoutNow);
        }
    }

    pub(crate) fn check_timeout(&mut self, ctx: &mut Context) {
        if self.deadline() <= ctx.now() {
            self.abort(
                ctx,
                DropReason::TimedOut,
                "the transfer did not complete within an election timeout",
            );
        }
    }

    pub(crate) fn abort(&mut self, ctx: &mut Context, reason: DropReason, because: &'static str) {
        let Some(transfer) = self.current.take() else { return };
        ctx.explain(Decision::TransferEnded { to: transfer.to, because });
        if transfer.local {
            ctx.drop_request(Dropped::Transfer, reason);
        }
    }

    /// The start of a recent transfer to `id` that has failed. The transfer in progress has not
    /// failed yet.
    fn failed_at(&self, ctx: &Context, id: NodeId) -> Option<Instant> {
        let is_recent = |at: &Instant| {
            ctx.now().since(*at) <= ctx.config().election_timeout * FAILED_TARGET_TIMEOUTS
        };
        self.attempts.get(&id).copied().filter(|at| is_recent(at) && self.target() != Some(id))
    }
}

impl Successors {
    pub(crate) fn set_eligible(&mut self, peer: NodeId, is_eligible: bool) {
        if is_eligible {
            self.ineligible.remove(&peer);
        } else {
            self.ineligible.insert(peer);
        }
    }

    /// Returns the reason why `to` cannot be the target of a transfer.
    pub(crate) fn rejection(&self, ctx: &Context, to: NodeId) -> Option<&'static str> {
        if to == ctx.id() || !ctx.members().is_voter(to) {
            return Some("the target must be a voter other than the leader");
        }
        self.ineligible
            .contains(&to)
            .then_some("the target is repairing its storage, or its disk is full")
    }

    pub(crate) fn contains(&self, ctx: &Context, id: NodeId) -> bool {
        self.rejection(ctx, id).is_none()
    }

    /// The recently active voter with the highest match index. Ties go to the lowest id. A voter
    /// may be unable to campaign although it responds, so repeated transfers try the voters in
    /// turn.
    pub(crate) fn best(
        &self,
        ctx: &Context,
        replication: &Replication,
        transfers: &Transfers,
    ) -> Option<NodeId> {
        let voters = replication.followers().filter(|&(id, _)| self.contains(ctx, id));
        let active = voters.filter(|(_, progress)| {
            progress
                .last_contact()
                .is_some_and(|active| ctx.now().since(active) <= ctx.config().election_timeout)
        });
        let rank = |id, matched| {
            (Reverse(transfers.failed_at(ctx, id)), matched, Reverse(self.resignations.get(&id)))
        };
        active.rev().max_by_key(|&(id, progress)| rank(id, progress.matched())).map(|(id, _)| id)
    }

    /// Records a resignation. If `to` loses and this member is elected again, the next one goes to
    /// another voter.
    pub(crate) fn on_resigned(&mut self, ctx: &Context, to: NodeId) {
        self.resignations.insert(to, ctx.term());
    }
}

impl ForwardedTransfer {
    /// Handles a local transfer request at a member that does not lead.
    pub(crate) fn start(&mut self, ctx: &mut Context, leader: Option<NodeId>, to: Option<NodeId>) {
        let Some(to) = to else {
            return ctx.drop_request(Dropped::Transfer, DropReason::NotLeader);
        };
        let Some(leader) = leader else {
            return ctx.drop_request(Dropped::Transfer, DropReason::NoLeader);
        };

        self.pending = Some((to, ctx.now() + ctx.config().election_timeout));
        ctx.send(leader, Body::TransferLeadership { to });
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.pending.map_or(Instant::NEVER, |(_, deadline)| deadline)
    }

    /// Ends the request once its target leads, or it has timed out.
    pub(crate) fn check(&mut self, ctx: &mut Context, leader: Option<NodeId>) {
        let Some((target, deadline)) = self.pending else { return };
        if leader == Some(target) {
            self.pending = None;
        } else if deadline <= ctx.now() {
            self.pending = None;
            ctx.drop_request(Dropped::Transfer, DropReason::TimedOut);
        }
    }
}
