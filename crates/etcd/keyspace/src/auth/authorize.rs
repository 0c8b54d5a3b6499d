//! Permission checks: etcd's authApplierV3 (server/etcdserver/apply_auth.go), of 3.5.33.
//!
//! | request | needs |
//! |---|---|
//! | range | to read the range |
//! | put | to write the key and all keys that already hang on its lease; to read it, if the answer has what was there before |
//! | delete | to write the range; to read it, likewise |
//! | transaction | all of that for every step of both branches, at every level, and to read what is compared |
//! | end of a lease | to write all its keys |
//! | users and roles | `root`; but everybody may look at himself and at his roles |
//!
//! Not all members judge all of that. Those before 3.5.28 and 3.5.30 do not look at nested transactions, at leases and at what was there before
//! within transactions. Before 3.7, only the one whose client asks looks at what a writing transaction reads. And while an alarm is raised that came
//! since its start, a Go member judges nothing (server/etcdserver/apply.go, Alarm). The server that receives such a command from a client checks
//! [`PermissionQuery::Write`] first, so that it does not come to the log where members would differ.

use super::reversed_range::PermissionTree;
use super::spans::{SpanEnd, cover};
use super::{AuthError, AuthRequest, AuthStore, Caller, PermissionQuery, ROOT, User};
use crate::leases::Leases;
use crate::{Command, DeleteRangeRequest, Keyspace, KeyspaceError, Op, PutRequest, Query, TxnRequest, ValueStore};
use bytes::Bytes;

/// The kind of access to a key or a range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Access {
    Read,
    Write,
}

/// Checks the permissions of one caller.
#[derive(Clone, Copy)]
struct Authorizer<'a> {
    store: &'a AuthStore,
    leases: &'a Leases,
    caller: &'a Caller,
}

impl<V: ValueStore> Keyspace<V> {
    /// Checks that the caller may run the command.
    pub(crate) fn judge(&self, caller: Option<&Caller>, command: &Command) -> Result<(), KeyspaceError> {
        if !self.auth.store.is_enabled() {
            return Ok(());
        }
        let nobody = Caller::default();
        self.judge_of(caller.unwrap_or(&nobody)).command(command).map_err(KeyspaceError::from)
    }

    /// Why a query is not answered to who asks. `revision`: the auth revision that his token was made at; `None`: he was looked up by name.
    pub(crate) fn judge_query(&self, user: &Bytes, revision: Option<u64>, query: &Query) -> Result<(), KeyspaceError> {
        self.auth.store.judge_query(&self.leases, user, revision, query)
    }

    /// Checks that the user may watch these keys.
    pub fn judge_watch(&self, user: &Bytes, revision: Option<u64>, key: &Bytes, range_end: &Bytes) -> Result<(), AuthError> {
        // All of them: no key is smaller.
        let key = if key.is_empty() { &Bytes::from_static(b"\0") } else { key };
        let caller = Caller { user: user.clone(), revision: revision.unwrap_or(self.auth.store.revision) };
        self.judge_of(&caller).range(Access::Read, key, range_end)
    }

    fn judge_of<'a>(&'a self, caller: &'a Caller) -> Authorizer<'a> {
        Authorizer { store: &self.auth.store, leases: &self.leases, caller }
    }
}

impl AuthStore {
    /// See [`Keyspace::judge_query`].
    pub(crate) fn judge_query(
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
        let judge = Authorizer { store: self, leases, caller: &caller };
        match query {
            Query::Range(range) => judge.range(Access::Read, &range.key, &range.range_end)?,
            Query::Txn(txn) => judge.txn(txn)?,
            Query::May(right) => judge.right(right)?,
            _ => {}
        }
        // As in etcd (doSerialize): who is asked for anything but keys does not mind when the token was made. Nor does `root` who asks for a lease's.
        let keys = match query {
            Query::Range(_) | Query::Txn(_) => true,
            Query::May(PermissionQuery::ReadLease(_)) => judge.root().is_err(),
            _ => false,
        };
        if keys && caller.revision != 0 && caller.revision != self.revision { Err(AuthError::OldRevision.into()) } else { Ok(()) }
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
    fn range(&self, want: Access, key: &Bytes, range_end: &Bytes) -> Result<(), AuthError> {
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
        if user.is_root() || self.covers(user, want, key, range_end) { Ok(()) } else { Err(AuthError::PermissionDenied) }
    }

    fn covers(&self, user: &User, want: Access, key: &Bytes, range_end: &Bytes) -> bool {
        let roles = user.roles.iter().filter_map(|role| self.store.roles.get(role));
        let to_write = want == Access::Write;
        if !range_end.is_empty() && range_end[..] != *b"\0" && range_end <= key {
            return PermissionTree::of(roles.flat_map(|role| role.permitting(to_write))).covers(key, range_end);
        }
        cover(roles.map(|role| role.spans(to_write)), key, range_end)
    }

    fn user(&self) -> Option<&User> {
        self.store.users.get(&self.caller.user)
    }

    /// etcd's IsAdminPermitted. `root` may go on whatever has changed meanwhile: leases that run out are ended in his name.
    fn root(&self) -> Result<(), AuthError> {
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
            Op::Put(put) => self.put(put),
            Op::DeleteRange(delete) => self.delete(delete),
            Op::Txn(txn) => self.txn(txn),
            Op::Empty => Ok(()),
        })
    }

    /// Whether all keys of a lease may be written. There may be none, or no lease.
    fn write_lease(&self, id: i64) -> Result<(), AuthError> {
        self.lease(Access::Write, id)
    }

    fn lease(&self, want: Access, id: i64) -> Result<(), AuthError> {
        if id == 0 || self.root().is_ok() || self.may_everything(want) {
            return Ok(());
        }
        self.leases.keys_of(id).try_for_each(|key| self.range(want, key, &Bytes::new()))
    }

    /// Spares a look at each of a lease's keys.
    fn may_everything(&self, want: Access) -> bool {
        self.caller.revision >= self.store.revision
            && self.user().is_some_and(|user| {
                let roles = user.roles.iter().filter_map(|role| self.store.roles.get(role));
                roles.map(|role| role.spans(want == Access::Write)).any(|spans| spans.end_at(b"\0") == Some(&SpanEnd::Nowhere))
            })
    }

    fn auth(&self, request: &AuthRequest) -> Result<(), AuthError> {
        match request {
            // His password was compared before.
            AuthRequest::Authenticate { .. } => Ok(()),
            AuthRequest::UserGet { name } => self.root().or_else(|why| if *name == self.caller.user { Ok(()) } else { Err(why) }),
            AuthRequest::RoleGet { name } => {
                self.root().or_else(|why| if self.user().is_some_and(|user| user.has_role(name)) { Ok(()) } else { Err(why) })
            }
            _ => self.root(),
        }
    }

    fn right(&self, right: &PermissionQuery) -> Result<(), AuthError> {
        match right {
            PermissionQuery::LoggedIn
            | PermissionQuery::ReadLease(_)
            | PermissionQuery::RenewLease(_)
            | PermissionQuery::ReadLeases
                if self.caller.revision == 0 =>
            {
                Err(AuthError::UserEmpty)
            }
            // Whether he is in the store or not: he has a token.
            PermissionQuery::LoggedIn => Ok(()),
            PermissionQuery::Root => self.root(),
            PermissionQuery::ReadLease(id) => self.lease(Access::Read, *id),
            PermissionQuery::RenewLease(id) => self.lease(Access::Write, *id),
            PermissionQuery::ReadLeases if self.root().is_ok() || self.may_everything(Access::Read) => Ok(()),
            PermissionQuery::ReadLeases => self.leases.ids().try_for_each(|id| self.lease(Access::Read, id)),
            PermissionQuery::Write(command) => self.command(command),
        }
    }
}

impl Command {
    /// Whether members may disagree on a user's permission for this command once it is in the log, even without an alarm.
    pub fn is_judged_differently(&self) -> bool {
        let Command::Txn(txn) = self else { return false };
        txn.success.iter().chain(&txn.failure).any(|op| match op {
            Op::Put(put) => put.lease != 0 || put.prev_kv,
            Op::Txn(_) | Op::Range(_) => true,
            Op::DeleteRange(_) | Op::Empty => false,
        })
    }
}

/// Whom a leader ends leases for that have run out.
pub(crate) fn root(store: &AuthStore) -> Option<Caller> {
    store.is_enabled().then(|| Caller { user: Bytes::from_static(ROOT), revision: store.revision })
}
