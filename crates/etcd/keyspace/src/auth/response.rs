//! Responses to auth requests.

use super::{PasswordHash, Permission};
use alloc::vec::Vec;
use bytes::Bytes;

/// A successful auth response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum AuthResponse {
    /// Success without a payload.
    Done,
    /// Response to [`super::AuthRequest::Status`].
    Status {
        /// Whether auth is enabled.
        enabled: bool,
        /// The auth revision.
        revision: u64,
    },
    /// Response to [`super::AuthRequest::Authenticate`].
    Authenticated {
        /// The auth revision.
        revision: u64,
        /// The log index preceding the authentication entry.
        prev_index: u64,
    },
    /// All users, all roles, or one user's roles.
    Names(Vec<Bytes>),
    /// A role's permissions.
    Permissions(Vec<Permission>),
}

/// The stored credentials that a password is checked against.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredPasswordHash {
    /// The password hash.
    pub password: PasswordHash,
    /// The auth revision at the time of the lookup.
    pub revision: u64,
}
