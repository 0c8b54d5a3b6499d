//! Keeps sessions alive while a server that is cut off from the leader may still be serving them.
//!
//! A server with session leases stops responding to its clients unless a quorum confirms its leader
//! (see `confirm`). An *unleased* server (Java, an older release, or one with leases disabled)
//! responds until its leader has been silent for syncLimit. Java's voters wait equally long before
//! they elect, so the new leader restarts the session timeouts only after that server has stopped.
//! An earlier election must not restart them earlier, or a lock has two holders. So every server
//! keeps a list:
//!
//! ```text
//!   connected ── its link closes, or this server leaves the epoch ──▶ lost ── a new epoch begins ──▶ detached
//!       ▲                                                              │                                │
//!       └────────────────────── it synchronizes again ─────────────────┴────────────────────────────────┘
//! ```
//!
//! A lost or detached server leaves the list syncLimit after it was last connected. While any is
//! detached, [`keeps_sessions_alive`](consensus::Consensus::keeps_sessions_alive) makes the driver
//! touch all sessions. Writes do not wait.
//!
//! The lists travel in PINGs with reserved zxids. A leader *announces* its list after UPTODATE and
//! after each change. A learner replies to the first announcement with a *report* of its own list.
//! Other implementations echo the announcement (`Learner.ping`), and are listed. An observer master
//! asks its observers in the same way, and reports every change. Java's master reports nothing, so
//! it is listed with a placeholder for its observers, which only time removes.
//!
//! # Safety
//!
//! A quorum has the list before an unleased server gets a session: the announcement precedes the
//! proposal that creates the session, and a revalidation waits for a probe. A new leader expires
//! nothing until a quorum has replied, and the two quorums intersect. Their common member left the
//! old leader no earlier than that leader lost its quorum, and lists the server for syncLimit from
//! then. If that member runs Java or has restarted, it did not leave earlier than Java does. The
//! remaining cases:
//!
//! | Case | Rule |
//! |---|---|
//! | The old leader announces nothing | A voter that abandons it before syncLimit lists the placeholder |
//! | The new leader announces nothing | Its learners touch the sessions in their ping replies |
//! | No member of the quorum has served since its start | Absent voters are detached until syncLimit after the leader's start |
//! | A leader or master loses a running server before syncLimit | That server is detached at once, at a limited rate |
//!
//! As in Java, a leader that keeps its quorum does not wait for a learner that merely falls silent.

use crate::ensemble::Ensemble;
use crate::follow::Following;
use crate::lead::Leading;
use crate::learner::{Learner, Stage};
use crate::outputs::Outputs;
use crate::poll::Polls;
use crate::role::RoleState;
use crate::{Config, LeaveReason, Packet, follow};
use alloc::vec::Vec;
use consensus::{Instant, NodeId, Position, SmallMap, SmallSet};
use core::time::Duration;

/// The zxids of the pings. They follow those of `transfer`.
const ANNOUNCEMENT: Position = Position { epoch: 0x7d00_0000, index: 3 };
const REPORT: Position = Position { epoch: 0x7d00_0000, index: 4 };
/// The report of a server that has just started, and so knows nothing about earlier epochs.
const FIRST_REPORT: Position = Position { epoch: 0x7d00_0000, index: 5 };

/// The placeholder for servers whose ids are unknown.
const UNKNOWN_SERVERS: NodeId = NodeId(1 << 63);
/// The encoding of a connected server. Otherwise the value is the remaining time in milliseconds,
/// negated for a lost server.
const CONNECTED: i32 = i32::MIN;
/// Maximum number of servers in a peer's list.
const SERVERS_MAX: usize = 4096;

/// This server's knowledge of unleased servers.
#[derive(Clone, Default, Debug)]
pub(crate) struct UnleasedServers {
    /// `None` if the driver has no sessions.
    settings: Option<SessionSettings>,
    list: UnleasedList,
    /// The last epoch in which this process has served.
    served_epoch: Option<u64>,
    /// Whether the list covers earlier epochs.
    is_informed: bool,
    /// On a leader, whether a quorum has replied. On a learner, whether its leader has announced a
    /// list.
    has_exchanged: bool,
    /// Whether the list must be recomputed and sent.
    has_changed: bool,
    /// Earliest time at which the loss of a learner may keep sessions alive again.
    next_detach_at: Instant,
}

#[derive(Clone, Copy, Debug)]
struct SessionSettings {
    has_leases: bool,
    timeout_max: Duration,
    started_at: Instant,
}

/// Unleased servers, with the time until which they may be serving.
#[derive(Clone, Default, Debug)]
struct UnleasedList {
    connected: SmallSet<NodeId>,
    lost: SmallMap<NodeId, Instant>,
    detached: SmallMap<NodeId, Instant>,
}

/// A learner's reply to the announcement.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) enum LeaseReport {
    #[default]
    Awaited,
    Echoed,
    /// The unleased servers among the learner and its observers.
    Received(Vec<NodeId>),
}

impl UnleasedServers {
    pub(crate) fn enable(&mut self, now: Instant, has_leases: bool, timeout_max: Duration) {
        self.settings = Some(SessionSettings { has_leases, timeout_max, started_at: now });
    }

    /// Called after UPTODATE was sent.
    pub(crate) fn on_learner_serving(&mut self) {
        self.has_changed = true;
    }

    pub(crate) fn has_detached_servers(&self, role: &RoleState, applied: Position) -> bool {
        let is_responsible = matches!(role, RoleState::Leading(_)) || !self.has_exchanged;
        !self.list.detached.is_empty() && is_responsible && role.is_serving(applied)
    }

    /// Whether this leader has yet to receive the lists of a quorum.
    pub(crate) fn awaits_lease_reports(&self, role: &RoleState) -> bool {
        self.settings.is_some() && !self.has_exchanged && role.established().is_some()
    }

    /// Whether a session that `id` revalidates may be served without a lease.
    pub(crate) fn serves_without_lease(
        &self,
        ensemble: &Ensemble,
        learners: &SmallMap<NodeId, Learner>,
        id: NodeId,
    ) -> bool {
        learners.get(&id).is_some_and(|learner| !self.unleased_at(ensemble, id, learner).is_empty())
    }

    /// Called when this server has established `epoch`, or has received its UPTODATE.
    pub(crate) fn begin_epoch(&mut self, leader: NodeId, epoch: u64) {
        let UnleasedServers { list, served_epoch, is_informed, has_exchanged, has_changed, .. } =
            self;
        *is_informed = served_epoch.is_some();
        *has_exchanged = false;
        *has_changed = true;
        if served_epoch.replace(epoch) != Some(epoch) {
            for (id, until) in core::mem::take(&mut list.lost) {
                extend(&mut list.detached, id, until);
            }
        }
        list.forget([leader]);
    }

    /// Called before this server stops leading, or leaves its leader for `reason`.
    pub(crate) fn end_epoch(
        &mut self,
        role: &RoleState,
        ensemble: &Ensemble,
        now: Instant,
        reason: Option<LeaveReason>,
    ) {
        let attached = self.attached_unleased(ensemble, role.learners());
        let timeout = ensemble.config.sync_timeout();
        let UnleasedServers { settings: Some(_), list, has_exchanged, .. } = self else { return };
        for id in core::mem::take(&mut list.connected).into_iter().chain(attached) {
            extend(&mut list.lost, id, now + timeout);
        }

        // Java leaves a silent leader only after syncLimit (the socket timeout in
        // `Learner.syncWithLeader`).
        if let (RoleState::Following(following), Some(LeaveReason::Silence { .. })) = (role, reason)
            && following.stage == follow::Stage::Serving
            && ensemble.is_participant()
            && !*has_exchanged
        {
            extend(&mut list.lost, UNKNOWN_SERVERS, following.last_contact + timeout);
        }
    }

    /// Called after UPTODATE was sent to a hosted observer.
    pub(crate) fn request_lease_report(&mut self, out: &mut Outputs, id: NodeId) {
        self.on_learner_serving();
        if self.settings.is_some() {
            out.send(id, Packet::Ping { last: ANNOUNCEMENT, touched: Vec::new() });
        }
    }

    /// Called before a learner is removed. `is_dropped` if this server closes the link.
    pub(crate) fn on_learner_lost(
        &mut self,
        ensemble: &Ensemble,
        now: Instant,
        learners: &SmallMap<NodeId, Learner>,
        id: NodeId,
        is_dropped: bool,
    ) {
        let (Some(learner), Some(settings)) = (learners.get(&id), self.settings) else { return };
        let servers = self.unleased_at(ensemble, id, learner);
        let silence = now.since(learner.last_contact);
        if servers.is_empty() {
            return;
        }

        let until = now + ensemble.config.sync_timeout();
        // Java would still be connected, and would receive the learner's touches
        // (`LearnerHandler.synced`). A learner that replied until its link closed has closed that
        // link itself.
        let is_early = silence < ensemble.config.sync_timeout()
            && (is_dropped || silence >= ensemble.config.tick);
        // Each observer master has its own limit, and an observer may try them in turn.
        let limits =
            if ensemble.observer_config.masters { ensemble.voter_count() as u32 } else { 1 };

        let UnleasedServers { list, has_changed, next_detach_at, .. } = self;
        let detaches = is_early && *next_detach_at <= now;
        if detaches {
            // Every abandoned session can expire in between, however often a learner is lost.
            *next_detach_at = now
                + (ensemble.config.sync_timeout()
                    + settings.timeout_max
                    + ensemble.config.tick * 2)
                    * limits;
        }

        for server in servers {
            extend(if detaches { &mut list.detached } else { &mut list.lost }, server, until);
        }
        *has_changed = true;
    }

    /// Handles a PING from the leader or observer master. Returns whether it was an announcement.
    pub(crate) fn on_announcement(
        &mut self,
        following: &Following,
        ensemble: &Ensemble,
        out: &mut Outputs,
        now: Instant,
        zxid: Position,
        payload: &[(i64, i32)],
    ) -> bool {
        if zxid != ANNOUNCEMENT || self.settings.is_none() {
            return false;
        }

        if !core::mem::replace(&mut self.has_exchanged, true) {
            self.send_report(following, ensemble, out, now);
        }

        let list = &mut self.list;
        let connected = list.merge(payload, now, ensemble.config.sync_timeout());
        list.forget(connected.iter().copied());
        list.connected = connected.into_iter().collect();
        true
    }

    /// Handles a PING from a learner or from a hosted observer. Returns whether it was a report,
    /// whose payload names no sessions.
    pub(crate) fn on_lease_report(
        &mut self,
        config: &Config,
        now: Instant,
        learner: Option<&mut Learner>,
        zxid: Position,
        payload: &[(i64, i32)],
    ) -> bool {
        if zxid.epoch != ANNOUNCEMENT.epoch || self.settings.is_none() {
            return false;
        }
        let Some(learner) = learner.filter(|learner| learner.stage == Stage::Serving) else {
            return false;
        };

        if zxid == ANNOUNCEMENT {
            self.has_changed |= core::mem::replace(&mut learner.lease_report, LeaseReport::Echoed)
                != LeaseReport::Echoed;
        }
        if zxid != REPORT && zxid != FIRST_REPORT {
            return false;
        }

        learner.lease_report =
            LeaseReport::Received(self.list.merge(payload, now, config.sync_timeout()));
        // Only a leader has learners that are participants.
        self.is_informed |= zxid == REPORT && learner.is_participant;
        self.has_changed = true;
        true
    }

    /// Called at the end of each step, before probes are sent.
    pub(crate) fn update(
        &mut self,
        role: &RoleState,
        ensemble: &Ensemble,
        polls: &Polls,
        out: &mut Outputs,
        now: Instant,
    ) {
        let Some(settings) = self.settings else { return };
        self.list.lost.retain(|_, until| *until > now);
        self.list.detached.retain(|_, until| *until > now);

        if let RoleState::Leading(leading) = role
            && self.awaits_lease_reports(role)
        {
            self.count_lease_reports(leading, ensemble, polls, now, settings.started_at);
        }

        if !core::mem::take(&mut self.has_changed) {
            return;
        }
        let attached = self.attached_unleased(ensemble, role.learners());
        let serving = role
            .learners()
            .filter(|(_, learner)| learner.stage == Stage::Serving)
            .map(|(&id, _)| id);
        self.list.forget(serving.chain(attached.iter().copied()).chain([ensemble.config.id]));

        match role {
            RoleState::Leading(leading) if leading.is_established() => {
                let touched = self.list.encode(&attached, now);
                for (&to, learner) in &leading.learners {
                    if learner.stage == Stage::Serving
                        && learner.lease_report != LeaseReport::Echoed
                    {
                        out.send(to, Packet::Ping { last: ANNOUNCEMENT, touched: touched.clone() });
                    }
                }
            }
            RoleState::Following(following)
                if following.stage == follow::Stage::Serving && self.has_exchanged =>
            {
                self.send_report(following, ensemble, out, now);
            }
            _ => {}
        }
    }

    fn count_lease_reports(
        &mut self,
        leading: &Leading,
        ensemble: &Ensemble,
        polls: &Polls,
        now: Instant,
        started_at: Instant,
    ) {
        let me = ensemble.id();
        let has_replied = |id| {
            leading
                .learners
                .get(&id)
                .is_some_and(|learner| learner.lease_report != LeaseReport::Awaited)
        };
        if !ensemble.lists.is_quorum(|id| id == me || has_replied(id)) {
            return;
        }
        self.has_exchanged = true;

        let has_earlier_epoch = leading.summary.0 > 0;
        if has_earlier_epoch && !self.is_informed {
            // An absent voter may be the old leader. If its process has exited, the links of its
            // learners have closed.
            for id in ensemble.lists.voters().filter(|id| {
                *id != me && !leading.learners.contains_key(id) && !polls.has_refused(*id)
            }) {
                extend(&mut self.list.detached, id, started_at + ensemble.config.sync_timeout());
            }
            self.list.detached.retain(|_, until| *until > now);
            self.has_changed = true;
        }
    }

    fn send_report(
        &mut self,
        following: &Following,
        ensemble: &Ensemble,
        out: &mut Outputs,
        now: Instant,
    ) {
        let touched = self
            .list
            .encode(&self.attached_unleased(ensemble, following.hosted.observers.iter()), now);
        out.send(
            following.leader,
            Packet::Ping { last: if self.is_informed { REPORT } else { FIRST_REPORT }, touched },
        );
    }

    /// The unleased servers among this one and those that it serves.
    fn attached_unleased<'a>(
        &self,
        ensemble: &Ensemble,
        learners: impl Iterator<Item = (&'a NodeId, &'a Learner)>,
    ) -> SmallSet<NodeId> {
        let me =
            self.settings.filter(|settings| !settings.has_leases && self.served_epoch.is_some());
        learners
            .flat_map(|(&id, learner)| self.unleased_at(ensemble, id, learner))
            .chain(me.map(|_| ensemble.id()))
            .collect()
    }

    /// The unleased servers among a learner and its observers.
    fn unleased_at(&self, ensemble: &Ensemble, id: NodeId, learner: &Learner) -> Vec<NodeId> {
        match &learner.lease_report {
            _ if learner.stage != Stage::Serving || self.settings.is_none() => Vec::new(),
            LeaseReport::Received(servers) => servers.clone(),
            _ if learner.is_participant && ensemble.observer_config.masters => {
                Vec::from([id, UNKNOWN_SERVERS])
            }
            _ => Vec::from([id]),
        }
    }
}

impl UnleasedList {
    fn encode(&self, connected: &SmallSet<NodeId>, now: Instant) -> Vec<(i64, i32)> {
        let remaining_ms =
            |until: &Instant| i32::try_from(until.since(now).as_millis() + 1).unwrap_or(i32::MAX);
        let connected = connected.iter().map(|id| (id.0 as i64, CONNECTED));
        let lost = self.lost.iter().map(|(id, until)| (id.0 as i64, -remaining_ms(until)));
        connected
            .chain(lost)
            .chain(self.detached.iter().map(|(id, until)| (id.0 as i64, remaining_ms(until))))
            .collect()
    }

    /// Adds a peer's lost and detached servers, and returns its connected ones.
    fn merge(
        &mut self,
        payload: &[(i64, i32)],
        now: Instant,
        remaining_max: Duration,
    ) -> Vec<NodeId> {
        let mut connected = Vec::new();
        for &(id, value) in payload.iter().take(SERVERS_MAX) {
            let id = NodeId(id as u64);
            let remaining = Duration::from_millis(value.unsigned_abs().into()).min(remaining_max);
            match value {
                CONNECTED => connected.push(id),
                _ if value < 0 => extend(&mut self.lost, id, now + remaining),
                _ => extend(&mut self.detached, id, now + remaining),
            }
        }
        connected
    }

    /// Removes servers that have joined the current epoch. They have disconnected their earlier
    /// clients (`Learner.shutdown`).
    fn forget(&mut self, servers: impl IntoIterator<Item = NodeId>) {
        for id in servers.into_iter().filter(|&id| id != UNKNOWN_SERVERS) {
            self.lost.remove(&id);
            self.detached.remove(&id);
        }
    }
}

/// Lists `id` until at least `until`. Servers beyond the limit share the placeholder.
fn extend(servers: &mut SmallMap<NodeId, Instant>, id: NodeId, until: Instant) {
    let id = if servers.len() < SERVERS_MAX / 4 || servers.contains_key(&id) {
        id
    } else {
        UNKNOWN_SERVERS
    };
    let listed = servers.get_or_insert_with(id, || until);
    *listed = until.max(*listed);
}
