//! etcdserverpb.Cluster: lists and changes the members.

use crate::cluster::membership::MembershipRefusal;
use crate::listen::caller::ContextWithCredentials;
use crate::listen::context::{ClientServiceContext, VoterRequirement, known, mixed_up, no_answer, refused};
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::cluster_server::Cluster;
use keyspace::{Answer, MembersAnswer, PermissionQuery, Query};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The Cluster service.
#[derive(Clone)]
pub(super) struct ClusterService(pub(super) Arc<ClientServiceContext>);

impl ClusterService {
    /// Cluster response headers carry no revision.
    fn header(&self) -> Option<pb::ResponseHeader> {
        Some(self.0.header().at(0))
    }
}

impl Cluster for ClusterService {
    async fn member_list(&self, request: Request<pb::MemberListRequest>) -> Result<Response<pb::MemberListResponse>, Status> {
        let port = &ContextWithCredentials::of(&self.0, &request);
        port.admit(request.metadata(), VoterRequirement::Voter)?;
        let here = !request.get_ref().linearizable;
        let Answer::Members(answer) = port.read(Query::Members, here).await? else {
            return Err(mixed_up(&Answer::Done));
        };
        port.require(PermissionQuery::LoggedIn).await?;
        Ok(Response::new(pb::MemberListResponse { header: self.header(), members: listed(answer) }))
    }

    async fn member_add(&self, request: Request<pb::MemberAddRequest>) -> Result<Response<pb::MemberAddResponse>, Status> {
        self.0.admit(request.metadata(), VoterRequirement::Voter)?;
        ContextWithCredentials::of(&self.0, &request).require(PermissionQuery::Root).await?;
        let pb::MemberAddRequest { peer_ur_ls, is_learner } = request.into_inner();
        let (id, answer) = self.0.membership.add(&peer_ur_ls, is_learner).await.map_err(unchanged)?;
        let members = listed(answer);
        let member = members.iter().find(|member| member.id == id).cloned();
        Ok(Response::new(pb::MemberAddResponse { header: self.header(), member, members }))
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        self.0.admit(request.metadata(), VoterRequirement::Voter)?;
        ContextWithCredentials::of(&self.0, &request).require(PermissionQuery::Root).await?;
        let answer = self.0.membership.remove(request.into_inner().id).await.map_err(unchanged)?;
        Ok(Response::new(pb::MemberRemoveResponse { header: self.header(), members: listed(answer) }))
    }

    async fn member_update(
        &self,
        request: Request<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        self.0.admit(request.metadata(), VoterRequirement::Voter)?;
        ContextWithCredentials::of(&self.0, &request).require(PermissionQuery::Root).await?;
        let pb::MemberUpdateRequest { id, peer_ur_ls } = request.into_inner();
        let answer = self.0.membership.update(id, &peer_ur_ls).await.map_err(unchanged)?;
        Ok(Response::new(pb::MemberUpdateResponse { header: self.header(), members: listed(answer) }))
    }

    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        self.0.admit(request.metadata(), VoterRequirement::Voter)?;
        ContextWithCredentials::of(&self.0, &request).require(PermissionQuery::Root).await?;
        let answer = self.0.membership.promote(request.into_inner().id).await.map_err(unchanged)?;
        Ok(Response::new(pb::MemberPromoteResponse { header: self.header(), members: listed(answer) }))
    }
}

fn listed(answer: MembersAnswer) -> Vec<pb::Member> {
    answer.members.into_iter().map(pb::Member::from).collect()
}

fn unchanged(why: MembershipRefusal) -> Status {
    match why {
        MembershipRefusal::Known(why) => known(why),
        MembershipRefusal::Invalid(error) => refused(error),
        MembershipRefusal::NoAnswer(why) => no_answer(why, false),
    }
}
