//! v3lockpb.Lock: see [`super::campaign`].

use super::campaign::{Candidate, LockOrElectionHandle, delete, lease, one, range, unknown};
use crate::listen::caller::ContextWithCredentials;
use crate::listen::context::{ClientServiceContext, VoterRequirement};
use bytes::Bytes;
use etcd_wire::pb::v3lockpb as pb;
use etcd_wire::pb::v3lockpb::lock_server::Lock;
use etcd_wire::request_id::RequestIdGenerator;
use std::sync::{Arc, Mutex};
use tonic::{Request, Response, Status};

/// The Lock service.
#[derive(Clone)]
pub(super) struct LockService {
    port: Arc<ClientServiceContext>,
    ids: Arc<Mutex<RequestIdGenerator>>,
}

impl LockService {
    pub(super) fn new(port: Arc<ClientServiceContext>, ids: Arc<Mutex<RequestIdGenerator>>) -> LockService {
        LockService { port, ids }
    }
}

impl Lock for LockService {
    async fn lock(&self, request: Request<pb::LockRequest>) -> Result<Response<pb::LockResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.port, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        let pb::LockRequest { name, lease: given } = request.into_inner();
        let campaign = LockOrElectionHandle::new(port.clone(), &name);
        let lease = lease(port, &self.ids, given).await?;
        let key = campaign.key(lease);

        let Candidate { revision, created, waiting, .. } = campaign.enqueue(key.clone(), lease, Bytes::new()).await?;
        let locked =
            |revision: i64, key: Bytes| Ok(Response::new(pb::LockResponse { header: Some(port.header().at(revision)), key }));
        let Some(place) = waiting else { return locked(revision, key) };
        campaign.wait_for_older(created).await?;
        // The lease may have expired during the wait, deleting the key.
        let held = range(port, one(&key)).await?;
        place.keep();
        if held.kvs.first().is_none_or(|kv| kv.create_revision != created) {
            return Err(unknown("mutex: session is expired"));
        }
        locked(held.revision, key)
    }

    async fn unlock(&self, request: Request<pb::UnlockRequest>) -> Result<Response<pb::UnlockResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.port, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        let key = request.into_inner().key;
        if key.is_empty() {
            return Err(unknown(etcd_wire::error::KnownError::EmptyKey.text()));
        }
        let revision = delete(port, key).await?;
        Ok(Response::new(pb::UnlockResponse { header: Some(port.header().at(revision)) }))
    }
}
