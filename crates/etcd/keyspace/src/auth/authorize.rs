//! Permission checks, following authApplierV3 in etcd 3.5.33 (server/etcdserver/apply_auth.go).
//!
//! | Request | Required permission |
//! |---|---|
//! | range | read on the range |
//! | put | write on the key and on all keys of its lease; read on the key if `prev_kv` is set |
//! | delete | write on the range; also read if `prev_kv` is set |
//! | transaction | the above for all operations in both branches, at any depth; read on compared keys |
//! | lease revoke | write on all attached keys |
//! | users and roles | `root`, except that users may read their own record and roles |
//! | auth status | none |
//!
//! Older Go members skip some of these checks, and so does every member of their cluster
//! ([`crate::release`]). Before 3.7, only the Go member that received a write transaction checks
//! its reads. So the receiving server checks [`PermissionQuery::Write`] before it proposes such a
//! command, which always makes every check.

use super::reversed_range::{PermissionTree, TieBreak};
use super::spans::{SpanEnd, cover};
use super::{AuthError, AuthRequest, AuthStore, Caller, PermissionQuery, ROOT, User};
use crate::leases::Leases;
use crate::release::Fix;
use crate::{
    Command, DeleteRangeRequest, GoRelease, Keyspace, KeyspaceError, Op, PutRequest, Query,
    TxnRequest, ValueStore,
};
use alloc::collections::BTreeSet;
use bytes::Bytes;
use core::cell::{OnceCell, RefCell};

/// The kind of access to a key or a range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Access {
    Read,
    Write,
}

/// Checks the permissions of one caller, for one request.
struct Authorizer<'a> {
    store: &'a AuthStore,
    leases: &'a Leases,
    caller: &'a Caller,
    tie_break: TieBreak,
    /// The release whose checks apply, or `None` for all checks.
    release: Option<GoRelease>,
    memo: Memo,
}

/// Expensive results, which the operations of a transaction share.
#[derive(Default)]
struct Memo {
    /// The caller's read and write permissions, for reversed ranges.
    trees: [OnceCell<PermissionTree>; 2],
    /// The leases whose keys the caller may write.
    writable_leases: RefCell<BTreeSet<i64>>,
}

impl<V: ValueStore> Keyspace<V> {
    /// Checks that the caller may run the command.
    pub(crate) fn authorize(
        &self,
        release: Option<GoRelease>,
        caller: Option<&Caller>,
        command: &Command,
    ) -> Result<(), KeyspaceError> {
        if !self.auth.store.is_enabled() || self.alarms.is_auth_suspended() {
            return Ok(());
        }
        let anonymous = Caller::default();
        self.authorizer(release, caller.unwrap_or(&anonymous))
            .command(command)
            .map_err(KeyspaceError::from)
    }

    /// Checks that the user may run the query. `revision` is the token's auth revision, or `None`
    /// if the user was looked up by name.
    pub(crate) fn authorize_query(
        &self,
        user: &Bytes,
        revision: Option<u64>,
        query: &Query,
    ) -> Result<(), KeyspaceError> {
        self.auth.store.authorize_query(&self.leases, user, revision, query)
    }

    /// Checks that the user may watch these keys.
    pub fn authorize_watch(
        &self,
        user: &Bytes,
        revision: Option<u64>,
        key: &Bytes,
        range_end: &Bytes,
    ) -> Result<(), AuthError> {
        // An empty key means the smallest possible key.
        let key = if key.is_empty() { &Bytes::from_static(b"\0") } else { key };
        let caller =
            Caller { user: user.clone(), revision: revision.unwrap_or(self.auth.store.revision) };
        self.authorizer(None, &caller).range(Access::Read, key, range_end)
    }

    fn authorizer<'a>(&'a self, release: Option<GoRelease>, caller: &'a Caller) -> Authorizer<'a> {
        let tie_break =
            if self.is_at_least(release, 7) { TieBreak::EndKey } else { TieBreak::Insertion };
        Authorizer {
            store: &self.auth.store,
            leases: &self.leases,
            caller,
            tie_break,
            release,
            memo: Memo::default(),
        }
    }
}

impl AuthStore {
    /// See [`Keyspace::authorize_query`].
    pub(crate) fn authorize_query(
        &self,
        leases: &Leases,
        user: &Bytes,
        revision: Option<u64>,
        query: &Query,
    ) -> Result<(), KeyspaceError> {
        if !self.is_enabled() {
            return Ok(());
        }
        let caller = Caller { user: user.clone(), revision: revision.unwrap_or(self.revision) };
        // A query changes nothing, so members need not agree on the tie-break.
        let authorizer = Authorizer {
            store: self,
            leases,
            caller: &caller,
            tie_break: TieBreak::Insertion,
            release: None,
            memo: Memo::default(),
        };
        match query {
            Query::Range(range) => authorizer.range(Access::Read, &range.key, &range.range_end)?,
            Query::Txn(txn) => authorizer.txn(txn)?,
            Query::CheckPermission(permission) => authorizer.permission(permission)?,
            _ => {}
        }
        // As in etcd (doSerialize), only queries that return keys reject a stale token. `root` is
        // exempt when reading a lease's keys.
        let reads_keys = match query {
            Query::Range(_) | Query::Txn(_) => true,
            Query::CheckPermission(PermissionQuery::ReadLease(_)) => {
                authorizer.require_root().is_err()
            }
            _ => false,
        };
        if reads_keys && caller.revision != 0 && caller.revision != self.revision {
            Err(AuthError::OldRevision.into())
        } else {
            Ok(())
        }
    }
}

impl Authorizer<'_> {
    fn command(&self, command: &Command) -> Result<(), AuthError> {
        match command {
            Command::Put(put) => self.put(put),
            Command::DeleteRange(delete) => self.delete(delete),
            Command::Txn(txn) => self.txn(txn),
            Command::Range(range) => self.range(Access::Read, &range.key, &range.range_end),
            Command::LeaseRevoke { id } => self.write_lease(*id),
            Command::Auth(request) => self.auth(request),
            _ => Ok(()),
        }
    }

    /// etcd's isOpPermitted.
    fn range(&self, access: Access, key: &Bytes, range_end: &Bytes) -> Result<(), AuthError> {
        if !self.store.is_enabled() {
            return Ok(());
        }
        if self.caller.revision == 0 {
            return Err(AuthError::UserEmpty);
        }
        if self.caller.revision < self.store.revision {
            return Err(AuthError::OldRevision);
        }
        let user = self.user().ok_or(AuthError::PermissionDenied)?;
        if user.is_root() || self.covers(user, access, key, range_end) {
            Ok(())
        } else {
            Err(AuthError::PermissionDenied)
        }
    }

    fn covers(&self, user: &User, access: Access, key: &Bytes, range_end: &Bytes) -> bool {
        let roles = user.roles.iter().filter_map(|role| self.store.roles.get(role));
        let is_write = access == Access::Write;
        if !range_end.is_empty() && range_end[..] != *b"\0" && range_end <= key {
            let tree = self.memo.trees[usize::from(is_write)].get_or_init(|| {
                let permissions = roles.flat_map(|role| role.permissions_for(is_write));
                PermissionTree::from_permissions(permissions, self.tie_break)
            });
            return tree.covers(key, range_end);
        }
        cover(roles.map(|role| role.spans(is_write)), key, range_end)
    }

    fn user(&self) -> Option<&User> {
        self.store.users.get(&self.caller.user)
    }

    /// etcd's IsAdminPermitted. Ignores the auth revision, because expired leases are revoked as
    /// `root`.
    fn require_root(&self) -> Result<(), AuthError> {
        if !self.store.is_enabled() {
            return Ok(());
        }
        if self.caller.user.is_empty() {
            return Err(AuthError::UserEmpty);
        }
        let user = self.user().ok_or(AuthError::UserNotFound)?;
        if user.is_root() { Ok(()) } else { Err(AuthError::PermissionDenied) }
    }

    fn put(&self, put: &PutRequest) -> Result<(), AuthError> {
        self.range(Access::Write, &put.key, &Bytes::new())?;
        // A user who may not revoke the lease may not attach more keys to it.
        self.write_lease(put.lease)?;
        if put.prev_kv { self.range(Access::Read, &put.key, &Bytes::new()) } else { Ok(()) }
    }

    fn delete(&self, delete: &DeleteRangeRequest) -> Result<(), AuthError> {
        let DeleteRangeRequest { key, range_end, prev_kv } = delete;
        self.range(Access::Write, key, range_end)?;
        if *prev_kv { self.range(Access::Read, key, range_end) } else { Ok(()) }
    }

    fn txn(&self, txn: &TxnRequest) -> Result<(), AuthError> {
        for compare in &txn.compare {
            self.range(Access::Read, &compare.key, &compare.range_end)?;
        }
        txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
            Op::Range(range) => self.range(Access::Read, &range.key, &range.range_end),
            Op::Put(put) if Fix::TxnPutPermissions.is_missing_in(self.release) => {
                self.range(Access::Write, &put.key, &Bytes::new())
            }
            Op::Put(put) => self.put(put),
            Op::DeleteRange(delete) => self.delete(delete),
            Op::Txn(_) if Fix::NestedPermissions.is_missing_in(self.release) => Ok(()),
            Op::Txn(txn) => self.txn(txn),
            Op::Empty => Ok(()),
        })
    }

    /// Requires write permission on all of a lease's keys. Succeeds if the lease is empty or
    /// unknown.
    fn write_lease(&self, id: i64) -> Result<(), AuthError> {
        // A failed check ends the request, so the lease can be recorded beforehand.
        let is_checked = id == 0 || !self.memo.writable_leases.borrow_mut().insert(id);
        if is_checked { Ok(()) } else { self.lease(Access::Write, id) }
    }

    fn lease(&self, access: Access, id: i64) -> Result<(), AuthError> {
        let is_exempt =
            || self.require_root().is_ok() && !Fix::RootOwnsLeases.is_missing_in(self.release);
        if id == 0 || is_exempt() || self.covers_all_keys(access) {
            return Ok(());
        }

        // The span that permits one key also permits the following keys up to its end.
        let mut from: &[u8] = b"";
        while let Some(key) = self.leases.first_key(id, from) {
            self.range(access, key, &Bytes::new())?;
            let roles = self.user().into_iter().flat_map(|user| &user.roles);
            let roles = roles.filter_map(|role| self.store.roles.get(role));
            match roles.filter_map(|role| role.spans(access == Access::Write).end_at(key)).max() {
                Some(SpanEnd::Before(end)) => from = end,
                // Only `root` is permitted without a span.
                Some(SpanEnd::Unbounded) | None => break,
            }
        }
        Ok(())
    }

    /// Fast path that avoids checking each key of a lease.
    fn covers_all_keys(&self, access: Access) -> bool {
        self.caller.revision >= self.store.revision
            && self.user().is_some_and(|user| {
                let roles = user.roles.iter().filter_map(|role| self.store.roles.get(role));
                roles
                    .map(|role| role.spans(access == Access::Write))
                    .any(|spans| spans.end_at(b"\0") == Some(&SpanEnd::Unbounded))
            })
    }

    fn auth(&self, request: &AuthRequest) -> Result<(), AuthError> {
        match request {
            // The password has already been verified.
            AuthRequest::Authenticate { .. } => Ok(()),
            // As in etcd 3.7, a client can find out whether it has to authenticate.
            AuthRequest::Status => Ok(()),
            AuthRequest::UserGet { name } => self
                .require_root()
                .or_else(|error| if *name == self.caller.user { Ok(()) } else { Err(error) }),
            AuthRequest::RoleGet { name } => self.require_root().or_else(|error| {
                if self.user().is_some_and(|user| user.has_role(name)) {
                    Ok(())
                } else {
                    Err(error)
                }
            }),
            _ => self.require_root(),
        }
    }

    fn permission(&self, permission: &PermissionQuery) -> Result<(), AuthError> {
        match permission {
            PermissionQuery::Authenticated
            | PermissionQuery::ReadLease(_)
            | PermissionQuery::RenewLease(_)
            | PermissionQuery::ReadLeases
                if self.caller.revision == 0 =>
            {
                Err(AuthError::UserEmpty)
            }
            // A token suffices, even if the user is not in the store.
            PermissionQuery::Authenticated => Ok(()),
            PermissionQuery::Root => self.require_root(),
            PermissionQuery::ReadLease(id) => self.lease(Access::Read, *id),
            PermissionQuery::RenewLease(id) => self.lease(Access::Write, *id),
            PermissionQuery::ReadLeases
                if self.require_root().is_ok() || self.covers_all_keys(Access::Read) =>
            {
                Ok(())
            }
            PermissionQuery::ReadLeases => {
                self.leases.ids().try_for_each(|id| self.lease(Access::Read, id))
            }
            PermissionQuery::Write(command) => self.command(command),
        }
    }
}

impl Command {
    /// Whether this command may escape a permission check once it is in the log of a mixed cluster,
    /// even without an alarm.
    pub fn authorization_may_diverge(&self) -> bool {
        let Command::Txn(txn) = self else { return false };
        txn.success.iter().chain(&txn.failure).any(|op| match op {
            Op::Put(put) => put.lease != 0 || put.prev_kv,
            Op::Txn(_) | Op::Range(_) => true,
            Op::DeleteRange(_) | Op::Empty => false,
        })
    }
}

/// The identity under which the leader revokes expired leases.
pub(crate) fn root_caller(store: &AuthStore) -> Option<Caller> {
    store.is_enabled().then(|| Caller { user: Bytes::from_static(ROOT), revision: store.revision })
}
