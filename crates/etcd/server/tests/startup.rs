//! A member serves clients only after it has recovered its state.

use crate::membership::{add, configure_joiner, until, url};
use crate::support::transports::{Outcome, TRANSPORTS};
use crate::support::{Client, Cluster};
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{AuthenticateRequest, RangeRequest};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::{Code, Request, Status};

async fn serializable_revision(client: Client) -> Result<i64, Status> {
    let request = RangeRequest { key: "key".into(), serializable: true, ..RangeRequest::default() };
    Ok(KvClient::new(client.channel).range(request).await?.into_inner().header.unwrap().revision)
}

#[tokio::test]
async fn first_serializable_read_after_crash_or_join_sees_all_acked_writes() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    for round in 1..=3 {
        let client = cluster.client(0);
        for _ in 0..50 {
            client.put("key", "value").await.unwrap();
        }
        cluster.kill(0).await;
        cluster.run(0).await;
        assert_eq!(serializable_revision(cluster.client(0)).await.unwrap(), 1 + 50 * round);
    }
    let new = configure_joiner(&mut cluster);
    add(&cluster.client(0), &url(&cluster, new), true).await.unwrap();
    cluster.run(new).await;
    assert_eq!(serializable_revision(cluster.client(new)).await.unwrap(), 151);
}

#[tokio::test]
async fn new_member_reports_no_status_before_it_has_applied_its_addition() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    let new = configure_joiner(&mut cluster);
    let before = cluster.client(0).status().await.unwrap().raft_applied_index;
    add(&cluster.client(0), &url(&cluster, new), true).await.unwrap();
    cluster.run(new).await;
    // The leader may or may not have sent its log by now.
    cluster.kill(0).await;
    match cluster.client(new).status().await {
        Ok(status) => assert!(status.raft_applied_index > before),
        Err(error) => assert_eq!(error.code(), Code::Unavailable),
    }
}

#[tokio::test]
async fn member_restarted_without_quorum_is_live_but_not_ready() {
    let mut cluster = Cluster::start(2, |_| {}).await;
    cluster.kill(0).await;
    cluster.kill(1).await;
    cluster.run(0).await;
    until("startup state is not `joining`", async || {
        cluster.http(0, "/quorate/status").await.1.contains(r#""startup":"joining""#)
    })
    .await;
    for (path, code) in [
        ("/livez", 200),
        ("/health?serializable=true", 200),
        ("/health", 503),
        ("/readyz/serializable_read", 503),
    ] {
        assert_eq!(cluster.http(0, path).await.0, code, "{path}");
    }
    let mut grpc = TcpStream::connect(cluster.address(0)).await.unwrap();
    grpc.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    assert!(
        cluster
            .client(0)
            .status()
            .await
            .unwrap()
            .errors
            .concat()
            .contains("this member is starting")
    );
    let range = ("etcdserverpb.KV/Range", "v3/kv/range");
    let request = r#"{"key":"YQ==","serializable":true}"#;
    let reads = TRANSPORTS.map(|transport| transport.call(cluster.address(0), range, request, &[]));
    assert_eq!(
        futures_util::future::join_all(reads).await,
        TRANSPORTS.map(|_| Outcome::Failed(Code::Unavailable))
    );
    let mut frame = [0; 9];
    assert!(grpc.try_read(&mut frame).is_err(), "a load balancer would use this connection");

    cluster.run(1).await;
    grpc.read_exact(&mut frame).await.unwrap();
    assert_eq!(frame[3], 4, "SETTINGS");
    assert_eq!(cluster.http(0, "/readyz").await.0, 200);
}

#[tokio::test]
async fn authenticate_with_require_leader_waits_for_election() {
    let mut cluster =
        Cluster::start(2, |config| config.election_timeout = Duration::from_secs(2)).await;
    let leader = cluster.leader().await;
    let client = cluster.client(1 - leader);
    cluster.kill(leader).await;
    until("leader loss was not detected", async || client.status().await.unwrap().leader == 0)
        .await;
    let mut request =
        Request::new(AuthenticateRequest { name: "root".into(), password: "secret".into() });
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let mut auth = AuthClient::new(client.channel);
    let (response, ()) = tokio::join!(auth.authenticate(request), cluster.run(leader));
    // Repeated split votes can outlast the request timeout.
    let error = response.unwrap_err();
    assert!(
        ["etcdserver: authentication is not enabled", "etcdserver: request timed out"]
            .contains(&error.message()),
        "{error}"
    );
}
