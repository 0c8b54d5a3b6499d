use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// The service's methods. Each returns `Unimplemented` by default.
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
/// Returns a handler for one call of the method `name`, or `None` if there is no such method.
pub fn method<S: Health>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "Check" => CallHandler::unary(move |request| async move { service.check(request).await }),
        "Watch" => {
            CallHandler::server_streaming(
                move |request| async move { service.watch(request).await },
            )
        }
        _ => return None,
    })
}
