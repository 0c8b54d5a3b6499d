//! Handles a pause of this member, for example when its machine was migrated, suspended or starved.
//!
//! After a pause the clock has jumped and the peers appear unresponsive, although they may have
//! kept sending, or may have been paused too. A member whose timer is long overdue therefore gets a
//! grace period before it treats its peers as failed. It processes its queued messages and waits
//! for one more heartbeat; a leader also allows for a worst-case round trip:
//!
//! ```text
//!   follower  ──last contact──╳ paused ╳──resumes────heartbeat──▶ campaigns if no heartbeat has arrived
//!   leader    ──heartbeat─────╳ paused ╳──heartbeat──responses──▶ steps down if no quorum has responded
//! ```
//!
//! There is only one grace period per loss of contact, so a machine that is always late still
//! detects failures. Guarantees that depend on the clock are not extended: a read lease expires on
//! time.

use crate::context::Context;
use crate::recovery::Recovery;
use crate::role::Role;
use crate::{Config, Decision};
use consensus::Instant;
use core::time::Duration;

/// Starts a grace period if the timer is so overdue that the process must have been paused.
pub(crate) fn detect(ctx: &mut Context, role: &mut Role, recovery: &Recovery) {
    if recovery.is_sole_voter(ctx) {
        return;
    }

    let now = ctx.now();
    let heartbeat = ctx.config().heartbeat_interval;
    let is_late = |due| now.since(due) > heartbeat / 2;
    let (due, last_contact) = match &*role {
        Role::Leader(leading) if is_late(leading.replication.heartbeat_at()) => {
            let last_contact = leading.quorum.last_quorum_contact(ctx, &leading.replication);
            (
                leading.replication.heartbeat_at(),
                last_contact.unwrap_or(leading.quorum.elected_at()),
            )
        }
        Role::Follower(following)
            if following.leader.is_some() && is_late(following.election_at) =>
        {
            (following.election_at, following.last_contact)
        }
        _ => return,
    };
    if last_contact < ctx.resumed_at() {
        // This loss of contact has had its grace period.
        return;
    }

    // A follower's timer is long, so its pause may have begun well before the timer was due.
    let lasted = now.since(due);
    ctx.resume_after(if role.is_leader() { lasted } else { now.since(last_contact) });
    ctx.explain(Decision::Paused { lasted });

    let latency =
        if role.is_leader() { ctx.config().round_trip_max() } else { ctx.config().latency_max() };
    let delay = ctx.random_duration(latency, latency + heartbeat);
    if let Some(following) = role.following_mut() {
        following.election_at = now + delay;
    }
}

/// End of a leader's grace period, during which unresponsive followers are not treated as failed.
pub(crate) fn leader_grace_until(ctx: &Context) -> Instant {
    grace_until(ctx, Config::round_trip_max)
}

/// End of a follower's grace period, during which a silent leader is not treated as failed.
pub(crate) fn follower_grace_until(ctx: &Context) -> Instant {
    grace_until(ctx, Config::latency_max)
}

fn grace_until(ctx: &Context, latency: impl Fn(&Config) -> Duration) -> Instant {
    if ctx.resumed_at() == Instant::ZERO {
        return Instant::ZERO;
    }
    ctx.resumed_at() + latency(ctx.config()) + ctx.config().heartbeat_interval
}

impl Config {
    /// Maximum round-trip time that a cluster tolerates.
    pub(crate) fn round_trip_max(&self) -> Duration {
        self.election_timeout / 2
    }

    /// Maximum one-way latency.
    fn latency_max(&self) -> Duration {
        self.round_trip_max() / 2
    }
}
