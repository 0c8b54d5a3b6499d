//! Writes whose clients give up while their member has no leader.

use crate::support::Cluster;
use crate::support::transports::{LOCK, Outcome, PUT, TRANSPORTS, TXN, Transport};
use futures_util::future::join_all;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Code;

#[tokio::test]
async fn unsent_write_ends_with_its_call_on_every_transport() {
    let mut cluster = Cluster::start(2, |_| {}).await;
    assert_eq!(cluster.gateway("lease/grant", r#"{"ID":1,"TTL":600}"#, &[]).await.0, 200);
    let leader = cluster.leader().await;
    let client = cluster.client(1 - leader);
    let revision = async || client.put("barrier", "").await.unwrap().header.unwrap().revision;
    let before = revision().await;
    cluster.kill(leader).await;
    while client.status().await.unwrap().leader != 0 {}

    let address = cluster.address(1 - leader);
    let writes = [
        (PUT, r#"{"key":"YQ=="}"#),
        (TXN, r#"{"success":[{"request_put":{"key":"YQ=="}}]}"#),
        (LOCK, r#"{"name":"YQ==","lease":1}"#),
        (("v3lockpb.Lock/Unlock", "v3/lock/unlock"), r#"{"key":"YmFycmllcg=="}"#),
        (
            ("v3electionpb.Election/Campaign", "v3/election/campaign"),
            r#"{"name":"Yg==","lease":1}"#,
        ),
    ];
    join_all(writes.map(|(rpc, json)| async move {
        let canceled =
            join_all(TRANSPORTS.map(|transport| transport.call(address, rpc, json, &[])));
        assert!(timeout(Duration::from_millis(300), canceled).await.is_err());
        for transport in [Transport::Grpc, Transport::JsonHttp1] {
            let outcome = transport.call(address, rpc, json, &[("grpc-timeout", "100m")]).await;
            assert_eq!(outcome, Outcome::Failed(Code::DeadlineExceeded));
        }
    }))
    .await;

    cluster.run(leader).await;
    cluster.leader().await;
    assert_eq!(revision().await, before + 1);
}
