//! Client-facing errors: etcd's messages and gRPC codes, as of 3.6.
//!
//! The messages are part of the API. clientv3 identifies errors by their text, and retries a write
//! only after errors that guarantee it was not sent.

use core::fmt;
use keyspace::KeyspaceError;
use std::borrow::Cow;

/// A gRPC status code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "gRPC's own names")]
pub enum Code {
    Cancelled = 1,
    Unknown = 2,
    InvalidArgument = 3,
    DeadlineExceeded = 4,
    NotFound = 5,
    AlreadyExists = 6,
    PermissionDenied = 7,
    ResourceExhausted = 8,
    FailedPrecondition = 9,
    Aborted = 10,
    OutOfRange = 11,
    Unimplemented = 12,
    Internal = 13,
    Unavailable = 14,
    DataLoss = 15,
    Unauthenticated = 16,
}

macro_rules! known {
    ($($name:ident $code:ident $text:literal)*) => {
        /// An error that etcd clients recognize.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum KnownError {
            $(#[doc = $text] $name,)*
        }

        impl KnownError {
            /// All variants.
            pub const ALL: &[KnownError] = &[$(KnownError::$name),*];

            /// The gRPC code.
            pub fn code(self) -> Code {
                match self {
                    $(KnownError::$name => Code::$code,)*
                }
            }

            /// etcd's exact message.
            pub fn text(self) -> &'static str {
                match self {
                    $(KnownError::$name => concat!("etcdserver: ", $text),)*
                }
            }
        }
    };
}

known! {
    EmptyKey InvalidArgument "key is not provided"
    KeyNotFound InvalidArgument "key not found"
    ValueProvided InvalidArgument "value is provided"
    LeaseProvided InvalidArgument "lease is provided"
    TooManyOps InvalidArgument "too many operations in txn request"
    DuplicateKey InvalidArgument "duplicate key given in txn request"
    InvalidSortOption InvalidArgument "invalid sort option"
    InvalidClientApiVersion InvalidArgument "invalid client api version"
    Compacted OutOfRange "mvcc: required revision has been compacted"
    FutureRevision OutOfRange "mvcc: required revision is a future revision"
    NoSpace ResourceExhausted "mvcc: database space exceeded"

    LeaseNotFound NotFound "requested lease not found"
    LeaseExists FailedPrecondition "lease already exists"
    LeaseTtlTooLarge OutOfRange "too large lease TTL"

    WatchCanceled Cancelled "watch canceled"

    MemberExists FailedPrecondition "member ID already exist"
    PeerUrlExists FailedPrecondition "Peer URLs already exists"
    MemberNotEnoughStarted FailedPrecondition "re-configuration failed due to not enough started members"
    MemberBadUrls InvalidArgument "given member URLs are invalid"
    MemberNotFound NotFound "member not found"
    MemberNotLearner FailedPrecondition "can only promote a learner member"
    LearnerNotReady FailedPrecondition "can only promote a learner member which is in sync with leader"
    TooManyLearners FailedPrecondition "too many learner members in cluster"
    ClusterIdMismatch FailedPrecondition "cluster ID mismatch"

    RequestTooLarge InvalidArgument "request is too large"
    TooManyRequests ResourceExhausted "too many requests"

    RootUserNotExist FailedPrecondition "root user does not exist"
    RootRoleNotExist FailedPrecondition "root user does not have root role"
    UserAlreadyExist FailedPrecondition "user name already exists"
    UserEmpty InvalidArgument "user name is empty"
    UserNotFound FailedPrecondition "user name not found"
    RoleAlreadyExist FailedPrecondition "role name already exists"
    RoleNotFound FailedPrecondition "role name not found"
    RoleEmpty InvalidArgument "role name is empty"
    AuthFailed InvalidArgument "authentication failed, invalid user ID or password"
    PermissionNotGiven InvalidArgument "permission not given"
    PermissionDenied PermissionDenied "permission denied"
    RoleNotGranted FailedPrecondition "role is not granted to the user"
    PermissionNotGranted FailedPrecondition "permission is not granted to the role"
    AuthNotEnabled FailedPrecondition "authentication is not enabled"
    InvalidAuthToken Unauthenticated "invalid auth token"
    InvalidAuthMgmt InvalidArgument "invalid auth management"
    AuthOldRevision InvalidArgument "revision of auth store is old"

    NoLeader Unavailable "no leader"
    NotLeader FailedPrecondition "not leader"
    LeaderChanged Unavailable "leader changed"
    NotCapable FailedPrecondition "not capable"
    Stopped Unavailable "server stopped"
    Timeout Unavailable "request timed out"
    TimeoutDueToLeaderFail Unavailable "request timed out, possibly due to previous leader failure"
    TimeoutDueToConnectionLost Unavailable "request timed out, possibly due to connection lost"
    TimeoutWaitAppliedIndex Unavailable "request timed out, waiting for the applied index took too long"
    Unhealthy Unavailable "unhealthy cluster"
    Corrupt DataLoss "corrupt cluster"
    NotSupportedForLearner FailedPrecondition "rpc not supported for learner"
    BadLeaderTransferee FailedPrecondition "bad leader transferee"

    ClusterVersionUnavailable FailedPrecondition "cluster version not found during downgrade"
    WrongDowngradeVersionFormat InvalidArgument "wrong downgrade target version format"
    InvalidDowngradeTargetVersion InvalidArgument "invalid downgrade target version"
    DowngradeInProcess FailedPrecondition "cluster has a downgrade job in progress"
    NoInflightDowngrade FailedPrecondition "no inflight downgrade job"

    Canceled Cancelled "request canceled"
    DeadlineExceeded DeadlineExceeded "context deadline exceeded"
}

impl KnownError {
    /// Looks up an error by its message.
    pub fn from_text(text: &str) -> Option<KnownError> {
        KnownError::ALL.iter().copied().find(|known| known.text() == text)
    }

    /// Maps a keyspace error. Returns `None` if etcd has no equivalent.
    fn from_keyspace(error: &KeyspaceError) -> Option<KnownError> {
        Some(match error {
            KeyspaceError::EmptyKey => KnownError::EmptyKey,
            KeyspaceError::KeyNotFound => KnownError::KeyNotFound,
            KeyspaceError::ValueProvided => KnownError::ValueProvided,
            KeyspaceError::LeaseProvided => KnownError::LeaseProvided,
            KeyspaceError::TooManyOps => KnownError::TooManyOps,
            KeyspaceError::DuplicateKey => KnownError::DuplicateKey,
            KeyspaceError::Compacted => KnownError::Compacted,
            KeyspaceError::FutureRevision => KnownError::FutureRevision,
            KeyspaceError::NoSpace => KnownError::NoSpace,
            KeyspaceError::Corrupt => KnownError::Corrupt,
            KeyspaceError::LeaseNotFound => KnownError::LeaseNotFound,
            KeyspaceError::LeaseExists => KnownError::LeaseExists,
            KeyspaceError::LeaseTtlTooLarge => KnownError::LeaseTtlTooLarge,
            KeyspaceError::MemberExists => KnownError::MemberExists,
            KeyspaceError::PeerUrlExists => KnownError::PeerUrlExists,
            KeyspaceError::MemberNotFound => KnownError::MemberNotFound,
            KeyspaceError::MemberNotLearner => KnownError::MemberNotLearner,
            KeyspaceError::TooManyLearners => KnownError::TooManyLearners,
            KeyspaceError::Unreadable => KnownError::Stopped,
            KeyspaceError::Auth(error) => return KnownError::from_text(&error.to_string()),
            KeyspaceError::Unsupported(_) => return None,
        })
    }
}

/// An error that is returned to a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientError {
    /// The gRPC code.
    pub code: Code,
    /// The error message.
    pub text: Cow<'static, str>,
}

impl From<KnownError> for ClientError {
    fn from(known: KnownError) -> ClientError {
        ClientError { code: known.code(), text: Cow::Borrowed(known.text()) }
    }
}

impl From<KeyspaceError> for ClientError {
    fn from(error: KeyspaceError) -> ClientError {
        match KnownError::from_keyspace(&error) {
            Some(known) => known.into(),
            None => {
                let code = if matches!(error, KeyspaceError::Auth(_)) {
                    Code::Unknown
                } else {
                    Code::Unimplemented
                };
                ClientError { code, text: Cow::Owned(error.to_string()) }
            }
        }
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl core::error::Error for ClientError {}

#[cfg(feature = "grpc")]
impl From<ClientError> for tonic::Status {
    fn from(error: ClientError) -> tonic::Status {
        tonic::Status::new(tonic::Code::from_i32(error.code as i32), error.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keyspace::AuthError;

    #[test]
    fn messages_are_unique() {
        for &known in KnownError::ALL {
            assert_eq!(KnownError::from_text(known.text()), Some(known));
        }
        assert_eq!(KnownError::from_text("etcdserver: nonsense"), None);
    }

    #[test]
    fn table_matches_keyspace_errors() {
        let errors = [
            KeyspaceError::EmptyKey,
            KeyspaceError::KeyNotFound,
            KeyspaceError::ValueProvided,
            KeyspaceError::LeaseProvided,
            KeyspaceError::TooManyOps,
            KeyspaceError::DuplicateKey,
            KeyspaceError::Compacted,
            KeyspaceError::FutureRevision,
            KeyspaceError::NoSpace,
            KeyspaceError::Corrupt,
            KeyspaceError::LeaseNotFound,
            KeyspaceError::LeaseExists,
            KeyspaceError::LeaseTtlTooLarge,
            KeyspaceError::MemberExists,
            KeyspaceError::PeerUrlExists,
            KeyspaceError::MemberNotFound,
            KeyspaceError::MemberNotLearner,
            KeyspaceError::TooManyLearners,
            KeyspaceError::Unsupported("walking".into()),
        ];
        let auth = [
            AuthError::RootUserNotExist,
            AuthError::RootRoleNotExist,
            AuthError::UserAlreadyExist,
            AuthError::UserEmpty,
            AuthError::UserNotFound,
            AuthError::RoleAlreadyExist,
            AuthError::RoleNotFound,
            AuthError::RoleEmpty,
            AuthError::Failed,
            AuthError::NoPasswordUser,
            AuthError::PermissionNotGiven,
            AuthError::PermissionDenied,
            AuthError::RoleNotGranted,
            AuthError::PermissionNotGranted,
            AuthError::NotEnabled,
            AuthError::InvalidManagement,
            AuthError::OldRevision,
        ];
        for error in errors.into_iter().chain(auth.map(KeyspaceError::Auth)) {
            let client_error = ClientError::from(error.clone());
            assert_eq!(client_error.text, error.to_string());
            assert_eq!(client_error.code as u32, error.code(), "{error}");
        }
    }
}
