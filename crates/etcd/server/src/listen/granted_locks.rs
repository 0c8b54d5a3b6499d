//! Remembers recent successful Lock and Campaign calls, for
//! [`etcd_member::CandidateKey::on_enqueued`].

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicI64, Ordering};

/// Maximum number of remembered keys.
const SLOTS: usize = 1024;

/// Create revisions by the hash of their key. A collision is harmless, because no two calls create
/// their keys in one revision.
pub(super) struct GrantedLocks {
    hasher: BuildHasherDefault<DefaultHasher>,
    slots: [AtomicI64; SLOTS],
}

impl GrantedLocks {
    pub(super) fn new() -> GrantedLocks {
        GrantedLocks {
            hasher: BuildHasherDefault::new(),
            slots: [const { AtomicI64::new(0) }; SLOTS],
        }
    }

    pub(super) fn insert(&self, key: &[u8], created: i64) {
        self.slot(key).store(created, Ordering::Relaxed);
    }

    pub(super) fn get(&self, key: &[u8]) -> i64 {
        self.slot(key).load(Ordering::Relaxed)
    }

    fn slot(&self, key: &[u8]) -> &AtomicI64 {
        &self.slots[self.hasher.hash_one(key) as usize % SLOTS]
    }
}
