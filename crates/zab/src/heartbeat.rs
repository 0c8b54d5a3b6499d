//! The leader's side of failure detection: sends heartbeats, and steps down without waiting for
//! syncLimit or initLimit.
//!
//! A *heartbeat* is a PING with a reserved zxid. A learner that runs a failure detector replies
//! with another reserved zxid. Any other learner echoes it (`Learner.ping`), receives no further
//! heartbeats, and keeps syncLimit, which allows for Java's garbage collection pauses.
//!
//! A leader without a quorum keeps its remaining followers from electing another, so it steps down
//! after 20 heartbeats (CheckQuorum, Raft thesis §6.2). It counts heartbeats, not time, so its own
//! pause does not count. Stepping down is safe at any time.

use crate::ensemble::Ensemble;
use crate::lead::Leading;
use crate::learner::{Learner, Stage};
use crate::outputs::Outputs;
use crate::poll::Polls;
use crate::{Config, Packet, State, StepDownReason};
use alloc::vec::Vec;
use consensus::{Instant, Position};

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
    /// A leader's heartbeat. A driver that deliberately stops stepping a leader with a failure
    /// detector can send it to the synchronized learners, so that they do not consider the leader
    /// hung.
    pub const HEARTBEAT: Packet = Packet::Ping { last: HEARTBEAT_ZXID, touched: Vec::new() };
    pub(crate) const HEARTBEAT_REPLY: Packet =
        Packet::Ping { last: REPLY_ZXID, touched: Vec::new() };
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

pub(crate) fn check_heartbeat_timer(
    leading: &mut Leading,
    ensemble: &Ensemble,
    polls: &mut Polls,
    out: &mut Outputs,
    now: Instant,
) -> Result<(), StepDownReason> {
    if leading.heartbeat_at > now {
        return Ok(());
    }
    leading.heartbeat_at = now + ensemble.config.heartbeat_interval();

    for (&to, Learner { stage, heartbeats, .. }) in leading.learners.iter_mut() {
        if *stage == Stage::Serving && heartbeats.has_detector != Some(false) {
            // Under backpressure, the replies may be waiting unread.
            heartbeats.unanswered =
                if polls.has_backpressure { 0 } else { heartbeats.unanswered.saturating_add(1) };
            out.send(to, Packet::HEARTBEAT);
        }
    }

    check_active_quorum(leading, ensemble, polls, now)
}

fn check_active_quorum(
    leading: &mut Leading,
    ensemble: &Ensemble,
    polls: &mut Polls,
    now: Instant,
) -> Result<(), StepDownReason> {
    let me = ensemble.id();
    let of = ensemble.voter_count();
    let is_active = |id| {
        id == me
            || leading.learners.get(&id).is_some_and(|learner| learner.is_active(&ensemble.config))
    };
    // After a reconfig, the learners may be moving to the successor.
    let has_quorum = leading.successor.is_some() || ensemble.lists.is_quorum(is_active);
    leading.heartbeats_without_quorum =
        if has_quorum { 0 } else { leading.heartbeats_without_quorum + 1 };
    if leading.heartbeats_without_quorum < NO_QUORUM_HEARTBEATS {
        return Ok(());
    }

    let active = ensemble.config.configuration.voters.iter().filter(|&&id| is_active(id)).count();
    let inactive = leading
        .learners
        .values()
        .filter(|learner| learner.is_participant && !learner.is_active(&ensemble.config));
    let lasted = inactive.map(|learner| now.since(learner.last_contact)).min();
    let lasted =
        lasted.unwrap_or(ensemble.config.heartbeat_interval() * (NO_QUORUM_HEARTBEATS - 1));

    // This server probably has the best vote, which must not spread; see `election::withdrawal`.
    ensemble.lists.voters().filter(|&id| !is_active(id)).for_each(|id| polls.mark_silent(id));
    Err(StepDownReason::QuorumLost { active, of, lasted })
}

/// Steps down before the epoch is established if the voters that elected this server are gone, and
/// another voter is reachable but does not follow. That voter cannot join a leader without a quorum
/// (`FastLeaderElection.receivedFollowingNotification`). Without such a voter, a new election would
/// only interrupt a slow synchronization.
pub(crate) fn check_electors(
    leading: &Leading,
    ensemble: &Ensemble,
    polls: &Polls,
    now: Instant,
) -> Result<(), StepDownReason> {
    let me = ensemble.id();
    let timeout = ensemble.config.poll_interval() * ELECTOR_POLLS;
    let follows = |id| match leading.learners.get(&id) {
        Some(learner) => {
            polls.unanswered(id) < ELECTOR_POLLS || now.since(learner.last_contact) < timeout
        }
        None => {
            id == me
                || polls
                    .latest(id)
                    .is_some_and(|it| it.state != State::Looking && it.vote.leader == me.0 as i64)
        }
    };
    if polls.count < ELECTOR_POLLS || ensemble.lists.is_quorum(follows) {
        return Ok(());
    }

    let Some(voter) =
        ensemble.lists.voters().find(|&id| !follows(id) && polls.latest(id).is_some())
    else {
        return Ok(());
    };
    let connected = ensemble.config.configuration.voters.iter().filter(|&&id| follows(id)).count();
    Err(StepDownReason::VoterLooksElsewhere { voter, connected, of: ensemble.voter_count() })
}
