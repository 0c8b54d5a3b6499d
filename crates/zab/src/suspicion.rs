//! The learner's side of failure detection: Zab's equivalent of Pre-Vote (Raft thesis §9.6).
//!
//! ```text
//!   Trusted ── 1 s of silence ──▶ Silent ── no reply to polls for 1 s ──▶ Hung ──────┐
//!      │                                                                             ├── a quorum agrees ──▶ LOOKING
//!      └───────────── the failure detector's probes fail ───────────▶ Unreachable ───┘
//! ```
//!
//! Any packet from the leader restores `Trusted`. After UPTODATE, only a leader that sends
//! heartbeats is monitored, so a Java leader keeps syncLimit. Before, a leader may wait for a slow
//! disk or a large snapshot, but it still replies to polls.
//!
//! A learner that suspects its leader keeps following and serving, and polls the voters. Its
//! notifications carry a reserved zxid, which other implementations ignore in a FOLLOWING
//! notification (`Vote.equals`). A voter *agrees* if it suspects the same leader or does not follow
//! it. Only notifications that arrive during the suspicion count, and only while their sender
//! replies to polls. Another implementation can inherit the reserved zxid when it joins a leader,
//! and then reports it for the whole epoch. So a voter counts a suspicion only from a peer that has
//! polled it, as a suspecting peer does at once. Observers receive no polls.
//!
//! A learner leaves without a quorum's agreement in three cases:
//!
//! - The suspicion has lasted, a voter has left the leader, and no reachable voter trusts the
//!   leader. In a partial partition, that voter may need this server's vote.
//! - The learner is still connecting, and the leader does not reply to polls, or seems unreachable
//!   (`election::reachability`).
//! - The leader's election port shows that it no longer leads. That evidence may be stale or come
//!   from a clone, so the leader must also be silent for a tick.
//!
//! Leaving is safe at any time: it has the same effect as a lost connection, and no leader holds a
//! lease.

use crate::election::ElectionState;
use crate::ensemble::Ensemble;
use crate::follow::{Following, Stage};
use crate::outputs::Outputs;
use crate::poll::Polls;
use crate::{Config, LeaveReason, Notification, Packet, State, Vote};
use consensus::{Instant, MonitoredLeader, NodeId};

/// The zxid in the notifications of a learner that suspects its leader. -1 stands for an untrusted
/// database.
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
    /// Whether the sender still follows the leader in this notification, but suspects that it has
    /// failed.
    pub fn is_suspicion(&self) -> bool {
        self.state == State::Following && self.vote.zxid == SUSPICION_ZXID
    }
}

/// A learner, with the parts that failure detection changes. A handler that returns an error leaves
/// the leader.
pub(crate) struct Monitor<'a> {
    pub(crate) following: &'a mut Following,
    pub(crate) polls: &'a mut Polls,
    pub(crate) election_state: &'a ElectionState,
    pub(crate) ensemble: &'a Ensemble,
    pub(crate) out: &'a mut Outputs,
    pub(crate) now: Instant,
}

impl Monitor<'_> {
    pub(crate) fn on_leader_silent(&mut self) -> Result<(), LeaveReason> {
        let Following { leader, stage, health, .. } = *self.following;
        if self.polls.has_backpressure && stage == Stage::Serving {
            // The heartbeats are waiting unread. A leader accepts any number of replies.
            self.out.send(leader, Packet::HEARTBEAT_REPLY);
        }

        let is_connecting = matches!(stage, Stage::Connecting { .. });
        let unanswered_max = if is_connecting {
            HUNG_POLLS
        } else {
            self.ensemble.config.scale_for_sync_limit(HUNG_POLLS)
        };
        match health {
            LeaderHealth::Trusted => {
                self.set_leader_health(LeaderHealth::Silent);
                self.polls.poll(self.ensemble, self.out, self.now, &[leader]);
            }
            LeaderHealth::Silent
                if is_connecting
                    && self.ensemble.is_voter()
                    && self.election_state.reachability.gives_up_connecting(self.polls) =>
            {
                return Err(self.following.stop_connecting(self.out));
            }
            LeaderHealth::Silent if self.polls.unanswered(leader) < unanswered_max => {
                self.polls.poll(self.ensemble, self.out, self.now, &[leader])
            }
            LeaderHealth::Silent if is_connecting => {
                return Err(self.following.stop_connecting(self.out));
            }
            LeaderHealth::Silent => self.set_leader_health(LeaderHealth::Hung),
            LeaderHealth::Hung | LeaderHealth::Unreachable => {
                self.polls.poll_voters(self.ensemble, self.out, self.now);
                self.leave_if_voters_agree()?;
            }
        }
        Ok(())
    }

    /// Handles a packet from the leader, or a new connection to it.
    pub(crate) fn on_leader_contact(&mut self) {
        self.following.last_contact = self.now;
        self.following.leader_seems_gone = false;
        if self.following.health != LeaderHealth::Trusted {
            self.set_leader_health(LeaderHealth::Trusted);
        }
    }

    /// Announces the start or the end of a suspicion to the voters.
    pub(crate) fn set_leader_health(&mut self, health: LeaderHealth) {
        let was_suspected = core::mem::replace(&mut self.following.health, health).is_suspected();
        if was_suspected && health.is_suspected() {
            return;
        }

        self.polls.reset(self.now);
        if self.ensemble.is_voter() && was_suspected != health.is_suspected() {
            let notification = self.following.notification(self.ensemble, self.election_state);
            self.ensemble
                .other_voters()
                .into_iter()
                .for_each(|voter| self.out.notify(voter, notification));
        }
    }

    /// Evaluates a voter's notification as evidence about the leader.
    pub(crate) fn assess_leader(
        &mut self,
        from: NodeId,
        Notification { state, vote, round }: Notification,
    ) -> Result<(), LeaveReason> {
        let Following { elected, stage, epoch, health, has_heartbeats, .. } = *self.following;

        if from == elected && state != State::Leading {
            // A new connection repeats the last notification, which may predate the election.
            // Rounds restart with the process.
            let is_recent = match stage {
                Stage::Serving => vote.epoch >= epoch as i64,
                _ => {
                    round == self.election_state.vote_round
                        && self.ensemble.is_better(vote, self.election_state.vote)
                }
            };
            if is_recent || round > self.election_state.vote_round {
                self.following.on_peer_seems_gone(from);
            }
        } else if from == elected && health != LeaderHealth::Trusted {
            if has_heartbeats {
                // The leader runs and reaches this server, so its heartbeats may be queued behind a
                // large proposal.
                self.out.send(elected, Packet::HEARTBEAT_REPLY);
            }
            if health == LeaderHealth::Hung {
                self.set_leader_health(LeaderHealth::Silent);
            }
        }

        self.leave_if_voters_agree()
    }

    pub(crate) fn leave_if_voters_agree(&mut self) -> Result<(), LeaveReason> {
        let Following { leader, last_contact, health, .. } = *self.following;
        if !health.is_suspected() {
            return Ok(());
        }

        let has_left = |reply: Notification| {
            reply.state == State::Looking || reply.vote.leader != leader.0 as i64
        };
        let can_suspect = |id| !self.ensemble.is_voter() || self.polls.sends_polls(id);
        let agrees = |id| {
            self.polls
                .latest(id)
                .map(|reply| has_left(reply) || reply.is_suspicion() && can_suspect(id))
        };
        let is_unopposed = self.polls.count >= LASTING_POLLS
            && self.ensemble.lists.voters().all(|id| agrees(id) != Some(false))
            && self.ensemble.lists.voters().filter_map(|id| self.polls.latest(id)).any(has_left);

        if is_unopposed
            || self
                .ensemble
                .lists
                .is_quorum(|id| id == self.ensemble.id() || agrees(id) == Some(true))
        {
            // The next election does not wait for the vote of a silent leader; see
            // `Election::is_absent`.
            if self.polls.latest(leader).is_none() {
                self.polls.mark_silent(leader);
            }
            return Err(LeaveReason::Silence { lasted: self.now.since(last_contact) });
        }
        Ok(())
    }
}

impl Following {
    pub(crate) fn leader_with_heartbeats(&self, config: &Config) -> Option<MonitoredLeader> {
        let Following { leader, last_contact, has_heartbeats, .. } = *self;
        has_heartbeats.then(|| MonitoredLeader {
            id: leader,
            last_contact,
            interval: config.heartbeat_interval(),
        })
    }

    /// The result of the last election, as a learner reports it.
    pub(crate) fn notification(
        &self,
        ensemble: &Ensemble,
        election_state: &ElectionState,
    ) -> Notification {
        let state = if ensemble.is_participant() { State::Following } else { State::Observing };
        let zxid =
            if self.health.is_suspected() { SUSPICION_ZXID } else { election_state.vote.zxid };
        Notification {
            state,
            vote: Vote { zxid, ..election_state.vote },
            round: election_state.vote_round,
        }
    }

    pub(crate) fn leader_poll_deadline(
        &self,
        config: &Config,
        polls: &Polls,
        has_detector: bool,
    ) -> Instant {
        let intervals = match self.stage {
            Stage::Connecting { .. } => 1,
            // The leader waits for this server.
            Stage::Installing | Stage::Persisting { .. } => return Instant::NEVER,
            Stage::Serving if !self.has_heartbeats => return Instant::NEVER,
            _ if !has_detector || self.leader != self.elected => return Instant::NEVER,
            _ => config.scale_for_sync_limit(SILENT_INTERVALS),
        };

        match self.health {
            LeaderHealth::Trusted => {
                self.last_contact.max(self.since) + config.poll_interval() * intervals
            }
            _ => polls.next_at,
        }
    }

    /// Shortens the timeout for `peer`, if this server follows it.
    pub(crate) fn on_peer_seems_gone(&mut self, peer: NodeId) {
        self.leader_seems_gone |= self.leader == peer;
    }
}
