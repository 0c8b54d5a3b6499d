//! Ensures that a client stops trusting its session before the session can expire, so that a lock
//! never has two holders.
//!
//! With a session timeout of T, a client considers itself connected until 2T/3 after the last bytes
//! that it received (`ClientCnxn.SendThread`). Any output therefore acts as a lease. But a server
//! in a minority keeps serving for up to syncLimit, while the majority may replace the leader
//! within a fraction of a second.
//!
//! So a server regularly *confirms* its sessions: it reports their touches, and then has the leader
//! confirm its leadership (`zab::confirm`). That waits for no write, so neither overload nor a slow
//! disk ends a lease. Let C be the time at which the last successful confirmation began, on this
//! server's clock.
//!
//! | From | The server |
//! |---|---|
//! | C + 0.1 T | begins the next confirmation |
//! | C + 0.3 T | withholds all output to the session: replies, watch events and relayed reads |
//! | C + 0.6 T | resets the connection, which discards the bytes that the socket has accepted but not delivered |
//!
//! **A later leader** was not established at C, because a quorum still followed this one. It
//! restarts all timeouts, so it expires the session after C + T. The client gives up by C + 0.3 T +
//! 2T/3, even if the close never reaches it. The remaining T/30 is the margin for delivery and
//! clock drift. On a slower link, bytes arrive later, but the reset follows them.
//!
//! **The same leader** has received a touch from C − T/3 or later: an idle client pings that often,
//! and one with pending requests is [touched](crate::session) even while backpressure hides its
//! pings. So the leader expires the session after C + 2T/3. The connection is reset before that,
//! unless the next confirmation has succeeded. This half assumes that the server can still reach
//! the client.
//!
//! **A [hold](crate::hold)** lasts until C + 0.5 T, so the client has at least T/6 to resume its
//! session elsewhere. It ends by C + syncLimit, when a Java server would have left a silent leader.
//!
//! **A legacy leader** (Java, or an older Quorate) replies without consulting a quorum. It sends no
//! heartbeats either, so it is not replaced early, and may pause for up to syncLimit. Under it, no
//! output is withheld except during a hold. A connection is reset only just before that leader
//! would expire its session: T after the last activity that a confirmation has followed.
//!
//! Local and read-only sessions own no ephemeral nodes, and need no lease.

use crate::ServerView;
use crate::connection::Connection;
use consensus::{Instant, SessionMessage};
use core::ops::RangeInclusive;
use core::time::Duration;

/// The session ids that number the confirmations. A real id has its server's start time in bits 16
/// to 55.
pub(crate) const CONFIRMATION_IDS: RangeInclusive<i64> = i64::MIN..=i64::MIN + u16::MAX as i64;

/// The lease of a connection with a global session.
#[derive(Clone, Copy)]
pub(crate) struct SessionLease {
    timeout: Duration,
    /// When the connection got its session.
    since: Instant,
    /// The client's last activity before the confirmation in flight.
    reported_activity: Instant,
    /// The same for the last successful confirmation. The leader has received a touch since then.
    confirmed_activity: Instant,
}

impl SessionLease {
    pub(crate) fn on_confirmation_began(&mut self, last_active: Instant) {
        self.reported_activity = last_active;
    }

    pub(crate) fn on_confirmed(&mut self) {
        self.confirmed_activity = self.reported_activity;
    }
}

/// The progress of this server's confirmations.
pub(crate) struct Confirmations {
    /// When the last successful one began.
    last: Option<Instant>,
    /// The id of the one in flight, and when it began.
    pending: Option<(i64, Instant)>,
    sequence: u16,
    leader: LeaderKind,
    /// When to check the leases next.
    check_at: Instant,
}

/// What the last reply has shown about the leader that this server follows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LeaderKind {
    Unknown,
    Legacy,
    Confirming,
}

impl Confirmations {
    pub(crate) const NONE: Confirmations = Confirmations {
        last: None,
        pending: None,
        sequence: 0,
        leader: LeaderKind::Unknown,
        check_at: Instant::NEVER,
    };

    /// Whether the current leader is known not to be a legacy leader.
    pub(crate) fn has_confirming_leader(&self) -> bool {
        self.leader == LeaderKind::Confirming
    }

    /// Called when a connection requests a global session.
    pub(crate) fn begin_lease(&mut self, view: &ServerView<'_>, connection: &mut Connection) {
        // A new leader uses the timeout with which the session was created.
        let timeout = connection
            .timeout
            .min(view.tree.session_timeout(connection.session).unwrap_or(i32::MAX));
        let lease = SessionLease {
            timeout: Duration::from_millis(timeout.max(1) as u64),
            since: view.now,
            reported_activity: view.now,
            confirmed_activity: view.now,
        };
        connection.lease = Some(lease);
        let due = if self.pending.is_some() { self.close_at(lease) } else { self.renew_at(lease) };
        self.check_at = self.check_at.min(due);
    }

    /// The time from which the client must receive nothing, unless another confirmation succeeds.
    pub(crate) fn lease_end(&self, connection: &Connection, is_holding: bool) -> Instant {
        self.enforced_lease(connection, is_holding)
            .map_or(Instant::NEVER, |lease| self.withhold_at(lease))
    }

    /// Whether the connection has waited too long for a confirmation.
    pub(crate) fn is_unconfirmed(
        &self,
        connection: &Connection,
        is_holding: bool,
        now: Instant,
    ) -> bool {
        match self.enforced_lease(connection, is_holding) {
            Some(lease) => self.close_at(lease) <= now,
            None => connection.lease.is_some_and(|lease| self.legacy_close_at(lease) <= now),
        }
    }

    /// The time from which a closed connection must deliver nothing. No more confirmations cover
    /// it.
    pub(crate) fn reset_at(&self, connection: &Connection, is_holding: bool) -> Instant {
        match self.enforced_lease(connection, is_holding) {
            _ if connection.needs_reset => Instant::ZERO,
            // A client that has closed its session or failed to authenticate holds no lock.
            Some(lease) if !connection.ignores_input => self.close_at(lease),
            _ => Instant::NEVER,
        }
    }

    /// Until when a session is held, at most for `duration_max`. A local session cannot move, and
    /// counts from the hold's start.
    pub(crate) fn hold_until(
        &self,
        connection: &Connection,
        began_at: Instant,
        duration_max: Duration,
    ) -> Instant {
        let (since, timeout) = match connection.lease {
            Some(lease) => (self.last.unwrap_or(began_at).min(began_at), lease.timeout),
            None => (began_at, Duration::from_millis(connection.timeout.max(0) as u64)),
        };
        since + (timeout / 2).min(duration_max)
    }

    pub(crate) fn check_at(&self) -> Instant {
        self.check_at
    }

    pub(crate) fn schedule_check(&mut self, now: Instant) {
        self.check_at = now;
    }

    /// Schedules the next check. Returns whether to begin a confirmation, which `is_urgent` asks
    /// for ahead of its time.
    pub(crate) fn check(
        &mut self,
        view: &ServerView<'_>,
        leases: impl Iterator<Item = SessionLease>,
        is_urgent: bool,
    ) -> bool {
        let mut renew_at = Instant::NEVER;
        let mut check_at = Instant::NEVER;
        let mut timeout_max = Duration::ZERO;
        for lease in leases {
            renew_at = renew_at.min(self.renew_at(lease));
            timeout_max = timeout_max.max(lease.timeout);
            let close_times = [self.close_at(lease), self.legacy_close_at(lease)];
            check_at =
                close_times.into_iter().filter(|&at| at > view.now).fold(check_at, Instant::min);
        }
        // The request may be lost, and its reply could no longer save any connection.
        self.pending.take_if(|(_, began)| view.now.since(*began) >= timeout_max * 6 / 10);
        let may_begin = view.serving && self.pending.is_none();
        let is_due = is_urgent || renew_at <= view.now;
        self.check_at = if may_begin && !is_due { check_at.min(renew_at) } else { check_at };
        may_begin && is_due
    }

    /// Begins a confirmation, and returns the note for the leader.
    pub(crate) fn begin(&mut self, now: Instant) -> SessionMessage {
        self.sequence = self.sequence.wrapping_add(1);
        let session = CONFIRMATION_IDS.start() + i64::from(self.sequence);
        self.pending = Some((session, now));
        SessionMessage::Revalidate { session, timeout: -1 }
    }

    /// Ignores the confirmation in flight because the leader has changed, and schedules a check.
    pub(crate) fn cancel(&mut self, now: Instant) {
        self.pending = None;
        self.leader = LeaderKind::Unknown;
        self.check_at = now;
    }

    /// Takes the confirmation in flight if it has this id, and returns when it began.
    pub(crate) fn take_pending(&mut self, session: i64) -> Option<Instant> {
        self.pending.take_if(|(pending, _)| *pending == session).map(|(_, began)| began)
    }

    /// Renews all leases from the time at which the confirmation `began`.
    pub(crate) fn renew(&mut self, began: Instant, has_quorum: bool, now: Instant) {
        let leader = if has_quorum { LeaderKind::Confirming } else { LeaderKind::Legacy };
        self.last = Some(began);
        self.leader = leader;
        self.check_at = now;
    }

    fn enforced_lease(&self, connection: &Connection, is_holding: bool) -> Option<SessionLease> {
        if self.leader != LeaderKind::Legacy || is_holding { connection.lease } else { None }
    }

    fn renew_at(&self, lease: SessionLease) -> Instant {
        match self.last {
            Some(last) if self.leader != LeaderKind::Unknown => last + lease.timeout / 10,
            _ => lease.since,
        }
    }

    fn withhold_at(&self, lease: SessionLease) -> Instant {
        self.last.map_or(Instant::ZERO, |last| last + lease.timeout * 3 / 10)
    }

    fn close_at(&self, lease: SessionLease) -> Instant {
        self.last.unwrap_or(Instant::ZERO).max(lease.since) + lease.timeout * 6 / 10
    }

    fn legacy_close_at(&self, lease: SessionLease) -> Instant {
        self.close_at(lease).max(lease.confirmed_activity + lease.timeout * 29 / 30)
    }
}
