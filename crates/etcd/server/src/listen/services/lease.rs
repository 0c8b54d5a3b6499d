//! etcdserverpb.Lease.

use super::leaderless::require_leader;
use crate::budget::Reservation;
use crate::cluster::lessor::LeaseQueryError;
use crate::listen::caller::CallerContext;
use crate::listen::context::{
    ClientServiceContext, VoterRequirement, known_error, unexpected_response,
};
use crate::listen::limits::retry::wait_for_capacity;
use crate::peer::lease::{LeaderReply, LeaseQuery};
use crate::shared::quota::LEASE_BYTES;
use etcd_wire::error::KnownError;
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::lease_server::Lease;
use etcd_wire::request_id::RequestIdGenerator;
use futures_util::stream::{self, FuturesOrdered, Stream, StreamExt};
use keyspace::{Command, KeyspaceResponse, LeaseGrantRequest, PermissionQuery, Query};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

/// Maximum in-flight keep-alives per stream. One quorum round trip confirms all that are waiting.
/// Responses are sent in order.
const CONCURRENT_RENEWALS_MAX: usize = 256;
/// Approximate memory of an in-flight keep-alive that is forwarded separately.
const RENEWAL_BYTES: usize = 4 << 10;

/// The Lease service.
#[derive(Clone)]
pub(super) struct LeaseService {
    ctx: Arc<ClientServiceContext>,
    ids: Arc<Mutex<RequestIdGenerator>>,
}

impl LeaseService {
    /// `ids` generates lease ids for clients that do not supply one.
    pub(super) fn new(
        ctx: Arc<ClientServiceContext>,
        ids: Arc<Mutex<RequestIdGenerator>>,
    ) -> LeaseService {
        LeaseService { ctx, ids }
    }

    async fn keep_alive(
        ctx: &CallerContext,
        id: i64,
    ) -> Result<pb::LeaseKeepAliveResponse, Status> {
        // Read the revision before renewing: a client must not see a renewal at a revision where
        // the lease had already expired.
        let header = Some(ctx.header().at(ctx.status.revision()));
        if ctx.authenticator.is_enabled() {
            Box::pin(wait_for_capacity(|| ctx.require(PermissionQuery::RenewLease(id)))).await?;
        }
        let ttl = ctx.lessor.keep_alive(id).await.map_err(lease_error_status)?;
        ctx.activity.set_lease(id, ttl);
        Ok(pb::LeaseKeepAliveResponse { header, id, ttl })
    }
}

impl Lease for LeaseService {
    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.ctx, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.check_quota(LEASE_BYTES).await?;
        ctx.require(PermissionQuery::Authenticated).await?;
        let &pb::LeaseGrantRequest { ttl, id } = request.get_ref();
        let id =
            if id == 0 { self.ids.lock().expect("lock is not poisoned").next_lease() } else { id };
        match ctx.submit(Command::LeaseGrant(LeaseGrantRequest { id, ttl })).await? {
            KeyspaceResponse::LeaseGrant { revision, id, ttl } => {
                ctx.activity.set_lease(id, ttl);
                let header = Some(ctx.header().at(revision));
                Ok(Response::new(pb::LeaseGrantResponse { header, id, ttl, error: String::new() }))
            }
            other => Err(unexpected_response(&other)),
        }
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.ctx, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::Authenticated).await?;
        let id = request.get_ref().id;
        match ctx.submit(Command::LeaseRevoke { id }).await? {
            KeyspaceResponse::LeaseRevoke { revision } => {
                ctx.activity.set_lease(id, 0);
                Ok(Response::new(pb::LeaseRevokeResponse {
                    header: Some(ctx.header().at(revision)),
                }))
            }
            other => Err(unexpected_response(&other)),
        }
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<BoxStream<pb::LeaseKeepAliveResponse>>, Status> {
        let needs_leader = self.ctx.admit_stream(request.metadata())?;
        let ctx = CallerContext::for_request(&self.ctx, &request).for_long_call();
        let reservation = ctx.budgets.calls.charge(0);
        let renewals = request.into_inner().map(move |request| {
            let ctx = ctx.clone();
            async move { LeaseService::keep_alive(&ctx, request?.id).await }
        });
        let renewals = run_in_order(renewals, reservation);
        Ok(Response::new(if needs_leader {
            require_leader(&self.ctx, renewals)
        } else {
            Box::pin(renewals)
        }))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.ctx, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;

        let &pb::LeaseTimeToLiveRequest { id, keys } = request.get_ref();
        let permission =
            if keys { PermissionQuery::ReadLease(id) } else { PermissionQuery::Authenticated };
        ctx.require(permission.clone()).await?;

        let reply = ctx
            .lessor
            .query(LeaseQuery::TimeToLive { id, keys })
            .await
            .map_err(lease_error_status)?;
        // Check again: the leader does not know the caller, and keys may have been attached in the
        // meantime.
        ctx.require(permission).await?;

        let header = Some(ctx.header().at(ctx.status.revision()));
        Ok(Response::new(match reply {
            LeaderReply::Lease(lease) => pb::LeaseTimeToLiveResponse {
                header,
                id,
                ttl: lease.expires_in.unwrap_or_default(),
                granted_ttl: lease.granted_ttl,
                keys: lease.keys,
            },
            _ => pb::LeaseTimeToLiveResponse {
                header,
                id,
                ttl: -1,
                granted_ttl: 0,
                keys: Vec::new(),
            },
        }))
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.ctx, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::ReadLeases).await?;
        match ctx.read(Query::Leases, true).await? {
            KeyspaceResponse::Leases { revision, ids } => {
                let leases = ids.into_iter().map(|id| pb::LeaseStatus { id }).collect();
                Ok(Response::new(pb::LeaseLeasesResponse {
                    header: Some(ctx.header().at(revision)),
                    leases,
                }))
            }
            other => Err(unexpected_response(&other)),
        }
    }
}

/// Runs renewals concurrently. All but the first count as call memory, so an exhausted budget slows
/// a stream but expires no lease.
fn run_in_order<F: Future>(
    renewals: impl Stream<Item = F> + Unpin,
    mut reservation: Reservation,
) -> impl Stream<Item = F::Output> {
    let mut renewals = renewals.fuse();
    let mut running = FuturesOrdered::new();
    let mut waiting = None;
    stream::poll_fn(move |cx| {
        while running.len() < CONCURRENT_RENEWALS_MAX
            && let Poll::Ready(Some(renewal)) = waiting.take().map_or_else(
                || renewals.poll_next_unpin(cx),
                |renewal: Box<F>| Poll::Ready(Some(*renewal)),
            )
        {
            if !reservation.try_resize(running.len() * RENEWAL_BYTES, 0) {
                waiting = Some(Box::new(renewal));
                break;
            }
            running.push_back(renewal);
        }

        let next = running.poll_next_unpin(cx);
        if running.is_empty() && reservation.amount() > 0 {
            // An idle stream must not keep the queue of its largest burst.
            running = FuturesOrdered::new();
            reservation.resize(0);
        }

        // An empty queue also yields `None`, but the stream ends only with the client's requests.
        if matches!(next, Poll::Ready(None)) && !renewals.is_done() { Poll::Pending } else { next }
    })
}

fn lease_error_status(error: LeaseQueryError) -> Status {
    known_error(match error {
        LeaseQueryError::NoLeader => KnownError::NoLeader,
        LeaseQueryError::TimedOut => KnownError::Timeout,
        LeaseQueryError::Stopped => KnownError::Stopped,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn renewals_are_charged_and_survive_budget_exhaustion() {
        let budget = crate::budget::Budget::new(replica::FairShare::bytes(16 << 20, 0));
        let renewals =
            || run_in_order(stream::iter(0..300).map(std::future::ready), budget.charge(0));
        let mut unread = renewals();
        assert_eq!(unread.next().await, Some(0));
        assert!(!budget.holds_little());
        assert_eq!(unread.by_ref().count().await, 299);
        let _all = budget.charge(16 << 20);
        assert_eq!(renewals().collect::<Vec<_>>().await, Vec::from_iter(0..300));
    }
}
