use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// The service's methods. Each returns `Unimplemented` by default.
pub trait Cluster: Send + Sync + 'static {
    fn member_add(
        &self,
        _: Request<super::MemberAddRequest>,
    ) -> impl Future<Output = HandlerResult<super::MemberAddResponse>> + Send {
        not_implemented()
    }
    fn member_remove(
        &self,
        _: Request<super::MemberRemoveRequest>,
    ) -> impl Future<Output = HandlerResult<super::MemberRemoveResponse>> + Send {
        not_implemented()
    }
    fn member_update(
        &self,
        _: Request<super::MemberUpdateRequest>,
    ) -> impl Future<Output = HandlerResult<super::MemberUpdateResponse>> + Send {
        not_implemented()
    }
    fn member_list(
        &self,
        _: Request<super::MemberListRequest>,
    ) -> impl Future<Output = HandlerResult<super::MemberListResponse>> + Send {
        not_implemented()
    }
    fn member_promote(
        &self,
        _: Request<super::MemberPromoteRequest>,
    ) -> impl Future<Output = HandlerResult<super::MemberPromoteResponse>> + Send {
        not_implemented()
    }
}
/// Returns a handler for one call of the method `name`, or `None` if there is no such method.
pub fn method<S: Cluster>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "MemberAdd" => {
            CallHandler::unary(move |request| async move { service.member_add(request).await })
        }
        "MemberRemove" => {
            CallHandler::unary(move |request| async move { service.member_remove(request).await })
        }
        "MemberUpdate" => {
            CallHandler::unary(move |request| async move { service.member_update(request).await })
        }
        "MemberList" => {
            CallHandler::unary(move |request| async move { service.member_list(request).await })
        }
        "MemberPromote" => {
            CallHandler::unary(move |request| async move { service.member_promote(request).await })
        }
        _ => return None,
    })
}
