//! Overload makes clients wait, and never causes an error that they treat as final.

use crate::membership::until;
use crate::support::Cluster;
use crate::support::transports::{Transport, WATCH};
use etcd_wire::pb::etcdserverpb::WatchResponse;
use futures_util::future::join_all;
use http_body_util::BodyExt;
use prost::Message;
use std::time::Duration;
use tonic::Code;

#[tokio::test]
async fn writes_beyond_the_replica_limit_wait() {
    const WRITES: usize = 70;
    let mut cluster = Cluster::start(2, |config| config.election_timeout = Duration::from_secs(4)).await;
    let leader = cluster.leader().await;
    let client = cluster.client(1 - leader);
    cluster.kill(leader).await;
    until("leader loss was not detected", async || client.status().await.unwrap().leader == 0).await;
    let value = "x".repeat(1 << 20);
    let restart = async {
        let pending = format!("etcd_server_proposals_pending {WRITES}\n");
        until("some writes are not waiting", async || cluster.http(1 - leader, "/metrics").await.1.contains(&pending)).await;
        cluster.run(leader).await;
    };
    let (results, ()) = tokio::join!(join_all((0..WRITES).map(|_| client.put("key", &value))), restart);
    for error in results.into_iter().filter_map(Result::err) {
        // A slow election or disk can outlast the request timeout.
        assert!(error.code() == Code::DeadlineExceeded || error.message().contains("timed out"), "{error}");
    }
}

#[tokio::test]
async fn large_watch_events_wait_for_response_memory() {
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
            bytes.extend(response.frame().await.unwrap().unwrap().into_data().expect("the stream stays open"));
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
