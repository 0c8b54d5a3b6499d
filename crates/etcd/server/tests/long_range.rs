//! Streaming of range responses that are too large to buffer, and reads off the replica thread.

use crate::support::Cluster;
use consensus::{Position, StateMachine};
use etcd_wire::grpc::outgoing;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::request_op::Request;
use etcd_wire::pb::etcdserverpb::response_op::Response;
use etcd_wire::pb::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, PutRequest, RangeRequest,
    RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use flate2::Compression;
use flate2::bufread::GzEncoder;
use futures_util::{SinkExt, StreamExt};
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use keyspace::{Command, Keyspace, KeyspaceResponse};
use prost::Message;
use serde_json::{Value, json};
use std::io::Read;
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio_tungstenite::{WebSocketStream, client_async};
use tonic::body::Body;
use tonic::transport::Endpoint;
use tower::ServiceExt;

const KEYS: usize = 1_200;

fn all() -> RangeRequest {
    RangeRequest { key: "k/".into(), range_end: "k0".into(), ..RangeRequest::default() }
}

fn txn(requests: impl IntoIterator<Item = Request>) -> TxnRequest {
    TxnRequest {
        success: requests.into_iter().map(|request| RequestOp { request: Some(request) }).collect(),
        ..Default::default()
    }
}

/// Transactions that write 12 MB in 12 revisions, out of key order.
fn seed_txns() -> impl Iterator<Item = TxnRequest> {
    let put = |number: usize| {
        let key = format!("k/{:04}", number * 7 % KEYS);
        let value = vec![number as u8; 9_400 + number];
        Request::RequestPut(PutRequest {
            key: key.into(),
            value: value.into(),
            ..Default::default()
        })
    };
    (0..KEYS).step_by(100).map(move |first| txn((first..first + 100).map(put)))
}

async fn seeded_cluster() -> Cluster {
    seeded(Cluster::start(1, |_| {}).await).await
}

async fn seeded(cluster: Cluster) -> Cluster {
    let mut kv = KvClient::new(cluster.client(0).channel);
    for request in seed_txns() {
        kv.txn(request).await.unwrap();
    }
    cluster
}

/// Starts a range request with a small receive window, so that the response stalls until the body
/// is read.
async fn start_stalled_range(cluster: &Cluster, is_compressed: bool) -> Body {
    start_stalled_call(cluster, "/etcdserverpb.KV/Range", outgoing(all()).framed(), is_compressed)
        .await
}

async fn start_stalled_call(
    cluster: &Cluster,
    path: &str,
    mut message: Vec<u8>,
    is_compressed: bool,
) -> Body {
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.address(0))).unwrap();
    let request = hyper::Request::post(path).header("content-type", "application/grpc");
    if is_compressed {
        let mut compressed = Vec::new();
        GzEncoder::new(&message[5..], Compression::fast()).read_to_end(&mut compressed).unwrap();
        message = [&[1], &(compressed.len() as u32).to_be_bytes()[..], &compressed].concat();
    }
    let request = request.header("grpc-encoding", if is_compressed { "gzip" } else { "identity" });
    let request = request.body(Body::new(Full::new(bytes::Bytes::from(message)))).unwrap();
    endpoint
        .initial_stream_window_size(65_535)
        .connect_lazy()
        .oneshot(request)
        .await
        .unwrap()
        .into_body()
}

/// Like [`start_stalled_range`], over a WebSocket.
async fn start_websocket_range(cluster: &Cluster) -> WebSocketStream<TcpStream> {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 << 10).unwrap();
    let stream = socket.connect(cluster.address(0).to_string().parse().unwrap()).await.unwrap();
    let (mut socket, _) =
        client_async(format!("ws://{}/v3/kv/range", cluster.address(0)), stream).await.unwrap();
    socket.send(json!({"key": "ay8=", "range_end": "azA="}).to_string().into()).await.unwrap();
    socket.get_ref().peek(&mut [0]).await.unwrap();
    socket
}

async fn read_response(body: Body) -> Result<RangeResponse, tonic::Status> {
    let full = body.collect().await.unwrap();
    let status = tonic::Status::from_header_map(full.trailers().unwrap()).unwrap();
    if status.code() == tonic::Code::Ok {
        Ok(RangeResponse::decode(full.to_bytes().slice(5..)).unwrap())
    } else {
        Err(status)
    }
}

async fn delete_and_compact(cluster: &Cluster) {
    let mut kv = KvClient::new(cluster.client(0).channel);
    kv.delete_range(DeleteRangeRequest {
        key: all().key,
        range_end: all().range_end,
        prev_kv: false,
    })
    .await
    .unwrap();
    kv.compact(CompactionRequest { revision: 14, physical: true }).await.unwrap();
}

/// The unstreamed response of a reference state machine with the same keys.
fn reference_response(request: TxnRequest) -> TxnResponse {
    let mut machine = <Keyspace>::new();
    let mut response = None;
    for (index, request) in (1..).zip(seed_txns().chain([request])) {
        response = machine
            .apply(Position::new(1, index), Command::Txn(request.into()), &mut Vec::new())
            .ok();
    }
    let Some(KeyspaceResponse::Txn(response)) = response else { panic!("transaction failed") };
    etcd_wire::kv::txn_response(Default::default(), response)
}

async fn post(
    cluster: &Cluster,
    path: &str,
    json: Value,
) -> hyper::Response<hyper::body::Incoming> {
    let client: Client<_, Full<bytes::Bytes>> = Client::builder(TokioExecutor::new()).build_http();
    let request = hyper::Request::post(format!("http://{}{path}", cluster.address(0)));
    client.request(request.body(json.to_string().into()).unwrap()).await.unwrap()
}

#[tokio::test]
async fn streamed_read_only_txn_matches_reference() {
    let cluster = seeded_cluster().await;
    let mut kv = KvClient::new(cluster.client(0).channel).max_decoding_message_size(usize::MAX);
    let ranges = [
        RangeRequest { limit: 2, ..all() },
        RangeRequest { limit: 1_100, ..all() },
        RangeRequest { count_only: true, ..all() },
        RangeRequest { key: "nothing".into(), ..RangeRequest::default() },
        RangeRequest { key: "k/0007".into(), ..RangeRequest::default() },
        RangeRequest { revision: 3, sort_order: 2, sort_target: 4, ..all() },
    ];
    let request = txn(ranges.map(Request::RequestRange));
    let streamed = kv.txn(request.clone()).await.unwrap().into_inner();
    assert!(
        streamed.succeeded
            && streamed.header.as_ref().unwrap().revision == 13
            && streamed.encoded_len() > 12_000_000
    );
    assert!(streamed.responses == reference_response(request).responses);
}

#[tokio::test]
async fn gateway_streams_large_responses() {
    let cluster = seeded_cluster().await;
    let call = async |path: &str, request: Value, is_chunked: bool| {
        let response = post(&cluster, path, request).await;
        assert_eq!(response.headers().contains_key("content-length"), !is_chunked);
        serde_json::from_slice::<Value>(&response.into_body().collect().await.unwrap().to_bytes())
            .unwrap()
    };
    let range = |limit: i64| json!({"key": "ay8=", "range_end": "azA=", "limit": limit});
    let txn = json!({"success": [{"request_range": range(1_000)}, {"request_range": range(2)}]});
    let mut full = Vec::new();
    // Read two halves, split at k/0600, that are small enough not to be streamed.
    for half in [
        json!({"key": "ay8=", "range_end": "ay8wNjAw"}),
        json!({"key": "ay8wNjAw", "range_end": "azA="}),
    ] {
        full.append(call("/v3/kv/range", half, false).await["kvs"].as_array_mut().unwrap());
    }
    let is_expected = |range: &Value, limit: usize| {
        range["kvs"].as_array().unwrap() == &full[..limit]
            && range["count"] == "1200"
            && range["more"] == true
    };
    assert!(is_expected(&call("/v3/kv/range", range(1_000), true).await, 1_000));
    let nested = call("/v3/kv/txn", json!({"success": [{"request_txn": txn}]}), true).await;
    for ops in [
        &call("/v3/kv/txn", txn, true).await["responses"],
        &nested["responses"][0]["response_txn"]["responses"],
    ] {
        assert!(
            is_expected(&ops[0]["response_range"], 1_000)
                && is_expected(&ops[1]["response_range"], 2)
        );
    }
    let deleted = call(
        "/v3/kv/deleterange",
        json!({"key": "ay8=", "range_end": "azA=", "prev_kv": true}),
        true,
    )
    .await;
    assert!(deleted["deleted"] == "1200" && deleted["prev_kvs"].as_array().unwrap() == &full);
}

#[tokio::test]
async fn streamed_range_matches_reference() {
    let cluster = seeded_cluster().await;
    let mut kv = KvClient::new(cluster.client(0).channel).max_decoding_message_size(usize::MAX);
    let mut requests = vec![
        RangeRequest { keys_only: true, ..all() },
        RangeRequest { serializable: true, sort_order: 1, ..all() },
        RangeRequest { revision: 12, ..all() },
        RangeRequest { range_end: "\0".into(), ..all() },
        RangeRequest { sort_order: 2, limit: 1_199, ..all() },
        RangeRequest { sort_order: 2, sort_target: 3, ..all() },
        RangeRequest { sort_target: 2, limit: 1_150, ..all() },
        RangeRequest { sort_order: 1, sort_target: 4, ..all() },
        RangeRequest { min_mod_revision: 3, ..all() },
        RangeRequest { max_create_revision: 12, sort_order: 2, keys_only: true, ..all() },
    ];
    requests.extend([0, 100, 1_199, 1_200].map(|limit| RangeRequest { limit, ..all() }));
    for request in requests {
        let mut streamed = kv.range(request.clone()).await.unwrap().into_inner();
        let mut full = reference_response(txn([Request::RequestRange(request.clone())])).responses;
        let Some(Response::ResponseRange(mut full)) = full.remove(0).response else { panic!() };
        assert_eq!(streamed.header.take().unwrap().revision, full.header.take().unwrap().revision);
        assert!(streamed == full && streamed.kvs.len() >= 100, "{request:?}");
    }
}

#[tokio::test]
async fn stalled_client_does_not_block_compaction_and_gets_error() {
    let cluster = seeded(
        Cluster::start(1, |config| config.response_stall_timeout = Duration::from_secs(1)).await,
    )
    .await;
    let first = start_stalled_range(&cluster, false).await;
    let second = start_stalled_range(&cluster, false).await;
    let compressed = start_stalled_range(&cluster, true).await;
    let mut early_socket = start_websocket_range(&cluster).await;
    let mut late_socket = start_websocket_range(&cluster).await;
    // Exceed the member's stall timeout.
    tokio::time::sleep(Duration::from_secs(7)).await;
    cluster.client(0).put("k/1199", "newer").await.unwrap();
    let full = read_response(first).await.unwrap();
    assert_eq!(
        (full.kvs.len(), full.kvs[KEYS - 1].value.len(), full.header.unwrap().revision),
        (KEYS, 10_257, 13)
    );
    let full: Value =
        serde_json::from_slice(&early_socket.next().await.unwrap().unwrap().into_data()).unwrap();
    assert_eq!(
        (full["kvs"].as_array().unwrap().len(), &full["kvs"][KEYS - 1]["version"]),
        (KEYS, &json!("1"))
    );
    delete_and_compact(&cluster).await;
    for late in [second, compressed] {
        assert_eq!(
            read_response(late).await.unwrap_err().message(),
            "etcdserver: mvcc: required revision has been compacted"
        );
    }
    assert!(
        late_socket.next().await.unwrap().is_err(),
        "a truncated response must not form a complete message"
    );
}

#[tokio::test]
async fn delete_returns_prev_kvs_despite_concurrent_compaction() {
    let cluster = seeded_cluster().await;
    let request = DeleteRangeRequest { key: all().key, range_end: all().range_end, prev_kv: true };
    let slow = start_stalled_call(
        &cluster,
        "/etcdserverpb.KV/DeleteRange",
        outgoing(request.clone()).framed(),
        false,
    )
    .await;
    delete_and_compact(&cluster).await;
    let streamed =
        DeleteRangeResponse::decode(slow.collect().await.unwrap().to_bytes().slice(5..)).unwrap();
    let full = reference_response(txn([Request::RequestDeleteRange(request)]))
        .responses
        .remove(0)
        .response;
    assert!(
        streamed.deleted == 1_200
            && matches!(full, Some(Response::ResponseDeleteRange(full)) if full.prev_kvs == streamed.prev_kvs)
    );
}

#[tokio::test]
async fn streamed_write_txn_matches_reference() {
    let cluster = seeded_cluster().await;
    let mut kv = KvClient::new(cluster.client(0).channel).max_decoding_message_size(usize::MAX);
    let put =
        |key: &'static str| PutRequest { key: key.into(), prev_kv: true, ..Default::default() };
    let get = |key: &'static str| RangeRequest { key: key.into(), ..RangeRequest::default() };
    // The first range uses up the bytes that are read at once, so all the rest is streamed.
    let nested = txn([
        Request::RequestPut(put("k/0007")),
        Request::RequestPut(put("new")),
        Request::RequestPut(PutRequest { ignore_value: true, ..put("k/0008") }),
        Request::RequestRange(get("k/0008")),
        Request::RequestRange(RangeRequest { count_only: true, revision: 5, ..all() }),
        Request::RequestRange(RangeRequest { sort_order: 2, sort_target: 3, limit: 3, ..all() }),
        Request::RequestRange(RangeRequest { min_mod_revision: 14, ..all() }),
    ]);
    let request = txn([Request::RequestRange(all()), Request::RequestTxn(nested)]);
    let streamed = kv.txn(request.clone()).await.unwrap().into_inner();
    assert!(streamed.responses == reference_response(request).responses);

    let overwritten = kv.put(put("k/0000")).await.unwrap().into_inner().prev_kv.unwrap();
    assert_eq!(overwritten.value.len(), 9_400);

    let request = json!({"success": [
        {"request_range": {"key": "ay8=", "range_end": "azA="}},
        {"request_put": {"key": "ay8wMDA4", "prev_kv": true}},
    ]});
    let body = post(&cluster, "/v3/kv/txn", request).await.into_body().collect().await.unwrap();
    let response: Value = serde_json::from_slice(&body.to_bytes()).unwrap();
    assert_eq!(response["responses"][1]["response_put"]["prev_kv"]["version"], "2");
}

#[tokio::test]
async fn oversized_write_response_reports_write_as_applied() {
    let cluster = seeded_cluster().await;
    let mut kv = KvClient::new(cluster.client(0).channel);
    // 19 * 19 * 12 MB is just over 4 GiB.
    let mut ops = vec![Request::RequestTxn(txn(vec![Request::RequestRange(all()); 19])); 19];
    ops.push(Request::RequestPut(PutRequest { key: "done".into(), ..PutRequest::default() }));
    let error = kv.txn(txn(ops)).await.unwrap_err();
    assert_eq!(error.code(), tonic::Code::Unknown);
    assert!(
        error.message().contains("the request was applied") && error.message().contains("4 GiB"),
        "{error}"
    );
    assert_eq!(
        kv.range(RangeRequest { key: "done".into(), ..RangeRequest::default() })
            .await
            .unwrap()
            .into_inner()
            .count,
        1
    );
}

#[tokio::test]
async fn writes_beyond_deferral_limit_all_complete() {
    let cluster = seeded_cluster().await;
    let kv = KvClient::new(cluster.client(0).channel);
    let write = async |_| {
        let put = Request::RequestPut(PutRequest { key: "k/0000".into(), ..PutRequest::default() });
        let request =
            txn([put, Request::RequestRange(RangeRequest { keys_only: true, limit: 20, ..all() })]);
        let response = kv.clone().txn(request).await.unwrap().into_inner();
        let Some(Response::ResponseRange(range)) = &response.responses[1].response else {
            panic!("expected a range response")
        };
        assert_eq!(
            (range.kvs.len(), range.kvs[0].mod_revision),
            (20, response.header.unwrap().revision)
        );
    };
    futures_util::future::join_all((0..600).map(write)).await;
}

#[tokio::test]
async fn cheap_reads_do_not_wait_behind_sorts() {
    const SORTS: usize = 64;
    let cluster = seeded_cluster().await;
    let kv = KvClient::new(cluster.client(0).channel);
    let read = |request| {
        let mut kv = kv.clone();
        tokio::spawn(async move { kv.range(RangeRequest { serializable: true, ..request }).await })
    };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let mut sorts_before = Vec::new();
    // With one queue, the page would finish last in every round. A round can also fail because this
    // test was paused, so one good round is enough.
    for _ in 0..5 {
        let sort = || read(RangeRequest { sort_order: 2, sort_target: 4, limit: 1, ..all() });
        let mut sorts: Vec<_> = std::iter::repeat_with(sort).take(SORTS * threads).collect();
        sorts.remove(0).await.unwrap().unwrap();
        let key = RangeRequest { key: "k/0007".into(), ..RangeRequest::default() };
        let page = RangeRequest { limit: 100, keys_only: true, ..all() };
        for (request, keys) in
            [(key, 1), (RangeRequest { count_only: true, ..all() }, 0), (page, 100)]
        {
            assert_eq!(read(request).await.unwrap().unwrap().into_inner().kvs.len(), keys);
        }
        let finished = sorts.iter().filter(|sort| sort.is_finished()).count();
        if finished < sorts.len() / 2 {
            return;
        }
        sorts_before.push(finished);
        futures_util::future::join_all(sorts).await;
    }
    panic!("cheap reads waited behind sorts; sorts finished first per round: {sorts_before:?}");
}

#[tokio::test]
async fn serializable_read_on_other_thread_sees_acknowledged_writes() {
    let cluster = Cluster::start(1, |_| {}).await;
    let pairs = (0..4).map(|pair| {
        let writer = cluster.client(0);
        let mut reader = KvClient::new(cluster.client(0).channel);
        async move {
            let key = format!("key{pair}");
            for value in 0..300 {
                let revision =
                    writer.put(&key, &value.to_string()).await.unwrap().header.unwrap().revision;
                let read = RangeRequest {
                    key: key.clone().into(),
                    serializable: true,
                    ..Default::default()
                };
                assert_eq!(
                    reader.range(read).await.unwrap().into_inner().kvs[0].mod_revision,
                    revision
                );
            }
        }
    });
    futures_util::future::join_all(pairs).await;
}
