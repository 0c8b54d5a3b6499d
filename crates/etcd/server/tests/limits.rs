//! The documented limits on requests, at their boundaries and on each transport.

use crate::support::Cluster;
use crate::support::transports::{
    CLIENTV3, CLIENTV3_RETRY_MESSAGE, LOCK, Outcome, PUT, TRANSPORTS, TXN, Transport, WATCH,
};
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{WatchCancelRequest, WatchCreateRequest, WatchRequest};
use futures_util::stream::{self, FuturesUnordered, StreamExt};
use http_body_util::BodyExt;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::{Code, Status};

const KEY: &str = r#"{"key":"YQ=="}"#;
/// Ends a test that would otherwise hang.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Starts a member with 32 MiB for open calls, of which one connection gets half.
async fn small_member() -> Cluster {
    Cluster::start(1, |config| config.memory_limit.bytes = Some(64 << 20)).await
}

/// `count` zero bytes in base64.
fn zeros(count: usize) -> String {
    "A".repeat((count * 4).div_ceil(3))
}

#[tokio::test]
async fn messages_have_the_same_limits_on_every_transport() {
    let cluster = Cluster::start(1, |config| config.max_request_bytes = 4096).await;
    let limit = 4096 + (512 << 10);
    let put = |bytes: usize| format!(r#"{{"key":"{}"}}"#, zeros(bytes - 4));
    let watch = |bytes: usize| format!(r#"{{"create_request":{}}}"#, put(bytes - 4));
    let range = format!(r#"{{"request_range":{KEY}}}"#);
    let wide = |ops| format!(r#"{{"success":[{}]}}"#, vec![&range[..]; ops].join(","));
    let deep = |levels| {
        [r#"{"success":[{"request_txn":"#.repeat(levels), wide(1), "}]}".repeat(levels)].concat()
    };
    let invalid = Outcome::Failed(Code::InvalidArgument);
    let exhausted = Outcome::Failed(Code::ResourceExhausted);
    for transport in TRANSPORTS {
        let cases = [
            (PUT, put(limit), invalid),
            (PUT, put(limit + 1), exhausted),
            (WATCH, watch(limit), Outcome::Served),
            (WATCH, watch(limit + 1), exhausted),
            (TXN, wide(128), Outcome::Served),
            (TXN, wide(129), invalid),
            (TXN, deep(49), Outcome::Served),
        ];
        // The test's gRPC encoder has the gateway's depth limit.
        for (rpc, json, outcome) in
            cases.into_iter().chain((!transport.is_grpc()).then(|| (TXN, deep(50), invalid)))
        {
            assert_eq!(
                transport.call(cluster.address(0), rpc, &json, &[]).await,
                outcome,
                "{transport:?} {json:.60}"
            );
        }
    }
    // The limit for JSON text is 1.5 times the message limit, regardless of content.
    for (rpc, json) in [(PUT, KEY.to_owned()), (WATCH, watch(9))] {
        for (bytes, outcome) in [(limit * 3 / 2, Outcome::Served), (limit * 3 / 2 + 1, exhausted)] {
            let padded = ["{", &" ".repeat(bytes - json.len()), &json[1..]].concat();
            assert_eq!(
                Transport::JsonHttp1.call(cluster.address(0), rpc, &padded, &[]).await,
                outcome,
                "{rpc:?} {bytes}"
            );
        }
    }
}

#[tokio::test]
async fn rejects_request_exceeding_memory_limit_when_decoded() {
    let cluster = Cluster::start(1, |_| {}).await;
    let txn = format!(r#"{{"success":[{}{{}}]}}"#, "{},".repeat(1 << 19));
    for transport in TRANSPORTS {
        assert_eq!(
            transport.call(cluster.address(0), TXN, &txn, &[]).await,
            Outcome::Failed(Code::ResourceExhausted),
            "{transport:?}"
        );
    }
}

#[tokio::test]
async fn headers_are_limited_in_number_and_size() {
    let cluster = Cluster::start(1, |_| {}).await;
    let names: Vec<String> = (0..257).map(|number| format!("x-{number}")).collect();
    for transport in TRANSPORTS {
        let is_served = async |headers: &[_]| {
            transport.call(cluster.address(0), PUT, KEY, headers).await == Outcome::Served
        };
        let base_headers = transport.request(PUT, KEY, &[]).headers().len();
        let headers: Vec<_> = names[base_headers..].iter().map(|name| (&name[..], "v")).collect();
        assert!(is_served(&headers[1..]).await && !is_served(&headers).await, "{transport:?}");
        for (bytes, fits) in [(1 << 20, true), ((1 << 20) + (20 << 10), transport.is_http2())] {
            let outcome =
                transport.call(cluster.address(0), PUT, KEY, &[("x", &"a".repeat(bytes))]).await;
            assert_eq!(outcome == Outcome::Served, fits, "{transport:?} {bytes}");
        }
    }
}

#[tokio::test]
async fn incomplete_websocket_messages_count_against_the_memory_limit() {
    let cluster = small_member().await;
    let part = [&[0x81, 0xff][..], &(3_u64 << 20).to_be_bytes(), &vec![0; 3 << 20]].concat();
    // More connections than fit in 32 MiB plus 16 MiB of headroom.
    let mut connections = FuturesUnordered::from_iter((0..17).map(|_| async {
        let response = Transport::WebSocket
            .send(cluster.address(0), Transport::WebSocket.request(WATCH, "", &[]))
            .await
            .unwrap();
        let mut socket = TokioIo::new(hyper::upgrade::on(response).await.unwrap());
        let _ = socket.write_all(&part).await;
        let _ = socket.read_u8().await;
    }));
    timeout(TIMEOUT, connections.next()).await.expect("one connection is closed");
    assert_eq!(cluster.http(0, "/version").await.0, 200);
}

#[tokio::test]
async fn a_stream_releases_each_message_after_handling_it() {
    let cluster = small_member().await;
    let rejected =
        format!(r#"{{"create_request":{{"key":"{}","start_revision":-1}}}}"#, zeros(2_000_000));
    let request = Transport::GrpcGzip.request(WATCH, &rejected, &[]);
    let mut open = Vec::new();
    for _ in 0..20 {
        let mut response =
            Transport::GrpcGzip.send(cluster.address(0), request.clone()).await.unwrap();
        assert!(response.frame().await.unwrap().unwrap().is_data());
        open.push(response);
    }
}

#[tokio::test]
async fn one_connection_cannot_exhaust_the_stream_memory() {
    let watch = format!(r#"{{"create_request":{KEY}}}"#);
    for transport in TRANSPORTS.into_iter().filter(|transport| transport.is_http2()) {
        let cluster = Cluster::start(1, |config| config.memory_limit.bytes = Some(24 << 20)).await;
        let socket = TcpStream::connect(cluster.address(0)).await.unwrap();
        socket.set_nodelay(true).unwrap();
        let (mut sender, connection) =
            hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(socket))
                .await
                .unwrap();
        tokio::spawn(connection);
        let request = transport.request(WATCH, &watch, &[]);
        let mut open = Vec::new();
        let is_rejected = |response: &hyper::Response<_>| {
            response.status() == 503
                || response.headers().get("grpc-status").is_some_and(|code| code == "14")
        };
        loop {
            let mut response = sender.send_request(request.clone()).await.unwrap();
            if is_rejected(&response) {
                break;
            }
            response.frame().await.unwrap().unwrap();
            open.push(response);
            assert!(
                open.len() <= (6 << 10) / 8,
                "{transport:?}: the connection has more than half of 12 MiB"
            );
        }
        assert!(open.len() > 650, "{transport:?}: {}", open.len());
        for (rpc, json) in [(WATCH, &watch[..]), (LOCK, r#"{"name":"bA=="}"#)] {
            assert!(
                is_rejected(&sender.send_request(transport.request(rpc, json, &[])).await.unwrap()),
                "{transport:?}"
            );
            assert_eq!(transport.call(cluster.address(0), rpc, json, &[]).await, Outcome::Served);
        }
        let put = format!(r#"{{"key":"YQ==","value":"{}"}}"#, zeros(1 << 20));
        let put = sender.send_request(transport.request(PUT, &put, &[])).await.unwrap();
        assert!(put.status() == 200 && !put.headers().contains_key("grpc-status"), "{put:?}");
        if transport.is_grpc() {
            let rejected =
                sender.send_request(transport.request(LOCK, "{}", &CLIENTV3)).await.unwrap();
            assert_eq!(
                Status::from_header_map(rejected.headers()).unwrap().message(),
                CLIENTV3_RETRY_MESSAGE
            );
        }
        let keep_alive = ("etcdserverpb.Lease/LeaseKeepAlive", "v3/lease/keepalive");
        let renewed =
            sender.send_request(transport.request(keep_alive, r#"{"ID":7}"#, &[])).await.unwrap();
        assert!(
            renewed.status() == 200 && !renewed.headers().contains_key("grpc-status"),
            "{transport:?}"
        );
    }
}

#[tokio::test]
async fn a_watcher_waits_for_stream_memory() {
    // Streams get 32 MiB, and one connection half of that.
    let cluster =
        Cluster::start(1, |config| config.memory_limit.bytes = Some((256 << 20) / 3)).await;
    let (requests, mut queue) = tokio::sync::mpsc::unbounded_channel();
    let mut client = WatchClient::new(cluster.client(0).channel);
    let mut responses =
        client.watch(stream::poll_fn(move |cx| queue.poll_recv(cx))).await.unwrap().into_inner();
    let send = |request| requests.send(WatchRequest { request_union: Some(request) }).unwrap();
    let mut next = async || {
        let response = timeout(TIMEOUT, responses.message()).await.unwrap().unwrap().unwrap();
        (response.watch_id, response.created, response.canceled)
    };
    let cancel = |watch_id| RequestUnion::CancelRequest(WatchCancelRequest { watch_id });
    let create = |watch_id, bytes: usize| {
        // The stream and the dispatcher each keep the key.
        let key = vec![7; (bytes - 768) / 2].into();
        RequestUnion::CreateRequest(WatchCreateRequest { watch_id, key, ..Default::default() })
    };
    for id in 1..16 {
        send(create(id, 1 << 20));
        assert_eq!(next().await, (id, true, false));
    }
    let remaining = 900 << 10;
    // Neither a rejected nor a canceled watcher keeps its memory.
    send(create(1, remaining));
    assert_eq!(next().await, (-1, true, true));
    for _ in 0..2 {
        send(create(128, remaining));
        assert_eq!(next().await, (128, true, false));
        send(cancel(128));
        assert_eq!(next().await, (128, false, true));
    }
    // Only the cancellation of another watcher overtakes the one that waits.
    for request in [create(128, 1500 << 10), cancel(1), cancel(128)] {
        send(request);
    }
    for expected in [(1, false, true), (128, true, false), (128, false, true)] {
        assert_eq!(next().await, expected);
    }
}

#[tokio::test]
async fn http2_headers_may_have_exactly_16_mib() {
    let cluster = Cluster::start(1, |_| {}).await;
    for transport in [Transport::Grpc, Transport::JsonHttp2] {
        // Each field counts 32 bytes more than its name and value (RFC 9113 §6.5.2).
        let request = transport.request(PUT, KEY, &[("x", "")]);
        let pseudo = ":methodPOST:schemehttp:authoritylocalhost:path".len()
            + request.uri().path().len()
            + 4 * 32;
        let fields: usize = request
            .headers()
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + 32)
            .sum();
        for (bytes, outcome) in [(16 << 20, Outcome::Served), ((16 << 20) + 1, Outcome::Reset)] {
            let padding = "a".repeat(bytes - pseudo - fields);
            assert_eq!(
                transport.call(cluster.address(0), PUT, KEY, &[("x", &padding)]).await,
                outcome,
                "{transport:?}"
            );
        }
    }
}

#[tokio::test]
async fn peer_urls_are_limited() {
    const ADD: (&str, &str) = ("etcdserverpb.Cluster/MemberAdd", "v3/cluster/member/add");
    const UPDATE: (&str, &str) = ("etcdserverpb.Cluster/MemberUpdate", "v3/cluster/member/update");
    let cluster = Cluster::start(1, |_| {}).await;
    // Each URL has 18 bytes. The member of the update does not exist.
    let urls = |count| vec![r#""http://127.0.0.1:1""#; count].join(",");
    for (rpc, count, code) in [
        (UPDATE, 455, Code::NotFound),
        (UPDATE, 456, Code::InvalidArgument),
        (ADD, 456, Code::InvalidArgument),
    ] {
        let json = format!(r#"{{"peerURLs":[{}]}}"#, urls(count));
        let outcome = Transport::Grpc.call(cluster.address(0), rpc, &json, &[]).await;
        assert_eq!(outcome, Outcome::Failed(code), "{rpc:?} {count}");
    }
}
