use crate::grpc::Streaming;
use crate::grpc::client::{Client, GrpcTransport};
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::Uri;
use tonic::{IntoRequest, IntoStreamingRequest, Response, Status};
#[derive(Debug, Clone)]
pub struct AuthClient<T>(Client<T>);
impl<T: GrpcTransport> AuthClient<T> {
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
    pub async fn auth_enable(
        &mut self,
        request: impl IntoRequest<super::AuthEnableRequest>,
    ) -> Result<Response<super::AuthEnableResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/AuthEnable", request).await
    }
    pub async fn auth_disable(
        &mut self,
        request: impl IntoRequest<super::AuthDisableRequest>,
    ) -> Result<Response<super::AuthDisableResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/AuthDisable", request).await
    }
    pub async fn auth_status(
        &mut self,
        request: impl IntoRequest<super::AuthStatusRequest>,
    ) -> Result<Response<super::AuthStatusResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/AuthStatus", request).await
    }
    pub async fn authenticate(
        &mut self,
        request: impl IntoRequest<super::AuthenticateRequest>,
    ) -> Result<Response<super::AuthenticateResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/Authenticate", request).await
    }
    pub async fn user_add(
        &mut self,
        request: impl IntoRequest<super::AuthUserAddRequest>,
    ) -> Result<Response<super::AuthUserAddResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/UserAdd", request).await
    }
    pub async fn user_get(
        &mut self,
        request: impl IntoRequest<super::AuthUserGetRequest>,
    ) -> Result<Response<super::AuthUserGetResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/UserGet", request).await
    }
    pub async fn user_list(
        &mut self,
        request: impl IntoRequest<super::AuthUserListRequest>,
    ) -> Result<Response<super::AuthUserListResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/UserList", request).await
    }
    pub async fn user_delete(
        &mut self,
        request: impl IntoRequest<super::AuthUserDeleteRequest>,
    ) -> Result<Response<super::AuthUserDeleteResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/UserDelete", request).await
    }
    pub async fn user_change_password(
        &mut self,
        request: impl IntoRequest<super::AuthUserChangePasswordRequest>,
    ) -> Result<Response<super::AuthUserChangePasswordResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/UserChangePassword", request).await
    }
    pub async fn user_grant_role(
        &mut self,
        request: impl IntoRequest<super::AuthUserGrantRoleRequest>,
    ) -> Result<Response<super::AuthUserGrantRoleResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/UserGrantRole", request).await
    }
    pub async fn user_revoke_role(
        &mut self,
        request: impl IntoRequest<super::AuthUserRevokeRoleRequest>,
    ) -> Result<Response<super::AuthUserRevokeRoleResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/UserRevokeRole", request).await
    }
    pub async fn role_add(
        &mut self,
        request: impl IntoRequest<super::AuthRoleAddRequest>,
    ) -> Result<Response<super::AuthRoleAddResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/RoleAdd", request).await
    }
    pub async fn role_get(
        &mut self,
        request: impl IntoRequest<super::AuthRoleGetRequest>,
    ) -> Result<Response<super::AuthRoleGetResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/RoleGet", request).await
    }
    pub async fn role_list(
        &mut self,
        request: impl IntoRequest<super::AuthRoleListRequest>,
    ) -> Result<Response<super::AuthRoleListResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/RoleList", request).await
    }
    pub async fn role_delete(
        &mut self,
        request: impl IntoRequest<super::AuthRoleDeleteRequest>,
    ) -> Result<Response<super::AuthRoleDeleteResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/RoleDelete", request).await
    }
    pub async fn role_grant_permission(
        &mut self,
        request: impl IntoRequest<super::AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<super::AuthRoleGrantPermissionResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/RoleGrantPermission", request).await
    }
    pub async fn role_revoke_permission(
        &mut self,
        request: impl IntoRequest<super::AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<super::AuthRoleRevokePermissionResponse>, Status> {
        self.0.unary("/etcdserverpb.Auth/RoleRevokePermission", request).await
    }
}
