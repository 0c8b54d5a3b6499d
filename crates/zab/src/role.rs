//! The roles of a server, their state, and the transitions between them.
//!
//! ```text
//!                 ┌───────────── Looking ◀──────────────┐
//!                 │ elected    (LOOKING)    elected     │ quorum loss, disconnect or timeout
//!                 ▼                            │        │
//!             Following ───────────────────────┼────────┤
//!      (FOLLOWING, OBSERVING)                  ▼        │
//!                                           Leading ────┘
//!                                          (LEADING)
//! ```
//!
//! Only this module changes the role. The handlers of a role run on a view that borrows its state
//! and the parts that it needs, and they request a transition through their result.

use crate::election::{Election, Looking};
use crate::follow::{Follower, Following};
use crate::lead::{Leader, Leading};
use crate::learner::Host;
use crate::suspicion::Monitor;
use crate::{Decision, DropLearnerReason, LeaveReason, StepDownReason, Vote, Zab, follow};
use consensus::{DropReason, Dropped, Instant, NodeId, Output, Position, SmallMap};

/// The role of a server, with its state.
#[derive(Clone, Debug)]
pub(crate) enum RoleState {
    Looking(Looking),
    Following(Following),
    Leading(Leading),
}

impl RoleState {
    /// Whether clients may be served: the broadcast phase has begun and all earlier entries are
    /// applied.
    pub(crate) fn is_serving(&self, applied: Position) -> bool {
        match self {
            RoleState::Looking(_) => false,
            RoleState::Leading(leading) => leading.is_serving(applied),
            RoleState::Following(following) => {
                following.stage == follow::Stage::Serving && applied >= following.serves_from
            }
        }
    }

    pub(crate) fn established(&self) -> Option<u64> {
        match self {
            RoleState::Leading(leading) if leading.is_established() => leading.epoch,
            _ => None,
        }
    }

    /// Whether `id` is a learner of this leader.
    pub(crate) fn leads(&self, id: NodeId) -> bool {
        matches!(self, RoleState::Leading(leading) if leading.learners.contains_key(&id))
    }
}

impl Zab {
    /// Runs `work` if this server is looking for a leader, and acts on the result if that ends the
    /// election.
    pub(crate) fn elect(&mut self, work: impl FnOnce(&mut Election<'_>)) {
        let Zab {
            role: RoleState::Looking(looking),
            election_state,
            polls,
            ensemble,
            log,
            out,
            now,
            handover,
            applier,
            ..
        } = self
        else {
            return;
        };

        let successor_vote = &mut handover.successor_vote;
        let mut election = Election {
            looking,
            election_state,
            polls,
            ensemble,
            log,
            applier,
            out,
            now: *now,
            successor_vote,
            winner: None,
        };
        work(&mut election);

        if let Some((vote, round)) = election.winner {
            self.become_elected(vote, round);
        }
    }

    /// Runs `work` if this server leads.
    pub(crate) fn lead<T>(&mut self, work: impl FnOnce(&mut Leader<'_>) -> T) -> Option<T> {
        let now = self.now;
        let applied = self.applier.applied();
        let has_detector = self.has_detector;
        let Zab {
            role: RoleState::Leading(leading),
            ensemble,
            log,
            links,
            unleased,
            polls,
            out,
            ..
        } = self
        else {
            return None;
        };

        let was_established = leading.is_established();
        let result = work(&mut Leader {
            leading,
            ensemble,
            log,
            links,
            unleased,
            polls,
            out,
            now,
            applied,
            has_detector,
        });

        if !was_established && let Some(epoch) = self.role.established() {
            self.polls.reset(Instant::NEVER);
            self.election_state.on_established(epoch);
        }
        Some(result)
    }

    /// Like `lead`, but steps down on an error.
    pub(crate) fn try_lead<T>(
        &mut self,
        work: impl FnOnce(&mut Leader<'_>) -> Result<T, StepDownReason>,
    ) -> Option<T> {
        self.lead(work)?.map_err(|reason| self.stop_leading(reason)).ok()
    }

    /// Runs `work` if this server follows a leader.
    pub(crate) fn follow<T>(&mut self, work: impl FnOnce(&mut Follower<'_>) -> T) -> Option<T> {
        let Zab {
            role,
            ensemble,
            log,
            links,
            unleased,
            out,
            now,
            applier,
            election_state,
            polls,
            ..
        } = self;
        let RoleState::Following(following) = role else { return None };

        let had_up_to_date = following.stage == follow::Stage::Serving;
        let result = work(&mut Follower {
            following,
            ensemble,
            log,
            links,
            unleased,
            out,
            now: *now,
            applier,
            election_state,
            polls,
        });

        if !had_up_to_date && following.stage == follow::Stage::Serving {
            election_state.on_established(following.epoch);
        }
        Some(result)
    }

    /// Like `follow`, but leaves the leader on an error.
    pub(crate) fn try_follow(
        &mut self,
        work: impl FnOnce(&mut Follower<'_>) -> Result<(), LeaveReason>,
    ) {
        if let Some(Err(reason)) = self.follow(work) {
            self.stop_following(reason);
        }
    }

    /// Runs `work` if this server follows a leader.
    pub(crate) fn monitor<T>(&mut self, work: impl FnOnce(&mut Monitor<'_>) -> T) -> Option<T> {
        let Zab {
            role: RoleState::Following(following),
            polls,
            election_state,
            ensemble,
            out,
            now,
            ..
        } = self
        else {
            return None;
        };
        Some(work(&mut Monitor { following, polls, election_state, ensemble, out, now: *now }))
    }

    /// Like `monitor`, but leaves the leader on an error.
    pub(crate) fn try_monitor(
        &mut self,
        work: impl FnOnce(&mut Monitor<'_>) -> Result<(), LeaveReason>,
    ) {
        let Some(Err(reason)) = self.monitor(work) else { return };
        self.stop_following(reason);
        if matches!(reason, LeaveReason::Silence { .. }) {
            // Start the round now, so that the vote that completed the quorum counts in it.
            self.elect(|election| election.check_timers());
        }
    }

    /// Runs `work` on this server's learners. A LOOKING server has none, but transfers for earlier
    /// ones may still complete.
    pub(crate) fn host(&mut self, work: impl FnOnce(&mut Host<'_>)) {
        let Zab { role, ensemble, log, links, unleased, out, now, .. } = self;
        let committed_end = if let RoleState::Leading(leading) = role {
            leading.committed_end(log)
        } else {
            log.committed()
        };
        let mut none = SmallMap::new();
        let learners = role.learners_mut().unwrap_or(&mut none);
        work(&mut Host { ensemble, log, links, unleased, out, now: *now, learners, committed_end });
    }

    /// Becomes leader or learner according to the winning vote.
    fn become_elected(&mut self, vote: Vote, round: i64) {
        if self.rejects_empty_winner(vote) {
            return self.become_looking(self.now);
        }

        self.election_state.vote = vote;
        self.election_state.vote_round = round;
        self.election_state.is_first_election = false;
        self.handover.on_elected();

        // Java rewinds its round here. If the join fails, it votes in a round again, and ignores a
        // leader that its first vote elected.
        self.election_state.round = self.election_state.round.max(round);
        self.polls.reset(self.now + self.ensemble.config.poll_interval());

        match u64::try_from(vote.leader).map(NodeId) {
            // A reconfig may have removed the successor of a transfer.
            Ok(leader)
                if leader == self.id()
                    && (self.log.is_repairing() || !self.ensemble.is_voter()) =>
            {
                self.become_looking(self.now + self.ensemble.config.finalize_wait)
            }
            Ok(leader) if leader == self.id() => self.become_leader(),
            Ok(leader) => {
                // Disconnect peers that expected this server to win.
                for peer in self.links.take_early() {
                    self.links.reject_learner(&mut self.out, peer, DropLearnerReason::DoesNotLead);
                }
                self.become_learner(leader);
            }
            Err(_) => unreachable!("winning vote has no candidate"),
        }

        self.report_role();
    }

    /// Enters LOOKING. Voting starts no earlier than `begin_at`.
    pub(crate) fn become_looking(&mut self, begin_at: Instant) {
        self.ensemble.update_voter_status();
        self.role = RoleState::Looking(Looking::new(begin_at));
        self.report_role();
    }

    fn become_leader(&mut self) {
        self.role = RoleState::Leading(Leading::new(&self.ensemble, &self.log, self.now));
        self.report_role();

        // A sole voter has its quorum without any learner.
        self.lead(|leader| leader.choose_epoch());
        for (peer, info) in self.links.deferred_infos() {
            self.on_learner_info(peer, info);
        }
    }

    fn become_learner(&mut self, elected: NodeId) {
        let (leader, delay) = self.masters.choose_master(
            &self.ensemble,
            &self.polls,
            &mut self.rng,
            self.now,
            elected,
        );
        self.role =
            RoleState::Following(Following::start(&mut self.out, self.now, leader, elected, delay));
    }

    /// Leaves the leader and starts an election, after a random delay on an observer
    /// (`Observer.waitForObserverElectionDelay`). After a reconfig, the next leader is known
    /// without an election.
    fn stop_following(&mut self, reason: LeaveReason) {
        let RoleState::Following(Following { elected, .. }) = self.role else { return };
        self.detach_from_leader(reason);

        match reason {
            LeaveReason::LeadershipTransfer { to } => return self.switch_leader(to),
            LeaveReason::ROLE_CHANGED => return self.switch_leader(elected),
            _ => {}
        }

        let delay = if self.ensemble.is_voter() {
            core::time::Duration::ZERO
        } else {
            self.rng
                .between(core::time::Duration::ZERO, self.ensemble.config.observer_election_delay)
        };
        self.become_looking(self.now + delay);
    }

    /// Disconnects from the leader. The caller must set the next role.
    fn detach_from_leader(&mut self, reason: LeaveReason) {
        self.unleased.end_epoch(&self.role, &self.ensemble, self.now, Some(reason));
        let RoleState::Following(following) = &mut self.role else { return };
        self.ensemble.abandon_buffered_reconfigs(following, &self.log);
        following.disconnect_observers(&mut self.out);

        self.masters.end_master_attempt(following, self.now);
        self.election_state.reachability.on_left_leader(following, reason);
        self.election_state.rejoin_backoff =
            self.election_state.next_backoff(following, &self.ensemble.config, self.now);
        self.election_state.interrupted_sync =
            following.interrupted_sync(self.log.last()).or(self.election_state.interrupted_sync);
        self.election_state.has_snapshot_timed_out |=
            following.is_snapshot_overdue(self.now, &self.ensemble.config);

        let leader = following.leader;
        for id in following.take_reads() {
            self.out
                .push(Output::Drop { what: Dropped::Read(id), reason: DropReason::LeaderChanged });
        }

        self.out.explain(Decision::Left { leader, because: reason });
        // In these three cases, the link is already closed.
        if !matches!(
            reason,
            LeaveReason::LinkLost | LeaveReason::LinkRefused | LeaveReason::Unreachable { .. }
        ) {
            self.out.disconnect(leader);
        }
        self.log.disk.remove_peer(leader);
    }

    /// Steps down and starts an election (`Leader.shutdown`).
    pub(crate) fn stop_leading(&mut self, reason: StepDownReason) {
        if matches!(self.role, RoleState::Leading(_)) {
            self.step_down(reason);
            self.become_looking(self.now);
        }
    }

    /// Disconnects all learners. The caller must set the next role.
    fn step_down(&mut self, reason: StepDownReason) {
        self.unleased.end_epoch(&self.role, &self.ensemble, self.now, None);
        let RoleState::Leading(leading) = &mut self.role else { return };
        self.election_state.reachability.on_step_down(leading, &self.ensemble, &reason, self.now);

        let epoch = leading.epoch;
        let peers = leading.peers();
        for id in leading.take_reads() {
            self.out
                .push(Output::Drop { what: Dropped::Read(id), reason: DropReason::LeaderChanged });
        }

        self.out.explain(Decision::StoppedLeading { epoch, because: reason });
        for peer in peers {
            self.out.disconnect(peer);
            self.log.disk.remove_peer(peer);
        }
        for peer in self.links.take_early() {
            self.out.disconnect(peer);
        }
    }

    /// Makes a removed leader step down and follow its successor, once all learners have
    /// disconnected or a tick has passed.
    pub(crate) fn step_down_if_replaced(&mut self) {
        let RoleState::Leading(leading) = &mut self.role else { return };
        let Some(successor) = leading.successor else { return };
        if !leading.learners.is_empty() && leading.step_down_at > self.now {
            return;
        }

        // Apply the reconfig first, so that the client gets its reply.
        if self.applier.applied() < self.log.committed()
            && !self.applier.is_stalled(&self.ensemble.config, self.now)
        {
            leading.step_down_at = self.now + self.ensemble.config.tick;
            return;
        }

        self.step_down(crate::StepDownReason::Replaced { by: successor });
        self.switch_leader(successor);
    }

    /// Follows the designated leader without an election, or leads if that is this server.
    fn switch_leader(&mut self, leader: NodeId) {
        self.ensemble.update_voter_status();
        // The last zxid is uncertain during a snapshot install. An election waits for its end.
        if leader == self.id() && !self.ensemble.is_voter() || self.log.installing().is_some() {
            return self.become_looking(self.now);
        }

        let vote = Vote {
            epoch: self.log.current() as i64,
            zxid: self.log.committed().zxid() as i64,
            leader: leader.0 as i64,
        };
        self.become_elected(vote, self.election_state.vote_round);
    }

    /// Reports the role and epoch to the driver if they changed.
    pub(crate) fn report_role(&mut self) {
        self.out.report_role(self.log.accepted(), self.role());
    }
}
