//! Size and cost estimates for queries and responses, used to bound memory and work per iteration.

use crate::{
    Answer, AnswerOrError, Command, Compare, CompareFieldAndValue, KeyValue, Op, OpAnswer, PermissionQuery, Query, RangeAnswer,
    RangeRequest, TimeToLiveAnswer, TxnRequest,
};

/// Cost of visiting one key, in equivalent bytes copied.
const LOOKED_AT: usize = 64;
/// Cost of fetching one value, in equivalent bytes copied.
const FETCHED: usize = 512;

impl Answer {
    /// Approximate size in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Answer::Range(range) => range.bytes(),
            Answer::Put(put) => kvs_bytes(put.prev_kv.iter()),
            Answer::DeleteRange(deleted) => kvs_bytes(deleted.prev_kvs.iter()),
            Answer::Txn(txn) => ops_bytes(&txn.responses),
            Answer::Deferred(deferred) => deferred.answer.bytes() + size_of_val(&deferred.reads[..]),
            Answer::Lease { lease: Some(TimeToLiveAnswer { keys, .. }), .. } => {
                keys.iter().map(|key| size_of_val(key) + key.len()).sum()
            }
            Answer::Leases { ids, .. } => size_of_val(&ids[..]),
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

impl RangeAnswer {
    /// Approximate size in bytes.
    pub fn bytes(&self) -> usize {
        kvs_bytes(self.kvs.iter())
    }
}

impl Command {
    /// Approximate size of the keys and values in bytes.
    pub fn bytes(&self) -> usize {
        match self.wanted() {
            Command::Put(put) => put.key.len() + put.value.len(),
            Command::DeleteRange(delete) => delete.key.len() + delete.range_end.len(),
            Command::Txn(txn) => txn_request_bytes(txn),
            _ => 0,
        }
    }
}

/// See [`consensus::StateMachine::response_weight`].
pub(crate) fn of_response(response: &AnswerOrError) -> usize {
    let Ok(answer) = response else { return 0 };
    let searched = match answer {
        Answer::Range(range) => search(range),
        Answer::Txn(txn) => search_of_ops(&txn.responses),
        Answer::DeleteRange(deleted) => deleted.prev_kvs.len() * FETCHED,
        _ => 0,
    };
    answer.bytes() + searched
}

/// See [`consensus::StateMachine::query_bytes`].
pub(crate) fn of_query(query: &Query) -> usize {
    match query.asked() {
        Query::Range(range) => range.bytes(),
        Query::Txn(txn) => txn_request_bytes(txn),
        Query::May(PermissionQuery::Write(command)) => match &**command {
            Command::Txn(txn) => txn_request_bytes(txn),
            _ => 0,
        },
        _ => 0,
    }
}

/// See [`consensus::StateMachine::takes_turns`]. Keep-alives are exempt because they take effect only when processed, so heavy
/// reads must not delay them. Single-key existence checks are exempt because health checks use them.
pub(crate) fn takes_turns(query: &Query) -> bool {
    match query.asked() {
        Query::Range(range) => !(range.keys_only && range.range_end.is_empty()),
        Query::Txn(_) | Query::Lease { keys: true, .. } | Query::Leases | Query::HashKv { .. } => true,
        Query::May(right) => !matches!(right, PermissionQuery::LoggedIn | PermissionQuery::Root | PermissionQuery::RenewLease(_)),
        Query::Lease { keys: false, .. }
        | Query::LeaseRenew { .. }
        | Query::LeaseCounts
        | Query::OperationCounts
        | Query::Members
        | Query::Status
        | Query::CompactionHashes
        | Query::Credentials(_)
        | Query::By { .. } => false,
    }
}

/// The lookup cost of a range, including the keys visited beyond the limit.
fn search(range: &RangeAnswer) -> usize {
    usize::try_from(range.count).unwrap_or(0).saturating_mul(LOOKED_AT) + range.kvs.len() * FETCHED
}

fn search_of_ops(ops: &[OpAnswer]) -> usize {
    let search = |op: &OpAnswer| match op {
        OpAnswer::Range(range) => search(range),
        OpAnswer::DeleteRange(deleted) => deleted.prev_kvs.len() * FETCHED,
        OpAnswer::Txn(txn) => search_of_ops(&txn.responses),
        OpAnswer::Put(_) | OpAnswer::Empty => 0,
    };
    ops.iter().map(search).sum()
}

pub(crate) fn kvs_bytes<'a>(kvs: impl Iterator<Item = &'a KeyValue>) -> usize {
    kvs.map(|kv| size_of::<KeyValue>() + kv.key.len() + kv.value.len()).sum()
}

fn ops_bytes(ops: &[OpAnswer]) -> usize {
    let bytes = |op: &OpAnswer| match op {
        OpAnswer::Range(range) => range.bytes(),
        OpAnswer::Put(put) => kvs_bytes(put.prev_kv.iter()),
        OpAnswer::DeleteRange(deleted) => kvs_bytes(deleted.prev_kvs.iter()),
        OpAnswer::Txn(txn) => ops_bytes(&txn.responses),
        OpAnswer::Empty => 0,
    };
    ops.iter().map(|op| size_of::<OpAnswer>() + bytes(op)).sum()
}

fn txn_request_bytes(txn: &TxnRequest) -> usize {
    let compared = txn.compare.iter().map(compare_bytes).sum::<usize>();
    let done = txn.success.iter().chain(&txn.failure).map(|op| {
        size_of::<Op>()
            + match op {
                Op::Range(range) => range.key.len() + range.range_end.len(),
                Op::Put(put) => put.key.len() + put.value.len(),
                Op::DeleteRange(delete) => delete.key.len() + delete.range_end.len(),
                Op::Txn(txn) => txn_request_bytes(txn),
                Op::Empty => 0,
            }
    });
    compared + done.sum::<usize>()
}

fn compare_bytes(compare: &Compare) -> usize {
    let operand = if let CompareFieldAndValue::Value(value) = &compare.operand { value.len() } else { 0 };
    size_of::<Compare>() + compare.key.len() + compare.range_end.len() + operand
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use bytes::Bytes;

    fn kv(bytes: usize) -> KeyValue {
        KeyValue { key: Bytes::from_static(b"key"), value: vec![0; bytes].into(), ..KeyValue::default() }
    }

    #[test]
    fn an_answer_weighs_what_it_holds_wherever_it_is() {
        let range = RangeAnswer { kvs: vec![kv(1000), kv(2000)], count: 2, ..RangeAnswer::default() };
        let within = |op| crate::TxnAnswer { responses: vec![op], ..Default::default() };
        let nested = OpAnswer::Txn(within(OpAnswer::Range(range.clone())));
        for answer in [Answer::Range(range), Answer::Txn(within(nested))] {
            let bytes = answer.bytes();
            assert!((3006..4000).contains(&bytes), "{bytes}");
            assert!(of_response(&Ok(answer)) >= bytes + 2 * FETCHED);
        }
        let before = crate::DeleteRangeAnswer { prev_kvs: vec![kv(5000)], ..Default::default() };
        assert!(Answer::DeleteRange(before).bytes() > 5000);
    }

    #[test]
    fn to_count_is_work_that_holds_nothing() {
        let counted = Answer::Range(RangeAnswer { count: 1_000_000, ..RangeAnswer::default() });
        assert_eq!(counted.bytes(), 0);
        assert_eq!(of_response(&Ok(counted)), 64_000_000);
    }

    #[test]
    fn a_query_weighs_its_keys_and_what_it_compares() {
        let long = Bytes::from(vec![b'k'; 10_000]);
        let range = RangeRequest { key: long.clone(), range_end: long.clone(), ..RangeRequest::default() };
        assert!(of_query(&Query::Range(range.clone())) > 20_000);
        let operand = CompareFieldAndValue::Value(long.clone());
        let compare = Compare { key: long, range_end: Bytes::new(), relation: crate::CompareOperator::Equal, operand };
        let txn = TxnRequest { compare: vec![compare], success: vec![Op::Range(range)], failure: vec![] };
        assert!(of_query(&Query::Txn(txn)) > 40_000);
    }
}
