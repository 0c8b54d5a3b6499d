//! Errors that are returned to clients.

use crate::{AuthError, ReadError};
use alloc::string::String;
use core::fmt;

/// A client-facing error, identical on every member.
///
/// clientv3 matches errors by their text, so `Display` reproduces etcd's exactly
/// (api/v3rpc/rpctypes/error.go).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyspaceError {
    /// A request without a key.
    EmptyKey,
    /// `ignore_value` or `ignore_lease` on a key that does not exist, or an empty operation in a
    /// transaction.
    KeyNotFound,
    /// `ignore_value` together with a value.
    ValueProvided,
    /// `ignore_lease` together with a lease.
    LeaseProvided,
    /// A transaction exceeds the operation limit, counted across nesting levels.
    TooManyOps,
    /// A transaction that would change one key twice.
    DuplicateKey,
    /// The revision is older than the last compaction.
    Compacted,
    /// The revision is newer than the current one.
    FutureRevision,
    /// A NOSPACE alarm is active, and the request would add data.
    NoSpace,
    /// A CORRUPT alarm is active.
    Corrupt,
    /// No such lease.
    LeaseNotFound,
    /// A lease with that id exists.
    LeaseExists,
    /// The TTL exceeds 9,000,000,000 seconds.
    LeaseTtlTooLarge,
    /// A member with that id exists.
    MemberExists,
    /// Another member has that peer URL.
    PeerUrlExists,
    /// No such member, or it was removed.
    MemberNotFound,
    /// The member to be promoted is a voter already.
    MemberNotLearner,
    /// The cluster already has a learner.
    TooManyLearners,
    /// An authentication or authorization error.
    Auth(AuthError),
    /// A command that this version cannot apply. The codec rejects these before they reach the
    /// state machine.
    Unsupported(String),
    /// This member cannot read its data file, and is stopping. Unlike the other errors, this one says
    /// nothing about the outcome of a write.
    Unreadable,
}

impl KeyspaceError {
    /// The gRPC status code.
    pub fn code(&self) -> u32 {
        match self {
            KeyspaceError::EmptyKey
            | KeyspaceError::KeyNotFound
            | KeyspaceError::ValueProvided
            | KeyspaceError::LeaseProvided
            | KeyspaceError::TooManyOps
            | KeyspaceError::DuplicateKey => 3, // INVALID_ARGUMENT
            KeyspaceError::LeaseNotFound | KeyspaceError::MemberNotFound => 5, // NOT_FOUND
            KeyspaceError::NoSpace => 8,                                       // RESOURCE_EXHAUSTED
            KeyspaceError::LeaseExists
            | KeyspaceError::MemberExists
            | KeyspaceError::PeerUrlExists
            | KeyspaceError::MemberNotLearner
            | KeyspaceError::TooManyLearners => 9, // FAILED_PRECONDITION
            KeyspaceError::Compacted
            | KeyspaceError::FutureRevision
            | KeyspaceError::LeaseTtlTooLarge => 11, // OUT_OF_RANGE
            KeyspaceError::Auth(error) => error.code(),
            KeyspaceError::Unsupported(_) => 12, // UNIMPLEMENTED
            KeyspaceError::Unreadable => 14,     // UNAVAILABLE
            KeyspaceError::Corrupt => 15,        // DATA_LOSS
        }
    }
}

impl fmt::Display for KeyspaceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            KeyspaceError::EmptyKey => "etcdserver: key is not provided",
            KeyspaceError::KeyNotFound => "etcdserver: key not found",
            KeyspaceError::ValueProvided => "etcdserver: value is provided",
            KeyspaceError::LeaseProvided => "etcdserver: lease is provided",
            KeyspaceError::TooManyOps => "etcdserver: too many operations in txn request",
            KeyspaceError::DuplicateKey => "etcdserver: duplicate key given in txn request",
            KeyspaceError::Compacted => "etcdserver: mvcc: required revision has been compacted",
            KeyspaceError::FutureRevision => {
                "etcdserver: mvcc: required revision is a future revision"
            }
            KeyspaceError::NoSpace => "etcdserver: mvcc: database space exceeded",
            KeyspaceError::Corrupt => "etcdserver: corrupt cluster",
            KeyspaceError::LeaseNotFound => "etcdserver: requested lease not found",
            KeyspaceError::LeaseExists => "etcdserver: lease already exists",
            KeyspaceError::LeaseTtlTooLarge => "etcdserver: too large lease TTL",
            KeyspaceError::MemberExists => "etcdserver: member ID already exist",
            KeyspaceError::PeerUrlExists => "etcdserver: Peer URLs already exists",
            KeyspaceError::MemberNotFound => "etcdserver: member not found",
            KeyspaceError::MemberNotLearner => "etcdserver: can only promote a learner member",
            KeyspaceError::TooManyLearners => "etcdserver: too many learner members in cluster",
            KeyspaceError::Unreadable => "etcdserver: server stopped",
            KeyspaceError::Auth(error) => return error.fmt(f),
            KeyspaceError::Unsupported(feature) => {
                return write!(f, "etcdserver: {feature} is not supported");
            }
        })
    }
}

impl core::error::Error for KeyspaceError {}

impl From<AuthError> for KeyspaceError {
    fn from(error: AuthError) -> KeyspaceError {
        KeyspaceError::Auth(error)
    }
}

impl From<ReadError> for KeyspaceError {
    fn from(_: ReadError) -> KeyspaceError {
        KeyspaceError::Unreadable
    }
}
