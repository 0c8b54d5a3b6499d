//! Computes when leases should expire, independently of the leader's own code.

use consensus::{Instant, SmallMap, SmallSet, StateMachine};
use keyspace::{
    Command, Keyspace, KeyspaceResponse, KeyspaceResult, LeaseFailoverSettings, Query, ValueStore,
};
use std::time::Duration;

/// Maximum delay before the leader revokes an expired lease. The leader backs off between
/// revocations and after a rejected one.
const GRACE_PERIOD: Duration = Duration::from_secs(10);

/// Expected lease expiry times on the leader.
#[derive(Debug, Default)]
pub(super) struct LeaseAudit {
    is_leader: bool,
    /// For each lease: the earliest and the latest expected expiry.
    expiries: SmallMap<i64, (Instant, Instant)>,
    /// Leases that are being revoked.
    revoking: SmallSet<i64>,
    /// When the leader last resumed after a pause.
    resumed_at: Instant,
}

fn seconds(seconds: i64) -> Duration {
    Duration::from_secs(seconds.max(0).unsigned_abs())
}

impl LeaseAudit {
    pub(super) fn on_step_down(&mut self) {
        *self = LeaseAudit::default();
    }

    /// Checks that a new leader restarts each lease with the remaining TTL from the log, plus at
    /// most the allowed extension.
    pub(super) fn on_elected<V: ValueStore>(
        &mut self,
        now: Instant,
        machine: &Keyspace<V>,
    ) -> Option<String> {
        let extension = LeaseFailoverSettings::default().extension;
        *self = LeaseAudit { is_leader: true, ..LeaseAudit::default() };
        let Ok(KeyspaceResponse::Leases { ids, .. }) = machine.read(Query::Leases) else {
            return None;
        };
        let mut violation = None;
        for id in ids {
            let Ok(KeyspaceResponse::Lease { lease: Some(lease), .. }) =
                machine.read(Query::Lease { id, keys: false })
            else {
                continue;
            };
            let logged_ttl =
                if lease.remaining_ttl > 0 { lease.remaining_ttl } else { lease.granted_ttl };
            self.expiries
                .insert(id, (now + seconds(logged_ttl), now + seconds(logged_ttl) + extension));
            let initial_ttl = lease.expires_in.unwrap_or(i64::MIN);
            if initial_ttl < logged_ttl || initial_ttl > logged_ttl + extension.as_secs() as i64 {
                violation = Some(format!(
                    "lease {id:x} with TTL {} s starts the term with {initial_ttl} s remaining, \
                     but the log has {logged_ttl} s",
                    lease.granted_ttl
                ));
            }
        }
        violation
    }

    pub(super) fn applied(&mut self, now: Instant, command: &Command, response: &KeyspaceResult) {
        match (command.inner(), response) {
            (Command::LeaseGrant(_), Ok(KeyspaceResponse::LeaseGrant { id, ttl, .. }))
                if self.is_leader =>
            {
                self.expiries.insert(*id, (now + seconds(*ttl), now + seconds(*ttl)));
            }
            (Command::LeaseRevoke { id }, Ok(_)) => {
                self.expiries.remove(id);
                self.revoking.remove(id);
            }
            (Command::LeaseRevoke { id }, Err(_)) => {
                // The leader must retry within the grace period.
                self.revoking.remove(id);
                if let Some((_, latest)) = self.expiries.get_mut(id) {
                    *latest = now.max(*latest);
                }
            }
            _ => {}
        }
    }

    pub(super) fn renewed(&mut self, now: Instant, id: i64, ttl: i64) {
        self.expiries.insert(id, (now + seconds(ttl), now + seconds(ttl)));
    }

    /// Records that a client's revoke request is being proposed.
    pub(super) fn on_revoke(&mut self, id: i64) {
        self.revoking.insert(id);
    }

    /// Checks a timer-driven command from the leader. Returns the violation, if any.
    pub(super) fn check_issued(&mut self, now: Instant, command: &Command) -> Option<String> {
        let Command::LeaseRevoke { id } = command.inner() else { return None };
        self.revoking.insert(*id);
        let (earliest, _) = self.expiries.get(id)?;
        (now < *earliest)
            .then(|| format!("lease {id:x} expired {:?} too early", earliest.since(now)))
    }

    /// Detects a pause from two consecutive clock readings.
    pub(super) fn observe_time(&mut self, before: Instant, now: Instant) {
        if now.since(before) > Duration::from_secs(1) {
            self.resumed_at = now;
        }
    }

    /// Reports a lease that expired more than the grace period before `now`.
    pub(super) fn overdue(&self, now: Instant) -> Option<String> {
        if now <= self.resumed_at + GRACE_PERIOD {
            return None;
        }
        let late = |(id, (_, latest)): (&i64, &(Instant, Instant))| {
            now > *latest + GRACE_PERIOD && !self.revoking.contains(id)
        };
        let (id, (_, latest)) = self.expiries.iter().find(|&(id, expiry)| late((id, expiry)))?;
        Some(format!(
            "lease {id:x} expired {:?} ago, but the leader has not revoked it",
            now.since(*latest)
        ))
    }
}
