//! Lease expiry timers, which run only on the leader (DESIGN: lease expiry). The replicated lease
//! state is in [`crate::leases`].
//!
//! ```text
//!   granted or renewed ──▶ half the remaining TTL elapses (at most five minutes) ──▶ checkpoint, repeat
//!          ▲                                                          │
//!          │ keep-alive                                               ▼
//!          └───────────────────────────────────────────────────── TTL expires ──▶ LeaseRevoke, through the log
//! ```
//!
//! A new leader starts each timer from the last checkpointed TTL, so no lease expires early. With
//! checkpoints, a leader change at most doubles an idle lease's remaining time, and adds at most
//! five minutes. (etcd resets leases to their full TTL by default. Even with checkpoints it does so
//! for TTLs under five minutes: etcd#9888.) A healthy client renews every third of the TTL and
//! causes no checkpoints.
//!
//! A keep-alive waits for all committed commands, so long commands extend the leases. That is
//! limited for each lease, or a dead client would keep its locks under a sustained load. A live
//! client stays within the limit, because its keep-alives restart the timer when they arrive.
//!
//! The generated commands are valid only in the current term: the replica proposes them, or drops
//! them when the term ends.
//!
//! By default, a cluster with Go members has no checkpoints, so a leader change resets its leases
//! to their full TTL.

use crate::leases::{Leases, StoredLeaseTtl};
use crate::{Command, LeaseCheckpoint};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use consensus::Instant;
use core::time::Duration;

/// Maximum number of expired leases revoked per batch.
const REVOKE_BATCH_MAX: usize = 100;
/// Interval between batches. Allows 1,000 revocations per second, like etcd's leaseRevokeRate, with
/// one log entry each.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum expirations per second after a leader change: three quarters of the revocation rate
/// (etcd's Promote). This leaves time to renew leases that were due together.
const FAILOVER_EXPIRY_RATE_MAX: usize = 750;
/// Maximum number of leases per checkpoint, as in etcd.
const CHECKPOINT_BATCH_MAX: usize = 1000;
/// Maximum interval between checkpoints of an idle lease, as in etcd.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);
/// Minimum interval between checkpoints of a lease.
const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Delay before retrying a rejected revocation, such as during a CORRUPT alarm.
const REVOKE_RETRY_DELAY: Duration = Duration::from_secs(3);

/// Minimum stall that extends leases. Shorter ones are no worse than network latency.
pub(crate) const STALL_THRESHOLD: Duration = Duration::from_millis(100);

/// Time for which a backlog of short commands may delay keep-alives without extending the leases.
/// So leases still expire under a sustained load.
const BACKLOG_TOLERANCE: Duration = Duration::from_millis(250);

/// Maximum time by which long commands extend a lease after its last keep-alive has arrived. It
/// exceeds the request timeout, after which a waiting client sends another.
pub(crate) const EXTENSION_MAX: Duration = Duration::from_secs(20);

/// Placeholder log index for a checkpoint that has not been proposed yet.
const PENDING_CHECKPOINT: u64 = u64::MAX;

/// Settings for the leader's lease timers. Not replicated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseFailoverSettings {
    /// Time that a new leader adds to every lease: one election timeout, during which clients may
    /// have been unable to renew (etcd's Promote).
    pub extension: Duration,
    /// Whether the leader checkpoints remaining TTLs in the log. Go members without
    /// `--experimental-enable-lease-checkpoint` never clear a checkpoint, so as leaders they would
    /// cap every later renewal at its value.
    pub checkpoints: bool,
}

impl Default for LeaseFailoverSettings {
    /// etcd's values for an election timeout of one second.
    fn default() -> LeaseFailoverSettings {
        LeaseFailoverSettings { extension: Duration::from_secs(1), checkpoints: true }
    }
}

/// The result of a lease keep-alive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Renewal {
    /// The lease was reset to its full TTL.
    Renewed {
        /// The TTL in seconds.
        ttl: i64,
        /// The log holds a checkpoint from before this renewal, so the next leader could expire the
        /// lease early. Do not respond to the client until a checkpoint of 0 has been applied after
        /// it in this term.
        checkpointed: bool,
    },
    /// The lease has expired and its revocation is pending. Retry, because a new leader may still
    /// renew it first.
    Expired,
    /// This member is not the leader.
    NotLeader,
}

/// Lease counters since this member started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LeaseCounts {
    /// Leases granted.
    pub granted: u64,
    /// Leases revoked for any reason.
    pub revoked: u64,
    /// Renewals served by this member as leader.
    pub renewed: u64,
    /// Leases that this member, as leader, revoked on expiry.
    pub expired: u64,
    /// Non-cumulative histogram of granted TTLs, with upper bounds of 1, 2, 4, 8, … seconds and an
    /// overflow bucket.
    pub ttls: [u64; TTL_BUCKETS + 1],
    /// The sum of granted TTLs in seconds.
    pub ttl_seconds: u64,
}

/// etcd's buckets for TTLs: 2^0 to 2^23 seconds, which is three months.
pub const TTL_BUCKETS: usize = 24;

impl LeaseCounts {
    fn grant(&mut self, ttl: i64) {
        let ttl = ttl.max(0).unsigned_abs();
        let bucket = ttl.next_power_of_two().trailing_zeros() as usize;
        self.ttls[bucket.min(TTL_BUCKETS)] += 1;
        self.ttl_seconds = self.ttl_seconds.saturating_add(ttl);
        self.granted += 1;
    }
}

/// The lease timers, with their settings and counters.
#[derive(Debug, Default)]
pub(crate) struct LeaseExpiryTracker {
    pub(crate) settings: LeaseFailoverSettings,
    pub(crate) counts: LeaseCounts,
    now: Instant,
    timers: Option<LeaseTimers>,
    backlog: Option<Backlog>,
}

/// Commands that were applied without a pause. A keep-alive waits for all of them.
#[derive(Clone, Copy, Debug)]
struct Backlog {
    /// The last time at which a command was unfinished.
    seen_at: Instant,
    /// The time from which short commands extend the leases.
    tolerated_until: Instant,
    /// The end of the time that has extended the leases.
    extended_until: Instant,
}

/// A leader's timers: one for each lease.
#[derive(Debug, Default)]
struct LeaseTimers {
    by_lease: BTreeMap<i64, LeaseTimer>,
    /// The next check time of each lease that has no pending revocation.
    schedule: BTreeSet<(Instant, i64)>,
    /// Leases whose revocation this leader has proposed, for any reason, with its log index.
    pending_revokes: BTreeMap<i64, u64>,
    /// Earliest time for the next batch.
    next_batch_at: Instant,
    /// Total time for which commands have blocked keep-alives.
    blocked: Duration,
}

#[derive(Clone, Copy, Debug)]
struct LeaseTimer {
    /// Without the extension by long commands: see [`LeaseTimers::expires_at`].
    expires_at: Instant,
    /// The value of [`LeaseTimers::blocked`] when the timer was started.
    blocked_before: Duration,
    /// The lease's time in `schedule`. `None` if its revocation is pending.
    check_at: Option<Instant>,
    /// Log index of the lease's last checkpoint in this term, or [`PENDING_CHECKPOINT`] if it is
    /// not in the log yet.
    checkpoint_index: u64,
    /// This leader expired the lease.
    expired: bool,
}

impl LeaseExpiryTracker {
    pub(crate) fn set_time(&mut self, now: Instant) {
        self.now = now;
    }

    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    /// Extends the leases by the time for which an unfinished command, or the backlog before it,
    /// has blocked keep-alives.
    pub(crate) fn on_command_unfinished(&mut self, started_at: Instant) {
        let mut backlog = match self.backlog {
            Some(backlog) if started_at <= backlog.seen_at => backlog,
            _ => Backlog {
                seen_at: started_at,
                tolerated_until: started_at + BACKLOG_TOLERANCE,
                extended_until: started_at,
            },
        };

        let blocked_since = backlog.tolerated_until.min(started_at).max(backlog.extended_until);
        let stall = self.now.since(blocked_since);
        if stall >= STALL_THRESHOLD
            && let Some(timers) = &mut self.timers
        {
            timers.blocked += stall;
            backlog.extended_until = self.now;
        }
        self.backlog = Some(Backlog { seen_at: self.now, ..backlog });
    }

    /// Extends every lease by the duration of a stall that blocked keep-alives.
    pub(crate) fn extend_all(&mut self, stall: Duration) {
        if stall < STALL_THRESHOLD {
            return;
        }
        let Some(timers) = &mut self.timers else { return };
        for timer in timers.by_lease.values_mut() {
            timer.expires_at = timer.expires_at + stall;
            timer.check_at = timer.check_at.map(|check_at| check_at + stall);
        }
        timers.schedule =
            timers.schedule.iter().map(|&(check_at, id)| (check_at + stall, id)).collect();
    }

    /// Starts the timers on becoming leader, from each lease's checkpointed TTL plus the extension.
    pub(crate) fn promote(&mut self, now: Instant, leases: &Leases) {
        self.now = now;
        let settings = self.settings;
        let mut expiry: Vec<(Instant, i64)> = leases
            .ttls()
            .map(|(id, stored)| {
                (now + seconds(stored.effective_ttl().max(1)) + settings.extension, id)
            })
            .collect();
        expiry.sort_unstable();
        for index in FAILOVER_EXPIRY_RATE_MAX..expiry.len() {
            expiry[index].0 = expiry[index]
                .0
                .max(expiry[index - FAILOVER_EXPIRY_RATE_MAX].0 + Duration::from_secs(1));
        }
        let mut timers = LeaseTimers::default();
        for (expiry, id) in expiry {
            timers.set(id, expiry, now, settings.checkpoints);
        }
        self.timers = Some(timers);
    }

    /// Discards all timers on losing leadership.
    pub(crate) fn demote(&mut self) {
        self.timers = None;
    }

    pub(crate) fn on_granted(&mut self, id: i64, ttl: i64) {
        self.counts.grant(ttl);
        let Some(timers) = &mut self.timers else { return };
        timers.set(id, self.now + seconds(ttl), self.now, self.settings.checkpoints);
        // A client proposed the revocation before the grant was applied.
        if timers.pending_revokes.contains_key(&id) {
            timers.unschedule(id);
        }
    }

    /// Called when the revocation at `index` is applied, whether or not it succeeds.
    pub(crate) fn on_revoke_applied(&mut self, id: i64, index: u64) {
        if let Some(timers) = &mut self.timers
            && timers.pending_revokes.get(&id).is_some_and(|&last| last <= index)
        {
            timers.pending_revokes.remove(&id);
        }
    }

    pub(crate) fn on_revoked(&mut self, id: i64) {
        self.counts.revoked += 1;
        if let Some(timer) = self.timers.as_mut().and_then(|timers| timers.remove(id)) {
            self.counts.expired += u64::from(timer.expired);
        }
    }

    /// Schedules a retry after a revocation was rejected.
    pub(crate) fn on_revoke_rejected(&mut self, id: i64) {
        if let Some(timers) = &mut self.timers
            && !timers.pending_revokes.contains_key(&id)
        {
            timers.reschedule(id, self.now + REVOKE_RETRY_DELAY);
        }
    }

    /// Called for a no-op at `index`. If it replaces a revocation that a client has canceled, the
    /// lease must still expire.
    pub(crate) fn on_skipped(&mut self, index: u64) {
        let Some(timers) = &self.timers else { return };
        if let Some((&id, _)) =
            timers.pending_revokes.iter().find(|&(_, &proposed_at)| proposed_at == index)
        {
            self.on_revoke_applied(id, index);
            self.on_revoke_rejected(id);
        }
    }

    /// Records that a command was proposed at `index`. A lease with a pending revocation, from any
    /// source, must not be revoked again: by then a new lease might have the same id.
    pub(crate) fn on_proposed(&mut self, index: u64, command: &Command) {
        let Some(timers) = &mut self.timers else { return };
        match command {
            Command::LeaseRevoke { id } => {
                timers.pending_revokes.insert(*id, index);
                timers.unschedule(*id);
            }
            Command::LeaseCheckpoint(checkpoints) => {
                for checkpoint in
                    checkpoints.iter().filter(|checkpoint| checkpoint.remaining_ttl > 0)
                {
                    if let Some(timer) = timers.by_lease.get_mut(&checkpoint.id) {
                        timer.checkpoint_index = index;
                    }
                }
            }
            _ => {}
        }
    }

    /// Handles a keep-alive. The result is valid only if leadership is confirmed. `applied` is the
    /// last applied index.
    pub(crate) fn renew(&mut self, id: i64, stored: StoredLeaseTtl, applied: u64) -> Renewal {
        let renewal = self.restart_timer(id, stored, applied);
        self.counts.renewed += u64::from(matches!(renewal, Renewal::Renewed { .. }));
        renewal
    }

    /// Like `renew`, but does not count the renewal.
    pub(crate) fn restart_timer(
        &mut self,
        id: i64,
        stored: StoredLeaseTtl,
        applied: u64,
    ) -> Renewal {
        let Some(timers) = &mut self.timers else { return Renewal::NotLeader };
        let Some(&timer) = timers.by_lease.get(&id) else { return Renewal::NotLeader };
        // etcd's Renew waits for an expired lease to be revoked, whether or not the revocation has
        // been issued yet.
        if timer.expired || timers.expires_at(id) <= Some(self.now) {
            return Renewal::Expired;
        }
        // A lease with a pending revocation is not rescheduled.
        timers.renew(id, self.now + seconds(stored.ttl), self.now, self.settings.checkpoints);
        Renewal::Renewed {
            ttl: stored.ttl,
            checkpointed: stored.remaining_ttl > 0 || timer.checkpoint_index > applied,
        }
    }

    /// Seconds until expiry, truncated toward zero and negative if overdue. `None` unless this
    /// member is the leader.
    pub(crate) fn remaining_secs(&self, id: i64) -> Option<i64> {
        let expires_at = self.timers.as_ref()?.expires_at(id)?;
        let remaining_secs = expires_at.since(self.now).as_secs();
        let overdue_secs = self.now.since(expires_at).as_secs();
        Some(remaining_secs as i64 - overdue_secs as i64)
    }

    /// Orders leases as etcd lists them: by remaining TTL on the leader, by id elsewhere.
    pub(crate) fn sorted_by_expiry(&self, ids: impl Iterator<Item = i64>) -> Vec<i64> {
        let mut ids: Vec<i64> = ids.collect();
        if let Some(timers) = &self.timers {
            ids.sort_by_cached_key(|&id| timers.expires_at(id));
        }
        ids
    }

    pub(crate) fn deadline(&self) -> Instant {
        let check_at = self
            .timers
            .as_ref()
            .and_then(|timers| Some((timers.schedule.first()?.0, timers.next_batch_at)));
        check_at.map_or(Instant::NEVER, |(check_at, next_batch_at)| check_at.max(next_batch_at))
    }

    /// Returns the revocations and checkpoints to propose now.
    pub(crate) fn due(&mut self, now: Instant, leases: &Leases) -> Vec<Command> {
        self.now = now;
        let mut due = Vec::new();
        let mut checkpoints = Vec::new();
        let Some(timers) = &mut self.timers else { return due };
        if now < timers.next_batch_at {
            return due;
        }
        while due.len() < REVOKE_BATCH_MAX
            && checkpoints.len() < CHECKPOINT_BATCH_MAX
            && let Some(&(check_at, id)) = timers.schedule.first()
            && check_at <= now
        {
            let expires_at = timers.expires_at(id).expect("a scheduled lease has a timer");
            if expires_at <= now {
                timers.unschedule(id);
                timers.expire(id);
                due.push(Command::LeaseRevoke { id });
                continue;
            }
            timers.reschedule(id, next_check_at(now, expires_at, self.settings.checkpoints));
            let remaining_ttl = ceil_secs(expires_at.since(now));
            if self.settings.checkpoints
                && leases.get(id).is_some_and(|stored| remaining_ttl < stored.effective_ttl())
            {
                checkpoints.push(LeaseCheckpoint { id, remaining_ttl });
                timers.mark_checkpoint_pending(id);
            }
        }
        if !checkpoints.is_empty() {
            due.push(Command::LeaseCheckpoint(checkpoints));
        }
        timers.next_batch_at = now + BATCH_INTERVAL;
        due
    }
}

impl LeaseTimers {
    /// The expiry time, extended by long commands. The schedule ignores the extension, so that a
    /// command need not visit every lease.
    fn expires_at(&self, id: i64) -> Option<Instant> {
        let timer = self.by_lease.get(&id)?;
        Some(timer.expires_at + (self.blocked - timer.blocked_before).min(EXTENSION_MAX))
    }

    fn set(&mut self, id: i64, expires_at: Instant, now: Instant, checkpoints: bool) {
        let check_at = next_check_at(now, expires_at, checkpoints);
        self.by_lease.insert(
            id,
            LeaseTimer {
                expires_at,
                blocked_before: self.blocked,
                check_at: Some(check_at),
                checkpoint_index: 0,
                expired: false,
            },
        );
        self.schedule.insert((check_at, id));
    }

    fn renew(&mut self, id: i64, expires_at: Instant, now: Instant, checkpoints: bool) {
        let Some(timer) = self.by_lease.get_mut(&id) else { return };
        timer.expires_at = expires_at;
        timer.blocked_before = self.blocked;
        if timer.check_at.is_some() {
            self.reschedule(id, next_check_at(now, expires_at, checkpoints));
        }
    }

    fn reschedule(&mut self, id: i64, at: Instant) {
        self.unschedule(id);
        if let Some(timer) = self.by_lease.get_mut(&id) {
            timer.check_at = Some(at);
            self.schedule.insert((at, id));
        }
    }

    fn unschedule(&mut self, id: i64) {
        if let Some(check_at) = self.by_lease.get_mut(&id).and_then(|timer| timer.check_at.take()) {
            self.schedule.remove(&(check_at, id));
        }
    }

    fn expire(&mut self, id: i64) {
        if let Some(timer) = self.by_lease.get_mut(&id) {
            timer.expired = true;
        }
    }

    /// A checkpoint that is not logged yet would still shorten a renewal that arrives before it.
    fn mark_checkpoint_pending(&mut self, id: i64) {
        if let Some(timer) = self.by_lease.get_mut(&id) {
            timer.checkpoint_index = PENDING_CHECKPOINT;
        }
    }

    fn remove(&mut self, id: i64) -> Option<LeaseTimer> {
        self.unschedule(id);
        self.by_lease.remove(&id)
    }
}

/// The next checkpoint time, after half the remaining TTL, or else the expiry time.
fn next_check_at(now: Instant, expires_at: Instant, checkpoints: bool) -> Instant {
    let interval = (expires_at.since(now) / 2).min(CHECKPOINT_INTERVAL);
    if checkpoints && interval >= CHECKPOINT_INTERVAL_MIN { now + interval } else { expires_at }
}

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(seconds.max(0).unsigned_abs())
}

/// Rounds up to whole seconds, so that a checkpoint never expires a lease early.
fn ceil_secs(duration: Duration) -> i64 {
    i64::try_from(duration.as_secs())
        .unwrap_or(i64::MAX)
        .saturating_add(i64::from(duration.subsec_nanos() > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_are_bucketed_by_ttl() {
        let mut counts = LeaseCounts::default();
        for ttl in [1, 2, 3, 4, 1 << 23, (1 << 23) + 1, 9_000_000_000] {
            counts.grant(ttl);
        }
        let mut ttls = [0; TTL_BUCKETS + 1];
        ttls[0] = 1;
        ttls[1] = 1;
        ttls[2] = 2;
        ttls[23] = 1;
        ttls[24] = 2;
        assert_eq!((counts.granted, counts.ttls), (7, ttls));
    }

    #[test]
    fn remaining_ttl_is_rounded_up() {
        assert_eq!(ceil_secs(Duration::from_millis(2001)), 3);
        assert_eq!(ceil_secs(Duration::from_secs(2)), 2);
        assert_eq!(ceil_secs(Duration::ZERO), 0);
    }
}
