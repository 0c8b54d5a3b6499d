use crate::grpc::Streaming;
use crate::grpc::client::{Client, GrpcTransport};
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::Uri;
use tonic::{IntoRequest, IntoStreamingRequest, Response, Status};
#[derive(Debug, Clone)]
pub struct ClusterClient<T>(Client<T>);
impl<T: GrpcTransport> ClusterClient<T> {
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
    pub async fn member_add(
        &mut self,
        request: impl IntoRequest<super::MemberAddRequest>,
    ) -> Result<Response<super::MemberAddResponse>, Status> {
        self.0.unary("/etcdserverpb.Cluster/MemberAdd", request).await
    }
    pub async fn member_remove(
        &mut self,
        request: impl IntoRequest<super::MemberRemoveRequest>,
    ) -> Result<Response<super::MemberRemoveResponse>, Status> {
        self.0.unary("/etcdserverpb.Cluster/MemberRemove", request).await
    }
    pub async fn member_update(
        &mut self,
        request: impl IntoRequest<super::MemberUpdateRequest>,
    ) -> Result<Response<super::MemberUpdateResponse>, Status> {
        self.0.unary("/etcdserverpb.Cluster/MemberUpdate", request).await
    }
    pub async fn member_list(
        &mut self,
        request: impl IntoRequest<super::MemberListRequest>,
    ) -> Result<Response<super::MemberListResponse>, Status> {
        self.0.unary("/etcdserverpb.Cluster/MemberList", request).await
    }
    pub async fn member_promote(
        &mut self,
        request: impl IntoRequest<super::MemberPromoteRequest>,
    ) -> Result<Response<super::MemberPromoteResponse>, Status> {
        self.0.unary("/etcdserverpb.Cluster/MemberPromote", request).await
    }
}
