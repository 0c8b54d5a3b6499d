//! Clients that acquire a lease, attach keys, keep it alive for a while, and then revoke or abandon
//! it.

use super::follower_renewal::FollowerRenewal;
use super::server::EtcdEvent;
use super::{EtcdClientsAndServers, EtcdWorld, Requester, send_command, send_query};
use crate::fault::Fault;
use crate::world::{FaultEnd, SimEvent, member_index};
use bytes::Bytes;
use checker::Invariant;
use consensus::{Instant, StateMachine};
use keyspace::{
    Command, KeyspaceError, KeyspaceResponse, KeyspaceResult, LeaseCheckpoint, LeaseGrantRequest,
    PutRequest, Query, Renewal,
};
use replica::RequestResult;
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub(super) struct LeaseClient {
    lease: i64,
    ttl: i64,
    member: usize,
    state: LeaseState,
    since: Instant,
    /// Time of the last successful grant or renewal.
    last_confirmed: Instant,
    /// Sequence number of the latest keep-alive.
    keep_alive: u64,
    /// Present if the client's member confirms that keep-alive itself, with the token of its read.
    follower_renewal: Option<(u64, FollowerRenewal)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum LeaseState {
    #[default]
    NoLease,
    /// Waiting for the grant with this token.
    Granting(u64),
    Holding,
    /// Attaching a key to the lease.
    Attaching(u64),
    /// Waiting for the leader to respond to a keep-alive.
    Renewing(u64),
    /// The leader is clearing a stale checkpoint before it responds to the keep-alive, which
    /// arrived at `received_at` in `term`.
    ClearingCheckpoint {
        token: u64,
        term: u64,
        received_at: Instant,
    },
    Revoking(u64),
    /// The lease is left to expire.
    Abandoned,
}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) fn on_lease_client(world: &mut EtcdWorld, client: usize) {
    world.clients.schedule_soon(&mut world.time, EtcdEvent::LeaseClientActs(client));
    if world.workload.is_stopped {
        return;
    }
    transfer_before_expiry(world);
    let now = world.time.now();
    let lease_client = &mut world.clients.lease_clients[client];
    let is_pending = !matches!(
        lease_client.state,
        LeaseState::NoLease | LeaseState::Holding | LeaseState::Abandoned
    );
    if is_pending && now.since(lease_client.since) < REQUEST_TIMEOUT {
        return;
    }
    match lease_client.state {
        LeaseState::NoLease => grant_lease(world, client),
        // The request timed out, so the lease may or may not exist.
        LeaseState::Granting(_) | LeaseState::Revoking(_) => {
            world.clients.lease_clients[client].state = LeaseState::Abandoned
        }
        LeaseState::Abandoned => {
            if world.clients.rng.one_in(1, 20) {
                world.clients.lease_clients[client] = LeaseClient::default();
            }
        }
        LeaseState::Holding => hold_lease(world, client),
        LeaseState::Attaching(_)
        | LeaseState::Renewing(_)
        | LeaseState::ClearingCheckpoint { .. } => {
            world.clients.lease_clients[client].state = LeaseState::Holding;
            if let Some(member) = world.clients.random_member(&world.members) {
                world.clients.lease_clients[client].member = member;
            }
        }
    }
}

/// Occasionally transfers leadership just before a lease expires. The leader then cannot propose
/// the revocation, and must not forward it.
fn transfer_before_expiry(world: &mut EtcdWorld) {
    let enabled = world.faults.is_active() && world.plan.enabled.contains(&Fault::Transfer);
    let Some(leader) =
        world.checker.leader().filter(|_| enabled).map(|leader| &world.members[leader])
    else {
        return;
    };
    let due = leader
        .process
        .as_ref()
        .and_then(|process| leader.clock.sim_time_at(process.replica.machine().deadline()));
    let remaining =
        due.and_then(|due| due.since(world.time.now()).checked_sub(Duration::from_micros(20)));
    if let Some(remaining) = remaining.filter(|remaining| {
        *remaining < Duration::from_millis(100) && world.clients.rng.one_in(1, 3)
    }) {
        world.schedule_after(remaining, SimEvent::FaultEnds(FaultEnd::TransferAgain(0)));
    }
}

fn grant_lease(world: &mut EtcdWorld, client: usize) {
    let Some(member) = world.clients.random_member(&world.members) else { return };
    let ttl = [1, 2, 4, 8, 15][world.clients.rng.below(5) as usize];
    let lease = 1_000 + world.clients.next_id() as i64;
    let state = LeaseState::Granting(world.clients.next_token());
    world.clients.lease_clients[client] = LeaseClient {
        lease,
        ttl,
        member,
        state,
        since: world.time.now(),
        ..LeaseClient::default()
    };
    send_command(
        world,
        member,
        Requester::LeaseClient(client),
        Command::LeaseGrant(LeaseGrantRequest { id: lease, ttl }),
    );
}

fn hold_lease(world: &mut EtcdWorld, client: usize) {
    let LeaseClient { lease, ttl, member, last_confirmed, .. } =
        world.clients.lease_clients[client];
    if world.members[member].process.is_none() || world.members[member].paused {
        if let Some(other) = world.clients.random_member(&world.members) {
            world.clients.lease_clients[client].member = other;
        }
        return;
    }
    let roll = world.clients.rng.below(100);
    let renew_interval = Duration::from_secs(ttl.unsigned_abs()) / 3;
    world.clients.lease_clients[client].since = world.time.now();
    match roll {
        0..2 => world.clients.lease_clients[client].state = LeaseState::Abandoned,
        2..4 => {
            world.clients.lease_clients[client].state =
                LeaseState::Revoking(world.clients.next_token());
            send_command(
                world,
                member,
                Requester::LeaseClient(client),
                Command::LeaseRevoke { id: lease },
            );
        }
        4..25 => {
            world.clients.lease_clients[client].state =
                LeaseState::Attaching(world.clients.next_token());
            let key: Bytes = format!("l/{}/{}", client, world.clients.rng.below(4)).into();
            let put = PutRequest {
                key,
                value: Bytes::from_static(b"held"),
                lease,
                ..PutRequest::default()
            };
            send_command(world, member, Requester::LeaseClient(client), Command::Put(put));
        }
        _ if world.time.now().since(last_confirmed) >= renew_interval || roll > 95 => {
            renew(world, client, member)
        }
        _ => {}
    }
}

/// Sends a keep-alive to the client's member, which forwards it to the leader (etcd: LeaseHandler).
fn renew(world: &mut EtcdWorld, client: usize, member: usize) {
    let keep_alive = world.clients.next_id();
    let lease_client = &mut world.clients.lease_clients[client];
    lease_client.state = LeaseState::Renewing(0);
    lease_client.keep_alive = keep_alive;
    lease_client.follower_renewal = None;
    let Some(process) = &world.members[member].process else { return };
    let Some(leader) = process.replica.status().leader.map(member_index) else { return };
    if leader == member {
        return on_renew(world, client, member, keep_alive);
    }

    // The leader confirms the others, as for a Go follower or after a batch has failed.
    if world.clients.rng.one_in(2, 3) {
        let lease = world.clients.lease_clients[client].lease;
        let renewal = (world.clients.next_token(), FollowerRenewal::begin(world, lease));
        world.clients.lease_clients[client].follower_renewal = Some(renewal);
        send_query(
            world,
            member,
            Requester::LeaseClient(client),
            Query::LeaseTtls(vec![lease]),
            false,
        );
    }
    if world.network.can_send(member, leader) && world.network.can_send(leader, member) {
        let latency =
            world.clients.rng.between(Duration::from_micros(100), Duration::from_millis(30));
        world.clients.schedule(
            &mut world.time,
            latency,
            EtcdEvent::Renew { client, member: leader, keep_alive },
        );
    }
}

pub(super) fn on_renew(world: &mut EtcdWorld, client: usize, member: usize, keep_alive: u64) {
    let lease_client = &mut world.clients.lease_clients[client];
    if lease_client.keep_alive != keep_alive || lease_client.state != LeaseState::Renewing(0) {
        return;
    }
    let lease = lease_client.lease;
    let is_unconfirmed = lease_client.follower_renewal.is_some();
    world.clients.lease_clients[client].state = LeaseState::Renewing(world.clients.next_token());
    send_query(
        world,
        member,
        Requester::LeaseClient(client),
        Query::LeaseRenew { id: lease },
        is_unconfirmed,
    );
}

pub(super) fn on_lease_response(
    world: &mut EtcdWorld,
    client: usize,
    member: usize,
    token: u64,
    outcome: RequestResult<KeyspaceResult>,
) {
    let LeaseClient { lease, state, ttl, .. } = world.clients.lease_clients[client];
    let now = world.time.now();
    let response = match outcome {
        RequestResult::Applied(position, response) => (position, response),
        RequestResult::Read(position, response) => (position, response),
        RequestResult::Rejected(_) | RequestResult::Transferred => {
            // The client retries with another member after the timeout.
            return;
        }
    };

    if let LeaseState::Renewing(renewal_token) = state
        && let Some((read_token, mut renewal)) =
            world.clients.lease_clients[client].follower_renewal.take()
    {
        let is_expected = token == renewal_token || token == read_token;
        let ttl =
            if is_expected { renewal.on_response(world, response.0, response.1) } else { None };
        let lease_client = &mut world.clients.lease_clients[client];
        match ttl {
            None => lease_client.follower_renewal = Some((read_token, renewal)),
            Some(0) => lease_client.state = LeaseState::NoLease,
            Some(1..) => {
                (lease_client.state, lease_client.last_confirmed) = (LeaseState::Holding, now)
            }
            Some(_) => lease_client.state = LeaseState::Holding,
        }
        return;
    }

    let lease_client = &mut world.clients.lease_clients[client];
    match (state, response) {
        (LeaseState::Granting(expected), (_, Ok(_))) if expected == token => {
            (lease_client.state, lease_client.last_confirmed) = (LeaseState::Holding, now)
        }
        (LeaseState::Attaching(expected), (_, Ok(_))) if expected == token => {
            lease_client.state = LeaseState::Holding
        }
        (LeaseState::Revoking(expected), _) if expected == token => {
            lease_client.state = LeaseState::NoLease
        }
        (LeaseState::Renewing(expected), (_, Ok(KeyspaceResponse::LeaseRenewal(renewal))))
            if expected == token =>
        {
            on_renewal(world, client, member, renewal);
        }
        (
            LeaseState::ClearingCheckpoint { token: expected, term, received_at },
            (position, Ok(_)),
        ) if expected == token => {
            lease_client.state = LeaseState::Holding;
            if position.epoch == term {
                lease_client.last_confirmed = received_at;
                world.clients.keyspace_checker.borrow_mut().guarantee_ttl(lease, received_at, ttl);
            }
        }
        (
            LeaseState::Attaching(expected) | LeaseState::Renewing(expected),
            (position, Err(KeyspaceError::LeaseNotFound)),
        ) if expected == token => {
            lease_client.state = LeaseState::NoLease;
            let exists = world.clients.keyspace_checker.borrow().model.leases.contains_key(&lease);
            if exists {
                let detail = format!(
                    "lease {lease:x} exists, but member {} reported it as not found at {position}",
                    member + 1
                );
                world.violate(Invariant::ResponsesAreDurable, detail);
            }
        }
        _ => {}
    }
}

fn on_renewal(world: &mut EtcdWorld, client: usize, member: usize, renewal: Renewal) {
    let now = world.time.now();
    let term = world.checker.borrow().members[member].term;
    let lease = world.clients.lease_clients[client].lease;
    match renewal {
        Renewal::Renewed { ttl, checkpointed: false } => {
            let lease_client = &mut world.clients.lease_clients[client];
            lease_client.state = LeaseState::Holding;
            lease_client.last_confirmed = now;
            lease_client.ttl = ttl;
            let mut keyspace_checker = world.clients.keyspace_checker.borrow_mut();
            keyspace_checker.count("leases renewed");
            keyspace_checker.guarantee_ttl(lease, now, ttl);
        }
        Renewal::Renewed { ttl, checkpointed: true } => {
            let token = world.clients.next_token();
            let lease_client = &mut world.clients.lease_clients[client];
            lease_client.state = LeaseState::ClearingCheckpoint { token, term, received_at: now };
            lease_client.since = now;
            lease_client.ttl = ttl;
            world.clients.keyspace_checker.borrow_mut().count("checkpoints cleared");
            let cleared = vec![LeaseCheckpoint { id: lease, remaining_ttl: 0 }];
            send_command(
                world,
                member,
                Requester::LeaseClient(client),
                Command::LeaseCheckpoint(cleared),
            );
        }
        Renewal::Expired | Renewal::NotLeader => {
            world.clients.lease_clients[client].state = LeaseState::Holding
        }
    }
}

impl EtcdClientsAndServers {
    /// The token of the next request.
    fn next_token(&self) -> u64 {
        crate::system_under_test::FIRST_CLIENT_TOKEN + self.last_id + 1
    }
}
