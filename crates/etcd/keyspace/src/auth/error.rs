//! Auth errors that are returned to clients.

use core::fmt;

/// An auth error, with etcd's own message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AuthError {
    /// Rights are to be judged, and there is nobody who could change them.
    RootUserNotExist,
    /// The same: there is a user `root`, who does not have the role.
    RootRoleNotExist,
    /// A user of that name exists.
    UserAlreadyExist,
    /// Nobody said who asks; or a user without a name is to be made.
    UserEmpty,
    /// No such user.
    UserNotFound,
    /// A role of that name exists.
    RoleAlreadyExist,
    /// No such role.
    RoleNotFound,
    /// A role without a name is to be made.
    RoleEmpty,
    /// No such user, or not that password.
    Failed,
    /// A password was given for a user who has none, or is no hash of one.
    NoPasswordUser,
    /// A permission is to be granted that is missing.
    PermissionNotGiven,
    /// Who asks may not do that.
    PermissionDenied,
    /// The user does not have the role that is to be taken from him.
    RoleNotGranted,
    /// The role does not have the permission that is to be taken from it.
    PermissionNotGranted,
    /// Rights are not judged, so nobody needs to log in.
    NotEnabled,
    /// It would leave nobody who can change rights, or is no range.
    InvalidManagement,
    /// Users or roles have changed since it was found out who asks.
    OldRevision,
}

impl AuthError {
    /// The number of the gRPC status code that goes with the text.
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
            AuthError::NoPasswordUser => "auth: authentication failed, password was given for no password user",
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
