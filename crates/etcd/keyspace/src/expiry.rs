//! Lease expiry timers, which run only on the leader (DESIGN 18). The replicated lease state is in [`crate::leases`].
//!
//! ```text
//!   granted or renewed ──▶ half the remaining TTL elapses (at most five minutes) ──▶ checkpoint, repeat
//!          ▲                                                          │
//!          │ keep-alive                                               ▼
//!          └───────────────────────────────────────────────────── TTL expires ──▶ LeaseRevoke, through the log
//! ```
//!
//! A new leader starts each timer from the last checkpointed TTL, so no lease expires early. With checkpoints, a leader change at
//! most doubles an idle lease's remaining time, and adds at most five minutes. (etcd resets leases to their full TTL by default.
//! Even with checkpoints it does so for TTLs under five minutes: etcd#9888.) A healthy client renews every third of the TTL and
//! causes no checkpoints.
//!
//! The generated commands are valid only in the current term: the replica proposes them, or drops them when the term ends.

use crate::leases::{Leases, StoredLeaseTtl};
use crate::{Command, LeaseCheckpoint};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use consensus::Instant;
use core::time::Duration;

/// Maximum number of expired leases revoked per batch.
const ENDED_AT_A_TIME: usize = 100;
/// Interval between batches. Allows 1,000 revocations per second, like etcd's leaseRevokeRate, with one log entry each.
const PAUSE: Duration = Duration::from_millis(100);
/// Maximum expirations per second after a leader change: three quarters of the revocation rate (etcd's Promote). This leaves time
/// to renew leases that were due together.
const ENDING_A_SECOND: usize = 750;
/// Maximum number of leases per checkpoint, as in etcd.
const CHECKPOINTED_AT_A_TIME: usize = 1000;
/// Maximum interval between checkpoints of an idle lease, as in etcd.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);
/// Minimum interval between checkpoints of a lease.
const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Delay before retrying a rejected revocation, such as during a CORRUPT alarm.
const REFUSED_PAUSE: Duration = Duration::from_secs(3);

/// Minimum stall that extends leases. Shorter ones are no worse than network latency.
const HEARD_LATE: Duration = Duration::from_millis(100);

/// Placeholder log index for a checkpoint that has not been proposed yet.
const DECIDED: u64 = u64::MAX;

/// Settings for the leader's lease timers. Not replicated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseFailoverSettings {
    /// Time that a new leader adds to every lease: one election timeout, during which clients may have been unable to renew
    /// (etcd's Promote).
    pub extension: Duration,
    /// Whether the leader checkpoints remaining TTLs in the log. Go members without `--experimental-enable-lease-checkpoint`
    /// never clear a checkpoint, so as leaders they would cap every later renewal at its value.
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
        /// The log holds a checkpoint from before this renewal, so the next leader could expire the lease early. Do not respond
        /// to the client until a checkpoint of 0 has been applied after it in this term.
        checkpointed: bool,
    },
    /// The lease has expired and its revocation is pending. Retry, because a new leader may still renew it first.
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
    /// Non-cumulative histogram of granted TTLs, with upper bounds of 1, 2, 4, 8, … seconds and an overflow bucket.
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
    pub(crate) tally: LeaseCounts,
    now: Instant,
    leading: Option<LeaseTimers>,
    #[cfg(feature = "mutants")]
    pub(crate) begins_whole: bool,
}

/// A leader's timers: one for each lease.
#[derive(Debug, Default)]
struct LeaseTimers {
    clocks: BTreeMap<i64, LeaseTimer>,
    /// The next check time of each lease that has no pending revocation.
    agenda: BTreeSet<(Instant, i64)>,
    /// Leases whose revocation this leader has proposed, for any reason, with its log index.
    ending: BTreeMap<i64, u64>,
    /// Earliest time for the next batch.
    rest: Instant,
}

#[derive(Clone, Copy, Debug)]
struct LeaseTimer {
    ends: Instant,
    /// The lease's time in `schedule`. `None` if its revocation is pending.
    look: Option<Instant>,
    /// Log index of the lease's last checkpoint in this term, or [`PENDING_CHECKPOINT`] if it is not in the log yet.
    noted: u64,
    /// This leader expired the lease.
    expired: bool,
}

impl LeaseExpiryTracker {
    pub(crate) fn tell_time(&mut self, now: Instant) {
        self.now = now;
    }

    pub(crate) fn now(&self) -> Instant {
        self.now
    }

    /// Extends every lease by the duration of a stall that blocked keep-alives.
    pub(crate) fn hold(&mut self, time: Duration) {
        if time < HEARD_LATE {
            return;
        }
        let Some(clocks) = &mut self.leading else { return };
        for clock in clocks.clocks.values_mut() {
            clock.ends = clock.ends + time;
            clock.look = clock.look.map(|look| look + time);
        }
        clocks.agenda = clocks.agenda.iter().map(|&(look, id)| (look + time, id)).collect();
    }

    /// Starts the timers on becoming leader, from each lease's checkpointed TTL plus the extension.
    pub(crate) fn lead(&mut self, now: Instant, leases: &Leases) {
        self.now = now;
        let settings = self.settings;
        let left = |terms: StoredLeaseTtl| if self.begins_whole() { terms.ttl } else { terms.left() };
        let mut ends: Vec<(Instant, i64)> =
            leases.terms().map(|(id, terms)| (now + seconds(left(terms).max(1)) + settings.extension, id)).collect();
        ends.sort_unstable();
        for later in ENDING_A_SECOND..ends.len() {
            ends[later].0 = ends[later].0.max(ends[later - ENDING_A_SECOND].0 + Duration::from_secs(1));
        }
        let mut clocks = LeaseTimers::default();
        for (ends, id) in ends {
            clocks.set(id, ends, now, settings.checkpoints);
        }
        self.leading = Some(clocks);
    }

    /// Injected bug for mutation testing: a new leader resets every lease to its full TTL.
    fn begins_whole(&self) -> bool {
        #[cfg(feature = "mutants")]
        return self.begins_whole;
        #[cfg(not(feature = "mutants"))]
        false
    }

    /// Discards all timers on losing leadership.
    pub(crate) fn abandon(&mut self) {
        self.leading = None;
    }

    pub(crate) fn granted(&mut self, id: i64, ttl: i64) {
        self.tally.grant(ttl);
        let Some(clocks) = &mut self.leading else { return };
        clocks.set(id, self.now + seconds(ttl), self.now, self.settings.checkpoints);
        // A client proposed the revocation before the grant was applied.
        if clocks.ending.contains_key(&id) {
            clocks.look_no_more(id);
        }
    }

    /// Called when the revocation at `index` is applied, whether or not it succeeds.
    pub(crate) fn ending(&mut self, id: i64, index: u64) {
        if let Some(clocks) = &mut self.leading
            && clocks.ending.get(&id).is_some_and(|&last| last <= index)
        {
            clocks.ending.remove(&id);
        }
    }

    pub(crate) fn ended(&mut self, id: i64) {
        self.tally.revoked += 1;
        if let Some(clock) = self.leading.as_mut().and_then(|clocks| clocks.remove(id)) {
            self.tally.expired += u64::from(clock.expired);
        }
    }

    /// Schedules a retry after a revocation was rejected.
    pub(crate) fn not_ended(&mut self, id: i64) {
        if let Some(clocks) = &mut self.leading
            && !clocks.ending.contains_key(&id)
        {
            clocks.look_again(id, self.now + REFUSED_PAUSE);
        }
    }

    /// Records that a command was proposed at `index`. A lease with a pending revocation, from any source, must not be revoked
    /// again: by then a new lease might have the same id.
    pub(crate) fn proposed(&mut self, index: u64, command: &Command) {
        let Some(clocks) = &mut self.leading else { return };
        match command {
            Command::LeaseRevoke { id } => {
                clocks.ending.insert(*id, index);
                clocks.look_no_more(*id);
            }
            Command::LeaseCheckpoint(checkpoints) => {
                for noted in checkpoints.iter().filter(|checkpoint| checkpoint.remaining_ttl > 0) {
                    if let Some(clock) = clocks.clocks.get_mut(&noted.id) {
                        clock.noted = index;
                    }
                }
            }
            _ => {}
        }
    }

    /// Handles a keep-alive. Call only after leadership is confirmed. `applied` is the last applied index.
    pub(crate) fn renew(&mut self, id: i64, terms: StoredLeaseTtl, applied: u64) -> Renewal {
        let Some(clocks) = &mut self.leading else { return Renewal::NotLeader };
        let Some(&clock) = clocks.clocks.get(&id) else { return Renewal::NotLeader };
        // etcd's Renew waits for an expired lease to be revoked, whether or not the revocation has been issued yet.
        if clock.ends <= self.now {
            return Renewal::Expired;
        }
        // A lease with a pending revocation is not rescheduled.
        clocks.renew(id, self.now + seconds(terms.ttl), self.now, self.settings.checkpoints);
        self.tally.renewed += 1;
        Renewal::Renewed { ttl: terms.ttl, checkpointed: terms.remaining_ttl > 0 || clock.noted > applied }
    }

    /// Seconds until expiry, truncated toward zero and negative if overdue. `None` unless this member is the leader.
    pub(crate) fn left(&self, id: i64) -> Option<i64> {
        let clock = self.leading.as_ref()?.clocks.get(&id)?;
        let (left, over) = (clock.ends.since(self.now).as_secs(), self.now.since(clock.ends).as_secs());
        Some(left as i64 - over as i64)
    }

    /// Orders leases as etcd lists them: by remaining TTL on the leader, by id elsewhere.
    pub(crate) fn in_order(&self, ids: impl Iterator<Item = i64>) -> Vec<i64> {
        let mut ids: Vec<i64> = ids.collect();
        if let Some(clocks) = &self.leading {
            ids.sort_by_key(|id| clocks.clocks.get(id).map(|clock| clock.ends));
        }
        ids
    }

    pub(crate) fn deadline(&self) -> Instant {
        let look = self.leading.as_ref().and_then(|clocks| Some((clocks.agenda.first()?.0, clocks.rest)));
        look.map_or(Instant::NEVER, |(look, rest)| look.max(rest))
    }

    /// Returns the revocations and checkpoints to propose now.
    pub(crate) fn due(&mut self, now: Instant, leases: &Leases) -> Vec<Command> {
        self.now = now;
        let mut due = Vec::new();
        let mut checkpoints = Vec::new();
        let Some(clocks) = &mut self.leading else { return due };
        if now < clocks.rest {
            return due;
        }
        while due.len() < ENDED_AT_A_TIME
            && checkpoints.len() < CHECKPOINTED_AT_A_TIME
            && let Some(&(look, id)) = clocks.agenda.first()
            && look <= now
        {
            let ends = clocks.clocks[&id].ends;
            if ends <= now {
                clocks.look_no_more(id);
                clocks.expire(id);
                due.push(Command::LeaseRevoke { id });
                continue;
            }
            clocks.look_again(id, next_look(now, ends, self.settings.checkpoints));
            let remaining_ttl = ceil(ends.since(now));
            if self.settings.checkpoints && leases.get(id).is_some_and(|terms| remaining_ttl < terms.left()) {
                checkpoints.push(LeaseCheckpoint { id, remaining_ttl });
                clocks.note_decided(id);
            }
        }
        if !checkpoints.is_empty() {
            due.push(Command::LeaseCheckpoint(checkpoints));
        }
        clocks.rest = now + PAUSE;
        due
    }
}

impl LeaseTimers {
    fn set(&mut self, id: i64, ends: Instant, now: Instant, checkpoints: bool) {
        let look = next_look(now, ends, checkpoints);
        self.clocks.insert(id, LeaseTimer { ends, look: Some(look), noted: 0, expired: false });
        self.agenda.insert((look, id));
    }

    fn renew(&mut self, id: i64, ends: Instant, now: Instant, checkpoints: bool) {
        let Some(clock) = self.clocks.get_mut(&id) else { return };
        clock.ends = ends;
        if clock.look.is_some() {
            self.look_again(id, next_look(now, ends, checkpoints));
        }
    }

    fn look_again(&mut self, id: i64, at: Instant) {
        self.look_no_more(id);
        if let Some(clock) = self.clocks.get_mut(&id) {
            clock.look = Some(at);
            self.agenda.insert((at, id));
        }
    }

    fn look_no_more(&mut self, id: i64) {
        if let Some(look) = self.clocks.get_mut(&id).and_then(|clock| clock.look.take()) {
            self.agenda.remove(&(look, id));
        }
    }

    fn expire(&mut self, id: i64) {
        if let Some(clock) = self.clocks.get_mut(&id) {
            clock.expired = true;
        }
    }

    /// A checkpoint that is not logged yet would still shorten a renewal that arrives before it.
    fn note_decided(&mut self, id: i64) {
        if let Some(clock) = self.clocks.get_mut(&id) {
            clock.noted = DECIDED;
        }
    }

    fn remove(&mut self, id: i64) -> Option<LeaseTimer> {
        self.look_no_more(id);
        self.clocks.remove(&id)
    }
}

/// The next checkpoint time, after half the remaining TTL, or else the expiry time.
fn next_look(now: Instant, ends: Instant, checkpoints: bool) -> Instant {
    let pause = (ends.since(now) / 2).min(CHECKPOINT_INTERVAL);
    if checkpoints && pause >= CHECKPOINT_INTERVAL_MIN { now + pause } else { ends }
}

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(seconds.max(0).unsigned_abs())
}

/// Rounds up to whole seconds, so that a checkpoint never expires a lease early.
fn ceil(span: Duration) -> i64 {
    i64::try_from(span.as_secs()).unwrap_or(i64::MAX).saturating_add(i64::from(span.subsec_nanos() > 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_are_counted_by_how_long_they_are() {
        let mut tally = LeaseCounts::default();
        for ttl in [1, 2, 3, 4, 1 << 23, (1 << 23) + 1, 9_000_000_000] {
            tally.grant(ttl);
        }
        let mut ttls = [0; TTL_BUCKETS + 1];
        (ttls[0], ttls[1], ttls[2], ttls[23], ttls[24]) = (1, 1, 2, 1, 2);
        assert_eq!((tally.granted, tally.ttls), (7, ttls));
    }

    #[test]
    fn what_is_left_is_rounded_up() {
        assert_eq!(ceil(Duration::from_millis(2001)), 3);
        assert_eq!(ceil(Duration::from_secs(2)), 2);
        assert_eq!(ceil(Duration::ZERO), 0);
    }
}
