//! Read-only mode: a server that finds no leader serves reads from its own data (`QuorumPeer.run`, `ReadOnlyZooKeeperServer`).
//!
//! The log does not record commits, so after a restart any transaction in it may have been acknowledged. Before it serves, the server applies the
//! whole recovered log, as Java does (`ZKDatabase.loadDataBase`). If the next leader truncates some of that, the server requests a snapshot (see
//! `on_truncate`). A server that finds a leader within the delay applies only committed transactions.

use crate::Zab;
use crate::role::RoleState;
use consensus::{Instant, Position};
use core::time::Duration;

/// The state of read-only mode.
#[derive(Clone, Debug)]
pub(crate) struct ReadOnlyMode {
    /// Time without a leader before read-only mode starts. `None` disables the mode.
    delay: Option<Duration>,
    /// When this server started, or stopped serving. `None` while it serves.
    leaderless_since: Option<Instant>,
    /// The last recovered log position that no leader has overwritten. Zero if the mode is disabled.
    pub(crate) recovered: Position,
}

impl ReadOnlyMode {
    pub(crate) fn disabled(now: Instant) -> ReadOnlyMode {
        ReadOnlyMode { delay: None, leaderless_since: Some(now), recovered: Position::ZERO }
    }

    /// Called after each step.
    pub(crate) fn on_step(&mut self, serving: bool, now: Instant) {
        self.leaderless_since = if serving { None } else { self.leaderless_since.or(Some(now)) };
    }

    /// A leader has replaced the log after `position`.
    pub(crate) fn on_truncate(&mut self, position: Position) {
        self.recovered = self.recovered.min(position);
    }

    pub(crate) fn deadline(&self, now: Instant) -> Instant {
        self.begins_at().filter(|&at| at > now).unwrap_or(Instant::NEVER)
    }

    fn begins_at(&self) -> Option<Instant> {
        Some(self.leaderless_since? + self.delay?)
    }
}

impl Zab {
    /// Enables read-only mode after `delay` without a leader; `None`, the default, disables it. To be called before the first step.
    ///
    /// In that mode `Output::Apply` delivers the log that was recovered at startup, including uncommitted transactions. If a leader discards them,
    /// `Output::InstallSnapshot` replaces the state machine before the server is `serving()` again.
    #[must_use]
    pub fn with_read_only_after(mut self, delay: Option<Duration>) -> Zab {
        self.read_only.delay = delay;
        self.read_only.recovered = delay.map_or(Position::ZERO, |_| self.history.last());
        self
    }

    /// Whether read-only clients may be served: there is no leader, and the state machine holds everything that this server has ever served.
    pub fn serves_read_only(&self) -> bool {
        self.wants_read_only() && self.installing.is_none() && self.applied >= self.apply_limit()
    }

    /// The last transaction that may be applied now.
    pub(crate) fn apply_limit(&self) -> Position {
        let recovered = if self.wants_read_only() { self.read_only.recovered } else { Position::ZERO };
        self.committed.max(recovered).min(self.disk.synced())
    }

    /// A server that may have lost its data has nothing to serve.
    fn wants_read_only(&self) -> bool {
        matches!(self.role, RoleState::Looking(_)) && self.trusted && self.read_only.begins_at().is_some_and(|at| at <= self.now)
    }
}
