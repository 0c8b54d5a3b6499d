//! Routes lease renewals and time-to-live queries to the leader, the only member that can serve
//! them.
//!
//! ```text
//!   client ──▶ LeaseService ──▶ LeaseQueryForwarder ──▶ on the leader:  linearizable read ──▶ the keyspace's lease timers
//!                                                  └──▶ on a follower:  POST /leases, /leases/internal (peer/lease)
//!   peer ────▶ peer_port/lease ────▶ LeaseQueryForwarder::query_local
//! ```
//!
//! These requests bypass the log, except for one entry when a checkpointed lease is renewed; see
//! [`Renewal::Renewed`].
//!
//! Concurrent renewals share one POST and one linearizable read ([`batcher`]), which a follower
//! runs in parallel ([`remote`]). A renewal that its batch does not settle, for any reason, is
//! repeated separately. All retries and waits are on that path.

mod batcher;
mod remote;

use crate::peer::Transport;
use crate::peer::lease::{self, BatchError, ConfirmedBy, LeaderReply, LeaseQuery};
use crate::shared::handle::{NoResponse, Operation, ReplicaHandle, RequestOutcome};
use crate::shared::status::SharedStatus;
use batcher::RenewalBatcher;
use consensus::{NodeId, Position};
use etcd_member::RenewedBatch;
use keyspace::{
    Command, KeyspaceError, KeyspaceResponse, KeyspaceResult, LeaseCheckpoint, Query, Renewal,
};
use remote::RemoteRenewer;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Delay between retries, as in etcd.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// Retry delay for an expired lease. Revocation can take seconds, and the retries must not hold up
/// other requests.
const EXPIRED_RETRY_DELAY: Duration = Duration::from_millis(250);
/// Maximum number of in-flight requests to the leader, each on its own connection. Thousands of
/// clients may renew through one member over a high-latency link.
const FORWARDED_MAX: usize = 64;

/// Sends lease queries to the leader.
#[derive(Clone, Debug)]
pub(crate) struct LeaseQueryForwarder {
    handle: ReplicaHandle,
    shared_status: SharedStatus,
    transport: Arc<Transport>,
    remote: Arc<RemoteRenewer>,
    pub(crate) timeout: Duration,
    forward_permits: Arc<Semaphore>,
    /// `None` in the batcher's own copy, so that its task ends with the last other copy.
    batcher: Option<RenewalBatcher>,
    /// Held by a renewal that had no other to share a batch with.
    lone_renewal: Arc<Mutex<()>>,
    /// The latest term whose leader does not support batches. An upgraded leader has a new term.
    term_without_batches: Arc<AtomicU64>,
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
        let batch_timeout = transport.shared.election_timeout;
        let forwarder = LeaseQueryForwarder {
            remote: Arc::new(RemoteRenewer::new(handle.clone(), transport.clone())),
            handle,
            shared_status,
            transport,
            timeout,
            forward_permits: Arc::new(Semaphore::new(FORWARDED_MAX)),
            batcher: None,
            lone_renewal: Arc::default(),
            term_without_batches: Arc::default(),
        };

        let for_batches = Arc::new(forwarder.clone());
        let batcher = RenewalBatcher::start(batch_timeout, move |ids| {
            let forwarder = for_batches.clone();
            async move { forwarder.renew_batch(ids).await }
        });
        LeaseQueryForwarder { batcher: Some(batcher), ..forwarder }
    }

    /// Renews a lease at the leader. Returns its TTL, or 0 if it does not exist.
    pub(crate) async fn keep_alive(&self, id: i64) -> Result<i64, LeaseQueryError> {
        let deadline = Instant::now() + self.timeout;
        if let Some(ttl @ 0..) = self.renew_in_batch(id).await {
            return Ok(ttl);
        }

        // Boxed, so that a batched renewal needs only a small future.
        Ok(match Box::pin(self.query_until(deadline, LeaseQuery::Renew { id })).await? {
            LeaderReply::Renewed(ttl) => ttl,
            _ => 0,
        })
    }

    /// Queries the leader, retrying until the timeout. Switches to a new leader immediately.
    pub(crate) async fn query(&self, query: LeaseQuery) -> Result<LeaderReply, LeaseQueryError> {
        self.query_until(Instant::now() + self.timeout, query).await
    }

    async fn query_until(
        &self,
        deadline: Instant,
        query: LeaseQuery,
    ) -> Result<LeaderReply, LeaseQueryError> {
        let mut leadership = self.shared_status.leadership();
        loop {
            let Ok(current) =
                timeout_at(deadline, leadership.wait_for(|current| current.leader.is_some())).await
            else {
                return Err(LeaseQueryError::NoLeader);
            };
            let Ok(Some(leader)) = current.map(|current| current.leader) else {
                return Err(LeaseQueryError::Stopped);
            };
            let result = tokio::select! {
                result = timeout_at(deadline, self.query_member(leader, query)) => result.map_err(|_| LeaseQueryError::TimedOut)?,
                () = self.shared_status.leader_changed(leader) => continue,
            };
            match result {
                // As in etcd, a late renewal gets its response only after the lease is revoked.
                Ok(LeaderReply::Expired) => sleep(EXPIRED_RETRY_DELAY).await,
                Ok(reply) => return Ok(reply),
                Err(LocalLeaseQueryError::NoResponse(NoResponse::Stopped)) => {
                    return Err(LeaseQueryError::Stopped);
                }
                Err(_) => sleep(RETRY_DELAY).await,
            }
            if Instant::now() >= deadline {
                return Err(LeaseQueryError::TimedOut);
            }
        }
    }

    /// Serves the query locally. Fails unless this member is the leader.
    pub(crate) async fn query_local(
        &self,
        query: LeaseQuery,
    ) -> Result<LeaderReply, LocalLeaseQueryError> {
        match query {
            LeaseQuery::Renew { id } => self.renew(id).await,
            LeaseQuery::TimeToLive { id, keys } => self.time_to_live(id, keys).await,
        }
    }

    /// Renews leases at this leader, with at most one confirmation of its leadership.
    pub(crate) async fn renew_batch_local(
        &self,
        ids: Vec<i64>,
        confirmed_by: ConfirmedBy,
    ) -> Result<RenewedBatch, LocalLeaseQueryError> {
        let query = Query::LeaseRenewBatch(ids);
        let operation = match confirmed_by {
            ConfirmedBy::Leader => Operation::Read(query),
            ConfirmedBy::Follower => Operation::LocalRead(query),
        };
        match self.read(operation).await? {
            (position, Ok(KeyspaceResponse::LeaseRenewals(renewals))) => {
                Ok(RenewedBatch::new(position, renewals))
            }
            _ => Err(LocalLeaseQueryError::NotLeader),
        }
    }

    /// Makes one attempt to renew a lease as part of a batch. A lone renewal bypasses the batcher's
    /// task.
    async fn renew_in_batch(&self, id: i64) -> Option<i64> {
        let batcher = self.batcher.as_ref()?;
        if self.shared_status.term_and_role().term
            == self.term_without_batches.load(Ordering::Relaxed)
        {
            return None;
        }

        if batcher.is_idle()
            && let Ok(_guard) = self.lone_renewal.try_lock()
        {
            let attempt = timeout(self.timeout, Box::pin(self.renew_batch(vec![id])));
            let Ok(Some(mut ttls)) = attempt.await else { return None };
            return ttls.pop();
        }
        batcher.renew(id).await
    }

    /// Makes one attempt to renew a batch at the current leader.
    async fn renew_batch(&self, ids: Vec<i64>) -> Option<Vec<i64>> {
        let current = self.shared_status.term_and_role();
        let leader = current.leader?;
        let attempt = async {
            if leader == self.local_id() {
                return self
                    .renew_batch_local(ids, ConfirmedBy::Leader)
                    .await
                    .ok()
                    .map(|batch| batch.ttls);
            }
            let result = self.remote.renew(leader, &ids).await;
            if result == Err(BatchError::Unsupported) {
                self.term_without_batches.fetch_max(current.term, Ordering::Relaxed);
            }
            result.ok()
        };
        tokio::select! {
            ttls = attempt => ttls,
            () = self.shared_status.leader_changed(leader) => None,
        }
    }

    async fn query_member(
        &self,
        leader: NodeId,
        query: LeaseQuery,
    ) -> Result<LeaderReply, LocalLeaseQueryError> {
        if leader == self.local_id() {
            return self.query_local(query).await;
        }
        let peer = self.transport.peer(leader).ok_or(LocalLeaseQueryError::NotLeader)?;
        let _permit = self.forward_permits.acquire().await.expect("the semaphore is never closed");
        for url in peer.urls.all() {
            if let Some(reply) =
                lease::query_leader(&self.transport.shared, leader, &url, query).await
            {
                return Ok(reply);
            }
        }
        Err(LocalLeaseQueryError::NotLeader)
    }

    async fn renew(&self, id: i64) -> Result<LeaderReply, LocalLeaseQueryError> {
        let (position, renewal) = match self.read(Operation::Read(Query::LeaseRenew { id })).await?
        {
            (_, Err(KeyspaceError::LeaseNotFound)) => return Ok(LeaderReply::NoLease),
            (position, Ok(KeyspaceResponse::LeaseRenewal(renewal))) => (position, renewal),
            _ => return Err(LocalLeaseQueryError::NotLeader),
        };
        match renewal {
            Renewal::Renewed { ttl, checkpointed: false } => Ok(LeaderReply::Renewed(ttl)),
            Renewal::Renewed { ttl, checkpointed: true } => {
                let clear =
                    Command::LeaseCheckpoint(vec![LeaseCheckpoint { id, remaining_ttl: 0 }]);
                // If the entry was applied in another term, the new leader may already have started
                // its timer without this renewal.
                match self
                    .handle
                    .outcome(Operation::Write(clear))
                    .await
                    .map_err(LocalLeaseQueryError::NoResponse)?
                {
                    RequestOutcome::Applied(applied, _) if applied.epoch == position.epoch => {
                        Ok(LeaderReply::Renewed(ttl))
                    }
                    RequestOutcome::Rejected(rejection) => {
                        Err(LocalLeaseQueryError::NoResponse(NoResponse::Rejected(rejection)))
                    }
                    _ => Err(LocalLeaseQueryError::NotLeader),
                }
            }
            Renewal::Expired => Ok(LeaderReply::Expired),
            Renewal::NotLeader => Err(LocalLeaseQueryError::NotLeader),
        }
    }

    async fn time_to_live(&self, id: i64, keys: bool) -> Result<LeaderReply, LocalLeaseQueryError> {
        match self.read(Operation::Read(Query::Lease { id, keys })).await?.1 {
            Ok(KeyspaceResponse::Lease { lease: None, .. }) => Ok(LeaderReply::NoLease),
            Ok(KeyspaceResponse::Lease { lease: Some(lease), .. })
                if lease.expires_in.is_some() =>
            {
                Ok(LeaderReply::Lease(lease))
            }
            _ => Err(LocalLeaseQueryError::NotLeader),
        }
    }

    /// Reads the local state machine, unless another member leads.
    async fn read(
        &self,
        operation: Operation,
    ) -> Result<(Position, KeyspaceResult), LocalLeaseQueryError> {
        if self.shared_status.term_and_role().leader != Some(self.local_id()) {
            return Err(LocalLeaseQueryError::NotLeader);
        }
        match self.handle.outcome(operation).await.map_err(LocalLeaseQueryError::NoResponse)? {
            RequestOutcome::Read(position, response) => Ok((position, response)),
            RequestOutcome::Rejected(rejection) => {
                Err(LocalLeaseQueryError::NoResponse(NoResponse::Rejected(rejection)))
            }
            _ => Err(LocalLeaseQueryError::NotLeader),
        }
    }

    fn local_id(&self) -> NodeId {
        self.transport.shared.identity.me
    }
}
