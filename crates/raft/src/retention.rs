//! Retains log entries for followers that are catching up, although this member no longer needs
//! them.
//!
//! Compacting too early forces a follower to take a snapshot, and possibly one after another for as
//! long as writes outpace retention. Compaction therefore waits for two kinds of follower:
//!
//! - A follower that is receiving, or has just received, a snapshot. The driver always reports the
//!   end of the transfer. Retention ends immediately on failure, and after `catch_up_timeout` on
//!   success (etcd's inflightSnapshots and releaseDelayAfterSnapshot). That time starts again with
//!   each receipt that the follower sends during the installation, unless this member's disk is
//!   low.
//! - A follower whose lag shrinks from one compaction to the next. The log is then bounded by its
//!   size when the follower started to catch up, plus the writes between two compactions.
//!
//! A follower that is down, paused or too slow does not delay compaction, and gets a snapshot
//! instead.

use crate::context::Context;
use crate::log::Log;
use crate::replicate::{Peers, Replication};
use crate::role::Role;
use consensus::NodeId;

/// Handles a receipt, with which a follower reports that it is busy.
pub(crate) fn on_receipt(
    ctx: &Context,
    replication: &Replication,
    peers: &mut Peers,
    from: NodeId,
) {
    peers.extend_pin(
        from,
        replication.matched(from),
        ctx.now(),
        ctx.now() + ctx.config().catch_up_timeout,
    );
}

/// The index after which followers still need the log.
pub(crate) fn retain_after(ctx: &Context, log: &Log, role: &Role, peers: &Peers) -> u64 {
    let timeout = ctx.config().election_timeout;
    let followers = role.followers().map(|(_, progress)| progress);
    let catching_up = followers
        .filter(|progress| {
            progress
                .last_contact()
                .is_some_and(|last_contact| ctx.now().since(last_contact) <= timeout)
        })
        .filter(|progress| progress.is_catching_up(log.last().index))
        .map(|progress| progress.matched());
    catching_up.chain(peers.pinned_after(ctx.now())).min().unwrap_or(u64::MAX)
}

/// Records each follower's lag at a compaction. A follower with less lag at the next one is
/// catching up.
pub(crate) fn record_follower_lag(ctx: &Context, log: &Log, role: &mut Role, peers: &mut Peers) {
    peers.expire_pins(ctx.now());
    if let Some(leading) = role.leading_mut() {
        leading.replication.on_compaction(log.last().index);
    }
}
