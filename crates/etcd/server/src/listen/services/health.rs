//! grpc.health.v1.Health. As in etcd, only overall server health is reported. It is always SERVING,
//! because even `Defragment` blocks no request. A learner rejects the call, as does a leaderless
//! member if the client requires a leader.

use super::leaderless::require_leader;
use crate::listen::context::{ClientServiceContext, VoterRequirement};
use etcd_wire::grpc::server::HandlerResult;
use etcd_wire::pb::health::health_check_response::ServingStatus;
use etcd_wire::pb::health::health_server::Health;
use etcd_wire::pb::health::{HealthCheckRequest, HealthCheckResponse};
use futures_util::stream::{self, StreamExt};
use std::sync::Arc;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

/// The gRPC Health service.
pub(super) struct HealthService(pub(super) Arc<ClientServiceContext>);

impl Health for HealthService {
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> HandlerResult<HealthCheckResponse> {
        self.0.admit(request.metadata(), VoterRequirement::Voter)?;
        match status(&request) {
            ServingStatus::ServiceUnknown => Err(Status::not_found("unknown service")),
            known => Ok(Response::new(health_response(known))),
        }
    }

    /// Sends the current status and keeps the stream open. The status never changes.
    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> HandlerResult<BoxStream<HealthCheckResponse>> {
        let needs_leader = self.0.admit_stream(request.metadata())?;
        let first = Ok(health_response(status(&request)));
        let responses = stream::once(async { first }).chain(stream::pending());
        Ok(Response::new(if needs_leader {
            require_leader(&self.0, responses)
        } else {
            Box::pin(responses)
        }))
    }
}

/// An empty service name means the whole server.
fn status(request: &Request<HealthCheckRequest>) -> ServingStatus {
    if request.get_ref().service.is_empty() {
        ServingStatus::Serving
    } else {
        ServingStatus::ServiceUnknown
    }
}

fn health_response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
