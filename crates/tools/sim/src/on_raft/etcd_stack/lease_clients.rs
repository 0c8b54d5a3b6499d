//! Clients that acquire a lease, attach keys, keep it alive for a while, and then revoke or abandon it.

use super::server::EtcdEvent;
use super::{EtcdWorld, Requester};
use crate::fault::Fault;
use crate::invariant::Invariant;
use crate::world::member_index;
use crate::world::{FaultEnd, Phase, SimEvent};
use bytes::Bytes;
use consensus::Instant;
use consensus::StateMachine;
use keyspace::{
    Answer as KeyspaceAnswer, AnswerOrError, Command, KeyspaceError, LeaseCheckpoint, LeaseGrantRequest, PutRequest, Query,
    Renewal,
};
use replica::Answer;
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
    /// The leader is clearing a stale checkpoint before it responds to the keep-alive, which arrived at `received_at` in `term`.
    ClearingCheckpoint { token: u64, term: u64, came: Instant },
    Revoking(u64),
    /// The lease is left to expire.
    Abandoned,
}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

impl EtcdWorld {
    pub(super) fn on_lease_client(&mut self, client: usize) {
        self.schedule_soon(EtcdEvent::LeaseClientActs(client));
        if self.clients_stopped {
            return;
        }
        self.transfer_before_expiry();
        let now = self.now;
        let it = &mut self.clients.lease_clients[client];
        let waits = !matches!(it.state, LeaseState::NoLease | LeaseState::Holding | LeaseState::Abandoned);
        if waits && now.since(it.since) < REQUEST_TIMEOUT {
            return;
        }
        match it.state {
            LeaseState::NoLease => self.grant_lease(client),
            // The request timed out, so the lease may or may not exist.
            LeaseState::Granting(_) | LeaseState::Revoking(_) => self.clients.lease_clients[client].state = LeaseState::Abandoned,
            LeaseState::Abandoned => {
                if self.clients.chance.one_in(1, 20) {
                    self.clients.lease_clients[client] = LeaseClient::default();
                }
            }
            LeaseState::Holding => self.hold_lease(client),
            LeaseState::Attaching(_) | LeaseState::Renewing(_) | LeaseState::ClearingCheckpoint { .. } => {
                self.clients.lease_clients[client].state = LeaseState::Holding;
                if let Some(member) = self.random_member() {
                    self.clients.lease_clients[client].member = member;
                }
            }
        }
    }

    /// Occasionally transfers leadership just before a lease expires. The leader then cannot propose the revocation, and must not
    /// forward it.
    fn transfer_before_expiry(&mut self) {
        let may = self.phase == Phase::Chaos && self.plan.enabled.contains(&Fault::Transfer);
        let Some(leader) = self.leader().filter(|_| may).map(|leader| &self.members[leader]) else { return };
        let due = leader.process.as_ref().and_then(|process| leader.clock.when(process.replica.machine().deadline()));
        let left = due.and_then(|due| due.since(self.now).checked_sub(Duration::from_micros(20)));
        if let Some(left) = left.filter(|left| *left < Duration::from_millis(100) && self.clients.chance.one_in(1, 3)) {
            self.after(left, SimEvent::FaultEnds(FaultEnd::TransferAgain(0)));
        }
    }

    fn grant_lease(&mut self, client: usize) {
        let Some(member) = self.random_member() else { return };
        let ttl = [1, 2, 4, 8, 15][self.clients.chance.below(5) as usize];
        let lease = 1_000 + self.next_number() as i64;
        let state = LeaseState::Granting(self.next_token());
        self.clients.lease_clients[client] = LeaseClient { lease, ttl, member, state, since: self.now, ..LeaseClient::default() };
        self.send_command(member, Requester::LeaseClient(client), Command::LeaseGrant(LeaseGrantRequest { id: lease, ttl }));
    }

    fn hold_lease(&mut self, client: usize) {
        let LeaseClient { lease, ttl, member, last_confirmed, .. } = self.clients.lease_clients[client];
        if self.members[member].process.is_none() || self.members[member].paused {
            if let Some(other) = self.random_member() {
                self.clients.lease_clients[client].member = other;
            }
            return;
        }
        let dice = self.clients.chance.below(100);
        let third = Duration::from_secs(ttl.unsigned_abs()) / 3;
        self.clients.lease_clients[client].since = self.now;
        match dice {
            0..2 => self.clients.lease_clients[client].state = LeaseState::Abandoned,
            2..4 => {
                self.clients.lease_clients[client].state = LeaseState::Revoking(self.next_token());
                self.send_command(member, Requester::LeaseClient(client), Command::LeaseRevoke { id: lease });
            }
            4..25 => {
                self.clients.lease_clients[client].state = LeaseState::Attaching(self.next_token());
                let key: Bytes = format!("l/{}/{}", client, self.clients.chance.below(4)).into();
                let put = PutRequest { key, value: Bytes::from_static(b"held"), lease, ..PutRequest::default() };
                self.send_command(member, Requester::LeaseClient(client), Command::Put(put));
            }
            _ if self.now.since(last_confirmed) >= third || dice > 95 => self.renew(client, member),
            _ => {}
        }
    }

    /// The token of the next request.
    fn next_token(&self) -> u64 {
        crate::system_under_test::FIRST_CLIENT_TOKEN + self.clients.count + 1
    }

    /// Sends a keep-alive to the client's member, which forwards it to the leader (etcd: LeaseHandler).
    fn renew(&mut self, client: usize, member: usize) {
        let keep_alive = self.next_number();
        let it = &mut self.clients.lease_clients[client];
        (it.state, it.keep_alive) = (LeaseState::Renewing(0), keep_alive);
        let Some(process) = &self.members[member].process else { return };
        let Some(leader) = process.replica.status().leader.map(member_index) else { return };
        if leader == member {
            return self.on_renew(client, member, keep_alive);
        }
        if self.network.passes(member, leader) && self.network.passes(leader, member) {
            let travel = self.clients.chance.between(Duration::from_micros(100), Duration::from_millis(30));
            self.schedule(travel, EtcdEvent::Renew { client, at: leader, keep_alive });
        }
    }

    pub(super) fn on_renew(&mut self, client: usize, at: usize, keep_alive: u64) {
        let it = &mut self.clients.lease_clients[client];
        if it.keep_alive != keep_alive || it.state != LeaseState::Renewing(0) {
            return;
        }
        let lease = it.lease;
        self.clients.lease_clients[client].state = LeaseState::Renewing(self.next_token());
        self.send_query(at, Requester::LeaseClient(client), Query::LeaseRenew { id: lease }, false);
    }

    pub(super) fn on_lease_answer(&mut self, client: usize, member: usize, token: u64, answer: Answer<AnswerOrError>) {
        let LeaseClient { lease, state, ttl, .. } = self.clients.lease_clients[client];
        let now = self.now;
        let response = match answer {
            Answer::Applied(position, response) => (position, response),
            Answer::Read(position, response) => (position, response),
            Answer::Refused(_) | Answer::Transferred => {
                // The client retries with another member after the timeout.
                return;
            }
        };
        let it = &mut self.clients.lease_clients[client];
        match (state, response) {
            (LeaseState::Granting(expected), (_, Ok(_))) if expected == token => {
                (it.state, it.last_confirmed) = (LeaseState::Holding, now)
            }
            (LeaseState::Attaching(expected), (_, Ok(_))) if expected == token => it.state = LeaseState::Holding,
            (LeaseState::Revoking(expected), _) if expected == token => it.state = LeaseState::NoLease,
            (LeaseState::Renewing(expected), (_, Ok(KeyspaceAnswer::LeaseRenewal(renewal)))) if expected == token => {
                self.on_renewal(client, member, renewal);
            }
            (LeaseState::ClearingCheckpoint { token: expected, term, came }, (position, Ok(_))) if expected == token => {
                it.state = LeaseState::Holding;
                if position.epoch == term {
                    it.last_confirmed = came;
                    self.clients.keyspace_checker.borrow_mut().promise(lease, came, ttl);
                }
            }
            (LeaseState::Attaching(expected) | LeaseState::Renewing(expected), (position, Err(KeyspaceError::LeaseNotFound)))
                if expected == token =>
            {
                it.state = LeaseState::NoLease;
                let lives = self.clients.keyspace_checker.borrow().model.leases.contains_key(&lease);
                if lives {
                    let what = format!("lease {lease:x} exists, but member {} reported it as not found at {position}", member + 1);
                    self.violate(Invariant::AnswersSurvive, what);
                }
            }
            _ => {}
        }
    }

    fn on_renewal(&mut self, client: usize, member: usize, renewal: Renewal) {
        let now = self.now;
        let term = self.checker.borrow().members[member].term;
        let lease = self.clients.lease_clients[client].lease;
        match renewal {
            Renewal::Renewed { ttl, checkpointed: false } => {
                let it = &mut self.clients.lease_clients[client];
                (it.state, it.last_confirmed, it.ttl) = (LeaseState::Holding, now, ttl);
                let mut keyspace_checker = self.clients.keyspace_checker.borrow_mut();
                keyspace_checker.count("leases renewed");
                keyspace_checker.promise(lease, now, ttl);
            }
            Renewal::Renewed { ttl, checkpointed: true } => {
                let token = self.next_token();
                let it = &mut self.clients.lease_clients[client];
                (it.state, it.since, it.ttl) = (LeaseState::ClearingCheckpoint { token, term, came: now }, now, ttl);
                self.clients.keyspace_checker.borrow_mut().count("checkpoints cleared");
                let cleared = vec![LeaseCheckpoint { id: lease, remaining_ttl: 0 }];
                self.send_command(member, Requester::LeaseClient(client), Command::LeaseCheckpoint(cleared));
            }
            Renewal::Expired | Renewal::NotLeader => self.clients.lease_clients[client].state = LeaseState::Holding,
        }
    }
}
