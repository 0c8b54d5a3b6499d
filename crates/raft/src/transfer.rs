//! Leadership transfer (Raft thesis §3.10).
//!
//! The leader stops accepting proposals, brings the target up to date and sends it `TimeoutNow`. The resulting election bypasses
//! leases. If the transfer does not complete within an election timeout, the leader aborts it.

use crate::{Body, Decision, Raft};
use consensus::{DropReason, Dropped, Instant, NodeId};
use core::cmp::Reverse;

/// Time, in election timeouts, for which the target of a failed transfer ranks behind the other voters.
const FAILED_TARGET_TIMEOUTS: u32 = 10;

/// A transfer in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderTransfer {
    pub(crate) to: NodeId,
    pub(crate) deadline: Instant,
    pub(crate) timeout_now_sent: bool,
    /// Whether the transfer was requested locally rather than forwarded by a peer.
    pub(crate) local: bool,
}

impl Raft {
    /// Declares whether a peer can lead. One that cannot, such as a [witness](Raft::become_witness), is never the target of a
    /// transfer, which would only block proposals until it times out.
    pub fn set_leader_eligible(&mut self, peer: NodeId, is_eligible: bool) {
        if is_eligible {
            self.unfit.remove(&peer);
        } else {
            self.unfit.insert(peer);
        }
    }

    /// Handles a local transfer request.
    pub(crate) fn on_local_transfer_request(&mut self, to: Option<NodeId>) {
        match (self.role.leading().is_some(), to) {
            (true, _) => self.transfer(to, true),
            (false, Some(target)) => match self.leader() {
                // Forward the request to the leader, and watch for the outcome.
                Some(leader) => {
                    self.forwarded_transfer = Some((target, self.now + self.config.election_timeout));
                    self.send(leader, Body::TransferLeadership { to: target });
                }
                None => self.drop_transfer(DropReason::NoLeader),
            },
            (false, None) => self.drop_transfer(DropReason::NotLeader),
        }
    }

    /// Handles a transfer request forwarded by a peer.
    pub(crate) fn on_transfer_leadership(&mut self, from: NodeId, to: NodeId) {
        if self.role.leading().is_none() {
            self.explain(Decision::NotLeader { from, what: "leadership transfer" });
            return;
        }
        self.transfer(Some(to), false);
    }

    pub(crate) fn transfer_to_best_successor(&mut self) {
        if let Some(to) = self.best_successor() {
            self.transfer(Some(to), false);
        }
    }

    /// Aborts transfers that have timed out.
    pub(crate) fn check_transfer(&mut self) {
        if let Some((target, deadline)) = self.forwarded_transfer {
            if self.leader() == Some(target) {
                self.forwarded_transfer = None;
            } else if deadline <= self.now {
                self.forwarded_transfer = None;
                self.drop_transfer(DropReason::TimedOut);
            }
        }
        let due = |transfer: &LeaderTransfer| transfer.deadline <= self.now;
        if self.role.leading().and_then(|leading| leading.transfer.as_ref()).is_some_and(due) {
            self.abort_transfer(DropReason::TimedOut, "the transfer did not complete within an election timeout");
        }
    }

    /// Sends `TimeoutNow` once the target has caught up.
    pub(crate) fn advance_transfer(&mut self) {
        let last = self.log.last().index;
        let Some(leading) = self.role.leading_mut() else { return };
        let Some(transfer) = &mut leading.transfer else { return };
        let to = transfer.to;
        if transfer.timeout_now_sent || leading.replication.follower(to).is_none_or(|progress| progress.matched() < last) {
            return;
        }
        transfer.timeout_now_sent = true;
        leading.lease_revoked = true;
        self.send(to, Body::TimeoutNow);
    }

    pub(crate) fn abort_transfer(&mut self, reason: DropReason, because: &'static str) {
        let Some(transfer) = self.role.leading_mut().and_then(|leading| leading.transfer.take()) else { return };
        self.explain(Decision::TransferEnded { to: transfer.to, because });
        if transfer.local {
            self.drop_transfer(reason);
        }
    }

    pub(crate) fn transfer(&mut self, to: Option<NodeId>, local: bool) {
        let now = self.now;
        let last = self.log.last().index;
        let Some(to) = to.or_else(|| self.best_successor()) else {
            self.drop_transfer(DropReason::BadTarget);
            return;
        };
        let is_other_voter = to != self.id() && self.members.is_voter(to);
        if !is_other_voter || self.unfit.contains(&to) {
            let because = if is_other_voter {
                "the target is repairing its storage, or its disk is full"
            } else {
                "the target must be a voter other than the leader"
            };
            self.explain(Decision::TransferEnded { to, because });
            if local {
                self.drop_transfer(DropReason::BadTarget);
            }
            return;
        }
        let Some(leading) = self.role.leading_mut() else { return };
        match &mut leading.transfer {
            // A repeated request does not extend the deadline.
            Some(current) if current.to == to => {
                current.local |= local;
                return;
            }
            Some(current) => {
                // When one local request replaces another, emit no `Drop`: the caller would attribute it to the new request.
                current.local &= !local;
                self.abort_transfer(DropReason::Transferring, "another target was chosen");
            }
            None => {}
        }
        let Some(leading) = self.role.leading_mut() else { return };
        let matched = leading.replication.matched(to);
        leading.transfer =
            Some(LeaderTransfer { to, deadline: now + self.config.election_timeout, timeout_now_sent: false, local });
        leading.transfer_attempts.insert(to, now);
        self.explain(Decision::Transfers { to, matched, last });
        self.advance_transfer();
        if self.role.leading().and_then(|leading| leading.transfer).is_some_and(|transfer| !transfer.timeout_now_sent) {
            // Proposals are blocked until the target catches up, so resend now instead of waiting for an append that may be lost.
            if let Some(progress) = self.follower(to) {
                progress.resume();
            }
            self.replicate(to, true);
        }
    }

    /// The recently active voter with the highest match index. Ties go to the lowest id. A voter may be unable to campaign although
    /// it responds, so repeated transfers try the voters in turn.
    pub(crate) fn best_successor(&self) -> Option<NodeId> {
        let leading = self.role.leading()?;
        let voters = leading.replication.followers().filter(|&(id, _)| self.members.is_voter(id) && !self.unfit.contains(&id));
        let active = voters.filter(|(_, progress)| {
            progress.last_contact().is_some_and(|active| self.now.since(active) <= self.config.election_timeout)
        });

        // The target of the transfer in progress has not failed yet.
        let is_pending = |id| leading.transfer.is_some_and(|transfer| transfer.to == id);
        let is_recent = |at: &Instant| self.now.since(*at) <= self.config.election_timeout * FAILED_TARGET_TIMEOUTS;
        let failed_at = |id| leading.transfer_attempts.get(&id).copied().filter(|at| is_recent(at) && !is_pending(id));
        active.rev().max_by_key(|&(id, progress)| (Reverse(failed_at(id)), progress.matched())).map(|(id, _)| id)
    }

    fn drop_transfer(&mut self, reason: DropReason) {
        self.drop_request(Dropped::Transfer, reason);
    }
}
