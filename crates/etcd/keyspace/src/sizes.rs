//! Size and cost estimates for queries and responses, used to bound memory and work per iteration.

use crate::{
    Command, Compare, CompareFieldAndValue, KeyValue, KeyspaceResponse, KeyspaceResult, Op,
    OpResult, PermissionQuery, Query, RangeRequest, RangeResult, TimeToLiveResult, TxnRequest,
};

/// Cost of visiting one key, in equivalent bytes copied.
const KEY_VISIT_COST: usize = 64;
/// Cost of fetching one value, in equivalent bytes copied.
const FETCH_COST: usize = 512;

impl KeyspaceResponse {
    /// Approximate size in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            KeyspaceResponse::Range(range) => range.bytes(),
            KeyspaceResponse::Put(put) => kvs_bytes(put.prev_kv.iter()),
            KeyspaceResponse::DeleteRange(deleted) => kvs_bytes(deleted.prev_kvs.iter()),
            KeyspaceResponse::Txn(txn) => ops_bytes(&txn.responses),
            KeyspaceResponse::Deferred(deferred) => {
                deferred.response.bytes() + size_of_val(&deferred.reads[..])
            }
            KeyspaceResponse::Lease { lease: Some(TimeToLiveResult { keys, .. }), .. } => {
                keys.iter().map(|key| size_of_val(key) + key.len()).sum()
            }
            KeyspaceResponse::Leases { ids, .. } => size_of_val(&ids[..]),
            // Cluster metadata is negligible.
            _ => 0,
        }
    }
}

impl RangeRequest {
    /// Approximate size in bytes.
    pub fn bytes(&self) -> usize {
        size_of::<RangeRequest>() + self.key.len() + self.range_end.len()
    }
}

impl RangeResult {
    /// Approximate size in bytes.
    pub fn bytes(&self) -> usize {
        kvs_bytes(self.kvs.iter())
    }
}

impl Command {
    /// Approximate size of the keys and values in bytes.
    pub fn bytes(&self) -> usize {
        match self.inner() {
            Command::Put(put) => put.key.len() + put.value.len(),
            Command::DeleteRange(delete) => delete.key.len() + delete.range_end.len(),
            Command::Txn(txn) => txn_request_bytes(txn),
            _ => 0,
        }
    }
}

/// See [`consensus::StateMachine::response_weight`].
pub(crate) fn response_weight(result: &KeyspaceResult) -> usize {
    let Ok(response) = result else { return 0 };
    let cost = match response {
        KeyspaceResponse::Range(range) => lookup_cost(range),
        KeyspaceResponse::Txn(txn) => ops_lookup_cost(&txn.responses),
        KeyspaceResponse::DeleteRange(deleted) => deleted.prev_kvs.len() * FETCH_COST,
        _ => 0,
    };
    response.bytes() + cost
}

/// See [`consensus::StateMachine::query_bytes`].
pub(crate) fn query_bytes(query: &Query) -> usize {
    match query.inner() {
        Query::Range(range) => range.bytes(),
        Query::Txn(txn) => txn_request_bytes(txn),
        Query::LeaseRenewBatch(ids) | Query::LeaseTtls(ids) => size_of_val(&ids[..]),
        Query::CheckPermission(PermissionQuery::Write(command)) => match &**command {
            Command::Txn(txn) => txn_request_bytes(txn),
            _ => 0,
        },
        _ => 0,
    }
}

/// See [`consensus::StateMachine::is_queued`]. Keep-alives are exempt because they take effect only
/// when processed, so heavy reads must not delay them. Single-key existence checks are exempt
/// because health checks use them.
pub(crate) fn is_throttled(query: &Query) -> bool {
    match query.inner() {
        Query::Range(range) => !(range.keys_only && range.range_end.is_empty()),
        Query::Txn(_) | Query::Lease { keys: true, .. } | Query::Leases | Query::HashKv { .. } => {
            true
        }
        Query::CheckPermission(permission) => !matches!(
            permission,
            PermissionQuery::Authenticated | PermissionQuery::Root | PermissionQuery::RenewLease(_)
        ),
        Query::Lease { keys: false, .. }
        | Query::LeaseRenew { .. }
        | Query::LeaseRenewBatch(_)
        | Query::LeaseTtls(_)
        | Query::LeaseCounts
        | Query::OperationCounts
        | Query::Members
        | Query::Status
        | Query::CompactionHashes
        | Query::Credentials(_)
        | Query::AsUser { .. } => false,
    }
}

/// The lookup cost of a range, including the keys visited beyond the limit.
fn lookup_cost(range: &RangeResult) -> usize {
    usize::try_from(range.count).unwrap_or(0).saturating_mul(KEY_VISIT_COST)
        + range.kvs.len() * FETCH_COST
}

fn ops_lookup_cost(ops: &[OpResult]) -> usize {
    let lookup_cost = |op: &OpResult| match op {
        OpResult::Range(range) => lookup_cost(range),
        OpResult::DeleteRange(deleted) => deleted.prev_kvs.len() * FETCH_COST,
        OpResult::Txn(txn) => ops_lookup_cost(&txn.responses),
        OpResult::Put(_) | OpResult::Empty => 0,
    };
    ops.iter().map(lookup_cost).sum()
}

pub(crate) fn kvs_bytes<'a>(kvs: impl Iterator<Item = &'a KeyValue>) -> usize {
    kvs.map(|kv| size_of::<KeyValue>() + kv.key.len() + kv.value.len()).sum()
}

fn ops_bytes(ops: &[OpResult]) -> usize {
    let bytes = |op: &OpResult| match op {
        OpResult::Range(range) => range.bytes(),
        OpResult::Put(put) => kvs_bytes(put.prev_kv.iter()),
        OpResult::DeleteRange(deleted) => kvs_bytes(deleted.prev_kvs.iter()),
        OpResult::Txn(txn) => ops_bytes(&txn.responses),
        OpResult::Empty => 0,
    };
    ops.iter().map(|op| size_of::<OpResult>() + bytes(op)).sum()
}

fn txn_request_bytes(txn: &TxnRequest) -> usize {
    let compares = txn.compare.iter().map(compare_bytes).sum::<usize>();
    let op_sizes = txn.success.iter().chain(&txn.failure).map(|op| {
        size_of::<Op>()
            + match op {
                Op::Range(range) => range.key.len() + range.range_end.len(),
                Op::Put(put) => put.key.len() + put.value.len(),
                Op::DeleteRange(delete) => delete.key.len() + delete.range_end.len(),
                Op::Txn(txn) => txn_request_bytes(txn),
                Op::Empty => 0,
            }
    });
    compares + op_sizes.sum::<usize>()
}

fn compare_bytes(compare: &Compare) -> usize {
    let operand =
        if let CompareFieldAndValue::Value(value) = &compare.operand { value.len() } else { 0 };
    size_of::<Compare>() + compare.key.len() + compare.range_end.len() + operand
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use bytes::Bytes;

    fn kv(bytes: usize) -> KeyValue {
        KeyValue {
            key: Bytes::from_static(b"key"),
            value: vec![0; bytes].into(),
            ..KeyValue::default()
        }
    }

    #[test]
    fn response_size_includes_nested_values() {
        let range =
            RangeResult { kvs: vec![kv(1000), kv(2000)], count: 2, ..RangeResult::default() };
        let txn_with = |op| crate::TxnResult { responses: vec![op], ..Default::default() };
        let nested = OpResult::Txn(txn_with(OpResult::Range(range.clone())));
        for response in [KeyspaceResponse::Range(range), KeyspaceResponse::Txn(txn_with(nested))] {
            let bytes = response.bytes();
            assert!((3006..4000).contains(&bytes), "{bytes}");
            assert!(response_weight(&Ok(response)) >= bytes + 2 * FETCH_COST);
        }
        let deleted = crate::DeleteRangeResult { prev_kvs: vec![kv(5000)], ..Default::default() };
        assert!(KeyspaceResponse::DeleteRange(deleted).bytes() > 5000);
    }

    #[test]
    fn count_has_cost_but_no_size() {
        let counted =
            KeyspaceResponse::Range(RangeResult { count: 1_000_000, ..RangeResult::default() });
        assert_eq!(counted.bytes(), 0);
        assert_eq!(response_weight(&Ok(counted)), 64_000_000);
    }

    #[test]
    fn query_size_includes_keys_and_operands() {
        let long = Bytes::from(vec![b'k'; 10_000]);
        let range =
            RangeRequest { key: long.clone(), range_end: long.clone(), ..RangeRequest::default() };
        assert!(query_bytes(&Query::Range(range.clone())) > 20_000);
        let operand = CompareFieldAndValue::Value(long.clone());
        let compare = Compare {
            key: long,
            range_end: Bytes::new(),
            operator: crate::CompareOperator::Equal,
            operand,
        };
        let txn =
            TxnRequest { compare: vec![compare], success: vec![Op::Range(range)], failure: vec![] };
        assert!(query_bytes(&Query::Txn(txn)) > 40_000);
    }
}
