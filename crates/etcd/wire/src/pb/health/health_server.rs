use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// What is not built answers so.
pub trait Health: Send + Sync + 'static {
    fn check(
        &self,
        _: Request<super::HealthCheckRequest>,
    ) -> impl Future<Output = HandlerResult<super::HealthCheckResponse>> + Send {
        not_implemented()
    }
    fn watch(
        &self,
        _: Request<super::HealthCheckRequest>,
    ) -> impl Future<Output = HandlerResult<BoxStream<super::HealthCheckResponse>>> + Send {
        not_implemented()
    }
}
/// The method of this name, for one call.
pub fn method<S: Health>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "Check" => CallHandler::unary(move |request| async move { service.check(request).await }),
        "Watch" => CallHandler::server_streaming(move |request| async move { service.watch(request).await }),
        _ => return None,
    })
}
