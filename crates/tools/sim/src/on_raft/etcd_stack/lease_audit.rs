//! Computes when leases should expire, independently of the leader's own code.

use consensus::{Instant, SmallMap, SmallSet, StateMachine};
use keyspace::{Answer, AnswerOrError, Command, Keyspace, LeaseFailoverSettings, Query, ValueStore};
use std::time::Duration;

/// The leader must end an expired lease within this time. It pauses between revocations, and after a refused one.
const GRACE: Duration = Duration::from_secs(10);

/// The expected expiry times at one member while it leads.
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

    /// A new leader must start each lease with the remaining time from the log, or with up to the allowed extension more.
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
                    "lease {id:x} of {} s begins a term with {starts} s, when the log says {left}",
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

    /// A client's revocation goes into the log.
    pub(super) fn revoking(&mut self, id: i64) {
        self.ending.insert(id);
    }

    /// Checks a command that the leader issued because of a timer. Returns what is wrong, if anything.
    pub(super) fn decided(&mut self, now: Instant, command: &Command) -> Option<String> {
        let Command::LeaseRevoke { id } = command else { return None };
        self.ending.insert(*id);
        let (earliest, _) = self.clocks.get(id)?;
        (now < *earliest).then(|| format!("lease {id:x} is ended {:?} before its time", earliest.since(now)))
    }

    /// The leader looks at its clock at `now`, and did so last at `before`.
    pub(super) fn tell_time(&mut self, before: Instant, now: Instant) {
        if now.since(before) > Duration::from_secs(1) {
            self.resumed_at = now;
        }
    }

    /// A lease that should have ended long before `now`.
    pub(super) fn overdue(&self, now: Instant) -> Option<String> {
        if now <= self.resumed_at + GRACE {
            return None;
        }
        let late = |(id, (_, latest)): (&i64, &(Instant, Instant))| now > *latest + GRACE && !self.ending.contains(id);
        let (id, (_, latest)) = self.clocks.iter().find(|&(id, clock)| late((id, clock)))?;
        Some(format!("lease {id:x} ran out {:?} ago, and its leader has not ended it", now.since(*latest)))
    }
}
