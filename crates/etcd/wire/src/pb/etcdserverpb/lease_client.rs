use crate::grpc::Streaming;
use crate::grpc::client::{Client, GrpcTransport};
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::Uri;
use tonic::{IntoRequest, IntoStreamingRequest, Response, Status};
#[derive(Debug, Clone)]
pub struct LeaseClient<T>(Client<T>);
impl<T: GrpcTransport> LeaseClient<T> {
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
    pub async fn lease_grant(
        &mut self,
        request: impl IntoRequest<super::LeaseGrantRequest>,
    ) -> Result<Response<super::LeaseGrantResponse>, Status> {
        self.0.unary("/etcdserverpb.Lease/LeaseGrant", request).await
    }
    pub async fn lease_revoke(
        &mut self,
        request: impl IntoRequest<super::LeaseRevokeRequest>,
    ) -> Result<Response<super::LeaseRevokeResponse>, Status> {
        self.0.unary("/etcdserverpb.Lease/LeaseRevoke", request).await
    }
    pub async fn lease_keep_alive(
        &mut self,
        request: impl IntoStreamingRequest<Message = super::LeaseKeepAliveRequest>,
    ) -> Result<Response<Streaming<super::LeaseKeepAliveResponse>>, Status> {
        self.0.streams("/etcdserverpb.Lease/LeaseKeepAlive", request).await
    }
    pub async fn lease_time_to_live(
        &mut self,
        request: impl IntoRequest<super::LeaseTimeToLiveRequest>,
    ) -> Result<Response<super::LeaseTimeToLiveResponse>, Status> {
        self.0.unary("/etcdserverpb.Lease/LeaseTimeToLive", request).await
    }
    pub async fn lease_leases(
        &mut self,
        request: impl IntoRequest<super::LeaseLeasesRequest>,
    ) -> Result<Response<super::LeaseLeasesResponse>, Status> {
        self.0.unary("/etcdserverpb.Lease/LeaseLeases", request).await
    }
}
