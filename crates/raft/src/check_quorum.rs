//! Check Quorum: a leader that cannot serve steps down, because its messages keep the followers
//! from electing another (thesis §6.2, §4.2.3).
//!
//! | A quorum responds to | The leader steps down after |
//! |---|---|
//! | nothing | the quorum timeout |
//! | only heartbeats, or only appends | two quorum timeouts, at least 2 s, plus the time to transmit its largest pending append |
//!
//! The second rule goes beyond the thesis and etcd. etcd's transport carries appends and heartbeats
//! on separate connections, and either can die alone. Without appends nothing commits. Without
//! heartbeats no read is confirmed.
//!
//! # Slow is not dead
//!
//! Another leader would not help a follower with a slow disk or a slow link. A follower that must
//! delay its acknowledgement therefore sends a receipt, until its disk counts as hung. No response
//! to appends is expected during a snapshot transfer.
//!
//! The quorum timeout is one election timeout. But TCP doubles its retransmission timeout, from 200
//! ms on most kernels, so three lost packets in a row stall a connection for 1.4 s. A leader that
//! has recently seen a shorter stall of its quorum waits for 1.75 election timeouts. (etcd always
//! waits for one to two.)

use crate::apply::Applier;
use crate::context::Context;
use crate::log::Log;
use crate::progress::RequestKind;
use crate::recovery::Recovery;
use crate::replicate::Replication;
use crate::{Body, Progress, StepDownReason, pause};
use consensus::{Instant, NodeId, Position};
use core::time::Duration;

/// Time after a stall, in election timeouts, for which the network counts as lossy.
const LOSSY_TIMEOUTS: u32 = 60;
/// Minimum time to wait for a response to one kind of request. TCP's timeouts do not shrink with
/// the election timeout.
const RESPONSE_TIMEOUT_MIN: Duration = Duration::from_secs(2);
/// The same if the followers cannot form a quorum without the leader, so that an election is
/// unlikely to help. It leaves time for the transport to replace a dead connection.
const INDISPENSABLE_TIMEOUT_MIN: Duration = Duration::from_secs(7);
/// Minimum rate at which a working link carries an append.
const BYTES_PER_MILLISECOND_MIN: u64 = 16;
/// Age of a pending write, in election timeouts, at which a follower's disk counts as hung.
const HUNG_DISK_TIMEOUTS: u32 = 10;
/// Lower bound of that age.
const HUNG_DISK_AGE_MIN: Duration = Duration::from_secs(10);

/// Tracks a leader's contact with its quorum.
#[derive(Clone, Debug)]
pub(crate) struct QuorumMonitor {
    /// Time of the election. Every follower counts as active at that time.
    since: Instant,
    /// Longer silences are tolerated until this time, because packets were lost recently.
    lossy_until: Instant,
}

impl QuorumMonitor {
    pub(crate) fn new(now: Instant) -> QuorumMonitor {
        QuorumMonitor { since: now, lossy_until: Instant::ZERO }
    }

    pub(crate) fn elected_at(&self) -> Instant {
        self.since
    }

    /// Returns a reason to step down after the quorum timeout without quorum contact, since another
    /// leader may have been elected.
    pub(crate) fn check_contact(
        &self,
        ctx: &Context,
        replication: &Replication,
    ) -> Option<StepDownReason> {
        let now = ctx.now();
        if self.has_quorum_at(ctx, replication, now)
            || !ctx.config().check_quorum
            || now < pause::leader_grace_until(ctx)
        {
            return None;
        }

        let lasted = now.since(self.last_quorum_contact(ctx, replication)?);
        let timeout = self.quorum_timeout(ctx);
        let is_active = |progress: &Progress| {
            progress.last_contact().is_some_and(|last_contact| now.since(last_contact) <= timeout)
        };
        Some(quorum_lost(ctx, replication, lasted, is_active))
    }

    /// Returns a reason to step down if no quorum responds to both appends and heartbeats.
    pub(crate) fn check_responses(
        &self,
        ctx: &Context,
        replication: &Replication,
        log: &Log,
        applier: &Applier,
        recovery: &Recovery,
    ) -> Option<StepDownReason> {
        let now = ctx.now();
        let timeout = self.response_timeout(ctx, replication);
        let waited = |progress: &Progress| {
            progress.unanswered_since().map_or(Duration::ZERO, |since| now.since(since))
        };
        let is_responsive = |progress: &Progress| {
            waited(progress)
                <= timeout
                    + Duration::from_millis(
                        progress.append_bytes_max() as u64 / BYTES_PER_MILLISECOND_MIN,
                    )
        };

        // If a quorum's disks are stalled, no election can succeed. But during a membership change,
        // the responsive followers may be a quorum of a configuration that this leader has not
        // applied.
        let write_age = ctx.disk.oldest_write_age(now);
        let is_stalled = write_age > timeout;
        let is_changing = log.may_have_change_in(applier.applied(), log.last().index);
        // Responses could not be received during this member's own pause.
        let is_excused = now < pause::leader_grace_until(ctx)
            || is_stalled && (!is_changing || recovery.is_sole_voter(ctx));
        let can_replicate = |id| replication.follower(id).map_or(!is_stalled, is_responsive);
        if is_excused || !ctx.config().check_quorum || ctx.members().is_quorum(can_replicate) {
            return None;
        }

        if is_stalled {
            return Some(StepDownReason::DiskStuck { lasted: write_age });
        }
        let followers = replication.followers().map(|(_, progress)| progress);
        let lasted = followers
            .filter(|progress| !is_responsive(progress))
            .map(waited)
            .min()
            .unwrap_or(timeout);
        Some(quorum_lost(ctx, replication, lasted, is_responsive))
    }

    /// The next heartbeat or, if that is earlier, the time at which `check_contact` may fail.
    pub(crate) fn deadline(&self, ctx: &Context, replication: &Replication) -> Instant {
        let mut deadline = replication.heartbeat_at();
        if !self.has_quorum_at(ctx, replication, deadline)
            && let Some(last_contact) = self.last_quorum_contact(ctx, replication)
        {
            let silent_at = last_contact + self.quorum_timeout(ctx) + Duration::from_nanos(1);
            deadline = deadline.min(silent_at.max(pause::leader_grace_until(ctx)));
        }

        // The quorum timeout then shrinks, and may already have passed.
        if ctx.now() < self.lossy_until { deadline.min(self.lossy_until) } else { deadline }
    }

    /// Records a follower's response to a request of this `kind`.
    pub(crate) fn on_response(
        &mut self,
        ctx: &Context,
        replication: &mut Replication,
        from: NodeId,
        kind: RequestKind,
    ) {
        let now = ctx.now();
        let timeout = ctx.config().election_timeout;
        let Some(progress) = replication.follower(from) else { return };

        // Measure the silence before this response ends it. A stall that began before this member's
        // own pause does not count.
        let silence =
            progress.last_contact().map_or(Duration::ZERO, |last_contact| now.since(last_contact));
        let stall_min = (timeout / 4).max(ctx.config().heartbeat_interval * 2);
        let is_stall = |since: Instant| now.since(since) > stall_min && since >= ctx.resumed_at();
        let was_quorum_stalled =
            silence > stall_min && self.last_quorum_contact(ctx, replication).is_some_and(is_stall);

        let Some(progress) = replication.follower_mut(from) else { return };
        progress.record_contact(now);
        progress.stop_response_timer(kind);

        if silence > timeout {
            // The follower was unreachable, so earlier requests say nothing about its connections
            // now.
            progress.stop_response_timer(RequestKind::Heartbeat);
            progress.stop_response_timer(RequestKind::Append);
        } else if was_quorum_stalled {
            self.lossy_until = now + timeout * LOSSY_TIMEOUTS;
        }
    }

    /// Time of the last contact with a quorum, counting this member.
    pub(crate) fn last_quorum_contact(
        &self,
        ctx: &Context,
        replication: &Replication,
    ) -> Option<Instant> {
        ctx.members().quorum_value(|id| self.last_contact(ctx, replication, id))
    }

    /// Whether a quorum was active within the quorum timeout before `time`. Runs on every step, so
    /// it avoids sorting.
    fn has_quorum_at(&self, ctx: &Context, replication: &Replication, time: Instant) -> bool {
        let timeout = self.quorum_timeout(ctx);
        ctx.members().is_quorum(|id| time.since(self.last_contact(ctx, replication, id)) <= timeout)
    }

    /// Maximum time without contact with a quorum.
    fn quorum_timeout(&self, ctx: &Context) -> Duration {
        let timeout = ctx.config().election_timeout;
        if ctx.now() < self.lossy_until { timeout * 7 / 4 } else { timeout }
    }

    /// Maximum time to wait for a response to one kind of request.
    fn response_timeout(&self, ctx: &Context, replication: &Replication) -> Duration {
        let quorum_timeout = self.quorum_timeout(ctx);
        let timeout = (quorum_timeout * 2).max(RESPONSE_TIMEOUT_MIN);
        let is_active = |id| {
            id != ctx.id()
                && ctx.now().since(self.last_contact(ctx, replication, id)) <= quorum_timeout
        };
        if ctx.members().is_quorum(is_active) {
            timeout
        } else {
            timeout.max(INDISPENSABLE_TIMEOUT_MIN)
        }
    }

    fn last_contact(&self, ctx: &Context, replication: &Replication, id: NodeId) -> Instant {
        if id == ctx.id() {
            return ctx.now();
        }
        replication
            .follower(id)
            .map_or(self.since, |progress| progress.inactive_since().max(self.since))
    }
}

/// Reports the arrival of an append after `previous` if this follower's disk delays the
/// acknowledgement.
pub(crate) fn send_receipt_if_busy(
    ctx: &mut Context,
    leader: NodeId,
    previous: Position,
    is_installing: bool,
) {
    let timeout = ctx.config().election_timeout;
    let write_age = ctx.disk.oldest_write_age(ctx.now());
    let is_busy = is_installing || write_age > timeout;
    let is_hung = write_age > (timeout * HUNG_DISK_TIMEOUTS).max(HUNG_DISK_AGE_MIN);

    // etcd would take the receipt for a rejection of an append at index 0, and retry at once.
    if is_busy && !is_hung && previous.index > 0 {
        ctx.send(leader, Body::Refused { previous: 0, hint: Position::ZERO });
    }
}

fn quorum_lost(
    ctx: &Context,
    replication: &Replication,
    lasted: Duration,
    is_active: impl Fn(&Progress) -> bool,
) -> StepDownReason {
    let others = replication
        .followers()
        .filter(|&(id, progress)| ctx.members().is_voter(id) && is_active(progress));
    let active = usize::from(ctx.is_voter()) + others.count();
    StepDownReason::QuorumLost { active, of: ctx.members().voters().len(), lasted }
}
