use crate::grpc::Streaming;
use crate::grpc::client::{Client, GrpcTransport};
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::Uri;
use tonic::{IntoRequest, IntoStreamingRequest, Response, Status};
#[derive(Debug, Clone)]
pub struct ElectionClient<T>(Client<T>);
impl<T: GrpcTransport> ElectionClient<T> {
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
    pub async fn campaign(
        &mut self,
        request: impl IntoRequest<super::CampaignRequest>,
    ) -> Result<Response<super::CampaignResponse>, Status> {
        self.0.unary("/v3electionpb.Election/Campaign", request).await
    }
    pub async fn proclaim(
        &mut self,
        request: impl IntoRequest<super::ProclaimRequest>,
    ) -> Result<Response<super::ProclaimResponse>, Status> {
        self.0.unary("/v3electionpb.Election/Proclaim", request).await
    }
    pub async fn leader(
        &mut self,
        request: impl IntoRequest<super::LeaderRequest>,
    ) -> Result<Response<super::LeaderResponse>, Status> {
        self.0.unary("/v3electionpb.Election/Leader", request).await
    }
    pub async fn observe(
        &mut self,
        request: impl IntoRequest<super::LeaderRequest>,
    ) -> Result<Response<Streaming<super::LeaderResponse>>, Status> {
        self.0.server_streaming("/v3electionpb.Election/Observe", request).await
    }
    pub async fn resign(
        &mut self,
        request: impl IntoRequest<super::ResignRequest>,
    ) -> Result<Response<super::ResignResponse>, Status> {
        self.0.unary("/v3electionpb.Election/Resign", request).await
    }
}
