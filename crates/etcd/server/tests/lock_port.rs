//! The Lock and Election services.

use crate::support::transports::{LOCK, Outcome, Transport};
use crate::support::{Client, Cluster};
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use etcd_wire::pb::v3electionpb::election_client::ElectionClient;
use etcd_wire::pb::v3electionpb::{CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest};
use etcd_wire::pb::v3lockpb::lock_client::LockClient;
use etcd_wire::pb::v3lockpb::{LockRequest, UnlockRequest};
use futures_util::future::join_all;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::{Code, Request, Status};

async fn grant(client: &Client, id: i64) {
    LeaseClient::new(client.channel.clone()).lease_grant(LeaseGrantRequest { id, ttl: 60 }).await.unwrap();
}

async fn revoke(client: &Client, id: i64) {
    LeaseClient::new(client.channel.clone()).lease_revoke(LeaseRevokeRequest { id }).await.unwrap();
}

/// Spawns a task that acquires the lock "door" and returns its key.
fn lock(client: &Client, lease: i64) -> JoinHandle<Result<String, Status>> {
    let mut client = LockClient::new(client.channel.clone());
    tokio::spawn(async move {
        let locked = client.lock(LockRequest { name: "door".into(), lease }).await?.into_inner();
        Ok(String::from_utf8(locked.key.to_vec()).unwrap())
    })
}

async fn unlock(client: &Client, key: &str) {
    LockClient::new(client.channel.clone()).unlock(UnlockRequest { key: key.to_owned().into() }).await.unwrap();
}

async fn appears(client: &Client, key: &str) {
    while client.get(key).await.unwrap().kvs.is_empty() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn soon<T>(work: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(30), work).await.expect("completes within 30 s")
}

#[tokio::test]
async fn a_lock_goes_to_whoever_came_first() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    for lease in [7, 8, 9, 10] {
        grant(&client, lease).await;
    }
    assert_eq!(soon(lock(&client, 7)).await.unwrap().unwrap(), "door/7");
    assert_eq!(soon(lock(&client, 7)).await.unwrap().unwrap(), "door/7", "relocking with the same lease must succeed");
    let second = lock(&client, 8);
    appears(&client, "door/8").await;
    let third = lock(&client, 9);
    appears(&client, "door/9").await;
    let gone = lock(&client, 10);
    appears(&client, "door/a").await;

    // A cancelled waiter's key is deleted.
    gone.abort();
    while !client.get("door/a").await.unwrap().kvs.is_empty() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // Revoke the second waiter's lease. It fails only once the lock is released, and the third still waits for the holder.
    revoke(&client, 8).await;
    assert!(!second.is_finished() && !third.is_finished());
    unlock(&client, "door/7").await;
    let refused = soon(second).await.unwrap().unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unknown, "mutex: session is expired"));
    assert_eq!(soon(third).await.unwrap().unwrap(), "door/9");
}

#[tokio::test]
async fn a_lock_needs_a_lease_and_brings_one_if_need_be() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let refused = soon(lock(&client, 1234)).await.unwrap().unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unknown, "etcdserver: requested lease not found"));
    let key = soon(lock(&client, 0)).await.unwrap().unwrap();
    let lease = client.get(&key).await.unwrap().kvs[0].lease;
    assert_eq!(key, format!("door/{lease:x}"));
    let refused = LockClient::new(client.channel.clone()).unlock(UnlockRequest::default()).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unknown, "etcdserver: key is not provided"));
}

#[tokio::test]
async fn an_election_has_one_leader_at_a_time_and_everybody_may_watch() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let mut election = ElectionClient::new(client.channel.clone());
    let name = || "mayor".into();
    let refused = election.leader(LeaderRequest { name: name() }).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unknown, "election: no leader"));
    let mut observed = election.observe(LeaderRequest { name: name() }).await.unwrap().into_inner();

    grant(&client, 7).await;
    grant(&client, 8).await;
    let won = soon(election.campaign(CampaignRequest { name: name(), lease: 7, value: "one".into() })).await.unwrap();
    let leader = won.into_inner().leader.unwrap();
    assert_eq!(leader, LeaderKey { name: name(), key: "mayor/7".into(), rev: leader.rev, lease: 7 });
    let mut other = election.clone();
    let second =
        tokio::spawn(
            async move { other.campaign(CampaignRequest { name: "mayor".into(), lease: 8, value: "two".into() }).await },
        );
    appears(&client, "mayor/8").await;

    let mut seen = async || {
        let response = soon(observed.message()).await.unwrap().expect("stream stays open");
        String::from_utf8(response.kv.unwrap().value.to_vec()).unwrap()
    };
    assert_eq!(seen().await, "one");
    let proclaim = |value: &str| ProclaimRequest { leader: Some(leader.clone()), value: value.to_owned().into() };
    election.proclaim(proclaim("one still")).await.unwrap();
    assert_eq!(seen().await, "one still");
    let now = election.leader(LeaderRequest { name: name() }).await.unwrap().into_inner().kv.unwrap();
    assert_eq!((now.key, now.value), ("mayor/7".into(), "one still".into()));

    election.resign(ResignRequest { leader: Some(leader.clone()) }).await.unwrap();
    let won = soon(second).await.unwrap().unwrap().into_inner().leader.unwrap();
    assert_eq!(won.lease, 8);
    assert_eq!(seen().await, "two");
    let refused = election.proclaim(proclaim("one again")).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unknown, "election: not leader"));
    let refused = election.resign(ResignRequest { leader: None }).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unknown, "\"leader\" field must be provided"));
}

#[tokio::test]
async fn who_observes_and_needs_a_leader_is_told_that_there_is_none() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    let mut request = Request::new(LeaderRequest { name: "chair".into() });
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let mut observed = ElectionClient::new(client.channel.clone()).observe(request).await.unwrap().into_inner();
    for other in (0..3).filter(|&other| other != leader) {
        cluster.kill(other).await;
    }
    let ended = soon(observed.message()).await.unwrap_err();
    assert_eq!((ended.code(), ended.message()), (Code::Unavailable, "etcdserver: no leader"));
}

#[tokio::test]
async fn a_waiter_that_is_cancelled_during_its_first_write_leaves_no_key() {
    // With three members and concurrent calls, a write outlasts the shorter timeouts.
    let cluster = Cluster::start(3, |_| {}).await;
    let (client, address) = (cluster.client(0), cluster.address(0));
    join_all((1..=64).map(|lease| grant(&client, lease))).await;
    soon(lock(&client, 1)).await.unwrap().unwrap();
    let barrier = async || client.put("barrier", "").await.unwrap().header.unwrap().revision;
    for rpc in [LOCK, ("v3electionpb.Election/Campaign", "v3/election/campaign")] {
        let before = barrier().await;
        join_all((2..=64).map(|lease| async move {
            let (request, limit) = (format!(r#"{{"name":"ZG9vcg==","lease":{lease}}}"#), format!("{}u", lease * lease * 10));
            let outcome = Transport::Grpc.call(address, rpc, &request, &[("grpc-timeout", &limit)]).await;
            assert_eq!(outcome, Outcome::Failed(Code::DeadlineExceeded));
        }))
        .await;
        assert!(barrier().await > before + 1, "no candidate key was written");
        for lease in 2..=64 {
            soon(async { while !client.get(&format!("door/{lease:x}")).await.unwrap().kvs.is_empty() {} }).await;
        }
    }
    assert_eq!(client.get("door/1").await.unwrap().kvs.len(), 1);
}

#[tokio::test]
async fn waiter_whose_key_was_replaced_does_not_win() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    join_all((1..=3).map(|lease| grant(&client, lease))).await;
    soon(lock(&client, 1)).await.unwrap().unwrap();
    let mut elections = ElectionClient::new(client.channel.clone());
    let request = CampaignRequest { name: "door".into(), lease: 2, value: "".into() };
    let candidate = tokio::spawn(async move { elections.campaign(request).await });
    let waiter = lock(&client, 3);
    appears(&client, "door/2").await;
    appears(&client, "door/3").await;
    for key in ["door/2", "door/3"] {
        unlock(&client, key).await;
        client.put(key, "").await.unwrap();
    }
    unlock(&client, "door/1").await;
    assert_eq!(soon(candidate).await.unwrap().unwrap_err().message(), "election: not leader");
    assert_eq!(soon(waiter).await.unwrap().unwrap_err().message(), "mutex: session is expired");
}
