//! Transfers leadership if the leader's disk is slow.
//!
//! Timers do not wait for the disk, so a leader with a stalled write would keep sending heartbeats
//! without persisting anything. A transfer helps only if other disks are faster. If all are slow (a
//! shared volume, a nightly backup), the leader stays. If a quorum of followers synced the entries
//! long ago, it transfers leadership to the most up-to-date follower:
//!
//! ```text
//!   write issued ──▶ acknowledged by a quorum of followers ──────▶ still pending locally: transfer
//!     │◀───── T ─────▶│                                              │
//!     │◀──────────────── max(election timeout, 3 × T) ──────────────▶│
//! ```
//!
//! A leader that applies entries early delays nobody, whereas after a transfer its clients would
//! wait for the sync of the new term. So it stays for longer, unless its backlog reaches the limit.

use crate::apply::Applier;
use crate::context::Context;
use crate::log::Log;
use crate::replicate::Replication;
use consensus::Instant;
use core::time::Duration;

/// A write counts as stalled after this multiple of the quorum's latency, or of the recent local
/// latency.
const STALL_FACTOR: u32 = 3;
/// Maximum time, in election timeouts, that the leader's fsync may lag a quorum's before it gives
/// up leadership.
const FSYNC_LAG_TIMEOUTS_MAX: u32 = 5;
/// Time, in election timeouts, for which a leader that applies entries early stays despite a
/// stalled write.
const EARLY_APPLY_STALL_TIMEOUTS: u32 = 10;

/// The time at which a leader gives up leadership if its oldest append is still pending.
pub(crate) fn deadline(ctx: &Context, log: &Log, applier: &Applier) -> Instant {
    let Some(oldest) = ctx.disk.oldest_append() else { return Instant::NEVER };
    // Until a quorum has synced the entries, no other disk is known to be faster.
    let Some(quorum_acked_at) = oldest.quorum_acked_at else { return Instant::NEVER };

    let timeout = ctx.config().election_timeout;
    let stall_min = if applier.applies_early(ctx, log) {
        timeout * EARLY_APPLY_STALL_TIMEOUTS
    } else {
        timeout
    };
    let relative_deadline = oldest.since + quorum_acked_at.since(oldest.since) * STALL_FACTOR;
    (oldest.since + stall_min)
        .max(relative_deadline.min(quorum_acked_at + timeout * FSYNC_LAG_TIMEOUTS_MAX))
}

/// Marks the pending local writes that a quorum of followers has acknowledged.
pub(crate) fn record_quorum_ack(ctx: &mut Context, replication: &Replication) {
    if ctx.disk.oldest_append().is_some() {
        let upto = ctx.members().quorum_value(|id| replication.matched(id)).unwrap_or(0);
        ctx.disk.on_quorum_acked(upto, ctx.now());
    }
}

/// Recent write latency, capped at two election timeouts.
pub(crate) fn write_latency(ctx: &Context) -> Duration {
    ctx.disk.recent_latency().min(ctx.config().election_timeout * 2)
}

/// The age of the oldest pending write, if it has stalled for too long for a campaign. The member
/// could not persist its own vote, and every timeout would queue another write.
pub(crate) fn stalled_write_age(ctx: &Context) -> Option<Duration> {
    let age = ctx.disk.oldest_write_age(ctx.now());
    (age > ctx.config().election_timeout.max(write_latency(ctx) * STALL_FACTOR)).then_some(age)
}
