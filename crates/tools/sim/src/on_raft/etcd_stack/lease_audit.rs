//! Computes when leases should expire, independently of the leader's own code.

use consensus::{Instant, SmallMap, SmallSet, StateMachine};
use keyspace::{Answer, AnswerOrError, Command, Keyspace, LeaseFailoverSettings, Query, ValueStore};
use std::time::Duration;

/// Maximum delay before the leader revokes an expired lease. The leader backs off between revocations and after a rejected one.
const GRACE: Duration = Duration::from_secs(10);

/// Expected lease expiry times on the leader.
#[derive(Debug, Default)]
pub(super) struct LeaseAudit {
    leading: bool,
    /// For each lease: the earliest and the latest expected expiry.
    clocks: SmallMap<i64, (Instant, Instant)>,
    /// Leases that are being revoked.
    ending: SmallSet<i64>,
    /// When the leader last resumed after a pause.
    resumed_at: Instant,
}

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(seconds.max(0).unsigned_abs())
}

impl LeaseAudit {
    pub(super) fn abandon(&mut self) {
        *self = LeaseAudit::default();
    }

    /// Checks that a new leader restarts each lease with the remaining TTL from the log, plus at most the allowed extension.
    pub(super) fn lead<V: ValueStore>(&mut self, now: Instant, machine: &Keyspace<V>) -> Option<String> {
        let extension = LeaseFailoverSettings::default().extension;
        *self = LeaseAudit { leading: true, ..LeaseAudit::default() };
        let Ok(Answer::Leases { ids, .. }) = machine.read(Query::Leases) else { return None };
        let mut wrong = None;
        for id in ids {
            let Ok(Answer::Lease { lease: Some(lease), .. }) = machine.read(Query::Lease { id, keys: false }) else { continue };
            let left = if lease.remaining_ttl > 0 { lease.remaining_ttl } else { lease.granted_ttl };
            self.clocks.insert(id, (now + seconds(left), now + seconds(left) + extension));
            let starts = lease.left.unwrap_or(i64::MIN);
            if starts < left || starts > left + extension.as_secs() as i64 {
                wrong = Some(format!(
                    "lease {id:x} with TTL {} s starts the term with {starts} s remaining, but the log has {left} s",
                    lease.granted_ttl
                ));
            }
        }
        wrong
    }

    pub(super) fn applied(&mut self, now: Instant, command: &Command, response: &AnswerOrError) {
        match (command, response) {
            (Command::LeaseGrant(_), Ok(Answer::LeaseGrant { id, ttl, .. })) if self.leading => {
                self.clocks.insert(*id, (now + seconds(*ttl), now + seconds(*ttl)));
            }
            (Command::LeaseRevoke { id }, Ok(_)) => {
                self.clocks.remove(id);
                self.ending.remove(id);
            }
            (Command::LeaseRevoke { id }, Err(_)) => drop(self.ending.remove(id)),
            _ => {}
        }
    }

    pub(super) fn renewed(&mut self, now: Instant, id: i64, ttl: i64) {
        self.clocks.insert(id, (now + seconds(ttl), now + seconds(ttl)));
    }

    /// Records that a client's revoke request is being proposed.
    pub(super) fn revoking(&mut self, id: i64) {
        self.ending.insert(id);
    }

    /// Checks a timer-driven command from the leader. Returns the violation, if any.
    pub(super) fn decided(&mut self, now: Instant, command: &Command) -> Option<String> {
        let Command::LeaseRevoke { id } = command else { return None };
        self.ending.insert(*id);
        let (earliest, _) = self.clocks.get(id)?;
        (now < *earliest).then(|| format!("lease {id:x} expired {:?} too early", earliest.since(now)))
    }

    /// Detects a pause from two consecutive clock readings.
    pub(super) fn tell_time(&mut self, before: Instant, now: Instant) {
        if now.since(before) > Duration::from_secs(1) {
            self.resumed_at = now;
        }
    }

    /// Reports a lease that expired more than the grace period before `now`.
    pub(super) fn overdue(&self, now: Instant) -> Option<String> {
        if now <= self.resumed_at + GRACE {
            return None;
        }
        let late = |(id, (_, latest)): (&i64, &(Instant, Instant))| now > *latest + GRACE && !self.ending.contains(id);
        let (id, (_, latest)) = self.clocks.iter().find(|&(id, clock)| late((id, clock)))?;
        Some(format!("lease {id:x} expired {:?} ago, but the leader has not revoked it", now.since(*latest)))
    }
}
