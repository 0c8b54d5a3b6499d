//! Queries and response types.

use crate::{
    Alarm, AuthResponse, DeferredResponse, DowngradeState, KeyspaceError, LeaseCounts, Member,
    PermissionQuery, RangeRequest, Renewal, StoredPasswordHash, TxnRequest,
};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::Position;

/// The result of a command or query.
pub type KeyspaceResult = Result<KeyspaceResponse, KeyspaceError>;

/// A request that does not go through the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Query {
    /// Reads a key or range.
    Range(RangeRequest),
    /// A read-only transaction ([`TxnRequest::is_read_only`]). Writes are rejected as unsupported.
    Txn(TxnRequest),
    /// Lists the cluster members.
    Members,
    /// Returns the state machine's status.
    Status,
    /// Returns a lease's TTL.
    Lease {
        /// The lease id.
        id: i64,
        /// Include the attached keys.
        keys: bool,
    },
    /// A lease keep-alive. A linearizable read must confirm it, because a deposed leader would
    /// serve it too.
    LeaseRenew {
        /// The lease id.
        id: i64,
    },
    /// Like one `LeaseRenew` for each of these lease ids.
    LeaseRenewBatch(Vec<i64>),
    /// Returns the granted TTL of each of these lease ids.
    LeaseTtls(Vec<i64>),
    /// Lists all leases.
    Leases,
    /// Returns this member's lease counters.
    LeaseCounts,
    /// Returns this member's key operation counters.
    OperationCounts,
    /// Hashes the history, for consistency checks between members.
    HashKv {
        /// The last revision to include, or 0 for the current one.
        revision: i64,
    },
    /// Returns the hashes of this member's recent compactions.
    CompactionHashes,
    /// Returns a user's password hash.
    Credentials(Bytes),
    /// Checks a permission of the caller. Always succeeds unless wrapped in [`Query::AsUser`].
    CheckPermission(PermissionQuery),
    /// A query on behalf of a user. Permissions are checked when it is served. Never nested.
    AsUser {
        /// The user name. Empty if unauthenticated.
        user: Bytes,
        /// The token's auth revision, or 0 if unauthenticated. `None` if the user was just looked
        /// up by name.
        revision: Option<u64>,
        /// The wrapped query.
        query: Box<Query>,
    },
}

impl Query {
    /// The query without its [`Query::AsUser`] wrapper.
    pub fn inner(&self) -> &Query {
        match self {
            Query::AsUser { query, .. } => query,
            query => query,
        }
    }
}

/// A successful response. The variant corresponds to the request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyspaceResponse {
    /// Response to a range query or command.
    Range(RangeResult),
    /// Response to a put.
    Put(PutResult),
    /// Response to a delete.
    DeleteRange(DeleteRangeResult),
    /// Response to a transaction query or command.
    Txn(TxnResult),
    /// Response to a command whose reads were deferred. See
    /// [`crate::Keyspace::defer_reads_above`].
    Deferred(Box<DeferredResponse>),
    /// Response to a compaction.
    Compact {
        /// The current revision, not the compaction revision.
        revision: i64,
    },
    /// Response to a lease grant.
    LeaseGrant {
        /// The current revision.
        revision: i64,
        /// The lease id.
        id: i64,
        /// The granted TTL: the requested value, raised to the minimum if necessary.
        ttl: i64,
    },
    /// Response to a lease revocation.
    LeaseRevoke {
        /// The current revision, which advanced if keys were deleted.
        revision: i64,
    },
    /// Response to a lease checkpoint.
    LeaseCheckpoint {
        /// The current revision.
        revision: i64,
    },
    /// The alarms that were listed, activated or deactivated. As in etcd, it carries no revision.
    Alarm(Vec<Alarm>),
    /// Response to a membership change or `Query::Members`.
    Members(MembersResult),
    /// Empty response to attribute, cluster version and downgrade commands, and to a successful
    /// `Query::CheckPermission`.
    Done,
    /// Response to an auth request.
    Auth {
        /// The current revision.
        revision: i64,
        /// The request-specific payload.
        response: AuthResponse,
    },
    /// Response to `Query::Credentials`.
    Credentials(StoredPasswordHash),
    /// Response to `Query::Status`.
    Status(Status),
    /// Response to `Query::Lease`.
    Lease {
        /// The current revision.
        revision: i64,
        /// `None` if the lease does not exist.
        lease: Option<TimeToLiveResult>,
    },
    /// Response to `Query::LeaseRenew`. An unknown lease fails with
    /// [`KeyspaceError::LeaseNotFound`] instead.
    LeaseRenewal(Renewal),
    /// Response to `Query::LeaseRenewBatch`, in the order of its ids. `None` stands for an unknown
    /// lease.
    LeaseRenewals(Vec<Option<Renewal>>),
    /// Response to `Query::LeaseTtls`, in the order of its ids. `None` stands for an unknown lease.
    LeaseTtls(Vec<Option<i64>>),
    /// Response to `Query::LeaseCounts`.
    LeaseCounts(Box<LeaseCounts>),
    /// Response to `Query::OperationCounts`.
    OperationCounts(OperationCounts),
    /// Response to `Query::Leases`.
    Leases {
        /// The current revision.
        revision: i64,
        /// Lease ids, ordered by remaining TTL on the leader and by id elsewhere.
        ids: Vec<i64>,
    },
    /// Response to `Query::HashKv`.
    HashKv(HashKv),
    /// Response to `Query::CompactionHashes`: the comparable hashes in revision order. They are
    /// local to this member and lost on restart.
    CompactionHashes(Vec<HashKv>),
}

/// A key with its value and metadata.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The revision at which the key was created.
    pub create_revision: i64,
    /// The revision of the last modification.
    pub mod_revision: i64,
    /// The number of writes since the key was created.
    pub version: i64,
    /// The value.
    pub value: Bytes,
    /// The attached lease, or 0 for none.
    pub lease: i64,
}

/// The response to a range request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangeResult {
    /// The current revision. After a write in the same transaction, the revision being created.
    pub revision: i64,
    /// The matching key-value pairs.
    pub kvs: Vec<KeyValue>,
    /// Whether the limit truncated the result.
    pub more: bool,
    /// The number of keys in the range, ignoring the limit and filters.
    pub count: i64,
}

/// The response to a put.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PutResult {
    /// The revision created by the put.
    pub revision: i64,
    /// The previous key-value pair, if requested.
    pub prev_kv: Option<KeyValue>,
}

/// The response to a delete.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeleteRangeResult {
    /// The new revision, or the unchanged one if nothing was deleted.
    pub revision: i64,
    /// The number of deleted keys.
    pub deleted: i64,
    /// The deleted key-value pairs, if requested.
    pub prev_kvs: Vec<KeyValue>,
}

/// The response to a transaction.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TxnResult {
    /// The new revision, or the unchanged one if nothing was written. 0 for a nested transaction,
    /// whose header etcd leaves empty.
    pub revision: i64,
    /// Whether all comparisons succeeded.
    pub succeeded: bool,
    /// One result per executed operation.
    pub responses: Vec<OpResult>,
}

/// The result of one operation in a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OpResult {
    /// Result of a range.
    Range(RangeResult),
    /// Result of a put.
    Put(PutResult),
    /// Result of a delete.
    DeleteRange(DeleteRangeResult),
    /// Result of a nested transaction.
    Txn(TxnResult),
    /// Result of an empty operation.
    Empty,
}

/// The member list of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MembersResult {
    /// The current members, ordered by id.
    pub members: Vec<Member>,
    /// Sorted ids of removed members. They are never reused.
    pub removed: Vec<u64>,
}

/// The response to a lease query.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TimeToLiveResult {
    /// The lease id.
    pub id: i64,
    /// The granted TTL in seconds.
    pub granted_ttl: i64,
    /// The remaining TTL in seconds at the last checkpoint, or 0 without one.
    pub remaining_ttl: i64,
    /// Whole seconds until expiry by the leader's clock; `None` on other members. Negative if the
    /// lease has expired and its revocation is pending.
    pub expires_in: Option<i64>,
    /// The attached keys in order, if requested.
    pub keys: Vec<Bytes>,
}

/// Operation counts since this state machine was created. Not replicated.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OperationCounts {
    /// Range reads within transactions.
    pub ranges: u64,
    /// Puts, including those in transactions.
    pub puts: u64,
    /// Key or range deletes, including those in transactions.
    pub deletes: u64,
    /// Transactions that executed more than one operation.
    pub txns: u64,
}

/// The status of the state machine.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Status {
    /// The current revision; 1 before the first write.
    pub revision: i64,
    /// The compaction revision; -1 before the first compaction.
    pub compacted: i64,
    /// The last entry applied.
    pub applied: Position,
    /// Estimated bytes of keys and values across all retained revisions, including bookkeeping
    /// overhead.
    pub db_size: u64,
    /// Equals `db_size` for an in-memory store, where a sweep frees space immediately.
    pub db_size_in_use: u64,
    /// The number of live keys.
    pub keys: u64,
    /// The cluster version; `None` until it is agreed.
    pub cluster_version: Option<String>,
    /// The downgrade state.
    pub downgrade: DowngradeState,
    /// Active alarms, sorted.
    pub alarms: Vec<Alarm>,
}

/// The checksum that members use to compare their data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HashKv {
    /// The current revision.
    pub revision: i64,
    /// CRC-32C over the history.
    pub hash: u32,
    /// The compaction revision at which the hashed range starts.
    pub compact_revision: i64,
    /// The last revision included in the hash.
    pub hash_revision: i64,
}
