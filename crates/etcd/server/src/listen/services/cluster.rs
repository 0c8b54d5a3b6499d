//! etcdserverpb.Cluster: lists and changes the members.

use crate::cluster::membership::MembershipRejection;
use crate::listen::caller::CallerContext;
use crate::listen::context::{
    ClientServiceContext, VoterRequirement, keyspace_error_status, known_error,
    replica_error_status, unexpected_response,
};
use crate::listen::reads::unchecked;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::cluster_server::Cluster;
use keyspace::{KeyspaceResponse, MembersResult, PermissionQuery, Query};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Maximum total size of a member's peer URLs. Every member stores them and dials each one, and
/// they are sent in the headers of peer requests.
const PEER_URLS_BYTES_MAX: usize = 8 << 10;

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
    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        let serializable = !request.get_ref().linearizable;
        let KeyspaceResponse::Members(response) =
            unchecked::read_on_replica(ctx, Query::Members, serializable).await?
        else {
            return Err(unexpected_response(&KeyspaceResponse::Done));
        };
        ctx.require_cluster_info("MemberList").await?;
        Ok(Response::new(pb::MemberListResponse {
            header: self.header(),
            members: members_to_proto(response),
        }))
    }

    async fn member_add(
        &self,
        request: Request<pb::MemberAddRequest>,
    ) -> Result<Response<pb::MemberAddResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::Root).await?;
        let pb::MemberAddRequest { peer_ur_ls, is_learner } = request.into_inner();
        check_peer_urls(&peer_ur_ls)?;
        let (id, response) = ctx
            .membership
            .add(&peer_ur_ls, is_learner, ctx.origin())
            .await
            .map_err(membership_error_status)?;
        let members = members_to_proto(response);
        let member = members.iter().find(|member| member.id == id).cloned();
        Ok(Response::new(pb::MemberAddResponse { header: self.header(), member, members }))
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::Root).await?;
        let response = ctx
            .membership
            .remove(request.into_inner().id, ctx.origin())
            .await
            .map_err(membership_error_status)?;
        Ok(Response::new(pb::MemberRemoveResponse {
            header: self.header(),
            members: members_to_proto(response),
        }))
    }

    async fn member_update(
        &self,
        request: Request<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::Root).await?;
        let pb::MemberUpdateRequest { id, peer_ur_ls } = request.into_inner();
        check_peer_urls(&peer_ur_ls)?;
        let response = ctx
            .membership
            .update(id, &peer_ur_ls, ctx.origin())
            .await
            .map_err(membership_error_status)?;
        Ok(Response::new(pb::MemberUpdateResponse {
            header: self.header(),
            members: members_to_proto(response),
        }))
    }

    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit(request.metadata(), VoterRequirement::Voter)?;
        ctx.require(PermissionQuery::Root).await?;
        let response = ctx
            .membership
            .promote(request.into_inner().id, ctx.origin())
            .await
            .map_err(membership_error_status)?;
        Ok(Response::new(pb::MemberPromoteResponse {
            header: self.header(),
            members: members_to_proto(response),
        }))
    }
}

fn check_peer_urls(urls: &[String]) -> Result<(), Status> {
    let bytes: usize = urls.iter().map(String::len).sum();
    if bytes > PEER_URLS_BYTES_MAX {
        return Err(Status::invalid_argument(format!(
            "quorate: the peer URLs have {bytes} bytes, over the limit of {PEER_URLS_BYTES_MAX}; \
             list fewer URLs"
        )));
    }
    Ok(())
}

fn members_to_proto(response: MembersResult) -> Vec<pb::Member> {
    response.members.into_iter().map(pb::Member::from).collect()
}

fn membership_error_status(reason: MembershipRejection) -> Status {
    match reason {
        MembershipRejection::Known(reason) => known_error(reason),
        MembershipRejection::Invalid(error) => keyspace_error_status(error),
        MembershipRejection::NoResponse(reason) => replica_error_status(reason, false),
    }
}
