//! Checks that each lease lasted for the TTL of every acknowledged renewal, by its client's clock,
//! and expired once renewals stopped.
//!
//! A deposed Go leader can acknowledge a renewal that its successor never sees, and revoke a lease
//! that its successor has renewed (etcd#15247). So a lease may end early if it has outlasted the
//! term of a Go leader.

use super::linearizability::Log;
use super::model::Key;
use std::collections::{BTreeSet, HashMap, HashSet};

/// A lease as observed by its client. Times are nanoseconds on the test clock.
#[derive(Clone, Debug, Default)]
pub struct LeaseHistory {
    pub id: i64,
    /// The Raft term of the grant.
    pub term: u64,
    /// The attached key, which no other client writes.
    pub key: Key,
    /// *Send* time and granted TTL, in seconds, of the grant and each acknowledged renewal.
    pub renewals: Vec<(u64, i64)>,
    /// Time at which the client requested revocation, whether or not it was acknowledged.
    pub revoked_at: Option<u64>,
}

/// The first report of the deletion of a leased key.
#[derive(Clone, Copy, Debug)]
pub struct Deletion {
    pub at: u64,
    pub term: u64,
}

impl LeaseHistory {
    /// Earliest allowed expiry time. A renewal takes effect no earlier than it was sent.
    fn alive_until(&self) -> u64 {
        self.renewals
            .iter()
            .map(|&(sent, ttl)| sent + ttl.max(0) as u64 * 1_000_000_000)
            .max()
            .unwrap_or(0)
    }
}

/// Returns the number of expired leases. `go_terms` has the terms with a Go leader.
pub fn check(
    log: &Log,
    leases: &[LeaseHistory],
    deletions: &HashMap<Key, Deletion>,
    go_terms: &BTreeSet<u64>,
) -> Result<u32, String> {
    let mut live_keys: HashSet<Key> = HashSet::new();
    for (_, change) in log.from(log.first) {
        match change.current {
            Some(entry) if entry.lease != 0 => drop(live_keys.insert(change.key)),
            _ => drop(live_keys.remove(&change.key)),
        }
    }
    let mut expired = 0;
    for lease in leases {
        let until = lease.alive_until().min(lease.revoked_at.unwrap_or(u64::MAX));
        if let Some(&Deletion { at, term }) = deletions.get(&lease.key) {
            if at < until && !(lease.term..term).any(|term| go_terms.contains(&term)) {
                return Err(format!(
                    "lease {:x} was revoked early: key {:08} was deleted at {at} ns, but must live \
                     until {until} ns: {lease:?}",
                    lease.id, lease.key
                ));
            }
            expired += u32::from(lease.revoked_at.is_none());
        }
        if live_keys.contains(&lease.key) {
            return Err(format!(
                "lease {:x} never expired after renewals stopped: {lease:?}",
                lease.id
            ));
        }
    }
    Ok(expired)
}
