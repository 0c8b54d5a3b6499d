use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// What is not built answers so.
pub trait Watch: Send + Sync + 'static {
    fn watch(
        &self,
        _: Request<Streaming<super::WatchRequest>>,
    ) -> impl Future<Output = HandlerResult<BoxStream<super::WatchResponse>>> + Send {
        not_implemented()
    }
}
/// The method of this name, for one call.
pub fn method<S: Watch>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "Watch" => CallHandler::streams(move |request| async move { service.watch(request).await }),
        _ => return None,
    })
}
