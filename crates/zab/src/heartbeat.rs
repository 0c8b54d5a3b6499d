//! The leader's side of failure detection: sends heartbeats, and steps down without waiting for syncLimit or initLimit.
//!
//! A *heartbeat* is a PING with a reserved zxid. A learner that runs a failure detector replies with another reserved zxid. Any
//! other learner echoes it (`Learner.ping`), receives no further heartbeats, and keeps syncLimit, which allows for Java's garbage
//! collection pauses.
//!
//! A leader without a quorum keeps its remaining followers from electing another, so it steps down after 20 heartbeats (CheckQuorum,
//! Raft thesis §6.2). It counts heartbeats, not time, so its own pause does not count. Stepping down is safe at any time.

use crate::broadcast::packet_to;
use crate::learner::{Learner, Stage};
use crate::role::RoleState;
use crate::{Config, Packet, State, StepDownReason, Zab};
use alloc::vec::Vec;
use consensus::Position;

/// The largest zxid. Probes for syncs count down from the next one; see `read`.
pub(crate) const HEARTBEAT_ZXID: Position = Position::new(i32::MAX as u64, u32::MAX as u64);
/// No leader sends a PING of epoch 0, so this zxid is never an echo.
const REPLY_ZXID: Position = Position::new(0, u32::MAX as u64);

/// Number of unanswered heartbeats that make a learner inactive.
const INACTIVE_HEARTBEATS: u32 = 18;
/// Number of consecutive heartbeats without an active quorum at which the leader steps down.
const NO_QUORUM_HEARTBEATS: u32 = 3;
/// Number of polls that a new leader grants its voters to connect or to reply.
const ELECTOR_POLLS: u32 = 8;

impl Packet {
    /// A leader's heartbeat. A driver that deliberately stops stepping a leader with a failure detector can send it to the
    /// synchronized learners, so that they do not consider the leader hung.
    pub const HEARTBEAT: Packet = Packet::Ping { last: HEARTBEAT_ZXID, touched: Vec::new() };
    pub(crate) const HEARTBEAT_REPLY: Packet = Packet::Ping { last: REPLY_ZXID, touched: Vec::new() };
}

/// The heartbeats on one learner's connection.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Heartbeats {
    /// Whether the learner runs a failure detector. `None` until its first reply.
    has_detector: Option<bool>,
    /// Number of heartbeats since the learner's last packet.
    pub(crate) unanswered: u32,
}

impl Heartbeats {
    /// Handles the zxid in a PING from the learner.
    pub(crate) fn on_ping(&mut self, zxid: Position) {
        if zxid == REPLY_ZXID || zxid == HEARTBEAT_ZXID {
            self.has_detector = Some(zxid == REPLY_ZXID);
        }
    }
}

impl Learner {
    fn is_active(&self, config: &Config) -> bool {
        self.heartbeats.has_detector != Some(true)
            || self.heartbeats.unanswered < config.scale_for_sync_limit(INACTIVE_HEARTBEATS)
    }
}

impl Zab {
    /// Reports whether the driver has stopped reading from its peers. Meanwhile, failure detection ignores their silence;
    /// syncLimit and initLimit still apply.
    pub fn set_backpressure(&mut self, has_backpressure: bool) {
        self.has_backpressure = has_backpressure;
    }

    pub(crate) fn check_heartbeat_timer(&mut self) {
        let RoleState::Leading(leading) = &mut self.role else { return };
        if leading.heartbeat_at > self.now {
            return;
        }
        leading.heartbeat_at = self.now + self.config.heartbeat_interval();
        for (&to, Learner { stage, heartbeats, .. }) in leading.learners.iter_mut() {
            if *stage == Stage::Serving && heartbeats.has_detector != Some(false) {
                heartbeats.unanswered = if self.has_backpressure { 0 } else { heartbeats.unanswered.saturating_add(1) };
                self.outbox.push(packet_to(to, Packet::HEARTBEAT));
            }
        }
        self.check_active_quorum();
    }

    fn check_active_quorum(&mut self) {
        let (me, of) = (self.id(), self.voter_count());
        let RoleState::Leading(leading) = &mut self.role else { return };
        let is_active = |id| id == me || leading.learners.get(&id).is_some_and(|learner| learner.is_active(&self.config));
        // After a reconfig, the learners may be moving to the successor.
        let has_quorum = leading.successor.is_some() || self.lists.is_quorum(is_active);
        leading.heartbeats_without_quorum = if has_quorum { 0 } else { leading.heartbeats_without_quorum + 1 };
        if leading.heartbeats_without_quorum < NO_QUORUM_HEARTBEATS {
            return;
        }
        let heard = self.config.configuration.voters.iter().filter(|&&id| is_active(id)).count();
        let inactive = leading.learners.values().filter(|learner| learner.is_participant && !learner.is_active(&self.config));
        let lasted = inactive.map(|learner| self.now.since(learner.last_contact)).min();
        let lasted = lasted.unwrap_or(self.config.heartbeat_interval() * (NO_QUORUM_HEARTBEATS - 1));
        // This server probably has the best vote, which must not spread; see `election::withdrawal`.
        self.lists.voters().filter(|&id| !is_active(id)).for_each(|id| self.polls.mark_silent(id));
        self.stop_leading(StepDownReason::QuorumLost { heard, of, lasted });
    }

    /// Steps down before the epoch is established if the voters that elected this server are gone, and another voter is reachable
    /// but does not follow. That voter cannot join a leader without a quorum (`FastLeaderElection.receivedFollowingNotification`).
    /// Without such a voter, a new election would only interrupt a slow synchronization.
    pub(crate) fn check_electors(&mut self) {
        let RoleState::Leading(leading) = &self.role else { return };
        let (me, timeout) = (self.id(), self.config.poll_interval() * ELECTOR_POLLS);
        let follows = |id| match leading.learners.get(&id) {
            Some(learner) => self.polls.unanswered(id) < ELECTOR_POLLS || self.now.since(learner.last_contact) < timeout,
            None => {
                id == me || self.polls.latest(id).is_some_and(|it| it.state != State::Looking && it.vote.leader == me.0 as i64)
            }
        };
        if self.polls.count < ELECTOR_POLLS || self.lists.is_quorum(follows) {
            return;
        }
        let Some(voter) = self.lists.voters().find(|&id| !follows(id) && self.polls.latest(id).is_some()) else { return };
        let connected = self.config.configuration.voters.iter().filter(|&&id| follows(id)).count();
        self.stop_leading(StepDownReason::VoterLooksElsewhere { voter, connected, of: self.voter_count() });
    }
}
