use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// The service's methods. Each returns `Unimplemented` by default.
pub trait Kv: Send + Sync + 'static {
    fn range(
        &self,
        _: Request<super::RangeRequest>,
    ) -> impl Future<Output = HandlerResult<super::RangeResponse>> + Send {
        not_implemented()
    }
    fn range_stream(
        &self,
        _: Request<super::RangeRequest>,
    ) -> impl Future<Output = HandlerResult<BoxStream<super::RangeStreamResponse>>> + Send {
        not_implemented()
    }
    fn put(
        &self,
        _: Request<super::PutRequest>,
    ) -> impl Future<Output = HandlerResult<super::PutResponse>> + Send {
        not_implemented()
    }
    fn delete_range(
        &self,
        _: Request<super::DeleteRangeRequest>,
    ) -> impl Future<Output = HandlerResult<super::DeleteRangeResponse>> + Send {
        not_implemented()
    }
    fn txn(
        &self,
        _: Request<super::TxnRequest>,
    ) -> impl Future<Output = HandlerResult<super::TxnResponse>> + Send {
        not_implemented()
    }
    fn compact(
        &self,
        _: Request<super::CompactionRequest>,
    ) -> impl Future<Output = HandlerResult<super::CompactionResponse>> + Send {
        not_implemented()
    }
}
/// Returns a handler for one call of the method `name`, or `None` if there is no such method.
pub fn method<S: Kv>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "Range" => CallHandler::unary(move |request| async move { service.range(request).await }),
        "RangeStream" => CallHandler::server_streaming(move |request| async move {
            service.range_stream(request).await
        }),
        "Put" => CallHandler::unary(move |request| async move { service.put(request).await }),
        "DeleteRange" => {
            CallHandler::unary(move |request| async move { service.delete_range(request).await })
        }
        "Txn" => CallHandler::unary(move |request| async move { service.txn(request).await }),
        "Compact" => {
            CallHandler::unary(move |request| async move { service.compact(request).await })
        }
        _ => return None,
    })
}
