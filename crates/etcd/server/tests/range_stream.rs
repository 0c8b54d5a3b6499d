//! `KV.RangeStream`.

use crate::support::{Client, Cluster};
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, RangeRequest, RangeResponse, RangeStreamResponse,
};
use prost::Message;
use tonic::transport::Endpoint;
use tonic::{Code, Status};

fn all() -> RangeRequest {
    RangeRequest { key: "k/".into(), range_end: "k0".into(), ..RangeRequest::default() }
}

async fn fill(client: &Client, keys: usize, value_bytes: usize) {
    for key in 0..keys {
        client.put(&format!("k/{key:03}"), &"v".repeat(value_bytes)).await.unwrap();
    }
}

/// Merges the chunks with protobuf semantics. Also returns the size of the largest chunk.
async fn merged(
    mut chunks: Streaming<RangeStreamResponse>,
) -> Result<(RangeResponse, usize), Status> {
    let mut response = RangeResponse::default();
    let mut largest = 0;
    while let Some(chunk) = chunks.message().await? {
        assert!(
            response.header.is_none() && response.count == 0 && !response.more,
            "only the last chunk may set header, count or more"
        );
        let bytes = chunk.range_response.unwrap().encode_to_vec();
        largest = largest.max(bytes.len());
        response.merge(&bytes[..]).unwrap();
    }
    Ok((response, largest))
}

#[tokio::test]
async fn merged_chunks_equal_range_response() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    fill(&client, 100, 20_000).await;
    // Make the order by version, modification and value differ from the key order.
    client.put("k/003", &"w".repeat(20_000)).await.unwrap();
    let mut kv = KvClient::new(client.channel);
    let mut requests = vec![
        RangeRequest { keys_only: true, ..all() },
        RangeRequest { count_only: true, ..all() },
        RangeRequest { serializable: true, sort_order: 1, ..all() },
        RangeRequest { revision: 50, ..all() },
        RangeRequest { range_end: "\0".into(), ..all() },
        RangeRequest { key: "k/007".into(), ..RangeRequest::default() },
        RangeRequest { key: "none".into(), ..RangeRequest::default() },
    ];
    requests.extend([-1, 0, 1, 8, 9, 99, 100, 101].map(|limit| RangeRequest { limit, ..all() }));
    for sort_target in 1..=4 {
        requests.extend([0, 50].map(|limit| RangeRequest { sort_target, limit, ..all() }));
    }
    for request in requests {
        let (response, largest) =
            merged(kv.range_stream(request.clone()).await.unwrap().into_inner()).await.unwrap();
        assert!(response == kv.range(request.clone()).await.unwrap().into_inner(), "{request:?}");
        assert!(largest < 300_000, "oversized chunk: {largest} bytes");
    }
}

#[tokio::test]
async fn chunk_size_is_bounded_with_mixed_value_sizes() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    fill(&client, 60, 1).await;
    for key in 60..70 {
        client.put(&format!("k/{key:03}"), &"v".repeat(300_000)).await.unwrap();
    }
    let (response, largest) =
        merged(KvClient::new(client.channel).range_stream(all()).await.unwrap().into_inner())
            .await
            .unwrap();
    assert_eq!(response.kvs.len(), 70);
    assert!(largest < 310_000, "oversized chunk: {largest} bytes");
}

#[tokio::test]
async fn chunks_share_one_revision_until_compaction() {
    let cluster = Cluster::start(1, |_| {}).await;
    fill(&cluster.client(0), 40, 100_000).await;
    // A small window makes the member wait for the client.
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.address(0))).unwrap();
    let mut slow = KvClient::new(endpoint.initial_stream_window_size(65_535).connect_lazy());
    let first = slow.range_stream(all()).await.unwrap().into_inner();
    let second = slow.range_stream(all()).await.unwrap().into_inner();

    let mut kv = KvClient::new(cluster.client(0).channel);
    kv.delete_range(DeleteRangeRequest {
        key: all().key,
        range_end: all().range_end,
        prev_kv: false,
    })
    .await
    .unwrap();
    let (response, _) = merged(first).await.unwrap();
    assert_eq!(
        (response.kvs.len(), response.count, response.header.unwrap().revision),
        (40, 40, 41)
    );
    kv.compact(CompactionRequest { revision: 42, physical: false }).await.unwrap();
    assert_eq!(
        merged(second).await.unwrap_err().message(),
        "etcdserver: mvcc: required revision has been compacted"
    );
}

#[tokio::test]
async fn unsupported_requests_return_etcd_errors() {
    let cluster = Cluster::start(1, |_| {}).await;
    let mut kv = KvClient::new(cluster.client(0).channel);
    for (request, code, message) in [
        (
            RangeRequest { sort_order: 2, ..all() },
            Code::Unimplemented,
            "RangeStream does not support custom sort orders",
        ),
        (
            RangeRequest { sort_target: 3, sort_order: 1, ..all() },
            Code::Unimplemented,
            "RangeStream does not support custom sort orders",
        ),
        (
            RangeRequest { min_mod_revision: 2, ..all() },
            Code::Unimplemented,
            "RangeStream does not support revision filters",
        ),
        (
            RangeRequest { revision: 9, ..all() },
            Code::OutOfRange,
            "etcdserver: mvcc: required revision is a future revision",
        ),
        (RangeRequest::default(), Code::InvalidArgument, "etcdserver: key is not provided"),
    ] {
        let error = kv.range_stream(request).await.unwrap_err();
        assert_eq!((error.code(), error.message()), (code, message));
    }
}
