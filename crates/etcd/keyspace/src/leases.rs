//! Lease data: the granted leases and their attached keys. Their timers are kept elsewhere.

use crate::row::encode_lease;
use crate::{KeyspaceError, TimeToLiveResult};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::SmallMap;
use core::ops::Bound;

/// Maximum lease TTL in seconds (etcd's MaxLeaseTTL).
const MAX_TTL: i64 = 9_000_000_000;

/// The TTL of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StoredLeaseTtl {
    /// The granted TTL in seconds.
    pub ttl: i64,
    /// The remaining TTL in seconds at the last checkpoint, or 0 without one.
    pub remaining_ttl: i64,
}

impl StoredLeaseTtl {
    /// The TTL in seconds from which a new leader starts the timer.
    pub(crate) fn effective_ttl(&self) -> i64 {
        if self.remaining_ttl > 0 { self.remaining_ttl } else { self.ttl }
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
struct Lease {
    ttls: StoredLeaseTtl,
    keys: BTreeSet<Bytes>,
}

/// The table of leases.
#[derive(Debug)]
pub(crate) struct Leases {
    leases: BTreeMap<i64, Lease>,
    /// For each snapshot in progress, the prior state of the leases changed since it started.
    /// `None` if the lease did not exist.
    pre_images: SmallMap<u64, BTreeMap<i64, Option<StoredLeaseTtl>>>,
    /// The leases changed since the last flush. `None` if dirty tracking is disabled.
    dirty: Option<BTreeSet<i64>>,
    /// Minimum granted TTL in seconds.
    pub(crate) min_ttl: i64,
}

impl Default for Leases {
    fn default() -> Leases {
        // 1.5 times the default election timeout of one second, rounded up.
        Leases { leases: BTreeMap::new(), pre_images: SmallMap::new(), dirty: None, min_ttl: 2 }
    }
}

impl Leases {
    pub(crate) fn contains(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    pub(crate) fn get(&self, id: i64) -> Option<StoredLeaseTtl> {
        self.leases.get(&id).map(|lease| lease.ttls)
    }

    /// All leases, ordered by id.
    pub(crate) fn ttls(&self) -> impl Iterator<Item = (i64, StoredLeaseTtl)> {
        self.leases.iter().map(|(&id, lease)| (id, lease.ttls))
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = i64> {
        self.leases.keys().copied()
    }

    /// The first key of a lease that does not precede `from`.
    pub(crate) fn first_key(&self, id: i64, from: &[u8]) -> Option<&Bytes> {
        let bounds = (Bound::Included(from), Bound::Unbounded);
        self.leases.get(&id)?.keys.range::<[u8], _>(bounds).next()
    }

    pub(crate) fn time_to_live(&self, id: i64, with_keys: bool) -> Option<TimeToLiveResult> {
        let lease = self.leases.get(&id)?;
        Some(TimeToLiveResult {
            id,
            granted_ttl: lease.ttls.ttl,
            remaining_ttl: lease.ttls.remaining_ttl,
            expires_in: None,
            keys: if with_keys { lease.keys.iter().cloned().collect() } else { Default::default() },
        })
    }

    /// Creates a lease and returns its granted TTL.
    pub(crate) fn grant(&mut self, id: i64, ttl: i64) -> Result<i64, KeyspaceError> {
        if id == 0 {
            return Err(KeyspaceError::LeaseNotFound);
        }
        if ttl > MAX_TTL {
            return Err(KeyspaceError::LeaseTtlTooLarge);
        }
        if self.contains(id) {
            return Err(KeyspaceError::LeaseExists);
        }
        let ttl = ttl.max(self.min_ttl);
        self.before_change(id);
        self.restore(id, StoredLeaseTtl { ttl, remaining_ttl: 0 });
        Ok(ttl)
    }

    /// Detaches and returns the first key of a lease being revoked.
    pub(crate) fn take_key(&mut self, id: i64) -> Option<Bytes> {
        self.leases.get_mut(&id)?.keys.pop_first()
    }

    /// Removes a lease whose keys have all been detached.
    pub(crate) fn remove(&mut self, id: i64) {
        self.before_change(id);
        self.leases.remove(&id);
    }

    /// Records a lease's remaining TTL. Ignores unknown leases.
    pub(crate) fn checkpoint(&mut self, id: i64, remaining_ttl: i64) {
        self.before_change(id);
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.ttls.remaining_ttl = remaining_ttl;
        }
    }

    pub(crate) fn attach(&mut self, id: i64, key: Bytes) {
        let lease = self.leases.get_mut(&id).expect("lease was validated before attaching");
        lease.keys.insert(key);
    }

    pub(crate) fn detach(&mut self, id: i64, key: &Bytes) {
        if let Some(lease) = self.leases.get_mut(&id) {
            lease.keys.remove(key);
        }
    }

    /// Starts tracking changed leases for flushes.
    pub(crate) fn enable_dirty_tracking(&mut self) {
        self.dirty = Some(BTreeSet::new());
    }

    /// Takes the rows of the leases changed since the last call. `None` for revoked leases.
    pub(crate) fn take_dirty(&mut self) -> Vec<(i64, Option<Bytes>)> {
        let dirty = self.dirty.as_mut().map(core::mem::take).unwrap_or_default();
        let row = |ttls: StoredLeaseTtl| {
            let mut row = Vec::new();
            encode_lease(ttls, &mut row);
            Bytes::from(row)
        };
        dirty
            .into_iter()
            .map(|id| (id, self.leases.get(&id).map(|lease| row(lease.ttls))))
            .collect()
    }

    /// Restores a lease from a snapshot.
    pub(crate) fn restore(&mut self, id: i64, ttls: StoredLeaseTtl) {
        if let Some(dirty) = &mut self.dirty {
            dirty.insert(id);
        }
        self.leases.insert(id, Lease { ttls, keys: BTreeSet::new() });
    }

    /// Starts preserving the prior state of changed leases for `snapshot`.
    pub(crate) fn pin(&mut self, snapshot: u64) {
        self.pre_images.insert(snapshot, BTreeMap::new());
    }

    pub(crate) fn unpin(&mut self, snapshot: u64) {
        self.pre_images.remove(&snapshot);
    }

    /// The first lease after `after` that existed when `snapshot` began, as it was then.
    pub(crate) fn next_pinned(
        &self,
        snapshot: u64,
        mut after: Option<i64>,
    ) -> Option<(i64, StoredLeaseTtl)> {
        let pre_images = self.pre_images.get(&snapshot)?;
        loop {
            let bounds = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
            let current =
                self.leases.range(bounds).next().map(|(&id, lease)| (id, Some(lease.ttls)));
            let saved = pre_images.range(bounds).next().map(|(&id, &ttls)| (id, ttls));
            let (id, ttls) = match (current, saved) {
                (Some(current), Some(saved)) if current.0 < saved.0 => current,
                (_, Some(saved)) => saved,
                (current, None) => current?,
            };
            if let Some(ttls) = ttls {
                return Some((id, ttls));
            }
            after = Some(id);
        }
    }

    fn before_change(&mut self, id: i64) {
        if let Some(dirty) = &mut self.dirty {
            dirty.insert(id);
        }
        for pre_images in self.pre_images.values_mut() {
            pre_images.entry(id).or_insert_with(|| self.leases.get(&id).map(|lease| lease.ttls));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use alloc::vec::Vec;

    fn pinned(leases: &Leases) -> Vec<(i64, i64)> {
        let next = |after: Option<i64>| leases.next_pinned(7, after);
        let mut all = Vec::new();
        let mut found = next(None);
        while let Some((id, ttls)) = found {
            all.push((id, ttls.ttl + ttls.remaining_ttl));
            found = next(Some(id));
        }
        all
    }

    #[test]
    fn grant_validates_and_applies_minimum_ttl() {
        let mut leases = Leases::default();
        assert_eq!(leases.grant(0, 10), Err(KeyspaceError::LeaseNotFound));
        assert_eq!(leases.grant(1, MAX_TTL + 1), Err(KeyspaceError::LeaseTtlTooLarge));
        assert_eq!(leases.grant(1, MAX_TTL), Ok(MAX_TTL));
        assert_eq!(leases.grant(1, 10), Err(KeyspaceError::LeaseExists));
        assert_eq!(leases.grant(2, -5), Ok(2));
    }

    #[test]
    fn snapshot_sees_leases_as_of_its_start() {
        let mut leases = Leases::default();
        for id in [1, 3, 5, 7] {
            leases.grant(id, id * 100).unwrap();
        }
        let expected = vec![(1, 100), (3, 300), (5, 500), (7, 700)];
        leases.pin(7);
        assert_eq!(pinned(&leases), expected);
        leases.remove(1);
        leases.remove(5);
        leases.grant(2, 200).unwrap();
        leases.grant(5, 555).unwrap();
        leases.checkpoint(7, 1);
        leases.remove(2);
        assert_eq!(pinned(&leases), expected);
        leases.unpin(7);
    }
}
