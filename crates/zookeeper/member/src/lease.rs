//! Ensures that a client stops trusting its session before the session can expire, so that a lock never has two holders.
//!
//! With a session timeout of T, a client sends something every T/3, and considers itself connected until 2T/3 after the last
//! bytes that it received (`ClientCnxn.SendThread`). Any output therefore acts as a lease. But a server in a minority keeps
//! serving for up to syncLimit, while the majority may replace the leader within a fraction of a second.
//!
//! So a server regularly *confirms* its sessions: it reports their touches, and then submits one sync for all of them. Let C be
//! the time at which the last successful confirmation began, on this server's clock.
//!
//! | From | The server |
//! |---|---|
//! | C + 0.1 T | begins the next confirmation |
//! | C + 0.3 T | withholds all output to the session: replies, watch events and relayed reads |
//! | C + 0.6 T | closes the connection |
//!
//! **A later leader** was not established at C, because a sync is linearizable (`zab::read`). It restarts all timeouts, so it
//! expires the session after C + T. The client gives up by C + 0.3 T + 2T/3, even if the close never reaches it. The remaining
//! T/30 is the margin for delivery and clock drift.
//!
//! **The same leader** has received a touch from C − T/3 or later, so it expires the session after C + 2T/3. The connection is
//! closed before that. This half assumes that the server and the client can still reach each other.
//!
//! A Java leader responds to a sync without consulting a quorum. Under it, the first argument covers a server that is
//! partitioned from the leader, but not one that is partitioned together with it.
//!
//! Local and read-only sessions own no ephemeral nodes, and need no lease.

use crate::connection::Connection;
use crate::{ConnectionEventKind, ConnectionId, Connections, Outcome, ServerView};
use alloc::vec::Vec;
use consensus::Instant;
use core::time::Duration;
use replica::RequestToken;
use znodes::{Query, QueryOp};

/// The lease of a connection with a global session.
#[derive(Clone, Copy)]
pub(crate) struct SessionLease {
    timeout: Duration,
    /// When the connection got its session.
    since: Instant,
}

/// The progress of this server's confirmations.
pub(crate) struct Confirmations {
    /// When the last successful one began.
    last: Option<Instant>,
    /// The sync in flight, and when it was submitted.
    pending: Option<(RequestToken, Instant)>,
    /// When to check the leases next.
    check_at: Instant,
}

impl Confirmations {
    pub(crate) const NONE: Confirmations = Confirmations { last: None, pending: None, check_at: Instant::NEVER };

    fn renew_at(&self, lease: SessionLease) -> Instant {
        self.last.map_or(lease.since, |last| last + lease.timeout / 10)
    }

    fn withhold_at(&self, lease: SessionLease) -> Instant {
        self.last.map_or(Instant::ZERO, |last| last + lease.timeout * 3 / 10)
    }

    fn close_at(&self, lease: SessionLease) -> Instant {
        self.last.unwrap_or(Instant::ZERO).max(lease.since) + lease.timeout * 6 / 10
    }
}

impl SessionLease {
    /// The time without input after which a client tries another server.
    pub(crate) fn read_timeout(self) -> Duration {
        self.timeout * 2 / 3
    }
}

impl Connections {
    /// When to call [`Connections::on_timeout`]. It moves earlier only in an iteration, or together with a request for one.
    pub fn deadline(&self) -> Instant {
        self.confirmations.check_at.min(self.hold.until.unwrap_or(Instant::NEVER))
    }

    /// Confirms the sessions, and closes the connections that have waited too long. Call this between iterations, after
    /// [counting the relayed reads](Connections::count_relayed).
    pub fn on_timeout(&mut self, view: &ServerView<'_>) {
        self.check_hold(view);
        let (mut renew_at, mut check_at) = (if self.is_holding() { view.now } else { Instant::NEVER }, Instant::NEVER);
        for id in self.ids() {
            let Some(lease) = self.get(id).and_then(|connection| connection.lease) else { continue };
            let close_at = self.confirmations.close_at(lease);
            if close_at <= view.now {
                self.log_event(id, ConnectionEventKind::Unconfirmed);
                self.on_connection_lost(id);
            } else {
                (renew_at, check_at) = (renew_at.min(self.confirmations.renew_at(lease)), check_at.min(close_at));
            }
        }
        if view.serving && self.confirmations.pending.is_none() {
            if renew_at <= view.now {
                self.begin_confirmation(view);
            } else {
                check_at = check_at.min(renew_at);
            }
        }
        self.confirmations.check_at = check_at;
        self.finish_iteration(view);
    }

    /// Called when a connection requests a global session.
    pub(crate) fn begin_lease(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        let is_enabled = self.settings.session_leases;
        #[cfg(feature = "mutants")]
        let is_enabled = is_enabled && self.mutant != Some(crate::Mutant::RepliesWithoutLease);
        let Some(connection) = self.get_mut(id).filter(|_| is_enabled) else { return };
        // A new leader uses the timeout with which the session was created.
        let timeout = connection.timeout.min(view.tree.session_timeout(connection.session).unwrap_or(i32::MAX));
        let lease = SessionLease { timeout: Duration::from_millis(timeout.max(1) as u64), since: view.now };
        connection.lease = Some(lease);
        let confirmations = &mut self.confirmations;
        let due = if confirmations.pending.is_some() { confirmations.close_at(lease) } else { confirmations.renew_at(lease) };
        confirmations.check_at = confirmations.check_at.min(due);
    }

    /// The time from which the client must receive nothing, unless another confirmation succeeds.
    pub(crate) fn lease_end(&self, connection: &Connection) -> Instant {
        connection.lease.map_or(Instant::NEVER, |lease| self.confirmations.withhold_at(lease))
    }

    fn begin_confirmation(&mut self, view: &ServerView<'_>) {
        let (touches, token) = (self.report_touches(view.is_leader(), view.now), self.token());
        self.requests.notes.extend(touches);
        self.requests.queries.push((token, Query { session: 0, ids: Vec::new(), op: QueryOp::Sync { path: None } }));
        self.confirmations.pending = Some((token, view.now));
    }

    /// Ignores the confirmation in flight, and schedules a check.
    pub(crate) fn cancel_confirmation(&mut self, now: Instant) {
        (self.confirmations.pending, self.confirmations.check_at) = (None, now);
    }

    /// Handles the outcome of `token` if it is the confirmation in flight. Returns whether it is.
    pub(crate) fn complete_confirmation(&mut self, now: Instant, token: RequestToken, outcome: &Outcome) -> bool {
        let Some((_, began)) = self.confirmations.pending.take_if(|(pending, _)| *pending == token) else { return false };
        self.confirmations.check_at = now;
        if matches!(outcome, Outcome::Read(..)) {
            self.confirmations.last = Some(began);
            self.release_hold(now);
            for id in self.ids() {
                if self.get(id).is_some_and(|connection| !connection.output.is_empty()) {
                    self.mark_dirty(id);
                }
            }
        }
        true
    }
}
