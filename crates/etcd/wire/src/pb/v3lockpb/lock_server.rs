use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// The service's methods. Each returns `Unimplemented` by default.
pub trait Lock: Send + Sync + 'static {
    fn lock(
        &self,
        _: Request<super::LockRequest>,
    ) -> impl Future<Output = HandlerResult<super::LockResponse>> + Send {
        not_implemented()
    }
    fn unlock(
        &self,
        _: Request<super::UnlockRequest>,
    ) -> impl Future<Output = HandlerResult<super::UnlockResponse>> + Send {
        not_implemented()
    }
}
/// Returns a handler for one call of the method `name`, or `None` if there is no such method.
pub fn method<S: Lock>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "Lock" => CallHandler::unary(move |request| async move { service.lock(request).await }),
        "Unlock" => CallHandler::unary(move |request| async move { service.unlock(request).await }),
        _ => return None,
    })
}
