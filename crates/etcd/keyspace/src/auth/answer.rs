//! Responses to auth requests.

use super::{PasswordHash, Permission};
use alloc::vec::Vec;
use bytes::Bytes;

/// A successful auth response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthAnswer {
    /// To what only had to be done.
    Done,
    /// To [`super::AuthRequest::Status`].
    Status {
        /// Whether rights are judged.
        enabled: bool,
        /// The auth revision.
        revision: u64,
    },
    /// To [`super::AuthRequest::Authenticate`].
    LoggedIn {
        /// The auth revision.
        revision: u64,
        /// The entry before that of the log-in.
        after: u64,
    },
    /// To a list of users or of roles, and to a question for one user's roles.
    Names(Vec<Bytes>),
    /// To a question for a role's permissions.
    Permissions(Vec<Permission>),
}

/// The stored credentials that a password is checked against.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredPasswordHash {
    /// The hash.
    pub password: PasswordHash,
    /// The auth revision at which it was looked up.
    pub revision: u64,
}
