//! A leader's timers: pings, limits and timeouts (`Leader.lead`'s loop, `LearnerHandler.SyncLimitCheck`).

use crate::broadcast::packet_to;
use crate::lead::Leading;
use crate::learner::Stage;
use crate::role::RoleState;
use crate::{DropLearnerReason, EpochPhase, Notification, Packet, StepDownReason, Zab};
use alloc::vec::Vec;
use consensus::{Instant, NodeId, SmallSet};

impl Zab {
    pub(crate) fn leading_deadline(&self, leading: &Leading) -> Instant {
        let step = if leading.is_established() { Instant::NEVER } else { leading.step_since + self.config.init_time() };
        let patience = if leading.is_established() || leading.looking.is_empty() || self.is_patience_over(leading) {
            Instant::NEVER
        } else {
            leading.since + self.config.patience()
        };
        let silence = leading.learners.values().filter(|learner| learner.stage.is_awaited());
        let silence = silence.map(|learner| learner.heard + self.limit(learner.stage)).min();
        let stuck = self.disk.open_since().map_or(Instant::NEVER, |since| since + self.config.sync_time());
        step.min(leading.retires_at).min(patience).min(silence.unwrap_or(Instant::NEVER)).min(leading.half_tick_at).min(stuck)
    }

    /// syncLimit for a learner that was sent UPTODATE and thus replies to pings; initLimit otherwise.
    pub(crate) fn limit(&self, stage: Stage) -> core::time::Duration {
        if stage == Stage::Serving { self.config.sync_time() } else { self.config.init_time() }
    }

    pub(crate) fn lead_on_time(&mut self) {
        self.check_disk();
        self.check_step();
        self.dismiss_silent();
        self.tick();
        self.consider_voters_who_look();
        self.consider_end_of_epoch();
    }

    /// Steps down if a log write is stalled, since the leader cannot make progress.
    fn check_disk(&mut self) {
        let lasted = self.disk.open_for(self.now);
        if lasted >= self.config.sync_time() {
            self.stop_leading(StepDownReason::DiskStuck { lasted });
        }
    }

    /// Steps down if the current phase of epoch establishment exceeds initLimit.
    fn check_step(&mut self) {
        let RoleState::Leading(leading) = &self.is else { return };
        let Some(step) = leading.step else { return };
        let waited = self.now.since(leading.step_since);
        if waited < self.config.init_time() {
            return;
        }
        let came = self.count(|id, me| match step {
            EpochPhase::Epoch => me || leading.learners.contains_key(&id),
            EpochPhase::AckEpoch => me || leading.learners.get(&id).is_some_and(|learner| learner.stage.has_accepted()),
            EpochPhase::NewLeader => me || leading.has_history(id),
        });
        self.stop_leading(StepDownReason::NotEnoughCame { step, came, of: self.voters(), waited });
    }

    fn count(&self, is: impl Fn(NodeId, bool) -> bool) -> usize {
        let me = self.id();
        self.config.configuration.voters.iter().filter(|&&id| is(id, id == me)).count()
    }

    fn dismiss_silent(&mut self) {
        let RoleState::Leading(leading) = &self.is else { return };
        let silent: Vec<NodeId> = leading
            .learners
            .iter()
            .filter(|(_, learner)| learner.stage.is_awaited())
            .filter(|(_, learner)| self.now.since(learner.heard) >= self.limit(learner.stage))
            .map(|(&id, _)| id)
            .collect();
        for id in silent {
            let RoleState::Leading(leading) = &self.is else { return };
            let lasted = self.now.since(leading.learners[&id].heard);
            self.dismiss(id, DropLearnerReason::Silence { lasted });
        }
    }

    /// Pings learners twice per tick and checks the quorum once per tick. After a pause, the leader detects lost contact here,
    /// before it handles any input.
    fn tick(&mut self) {
        let RoleState::Leading(leading) = &mut self.is else { return };
        if leading.half_tick_at > self.now {
            return;
        }
        let half = (self.config.tick / 2).max(core::time::Duration::from_millis(1));
        leading.half_tick_at = self.now + half;
        leading.full_tick = !leading.full_tick;
        let full_tick = !leading.full_tick;
        let (me, now, limit) = (self.config.id, self.now, self.config.sync_time());
        let learners = &leading.learners;
        let contacts = learners.iter().filter(|(_, learner)| learner.stage.has_acked() && now.since(learner.heard) < limit);
        let contacts: SmallSet<NodeId> = contacts.map(|(&id, _)| id).collect();
        let in_contact = |id: NodeId, me: bool| me || contacts.contains(&id);
        if leading.successor.is_some() {
            // Skip the quorum check: the learners are moving to the successor.
            return self.ping();
        }
        if self.lists.is_quorum(|id| in_contact(id, id == me)) {
            let RoleState::Leading(leading) = &mut self.is else { return };
            leading.quorum_at = self.now;
        } else if full_tick {
            let heard = self.count(in_contact);
            let RoleState::Leading(leading) = &self.is else { return };
            let lasted = self.now.since(leading.quorum_at);
            return self.stop_leading(StepDownReason::QuorumLost { heard, of: self.voters(), lasted });
        }
        if !self.lists.is_voter(self.id()) {
            // This server was a voter only in a previous list that has been pruned.
            return self.on_transfer_wanted(None);
        }
        self.dismiss_who_does_not_ack();
        self.dismiss_who_lags();
        self.ping();
    }

    pub(crate) fn ping(&mut self) {
        let last = self.history.last();
        let RoleState::Leading(leading) = &mut self.is else { return };
        leading.bytes_since_ping = 0;
        let last = last.max(leading.beginning());
        for (&to, _) in leading.learners.iter().filter(|(_, learner)| learner.stage.is_forwarding()) {
            self.outbox.push(packet_to(to, Packet::Ping { last, touched: Vec::new() }));
        }
    }

    /// Drops followers that have not acknowledged a proposal within syncLimit (`LearnerHandler.SyncLimitCheck`).
    fn dismiss_who_does_not_ack(&mut self) {
        let limit = self.config.sync_time();
        let RoleState::Leading(leading) = &mut self.is else { return };
        let overdue = leading.proposed.iter().take_while(|(_, at)| self.now.since(*at) >= limit);
        let Some(&(oldest, at)) = overdue.last() else { return };
        leading.proposed.retain(|&(position, _)| position > oldest);
        let lasted = self.now.since(at);
        let late = leading.learners.iter().filter(|(_, learner)| {
            // Exempt learners that joined after the proposal was sent.
            learner.counts && learner.stage.has_acked() && learner.acked < oldest && learner.acked_since <= at
        });
        for id in late.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.dismiss(id, DropLearnerReason::NoAck { oldest, lasted });
        }
    }

    /// Records a LOOKING voter that may not follow this leader. In a later round, the voter has abandoned this leader. With a
    /// better vote in the same round, it may elect another, because finalize waits end at different times. A Java leader waits
    /// for initLimit in these cases (`Leader.getEpochToPropose`).
    pub(crate) fn on_voter_looks(&mut self, voter: NodeId, notification: Notification) {
        // Votes from an untrusted database are ignored.
        let is_counted = notification.round == self.vote_round && notification.vote.zxid != -1;
        let prefers_another = is_counted && self.is_better(notification.vote, self.vote);
        let is_later = notification.round > self.vote_round;
        if let RoleState::Leading(leading) = &mut self.is
            && (is_later || prefers_another && !leading.is_established())
            && !leading.learners.contains_key(&voter)
        {
            leading.looking.insert(voter);
        }
    }

    fn is_patience_over(&self, leading: &Leading) -> bool {
        self.now.since(leading.since) >= self.config.patience()
    }

    /// Steps down if a voter is LOOKING and no quorum is connected. The voter cannot rejoin a leader without a quorum, so each
    /// would wait for the other (ZOOKEEPER-3109; Java's timeout for this is off by default).
    pub(crate) fn consider_voters_who_look(&mut self) {
        let RoleState::Leading(leading) = &self.is else { return };
        let Some(&voter) = leading.looking.first().filter(|_| leading.successor.is_none()) else { return };
        if !leading.is_established() && !self.is_patience_over(leading) {
            return;
        }
        let connected = |id: NodeId, me: bool| me || leading.learners.contains_key(&id);
        let me = self.id();
        if !self.lists.is_quorum(|id| connected(id, id == me)) {
            let connected = self.count(connected);
            self.stop_leading(StepDownReason::VoterLooksElsewhere { voter, connected, of: self.voters() });
        }
    }

    /// Forces an election and a new epoch when the 32-bit zxid counter is exhausted (ZOOKEEPER-1277,
    /// `Leader.XidRolloverException`).
    fn consider_end_of_epoch(&mut self) {
        let RoleState::Leading(leading) = &self.is else { return };
        let last = self.history.last();
        let is_full = last.epoch == leading.beginning().epoch && last.index >= self.config.epoch_entries_max;
        if leading.is_established() && is_full && self.committed == last {
            self.stop_leading(StepDownReason::EpochFull { last });
        }
    }
}
