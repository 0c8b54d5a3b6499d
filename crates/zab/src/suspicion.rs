//! The learner's side of failure detection: Zab's equivalent of Pre-Vote (Raft thesis §9.6).
//!
//! ```text
//!   Trusted ── 1 s of silence ──▶ Silent ── no reply to polls for 1 s ──▶ Hung ──────┐
//!      │                                                                             ├── a quorum agrees ──▶ LOOKING
//!      └───────────── the failure detector's probes fail ───────────▶ Unreachable ───┘
//! ```
//!
//! Any packet from the leader restores `Trusted`. After UPTODATE, only a leader that sends heartbeats is monitored, so a Java
//! leader keeps syncLimit. Before, a leader may wait for a slow disk or a large snapshot, but it still replies to polls.
//!
//! A learner that suspects its leader keeps following and serving, and polls the voters. Its notifications carry a reserved zxid,
//! which other implementations ignore in a FOLLOWING notification (`Vote.equals`). A voter *agrees* if it suspects the same leader
//! or does not follow it. Only notifications that arrive during the suspicion count, and only while their sender replies to polls.
//! Another implementation can inherit the reserved zxid when it joins a leader, and then reports it for the whole epoch. So a voter
//! counts a suspicion only from a peer that has polled it, as a suspecting peer does at once. Observers receive no polls.
//!
//! A learner leaves without a quorum's agreement in three cases:
//!
//! - The suspicion has lasted, a voter has left the leader, and no reachable voter trusts the leader. In a partial partition, that
//!   voter may need this server's vote.
//! - The learner is still connecting, and the leader does not reply to polls.
//! - The leader's election port shows that it no longer leads. That evidence may be stale or come from a clone, so the leader must
//!   also be silent for a tick.
//!
//! Leaving is safe at any time: it has the same effect as a lost connection, and no leader holds a lease.

use crate::follow::{Following, Stage};
use crate::role::RoleState;
use crate::{LeaveReason, Notification, Packet, State, Zab};
use consensus::{Instant, MonitoredLeader, NodeId};

/// The zxid in the notifications of a learner that suspects its leader. -1 stands for an untrusted database.
const SUSPICION_ZXID: i64 = -2;
/// Silence, in poll intervals, after which a connected learner polls its leader.
const SILENT_INTERVALS: u32 = 4;
/// Number of unanswered polls after which the leader is considered hung.
const HUNG_POLLS: u32 = 4;
/// Number of polls during a suspicion after which the reachable voters suffice to agree.
const LASTING_POLLS: u32 = 6;

/// A learner's assessment of its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaderHealth {
    Trusted,
    Silent,
    Hung,
    Unreachable,
}

impl LeaderHealth {
    fn is_suspected(self) -> bool {
        matches!(self, LeaderHealth::Hung | LeaderHealth::Unreachable)
    }
}

impl Notification {
    /// Whether the sender still follows the leader in this notification, but suspects that it has failed.
    pub fn is_suspicion(&self) -> bool {
        self.state == State::Following && self.vote.zxid == SUSPICION_ZXID
    }
}

impl Zab {
    pub(crate) fn leader_with_heartbeats(&self) -> Option<MonitoredLeader> {
        let RoleState::Following(Following { leader, last_contact, has_heartbeats: true, .. }) = self.role else { return None };
        Some(MonitoredLeader { id: leader, last_contact, interval: self.config.heartbeat_interval() })
    }

    /// The zxid to report with the result of the last election.
    pub(crate) fn reported_zxid(&self) -> i64 {
        match &self.role {
            RoleState::Following(following) if following.health.is_suspected() => SUSPICION_ZXID,
            _ => self.vote.zxid,
        }
    }

    pub(crate) fn leader_poll_deadline(&self, following: &Following) -> Instant {
        let intervals = match following.stage {
            Stage::Connecting { .. } => 1,
            // The leader waits for this server.
            Stage::Installing | Stage::Persisting { .. } => return Instant::NEVER,
            Stage::Serving if !following.has_heartbeats => return Instant::NEVER,
            _ if !self.has_detector || following.leader != following.elected => return Instant::NEVER,
            _ => self.config.scale_for_sync_limit(SILENT_INTERVALS),
        };
        match following.health {
            LeaderHealth::Trusted => following.last_contact.max(following.since) + self.config.poll_interval() * intervals,
            _ => self.polls.next_at,
        }
    }

    pub(crate) fn on_leader_silent(&mut self) {
        let RoleState::Following(Following { leader, stage, health, .. }) = self.role else { return };
        if self.has_backpressure && stage == Stage::Serving {
            // The heartbeats are waiting unread. A leader accepts any number of replies.
            self.send(leader, Packet::HEARTBEAT_REPLY);
        }
        let is_connecting = matches!(stage, Stage::Connecting { .. });
        let unanswered_max = if is_connecting { HUNG_POLLS } else { self.config.scale_for_sync_limit(HUNG_POLLS) };
        match health {
            LeaderHealth::Trusted => {
                self.set_leader_health(LeaderHealth::Silent);
                self.poll(&[leader]);
            }
            LeaderHealth::Silent if self.polls.unanswered(leader) < unanswered_max => self.poll(&[leader]),
            LeaderHealth::Silent if is_connecting => self.stop_connecting(),
            LeaderHealth::Silent => self.set_leader_health(LeaderHealth::Hung),
            LeaderHealth::Hung | LeaderHealth::Unreachable => {
                self.poll_voters();
                self.leave_if_voters_agree();
            }
        }
    }

    /// Handles a packet from the leader, or a new connection to it.
    pub(crate) fn on_leader_contact(&mut self) {
        let RoleState::Following(following) = &mut self.role else { return };
        following.last_contact = self.now;
        following.leader_seems_gone = false;
        if following.health != LeaderHealth::Trusted {
            self.set_leader_health(LeaderHealth::Trusted);
        }
    }

    /// Announces the start or the end of a suspicion to the voters.
    pub(crate) fn set_leader_health(&mut self, health: LeaderHealth) {
        let RoleState::Following(following) = &mut self.role else { return };
        let was_suspected = core::mem::replace(&mut following.health, health).is_suspected();
        if was_suspected && health.is_suspected() {
            return;
        }
        self.polls.reset(self.now);
        if self.is_voter && was_suspected != health.is_suspected() {
            self.other_voters().into_iter().for_each(|voter| self.send_vote(voter));
        }
    }

    /// Evaluates a voter's notification as evidence about the leader.
    pub(crate) fn assess_leader(&mut self, from: NodeId, Notification { state, vote, round }: Notification) {
        let RoleState::Following(Following { elected, stage, epoch, health, has_heartbeats, .. }) = self.role else { return };
        if from == elected && state != State::Leading {
            // A new connection repeats the last notification, which may predate the election. Rounds restart with the process.
            let is_recent = match stage {
                Stage::Serving => vote.epoch >= epoch as i64,
                _ => round == self.vote_round && self.is_better(vote, self.vote),
            };
            if is_recent || round > self.vote_round {
                self.on_peer_seems_gone(from);
            }
        } else if from == elected && health != LeaderHealth::Trusted {
            if has_heartbeats {
                // The leader runs and reaches this server, so its heartbeats may be queued behind a large proposal.
                self.send(elected, Packet::HEARTBEAT_REPLY);
            }
            if health == LeaderHealth::Hung {
                self.set_leader_health(LeaderHealth::Silent);
            }
        }
        self.leave_if_voters_agree();
    }

    /// Shortens the timeout for `peer`, if this server follows it.
    pub(crate) fn on_peer_seems_gone(&mut self, peer: NodeId) {
        if let RoleState::Following(following) = &mut self.role {
            following.leader_seems_gone |= following.leader == peer;
        }
    }

    pub(crate) fn leave_if_voters_agree(&mut self) {
        let RoleState::Following(Following { leader, last_contact, health, .. }) = self.role else { return };
        if !health.is_suspected() {
            return;
        }
        let has_left = |reply: Notification| reply.state == State::Looking || reply.vote.leader != leader.0 as i64;
        let can_suspect = |id| !self.is_voter || self.polls.sends_polls(id);
        let agrees = |id| self.polls.latest(id).map(|reply| has_left(reply) || reply.is_suspicion() && can_suspect(id));
        let is_unopposed = self.polls.count >= LASTING_POLLS
            && self.lists.voters().all(|id| agrees(id) != Some(false))
            && self.lists.voters().filter_map(|id| self.polls.latest(id)).any(has_left);
        if is_unopposed || self.lists.is_quorum(|id| id == self.id() || agrees(id) == Some(true)) {
            if self.polls.latest(leader).is_none() {
                self.polls.mark_silent(leader);
            }
            self.stop_following(LeaveReason::Silence { lasted: self.now.since(last_contact) });
            // Start the round now, so that the vote that completed the quorum counts in it.
            self.check_election_timers();
        }
    }

    /// Whether the election need not wait for the vote of `id`. A proxy accepts connections for a leader that has exited, but then
    /// the election link has closed, too.
    pub(crate) fn is_absent(&self, id: NodeId) -> bool {
        let was_leader = self.vote.leader == id.0 as i64;
        self.refused.contains(&id) || was_leader && (self.polls.is_silent(id) || self.polls.has_closed(id))
    }
}
