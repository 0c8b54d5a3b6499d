use crate::grpc::Streaming;
use crate::grpc::client::{Client, GrpcTransport};
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::Uri;
use tonic::{IntoRequest, IntoStreamingRequest, Response, Status};
#[derive(Debug, Clone)]
pub struct LockClient<T>(Client<T>);
impl<T: GrpcTransport> LockClient<T> {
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
    pub async fn lock(
        &mut self,
        request: impl IntoRequest<super::LockRequest>,
    ) -> Result<Response<super::LockResponse>, Status> {
        self.0.unary("/v3lockpb.Lock/Lock", request).await
    }
    pub async fn unlock(
        &mut self,
        request: impl IntoRequest<super::UnlockRequest>,
    ) -> Result<Response<super::UnlockResponse>, Status> {
        self.0.unary("/v3lockpb.Lock/Unlock", request).await
    }
}
