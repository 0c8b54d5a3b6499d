//! Clients that acquire leases, renew them for a while, and then revoke or abandon them.

use super::calls::KEYS;
use super::context::Context;
use super::wire::{self, RequestStream};
use crate::harness::history::keyspace::leases::LeaseHistory;
use crate::harness::history::keyspace::model::{Call, Key, Operation, Step};
use consensus::Rng;
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest,
    StatusRequest,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::mpsc;

/// Start of the range of leased keys, which is above all other keys.
pub const FIRST_KEY: Key = 3 * KEYS;
pub const LAST_KEY: Key = 90_000_000;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

/// Allocates the next leased key.
pub struct KeyAllocator(pub AtomicU32);

/// Holds one lease at a time until the test stops.
pub async fn holder(client_id: u32, keys: Arc<KeyAllocator>, context: Arc<Context>) {
    let mut rng = context.rng((3 << 32) + u64::from(client_id));
    let mut member = client_id as usize;
    while !context.is_stopping() {
        member += 1;
        let ttl = 2 + rng.below(3) as i64;
        let sent = context.now();
        let request = LeaseGrantRequest { ttl, id: 0 };
        let granted = tokio::time::timeout(
            REQUEST_TIMEOUT,
            LeaseClient::new(context.channel(member)).lease_grant(request),
        )
        .await;
        let Ok(Ok(granted)) = granted else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let granted = granted.into_inner();
        let key = keys.0.fetch_add(1, Ordering::Relaxed);
        let term = granted.header.map_or(0, |header| header.raft_term);
        let mut lease = LeaseHistory {
            id: granted.id,
            term,
            key,
            renewals: vec![(sent, granted.ttl)],
            revoked_at: None,
        };
        if put(client_id, &lease, member, &context).await {
            hold(&mut lease, &mut member, ttl, &mut rng, &context).await;
        }
        context.record().leases.push(lease);
    }
}

/// Attaches the lease's key. Returns whether the put was acknowledged.
async fn put(client_id: u32, lease: &LeaseHistory, member: usize, context: &Context) -> bool {
    let call =
        Call::single(Step::Put { key: lease.key, value: context.next_value(), lease: lease.id });
    let invoked_at = context.now();
    let mut kv = KvClient::new(context.channel(member));
    let outcome =
        tokio::time::timeout(REQUEST_TIMEOUT, wire::execute(context.namespace, &mut kv, &call))
            .await;
    let response = match outcome {
        Ok(Ok(response)) => Some((context.now(), response)),
        Ok(Err(wire::Failure::Malformed(reason))) => {
            context.report_violation(format!("holder {client_id} called {call:?}: {reason}"));
            None
        }
        _ => None,
    };
    let acknowledged = response.is_some();
    context.record().operations.push(Operation {
        client: 1_000 + client_id,
        call,
        invoked_at,
        response,
    });
    acknowledged
}

/// Renews the lease a random number of times, then revokes it or lets it expire.
async fn hold(
    lease: &mut LeaseHistory,
    member: &mut usize,
    ttl: i64,
    rng: &mut Rng,
    context: &Context,
) {
    let renewals = rng.below(7);
    let mut stream = None;
    for _ in 0..renewals {
        // Usually renew at a third of the TTL, and sometimes close to expiry.
        let pause = ttl as u64 * if rng.one_in(1, 4) { 800 } else { 333 };
        tokio::time::sleep(Duration::from_millis(pause)).await;
        if context.is_stopping() {
            break;
        }
        let sent = context.now();
        match tokio::time::timeout(REQUEST_TIMEOUT, renew(&mut stream, *member, lease.id, context))
            .await
        {
            // The lease has expired and cannot be renewed.
            Ok(Some(response)) if response.ttl <= 0 => return,
            Ok(Some(response)) => lease.renewals.push((sent, response.ttl)),
            _ => {
                *member += 1;
                stream = None;
            }
        }
    }
    if rng.one_in(1, 3) {
        lease.revoked_at = Some(context.now());
        let request = LeaseRevokeRequest { id: lease.id };
        let _ = tokio::time::timeout(
            REQUEST_TIMEOUT,
            LeaseClient::new(context.channel(*member)).lease_revoke(request),
        )
        .await;
    }
}

type KeepAlive = (mpsc::Sender<LeaseKeepAliveRequest>, Streaming<LeaseKeepAliveResponse>);

/// Sends one keep-alive, opening the stream if necessary.
async fn renew(
    stream: &mut Option<KeepAlive>,
    member: usize,
    id: i64,
    context: &Context,
) -> Option<LeaseKeepAliveResponse> {
    if stream.is_none() {
        let (requests, outgoing) = mpsc::channel(1);
        requests.send(LeaseKeepAliveRequest { id }).await.ok()?;
        let responses = LeaseClient::new(context.channel(member))
            .lease_keep_alive(RequestStream(outgoing))
            .await
            .ok()?
            .into_inner();
        *stream = Some((requests, responses));
    } else if let Some((requests, _)) = stream {
        requests.send(LeaseKeepAliveRequest { id }).await.ok()?;
    }
    let (_, responses) = stream.as_mut()?;
    responses.message().await.ok()?
}

/// Records the terms in which a Go member leads.
pub async fn observe_original(member: usize, context: Arc<Context>) {
    let mut client = MaintenanceClient::new(context.channel(member));
    loop {
        if let Ok(Ok(response)) =
            tokio::time::timeout(REQUEST_TIMEOUT, client.status(StatusRequest {})).await
            && let status = response.into_inner()
            && status.header.is_some_and(|header| header.member_id == status.leader)
        {
            context.record().go_terms.insert(status.raft_term);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
