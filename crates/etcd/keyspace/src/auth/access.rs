//! Decides whether a call that was authorized when it began may continue.

use super::{AuthStore, User};
use crate::leases::Leases;
use crate::{KeyspaceError, PasswordHash, Query};
use alloc::collections::BTreeMap;
use bytes::Bytes;
use core::ops::RangeInclusive;

/// A member's copy of the users and roles, with the age of each password. It is not replicated.
#[derive(Debug)]
pub struct AccessRules {
    store: AuthStore,
    /// The auth revisions at which each password can have been set.
    password_revisions: BTreeMap<Bytes, RangeInclusive<u64>>,
}

impl AccessRules {
    /// The rules of a member that starts with `store`.
    pub fn new(store: &AuthStore) -> AccessRules {
        let password_revisions =
            store.users.keys().map(|name| (name.clone(), 0..=store.revision)).collect();
        AccessRules { store: store.clone(), password_revisions }
    }

    /// The rules after any number of changes. It compares the states, because a snapshot skips the
    /// entries in between.
    pub fn updated(&self, store: &AuthStore) -> AccessRules {
        let password_revision = |(name, user): (&Bytes, &User)| {
            let is_same = self
                .store
                .users
                .get(name)
                .is_some_and(|previous| previous.password == user.password);
            let known = self.password_revisions.get(name).filter(|_| is_same).cloned();
            (name.clone(), known.unwrap_or(self.store.revision + 1..=store.revision))
        };
        AccessRules {
            store: store.clone(),
            password_revisions: store.users.iter().map(password_revision).collect(),
        }
    }

    /// Whether the user was deleted or got a new password after authenticating at this auth
    /// revision.
    pub fn is_login_revoked(&self, user: &Bytes, revision: u64) -> bool {
        revision < self.password_revisions.get(user).map_or(self.store.revision, |set| *set.start())
    }

    /// Whether the user has had the same password since this auth revision. A member does not know
    /// that for the time before its start, or for the entries that a snapshot skipped.
    pub fn has_kept_password(&self, user: &Bytes, revision: u64) -> bool {
        self.password_revisions.get(user).is_some_and(|set| revision >= *set.end())
    }

    /// The hash of a user's current password.
    pub fn password(&self, user: &[u8]) -> Option<&PasswordHash> {
        self.store.users.get(user).map(|user| &user.password)
    }

    /// Checks that the user may run the query now. The keys of leases are not checked.
    pub fn authorize(&self, user: &Bytes, query: &Query) -> Result<(), KeyspaceError> {
        self.store.authorize_query(&Leases::default(), user, None, query)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(revision: u64, users: &[(&'static str, &'static str)]) -> AuthStore {
        let user = |password: &'static str| User {
            password: PasswordHash(password.into()),
            ..User::default()
        };
        let users = users.iter().map(|&(name, password)| (name.into(), user(password))).collect();
        AuthStore { revision, users, ..AuthStore::default() }
    }

    #[test]
    fn only_a_deletion_or_a_new_password_revokes_a_login() {
        let rules = AccessRules::new(&store(
            5,
            &[("same", "1"), ("changed", "1"), ("deleted", "1"), ("recreated", "")],
        ))
        .updated(&store(8, &[("same", "1"), ("changed", "2")]))
        .updated(&store(9, &[("same", "1"), ("changed", "2"), ("recreated", "")]));

        let revoked = |revision| {
            ["same", "changed", "deleted", "recreated"]
                .map(|user| rules.is_login_revoked(&user.into(), revision))
        };
        assert_eq!(revoked(4), [false, true, true, true]);
        assert!(
            !rules.is_login_revoked(&"changed".into(), 6),
            "the login may have followed the change in a replayed batch"
        );
        assert_eq!(revoked(8), [false, false, true, true]);
        assert_eq!(revoked(9), [false; 4]);
    }

    #[test]
    fn a_password_counts_as_kept_only_since_the_member_saw_it() {
        let rules = AccessRules::new(&store(5, &[("same", "1"), ("changed", "1")]))
            .updated(&store(8, &[("same", "1"), ("changed", "2")]))
            .updated(&store(9, &[("same", "1"), ("changed", "2")]));

        let kept = |revision| {
            ["same", "changed", "unknown"]
                .map(|user| rules.has_kept_password(&user.into(), revision))
        };
        assert_eq!(kept(4), [false; 3]);
        assert_eq!(kept(5), [true, false, false]);
        assert_eq!(kept(7), [true, false, false]);
        assert_eq!(kept(8), [true, true, false]);
    }
}
