//! Auth requests, and the identity of the caller.

use super::Permission;
use alloc::boxed::Box;
use bytes::Bytes;
use core::fmt;

/// A command about users and roles: etcd's requests as plain data.
///
/// Names are bytes: Go's members take any into the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthRequest {
    /// From now on rights are judged.
    Enable,
    /// From now on everybody may do everything.
    Disable,
    /// Are rights judged?
    Status,
    /// Logs in a user whose password was correct.
    Authenticate {
        /// Who.
        user: Bytes,
        /// What his token begins with; empty: it is none that members remember.
        token: Bytes,
    },
    /// Makes a user.
    UserAdd {
        /// His name.
        name: Bytes,
        /// His password; `None`: what was sent is no hash.
        password: Option<PasswordHash>,
        /// He never logs in with a password.
        no_password: bool,
    },
    /// Deletes a user.
    UserDelete {
        /// Who.
        name: Bytes,
    },
    /// Gives a user another password.
    UserChangePassword {
        /// Who.
        name: Bytes,
        /// The new one; `None`: what was sent is no hash.
        password: Option<PasswordHash>,
    },
    /// Gives a user a role.
    UserGrantRole {
        /// Who.
        user: Bytes,
        /// Which.
        role: Bytes,
    },
    /// Takes a role from a user.
    UserRevokeRole {
        /// Who.
        user: Bytes,
        /// Which.
        role: Bytes,
    },
    /// Which roles does a user have?
    UserGet {
        /// Who.
        name: Bytes,
    },
    /// Who is there?
    UserList,
    /// Makes a role.
    RoleAdd {
        /// Its name.
        name: Bytes,
    },
    /// Deletes a role, and takes it from all who have it.
    RoleDelete {
        /// Which.
        name: Bytes,
    },
    /// What does a role permit?
    RoleGet {
        /// Which.
        name: Bytes,
    },
    /// Which roles are there?
    RoleList,
    /// Gives a role a permission.
    RoleGrantPermission {
        /// Which role.
        name: Bytes,
        /// Which permission.
        permission: Option<Permission>,
    },
    /// Takes a permission from a role.
    RoleRevokePermission {
        /// Which role.
        name: Bytes,
        /// The key that it is for, or the first of the range.
        key: Bytes,
        /// The end of that range.
        range_end: Bytes,
    },
}

/// The identity of the caller, as a member determined it before the request went into the log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Caller {
    /// His name; empty: he did not say.
    pub user: Bytes,
    /// The auth revision at which he was known; 0: he did not say who he is.
    pub revision: u64,
}

/// A privilege that is checked separately from the permission check of a whole request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PermissionQuery {
    /// Anything that every logged-in user may do.
    LoggedIn,
    /// Whatever only `root` may.
    Root,
    /// To be told the keys of a lease.
    ReadLease(i64),
    /// To renew a lease.
    RenewLease(i64),
    /// To be told of all leases.
    ReadLeases,
    /// To do this, which is to go into the log.
    Write(Box<crate::Command>),
}

/// A bcrypt password hash, as text. It is hidden when a value that holds it is printed.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct PasswordHash(pub Bytes);

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_empty() { "none" } else { "…" })
    }
}
