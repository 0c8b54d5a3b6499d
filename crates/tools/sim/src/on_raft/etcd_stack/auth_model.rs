//! A naive reference model of etcd's users, roles and permissions. It shares no logic with the
//! keyspace.

use super::model::{Model, is_within};
use bytes::Bytes;
use keyspace::{
    AuthError, AuthRequest, AuthResponse, Caller, Command, Op, Permission, PermissionKind, ROOT,
    RangeRequest,
};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default)]
pub(super) struct AuthModel {
    pub(super) is_enabled: bool,
    changes: u64,
    /// The roles of each user.
    pub(super) users: BTreeMap<Bytes, BTreeSet<Bytes>>,
    /// The permissions of each role, by start key. Clients use only one range per start key.
    pub(super) roles: BTreeMap<Bytes, BTreeMap<Bytes, Permission>>,
}

impl AuthModel {
    pub(super) fn revision(&self) -> u64 {
        self.changes + 1
    }

    pub(super) fn has_role(&self, user: &[u8], role: &[u8]) -> bool {
        self.users.get(user).is_some_and(|roles| roles.contains(role))
    }

    pub(super) fn authorize(
        &self,
        caller: &Caller,
        command: &Command,
        keys: &Model,
    ) -> Result<(), AuthError> {
        let is_root = self.has_role(&caller.user, ROOT);
        match command {
            _ if !self.is_enabled => Ok(()),
            Command::Auth(AuthRequest::Status | AuthRequest::Authenticate { .. }) => Ok(()),
            Command::Auth(AuthRequest::UserGet { name }) if *name == caller.user => Ok(()),
            Command::Auth(AuthRequest::RoleGet { name }) if self.has_role(&caller.user, name) => {
                Ok(())
            }
            Command::Auth(_) | Command::LeaseRevoke { .. } if is_root => Ok(()),
            Command::Auth(_) if caller.user.is_empty() => Err(AuthError::UserEmpty),
            Command::Auth(_) if !self.users.contains_key(&caller.user) => {
                Err(AuthError::UserNotFound)
            }
            Command::Auth(_) => Err(AuthError::PermissionDenied),
            _ => required_permissions(command, keys)
                .iter()
                .try_for_each(|required| self.check(caller, required)),
        }
    }

    /// `revision` is the auth revision in the user's token, if it has one.
    pub(super) fn authorize_read(
        &self,
        user: &Bytes,
        revision: Option<u64>,
        range: &RangeRequest,
    ) -> Result<(), AuthError> {
        if !self.is_enabled {
            return Ok(());
        }
        let caller = Caller { user: user.clone(), revision: revision.unwrap_or(self.revision()) };
        self.check(&caller, &permission(PermissionKind::Read, &range.key, &range.range_end))?;
        if caller.revision == self.revision() { Ok(()) } else { Err(AuthError::OldRevision) }
    }

    fn check(&self, caller: &Caller, required: &Permission) -> Result<(), AuthError> {
        match caller.revision {
            0 => Err(AuthError::UserEmpty),
            revision if revision < self.revision() => Err(AuthError::OldRevision),
            _ if self.has_role(&caller.user, ROOT) || self.covers(&caller.user, required) => Ok(()),
            _ => Err(AuthError::PermissionDenied),
        }
    }

    /// A gap can only begin at the start of the required range, or where a granted range ends.
    fn covers(&self, user: &Bytes, required: &Permission) -> bool {
        let roles =
            self.users.get(user).into_iter().flatten().filter_map(|role| self.roles.get(role));
        let is_relevant = |granted: &&Permission| {
            [required.kind, PermissionKind::ReadWrite].contains(&granted.kind)
        };
        let granted: Vec<&Permission> =
            roles.flat_map(BTreeMap::values).filter(is_relevant).collect();
        let ends = granted.iter().flat_map(|granted| {
            [granted.range_end.clone(), [&granted.key[..], b"\0"].concat().into()]
        });
        ends.chain([required.key.clone()])
            .filter(|key| is_within(key, &required.key, &required.range_end))
            .all(|key| {
                granted.iter().any(|granted| is_within(&key, &granted.key, &granted.range_end))
            })
    }

    /// Applies the authorized request at log index `index`.
    pub(super) fn apply(
        &mut self,
        index: u64,
        request: &AuthRequest,
    ) -> Result<AuthResponse, AuthError> {
        let revision = self.revision();
        Ok(match request {
            AuthRequest::Status => AuthResponse::Status { enabled: self.is_enabled, revision },
            AuthRequest::Authenticate { user, .. } => {
                require(self.is_enabled, AuthError::NotEnabled)?;
                require(self.users.contains_key(user), AuthError::Failed)?;
                AuthResponse::Authenticated { revision, prev_index: index - 1 }
            }
            AuthRequest::UserGet { name } => {
                AuthResponse::Names(self.user(name)?.iter().cloned().collect())
            }
            AuthRequest::RoleGet { name } => {
                AuthResponse::Permissions(self.role(name)?.values().cloned().collect())
            }
            _ => {
                self.changes += u64::from(self.change(request.clone())?);
                AuthResponse::Done
            }
        })
    }

    /// Returns whether the auth revision increases.
    fn change(&mut self, request: AuthRequest) -> Result<bool, AuthError> {
        match request {
            AuthRequest::Enable => {
                require(self.users.contains_key(ROOT), AuthError::RootUserNotExist)?;
                require(self.has_role(ROOT, ROOT), AuthError::RootRoleNotExist)?;
                self.is_enabled = true;
                return Ok(false);
            }
            AuthRequest::Disable => return Ok(std::mem::take(&mut self.is_enabled)),
            AuthRequest::UserAdd { name, .. } => {
                require(!self.users.contains_key(&name), AuthError::UserAlreadyExist)?;
                self.users.insert(name, BTreeSet::new());
            }
            AuthRequest::UserDelete { name } => {
                require(self.users.remove(&name).is_some(), AuthError::UserNotFound)?
            }
            AuthRequest::UserChangePassword { name, .. } => {
                require(self.users.contains_key(&name), AuthError::UserNotFound)?
            }
            AuthRequest::UserGrantRole { user, role } => {
                self.user(&user)?;
                require(role == ROOT || self.roles.contains_key(&role), AuthError::RoleNotFound)?;
                return Ok(self.user(&user)?.insert(role));
            }
            AuthRequest::UserRevokeRole { user, role } => {
                require(self.user(&user)?.remove(&role), AuthError::RoleNotGranted)?
            }
            AuthRequest::RoleAdd { name } => {
                require(!self.roles.contains_key(&name), AuthError::RoleAlreadyExist)?;
                self.roles.insert(name, BTreeMap::new());
            }
            AuthRequest::RoleDelete { name } => {
                require(self.roles.remove(&name).is_some(), AuthError::RoleNotFound)?;
                self.users.values_mut().for_each(|roles| roles.retain(|role| *role != name));
            }
            AuthRequest::RoleGrantPermission { name, permission: Some(granted) } => {
                self.role(&name)?.insert(granted.key.clone(), granted);
            }
            AuthRequest::RoleRevokePermission { name, key, .. } => {
                require(self.role(&name)?.remove(&key).is_some(), AuthError::PermissionNotGranted)?;
            }
            _ => unreachable!("clients never generate this request"),
        }
        Ok(true)
    }

    fn user(&mut self, name: &Bytes) -> Result<&mut BTreeSet<Bytes>, AuthError> {
        self.users.get_mut(name).ok_or(AuthError::UserNotFound)
    }

    fn role(&mut self, name: &Bytes) -> Result<&mut BTreeMap<Bytes, Permission>, AuthError> {
        self.roles.get_mut(name).ok_or(AuthError::RoleNotFound)
    }
}

/// The permissions that a command needs, whichever branch it takes.
pub(super) fn required_permissions(command: &Command, keys: &Model) -> Vec<Permission> {
    let read = |key: &Bytes, end: &Bytes| permission(PermissionKind::Read, key, end);
    let write = |key: &Bytes, end: &Bytes, returns_previous: bool| {
        returns_previous.then(|| read(key, end)).into_iter().chain([permission(
            PermissionKind::Write,
            key,
            end,
        )])
    };
    let of_lease = |id: i64| {
        let attached = keys.leases.get(&id).into_iter().flat_map(|lease| lease.keys.iter());
        attached.map(|key| permission(PermissionKind::Write, key, &Bytes::new()))
    };
    let of_op = |op: &Op| match op {
        Op::Range(range) => vec![read(&range.key, &range.range_end)],
        Op::Put(put) => {
            write(&put.key, &Bytes::new(), put.prev_kv).chain(of_lease(put.lease)).collect()
        }
        Op::DeleteRange(delete) => write(&delete.key, &delete.range_end, delete.prev_kv).collect(),
        Op::Txn(_) | Op::Empty => unreachable!("clients never generate this operation"),
    };
    match command {
        Command::Put(put) => of_op(&Op::Put(put.clone())),
        Command::DeleteRange(delete) => of_op(&Op::DeleteRange(delete.clone())),
        Command::Txn(txn) => {
            let compared = txn.compare.iter().map(|compare| read(&compare.key, &compare.range_end));
            compared.chain(txn.success.iter().chain(&txn.failure).flat_map(of_op)).collect()
        }
        Command::LeaseRevoke { id } => of_lease(*id).collect(),
        _ => Vec::new(),
    }
}

fn permission(kind: PermissionKind, key: &Bytes, range_end: &Bytes) -> Permission {
    Permission { kind, key: key.clone(), range_end: range_end.clone() }
}

fn require(condition: bool, error: AuthError) -> Result<(), AuthError> {
    if condition { Ok(()) } else { Err(error) }
}
