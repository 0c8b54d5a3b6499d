//! etcd's names for the types of requests, as used in metric labels.

use keyspace::{AuthRequest, Command};
use prometheus_client::encoding::EncodeLabelValue;

/// The variant names are the label values.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, EncodeLabelValue)]
pub(crate) enum RequestType {
    Range,
    Put,
    DeleteRange,
    Txn,
    Compaction,
    LeaseGrant,
    LeaseRevoke,
    LeaseCheckpoint,
    Alarm,
    ClusterMemberAttrSet,
    ClusterVersionSet,
    DowngradeInfoSet,
    Authenticate,
    AuthEnable,
    AuthDisable,
    AuthStatus,
    AuthUserAdd,
    AuthUserDelete,
    AuthUserChangePassword,
    AuthUserGrantRole,
    AuthUserRevokeRole,
    AuthUserGet,
    AuthUserList,
    AuthRoleAdd,
    AuthRoleDelete,
    AuthRoleGet,
    AuthRoleList,
    AuthRoleGrantPermission,
    AuthRoleRevokePermission,
    /// Must stay last: see [`RequestType::COUNT`].
    ReadonlyTxn,
}

impl RequestType {
    pub(super) const COUNT: usize = RequestType::ReadonlyTxn as usize + 1;

    /// Returns `None` for a command that etcd does not measure.
    pub(crate) fn of(command: &Command) -> Option<RequestType> {
        Some(match command.inner() {
            Command::Range(_) => RequestType::Range,
            Command::Put(_) => RequestType::Put,
            Command::DeleteRange(_) => RequestType::DeleteRange,
            Command::Txn(_) => RequestType::Txn,
            Command::Compact(_) => RequestType::Compaction,
            Command::LeaseGrant(_) => RequestType::LeaseGrant,
            Command::LeaseRevoke { .. } => RequestType::LeaseRevoke,
            Command::LeaseCheckpoint(_) => RequestType::LeaseCheckpoint,
            Command::Alarm(_) => RequestType::Alarm,
            Command::MemberAttributes { .. } => RequestType::ClusterMemberAttrSet,
            Command::ClusterVersion(_) => RequestType::ClusterVersionSet,
            Command::Downgrade(_) => RequestType::DowngradeInfoSet,
            Command::Auth(AuthRequest::Authenticate { .. }) => RequestType::Authenticate,
            Command::Auth(AuthRequest::Enable) => RequestType::AuthEnable,
            Command::Auth(AuthRequest::Disable) => RequestType::AuthDisable,
            Command::Auth(AuthRequest::Status) => RequestType::AuthStatus,
            Command::Auth(AuthRequest::UserAdd { .. }) => RequestType::AuthUserAdd,
            Command::Auth(AuthRequest::UserDelete { .. }) => RequestType::AuthUserDelete,
            Command::Auth(AuthRequest::UserChangePassword { .. }) => {
                RequestType::AuthUserChangePassword
            }
            Command::Auth(AuthRequest::UserGrantRole { .. }) => RequestType::AuthUserGrantRole,
            Command::Auth(AuthRequest::UserRevokeRole { .. }) => RequestType::AuthUserRevokeRole,
            Command::Auth(AuthRequest::UserGet { .. }) => RequestType::AuthUserGet,
            Command::Auth(AuthRequest::UserList) => RequestType::AuthUserList,
            Command::Auth(AuthRequest::RoleAdd { .. }) => RequestType::AuthRoleAdd,
            Command::Auth(AuthRequest::RoleDelete { .. }) => RequestType::AuthRoleDelete,
            Command::Auth(AuthRequest::RoleGet { .. }) => RequestType::AuthRoleGet,
            Command::Auth(AuthRequest::RoleList) => RequestType::AuthRoleList,
            Command::Auth(AuthRequest::RoleGrantPermission { .. }) => {
                RequestType::AuthRoleGrantPermission
            }
            Command::Auth(AuthRequest::RoleRevokePermission { .. }) => {
                RequestType::AuthRoleRevokePermission
            }
            Command::Member(_)
            | Command::SkipRevisions { .. }
            | Command::AsUser(..)
            | Command::AsRelease(..)
            | Command::Unsupported(_) => return None,
        })
    }
}
