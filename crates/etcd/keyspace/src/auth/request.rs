//! Auth requests, and the identity of the caller.

use super::Permission;
use alloc::boxed::Box;
use bytes::Bytes;
use core::fmt;

/// etcd's auth requests as plain data.
///
/// Names are bytes, because Go members accept arbitrary bytes into the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthRequest {
    /// Enables auth.
    Enable,
    /// Disables auth.
    Disable,
    /// Returns whether auth is enabled.
    Status,
    /// Authenticates a user whose password has been verified.
    Authenticate {
        /// The user name.
        user: Bytes,
        /// The token prefix. Empty for tokens that members do not store.
        token: Bytes,
    },
    /// Creates a user.
    UserAdd {
        /// The user name.
        name: Bytes,
        /// The password hash, or `None` if the supplied hash is invalid.
        password: Option<PasswordHash>,
        /// Disables password authentication for this user.
        no_password: bool,
    },
    /// Deletes a user.
    UserDelete {
        /// The user name.
        name: Bytes,
    },
    /// Changes a user's password.
    UserChangePassword {
        /// The user name.
        name: Bytes,
        /// The new password hash, or `None` if the supplied hash is invalid.
        password: Option<PasswordHash>,
    },
    /// Grants a role to a user.
    UserGrantRole {
        /// The user name.
        user: Bytes,
        /// The role name.
        role: Bytes,
    },
    /// Revokes a role from a user.
    UserRevokeRole {
        /// The user name.
        user: Bytes,
        /// The role name.
        role: Bytes,
    },
    /// Lists a user's roles.
    UserGet {
        /// The user name.
        name: Bytes,
    },
    /// Lists all users.
    UserList,
    /// Creates a role.
    RoleAdd {
        /// The role name.
        name: Bytes,
    },
    /// Deletes a role and revokes it from all users.
    RoleDelete {
        /// The role name.
        name: Bytes,
    },
    /// Lists a role's permissions.
    RoleGet {
        /// The role name.
        name: Bytes,
    },
    /// Lists all roles.
    RoleList,
    /// Grants a permission to a role.
    RoleGrantPermission {
        /// The role name.
        name: Bytes,
        /// The permission to grant.
        permission: Option<Permission>,
    },
    /// Revokes a permission from a role.
    RoleRevokePermission {
        /// The role name.
        name: Bytes,
        /// The permission's key, or the start of its range.
        key: Bytes,
        /// The end of the range.
        range_end: Bytes,
    },
}

/// The caller's identity, resolved by the receiving member before it proposed the request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Caller {
    /// The user name. Empty if unauthenticated.
    pub user: Bytes,
    /// The auth revision at authentication, or 0 if unauthenticated.
    pub revision: u64,
}

/// A privilege that is checked separately from the permission check of a whole request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PermissionQuery {
    /// The caller is authenticated.
    Authenticated,
    /// The caller has the `root` role.
    Root,
    /// The caller may list this lease's keys.
    ReadLease(i64),
    /// The caller may renew this lease.
    RenewLease(i64),
    /// The caller may list all leases.
    ReadLeases,
    /// The caller may run this command, which is about to be proposed.
    Write(Box<crate::Command>),
}

/// A bcrypt password hash, as text. Redacted in `Debug` output.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct PasswordHash(pub Bytes);

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "none" } else { "…" })
    }
}
