//! Membership changes (Raft thesis §4; etcd's raft.go and confchange).
//!
//! ```text
//!   Reconfigure ──▶ log entry ──▶ committed by the old voters ──▶ applied ──▶ reconfigure(): the change takes effect
//! ```
//!
//! In the paper, a configuration takes effect when it is appended. In etcd it takes effect when it is applied, and this crate
//! does the same to support mixed clusters. Members can then use configurations that are several changes apart, whose quorums
//! need not intersect. Three rules keep all members that can win an election or commit entries within one change of each other:
//!
//! 1. *One change at a time.* A leader accepts a change only after applying the previous one and all entries up to its own first
//!    entry (the bug that Ongaro reported in 2015; etcd: pendingConfIndex). So if a log contains two changes, the first is
//!    committed.
//! 2. *A member that has the second change knows that the first is committed.* Every append carries the leader's commit index.
//!    The follower persists it in the same write as the second change, so a crash leaves both or neither: see
//!    `PersistTracker::persistable_commit`.
//! 3. *A member applies every change that it knows to be committed before it campaigns* (etcd: hasUnappliedConfChanges).
//!
//! A candidate whose configuration is two changes old therefore lacks the second change. That entry is stored on a quorum of the
//! intermediate configuration, which intersects every quorum of the candidate's. The member in the intersection rejects the vote
//! (§5.4.1).
//!
//! A member also persists its commit index as soon as that covers a change. A removed member stops for good, so a voter that
//! forgot the commit in a restart could wait for its vote forever.
//!
//! The crate also supports joint consensus, for embedders.

use crate::log::is_change;
use crate::members::Members;
use crate::role::{DeferredCandidacy, Role};
use crate::{CampaignReason, Decision, Ineligibility, Joint, Raft, RaftOutput, StepDownReason};
use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, Dropped, Entry, EntryKind, FetchRecipient, Instant, NodeId};

impl Raft {
    /// Appends a membership change, unless an earlier one may still be pending.
    pub(crate) fn on_reconfigure(&mut self, change: Bytes) {
        if let Some(reason) = self.proposal_drop_reason() {
            return self.drop_request(Dropped::Reconfiguration, reason);
        }
        if self.members.joint().is_some_and(|joint| joint.auto_leave().is_some()) {
            // The automatic exit from the joint configuration must happen first.
            return self.drop_request(Dropped::Reconfiguration, DropReason::Busy);
        }
        let Some(entry) = self.pending_change() else { return self.append_change(change) };
        let applied = self.applied;
        let reported = self.role.leading_mut().map(|leading| core::mem::replace(&mut leading.reported_conf_index, entry));
        if reported != Some(entry) {
            self.explain(Decision::ChangeWaits { entry, applied });
        }
        self.drop_request(Dropped::Reconfiguration, DropReason::Busy);
    }

    /// The index that this leader must apply before it accepts a change (rule 1).
    fn pending_change(&self) -> Option<u64> {
        let entry = self.role.leading()?.pending_conf_index;
        (self.applied < entry).then_some(entry)
    }

    /// Proposes leaving the joint configuration if it is set to end automatically (etcd: AutoLeave).
    pub(crate) fn leave_joint(&mut self) {
        let Some(leave) = self.members.joint().and_then(|joint| joint.auto_leave()).cloned() else { return };
        // A step can append only once. If it already has, a later step retries.
        if self.proposal_drop_reason().is_none() && self.pending_change().is_none() && !self.disk.has_append() {
            self.append_change(leave);
        }
    }

    fn append_change(&mut self, change: Bytes) {
        self.append_as_leader(EntryKind::Configuration, vec![change]);
        let last = self.log.last().index;
        if let Some(leading) = self.role.leading_mut() {
            leading.pending_conf_index = last;
        }
    }

    /// The number of `entries` that a follower may accept when the first `known` are already in its log. A truncating write
    /// cannot mark its own entries as committed (see `PersistTracker::persistable_commit`), so it must not contain two changes.
    /// The leader resends the rest.
    pub(crate) fn acceptable_entry_count(&self, entries: &[Entry], known: usize) -> usize {
        let truncates = entries.get(known).is_some_and(|first| first.position.index <= self.log.last().index);
        let second = entries.iter().enumerate().skip(known).filter(|(_, entry)| is_change(entry)).nth(1);
        second.filter(|_| truncates).map_or(entries.len(), |(at, _)| at)
    }

    /// Whether a committed change may still be unapplied, which prevents campaigning (rule 3).
    pub(crate) fn has_unapplied_change(&self) -> bool {
        self.log.may_have_change_in(self.applied, self.log.committed())
    }

    /// Makes this step write the commit index if `committed` is the first to cover a change.
    pub(crate) fn persist_commit_of_change(&mut self, committed: u64) {
        if self.log.may_have_change_in(self.disk.written_commit().max(self.applied), committed) {
            self.disk.require_commit_write();
        }
    }

    /// Defers a campaign until the pending change is applied. The campaign is dropped if a leader emerges first.
    pub(crate) fn defer_campaign(&mut self, reason: CampaignReason, transfer: bool) {
        let (committed, applied) = (self.log.committed(), self.applied);
        self.explain(Decision::DidNotStand(Ineligibility::ChangeNotApplied { committed, applied }));
        if !transfer {
            self.become_follower(None);
        }
        // A leader abandons its transfer after an election timeout (thesis §3.10).
        let until = if transfer { self.now + self.config.election_timeout } else { Instant::NEVER };
        if let Some(following) = self.role.following_mut() {
            following.deferred_campaign = Some(DeferredCandidacy { reason, transfer, until });
        }
    }

    /// Starts the deferred campaign once no committed change is left to apply.
    pub(crate) fn resume_deferred_campaign(&mut self) {
        if self.has_unapplied_change() {
            return;
        }
        let Some(following) = self.role.following_mut() else { return };
        let Some(DeferredCandidacy { reason, transfer, until }) = following.deferred_campaign.take() else { return };
        // Drop the campaign if it has expired or the leader's status no longer justifies it.
        let still_needed = if transfer { following.leader.is_some() } else { following.leader.is_none() };
        if still_needed && self.now < until && self.is_promotable() && self.check_eligibility() {
            if transfer { self.become_candidate(reason, true) } else { self.campaign(reason) }
        }
    }

    /// Like [`Consensus::reconfigure`](consensus::Consensus::reconfigure), for a change that enters a joint configuration. A
    /// later `reconfigure` leaves it.
    ///
    /// ```
    /// use bytes::Bytes;
    /// use consensus::{Configuration, Consensus, Entry, EntryKind, Input, Instant, NodeId, Output, Position};
    /// use raft::{Config, Joint, Raft, Recovered};
    ///
    /// // Replace the sole voter, member 1, with members 2, 3 and 4.
    /// let alone = Configuration::of([NodeId(1)]);
    /// let others = Configuration::of([NodeId(2), NodeId(3), NodeId(4)]);
    /// let mut raft = Raft::new(Config::new(NodeId(1)), Recovered { configuration: alone, ..Recovered::default() }, 1, Instant::ZERO);
    /// let mut inputs = vec![Input::Timeout];
    /// let mut proposed = Vec::new();
    /// while let Some(input) = inputs.pop() {
    ///     let (now, mut outputs) = (Instant::from_nanos(1), Vec::new());
    ///     raft.step(now, input, &mut outputs);
    ///     for output in outputs {
    ///         match output {
    ///             Output::Persist(persist) => inputs.push(Input::Persisted { ticket: persist.ticket }),
    ///             Output::Apply { entries } => {
    ///                 for Entry { position, kind, data } in entries {
    ///                     if kind == EntryKind::Configuration && data == "replace" {
    ///                         let joint = Joint::new([NodeId(1)], others.clone()).ended_by(Bytes::from("end"));
    ///                         raft.reconfigure_jointly(now, joint, &mut Vec::new());
    ///                     }
    ///                     proposed.push(data);
    ///                     inputs.push(Input::Applied { position });
    ///                 }
    ///             }
    ///             _ => {}
    ///         }
    ///     }
    ///     if inputs.is_empty() && proposed.len() == 1 {
    ///         inputs.push(Input::Reconfigure { change: Bytes::from("replace") });
    ///     }
    /// }
    /// // The leader has proposed "end". Committing it needs 1 and a majority of the new voters, which never respond here.
    /// assert_eq!(proposed, ["", "replace"]);
    /// assert!(raft.joint().is_some() && raft.last() == Position::new(1, 3));
    /// ```
    pub fn reconfigure_jointly(&mut self, now: Instant, joint: Joint, out: &mut Vec<RaftOutput>) {
        self.change_members(now, Members::Joint(Box::new(joint)), out);
    }

    /// Restores the joint configuration that is active at the applied position, if there is one. Call it immediately after
    /// [`Raft::new`] or after the step with [`Input::Installed`](consensus::Input::Installed): snapshots and
    /// [`Recovered`](crate::Recovered) store only a single configuration, [`Joint::members`].
    ///
    /// # Panics
    ///
    /// If `joint.members()` differs from the member's current configuration.
    pub fn resume_joint(&mut self, joint: Joint) {
        assert_eq!(joint.members(), self.configuration(), "joint configuration does not match the current membership");
        self.members = Members::Joint(Box::new(joint));
        self.update_follower_membership();
        self.restart_election_timer();
    }

    pub(crate) fn change_members(&mut self, now: Instant, members: Members, out: &mut Vec<RaftOutput>) {
        core::mem::swap(&mut self.out, out);
        self.now = self.now.max(now);
        self.detect_pause();
        self.check_timers();
        if members != self.members {
            self.on_membership_changed(members);
        }
        self.finish_step();
        core::mem::swap(&mut self.out, out);
        self.check_after_step();
    }

    /// Switches to the membership that results from an applied change.
    fn on_membership_changed(&mut self, members: Members) {
        let before = core::mem::replace(&mut self.members, members);
        let configuration = self.configuration().clone();
        let old = self.members.joint().map(|joint| joint.old().clone()).unwrap_or_default();
        for removed in before.all().members().filter(|&member| !configuration.contains(member)) {
            self.remove_peer_state(removed);
        }
        self.explain(Decision::MembersChanged { configuration, old });
        match &self.role {
            Role::Leader(_) => self.update_leader_membership(&before),
            // The votes were requested from the old voters.
            Role::PreCandidate(_) | Role::Candidate(_) => self.become_follower(None),
            Role::Follower(_) | Role::Learner(_) => {
                let leader = self.leader();
                let removed = before.all().contains(self.id()) && !self.configuration().contains(self.id());
                let is_removed = |leader| before.is_voter(leader) && !self.members.is_voter(leader);
                let leader_removed = leader.is_some_and(is_removed);
                if removed {
                    // A removed member receives no more messages.
                    self.become_follower(None);
                }
                self.update_follower_membership();
                if leader_removed {
                    self.on_leader_removed();
                }
            }
        }
    }

    /// Drops all state for a removed member. If it comes back, it is treated as a new member.
    fn remove_peer_state(&mut self, removed: NodeId) {
        self.peers.remove(removed);
        self.log.cancel_fetch(FetchRecipient::Peer(removed));
        if let Some(leading) = self.role.leading_mut() {
            leading.replication.remove_peer(removed);
            leading.rounds.remove_peer(removed);
            // Only a leader drops withheld messages: a removed leader needs its followers' responses to transfer leadership.
            self.disk.remove_peer(removed);
        }
    }

    /// Updates the follower or learner role, and starts or stops the election timer, to match the membership. Keeps the leader
    /// and its last contact time.
    fn update_follower_membership(&mut self) {
        let promotable = self.is_promotable();
        let Some(mut following) = self.role.following().cloned() else { return };
        if promotable != (following.election_at != Instant::NEVER) {
            following.election_at = self.random_election_deadline();
        }
        self.role = if self.is_learner() { Role::Learner(following) } else { Role::Follower(following) };
    }

    /// Shortens the election timer when the leader leaves the cluster. The leader sends `TimeoutNow`, but members that already
    /// ignore it would miss that message and wait a full timeout.
    fn on_leader_removed(&mut self) {
        let heartbeat = self.config.heartbeat_interval;
        let soon = self.now + self.rng.between(heartbeat * 2, heartbeat * 4);
        let early = self.config.uses_early_election() && self.is_promotable();
        let Some(following) = self.role.following_mut() else { return };
        following.leader_resigned = true;
        if early {
            following.election_at = following.election_at.min(soon);
        }
        if self.lease().is_none() {
            self.process_deferred_pre_votes();
        }
    }

    /// Updates the leader's state after a membership change.
    fn update_leader_membership(&mut self, before: &Members) {
        let (id, now, last) = (self.id(), self.now, self.log.last().index);
        let members: Vec<NodeId> = self.configuration().members().filter(|&member| member != id).collect();
        let Some(leading) = self.role.leading_mut() else { return };
        for &member in &members {
            let progress = leading.replication.track(member, last);
            if !before.is_voter(member) {
                // Give a new voter time to respond (etcd: RecentActive of a new member).
                progress.on_promoted(now);
            }
        }
        let target = leading.transfer.map(|transfer| transfer.to);
        if target.is_some_and(|target| !self.members.is_voter(target)) {
            self.abort_transfer(DropReason::BadTarget, "the target is no longer a voter");
        }
        for member in members.into_iter().filter(|&member| !before.all().contains(member)) {
            self.replicate(member, true);
        }
        // The existing acknowledgements may form a quorum of the new configuration.
        self.advance_commit();
        self.complete_rounds();
        if !self.members.is_voter(id) {
            // Send the commit index to the followers that are up to date.
            self.send_heartbeats();
        }
        self.check_quorum();
        self.resign_if_not_voter();
    }

    /// Transfers leadership if this leader is no longer a voter (thesis §4.2.2). It keeps leading while it tries successive
    /// targets, because some may not know yet that its vote is no longer needed, and can only learn that from it.
    pub(crate) fn resign_if_not_voter(&mut self) {
        let id = self.id();
        if self.role.leading().is_none_or(|leading| leading.transfer.is_some()) || self.members.is_voter(id) {
            return;
        }
        let Some(to) = self.best_successor() else {
            self.explain(Decision::SteppedDown { term: self.term, because: StepDownReason::NotAVoter });
            return self.become_follower(None);
        };
        if self.role.leading_mut().is_some_and(|leading| !core::mem::replace(&mut leading.is_resigning, true)) {
            self.explain(Decision::HandsOver { because: StepDownReason::NotAVoter });
        }
        self.transfer(Some(to), false);
    }
}
