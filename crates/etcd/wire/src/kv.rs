//! Converts between etcd's KV messages and the types of [`keyspace`]. Keys and values are moved or
//! shared, never copied.
//!
//! Log entries are interpreted exactly as in Go etcd, including undefined enum values. Client
//! requests are validated first, by [`keyspace::check_put`] and related functions.

use crate::pb::etcdserverpb as pb;
use crate::pb::mvccpb;
use keyspace::{
    CompactRequest, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest,
    DeleteRangeResult, KeyValue, Op, OpResult, PutRequest, PutResult, RangeRequest, RangeResult,
    SortOrder, SortTarget, TxnRequest, TxnResult,
};
use pb::compare::{CompareResult, CompareTarget, TargetUnion};
use pb::range_request;
use pb::request_op::Request;
use pb::response_op::Response;

/// The fields of every response header, apart from the revision.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ResponseHeaderWithoutRevision {
    /// The cluster id.
    pub cluster_id: u64,
    /// The responding member's id.
    pub member_id: u64,
    /// The responding member's current term.
    pub raft_term: u64,
}

impl ResponseHeaderWithoutRevision {
    /// Builds the response header for `revision`.
    pub fn at(self, revision: i64) -> pb::ResponseHeader {
        let ResponseHeaderWithoutRevision { cluster_id, member_id, raft_term } = self;
        pb::ResponseHeader { cluster_id, member_id, revision, raft_term }
    }
}

/// Builds a Range response.
pub fn range_response(
    header: ResponseHeaderWithoutRevision,
    result: RangeResult,
) -> pb::RangeResponse {
    range_to_pb(header.at(result.revision), result)
}

/// Builds a Put response.
pub fn put_response(header: ResponseHeaderWithoutRevision, result: PutResult) -> pb::PutResponse {
    put_to_pb(header.at(result.revision), result)
}

/// Builds a DeleteRange response.
pub fn delete_range_response(
    header: ResponseHeaderWithoutRevision,
    result: DeleteRangeResult,
) -> pb::DeleteRangeResponse {
    delete_range_to_pb(header.at(result.revision), result)
}

/// Builds a Txn response.
pub fn txn_response(header: ResponseHeaderWithoutRevision, result: TxnResult) -> pb::TxnResponse {
    txn_to_pb(header.at(result.revision), result)
}

/// Builds a Compact response.
pub fn compaction_response(
    header: ResponseHeaderWithoutRevision,
    revision: i64,
) -> pb::CompactionResponse {
    pb::CompactionResponse { header: Some(header.at(revision)) }
}

/// Responses nested in a transaction carry only the revision in their header.
fn nested_header(revision: i64) -> pb::ResponseHeader {
    pb::ResponseHeader { revision, ..pb::ResponseHeader::default() }
}

fn range_to_pb(header: pb::ResponseHeader, result: RangeResult) -> pb::RangeResponse {
    let kvs = result.kvs.into_iter().map(Into::into).collect();
    pb::RangeResponse { header: Some(header), kvs, more: result.more, count: result.count }
}

fn put_to_pb(header: pb::ResponseHeader, result: PutResult) -> pb::PutResponse {
    pb::PutResponse { header: Some(header), prev_kv: result.prev_kv.map(Into::into) }
}

fn delete_range_to_pb(
    header: pb::ResponseHeader,
    result: DeleteRangeResult,
) -> pb::DeleteRangeResponse {
    let prev_kvs = result.prev_kvs.into_iter().map(Into::into).collect();
    pb::DeleteRangeResponse { header: Some(header), deleted: result.deleted, prev_kvs }
}

fn txn_to_pb(header: pb::ResponseHeader, result: TxnResult) -> pb::TxnResponse {
    let responses = result.responses.into_iter().map(op_to_pb).collect();
    pb::TxnResponse { header: Some(header), succeeded: result.succeeded, responses }
}

fn op_to_pb(result: OpResult) -> pb::ResponseOp {
    let response = match result {
        OpResult::Range(range) => {
            Some(Response::ResponseRange(range_to_pb(nested_header(range.revision), range)))
        }
        OpResult::Put(put) => {
            Some(Response::ResponsePut(put_to_pb(nested_header(put.revision), put)))
        }
        OpResult::DeleteRange(delete) => Some(Response::ResponseDeleteRange(delete_range_to_pb(
            nested_header(delete.revision),
            delete,
        ))),
        OpResult::Txn(txn) => {
            Some(Response::ResponseTxn(txn_to_pb(nested_header(txn.revision), txn)))
        }
        OpResult::Empty => None,
    };
    pb::ResponseOp { response }
}

impl From<KeyValue> for mvccpb::KeyValue {
    fn from(kv: KeyValue) -> Self {
        let KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
        mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease }
    }
}

impl From<pb::RangeRequest> for RangeRequest {
    fn from(request: pb::RangeRequest) -> Self {
        RangeRequest {
            sort_order: sort_order(request.sort_order),
            // As in etcd 3.5, an undefined sort order disables sorting, which leaves key order.
            sort_target: match range_request::SortOrder::try_from(request.sort_order) {
                Ok(_) => sort_target(request.sort_target),
                Err(_) => SortTarget::Key,
            },
            key: request.key,
            range_end: request.range_end,
            limit: request.limit,
            revision: request.revision,
            serializable: request.serializable,
            keys_only: request.keys_only,
            count_only: request.count_only,
            min_mod_revision: request.min_mod_revision,
            max_mod_revision: request.max_mod_revision,
            min_create_revision: request.min_create_revision,
            max_create_revision: request.max_create_revision,
        }
    }
}

impl From<&RangeRequest> for pb::RangeRequest {
    fn from(request: &RangeRequest) -> Self {
        pb::RangeRequest {
            key: request.key.clone(),
            range_end: request.range_end.clone(),
            limit: request.limit,
            revision: request.revision,
            sort_order: match request.sort_order {
                SortOrder::None => range_request::SortOrder::None,
                SortOrder::Ascend => range_request::SortOrder::Ascend,
                SortOrder::Descend => range_request::SortOrder::Descend,
            }
            .into(),
            sort_target: match request.sort_target {
                SortTarget::Key => range_request::SortTarget::Key,
                SortTarget::Version => range_request::SortTarget::Version,
                SortTarget::Create => range_request::SortTarget::Create,
                SortTarget::Mod => range_request::SortTarget::Mod,
                SortTarget::Value => range_request::SortTarget::Value,
            }
            .into(),
            serializable: request.serializable,
            keys_only: request.keys_only,
            count_only: request.count_only,
            min_mod_revision: request.min_mod_revision,
            max_mod_revision: request.max_mod_revision,
            min_create_revision: request.min_create_revision,
            max_create_revision: request.max_create_revision,
        }
    }
}

fn sort_order(number: i32) -> SortOrder {
    match range_request::SortOrder::try_from(number) {
        Ok(range_request::SortOrder::None) | Err(_) => SortOrder::None,
        Ok(range_request::SortOrder::Ascend) => SortOrder::Ascend,
        Ok(range_request::SortOrder::Descend) => SortOrder::Descend,
    }
}

fn sort_target(number: i32) -> SortTarget {
    match range_request::SortTarget::try_from(number) {
        Ok(range_request::SortTarget::Key) | Err(_) => SortTarget::Key,
        Ok(range_request::SortTarget::Version) => SortTarget::Version,
        Ok(range_request::SortTarget::Create) => SortTarget::Create,
        Ok(range_request::SortTarget::Mod) => SortTarget::Mod,
        Ok(range_request::SortTarget::Value) => SortTarget::Value,
    }
}

impl From<pb::PutRequest> for PutRequest {
    fn from(request: pb::PutRequest) -> Self {
        let pb::PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease } = request;
        PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease }
    }
}

impl From<&PutRequest> for pb::PutRequest {
    fn from(request: &PutRequest) -> Self {
        let PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease } = request.clone();
        pb::PutRequest { key, value, lease, prev_kv, ignore_value, ignore_lease }
    }
}

impl From<pb::DeleteRangeRequest> for DeleteRangeRequest {
    fn from(request: pb::DeleteRangeRequest) -> Self {
        let pb::DeleteRangeRequest { key, range_end, prev_kv } = request;
        DeleteRangeRequest { key, range_end, prev_kv }
    }
}

impl From<&DeleteRangeRequest> for pb::DeleteRangeRequest {
    fn from(request: &DeleteRangeRequest) -> Self {
        let DeleteRangeRequest { key, range_end, prev_kv } = request.clone();
        pb::DeleteRangeRequest { key, range_end, prev_kv }
    }
}

impl From<pb::CompactionRequest> for CompactRequest {
    fn from(request: pb::CompactionRequest) -> Self {
        CompactRequest { revision: request.revision, physical: request.physical }
    }
}

impl From<&CompactRequest> for pb::CompactionRequest {
    fn from(request: &CompactRequest) -> Self {
        pb::CompactionRequest { revision: request.revision, physical: request.physical }
    }
}

impl From<pb::TxnRequest> for TxnRequest {
    fn from(request: pb::TxnRequest) -> Self {
        let ops = |ops: Vec<pb::RequestOp>| ops.into_iter().map(Into::into).collect();
        TxnRequest {
            compare: request.compare.into_iter().map(Into::into).collect(),
            success: ops(request.success),
            failure: ops(request.failure),
        }
    }
}

impl From<&TxnRequest> for pb::TxnRequest {
    fn from(request: &TxnRequest) -> Self {
        let ops = |ops: &[Op]| ops.iter().map(Into::into).collect();
        pb::TxnRequest {
            compare: request.compare.iter().map(Into::into).collect(),
            success: ops(&request.success),
            failure: ops(&request.failure),
        }
    }
}

impl From<pb::RequestOp> for Op {
    fn from(op: pb::RequestOp) -> Self {
        match op.request {
            Some(Request::RequestRange(range)) => Op::Range(range.into()),
            Some(Request::RequestPut(put)) => Op::Put(put.into()),
            Some(Request::RequestDeleteRange(delete)) => Op::DeleteRange(delete.into()),
            Some(Request::RequestTxn(txn)) => Op::Txn(txn.into()),
            None => Op::Empty,
        }
    }
}

impl From<&Op> for pb::RequestOp {
    fn from(op: &Op) -> Self {
        let request = match op {
            Op::Range(range) => Some(Request::RequestRange(range.into())),
            Op::Put(put) => Some(Request::RequestPut(put.into())),
            Op::DeleteRange(delete) => Some(Request::RequestDeleteRange(delete.into())),
            Op::Txn(txn) => Some(Request::RequestTxn(txn.into())),
            Op::Empty => None,
        };
        pb::RequestOp { request }
    }
}

impl From<pb::Compare> for Compare {
    fn from(compare: pb::Compare) -> Self {
        let relation = match CompareResult::try_from(compare.result) {
            Ok(CompareResult::Equal) => CompareOperator::Equal,
            Ok(CompareResult::Greater) => CompareOperator::Greater,
            Ok(CompareResult::Less) => CompareOperator::Less,
            Ok(CompareResult::NotEqual) => CompareOperator::NotEqual,
            Err(_) => CompareOperator::Undefined(compare.result),
        };
        Compare {
            operator: relation,
            operand: operand(compare.target, compare.target_union),
            key: compare.key,
            range_end: compare.range_end,
        }
    }
}

/// Selects the operand for `target`. An operand of a different target is treated as absent, hence
/// zero.
fn operand(target: i32, union: Option<TargetUnion>) -> CompareFieldAndValue {
    match (CompareTarget::try_from(target), union) {
        (Ok(CompareTarget::Version), Some(TargetUnion::Version(version))) => {
            CompareFieldAndValue::Version(version)
        }
        (Ok(CompareTarget::Version), _) => CompareFieldAndValue::Version(0),
        (Ok(CompareTarget::Create), Some(TargetUnion::CreateRevision(revision))) => {
            CompareFieldAndValue::Create(revision)
        }
        (Ok(CompareTarget::Create), _) => CompareFieldAndValue::Create(0),
        (Ok(CompareTarget::Mod), Some(TargetUnion::ModRevision(revision))) => {
            CompareFieldAndValue::Mod(revision)
        }
        (Ok(CompareTarget::Mod), _) => CompareFieldAndValue::Mod(0),
        (Ok(CompareTarget::Value), Some(TargetUnion::Value(value))) => {
            CompareFieldAndValue::Value(value)
        }
        (Ok(CompareTarget::Value), _) => CompareFieldAndValue::Value(bytes::Bytes::new()),
        (Ok(CompareTarget::Lease), Some(TargetUnion::Lease(lease))) => {
            CompareFieldAndValue::Lease(lease)
        }
        (Ok(CompareTarget::Lease), _) => CompareFieldAndValue::Lease(0),
        (Err(_), _) => CompareFieldAndValue::Undefined(target),
    }
}

impl From<&Compare> for pb::Compare {
    fn from(compare: &Compare) -> Self {
        let (target, target_union) = match &compare.operand {
            CompareFieldAndValue::Version(version) => {
                (CompareTarget::Version.into(), Some(TargetUnion::Version(*version)))
            }
            CompareFieldAndValue::Create(revision) => {
                (CompareTarget::Create.into(), Some(TargetUnion::CreateRevision(*revision)))
            }
            CompareFieldAndValue::Mod(revision) => {
                (CompareTarget::Mod.into(), Some(TargetUnion::ModRevision(*revision)))
            }
            CompareFieldAndValue::Value(value) => {
                (CompareTarget::Value.into(), Some(TargetUnion::Value(value.clone())))
            }
            CompareFieldAndValue::Lease(lease) => {
                (CompareTarget::Lease.into(), Some(TargetUnion::Lease(*lease)))
            }
            CompareFieldAndValue::Undefined(number) => (*number, None),
        };
        let result = match compare.operator {
            CompareOperator::Equal => CompareResult::Equal.into(),
            CompareOperator::Greater => CompareResult::Greater.into(),
            CompareOperator::Less => CompareResult::Less.into(),
            CompareOperator::NotEqual => CompareResult::NotEqual.into(),
            CompareOperator::Undefined(number) => number,
        };
        pb::Compare {
            result,
            target,
            key: compare.key.clone(),
            range_end: compare.range_end.clone(),
            target_union,
        }
    }
}
