use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// The service's methods. Each returns `Unimplemented` by default.
pub trait Maintenance: Send + Sync + 'static {
    fn alarm(
        &self,
        _: Request<super::AlarmRequest>,
    ) -> impl Future<Output = HandlerResult<super::AlarmResponse>> + Send {
        not_implemented()
    }
    fn status(
        &self,
        _: Request<super::StatusRequest>,
    ) -> impl Future<Output = HandlerResult<super::StatusResponse>> + Send {
        not_implemented()
    }
    fn defragment(
        &self,
        _: Request<super::DefragmentRequest>,
    ) -> impl Future<Output = HandlerResult<super::DefragmentResponse>> + Send {
        not_implemented()
    }
    fn hash(
        &self,
        _: Request<super::HashRequest>,
    ) -> impl Future<Output = HandlerResult<super::HashResponse>> + Send {
        not_implemented()
    }
    fn hash_kv(
        &self,
        _: Request<super::HashKvRequest>,
    ) -> impl Future<Output = HandlerResult<super::HashKvResponse>> + Send {
        not_implemented()
    }
    fn snapshot(
        &self,
        _: Request<super::SnapshotRequest>,
    ) -> impl Future<Output = HandlerResult<BoxStream<super::SnapshotResponse>>> + Send {
        not_implemented()
    }
    fn move_leader(
        &self,
        _: Request<super::MoveLeaderRequest>,
    ) -> impl Future<Output = HandlerResult<super::MoveLeaderResponse>> + Send {
        not_implemented()
    }
    fn downgrade(
        &self,
        _: Request<super::DowngradeRequest>,
    ) -> impl Future<Output = HandlerResult<super::DowngradeResponse>> + Send {
        not_implemented()
    }
}
/// Returns a handler for one call of the method `name`, or `None` if there is no such method.
pub fn method<S: Maintenance>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "Alarm" => CallHandler::unary(move |request| async move { service.alarm(request).await }),
        "Status" => CallHandler::unary(move |request| async move { service.status(request).await }),
        "Defragment" => {
            CallHandler::unary(move |request| async move { service.defragment(request).await })
        }
        "Hash" => CallHandler::unary(move |request| async move { service.hash(request).await }),
        "HashKV" => {
            CallHandler::unary(move |request| async move { service.hash_kv(request).await })
        }
        "Snapshot" => {
            CallHandler::server_streaming(
                move |request| async move { service.snapshot(request).await },
            )
        }
        "MoveLeader" => {
            CallHandler::unary(move |request| async move { service.move_leader(request).await })
        }
        "Downgrade" => {
            CallHandler::unary(move |request| async move { service.downgrade(request).await })
        }
        _ => return None,
    })
}
