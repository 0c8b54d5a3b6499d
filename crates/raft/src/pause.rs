//! Handles a pause of this member, for example when its machine was migrated, suspended or starved.
//!
//! After a pause the clock has jumped and the peers appear unresponsive, although they may have kept sending, or may have been
//! paused too. A member whose timer is long overdue therefore gets a grace period before it treats its peers as failed. It
//! processes its queued messages and waits for one more heartbeat; a leader also allows for a worst-case round trip:
//!
//! ```text
//!   follower  ──last contact──╳ paused ╳──resumes────heartbeat──▶ campaigns if no heartbeat has arrived
//!   leader    ──heartbeat─────╳ paused ╳──heartbeat──responses──▶ steps down if no quorum has responded
//! ```
//!
//! There is only one grace period per loss of contact, so a machine that is always late still detects failures. Guarantees that
//! depend on the clock are not extended: a read lease expires on time.

use crate::role::Role;
use crate::{Decision, Raft};
use consensus::Instant;
use core::time::Duration;

impl Raft {
    /// Starts a grace period if the timer is so overdue that the process must have been paused.
    pub(crate) fn detect_pause(&mut self) {
        if self.is_sole_voter() {
            return;
        }
        let heartbeat = self.config.heartbeat_interval;
        let is_late = |due| self.now.since(due) > heartbeat / 2;
        let (due, last_contact) = match &self.role {
            Role::Leader(leading) if is_late(leading.replication.heartbeat_at()) => {
                (leading.replication.heartbeat_at(), self.last_quorum_contact(leading).unwrap_or(leading.since))
            }
            Role::Follower(following) if following.leader.is_some() && is_late(following.election_at) => {
                (following.election_at, following.last_contact)
            }
            _ => return,
        };
        let lasted = self.now.since(due);
        if last_contact < self.resumed_at {
            return;
        }
        self.resumed_at = self.now;
        // A follower's timer is long, so its pause may have begun well before the timer was due.
        let paused = if self.role.leading().is_some() { lasted } else { self.now.since(last_contact) };
        self.disk.shift_write_timers(paused, self.now);
        self.explain(Decision::WasAway { lasted });
        let delay = self.rng.between(self.latency_max(), self.latency_max() + heartbeat);
        if let Some(following) = self.role.following_mut() {
            following.election_at = self.now + delay;
        }
    }

    /// End of the grace period, during which unresponsive peers are not treated as failed.
    pub(crate) fn pause_grace_until(&self) -> Instant {
        if self.resumed_at == Instant::ZERO {
            return Instant::ZERO;
        }
        self.resumed_at + self.latency_max() + self.config.heartbeat_interval
    }

    /// Maximum one-way latency or, for a leader, round-trip time.
    fn latency_max(&self) -> Duration {
        self.round_trip_max() / if self.role.leading().is_some() { 1 } else { 2 }
    }
}
