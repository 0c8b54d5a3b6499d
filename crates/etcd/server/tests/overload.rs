//! Overload makes clients wait, and never causes an error that they treat as final.

use crate::membership::until;
use crate::support::Cluster;
use crate::support::transports::{Outcome, PUT, TRANSPORTS, Transport, WATCH};
use etcd_wire::pb::etcdserverpb::WatchResponse;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use std::convert::Infallible;
use std::time::Duration;
use tokio::net::TcpStream;
use tonic::Code;

#[tokio::test]
async fn writes_beyond_the_replica_limit_wait() {
    const WRITES: usize = 70;
    let mut cluster =
        Cluster::start(2, |config| config.election_timeout = Duration::from_secs(4)).await;
    let leader = cluster.leader().await;
    let client = cluster.client(1 - leader);
    cluster.kill(leader).await;
    until("leader loss was not detected", async || client.status().await.unwrap().leader == 0)
        .await;
    let value = "x".repeat(1 << 20);
    let clients = Vec::from_iter((0..WRITES).map(|_| cluster.client(1 - leader)));
    let restart = async {
        let pending = format!("etcd_server_proposals_pending {WRITES}\n");
        until("some writes are not waiting", async || {
            cluster.http(1 - leader, "/metrics").await.1.contains(&pending)
        })
        .await;
        cluster.run(leader).await;
    };
    let (results, ()) =
        tokio::join!(join_all(clients.iter().map(|client| client.put("key", &value))), restart);
    for error in results.into_iter().filter_map(Result::err) {
        // A slow election or disk can outlast the request timeout.
        assert!(
            error.code() == Code::DeadlineExceeded || error.message().contains("timed out"),
            "{error}"
        );
    }
}

#[tokio::test]
async fn large_watch_events_pass_a_small_response_limit() {
    let cluster = Cluster::start(1, |config| config.unsent_bytes_max = 64 << 10).await;
    let request = Transport::Grpc.request(WATCH, r#"{"create_request":{"key":"YQ=="}}"#, &[]);
    let mut streams = Vec::new();
    for _ in 0..8 {
        let mut response = Transport::Grpc.send(cluster.address(0), request.clone()).await.unwrap();
        response.frame().await.unwrap().unwrap();
        streams.push(response);
    }
    cluster.client(0).put("a", &"x".repeat(1 << 20)).await.unwrap();
    let events = streams.into_iter().map(|mut response| async move {
        let mut bytes = Vec::new();
        loop {
            bytes.extend(
                response
                    .frame()
                    .await
                    .unwrap()
                    .unwrap()
                    .into_data()
                    .expect("the stream stays open"),
            );
            if bytes.len() > 1 << 20
                && let Ok(message) = WatchResponse::decode(&bytes[5..])
            {
                return message.events.len();
            }
        }
    });
    assert_eq!(join_all(events).await, [1; 8]);
}

#[tokio::test]
async fn largest_writes_wait_under_a_small_memory_limit() {
    let cluster = Cluster::start(1, |config| config.memory_limit.bytes = Some(16 << 20)).await;
    let client = cluster.client(0);
    let value = "x".repeat((1536 << 10) - 100);
    for result in join_all((0..24).map(|_| client.put("key", &value))).await {
        result.unwrap();
    }
}

#[tokio::test]
async fn flood_of_writes_waits_in_its_own_connection() {
    let mut cluster =
        Cluster::start(2, |config| config.election_timeout = Duration::from_secs(4)).await;
    let leader = cluster.leader().await;
    let flooder = cluster.client(1 - leader);
    let quiet = cluster.client(1 - leader);
    cluster.kill(leader).await;
    let value = "x".repeat(1_000_000);
    let has_metric = async |line: &str| cluster.http(1 - leader, "/metrics").await.1.contains(line);
    let check = async {
        let received = r#"grpc_server_msg_received_total{grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 12"#;
        until("the flood has not arrived", async || has_metric(received).await).await;
        tokio::select! {
            result = quiet.put("quiet", &value) => panic!("{result:?}"),
            () = until("the quiet write is not fifth", async || has_metric("etcd_server_proposals_pending 5\n").await) => {}
        }
    };
    tokio::select! {
        results = join_all((0..12).map(|_| flooder.put("flood", &value))) => panic!("{results:?}"),
        () = check => {}
    }
}

#[tokio::test]
async fn paused_reader_delays_no_other_and_gets_all_its_responses() {
    const RANGE: (&str, &str) = ("etcdserverpb.KV/Range", "v3/kv/range");
    let cluster = Cluster::start(1, |config| config.unsent_bytes_max = 8 << 20).await;
    let client = cluster.client(0);
    client.put("a", &"x".repeat(1_000_000)).await.unwrap();
    for transport in [Transport::Grpc, Transport::JsonHttp2] {
        let socket = TokioIo::new(TcpStream::connect(cluster.address(0)).await.unwrap());
        let (mut sender, connection) = http2::Builder::new(TokioExecutor::new())
            .initial_stream_window_size(64 << 10)
            .handshake(socket)
            .await
            .unwrap();
        tokio::spawn(connection);
        let request = transport.request(RANGE, r#"{"key":"YQ==","serializable":true}"#, &[]);
        let mut calls = stream::FuturesUnordered::from_iter(
            (0..20).map(|_| sender.send_request(request.clone())),
        );
        let first = [calls.next().await.unwrap(), calls.next().await.unwrap()];

        assert_eq!(client.get("a").await.unwrap().count, 1);
        let read = |response: hyper::Result<hyper::Response<hyper::body::Incoming>>| async {
            assert!(
                response.unwrap().collect().await.unwrap().to_bytes().len() > 1_000_000,
                "{transport:?}"
            );
        };
        stream::iter(first).chain(calls).for_each_concurrent(None, read).await;
    }
}

#[tokio::test]
async fn unfinished_uploads_neither_fail_nor_block_other_connections() {
    let put = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(1 << 20));
    let cluster = Cluster::start(1, |config| config.memory_limit.bytes = Some(48 << 20)).await;
    for transport in [Transport::Grpc, Transport::JsonHttp2] {
        let socket = TokioIo::new(TcpStream::connect(cluster.address(0)).await.unwrap());
        let (mut sender, connection) =
            http2::handshake(TokioExecutor::new(), socket).await.unwrap();
        tokio::spawn(connection);
        let (head, body) = transport.request(PUT, &put, &[]).into_parts();
        let mut start = body.collect().await.unwrap().to_bytes();
        let end = start.split_off(start.len() - 1);

        // Together they exceed the share of one connection, which is 18 MiB.
        let (resume, resumed) = tokio::sync::watch::channel(false);
        let calls = Vec::from_iter((0..25).map(|_| {
            let end = end.clone();
            let mut resumed = resumed.clone();
            let end = async move {
                resumed.wait_for(|&is_resumed| is_resumed).await.map(|_| end).unwrap()
            };
            let body = stream::iter([start.clone()])
                .chain(stream::once(end))
                .map(|data| Ok::<_, Infallible>(Frame::data(data)));
            sender.send_request(hyper::Request::from_parts(
                head.clone(),
                StreamBody::new(body.boxed()),
            ))
        }));
        for other in TRANSPORTS {
            assert_eq!(
                other.call(cluster.address(0), PUT, &put, &[]).await,
                Outcome::Served,
                "{other:?}"
            );
        }

        resume.send_replace(true);
        for response in join_all(calls).await {
            let response = response.unwrap();
            assert!(
                response.status() == 200 && !response.headers().contains_key("grpc-status"),
                "{response:?}"
            );
        }
    }
}
