//! Switches to a new membership, after an applied change ([`crate::change`]) or an installed
//! snapshot (§7). Either can change the role.

use crate::members::Members;
use crate::role::Role;
use crate::{Decision, Raft, snapshot};
use consensus::{DropReason, Dropped, FetchRecipient, Instant, NodeId, Snapshot};

impl Raft {
    /// Switches to the membership that results from an applied change.
    pub(crate) fn change_members(&mut self, members: Members) {
        if members == *self.ctx.members() {
            return;
        }
        let before = self.ctx.replace_members(members);
        let configuration = self.configuration().clone();

        // If a removed member comes back, it is treated as a new member.
        for removed in before.all().members().filter(|&member| !configuration.contains(member)) {
            self.peers.remove(removed);
            self.log.cancel_fetch(FetchRecipient::Peer(removed));
            self.if_leader(|leader| leader.remove_peer(removed));
        }

        let old = self.joint().map(|joint| joint.old().clone()).unwrap_or_default();
        self.ctx.explain(Decision::MembersChanged { configuration, old });

        match &self.role {
            Role::Leader(_) => {
                self.if_leader(|leader| leader.on_membership_changed(&before));
                self.check_quorum();
                self.check_leader(|leader| leader.check_membership());
            }
            // The votes were requested from the old voters.
            Role::PreCandidate(_) | Role::Candidate(_) => self.become_follower(None),
            Role::Follower(_) | Role::Learner(_) => self.on_follower_membership_changed(&before),
        }
    }

    /// Updates the follower or learner role, and starts or stops the election timer, to match the
    /// membership. Keeps the leader and its last contact time.
    pub(crate) fn update_follower_membership(&mut self) {
        let Some(mut following) = self.role.following().cloned() else { return };
        if self.recovery.is_promotable(&self.ctx) != (following.election_at != Instant::NEVER) {
            following.election_at = self.random_election_deadline();
        }
        self.role = Role::follower_or_learner(&self.ctx, following);
    }

    /// Installs a snapshot from a current or former leader, unless it is stale or invalid.
    pub(crate) fn install_snapshot(&mut self, from: NodeId, snapshot: Snapshot) {
        let position = snapshot.position;
        if self.snapshots.is_installing() || self.is_witness() {
            return self.ctx.drop_request(Dropped::Snapshot, DropReason::Busy);
        }

        // If the log already has these entries, the snapshot proves that they are committed.
        if self.log.contains(position) && self.log.commit_to(position.index) {
            self.if_leader(|leader| leader.state.replication.on_committed(position.index));
        }
        let committed = self.log.committed();
        if position.index <= committed {
            snapshot::reject(&mut self.ctx, &self.log, from, position.index, DropReason::Stale);
            if let Some(leader) = self.leader() {
                self.as_follower().ack_append(leader, committed);
            }
            return;
        }

        // The configuration may omit this member: a later entry adds it, for the first time or
        // again.
        if snapshot.configuration.voters.is_empty() {
            return snapshot::reject(
                &mut self.ctx,
                &self.log,
                from,
                position.index,
                DropReason::BadTarget,
            );
        }

        // Only heartbeats identify the leader: the sender may have died while the snapshot was
        // being synced. But a candidate that needs the snapshot cannot win, so it stops
        // campaigning.
        if self.role.following().is_none() {
            self.become_follower(None);
        }
        self.snapshots.start_install(&mut self.ctx, snapshot);
    }

    /// Called once a snapshot has durably replaced the state machine and the log.
    pub(crate) fn on_installed(&mut self, snapshot: Snapshot) {
        if !self.snapshots.is_installing() {
            return;
        }
        let index = snapshot.position.index;

        // The snapshot's configuration replaces the entire membership.
        self.ctx.replace_members(Members::Simple(snapshot.configuration.clone()));
        self.snapshots.finish_install(&mut self.ctx, &mut self.log, snapshot);
        self.applier.on_installed(index);
        self.peers.clear_pins();

        // No poll may be counted before the driver has restored a joint configuration.
        self.reads.cancel_requests();

        // The new configuration may make this member a voter, a learner or neither.
        let leader = self.leader();
        let last_contact = self.role.following().map(|following| following.last_contact);
        self.become_follower(leader);
        if let (Some(following), Some(last_contact)) = (self.role.following_mut(), last_contact) {
            following.last_contact = last_contact;
        }

        if let Some(leader) = leader {
            self.as_follower().ack_append(leader, index);
        }
    }

    fn on_follower_membership_changed(&mut self, before: &Members) {
        let is_leader_removed = self
            .leader()
            .is_some_and(|leader| before.is_voter(leader) && !self.ctx.members().is_voter(leader));
        if before.all().contains(self.id()) && !self.configuration().contains(self.id()) {
            // A removed member receives no more messages.
            self.become_follower(None);
        }

        self.update_follower_membership();
        if is_leader_removed {
            self.on_leader_removed();
        }
    }

    /// Shortens the election timer when the leader leaves the cluster. The leader sends
    /// `TimeoutNow`, but members that already ignore it would miss that message and wait a full
    /// timeout.
    fn on_leader_removed(&mut self) {
        let heartbeat = self.config().heartbeat_interval;
        let soon = self.ctx.now() + self.ctx.random_duration(heartbeat * 2, heartbeat * 4);
        let is_early =
            self.config().uses_early_election() && self.recovery.is_promotable(&self.ctx);

        let Some(following) = self.role.following_mut() else { return };
        following.leader_resigned = true;
        if is_early {
            following.election_at = following.election_at.min(soon);
        }
        self.process_deferred_pre_votes();
    }
}
