use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// The service's methods. Each returns `Unimplemented` by default.
pub trait Election: Send + Sync + 'static {
    fn campaign(
        &self,
        _: Request<super::CampaignRequest>,
    ) -> impl Future<Output = HandlerResult<super::CampaignResponse>> + Send {
        not_implemented()
    }
    fn proclaim(
        &self,
        _: Request<super::ProclaimRequest>,
    ) -> impl Future<Output = HandlerResult<super::ProclaimResponse>> + Send {
        not_implemented()
    }
    fn leader(
        &self,
        _: Request<super::LeaderRequest>,
    ) -> impl Future<Output = HandlerResult<super::LeaderResponse>> + Send {
        not_implemented()
    }
    fn observe(
        &self,
        _: Request<super::LeaderRequest>,
    ) -> impl Future<Output = HandlerResult<BoxStream<super::LeaderResponse>>> + Send {
        not_implemented()
    }
    fn resign(
        &self,
        _: Request<super::ResignRequest>,
    ) -> impl Future<Output = HandlerResult<super::ResignResponse>> + Send {
        not_implemented()
    }
}
/// Returns a handler for one call of the method `name`, or `None` if there is no such method.
pub fn method<S: Election>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "Campaign" => {
            CallHandler::unary(move |request| async move { service.campaign(request).await })
        }
        "Proclaim" => {
            CallHandler::unary(move |request| async move { service.proclaim(request).await })
        }
        "Leader" => CallHandler::unary(move |request| async move { service.leader(request).await }),
        "Observe" => {
            CallHandler::server_streaming(
                move |request| async move { service.observe(request).await },
            )
        }
        "Resign" => CallHandler::unary(move |request| async move { service.resign(request).await }),
        _ => return None,
    })
}
