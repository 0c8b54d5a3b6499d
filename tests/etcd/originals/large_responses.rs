//! Streamed responses must equal the responses that Go etcd builds in memory.

use crate::support::random::ops;
use crate::support::watching::connect;
use crate::support::{Cluster, Kind, peer};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::request_op::Request as Op;
use etcd_wire::pb::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, RangeRequest, TxnRequest, TxnResponse,
};

fn txn(steps: Vec<Op>) -> TxnRequest {
    TxnRequest { success: ops(steps), ..TxnRequest::default() }
}

/// Writes 120 keys of 100 KB, runs a transaction that mixes reads, deletes and puts, then deletes
/// the remaining keys.
async fn collect_responses(kind: Kind) -> (TxnResponse, DeleteRangeResponse) {
    let cluster = Cluster::start(&[kind]);
    let mut kv =
        KvClient::new(connect(&cluster.members[0]).await).max_decoding_message_size(usize::MAX);
    let put = |number: usize, bytes: usize| {
        let key = format!("k/{:03}", number * 7 % 120).into();
        let value = vec![number as u8; bytes].into();
        Op::RequestPut(PutRequest { key, value, prev_kv: true, ..PutRequest::default() })
    };
    for first in (0..120).step_by(10) {
        kv.txn(txn((first..first + 10).map(|number| put(number, 100_000)).collect()))
            .await
            .expect("puts succeed");
    }
    let all =
        || RangeRequest { key: "k/".into(), range_end: "k0".into(), ..RangeRequest::default() };
    let delete = |from: &'static str| DeleteRangeRequest {
        key: from.into(),
        range_end: "k0".into(),
        prev_kv: true,
    };
    let steps = vec![
        put(1, 3),
        Op::RequestRange(RangeRequest { limit: 110, ..all() }),
        Op::RequestRange(RangeRequest { limit: 2, ..all() }),
        Op::RequestTxn(txn(vec![
            put(2, 4),
            Op::RequestDeleteRange(delete("k/100")),
            Op::RequestTxn(txn(Vec::new())),
        ])),
        Op::RequestRange(RangeRequest { keys_only: true, ..all() }),
        put(3, 5),
        Op::RequestRange(RangeRequest { sort_order: 2, sort_target: 4, limit: 3, ..all() }),
        Op::RequestRange(RangeRequest { min_mod_revision: 14, ..all() }),
        Op::RequestRange(RangeRequest { revision: 3, ..all() }),
    ];
    let txn_response = kv.txn(txn(steps)).await.expect("transaction succeeds").into_inner();
    let deleted = kv.delete_range(delete("k/")).await.expect("delete succeeds").into_inner();
    assert_eq!(
        [&txn_response.header, &deleted.header]
            .map(|header| header.as_ref().expect("response has a header").revision),
        [14, 15]
    );
    (TxnResponse { header: None, ..txn_response }, DeleteRangeResponse { header: None, ..deleted })
}

#[tokio::test]
async fn large_write_responses_match_go_etcd() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let ours = collect_responses(Kind::Quorate).await;
    let theirs = collect_responses(Kind::Go).await;
    assert_eq!((ours.0.responses.len(), ours.1.prev_kvs.len()), (9, 100));
    for (step, (ours, theirs)) in ours.0.responses.iter().zip(&theirs.0.responses).enumerate() {
        assert!(ours == theirs, "step {step} differs");
    }
    assert!(ours == theirs);
}
