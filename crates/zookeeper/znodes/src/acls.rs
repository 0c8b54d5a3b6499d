//! Interned, reference-counted ACLs (Java: `ReferenceCountedACLCache`).

use crate::{Acl, Id, Permissions};
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

/// The key of an ACL, in memory and in snapshots.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct AclKey(pub(crate) u32);

impl AclKey {
    /// The open ACL, which needs no cache entry. Stored as −1 in snapshots.
    pub(crate) const OPEN: AclKey = AclKey(u32::MAX);

    /// The key as stored in a snapshot.
    pub(crate) fn number(self) -> i64 {
        if self == AclKey::OPEN { -1 } else { i64::from(self.0) }
    }
}

/// An entry that grants `permissions` to `world:anyone`.
pub(crate) fn anyone(permissions: Permissions) -> Acl {
    Acl { permissions, id: Id { scheme: "world".into(), id: "anyone".into() } }
}

/// Replaces an ACL that a snapshot lacks, and denies all access. An empty ACL would allow
/// everything. Later snapshots store it like any other ACL.
pub(crate) fn placeholder() -> Vec<Acl> {
    vec![anyone(Permissions(0))]
}

/// All ACLs in use.
pub(crate) struct Acls {
    by_key: BTreeMap<AclKey, SharedAcl>,
    keys: BTreeMap<Arc<[Acl]>, AclKey>,
    last: u32,
    open: Arc<[Acl]>,
    empty: Arc<[Acl]>,
}

struct SharedAcl {
    acl: Arc<[Acl]>,
    ref_count: u32,
}

impl Acls {
    pub(crate) fn new() -> Acls {
        Acls {
            by_key: BTreeMap::new(),
            keys: BTreeMap::new(),
            last: 0,
            open: vec![anyone(Permissions::ALL)].into(),
            empty: Vec::new().into(),
        }
    }

    pub(crate) fn get(&self, key: AclKey) -> &Arc<[Acl]> {
        if key == AclKey::OPEN {
            return &self.open;
        }
        &self.by_key.get(&key).expect("referenced ACL is cached").acl
    }

    /// The empty ACL, for events that do not involve a parent.
    pub(crate) fn empty(&self) -> &Arc<[Acl]> {
        &self.empty
    }

    /// Interns an ACL, increments its reference count, and returns its key.
    pub(crate) fn acquire(&mut self, acl: Vec<Acl>) -> AclKey {
        if let Some(&key) = self.keys.get(acl.as_slice()) {
            self.acquire_key(key);
            return key;
        }
        self.last += 1;
        assert!(self.last < AclKey::OPEN.0, "ACL keys exhausted");
        let key = AclKey(self.last);
        self.insert(key, acl.into(), 1);
        key
    }

    /// Increments an ACL's reference count.
    pub(crate) fn acquire_key(&mut self, key: AclKey) {
        if key != AclKey::OPEN {
            self.by_key.get_mut(&key).expect("referenced ACL is cached").ref_count += 1;
        }
    }

    /// Decrements an ACL's reference count, and removes the ACL at zero.
    pub(crate) fn release(&mut self, key: AclKey) {
        if key == AclKey::OPEN {
            return;
        }
        let shared = self.by_key.get_mut(&key).expect("referenced ACL is cached");
        shared.ref_count -= 1;
        if shared.ref_count == 0 {
            self.remove(key);
        }
    }

    /// Removes ACLs that were restored from a snapshot but are not referenced by any node.
    pub(crate) fn remove_unused(&mut self) {
        let unused: Vec<AclKey> = self
            .by_key
            .iter()
            .filter(|(_, shared)| shared.ref_count == 0)
            .map(|(&key, _)| key)
            .collect();
        for key in unused {
            self.remove(key);
        }
    }

    /// Inserts an ACL from a snapshot. Returns `None` if the key is taken.
    pub(crate) fn restore(&mut self, key: AclKey, acl: Vec<Acl>) -> Option<()> {
        if self.by_key.contains_key(&key) || key == AclKey::OPEN {
            return None;
        }
        self.insert(key, acl.into(), 0);
        self.last = self.last.max(key.0);
        Some(())
    }

    /// The highest key assigned so far.
    pub(crate) fn last(&self) -> AclKey {
        AclKey(self.last)
    }

    pub(crate) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &[Acl]> {
        self.by_key.values().map(|shared| &*shared.acl)
    }

    /// All ACLs, sorted by key.
    pub(crate) fn to_vec(&self) -> Vec<(AclKey, Arc<[Acl]>)> {
        self.by_key.iter().map(|(&key, shared)| (key, shared.acl.clone())).collect()
    }

    fn insert(&mut self, key: AclKey, acl: Arc<[Acl]>, ref_count: u32) {
        // Java snapshots may contain duplicate ACLs. Lookups return the later key.
        self.keys.insert(acl.clone(), key);
        self.by_key.insert(key, SharedAcl { acl, ref_count });
    }

    fn remove(&mut self, key: AclKey) {
        let shared = self.by_key.remove(&key).expect("referenced ACL is cached");
        if self.keys.get(&shared.acl) == Some(&key) {
            self.keys.remove(&shared.acl);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acl_is_removed_with_last_reference() {
        let mut acls = Acls::new();
        let read_acl = || vec![anyone(Permissions::READ)];
        let key = acls.acquire(read_acl());
        assert_eq!(acls.acquire(read_acl()), key);
        acls.release(key);
        assert_eq!(acls.get(key)[..], read_acl()[..]);
        acls.release(key);
        assert_eq!(acls.len(), 0);
        assert!(acls.acquire(read_acl()) > key, "keys are never reused");
    }
}
