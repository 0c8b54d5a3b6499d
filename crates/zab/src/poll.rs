//! Polls peers over the election port, to learn which of them are reachable and which leader they
//! follow.
//!
//! A *poll* is a LOOKING notification of round 0. Every server, including Java, replies with its
//! current vote and otherwise ignores it, because elections start at round 1
//! (`FastLeaderElection.WorkerReceiver`). Three kinds of server poll:
//!
//! - A LOOKING server. Peers do not announce an existing leader, and the resends of a vote back off
//!   to a minute.
//! - A learner whose leader is silent; see `suspicion`.
//! - A leader that is slow to establish its epoch; see `heartbeat`.
//!
//! A LOOKING Java server resends its vote, redials its peers and ends its finalize wait only after
//! a period without notifications (`FastLeaderElection.lookForLeader`). Regular polls would starve
//! it. So a peer that stays LOOKING is exempt from polls unless it sends polls itself, until the
//! next round.
//!
//! Silence is measured in unanswered polls, not in time, so a server that was paused draws no
//! conclusion from its clock.

use crate::ensemble::Ensemble;
use crate::outputs::Outputs;
use crate::role::RoleState;
use crate::{Config, Notification, State, Vote};
use consensus::{Instant, NodeId, SmallMap, SmallSet};

/// Number of unanswered polls that make a peer silent. The last one may have just been sent.
const SILENT_POLLS: u32 = 3;
/// Number of polls after which the interval grows by `SLOW_POLL_FACTOR`.
const FAST_POLLS: u32 = 20;
const SLOW_POLL_FACTOR: u32 = 3;

/// The current series of polls and its results.
#[derive(Clone, Debug, Default)]
pub(crate) struct Polls {
    /// Earliest time of the next poll.
    pub(crate) next_at: Instant,
    /// Number of polls in this series.
    pub(crate) count: u32,
    peers: SmallMap<NodeId, PolledPeer>,
    /// Voters whose election port refused the connection.
    refused: SmallSet<NodeId>,
    /// Whether the driver has stopped reading from peers, so that their silence means nothing.
    pub(crate) has_backpressure: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct PolledPeer {
    /// The peer's newest notification in this series.
    latest: Option<Notification>,
    unanswered: u32,
    is_exempt: bool,
    /// Whether the peer has sent a poll over the current link.
    sends_polls: bool,
    /// Whether the process on the current link is a Java server, if the driver has said so.
    is_java: Option<bool>,
    /// Whether the link has closed since the peer's last notification.
    has_closed: bool,
}

impl Notification {
    /// The vote is worse than any other, so it does not interrupt Java's finalize wait.
    pub(crate) fn poll(sender: NodeId) -> Notification {
        Notification {
            state: State::Looking,
            vote: Vote { epoch: -1, zxid: -1, leader: sender.0 as i64 },
            round: 0,
        }
    }

    /// Whether this notification is not a vote, and only requests the receiver's.
    pub fn is_poll(&self) -> bool {
        *self == Notification::poll(NodeId(self.vote.leader as u64))
    }
}

impl Polls {
    /// Starts a new series, in which silent peers stay silent.
    pub(crate) fn restart(&mut self, first_at: Instant) {
        self.next_at = first_at;
        self.count = 0;
        self.peers.values_mut().for_each(|peer| (peer.latest, peer.is_exempt) = (None, false));
    }

    /// Starts a new series without any results.
    pub(crate) fn reset(&mut self, first_at: Instant) {
        self.restart(first_at);
        self.peers.values_mut().for_each(|peer| peer.unanswered = 0);
    }

    /// Polls all peers again. One that was exempt may have become unreachable since.
    pub(crate) fn end_exemptions(&mut self) {
        self.peers.values_mut().for_each(|peer| peer.is_exempt = false);
    }

    pub(crate) fn on_notification(&mut self, from: NodeId, notification: Notification) {
        let peer = self.peers.get_or_default(from);
        if notification.is_poll() {
            peer.sends_polls = true;
            peer.is_exempt = false;
        } else {
            let previous = peer.latest.replace(notification);
            let stays_looking = notification.state == State::Looking
                && previous.is_some_and(|it| it.state == State::Looking);
            // The peer must have received a poll, or two servers that both poll could exempt each
            // other.
            peer.is_exempt =
                stays_looking && !peer.sends_polls && (peer.is_exempt || peer.unanswered > 0);
        }
        peer.unanswered = 0;
        peer.has_closed = false;
    }

    /// Handles a new or closed election link. The peer may be another process now.
    pub(crate) fn on_link_changed(&mut self, id: NodeId, has_closed: bool) {
        if let Some(peer) = self.peers.get_mut(&id) {
            *peer = PolledPeer {
                unanswered: peer.unanswered,
                has_closed: peer.has_closed || has_closed,
                ..Default::default()
            };
        }
    }

    pub(crate) fn set_refused(&mut self, id: NodeId, has_refused: bool) {
        if has_refused {
            self.refused.insert(id);
        } else {
            self.refused.remove(&id);
        }
    }

    pub(crate) fn clear_refusals(&mut self) {
        self.refused.clear();
    }

    pub(crate) fn has_refused(&self, id: NodeId) -> bool {
        self.refused.contains(&id)
    }

    pub(crate) fn expect_reply(&mut self, id: NodeId) {
        let peer = self.peers.get_or_default(id);
        peer.unanswered = peer.unanswered.saturating_add(1);
    }

    pub(crate) fn mark_silent(&mut self, id: NodeId) {
        self.peers.get_or_default(id).unanswered = SILENT_POLLS;
    }

    pub(crate) fn unanswered(&self, id: NodeId) -> u32 {
        self.peers.get(&id).map_or(0, |peer| peer.unanswered)
    }

    pub(crate) fn is_silent(&self, id: NodeId) -> bool {
        self.unanswered(id) >= SILENT_POLLS
    }

    pub(crate) fn sends_polls(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.sends_polls)
    }

    pub(crate) fn set_java(&mut self, id: NodeId, is_java: bool) {
        self.peers.get_or_default(id).is_java = Some(is_java);
    }

    pub(crate) fn is_connected_java(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.is_java == Some(true))
    }

    pub(crate) fn may_be_java(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_none_or(|peer| peer.is_java != Some(false))
    }

    pub(crate) fn has_closed(&self, id: NodeId) -> bool {
        self.peers.get(&id).is_some_and(|peer| peer.has_closed)
    }

    /// The peer's newest notification in this series, unless the peer has been silent since.
    pub(crate) fn latest(&self, id: NodeId) -> Option<Notification> {
        let latest = self.peers.get(&id)?.latest?;
        if self.is_silent(id) { None } else { Some(latest) }
    }

    pub(crate) fn deadline(
        &self,
        role: &RoleState,
        config: &Config,
        has_detector: bool,
    ) -> Instant {
        match role {
            RoleState::Looking(looking) if looking.has_voted() => self.next_at,
            RoleState::Leading(leading) if has_detector && !leading.is_established() => {
                self.next_at
            }
            RoleState::Following(following) => {
                following.leader_poll_deadline(config, self, has_detector)
            }
            _ => Instant::NEVER,
        }
    }

    pub(crate) fn poll_voters(&mut self, ensemble: &Ensemble, out: &mut Outputs, now: Instant) {
        self.poll(ensemble, out, now, &ensemble.other_voters());
    }

    /// Polls `peers` and schedules the next poll.
    pub(crate) fn poll(
        &mut self,
        ensemble: &Ensemble,
        out: &mut Outputs,
        now: Instant,
        peers: &[NodeId],
    ) {
        let factor = if self.count < FAST_POLLS { 1 } else { SLOW_POLL_FACTOR };
        self.next_at = now + ensemble.config.poll_interval() * factor;
        if self.has_backpressure {
            return;
        }

        self.count = self.count.saturating_add(1);
        for &to in peers {
            // Java replies to a non-voter without involving its election.
            if !ensemble.is_voter() || !self.peers.get(&to).is_some_and(|peer| peer.is_exempt) {
                self.expect_reply(to);
                out.notify(to, Notification::poll(ensemble.id()));
            }
        }
    }
}
