use crate::grpc::Streaming;
use crate::grpc::client::{Client, GrpcTransport};
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::Uri;
use tonic::{IntoRequest, IntoStreamingRequest, Response, Status};
#[derive(Debug, Clone)]
pub struct HealthClient<T>(Client<T>);
impl<T: GrpcTransport> HealthClient<T> {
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
    pub async fn check(
        &mut self,
        request: impl IntoRequest<super::HealthCheckRequest>,
    ) -> Result<Response<super::HealthCheckResponse>, Status> {
        self.0.unary("/grpc.health.v1.Health/Check", request).await
    }
    pub async fn watch(
        &mut self,
        request: impl IntoRequest<super::HealthCheckRequest>,
    ) -> Result<Response<Streaming<super::HealthCheckResponse>>, Status> {
        self.0.server_streaming("/grpc.health.v1.Health/Watch", request).await
    }
}
