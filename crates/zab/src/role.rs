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

use crate::election::Looking;
use crate::follow::Following;
use crate::lead::Leading;
use crate::{Decision, DropLearnerReason, LeaveReason, Packet, State, StepDownReason, Vote, Zab};
use consensus::{DropReason, Dropped, Instant, LinkKind, LinkLoss, NodeId, Output, Role};

/// The role of a server, with its state.
#[derive(Clone, Debug)]
pub(crate) enum RoleState {
    Looking(Looking),
    Following(Following),
    Leading(Leading),
}

/// A learner that connected before the leader was known.
#[derive(Clone, Debug)]
pub(crate) struct EarlyLearner {
    pub(crate) since: Instant,
    /// The learner's first packet.
    pub(crate) info: Option<Packet>,
}

impl Zab {
    pub(crate) fn public_role(&self) -> Role {
        match &self.is {
            RoleState::Looking(_) => Role::Candidate,
            RoleState::Leading(_) => Role::Leader,
            RoleState::Following(following) if self.takes_part => Role::Follower { leader: Some(following.leader) },
            RoleState::Following(following) => Role::Learner { leader: Some(following.leader) },
        }
    }

    pub(crate) fn public_state(&self) -> State {
        match &self.is {
            RoleState::Looking(_) => State::Looking,
            RoleState::Leading(_) => State::Leading,
            RoleState::Following(_) if self.takes_part => State::Following,
            RoleState::Following(_) => State::Observing,
        }
    }

    pub(crate) fn voters(&self) -> usize {
        self.config.configuration.voters.len()
    }

    /// Becomes leader or learner according to the winning vote.
    pub(crate) fn become_elected(&mut self, vote: Vote, round: i64) {
        self.vote = vote;
        self.vote_round = round;
        self.round = round;
        match u64::try_from(vote.leader).map(NodeId) {
            Ok(leader) if leader == self.id() => self.become_leader(),
            Ok(leader) => {
                // Disconnect peers that expected this server to win.
                for peer in self.early.keys().copied().collect::<alloc::vec::Vec<_>>() {
                    self.turn_away(peer, DropLearnerReason::DoesNotLead);
                }
                self.become_learner(leader);
            }
            Err(_) => unreachable!("winning vote has no candidate"),
        }
        self.show();
    }

    /// Recomputes `is_voter` and `is_participant` from the server lists.
    pub(crate) fn settle_part(&mut self) {
        self.votes = self.lists.is_voter(self.id());
        self.takes_part = self.takes_part();
    }

    /// Enters LOOKING. Voting starts no earlier than `begin_at`.
    pub(crate) fn become_looking(&mut self, begin_at: Instant) {
        self.settle_part();
        self.is = RoleState::Looking(Looking::new(begin_at));
        self.show();
    }

    /// Leaves the leader and starts an election, after a random delay on an observer (`Observer.waitForObserverElectionDelay`).
    pub(crate) fn leave(&mut self, because: LeaveReason) {
        if !matches!(self.is, RoleState::Following(_)) {
            return;
        }
        self.part(because);
        let delay = if self.votes {
            core::time::Duration::ZERO
        } else {
            self.chance.between(core::time::Duration::ZERO, self.config.observer_election_delay)
        };
        self.become_looking(self.now + delay);
    }

    /// Disconnects from the leader. The caller must set the next role.
    pub(crate) fn part(&mut self, because: LeaveReason) {
        self.doubt_unlogged();
        self.release_observers();
        self.go_on_searching();
        let RoleState::Following(following) = &mut self.is else { return };
        let leader = following.leader;
        let reads = following.take_reads();
        if let RoleState::Following(following) = &self.is {
            self.rebuff = self.rebuffed(following);
        }
        for id in reads {
            self.out.push(Output::Drop { what: Dropped::Read(id), reason: DropReason::LeaderChanged });
        }
        self.explain(Decision::Left { leader, because });
        if !matches!(because, LeaveReason::LinkLost | LeaveReason::LinkRefused | LeaveReason::Unreachable { .. }) {
            self.disconnect(leader);
        }
        self.disk.forget(leader);
        self.touched.clear();
        self.pinged = None;
    }

    /// Steps down and starts an election (`Leader.shutdown`).
    pub(crate) fn stop_leading(&mut self, because: StepDownReason) {
        if matches!(self.is, RoleState::Leading(_)) {
            self.step_down(because);
            self.become_looking(self.now);
        }
    }

    /// Disconnects all learners. The caller must set the next role.
    pub(crate) fn step_down(&mut self, because: StepDownReason) {
        let RoleState::Leading(leading) = &mut self.is else { return };
        let (epoch, peers) = (leading.epoch, leading.peers());
        for id in leading.take_reads() {
            self.out.push(Output::Drop { what: Dropped::Read(id), reason: DropReason::LeaderChanged });
        }
        self.explain(Decision::StoppedLeading { epoch, because });
        for peer in peers {
            self.disconnect(peer);
            self.disk.forget(peer);
        }
        for peer in core::mem::take(&mut self.early).into_keys() {
            self.disconnect(peer);
        }
    }

    /// Disconnects a peer that treats this server as its leader.
    pub(crate) fn turn_away(&mut self, peer: NodeId, because: DropLearnerReason) {
        self.early.remove(&peer);
        self.explain(Decision::Dismissed { learner: peer, because });
        self.disconnect(peer);
    }

    pub(crate) fn disconnect(&mut self, peer: NodeId) {
        self.outbox.push(Output::Disconnect { peer, link: LinkKind::Quorum, why: LinkLoss::Lost });
    }

    /// Reports the role and epoch to the driver if they changed.
    pub(crate) fn show(&mut self) {
        let shown = (self.accepted, self.public_role());
        if shown != self.shown {
            self.shown = shown;
            self.out.push(Output::ChangeRole { epoch: shown.0, role: shown.1 });
        }
    }
}
