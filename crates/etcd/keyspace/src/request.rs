//! etcd's KV requests as plain data.

use alloc::vec::Vec;
use bytes::Bytes;

/// A request to read keys. Fields and zero values match etcd's RangeRequest.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RangeRequest {
    /// The key, or the start of the range.
    pub key: Bytes,
    /// The end of the range; see [`crate::KeyRange`].
    pub range_end: Bytes,
    /// Maximum number of keys to return. Unlimited if 0 or negative.
    pub limit: i64,
    /// The revision to read at. The current one if 0 or negative.
    pub revision: i64,
    /// The sort direction.
    pub sort_order: SortOrder,
    /// The field to sort by.
    pub sort_target: SortTarget,
    /// Allow a local, possibly stale read. Used for request routing; the state machine ignores it.
    pub serializable: bool,
    /// Omit the values.
    pub keys_only: bool,
    /// Return only the count.
    pub count_only: bool,
    /// Lower bound on the mod revision, or 0 for none.
    pub min_mod_revision: i64,
    /// Upper bound on the mod revision, or 0 for none.
    pub max_mod_revision: i64,
    /// Lower bound on the create revision, or 0 for none.
    pub min_create_revision: i64,
    /// Upper bound on the create revision, or 0 for none.
    pub max_create_revision: i64,
}

/// The sort order of a range.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SortOrder {
    /// Key order, or ascending if the sort target is not the key.
    #[default]
    None,
    /// Lowest first.
    Ascend,
    /// Highest first.
    Descend,
}

/// The field that a range is sorted by.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The key's version.
    Version,
    /// The create revision.
    Create,
    /// The mod revision.
    Mod,
    /// The value.
    Value,
}

/// Writes one key.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PutRequest {
    /// The key.
    pub key: Bytes,
    /// The new value.
    pub value: Bytes,
    /// The lease to attach, or 0 for none.
    pub lease: i64,
    /// Return the previous key-value pair.
    pub prev_kv: bool,
    /// Keep the current value.
    pub ignore_value: bool,
    /// Keep the current lease.
    pub ignore_lease: bool,
}

/// Deletes one key or a range.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct DeleteRangeRequest {
    /// The key, or the start of the range.
    pub key: Bytes,
    /// The end of the range; see [`crate::KeyRange`].
    pub range_end: Bytes,
    /// Return the deleted key-value pairs.
    pub prev_kv: bool,
}

/// Runs `success` if all comparisons hold, otherwise `failure`, in a single revision.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TxnRequest {
    /// The conditions. An empty list succeeds.
    pub compare: Vec<Compare>,
    /// Operations to run in order if all conditions hold.
    pub success: Vec<Op>,
    /// Operations to run in order otherwise.
    pub failure: Vec<Op>,
}

/// One operation in a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Op {
    /// Reads a key or range.
    Range(RangeRequest),
    /// Writes a key.
    Put(PutRequest),
    /// Deletes a key or range.
    DeleteRange(DeleteRangeRequest),
    /// A nested transaction. Comparisons at every level see the state before the first operation.
    Txn(TxnRequest),
    /// An operation with no request set. Rejected by [`crate::check_txn`], and a no-op if found in
    /// the log.
    Empty,
}

/// A comparison.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Compare {
    /// The key, or the start of a range in which every key must satisfy the comparison.
    pub key: Bytes,
    /// The end of the range; see [`crate::KeyRange`].
    pub range_end: Bytes,
    /// The operator, with the key's field on the left and the operand on the right.
    pub operator: CompareOperator,
    /// The field and the operand. If a client sends the operand of a different field, zero or the
    /// empty value is used.
    pub operand: CompareFieldAndValue,
}

/// The operator of a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompareOperator {
    /// =
    Equal,
    /// >
    Greater,
    /// <
    Less,
    /// !=
    NotEqual,
    /// An unknown protobuf enum value. Always true, as in etcd.
    Undefined(i32),
}

/// The field to compare, with its operand.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum CompareFieldAndValue {
    /// The version; 0 if the key does not exist.
    Version(i64),
    /// The create revision; 0 if the key does not exist.
    Create(i64),
    /// The mod revision; 0 if the key does not exist.
    Mod(i64),
    /// The value. Every comparison fails for a missing key, even `!=`.
    Value(Bytes),
    /// The lease id, or 0 for none.
    Lease(i64),
    /// An unknown protobuf enum value. Compares as equal, as in etcd.
    Undefined(i32),
}

/// A request to discard the history that is readable only at revisions before `revision`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct CompactRequest {
    /// The first revision that stays readable.
    pub revision: i64,
    /// Respond only after the space is freed. The state machine ignores this flag; see
    /// [`crate::Keyspace::sweep`].
    pub physical: bool,
}

impl TxnRequest {
    /// Whether the transaction contains only ranges and can bypass the log. As in etcd, a nested
    /// transaction goes through the log even if it only reads.
    pub fn is_read_only(&self) -> bool {
        self.ops().all(|op| matches!(op, Op::Range(_)))
    }

    /// Whether all operations are serializable ranges, so the transaction can be served locally.
    pub fn is_serializable(&self) -> bool {
        self.ops().all(|op| matches!(op, Op::Range(range) if range.serializable))
    }

    fn ops(&self) -> impl Iterator<Item = &Op> {
        self.success.iter().chain(&self.failure)
    }
}
