use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// The service's methods. Each returns `Unimplemented` by default.
pub trait Lease: Send + Sync + 'static {
    fn lease_grant(
        &self,
        _: Request<super::LeaseGrantRequest>,
    ) -> impl Future<Output = HandlerResult<super::LeaseGrantResponse>> + Send {
        not_implemented()
    }
    fn lease_revoke(
        &self,
        _: Request<super::LeaseRevokeRequest>,
    ) -> impl Future<Output = HandlerResult<super::LeaseRevokeResponse>> + Send {
        not_implemented()
    }
    fn lease_keep_alive(
        &self,
        _: Request<Streaming<super::LeaseKeepAliveRequest>>,
    ) -> impl Future<Output = HandlerResult<BoxStream<super::LeaseKeepAliveResponse>>> + Send {
        not_implemented()
    }
    fn lease_time_to_live(
        &self,
        _: Request<super::LeaseTimeToLiveRequest>,
    ) -> impl Future<Output = HandlerResult<super::LeaseTimeToLiveResponse>> + Send {
        not_implemented()
    }
    fn lease_leases(
        &self,
        _: Request<super::LeaseLeasesRequest>,
    ) -> impl Future<Output = HandlerResult<super::LeaseLeasesResponse>> + Send {
        not_implemented()
    }
}
/// Returns a handler for one call of the method `name`, or `None` if there is no such method.
pub fn method<S: Lease>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "LeaseGrant" => {
            CallHandler::unary(move |request| async move { service.lease_grant(request).await })
        }
        "LeaseRevoke" => {
            CallHandler::unary(move |request| async move { service.lease_revoke(request).await })
        }
        "LeaseKeepAlive" => {
            CallHandler::streams(
                move |request| async move { service.lease_keep_alive(request).await },
            )
        }
        "LeaseTimeToLive" => {
            CallHandler::unary(
                move |request| async move { service.lease_time_to_live(request).await },
            )
        }
        "LeaseLeases" => {
            CallHandler::unary(move |request| async move { service.lease_leases(request).await })
        }
        _ => return None,
    })
}
