//! KV response encoding and request edge cases.

use bytes::Bytes;
use etcd_wire::kv::{self, ResponseHeaderWithoutRevision};
use etcd_wire::pb::etcdserverpb::{self as pb, compare, response_op};
use keyspace::{
    Compare, CompareFieldAndValue, CompareOperator, DeleteRangeResult, KeyValue, OpResult,
    PutResult, RangeRequest, RangeResult, SortOrder, SortTarget, TxnResult,
};

const HEADER: ResponseHeaderWithoutRevision =
    ResponseHeaderWithoutRevision { cluster_id: 1, member_id: 2, raft_term: 3 };

fn kv(key: &'static [u8]) -> KeyValue {
    KeyValue {
        key: Bytes::from_static(key),
        create_revision: 2,
        mod_revision: 4,
        version: 3,
        value: Bytes::from_static(b"v"),
        lease: 9,
    }
}

#[test]
fn every_response_has_header() {
    let full =
        |revision| Some(pb::ResponseHeader { cluster_id: 1, member_id: 2, revision, raft_term: 3 });
    let range = kv::range_response(
        HEADER,
        RangeResult { revision: 7, kvs: vec![kv(b"a")], more: true, count: 5 },
    );
    assert_eq!((range.header, range.more, range.count), (full(7), true, 5));
    assert_eq!(range.kvs[0].key, "a");
    assert_eq!(
        (
            range.kvs[0].create_revision,
            range.kvs[0].mod_revision,
            range.kvs[0].version,
            range.kvs[0].lease
        ),
        (2, 4, 3, 9)
    );

    let put = kv::put_response(HEADER, PutResult { revision: 8, prev_kv: Some(kv(b"a")) });
    assert_eq!(put.header, full(8));
    assert_eq!(put.prev_kv.unwrap().value, "v");

    let delete = kv::delete_range_response(
        HEADER,
        DeleteRangeResult { revision: 9, deleted: 1, prev_kvs: vec![kv(b"a")] },
    );
    assert_eq!((delete.header, delete.deleted, delete.prev_kvs.len()), (full(9), 1, 1));

    assert_eq!(kv::compaction_response(HEADER, 9).header, full(9));
}

#[test]
fn nested_headers_carry_only_revision() {
    let nested = TxnResult { revision: 0, succeeded: true, responses: vec![OpResult::Empty] };
    let responses =
        vec![OpResult::Put(PutResult { revision: 8, prev_kv: None }), OpResult::Txn(nested)];
    let txn = kv::txn_response(HEADER, TxnResult { revision: 8, succeeded: true, responses });
    assert_eq!(
        txn.header,
        Some(pb::ResponseHeader { cluster_id: 1, member_id: 2, revision: 8, raft_term: 3 })
    );
    match &txn.responses[0].response {
        Some(response_op::Response::ResponsePut(put)) => {
            assert_eq!(
                put.header,
                Some(pb::ResponseHeader { revision: 8, ..pb::ResponseHeader::default() })
            );
        }
        other => panic!("not a put: {other:?}"),
    }
    match &txn.responses[1].response {
        Some(response_op::Response::ResponseTxn(txn)) => {
            assert_eq!(txn.header, Some(pb::ResponseHeader::default()));
            assert_eq!(txn.responses[0].response, None);
        }
        other => panic!("not a transaction: {other:?}"),
    }
}

#[test]
fn compare_target_selects_operand() {
    let read = |target, union| {
        let compare =
            pb::Compare { result: 2, target, target_union: union, ..pb::Compare::default() };
        let Compare { operator: relation, operand, .. } = compare.into();
        assert_eq!(relation, CompareOperator::Less);
        operand
    };
    assert_eq!(read(0, Some(compare::TargetUnion::Version(5))), CompareFieldAndValue::Version(5));
    assert_eq!(
        read(0, Some(compare::TargetUnion::Lease(5))),
        CompareFieldAndValue::Version(0),
        "another target's operand"
    );
    assert_eq!(read(3, None), CompareFieldAndValue::Value(Bytes::new()));
    assert_eq!(read(4, None), CompareFieldAndValue::Lease(0));
    assert_eq!(read(5, None), CompareFieldAndValue::Undefined(5));
    let undefined = pb::Compare { result: -1, ..pb::Compare::default() };
    assert_eq!(Compare::from(undefined).operator, CompareOperator::Undefined(-1));
}

#[test]
fn undefined_sort_order_disables_sorting() {
    let read = |sort_order, sort_target| {
        let request = RangeRequest::from(pb::RangeRequest {
            sort_order,
            sort_target,
            ..pb::RangeRequest::default()
        });
        (request.sort_order, request.sort_target)
    };
    assert_eq!(read(0, 1), (SortOrder::None, SortTarget::Version), "etcd treats this as ascending");
    assert_eq!(read(7, 1), (SortOrder::None, SortTarget::Key));
    assert_eq!(read(2, 9), (SortOrder::Descend, SortTarget::Key));
}
