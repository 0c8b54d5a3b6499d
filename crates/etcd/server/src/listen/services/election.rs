//! v3electionpb.Election: see [`super::campaign`].

use super::campaign::{CampaignKeyGuard, Candidate, LocalWatch, LockOrElectionHandle, if_created, lease, one, range, unknown};
use super::leaderless::led;
use crate::listen::caller::ContextWithCredentials;
use crate::listen::context::{ClientServiceContext, VoterRequirement};
use bytes::Bytes;
use etcd_wire::pb::mvccpb;
use etcd_wire::pb::v3electionpb as pb;
use etcd_wire::pb::v3electionpb::election_server::Election;
use etcd_wire::request_id::RequestIdGenerator;
use futures_util::stream;
use keyspace::{DeleteRangeRequest, KeyChange, KeyValue, Op, PutRequest};
use std::sync::{Arc, Mutex};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

/// The Election service.
#[derive(Clone)]
pub(super) struct ElectionService {
    port: Arc<ClientServiceContext>,
    ids: Arc<Mutex<RequestIdGenerator>>,
}

impl ElectionService {
    pub(super) fn new(port: Arc<ClientServiceContext>, ids: Arc<Mutex<RequestIdGenerator>>) -> ElectionService {
        ElectionService { port, ids }
    }

    fn header(&self, revision: i64) -> Option<etcd_wire::pb::etcdserverpb::ResponseHeader> {
        Some(self.port.header().at(revision))
    }
}

/// Updates the leader key's value if the caller still owns the key. Returns the revision.
async fn say(port: &ContextWithCredentials, key: &Bytes, created: i64, lease: i64, value: Bytes) -> Result<i64, Status> {
    let put = Op::Put(PutRequest { key: key.clone(), value, lease, ..PutRequest::default() });
    let txn = if_created(port, key, created, vec![put], Vec::new()).await?;
    if txn.succeeded { Ok(txn.revision) } else { Err(unknown("election: not leader")) }
}

async fn resigned(port: &ContextWithCredentials, key: Bytes, created: i64) -> Result<i64, Status> {
    let delete = Op::DeleteRange(DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() });
    Ok(if_created(port, &key, created, vec![delete], Vec::new()).await?.revision)
}

impl Election for ElectionService {
    async fn campaign(&self, request: Request<pb::CampaignRequest>) -> Result<Response<pb::CampaignResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.port, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        let pb::CampaignRequest { name, lease: given, value } = request.into_inner();
        let campaign = LockOrElectionHandle::new(port.clone(), &name);
        let lease = lease(port, &self.ids, given).await?;
        let key = campaign.key(lease);

        let Candidate { revision, created: rev, existing_value, waiting } =
            campaign.enqueue(key.clone(), lease, value.clone()).await?;
        let must_wait = waiting.is_some();
        let place = waiting.unwrap_or_else(|| CampaignKeyGuard::taken(port, key.clone(), rev));
        if existing_value.is_some_and(|existing| existing != value) {
            say(port, &key, rev, lease, value).await?;
        }
        let waited = async {
            campaign.wait_for_older(rev).await?;
            // The lease may have expired, or a cancelled call with the same lease may have deleted the key.
            if must_wait && range(port, one(&key)).await?.kvs.first().is_none_or(|kv| kv.create_revision != rev) {
                return Err(unknown("election: not leader"));
            }
            Ok(())
        }
        .await;
        // Delete the key only on cancellation: it may belong to a leader that is campaigning again (Campaign in Go's concurrency
        // package).
        place.keep();
        waited?;
        let leader = Some(pb::LeaderKey { name, key, rev, lease });
        Ok(Response::new(pb::CampaignResponse { header: self.header(revision), leader }))
    }

    async fn proclaim(&self, request: Request<pb::ProclaimRequest>) -> Result<Response<pb::ProclaimResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.port, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        let pb::ProclaimRequest { leader, value } = request.into_inner();
        let pb::LeaderKey { key, rev, lease: given, .. } = leader.ok_or_else(no_leader_key)?;
        let lease = lease(port, &self.ids, given).await?;
        let revision = say(port, &key, rev, lease, value).await?;
        Ok(Response::new(pb::ProclaimResponse { header: self.header(revision) }))
    }

    async fn leader(&self, request: Request<pb::LeaderRequest>) -> Result<Response<pb::LeaderResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.port, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        let campaign = LockOrElectionHandle::new(port.clone(), &request.into_inner().name);
        let answer = range(port, campaign.oldest()).await?;
        match answer.kvs.into_iter().next() {
            Some(kv) => Ok(Response::new(pb::LeaderResponse {
                header: self.header(answer.revision),
                kv: Some(mvccpb::KeyValue::from(kv)),
            })),
            None => Err(unknown("election: no leader")),
        }
    }

    async fn observe(&self, request: Request<pb::LeaderRequest>) -> Result<Response<BoxStream<pb::LeaderResponse>>, Status> {
        let needs_leader = self.port.admit_stream(request.metadata())?;
        let port = ContextWithCredentials::of(&self.port, &request);
        let campaign = LockOrElectionHandle::new(port, &request.into_inner().name);
        let observing = ObserveStream { campaign, leader: None };
        let service = self.clone();
        let observed = stream::try_unfold(observing, move |mut observing| {
            let service = service.clone();
            async move {
                let (revision, kv) = observing.next().await?;
                let answer = pb::LeaderResponse { header: service.header(revision), kv: Some(kv.into()) };
                Ok(Some((answer, observing)))
            }
        });
        Ok(Response::new(if needs_leader { led(&self.port, observed) } else { Box::pin(observed) }))
    }

    async fn resign(&self, request: Request<pb::ResignRequest>) -> Result<Response<pb::ResignResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.port, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        let pb::LeaderKey { key, rev, .. } = request.into_inner().leader.ok_or_else(no_leader_key)?;
        let revision = resigned(port, key, rev).await?;
        Ok(Response::new(pb::ResignResponse { header: self.header(revision) }))
    }
}

fn no_leader_key() -> Status {
    unknown("\"leader\" field must be provided")
}

/// The stream of an election's leaders and their values. It may skip some, but always delivers the latest.
struct ObserveStream {
    campaign: LockOrElectionHandle,
    /// Watches the current leader's key.
    leader: Option<LocalWatch>,
}

impl ObserveStream {
    async fn next(&mut self) -> Result<(i64, KeyValue), Status> {
        if let Some(events) = &mut self.leader {
            let event = events.next().await?;
            if let KeyChange::Put(kv) = &event.change {
                return Ok((event.revision.main, kv.clone()));
            }
            self.leader = None;
        }
        let port = &self.campaign.port;
        let oldest = range(port, self.campaign.oldest()).await?;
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
        self.leader = Some(LocalWatch::of(port, kv.key.clone(), Bytes::new(), revision + 1).await?);
        Ok((revision, kv))
    }
}
