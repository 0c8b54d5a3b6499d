//! A leader's timers: pings, limits and timeouts (`Leader.lead`'s loop,
//! `LearnerHandler.SyncLimitCheck`).

use crate::election::ElectionState;
use crate::ensemble::Ensemble;
use crate::lead::{Leader, Leading};
use crate::log::Log;
use crate::{Config, DropLearnerReason, EpochPhase, Notification, Packet, StepDownReason};
use alloc::vec::Vec;
use consensus::{Instant, NodeId, SmallSet};

impl Leader<'_> {
    /// Handles the timeouts and the tick. Returns whether this leader is no longer a voter, and
    /// must transfer its leadership.
    pub(crate) fn check_timeouts(&mut self) -> Result<bool, StepDownReason> {
        // Probes must follow the announcements of `unleased`, so the end of the step sends them and
        // sets this timer again.
        self.leading.probe_at = Instant::NEVER;

        self.check_disk()?;
        self.check_phase_timeout()?;
        self.drop_unresponsive_learners();
        self.tick()
    }

    /// Steps down if the disk cannot keep up; see `slow_disk`.
    fn check_disk(&mut self) -> Result<(), StepDownReason> {
        if self.log.leader_disk_deadline(&self.ensemble.config) <= self.now {
            return Err(StepDownReason::DiskStuck {
                lasted: self.log.disk.oldest_write_age(self.now),
            });
        }
        Ok(())
    }

    /// Steps down if the current phase of epoch establishment exceeds initLimit.
    fn check_phase_timeout(&mut self) -> Result<(), StepDownReason> {
        let Some(phase) = self.leading.phase else { return Ok(()) };
        let waited = self.now.since(self.leading.phase_started_at);
        if waited < self.ensemble.config.init_timeout() {
            return Ok(());
        }

        let completed = self.ensemble.count_voters(|id, me| match phase {
            EpochPhase::Epoch => me || self.leading.learners.contains_key(&id),
            EpochPhase::AckEpoch => {
                me || self
                    .leading
                    .learners
                    .get(&id)
                    .is_some_and(|learner| learner.stage.has_accepted())
            }
            EpochPhase::NewLeader => me || self.leading.has_history(id),
        });
        Err(StepDownReason::QuorumTimeout {
            step: phase,
            came: completed,
            of: self.ensemble.voter_count(),
            waited,
        })
    }

    fn drop_unresponsive_learners(&mut self) {
        let unresponsive: Vec<NodeId> = self
            .leading
            .learners
            .iter()
            .filter(|(_, learner)| learner.stage.expects_reply())
            .filter(|(_, learner)| {
                self.now.since(learner.last_contact) >= learner.stage.timeout(&self.ensemble.config)
            })
            .map(|(&id, _)| id)
            .collect();

        for id in unresponsive {
            let elapsed = self.now.since(self.leading.learners[&id].last_contact);
            self.host().drop_learner(id, DropLearnerReason::Silence { lasted: elapsed });
        }
    }

    /// Pings learners twice per tick and checks the quorum once per tick. After a pause, the leader
    /// detects lost contact here, before it handles any input. Returns whether this server is no
    /// longer a voter.
    fn tick(&mut self) -> Result<bool, StepDownReason> {
        if self.leading.half_tick_at > self.now {
            return Ok(false);
        }

        // A zero interval would leave the deadline expired, and the driver would spin.
        let half = (self.ensemble.config.tick / 2).max(core::time::Duration::from_millis(1));
        self.leading.half_tick_at = self.now + half;
        self.leading.full_tick = !self.leading.full_tick;
        let full_tick = !self.leading.full_tick;

        let me = self.ensemble.config.id;
        let now = self.now;
        let timeout = self.ensemble.config.sync_timeout();
        let learners = &self.leading.learners;
        let contacts = learners.iter().filter(|(_, learner)| {
            learner.stage.has_acked() && now.since(learner.last_contact) < timeout
        });
        // An observer acknowledges nothing, so a leader that needs one for a quorum of some list
        // can never commit. Java keeps leading.
        let contacts = contacts.filter(|(_, learner)| learner.is_participant);
        let contacts: SmallSet<NodeId> = contacts.map(|(&id, _)| id).collect();
        let in_contact = |id: NodeId, me: bool| me || contacts.contains(&id);

        if self.leading.successor.is_some() {
            // Skip the quorum check: the learners are moving to the successor.
            self.ping();
            return Ok(false);
        }
        if self.ensemble.lists.is_quorum(|id| in_contact(id, id == me)) {
            self.leading.quorum_at = self.now;
        } else if full_tick {
            let reachable = self.ensemble.count_voters(in_contact);
            let elapsed = self.now.since(self.leading.quorum_at);
            return Err(StepDownReason::QuorumLost {
                active: reachable,
                of: self.ensemble.voter_count(),
                lasted: elapsed,
            });
        }

        if !self.ensemble.lists.is_voter(self.ensemble.id()) {
            // This server was a voter only in a previous list that has been pruned.
            return Ok(true);
        }

        self.suspend_timers_without_quorum();
        self.check_ack_timeouts();
        self.drop_lagging_learners();
        self.ping();
        Ok(false)
    }

    /// A leader that is cut off receives no touches. Its closeSession proposals would make its
    /// history the newest, so that it would win the next election and commit them. Java has this
    /// race if the session timeout is not above syncLimit.
    ///
    /// The timers resume at least half a tick after the contact does, when the ping replies have
    /// delivered the touches.
    fn suspend_timers_without_quorum(&mut self) {
        let me = self.ensemble.id();
        let tick = self.ensemble.config.tick;
        let has_replied = |id| {
            self.leading
                .learners
                .get(&id)
                .is_some_and(|learner| self.now.since(learner.last_contact) <= tick)
        };
        if !self.ensemble.lists.is_quorum(|id| id == me || has_replied(id)) {
            self.leading.timers_resume_at = self.now + tick;
        }
    }

    pub(crate) fn ping(&mut self) {
        let last = self.log.last();
        self.leading.bytes_since_ping = 0;
        let last = last.max(self.leading.epoch_start());
        for (&to, _) in
            self.leading.learners.iter().filter(|(_, learner)| learner.stage.is_forwarding())
        {
            self.out.send(to, Packet::Ping { last, touched: Vec::new() });
        }
    }

    /// Drops followers that have not acknowledged a proposal within syncLimit
    /// (`LearnerHandler.SyncLimitCheck`). Unlike Java, it keeps a follower that has acknowledged
    /// earlier ones meanwhile: `inflight_bytes_max` limits its lag.
    fn check_ack_timeouts(&mut self) {
        let timeout = self.ensemble.config.sync_timeout();
        let overdue =
            self.leading.proposed.iter().take_while(|(_, at)| self.now.since(*at) >= timeout);
        let Some(&(oldest, at)) = overdue.last() else { return };
        self.leading.proposed.retain(|&(position, _)| position > oldest);

        let elapsed = self.now.since(at);
        let late = self.leading.learners.iter().filter(|(_, learner)| {
            learner.is_participant
                && learner.stage.has_acked()
                && learner.acked < oldest
                && learner.acked_at <= at
        });
        for id in late.map(|(&id, _)| id).collect::<Vec<_>>() {
            self.host().drop_learner(id, DropLearnerReason::NoAck { oldest, lasted: elapsed });
        }
    }

    /// Steps down if a voter is LOOKING and no quorum is connected. The voter cannot rejoin a
    /// leader without a quorum, so each would wait for the other (ZOOKEEPER-3109; Java's timeout
    /// for this is off by default).
    pub(crate) fn check_looking_voters(&mut self) -> Result<(), StepDownReason> {
        let Some(voter) = blocked_voter(self.leading, self.ensemble, self.now) else {
            return Ok(());
        };
        let connected =
            self.ensemble.count_voters(|id, me| me || self.leading.learners.contains_key(&id));
        Err(StepDownReason::VoterLooksElsewhere {
            voter,
            connected,
            of: self.ensemble.voter_count(),
        })
    }

    /// Forces an election and a new epoch when the 32-bit zxid counter is exhausted
    /// (ZOOKEEPER-1277, `Leader.XidRolloverException`).
    pub(crate) fn check_zxid_rollover(&mut self) -> Result<(), StepDownReason> {
        let last = self.log.last();
        let is_full = last.epoch == self.leading.epoch_start().epoch
            && last.index >= self.ensemble.config.epoch_entries_max;
        if self.leading.is_established() && is_full && self.log.committed() == last {
            return Err(StepDownReason::EpochFull { last });
        }
        Ok(())
    }
}

pub(crate) fn leading_deadline(
    leading: &Leading,
    config: &Config,
    log: &Log,
    now: Instant,
) -> Instant {
    let phase = if leading.is_established() {
        Instant::NEVER
    } else {
        leading.phase_started_at + config.init_timeout()
    };
    let connect = if leading.is_established()
        || leading.looking.is_empty()
        || connect_timeout_expired(leading, config, now)
    {
        Instant::NEVER
    } else {
        leading.since + config.connect_timeout()
    };
    let idle = leading.learners.values().filter(|learner| learner.stage.expects_reply());
    let idle = idle.map(|learner| learner.last_contact + learner.stage.timeout(config)).min();
    let disk = log.leader_disk_deadline(config);
    let ping = leading.half_tick_at.min(leading.heartbeat_at).min(leading.probe_at);

    phase
        .min(leading.step_down_at)
        .min(connect)
        .min(idle.unwrap_or(Instant::NEVER))
        .min(ping)
        .min(disk)
}

/// Records a LOOKING voter that may not follow this leader. In a later round, the voter has
/// abandoned this leader. With a better vote in the same round, it may elect another, because
/// finalize waits end at different times. A Java leader waits for initLimit in these cases
/// (`Leader.getEpochToPropose`).
pub(crate) fn on_voter_looking(
    leading: &mut Leading,
    ensemble: &Ensemble,
    election_state: &ElectionState,
    voter: NodeId,
    notification: Notification,
) {
    // Votes from an untrusted database are ignored.
    let is_counted =
        notification.round == election_state.vote_round && notification.vote.zxid != -1;
    let prefers_another = is_counted && ensemble.is_better(notification.vote, election_state.vote);
    let is_later = notification.round > election_state.vote_round;
    if (is_later || prefers_another && !leading.is_established())
        && !leading.learners.contains_key(&voter)
    {
        leading.looking.insert(voter);
    }
}

/// Forgets that a voter was LOOKING once it has joined this new leader. If it then fails to
/// connect, `election::reachability` must see that, or this server would be elected again.
pub(crate) fn on_voter_decided(
    leading: &mut Leading,
    election_state: &ElectionState,
    voter: NodeId,
    notification: Notification,
) {
    let has_joined = notification.vote.leader == election_state.vote.leader
        && notification.round == election_state.vote_round;
    if has_joined && !leading.is_established() {
        leading.looking.remove(&voter);
    }
}

fn connect_timeout_expired(leading: &Leading, config: &Config, now: Instant) -> bool {
    now.since(leading.since) >= config.connect_timeout()
}

/// A LOOKING voter that cannot rejoin this leader, because no quorum is connected.
pub(crate) fn blocked_voter(
    leading: &Leading,
    ensemble: &Ensemble,
    now: Instant,
) -> Option<NodeId> {
    if leading.successor.is_some() {
        return None;
    }
    let &voter = leading.looking.first()?;
    let expects_quorum =
        leading.is_established() || connect_timeout_expired(leading, &ensemble.config, now);
    let is_connected = |id: NodeId| id == ensemble.id() || leading.learners.contains_key(&id);
    (expects_quorum && !ensemble.lists.is_quorum(is_connected)).then_some(voter)
}
