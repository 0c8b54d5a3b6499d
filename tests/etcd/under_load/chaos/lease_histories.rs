//! Checks that each lease lasted for the TTL of every acknowledged renewal, by its client's clock, and expired once renewals
//! stopped.

use crate::etcd::under_load::chaos::linearizability::Log;
use crate::etcd::under_load::chaos::model::Key;
use std::collections::{HashMap, HashSet};

/// A lease as observed by its client. Times are nanoseconds on the test clock.
#[derive(Clone, Debug, Default)]
pub struct LeaseHistory {
    pub id: i64,
    /// The attached key, which no other client writes.
    pub key: Key,
    /// *Send* time and granted TTL, in seconds, of the grant and each acknowledged renewal.
    pub renewals: Vec<(u64, i64)>,
    /// Time at which the client requested revocation, whether or not it was acknowledged.
    pub revoked_at: Option<u64>,
}

impl LeaseHistory {
    /// Earliest allowed expiry time. A renewal takes effect no earlier than it was sent.
    fn alive_until(&self) -> u64 {
        self.renewals.iter().map(|&(sent, ttl)| sent + ttl.max(0) as u64 * 1_000_000_000).max().unwrap_or(0)
    }
}

/// Returns the number of expired leases. `deleted_at` maps each leased key to the time its deletion was first observed.
pub fn check(log: &Log, leases: &[LeaseHistory], deleted_at: &HashMap<Key, u64>) -> Result<u32, String> {
    let mut live_keys: HashSet<Key> = HashSet::new();
    for (_, change) in log.from(Log::FIRST) {
        match change.current {
            Some(entry) if entry.lease != 0 => drop(live_keys.insert(change.key)),
            _ => drop(live_keys.remove(&change.key)),
        }
    }
    let mut expired = 0;
    for lease in leases {
        let until = lease.alive_until().min(lease.revoked_at.unwrap_or(u64::MAX));
        if let Some(&at) = deleted_at.get(&lease.key) {
            if at < until {
                return Err(format!(
                    "lease {:x} was revoked early: key {:08} was deleted at {at} ns, but must live until {until} ns: \
                     {lease:?}",
                    lease.id, lease.key
                ));
            }
            expired += u32::from(lease.revoked_at.is_none());
        }
        if live_keys.contains(&lease.key) {
            return Err(format!("lease {:x} never expired after renewals stopped: {lease:?}", lease.id));
        }
    }
    Ok(expired)
}
