//! Auth errors that are returned to clients.

use core::fmt;

/// An auth error. `Display` matches etcd's message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AuthError {
    /// Auth cannot be enabled without a `root` user.
    RootUserNotExist,
    /// Auth cannot be enabled because the `root` user lacks the `root` role.
    RootRoleNotExist,
    /// A user of that name exists.
    UserAlreadyExist,
    /// The request is unauthenticated, or a new user's name is empty.
    UserEmpty,
    /// No such user.
    UserNotFound,
    /// A role of that name exists.
    RoleAlreadyExist,
    /// No such role.
    RoleNotFound,
    /// A new role's name is empty.
    RoleEmpty,
    /// Unknown user or wrong password.
    Failed,
    /// A password was given for a passwordless user, or the password hash is invalid.
    NoPasswordUser,
    /// A grant request contains no permission.
    PermissionNotGiven,
    /// The caller lacks the required permission.
    PermissionDenied,
    /// The user does not have the role being revoked.
    RoleNotGranted,
    /// The role does not have the permission being revoked.
    PermissionNotGranted,
    /// Authentication was attempted while auth is disabled.
    NotEnabled,
    /// The change would remove root access, or the permission's range is invalid.
    InvalidManagement,
    /// Users or roles have changed since the caller authenticated.
    OldRevision,
}

impl AuthError {
    /// The gRPC status code.
    pub(crate) fn code(self) -> u32 {
        match self {
            AuthError::NoPasswordUser => 2, // UNKNOWN
            AuthError::UserEmpty
            | AuthError::RoleEmpty
            | AuthError::Failed
            | AuthError::PermissionNotGiven
            | AuthError::InvalidManagement
            | AuthError::OldRevision => 3, // INVALID_ARGUMENT
            AuthError::PermissionDenied => 7, // PERMISSION_DENIED
            AuthError::RootUserNotExist
            | AuthError::RootRoleNotExist
            | AuthError::UserAlreadyExist
            | AuthError::UserNotFound
            | AuthError::RoleAlreadyExist
            | AuthError::RoleNotFound
            | AuthError::RoleNotGranted
            | AuthError::PermissionNotGranted
            | AuthError::NotEnabled => 9, // FAILED_PRECONDITION
        }
    }
}

impl fmt::Display for AuthError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            AuthError::RootUserNotExist => "etcdserver: root user does not exist",
            AuthError::RootRoleNotExist => "etcdserver: root user does not have root role",
            AuthError::UserAlreadyExist => "etcdserver: user name already exists",
            AuthError::UserEmpty => "etcdserver: user name is empty",
            AuthError::UserNotFound => "etcdserver: user name not found",
            AuthError::RoleAlreadyExist => "etcdserver: role name already exists",
            AuthError::RoleNotFound => "etcdserver: role name not found",
            AuthError::RoleEmpty => "etcdserver: role name is empty",
            AuthError::Failed => "etcdserver: authentication failed, invalid user ID or password",
            AuthError::NoPasswordUser => {
                "auth: authentication failed, password was given for no password user"
            }
            AuthError::PermissionNotGiven => "etcdserver: permission not given",
            AuthError::PermissionDenied => "etcdserver: permission denied",
            AuthError::RoleNotGranted => "etcdserver: role is not granted to the user",
            AuthError::PermissionNotGranted => "etcdserver: permission is not granted to the role",
            AuthError::NotEnabled => "etcdserver: authentication is not enabled",
            AuthError::InvalidManagement => "etcdserver: invalid auth management",
            AuthError::OldRevision => "etcdserver: revision of auth store is old",
        })
    }
}
