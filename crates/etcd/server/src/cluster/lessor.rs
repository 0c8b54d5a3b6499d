//! Routes lease renewals and time-to-live queries to the leader, the only member that can serve them.
//!
//! ```text
//!   client ──▶ LeaseService ──▶ LeaseQueryForwarder ──▶ on the leader:  linearizable read ──▶ the keyspace's lease timers
//!                                                  └──▶ on a follower:  POST /leases, /leases/internal (peer/lease)
//!   peer ────▶ peer_port/lease ────▶ LeaseQueryForwarder::query_local
//! ```
//!
//! These requests bypass the log, except for one entry when a checkpointed lease is renewed; see [`Renewal::Renewed`].

use crate::peer::Transport;
use crate::peer::lease::{self, LeaderReply, LeaseQuery};
use crate::shared::handle::{NoResponse, Operation, ReplicaHandle, RequestOutcome};
use crate::shared::status::SharedStatus;
use consensus::{NodeId, Position};
use keyspace::{Command, KeyspaceError, KeyspaceResponse, KeyspaceResult, LeaseCheckpoint, Query, Renewal};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

/// Delay between retries, as in etcd.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Retry delay for an expired lease. Revocation can take seconds, and the retries must not hold up other requests.
const EXPIRED_RETRY_DELAY: Duration = Duration::from_millis(250);
/// Maximum number of in-flight requests to the leader, each on its own connection. Thousands of clients may renew through one
/// member over a high-latency link.
const FORWARDED_MAX: usize = 64;

/// Sends lease queries to the leader.
#[derive(Clone, Debug)]
pub(crate) struct LeaseQueryForwarder {
    handle: ReplicaHandle,
    shared_status: SharedStatus,
    transport: Arc<Transport>,
    timeout: Duration,
    forward_permits: Arc<Semaphore>,
}

/// An error from serving a lease query locally.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LocalLeaseQueryError {
    NotLeader,
    /// The replica rejected the request or has stopped.
    NoResponse(NoResponse),
}

/// An error from a lease query, after all retries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseQueryError {
    NoLeader,
    /// The leader did not respond in time.
    TimedOut,
    /// This member is stopping.
    Stopped,
}

impl LeaseQueryForwarder {
    pub(crate) fn new(
        handle: ReplicaHandle,
        shared_status: SharedStatus,
        transport: Arc<Transport>,
        timeout: Duration,
    ) -> LeaseQueryForwarder {
        LeaseQueryForwarder {
            handle,
            shared_status,
            transport,
            timeout,
            forward_permits: Arc::new(Semaphore::new(FORWARDED_MAX)),
        }
    }

    /// Queries the leader, retrying until the timeout. Switches to a new leader immediately.
    pub(crate) async fn query(&self, query: LeaseQuery) -> Result<LeaderReply, LeaseQueryError> {
        let deadline = Instant::now() + self.timeout;
        let mut leadership = self.shared_status.leadership();
        loop {
            let Ok(current) = timeout_at(deadline, leadership.wait_for(|current| current.leader.is_some())).await else {
                return Err(LeaseQueryError::NoLeader);
            };
            let Ok(Some(leader)) = current.map(|current| current.leader) else { return Err(LeaseQueryError::Stopped) };
            let result = tokio::select! {
                result = timeout_at(deadline, self.query_member(leader, query)) => result.map_err(|_| LeaseQueryError::TimedOut)?,
                () = self.shared_status.leader_changed(leader) => continue,
            };
            match result {
                // As in etcd, a late renewal gets its response only after the lease is revoked.
                Ok(LeaderReply::Expired) => sleep(EXPIRED_RETRY_DELAY).await,
                Ok(reply) => return Ok(reply),
                Err(LocalLeaseQueryError::NoResponse(NoResponse::Stopped)) => return Err(LeaseQueryError::Stopped),
                Err(_) => sleep(RETRY_DELAY).await,
            }
            if Instant::now() >= deadline {
                return Err(LeaseQueryError::TimedOut);
            }
        }
    }

    /// Serves the query locally. Fails unless this member is the leader.
    pub(crate) async fn query_local(&self, query: LeaseQuery) -> Result<LeaderReply, LocalLeaseQueryError> {
        match query {
            LeaseQuery::Renew { id } => self.renew(id).await,
            LeaseQuery::TimeToLive { id, keys } => self.time_to_live(id, keys).await,
        }
    }

    async fn query_member(&self, leader: NodeId, query: LeaseQuery) -> Result<LeaderReply, LocalLeaseQueryError> {
        if leader == self.local_id() {
            return self.query_local(query).await;
        }
        let peer = self.transport.peer(leader).ok_or(LocalLeaseQueryError::NotLeader)?;
        let _permit = self.forward_permits.acquire().await.expect("the semaphore is never closed");
        for url in peer.urls.all() {
            if let Some(reply) = lease::query_leader(&self.transport.shared, leader, &url, query).await {
                return Ok(reply);
            }
        }
        Err(LocalLeaseQueryError::NotLeader)
    }

    async fn renew(&self, id: i64) -> Result<LeaderReply, LocalLeaseQueryError> {
        let (position, renewal) = match self.read(Query::LeaseRenew { id }).await? {
            (_, Err(KeyspaceError::LeaseNotFound)) => return Ok(LeaderReply::NoLease),
            (position, Ok(KeyspaceResponse::LeaseRenewal(renewal))) => (position, renewal),
            _ => return Err(LocalLeaseQueryError::NotLeader),
        };
        match renewal {
            Renewal::Renewed { ttl, checkpointed: false } => Ok(LeaderReply::Renewed(ttl)),
            Renewal::Renewed { ttl, checkpointed: true } => {
                let clear = Command::LeaseCheckpoint(vec![LeaseCheckpoint { id, remaining_ttl: 0 }]);
                // If the entry was applied in another term, the new leader may already have started its timer without this
                // renewal.
                match self.handle.outcome(Operation::Write(clear)).await.map_err(LocalLeaseQueryError::NoResponse)? {
                    RequestOutcome::Applied(applied, _) if applied.epoch == position.epoch => Ok(LeaderReply::Renewed(ttl)),
                    RequestOutcome::Rejected(rejection) => Err(LocalLeaseQueryError::NoResponse(NoResponse::Rejected(rejection))),
                    _ => Err(LocalLeaseQueryError::NotLeader),
                }
            }
            Renewal::Expired => Ok(LeaderReply::Expired),
            Renewal::NotLeader => Err(LocalLeaseQueryError::NotLeader),
        }
    }

    async fn time_to_live(&self, id: i64, keys: bool) -> Result<LeaderReply, LocalLeaseQueryError> {
        match self.read(Query::Lease { id, keys }).await?.1 {
            Ok(KeyspaceResponse::Lease { lease: None, .. }) => Ok(LeaderReply::NoLease),
            Ok(KeyspaceResponse::Lease { lease: Some(lease), .. }) if lease.expires_in.is_some() => Ok(LeaderReply::Lease(lease)),
            _ => Err(LocalLeaseQueryError::NotLeader),
        }
    }

    /// Reads the local state machine after confirming leadership.
    async fn read(&self, query: Query) -> Result<(Position, KeyspaceResult), LocalLeaseQueryError> {
        if self.shared_status.status().leader != Some(self.local_id()) {
            return Err(LocalLeaseQueryError::NotLeader);
        }
        match self.handle.outcome(Operation::Read(query)).await.map_err(LocalLeaseQueryError::NoResponse)? {
            RequestOutcome::Read(position, response) => Ok((position, response)),
            RequestOutcome::Rejected(rejection) => Err(LocalLeaseQueryError::NoResponse(NoResponse::Rejected(rejection))),
            _ => Err(LocalLeaseQueryError::NotLeader),
        }
    }

    fn local_id(&self) -> NodeId {
        self.transport.shared.identity.me
    }
}
