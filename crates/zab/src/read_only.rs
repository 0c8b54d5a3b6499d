//! Read-only mode: a server that finds no leader serves reads from its own data (`QuorumPeer.run`,
//! `ReadOnlyZooKeeperServer`).
//!
//! The log does not record commits, so after a restart any transaction in it may have been
//! acknowledged. Before it serves, the server applies the whole recovered log, as Java does
//! (`ZKDatabase.loadDataBase`). If the next leader truncates some of that, the server requests a
//! snapshot (see `on_truncate`). A server that finds a leader within the delay applies only
//! committed transactions.

use crate::log::Log;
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
}

impl ReadOnlyMode {
    pub(crate) fn disabled(now: Instant) -> ReadOnlyMode {
        ReadOnlyMode { delay: None, leaderless_since: Some(now) }
    }

    /// Called after each step.
    pub(crate) fn on_step(&mut self, serving: bool, now: Instant) {
        self.leaderless_since = if serving { None } else { self.leaderless_since.or(Some(now)) };
    }

    pub(crate) fn set_delay(&mut self, delay: Option<Duration>) {
        self.delay = delay;
    }

    /// The end of the log that this mode may apply without a commit.
    pub(crate) fn recovered(&self, log: &Log) -> Position {
        self.delay.map_or(Position::ZERO, |_| log.recovered())
    }

    pub(crate) fn deadline(&self, now: Instant) -> Instant {
        self.begins_at().filter(|&at| at > now).unwrap_or(Instant::NEVER)
    }

    fn begins_at(&self) -> Option<Instant> {
        Some(self.leaderless_since? + self.delay?)
    }

    /// The last transaction that may be applied now.
    pub(crate) fn apply_limit(&self, role: &RoleState, log: &Log, now: Instant) -> Position {
        let recovered =
            if self.wants_read_only(role, log, now) { log.recovered() } else { Position::ZERO };
        log.committed().max(recovered).min(log.disk.synced())
    }

    /// A server that may have lost its data has nothing to serve.
    pub(crate) fn wants_read_only(&self, role: &RoleState, log: &Log, now: Instant) -> bool {
        matches!(role, RoleState::Looking(_))
            && log.is_trusted()
            && self.begins_at().is_some_and(|at| at <= now)
    }
}
