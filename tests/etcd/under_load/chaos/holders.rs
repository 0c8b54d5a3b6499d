//! Clients that acquire leases, renew them for a while, and then revoke or abandon them.

use crate::etcd::under_load::chaos::leased::Leased;
use crate::etcd::under_load::chaos::load::KEYS;
use crate::etcd::under_load::chaos::model::{Call, Done, Key, Step};
use crate::etcd::under_load::chaos::scene::{Chance, Scene};
use crate::etcd::under_load::chaos::wire::{self, Outgoing};
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

/// Start of the range of leased keys, which is above all other keys.
pub const FIRST_KEY: Key = 3 * KEYS;
pub const LAST_KEY: Key = 90_000_000;
const PATIENCE: Duration = Duration::from_secs(3);

/// Allocates the next leased key.
pub struct Keys(pub AtomicU32);

/// Holds one lease at a time until the test stops.
pub async fn holder(number: u32, keys: Arc<Keys>, scene: Arc<Scene>) {
    let mut chance = Chance::new(scene.seed, (3 << 32) + u64::from(number));
    let mut member = number as usize;
    while !scene.is_over() {
        member += 1;
        let ttl = 2 + chance.below(3) as i64;
        let sent = scene.now();
        let request = LeaseGrantRequest { ttl, id: 0 };
        let granted = tokio::time::timeout(PATIENCE, LeaseClient::new(scene.channel(member)).lease_grant(request)).await;
        let Ok(Ok(granted)) = granted else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let granted = granted.into_inner();
        let key = keys.0.fetch_add(1, Ordering::Relaxed);
        let mut lease = Leased { id: granted.id, key, renewed: vec![(sent, granted.ttl)], revoked: None };
        if put(number, &lease, member, &scene).await {
            hold(&mut lease, &mut member, ttl, &mut chance, &scene).await;
        }
        let mut record = scene.record();
        record.renewals += lease.renewed.len() as u64 - 1;
        record.leased.push(lease);
    }
}

/// Attaches the lease's key. Returns whether the put was acknowledged.
async fn put(number: u32, lease: &Leased, member: usize, scene: &Scene) -> bool {
    let call = Call::one(Step::Put { key: lease.key, value: scene.value(), lease: lease.id });
    let called = scene.now();
    let mut kv = KvClient::new(scene.channel(member));
    let outcome = tokio::time::timeout(PATIENCE, wire::perform(&mut kv, &call)).await;
    let answer = match outcome {
        Ok(Ok(answer)) => Some((scene.now(), answer)),
        Ok(Err(wire::Failure::Garbled(what))) => {
            scene.wrong(format!("holder {number} called {call:?}: {what}"));
            None
        }
        _ => None,
    };
    let acknowledged = answer.is_some();
    scene.record().done.push(Done { client: 1_000 + number, call, called, answer });
    acknowledged
}

/// Renews the lease a random number of times, then revokes it or lets it expire.
async fn hold(lease: &mut Leased, member: &mut usize, ttl: i64, chance: &mut Chance, scene: &Scene) {
    let renewals = chance.below(7);
    let mut stream = None;
    for _ in 0..renewals {
        // Usually renew at a third of the TTL, and sometimes close to expiry.
        let pause = ttl as u64 * if chance.one_in(4) { 800 } else { 333 };
        tokio::time::sleep(Duration::from_millis(pause)).await;
        if scene.is_over() {
            break;
        }
        let sent = scene.now();
        match tokio::time::timeout(PATIENCE, renew(&mut stream, *member, lease.id, scene)).await {
            // The lease has expired and cannot be renewed.
            Ok(Some(answer)) if answer.ttl <= 0 => return,
            Ok(Some(answer)) => lease.renewed.push((sent, answer.ttl)),
            _ => {
                *member += 1;
                stream = None;
            }
        }
    }
    if chance.one_in(3) {
        lease.revoked = Some(scene.now());
        let request = LeaseRevokeRequest { id: lease.id };
        let _ = tokio::time::timeout(PATIENCE, LeaseClient::new(scene.channel(*member)).lease_revoke(request)).await;
    }
}

type KeepAlive = (mpsc::Sender<LeaseKeepAliveRequest>, Streaming<LeaseKeepAliveResponse>);

/// Sends one keep-alive, opening the stream if necessary.
async fn renew(stream: &mut Option<KeepAlive>, member: usize, id: i64, scene: &Scene) -> Option<LeaseKeepAliveResponse> {
    if stream.is_none() {
        let (requests, outgoing) = mpsc::channel(1);
        requests.send(LeaseKeepAliveRequest { id }).await.ok()?;
        let answers = LeaseClient::new(scene.channel(member)).lease_keep_alive(Outgoing(outgoing)).await.ok()?.into_inner();
        *stream = Some((requests, answers));
    } else if let Some((requests, _)) = stream {
        requests.send(LeaseKeepAliveRequest { id }).await.ok()?;
    }
    let (_, answers) = stream.as_mut()?;
    answers.message().await.ok()?
}
