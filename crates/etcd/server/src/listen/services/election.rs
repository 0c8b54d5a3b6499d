//! v3electionpb.Election: see [`super::campaign`].

use super::campaign::{
    LocalWatch, LockOrElectionHandle, if_created, lease, range, range_when_admitted, step_error,
    unknown,
};
use super::leaderless::require_leader;
use crate::listen::access::OngoingAccess;
use crate::listen::caller::CallerContext;
use crate::listen::context::{ClientServiceContext, VoterRequirement};
use crate::listen::limits::retry::Backoff;
use bytes::Bytes;
use etcd_wire::pb::mvccpb;
use etcd_wire::pb::v3electionpb as pb;
use etcd_wire::pb::v3electionpb::election_server::Election;
use etcd_wire::request_id::RequestIdGenerator;
use futures_util::stream;
use keyspace::{DeleteRangeRequest, KeyChange, KeyValue, Op, PutRequest, Query};
use std::sync::{Arc, Mutex};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

/// The Election service.
#[derive(Clone)]
pub(super) struct ElectionService {
    ctx: Arc<ClientServiceContext>,
    ids: Arc<Mutex<RequestIdGenerator>>,
}

impl ElectionService {
    pub(super) fn new(
        ctx: Arc<ClientServiceContext>,
        ids: Arc<Mutex<RequestIdGenerator>>,
    ) -> ElectionService {
        ElectionService { ctx, ids }
    }

    fn header(&self, revision: i64) -> Option<etcd_wire::pb::etcdserverpb::ResponseHeader> {
        Some(self.ctx.header().at(revision))
    }
}

/// Updates the leader key's value if the caller still owns the key. Returns the revision.
async fn proclaim_value(
    ctx: &CallerContext,
    key: &Bytes,
    created: i64,
    lease: i64,
    value: Bytes,
) -> Result<i64, Status> {
    let put = Op::Put(PutRequest { key: key.clone(), value, lease, ..PutRequest::default() });
    let txn = if_created(ctx, key, created, vec![put]).await?;
    if txn.succeeded { Ok(txn.revision) } else { Err(unknown("election: not leader")) }
}

async fn delete_leader_key(ctx: &CallerContext, key: Bytes, created: i64) -> Result<i64, Status> {
    let delete =
        Op::DeleteRange(DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() });
    Ok(if_created(ctx, &key, created, vec![delete]).await?.revision)
}

impl Election for ElectionService {
    async fn campaign(
        &self,
        request: Request<pb::CampaignRequest>,
    ) -> Result<Response<pb::CampaignResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.ctx, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        let pb::CampaignRequest { name, lease: requested, value } = request.into_inner();
        let campaign = LockOrElectionHandle::new(ctx, &name);
        let lease = lease(ctx, &self.ids, requested).await?;
        let ownership = campaign
            .acquire(lease, Some(value))
            .await?
            .ok_or_else(|| unknown("election: not leader"))?;
        let leader = Some(pb::LeaderKey {
            name,
            key: ownership.key,
            rev: ownership.candidate.created,
            lease,
        });
        Ok(Response::new(pb::CampaignResponse {
            header: self.header(ownership.candidate.enqueued),
            leader,
        }))
    }

    async fn proclaim(
        &self,
        request: Request<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.ctx, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        let pb::ProclaimRequest { leader, value } = request.into_inner();
        let pb::LeaderKey { key, rev, lease: requested, .. } = leader.ok_or_else(no_leader_key)?;
        let lease = lease(ctx, &self.ids, requested).await?;
        let revision = proclaim_value(ctx, &key, rev, lease, value).await?;
        Ok(Response::new(pb::ProclaimResponse { header: self.header(revision) }))
    }

    async fn leader(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<pb::LeaderResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.ctx, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        let campaign = LockOrElectionHandle::new(ctx, &request.into_inner().name);
        let response = range(ctx, campaign.oldest()).await?;
        match response.kvs.into_iter().next() {
            Some(kv) => Ok(Response::new(pb::LeaderResponse {
                header: self.header(response.revision),
                kv: Some(mvccpb::KeyValue::from(kv)),
            })),
            None => Err(unknown("election: no leader")),
        }
    }

    async fn observe(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<BoxStream<pb::LeaderResponse>>, Status> {
        let needs_leader = self.ctx.admit_stream(request.metadata())?;
        let ctx = CallerContext::for_request(&self.ctx, &request);
        let budgets = ctx.budgets.clone();
        let campaign = LockOrElectionHandle::new(&ctx, &request.into_inner().name);
        let access = OngoingAccess::new(&campaign.ctx);
        let observer = ObserveStream { campaign, leader: None };
        let service = self.clone();
        let responses =
            stream::try_unfold((observer, access), move |(mut observer, mut access)| {
                let service = service.clone();
                let budgets = budgets.clone();
                async move {
                    let permission = Query::Range(observer.campaign.oldest());
                    let (revision, kv) = access
                        .while_permitted(&permission, observer.next())
                        .await
                        .map_err(step_error)??;

                    let mut backoff = Backoff::default();
                    while !budgets.may_stream(kv.key.len() + kv.value.len()) {
                        backoff.wait().await;
                    }
                    let response = pb::LeaderResponse {
                        header: service.header(revision),
                        kv: Some(kv.into()),
                    };
                    Ok(Some((response, (observer, access))))
                }
            });
        Ok(Response::new(if needs_leader {
            require_leader(&self.ctx, responses)
        } else {
            Box::pin(responses)
        }))
    }

    async fn resign(
        &self,
        request: Request<pb::ResignRequest>,
    ) -> Result<Response<pb::ResignResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.ctx, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        let pb::LeaderKey { key, rev, .. } =
            request.into_inner().leader.ok_or_else(no_leader_key)?;
        let revision = delete_leader_key(ctx, key, rev).await?;
        Ok(Response::new(pb::ResignResponse { header: self.header(revision) }))
    }
}

fn no_leader_key() -> Status {
    unknown("\"leader\" field must be provided")
}

/// The stream of an election's leaders and their values. It may skip some, but always delivers the
/// latest.
struct ObserveStream {
    campaign: LockOrElectionHandle,
    /// Watches the current leader's key.
    leader: Option<LocalWatch>,
}

impl ObserveStream {
    async fn next(&mut self) -> Result<(i64, KeyValue), Status> {
        // A put updates the current leader's value. A delete ends its leadership.
        if let Some(events) = &mut self.leader {
            let event = events.next().await?;
            if let KeyChange::Put(kv) = &event.change {
                return Ok((event.revision.main, kv.clone()));
            }
            self.leader = None;
        }

        let ctx = &self.campaign.ctx;
        let oldest = range_when_admitted(ctx, self.campaign.oldest()).await?;
        let (revision, kv) = match oldest.kvs.into_iter().next() {
            Some(kv) => (oldest.revision, kv),
            None => {
                // There is no leader yet: wait for the first candidate.
                let mut events = self.campaign.events(oldest.revision).await?;
                loop {
                    let event = events.next().await?;
                    if let KeyChange::Put(kv) = &event.change {
                        break (event.revision.main, kv.clone());
                    }
                }
            }
        };

        self.leader =
            Some(LocalWatch::open(ctx, kv.key.clone(), Bytes::new(), revision + 1).await?);
        Ok((revision, kv))
    }
}
