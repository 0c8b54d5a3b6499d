//! The handlers of a leader, which connect the parts of its [`LeaderState`].
//!
//! None of them changes the role. A check that fails returns the reason to step down.

use crate::apply::Applier;
use crate::context::Context;
use crate::log::Log;
use crate::members::Members;
use crate::progress::RequestKind;
use crate::read::{LeaderReads, LocalReads};
use crate::recovery::Recovery;
use crate::replicate::{Peers, Replicator};
use crate::role::LeaderState;
use crate::snapshot::Snapshots;
use crate::transfer::Successors;
use crate::{Body, Decision, StepDownReason, retention, slow_disk};
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, Dropped, EntryKind, NodeId, Position};
use core::mem;

/// A leader's state, and the other parts of the member that its handlers use.
pub(crate) struct Leader<'a> {
    pub(crate) state: &'a mut LeaderState,
    pub(crate) ctx: &'a mut Context,
    pub(crate) log: &'a mut Log,
    pub(crate) peers: &'a mut Peers,
    pub(crate) local_reads: &'a mut LocalReads,
    pub(crate) applier: &'a Applier,
    pub(crate) recovery: &'a Recovery,
    pub(crate) snapshots: &'a Snapshots,
    pub(crate) successors: &'a mut Successors,
}

impl Leader<'_> {
    pub(crate) fn replicator(&mut self) -> Replicator<'_> {
        let replication = &mut self.state.replication;
        Replicator {
            ctx: self.ctx,
            log: self.log,
            replication,
            peers: self.peers,
            snapshots: self.snapshots,
        }
    }

    pub(crate) fn reads(&mut self) -> LeaderReads<'_> {
        let LeaderState { replication, rounds, transfers, .. } = self.state;
        let replicator = Replicator {
            ctx: self.ctx,
            log: self.log,
            replication,
            peers: self.peers,
            snapshots: self.snapshots,
        };
        LeaderReads { rounds, local: self.local_reads, replicator, transfers }
    }

    /// Proposes encoded commands as one log write, and one append to each follower that can accept
    /// it.
    pub(crate) fn on_propose(&mut self, commands: Vec<Bytes>) {
        match self.state.proposal_drop_reason(self.ctx) {
            Some(reason) => self.ctx.drop_request(Dropped::Proposal, reason),
            None if commands.is_empty() => {}
            None => self.replicator().append(EntryKind::Command, commands),
        }
    }

    /// Handles a follower's acknowledgement up to `upto`.
    pub(crate) fn on_appended(&mut self, from: NodeId, upto: u64) {
        if upto > self.log.last().index {
            let what = "acknowledged index is beyond the end of the leader's log";
            return self.ctx.explain(Decision::ProtocolViolation { from, what });
        }

        self.record_response(from, RequestKind::Append);
        let Some(progress) = self.state.replication.follower_mut(from) else { return };
        progress.on_appended(upto, self.log.base().index, self.ctx.now());
        slow_disk::record_quorum_ack(self.ctx, &self.state.replication);
        self.replicator().advance_commit();

        // The acknowledgement has opened the follower's window, and may cover entries that were
        // committed without it.
        let committed = self.log.committed();
        let send_commit = self
            .state
            .replication
            .follower(from)
            .is_some_and(|progress| progress.can_learn_commit(committed));
        self.replicator().replicate(from, send_commit);
        self.state.transfers.advance(self.ctx, self.log, &self.state.replication);
    }

    pub(crate) fn on_append_rejected(&mut self, from: NodeId, previous: u64, hint: Position) {
        self.record_response(from, RequestKind::Append);
        if previous == 0 {
            // Every log contains position 0, so this is only a receipt.
            return retention::on_receipt(self.ctx, &self.state.replication, self.peers, from);
        }
        self.replicator().on_rejected(from, previous, hint);
    }

    pub(crate) fn on_heartbeat_ack(&mut self, from: NodeId, context: &Bytes) {
        self.record_response(from, RequestKind::Heartbeat);
        let Some(progress) = self.state.replication.follower_mut(from) else { return };

        // Only a response that echoes a context extends the read lease or confirms reads.
        let has_context = !context.is_empty();
        if has_context && let Some(sent) = self.state.rounds.heartbeat_sent_at(context) {
            progress.on_heartbeat_acked(sent);
        }
        self.replicator().retransmit(from, has_context);
        if has_context {
            self.reads().on_context_echoed(from, context);
        }
    }

    pub(crate) fn send_heartbeats_if_due(&mut self) {
        if self.is_heartbeat_due() {
            self.state
                .replication
                .schedule_heartbeat(self.ctx.now() + self.ctx.config().heartbeat_interval);
            self.reads().send_heartbeats();
        }
    }

    /// Appends a membership change, unless an earlier one may still be pending: see
    /// [`crate::change`].
    pub(crate) fn on_reconfigure(&mut self, change: Bytes) {
        if let Some(reason) = self.state.proposal_drop_reason(self.ctx) {
            return self.ctx.drop_request(Dropped::Reconfiguration, reason);
        }
        if self.ctx.members().joint().is_some_and(|joint| joint.auto_leave().is_some()) {
            // The automatic exit from the joint configuration must happen first.
            return self.ctx.drop_request(Dropped::Reconfiguration, DropReason::Busy);
        }
        if !self.state.changes.is_open(self.applier) {
            self.state.changes.explain_wait(self.ctx, self.applier);
            return self.ctx.drop_request(Dropped::Reconfiguration, DropReason::Busy);
        }

        self.append_change(change);
    }

    /// Proposes leaving the joint configuration if it is set to end automatically (etcd:
    /// AutoLeave).
    pub(crate) fn leave_joint(&mut self) {
        let Some(leave) = self.ctx.members().joint().and_then(|joint| joint.auto_leave()).cloned()
        else {
            return;
        };
        let accepts_change = self.state.proposal_drop_reason(self.ctx).is_none()
            && self.state.changes.is_open(self.applier);
        // A step can append only once. If it already has, a later step retries.
        if accepts_change && !self.ctx.disk.has_append() {
            self.append_change(leave);
        }
    }

    pub(crate) fn remove_peer(&mut self, peer: NodeId) {
        self.state.replication.remove_peer(peer);
        self.state.rounds.remove_peer(peer);
        // Only a leader drops withheld messages: a removed leader needs its followers' responses to
        // transfer leadership.
        self.ctx.disk.remove_peer(peer);
    }

    /// Adapts to the membership that has replaced `before`.
    pub(crate) fn on_membership_changed(&mut self, before: &Members) {
        let members: Vec<NodeId> = self.ctx.other_members().collect();
        for &member in &members {
            let progress = self.state.replication.track(member, self.log.last().index);
            if !before.is_voter(member) {
                // Give a new voter time to respond (etcd: RecentActive of a new member).
                progress.on_promoted(self.ctx.now());
            }
        }

        if self.state.transfers.target().is_some_and(|target| !self.ctx.members().is_voter(target))
        {
            self.state.transfers.abort(
                self.ctx,
                DropReason::BadTarget,
                "the target is no longer a voter",
            );
        }
        for member in members.into_iter().filter(|&member| !before.all().contains(member)) {
            self.replicator().replicate(member, true);
        }

        // The existing acknowledgements may form a quorum of the new configuration.
        self.replicator().advance_commit();
        self.reads().complete_rounds();

        if !self.ctx.is_voter() {
            // Send the commit index to the followers that are up to date.
            self.reads().send_heartbeats();
        }
    }

    /// Transfers leadership to `to`, or to the best successor: see [`crate::transfer`].
    pub(crate) fn transfer(&mut self, to: Option<NodeId>, local: bool) {
        let Some(to) = to.or_else(|| self.best_successor()) else {
            return self.ctx.drop_request(Dropped::Transfer, DropReason::BadTarget);
        };
        if let Some(because) = self.successors.rejection(self.ctx, to) {
            self.ctx.explain(Decision::TransferEnded { to, because });
            if local {
                self.ctx.drop_request(Dropped::Transfer, DropReason::BadTarget);
            }
            return;
        }

        if !self.state.transfers.start(self.ctx, to, local) {
            return;
        }
        self.ctx.explain(Decision::Transfers {
            to,
            matched: self.state.replication.matched(to),
            last: self.log.last().index,
        });

        self.state.transfers.advance(self.ctx, self.log, &self.state.replication);
        if self.state.transfers.is_catching_up() {
            // Proposals are blocked until the target catches up.
            self.replicator().resume(to);
        }
    }

    /// Gives up leadership if no quorum responds to both appends and heartbeats. Checked before
    /// each periodic heartbeat.
    pub(crate) fn check_replication(&mut self) -> Option<StepDownReason> {
        if !self.is_heartbeat_due() {
            return None;
        }
        let LeaderState { quorum, replication, .. } = &*self.state;
        let because =
            quorum.check_responses(self.ctx, replication, self.log, self.applier, self.recovery)?;
        self.ctx.explain(Decision::LeadershipTransfer { because });

        // The followers hold a lease, which only a transfer bypasses. The target cannot be brought
        // up to date first (thesis §3.10), so it may lose the election.
        if let Some(successor) = self.best_successor() {
            self.successors.on_resigned(self.ctx, successor);
            self.ctx.send(successor, Body::TimeoutNow);
        }
        Some(because)
    }

    /// Transfers leadership if this leader is no longer a voter (thesis §4.2.2). It keeps leading
    /// while it tries successive targets, because some may not know yet that its vote is no longer
    /// needed, and can only learn that from it.
    pub(crate) fn check_membership(&mut self) -> Option<StepDownReason> {
        if self.state.transfers.is_active() || self.ctx.is_voter() {
            return None;
        }

        let because = StepDownReason::NotAVoter;
        let Some(to) = self.best_successor() else { return Some(because) };
        if !mem::replace(&mut self.state.is_resigning, true) {
            self.ctx.explain(Decision::LeadershipTransfer { because });
        }
        self.transfer(Some(to), false);
        None
    }

    /// Transfers leadership, or else gives it up, if a log write has stalled: see
    /// [`crate::slow_disk`].
    pub(crate) fn check_disk(&mut self) -> Option<StepDownReason> {
        if !self.state.is_disk_overdue(self.ctx, self.log, self.applier, self.recovery) {
            return None;
        }
        let oldest = self.ctx.disk.oldest_append()?;
        let because = StepDownReason::DiskStuck { lasted: self.ctx.now().since(oldest.since) };

        // Each stalled write gets one transfer attempt.
        if self.state.stalled_write_index.replace(oldest.upto) != Some(oldest.upto) {
            self.ctx.explain(Decision::LeadershipTransfer { because });
            if let Some(to) = self.best_successor() {
                self.transfer(Some(to), false);
            }
        }
        (!self.state.transfers.is_active()).then_some(because)
    }

    /// Ends the work in progress when leadership is lost.
    pub(crate) fn abandon(&mut self) {
        self.reads().abandon_rounds();
        if self.state.transfers.is_catching_up() {
            self.state.transfers.abort(
                self.ctx,
                DropReason::LeaderChanged,
                "leadership was lost during the transfer",
            );
        }
    }

    fn append_change(&mut self, change: Bytes) {
        self.replicator().append(EntryKind::Configuration, vec![change]);
        self.state.changes.on_change_appended(self.log.last().index);
    }

    fn record_response(&mut self, from: NodeId, kind: RequestKind) {
        self.state.quorum.on_response(self.ctx, &mut self.state.replication, from, kind);
    }

    fn is_heartbeat_due(&self) -> bool {
        self.state.replication.heartbeat_at() <= self.ctx.now()
    }

    fn best_successor(&self) -> Option<NodeId> {
        self.successors.best(self.ctx, &self.state.replication, &self.state.transfers)
    }
}
