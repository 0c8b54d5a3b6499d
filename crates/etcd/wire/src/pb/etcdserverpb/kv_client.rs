use crate::grpc::Streaming;
use crate::grpc::client::{Client, GrpcTransport};
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::Uri;
use tonic::{IntoRequest, IntoStreamingRequest, Response, Status};
#[derive(Debug, Clone)]
pub struct KvClient<T>(Client<T>);
impl<T: GrpcTransport> KvClient<T> {
    pub fn new(connection: T) -> Self {
        Self(Client::new(connection))
    }
    pub fn with_origin(connection: T, origin: Uri) -> Self {
        Self(Client::with_origin(connection, origin))
    }
    #[must_use]
    pub fn max_decoding_message_size(self, bytes: usize) -> Self {
        Self(self.0.max_decoding_message_size(bytes))
    }
    #[must_use]
    pub fn send_compressed(self, encoding: CompressionEncoding) -> Self {
        Self(self.0.send_compressed(encoding))
    }
    pub async fn range(
        &mut self,
        request: impl IntoRequest<super::RangeRequest>,
    ) -> Result<Response<super::RangeResponse>, Status> {
        self.0.unary("/etcdserverpb.KV/Range", request).await
    }
    pub async fn range_stream(
        &mut self,
        request: impl IntoRequest<super::RangeRequest>,
    ) -> Result<Response<Streaming<super::RangeStreamResponse>>, Status> {
        self.0.server_streaming("/etcdserverpb.KV/RangeStream", request).await
    }
    pub async fn put(
        &mut self,
        request: impl IntoRequest<super::PutRequest>,
    ) -> Result<Response<super::PutResponse>, Status> {
        self.0.unary("/etcdserverpb.KV/Put", request).await
    }
    pub async fn delete_range(
        &mut self,
        request: impl IntoRequest<super::DeleteRangeRequest>,
    ) -> Result<Response<super::DeleteRangeResponse>, Status> {
        self.0.unary("/etcdserverpb.KV/DeleteRange", request).await
    }
    pub async fn txn(
        &mut self,
        request: impl IntoRequest<super::TxnRequest>,
    ) -> Result<Response<super::TxnResponse>, Status> {
        self.0.unary("/etcdserverpb.KV/Txn", request).await
    }
    pub async fn compact(
        &mut self,
        request: impl IntoRequest<super::CompactionRequest>,
    ) -> Result<Response<super::CompactionResponse>, Status> {
        self.0.unary("/etcdserverpb.KV/Compact", request).await
    }
}
