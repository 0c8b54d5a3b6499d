use crate::grpc::Streaming;
use crate::grpc::server::{CallHandler, HandlerResult, not_implemented};
use std::future::Future;
use std::sync::Arc;
use tonic::Request;
use tonic::codegen::BoxStream;
/// The service's methods. Each returns `Unimplemented` by default.
pub trait Auth: Send + Sync + 'static {
    fn auth_enable(
        &self,
        _: Request<super::AuthEnableRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthEnableResponse>> + Send {
        not_implemented()
    }
    fn auth_disable(
        &self,
        _: Request<super::AuthDisableRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthDisableResponse>> + Send {
        not_implemented()
    }
    fn auth_status(
        &self,
        _: Request<super::AuthStatusRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthStatusResponse>> + Send {
        not_implemented()
    }
    fn authenticate(
        &self,
        _: Request<super::AuthenticateRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthenticateResponse>> + Send {
        not_implemented()
    }
    fn user_add(
        &self,
        _: Request<super::AuthUserAddRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthUserAddResponse>> + Send {
        not_implemented()
    }
    fn user_get(
        &self,
        _: Request<super::AuthUserGetRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthUserGetResponse>> + Send {
        not_implemented()
    }
    fn user_list(
        &self,
        _: Request<super::AuthUserListRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthUserListResponse>> + Send {
        not_implemented()
    }
    fn user_delete(
        &self,
        _: Request<super::AuthUserDeleteRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthUserDeleteResponse>> + Send {
        not_implemented()
    }
    fn user_change_password(
        &self,
        _: Request<super::AuthUserChangePasswordRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthUserChangePasswordResponse>> + Send {
        not_implemented()
    }
    fn user_grant_role(
        &self,
        _: Request<super::AuthUserGrantRoleRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthUserGrantRoleResponse>> + Send {
        not_implemented()
    }
    fn user_revoke_role(
        &self,
        _: Request<super::AuthUserRevokeRoleRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthUserRevokeRoleResponse>> + Send {
        not_implemented()
    }
    fn role_add(
        &self,
        _: Request<super::AuthRoleAddRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthRoleAddResponse>> + Send {
        not_implemented()
    }
    fn role_get(
        &self,
        _: Request<super::AuthRoleGetRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthRoleGetResponse>> + Send {
        not_implemented()
    }
    fn role_list(
        &self,
        _: Request<super::AuthRoleListRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthRoleListResponse>> + Send {
        not_implemented()
    }
    fn role_delete(
        &self,
        _: Request<super::AuthRoleDeleteRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthRoleDeleteResponse>> + Send {
        not_implemented()
    }
    fn role_grant_permission(
        &self,
        _: Request<super::AuthRoleGrantPermissionRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthRoleGrantPermissionResponse>> + Send {
        not_implemented()
    }
    fn role_revoke_permission(
        &self,
        _: Request<super::AuthRoleRevokePermissionRequest>,
    ) -> impl Future<Output = HandlerResult<super::AuthRoleRevokePermissionResponse>> + Send {
        not_implemented()
    }
}
/// Returns a handler for one call of the method `name`, or `None` if there is no such method.
pub fn method<S: Auth>(service: &Arc<S>, name: &str) -> Option<CallHandler> {
    let service = service.clone();
    Some(match name {
        "AuthEnable" => {
            CallHandler::unary(move |request| async move { service.auth_enable(request).await })
        }
        "AuthDisable" => {
            CallHandler::unary(move |request| async move { service.auth_disable(request).await })
        }
        "AuthStatus" => {
            CallHandler::unary(move |request| async move { service.auth_status(request).await })
        }
        "Authenticate" => {
            CallHandler::unary(move |request| async move { service.authenticate(request).await })
        }
        "UserAdd" => {
            CallHandler::unary(move |request| async move { service.user_add(request).await })
        }
        "UserGet" => {
            CallHandler::unary(move |request| async move { service.user_get(request).await })
        }
        "UserList" => {
            CallHandler::unary(move |request| async move { service.user_list(request).await })
        }
        "UserDelete" => {
            CallHandler::unary(move |request| async move { service.user_delete(request).await })
        }
        "UserChangePassword" => {
            CallHandler::unary(
                move |request| async move { service.user_change_password(request).await },
            )
        }
        "UserGrantRole" => {
            CallHandler::unary(move |request| async move { service.user_grant_role(request).await })
        }
        "UserRevokeRole" => {
            CallHandler::unary(
                move |request| async move { service.user_revoke_role(request).await },
            )
        }
        "RoleAdd" => {
            CallHandler::unary(move |request| async move { service.role_add(request).await })
        }
        "RoleGet" => {
            CallHandler::unary(move |request| async move { service.role_get(request).await })
        }
        "RoleList" => {
            CallHandler::unary(move |request| async move { service.role_list(request).await })
        }
        "RoleDelete" => {
            CallHandler::unary(move |request| async move { service.role_delete(request).await })
        }
        "RoleGrantPermission" => CallHandler::unary(move |request| async move {
            service.role_grant_permission(request).await
        }),
        "RoleRevokePermission" => CallHandler::unary(move |request| async move {
            service.role_revoke_permission(request).await
        }),
        _ => return None,
    })
}
