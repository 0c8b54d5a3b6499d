//! Checks that each lease lasted for the TTL of every acknowledged renewal, by its client's clock, and expired once renewals
//! stopped.

use crate::etcd::under_load::chaos::linear::Log;
use crate::etcd::under_load::chaos::model::Key;
use std::collections::{HashMap, HashSet};

/// A lease as observed by its client. Times are nanoseconds on the test clock.
#[derive(Clone, Debug, Default)]
pub struct Leased {
    pub id: i64,
    /// The attached key, which no other client writes.
    pub key: Key,
    /// *Send* time and granted TTL, in seconds, of the grant and each acknowledged renewal.
    pub renewed: Vec<(u64, i64)>,
    /// Time at which the client requested revocation, whether or not it was acknowledged.
    pub revoked: Option<u64>,
}

impl Leased {
    /// Earliest allowed expiry time. A renewal takes effect no earlier than it was sent.
    fn alive_until(&self) -> u64 {
        self.renewed.iter().map(|&(sent, ttl)| sent + ttl.max(0) as u64 * 1_000_000_000).max().unwrap_or(0)
    }
}

/// Returns the number of expired leases. `deleted_at` maps each leased key to the time its deletion was first observed.
pub fn check(log: &Log, leases: &[Leased], seen: &HashMap<Key, u64>) -> Result<u32, String> {
    let mut living: HashSet<Key> = HashSet::new();
    for (_, change) in log.from(Log::FIRST) {
        match change.now {
            Some(held) if held.lease != 0 => drop(living.insert(change.key)),
            _ => drop(living.remove(&change.key)),
        }
    }
    let mut expired = 0;
    for lease in leases {
        let until = lease.alive_until().min(lease.revoked.unwrap_or(u64::MAX));
        if let Some(&at) = seen.get(&lease.key) {
            if at < until {
                return Err(format!(
                    "lease {:x} was revoked early: key {:08} was deleted at {at} ns, but must live until {until} ns: \
                     {lease:?}",
                    lease.id, lease.key
                ));
            }
            expired += u32::from(lease.revoked.is_none());
        }
        if living.contains(&lease.key) {
            return Err(format!("lease {:x} never expired after renewals stopped: {lease:?}", lease.id));
        }
    }
    Ok(expired)
}
