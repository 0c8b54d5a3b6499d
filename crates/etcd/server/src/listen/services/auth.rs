//! etcdserverpb.Auth: users, roles and authentication.
//!
//! As in etcd, all requests go through the log, including reads. Plaintext passwords never do: they
//! are hashed or verified here.

use crate::auth::PasswordHashingError;
use crate::listen::caller::CallerContext;
use crate::listen::context::{
    ClientServiceContext, VoterRequirement, keyspace_error_status, known_error,
    replica_error_status, unexpected_response,
};
use crate::listen::limits::retry::{retry_elsewhere, wait_for_capacity};
use crate::request_log::admin;
use crate::shared::handle::Operation;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use etcd_wire::error::KnownError;
use etcd_wire::pb::authpb;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::auth_server::Auth;
use keyspace::{
    AuthRequest, AuthResponse, Command, KeyspaceResponse, PasswordHash, PermissionQuery, Query,
    ROOT, StoredPasswordHash,
};
use std::sync::Arc;
use tonic::{Code, Request, Response, Status};
use tracing::info;

/// The Auth service: users and roles.
#[derive(Clone)]
pub(super) struct AuthService(pub(super) Arc<ClientServiceContext>);

/// The header and result of an auth request, or an error.
type AuthReply = Result<(Option<pb::ResponseHeader>, AuthResponse), Status>;

impl AuthService {
    /// Checks that this member may serve the request, and returns the caller's context.
    fn admit<T>(&self, request: &Request<T>) -> Result<CallerContext, Status> {
        self.0.admit(request.metadata(), VoterRequirement::Voter)?;
        Ok(CallerContext::for_request(&self.0, request))
    }

    /// Submits an auth request and returns its header and result.
    async fn submit<T>(&self, request: &Request<T>, auth_request: AuthRequest) -> AuthReply {
        auth_reply(&self.0, self.admit(request)?.submit(Command::Auth(auth_request)).await?)
    }

    /// Submits an auth request and returns only its header.
    async fn execute<T>(
        &self,
        request: &Request<T>,
        auth_request: AuthRequest,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        self.submit(request, auth_request).await.map(|(header, _)| header)
    }

    /// Submits a request that carries a new password. Hashing is expensive, so permissions are
    /// checked first.
    async fn execute_with_password<T>(
        &self,
        request: &Request<T>,
        password: &str,
        build_request: impl FnOnce(PasswordHash) -> AuthRequest,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let ctx = self.admit(request)?;
        ctx.require(PermissionQuery::Root).await?;
        let hash = ctx.passwords.hash(password.to_owned()).await.map_err(hashing_error_status)?;
        auth_reply(&ctx, ctx.submit(Command::Auth(build_request(hash))).await?)
            .map(|(header, _)| header)
    }
}

fn auth_reply(ctx: &ClientServiceContext, response: KeyspaceResponse) -> AuthReply {
    match response {
        KeyspaceResponse::Auth { revision, response } => {
            Ok((Some(ctx.header().at(revision)), response))
        }
        other => Err(unexpected_response(&other)),
    }
}

/// Runs a step of an authentication, which carries no identity. Repeating one is safe: a duplicate
/// only leaves an unused token.
async fn authentication_step(
    ctx: &CallerContext,
    operation: impl Fn() -> Operation,
) -> Result<KeyspaceResponse, Status> {
    let is_read = matches!(operation(), Operation::Read(_));
    let attempt = || async {
        let operation = operation();
        let timer = ctx.time_write(&operation);
        let outcome = ctx.handle.request_for(operation, ctx.origin()).await;
        if let Some(timer) = timer {
            timer.finish(outcome.is_ok());
        }
        outcome
    };
    let step = || async {
        ctx.retry_on_leader_change(attempt)
            .await
            .map_err(|error| replica_error_status(error, is_read))
    };
    match wait_for_capacity(step).await {
        Ok(result) => result.map_err(keyspace_error_status),
        Err(status) if status.code() == Code::Unavailable => Err(retry_elsewhere(status.message())),
        Err(status) => Err(status),
    }
}

fn hashing_error_status(error: PasswordHashingError) -> Status {
    match error {
        PasswordHashingError::NoWorker => {
            retry_elsewhere("quorate: no password hashing thread is running; see the member's log")
        }
        // Matches Go's message and its fallback status code.
        PasswordHashingError::TooLong => {
            Status::unknown("bcrypt: password length exceeds 72 bytes")
        }
    }
}

/// Converts names to strings lossily, because Go members also accept names that are not UTF-8.
fn name_list(response: AuthResponse) -> Vec<String> {
    match response {
        AuthResponse::Names(names) => {
            names.iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect()
        }
        _ => Vec::new(),
    }
}

impl Auth for AuthService {
    /// Clients configured with credentials continue without a token when this reports that auth is
    /// disabled.
    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        let ctx = &CallerContext::for_request(&self.0, &request);
        ctx.admit_authentication(request.metadata())?;

        let pb::AuthenticateRequest { name, password } = request.into_inner();
        let user = Bytes::from(name.clone());
        let mut verified_hash = None;
        loop {
            let KeyspaceResponse::Credentials(StoredPasswordHash { password: hash, revision }) =
                authentication_step(ctx, || Operation::Read(Query::Credentials(user.clone())))
                    .await?
            else {
                return Err(unexpected_response(&KeyspaceResponse::Done));
            };

            // bcrypt is slow, so a retry verifies the password again only if the stored hash has
            // changed.
            if verified_hash.as_ref() != Some(&hash) {
                if !ctx
                    .passwords
                    .matches(&password, hash.clone())
                    .await
                    .map_err(hashing_error_status)?
                {
                    info!(user_name = admin::text(&user), "invalid password");
                    return Err(known_error(KnownError::AuthFailed));
                }
                verified_hash = Some(hash);
            }

            let token = ctx.authenticator.generate_prefix();
            let login = Command::Auth(AuthRequest::Authenticate {
                user: user.clone(),
                token: token.clone(),
            });
            let (header, response) = auth_reply(
                ctx,
                authentication_step(ctx, || Operation::Write(login.clone())).await?,
            )?;
            let AuthResponse::Authenticated { revision: current_revision, prev_index: after } =
                response
            else {
                return Err(unexpected_response(&KeyspaceResponse::Done));
            };

            // Retry if the auth revision changed, because the password may have changed too.
            if current_revision == revision {
                let token = ctx
                    .authenticator
                    .issue_token(&token, &name, revision, after)
                    .map_err(Status::unknown)?;
                ctx.activity.set_user(&user);
                return Ok(Response::new(pb::AuthenticateResponse { header, token }));
            }
        }
    }

    async fn auth_status(
        &self,
        request: Request<pb::AuthStatusRequest>,
    ) -> Result<Response<pb::AuthStatusResponse>, Status> {
        let (header, response) = self.submit(&request, AuthRequest::Status).await?;
        let AuthResponse::Status { enabled, revision } = response else {
            return Err(unexpected_response(&KeyspaceResponse::Done));
        };
        Ok(Response::new(pb::AuthStatusResponse { header, enabled, auth_revision: revision }))
    }

    async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> Result<Response<pb::AuthEnableResponse>, Status> {
        let header = self.execute(&request, AuthRequest::Enable).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> Result<Response<pb::AuthDisableResponse>, Status> {
        let header = self.execute(&request, AuthRequest::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn user_add(
        &self,
        request: Request<pb::AuthUserAddRequest>,
    ) -> Result<Response<pb::AuthUserAddResponse>, Status> {
        let pb::AuthUserAddRequest { name, password, options, .. } = request.get_ref();
        let no_password = options.is_some_and(|options| options.no_password);
        let build_request = |hash| AuthRequest::UserAdd {
            name: name.clone().into(),
            password: Some(hash),
            no_password,
        };
        let header = if no_password {
            self.execute(&request, build_request(PasswordHash::default())).await?
        } else {
            self.execute_with_password(&request, password, build_request).await?
        };
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> Result<Response<pb::AuthUserGetResponse>, Status> {
        let name = request.get_ref().name.clone().into();
        let (header, response) = self.submit(&request, AuthRequest::UserGet { name }).await?;
        Ok(Response::new(pb::AuthUserGetResponse { header, roles: name_list(response) }))
    }

    async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> Result<Response<pb::AuthUserListResponse>, Status> {
        let (header, response) = self.submit(&request, AuthRequest::UserList).await?;
        Ok(Response::new(pb::AuthUserListResponse { header, users: name_list(response) }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Result<Response<pb::AuthUserDeleteResponse>, Status> {
        let name = request.get_ref().name.clone().into();
        let header = self.execute(&request, AuthRequest::UserDelete { name }).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Result<Response<pb::AuthUserChangePasswordResponse>, Status> {
        let pb::AuthUserChangePasswordRequest { name, password, hashed_password } =
            request.get_ref();
        let build_request =
            |password| AuthRequest::UserChangePassword { name: name.clone().into(), password };
        let header = if password.is_empty() {
            // As in etcd, the client may supply the hash. Without one, the user can no longer
            // authenticate.
            let hash = BASE64_STANDARD
                .decode(hashed_password.replace(['\r', '\n'], ""))
                .ok()
                .map(|hash| PasswordHash(hash.into()));
            self.execute(&request, build_request(hash)).await?
        } else {
            self.execute_with_password(&request, password, |hash| build_request(Some(hash))).await?
        };
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Result<Response<pb::AuthUserGrantRoleResponse>, Status> {
        let pb::AuthUserGrantRoleRequest { user, role } = request.get_ref().clone();
        let header = self
            .execute(&request, AuthRequest::UserGrantRole { user: user.into(), role: role.into() })
            .await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Result<Response<pb::AuthUserRevokeRoleResponse>, Status> {
        let pb::AuthUserRevokeRoleRequest { name, role } = request.get_ref().clone();
        let header = self
            .execute(&request, AuthRequest::UserRevokeRole { user: name.into(), role: role.into() })
            .await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(
        &self,
        request: Request<pb::AuthRoleAddRequest>,
    ) -> Result<Response<pb::AuthRoleAddResponse>, Status> {
        let name = request.get_ref().name.clone().into();
        let header = self.execute(&request, AuthRequest::RoleAdd { name }).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        let name = request.get_ref().role.clone().into();
        let (header, response) = self.submit(&request, AuthRequest::RoleGet { name }).await?;
        let AuthResponse::Permissions(permissions) = response else {
            return Err(unexpected_response(&KeyspaceResponse::Done));
        };
        let perm = if request.get_ref().role.as_bytes() == ROOT {
            // This role may access every key, whatever it was granted.
            let perm_type = authpb::permission::Type::Readwrite.into();
            vec![authpb::Permission {
                perm_type,
                key: Bytes::new(),
                range_end: Bytes::from_static(b"\0"),
            }]
        } else {
            permissions.into_iter().map(authpb::Permission::from).collect()
        };
        Ok(Response::new(pb::AuthRoleGetResponse { header, perm }))
    }

    async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> Result<Response<pb::AuthRoleListResponse>, Status> {
        let (header, response) = self.submit(&request, AuthRequest::RoleList).await?;
        Ok(Response::new(pb::AuthRoleListResponse { header, roles: name_list(response) }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Result<Response<pb::AuthRoleDeleteResponse>, Status> {
        let name = request.get_ref().role.clone().into();
        let header = self.execute(&request, AuthRequest::RoleDelete { name }).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<pb::AuthRoleGrantPermissionResponse>, Status> {
        let pb::AuthRoleGrantPermissionRequest { name, perm } = request.get_ref().clone();
        let auth_request = AuthRequest::RoleGrantPermission {
            name: name.into(),
            permission: perm.map(Into::into),
        };
        let header = self.execute(&request, auth_request).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<pb::AuthRoleRevokePermissionResponse>, Status> {
        let pb::AuthRoleRevokePermissionRequest { role, key, range_end } =
            request.get_ref().clone();
        let header = self
            .execute(
                &request,
                AuthRequest::RoleRevokePermission { name: role.into(), key, range_end },
            )
            .await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}
