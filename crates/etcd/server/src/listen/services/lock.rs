//! v3lockpb.Lock: see [`super::campaign`].

use super::campaign::{LockOrElectionHandle, delete, lease, unknown};
use crate::listen::caller::CallerContext;
use crate::listen::context::{ClientServiceContext, VoterRequirement};
use etcd_wire::pb::v3lockpb as pb;
use etcd_wire::pb::v3lockpb::lock_server::Lock;
use etcd_wire::request_id::RequestIdGenerator;
use std::sync::{Arc, Mutex};
use tonic::{Request, Response, Status};

/// The Lock service.
#[derive(Clone)]
pub(super) struct LockService {
    ctx: Arc<ClientServiceContext>,
    ids: Arc<Mutex<RequestIdGenerator>>,
}

impl LockService {
    pub(super) fn new(
        ctx: Arc<ClientServiceContext>,
        ids: Arc<Mutex<RequestIdGenerator>>,
    ) -> LockService {
        LockService { ctx, ids }
    }
}

impl Lock for LockService {
    async fn lock(
        &self,
        request: Request<pb::LockRequest>,
    ) -> Result<Response<pb::LockResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.ctx, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        let pb::LockRequest { name, lease: requested } = request.into_inner();
        let campaign = LockOrElectionHandle::new(ctx, &name);
        let lease = lease(ctx, &self.ids, requested).await?;
        let ownership = campaign
            .acquire(lease, None)
            .await?
            .ok_or_else(|| unknown("mutex: session is expired"))?;
        Ok(Response::new(pb::LockResponse {
            header: Some(ctx.header().at(ownership.revision)),
            key: ownership.key,
        }))
    }

    async fn unlock(
        &self,
        request: Request<pb::UnlockRequest>,
    ) -> Result<Response<pb::UnlockResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.ctx, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        let key = request.into_inner().key;
        if key.is_empty() {
            return Err(unknown(etcd_wire::error::KnownError::EmptyKey.text()));
        }
        let revision = delete(ctx, key).await?;
        Ok(Response::new(pb::UnlockResponse { header: Some(ctx.header().at(revision)) }))
    }
}
