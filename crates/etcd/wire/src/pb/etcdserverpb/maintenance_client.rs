use crate::grpc::Streaming;
use crate::grpc::client::{Client, GrpcTransport};
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::Uri;
use tonic::{IntoRequest, IntoStreamingRequest, Response, Status};
#[derive(Debug, Clone)]
pub struct MaintenanceClient<T>(Client<T>);
impl<T: GrpcTransport> MaintenanceClient<T> {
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
    pub async fn alarm(
        &mut self,
        request: impl IntoRequest<super::AlarmRequest>,
    ) -> Result<Response<super::AlarmResponse>, Status> {
        self.0.unary("/etcdserverpb.Maintenance/Alarm", request).await
    }
    pub async fn status(
        &mut self,
        request: impl IntoRequest<super::StatusRequest>,
    ) -> Result<Response<super::StatusResponse>, Status> {
        self.0.unary("/etcdserverpb.Maintenance/Status", request).await
    }
    pub async fn defragment(
        &mut self,
        request: impl IntoRequest<super::DefragmentRequest>,
    ) -> Result<Response<super::DefragmentResponse>, Status> {
        self.0.unary("/etcdserverpb.Maintenance/Defragment", request).await
    }
    pub async fn hash(
        &mut self,
        request: impl IntoRequest<super::HashRequest>,
    ) -> Result<Response<super::HashResponse>, Status> {
        self.0.unary("/etcdserverpb.Maintenance/Hash", request).await
    }
    pub async fn hash_kv(
        &mut self,
        request: impl IntoRequest<super::HashKvRequest>,
    ) -> Result<Response<super::HashKvResponse>, Status> {
        self.0.unary("/etcdserverpb.Maintenance/HashKV", request).await
    }
    pub async fn snapshot(
        &mut self,
        request: impl IntoRequest<super::SnapshotRequest>,
    ) -> Result<Response<Streaming<super::SnapshotResponse>>, Status> {
        self.0.server_streaming("/etcdserverpb.Maintenance/Snapshot", request).await
    }
    pub async fn move_leader(
        &mut self,
        request: impl IntoRequest<super::MoveLeaderRequest>,
    ) -> Result<Response<super::MoveLeaderResponse>, Status> {
        self.0.unary("/etcdserverpb.Maintenance/MoveLeader", request).await
    }
    pub async fn downgrade(
        &mut self,
        request: impl IntoRequest<super::DowngradeRequest>,
    ) -> Result<Response<super::DowngradeResponse>, Status> {
        self.0.unary("/etcdserverpb.Maintenance/Downgrade", request).await
    }
}
