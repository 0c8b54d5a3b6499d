use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// The service's methods. Each returns `Unimplemented` by default.
pub trait Watch: Send + Sync + 'static {
    fn watch(
        &self,
        _: Request<Streaming<super::WatchRequest>>,
    ) -> impl Future<Output = HandlerResult<BoxStream<super::WatchResponse>>> + Send {
        not_implemented()
    }
}
/// Returns a handler for one call of the method `name`, or `None` if there is no such method.
pub fn method<S: Watch>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "Watch" => CallHandler::streams(move |request| async move { service.watch(request).await }),
        _ => return None,
    })
}
