//! Runs the [priority policy](crate::priority).

use super::ProtocolRunner;
use crate::{PriorityAnnouncement, PriorityView, ProtocolEffect, ProtocolEffects};
use consensus::{Consensus, Input, Instant, NodeId, Role};

impl<C: Consensus> ProtocolRunner<C> {
    /// Records a peer's announcement, or with `None`, that the peer does not support priorities.
    pub fn on_peer_priority(&mut self, peer: NodeId, announcement: Option<PriorityAnnouncement>) {
        self.priority.on_announcement(peer, announcement);
    }

    /// Applies leader priorities. Call it after each batch of inputs.
    pub fn poll_priority(
        &mut self,
        now: Instant,
        view: impl FnOnce(&C) -> PriorityView<'_>,
        effects: &mut ProtocolEffects<C>,
    ) {
        // A leader's view is too expensive to build for nothing.
        if self.role == Role::Leader && !self.priority.is_active() {
            return;
        }

        let mut view = view(&self.consensus);
        let leader = if self.consensus.serving() { self.role.leader(self.me) } else { None };
        let follows = leader.is_some() && matches!(self.role, Role::Follower { .. });
        let keeps_up = self.priority.readiness.update(now, &view, follows);
        if !self.priority.is_active() {
            return;
        }

        view.successors.retain(|(id, ..)| self.connected_peers.contains(id));
        self.priority.observe(now, leader, &view);

        // Without pending entries, only the probe from this member's time as leader reveals a hung
        // replica.
        let is_ready = keeps_up && follows && !self.installing && !self.probes.is_pending();
        let is_reachable = |id: &&NodeId| {
            **id == self.me
                || self.connected_peers.contains(*id)
                || view.election_links.contains(*id)
        };
        let reachable_voters =
            is_ready.then(|| view.configuration.voters.iter().filter(is_reachable).count());
        effects.extend(
            self.priority.announce(now, reachable_voters).map(ProtocolEffect::AnnouncePriority),
        );

        // A Raft leader accepts no proposals during another transfer.
        if !view.keeps_leadership
            && self.consensus.next().is_some()
            && let Some(transfer) = self.priority.take_transfer(now)
        {
            self.propose_without_delay(now, effects);
            effects.push(ProtocolEffect::PriorityTransfer(transfer));
            self.handle(now, Input::TransferLeadership { to: Some(transfer.peer) }, effects);
        }
    }

    /// Transfers leadership, by default to the follower with the highest priority, and declines to
    /// take it back for a while.
    pub(super) fn resign(
        &mut self,
        now: Instant,
        to: Option<NodeId>,
        effects: &mut ProtocolEffects<C>,
    ) {
        self.priority.readiness.resigned_at = Some(now);
        let to = if to.is_none() && self.role == Role::Leader {
            self.priority.preferred_successor()
        } else {
            to
        };
        self.step(now, Input::TransferLeadership { to }, effects);
    }
}
