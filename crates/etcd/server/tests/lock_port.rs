//! The Lock and Election services.

use crate::support::{Client, Cluster};
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use etcd_wire::pb::v3electionpb::election_client::ElectionClient;
use etcd_wire::pb::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use etcd_wire::pb::v3lockpb::lock_client::LockClient;
use etcd_wire::pb::v3lockpb::{LockRequest, UnlockRequest};
use futures_util::future::join_all;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::{Code, Request, Status};

async fn grant(client: &Client, id: i64) {
    LeaseClient::new(client.channel.clone())
        .lease_grant(LeaseGrantRequest { id, ttl: 60 })
        .await
        .unwrap();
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
    LockClient::new(client.channel.clone())
        .unlock(UnlockRequest { key: key.to_owned().into() })
        .await
        .unwrap();
}

async fn wait_for_key(client: &Client, key: &str) {
    while client.get(key).await.unwrap().kvs.is_empty() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn with_timeout<T>(work: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(30), work).await.expect("completes within 30 s")
}

#[tokio::test]
async fn lock_is_granted_in_fifo_order() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    for lease in [7, 8, 9, 10] {
        grant(&client, lease).await;
    }
    assert_eq!(with_timeout(lock(&client, 7)).await.unwrap().unwrap(), "door/7");
    assert_eq!(
        with_timeout(lock(&client, 7)).await.unwrap().unwrap(),
        "door/7",
        "relocking with the same lease must succeed"
    );
    let second = lock(&client, 8);
    wait_for_key(&client, "door/8").await;
    let third = lock(&client, 9);
    wait_for_key(&client, "door/9").await;
    let cancelled = lock(&client, 10);
    wait_for_key(&client, "door/a").await;

    // A cancelled waiter's key is deleted.
    cancelled.abort();
    while !client.get("door/a").await.unwrap().kvs.is_empty() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // Revoke the second waiter's lease. It fails only once the lock is released, and the third
    // still waits for the holder.
    revoke(&client, 8).await;
    assert!(!second.is_finished() && !third.is_finished());
    unlock(&client, "door/7").await;
    let error = with_timeout(second).await.unwrap().unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unknown, "mutex: session is expired"));
    assert_eq!(with_timeout(third).await.unwrap().unwrap(), "door/9");
}

#[tokio::test]
async fn lock_requires_valid_lease_or_grants_one() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let error = with_timeout(lock(&client, 1234)).await.unwrap().unwrap_err();
    assert_eq!(
        (error.code(), error.message()),
        (Code::Unknown, "etcdserver: requested lease not found")
    );
    let key = with_timeout(lock(&client, 0)).await.unwrap().unwrap();
    let lease = client.get(&key).await.unwrap().kvs[0].lease;
    assert_eq!(key, format!("door/{lease:x}"));
    let error =
        LockClient::new(client.channel.clone()).unlock(UnlockRequest::default()).await.unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unknown, "etcdserver: key is not provided"));
}

#[tokio::test]
async fn election_has_one_observable_leader_at_a_time() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let mut election = ElectionClient::new(client.channel.clone());
    let name = || "mayor".into();
    let error = election.leader(LeaderRequest { name: name() }).await.unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unknown, "election: no leader"));
    let mut observed = election.observe(LeaderRequest { name: name() }).await.unwrap().into_inner();

    grant(&client, 7).await;
    grant(&client, 8).await;
    let won = with_timeout(election.campaign(CampaignRequest {
        name: name(),
        lease: 7,
        value: "one".into(),
    }))
    .await
    .unwrap();
    let leader = won.into_inner().leader.unwrap();
    assert_eq!(
        leader,
        LeaderKey { name: name(), key: "mayor/7".into(), rev: leader.rev, lease: 7 }
    );
    let mut other = election.clone();
    let second = tokio::spawn(async move {
        other
            .campaign(CampaignRequest { name: "mayor".into(), lease: 8, value: "two".into() })
            .await
    });
    wait_for_key(&client, "mayor/8").await;

    let mut next_value = async || {
        let response = with_timeout(observed.message()).await.unwrap().expect("stream stays open");
        String::from_utf8(response.kv.unwrap().value.to_vec()).unwrap()
    };
    assert_eq!(next_value().await, "one");
    let proclaim = |value: &str| ProclaimRequest {
        leader: Some(leader.clone()),
        value: value.to_owned().into(),
    };
    election.proclaim(proclaim("one still")).await.unwrap();
    assert_eq!(next_value().await, "one still");
    let current =
        election.leader(LeaderRequest { name: name() }).await.unwrap().into_inner().kv.unwrap();
    assert_eq!((current.key, current.value), ("mayor/7".into(), "one still".into()));

    election.resign(ResignRequest { leader: Some(leader.clone()) }).await.unwrap();
    let won = with_timeout(second).await.unwrap().unwrap().into_inner().leader.unwrap();
    assert_eq!(won.lease, 8);
    assert_eq!(next_value().await, "two");
    let error = election.proclaim(proclaim("one again")).await.unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unknown, "election: not leader"));
    let error = election.resign(ResignRequest { leader: None }).await.unwrap_err();
    assert_eq!(
        (error.code(), error.message()),
        (Code::Unknown, "\"leader\" field must be provided")
    );
}

#[tokio::test]
async fn observe_with_require_leader_fails_without_leader() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    let mut request = Request::new(LeaderRequest { name: "chair".into() });
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let mut observed =
        ElectionClient::new(client.channel.clone()).observe(request).await.unwrap().into_inner();
    for other in (0..3).filter(|&other| other != leader) {
        cluster.kill(other).await;
    }
    let error = with_timeout(observed.message()).await.unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unavailable, "etcdserver: no leader"));
}

#[tokio::test]
async fn cancelled_waiter_deletes_a_key_that_an_earlier_call_has_left() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    join_all((1..=2).map(|lease| grant(&client, lease))).await;
    with_timeout(lock(&client, 1)).await.unwrap().unwrap();
    client.put("door/2", "").await.unwrap();

    let waiter = lock(&client, 2);
    with_timeout(async { while client.get("door/2").await.unwrap().kvs[0].version == 1 {} }).await;
    // The call has the response to its claim by the time that a later write completes.
    client.put("barrier", "").await.unwrap();
    waiter.abort();
    with_timeout(async { while !client.get("door/2").await.unwrap().kvs.is_empty() {} }).await;
}

#[tokio::test]
async fn waiter_whose_key_was_replaced_does_not_win() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    join_all((1..=3).map(|lease| grant(&client, lease))).await;
    with_timeout(lock(&client, 1)).await.unwrap().unwrap();
    let mut elections = ElectionClient::new(client.channel.clone());
    let request = CampaignRequest { name: "door".into(), lease: 2, value: "".into() };
    let candidate = tokio::spawn(async move { elections.campaign(request).await });
    let waiter = lock(&client, 3);
    wait_for_key(&client, "door/2").await;
    wait_for_key(&client, "door/3").await;
    for key in ["door/2", "door/3"] {
        unlock(&client, key).await;
        client.put(key, "").await.unwrap();
    }
    unlock(&client, "door/1").await;
    assert_eq!(
        with_timeout(candidate).await.unwrap().unwrap_err().message(),
        "election: not leader"
    );
    assert_eq!(
        with_timeout(waiter).await.unwrap().unwrap_err().message(),
        "mutex: session is expired"
    );
}

#[tokio::test]
async fn waiter_can_retry_after_a_graceful_stop() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    for lease in [7, 8] {
        grant(&client, lease).await;
    }
    with_timeout(lock(&client, 7)).await.unwrap().unwrap();
    let waiter = lock(&client, 8);
    wait_for_key(&client, "door/8").await;
    cluster.stop(0).await;
    let error = with_timeout(waiter).await.unwrap().unwrap_err();
    assert!(
        error.code() == Code::Unavailable || std::error::Error::source(&error).is_some(),
        "{error:?}"
    );
    cluster.run(0).await;
    let client = cluster.client(0);
    let waiter = lock(&client, 8);
    unlock(&client, "door/7").await;
    assert_eq!(with_timeout(waiter).await.unwrap().unwrap(), "door/8");
}
