//! etcdserverpb.Auth: users, roles and authentication.
//!
//! As in etcd, all requests go through the log, including reads. Plaintext passwords never do: they are hashed or verified here.

use crate::auth::PasswordHashingError;
use crate::listen::caller::ContextWithCredentials;
use crate::listen::context::{ClientServiceContext, VoterRequirement, known, mixed_up, no_answer, refused};
use crate::shared::handle::{NoAnswer, Operation};
use bytes::Bytes;
use etcd_wire::error::KnownError;
use etcd_wire::pb::authpb;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::pb::etcdserverpb::auth_server::Auth;
use keyspace::{Answer, AuthAnswer, AuthRequest, Command, PasswordHash, PermissionQuery, Query, StoredPasswordHash};
use replica::Refusal;
use std::sync::Arc;
use std::time::Instant;
use tonic::{Request, Response, Status};
use tracing::warn;

/// The Auth service: users and roles.
#[derive(Clone)]
pub(super) struct AuthService(pub(super) Arc<ClientServiceContext>);

/// The header and result of an auth request, or an error.
type AuthReply = Result<(Option<pb::ResponseHeader>, AuthAnswer), Status>;

impl AuthService {
    /// Checks that this member may serve the request, and returns the caller's context.
    fn admitted<T>(&self, request: &Request<T>) -> Result<ContextWithCredentials, Status> {
        self.0.admit(request.metadata(), VoterRequirement::Voter)?;
        Ok(ContextWithCredentials::of(&self.0, request))
    }

    /// Submits an auth request and returns its header and result.
    async fn ask<T>(&self, request: &Request<T>, asked: AuthRequest) -> AuthReply {
        answered(&self.0, self.admitted(request)?.ask(Operation::Write(Command::Auth(asked))).await?)
    }

    /// Submits an auth request and returns only its header.
    async fn have_done<T>(&self, request: &Request<T>, asked: AuthRequest) -> Result<Option<pb::ResponseHeader>, Status> {
        self.ask(request, asked).await.map(|(header, _)| header)
    }

    /// Submits a request that carries a new password. Hashing is expensive, so permissions are checked first.
    async fn with_hash<T>(
        &self,
        request: &Request<T>,
        password: &str,
        asked: impl FnOnce(PasswordHash) -> AuthRequest,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        let port = self.admitted(request)?;
        port.require(PermissionQuery::Root).await?;
        let hash = port.passwords.hash(password.to_owned()).await.map_err(unhashed)?;
        answered(&port, port.ask(Operation::Write(Command::Auth(asked(hash)))).await?).map(|(header, _)| header)
    }
}

fn answered(port: &ClientServiceContext, answer: Answer) -> AuthReply {
    match answer {
        Answer::Auth { revision, answer } => Ok((Some(port.header().at(revision)), answer)),
        other => Err(mixed_up(&other)),
    }
}

/// Retries an authentication step that a leader change interrupted. A duplicate only leaves an unused token.
async fn across_elections(ctx: &ClientServiceContext, step: impl Fn() -> Operation) -> Result<Answer, Status> {
    let deadline = Instant::now() + ctx.config.request_timeout();
    loop {
        let operation = step();
        let is_read = matches!(operation, Operation::Read(_));
        match ctx.handle.ask(operation).await {
            Err(NoAnswer::Refused(Refusal::LeaderChanged | Refusal::ConnectionLost)) if Instant::now() < deadline => {}
            outcome => return outcome.map_err(|why| no_answer(why, is_read))?.map_err(refused),
        }
    }
}

fn unhashed(why: PasswordHashingError) -> Status {
    match why {
        PasswordHashingError::Busy => known(KnownError::TooManyRequests),
        // Matches Go's message and its fallback status code.
        PasswordHashingError::TooLong => Status::unknown("bcrypt: password length exceeds 72 bytes"),
    }
}

/// Converts names to strings lossily, because Go members also accept names that are not UTF-8.
fn texts(answer: AuthAnswer) -> Vec<String> {
    match answer {
        AuthAnswer::Names(names) => names.iter().map(|name| String::from_utf8_lossy(name).into_owned()).collect(),
        _ => Vec::new(),
    }
}

impl Auth for AuthService {
    /// Clients configured with credentials continue without a token when this reports that auth is disabled.
    async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        let port = &self.0;
        port.admit_authentication(request.metadata())?;
        let pb::AuthenticateRequest { name, password } = request.into_inner();
        let user = Bytes::from(name.clone());
        let mut compared = None;
        loop {
            let Answer::Credentials(StoredPasswordHash { password: hash, revision }) =
                across_elections(port, || Operation::Read(Query::Credentials(user.clone()))).await?
            else {
                return Err(mixed_up(&Answer::Done));
            };
            if compared.as_ref() != Some(&hash) {
                if !port.passwords.matches(password.clone(), hash.clone()).await.map_err(unhashed)? {
                    warn!(user = name, "authentication failed: incorrect password");
                    return Err(known(KnownError::AuthFailed));
                }
                compared = Some(hash);
            }
            let token = port.logins.begin_token();
            let login = Command::Auth(AuthRequest::Authenticate { user: user.clone(), token: token.clone() });
            let (header, answer) = answered(port, across_elections(port, || Operation::Write(login.clone())).await?)?;
            let AuthAnswer::LoggedIn { revision: now, after } = answer else { return Err(mixed_up(&Answer::Done)) };
            // Retry if the auth revision changed, because the password may have changed too.
            if now == revision {
                let token = port.logins.finish_token(&token, &name, revision, after).map_err(Status::unknown)?;
                return Ok(Response::new(pb::AuthenticateResponse { header, token }));
            }
        }
    }

    async fn auth_status(&self, request: Request<pb::AuthStatusRequest>) -> Result<Response<pb::AuthStatusResponse>, Status> {
        let (header, answer) = self.ask(&request, AuthRequest::Status).await?;
        let AuthAnswer::Status { enabled, revision } = answer else { return Err(mixed_up(&Answer::Done)) };
        Ok(Response::new(pb::AuthStatusResponse { header, enabled, auth_revision: revision }))
    }

    async fn auth_enable(&self, request: Request<pb::AuthEnableRequest>) -> Result<Response<pb::AuthEnableResponse>, Status> {
        let header = self.have_done(&request, AuthRequest::Enable).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    async fn auth_disable(&self, request: Request<pb::AuthDisableRequest>) -> Result<Response<pb::AuthDisableResponse>, Status> {
        let header = self.have_done(&request, AuthRequest::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    async fn user_add(&self, request: Request<pb::AuthUserAddRequest>) -> Result<Response<pb::AuthUserAddResponse>, Status> {
        let pb::AuthUserAddRequest { name, password, options, .. } = request.get_ref();
        let no_password = options.is_some_and(|options| options.no_password);
        let asked = |hash| AuthRequest::UserAdd { name: name.clone().into(), password: Some(hash), no_password };
        let header = if no_password {
            self.have_done(&request, asked(PasswordHash::default())).await?
        } else {
            self.with_hash(&request, password, asked).await?
        };
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    async fn user_get(&self, request: Request<pb::AuthUserGetRequest>) -> Result<Response<pb::AuthUserGetResponse>, Status> {
        let name = request.get_ref().name.clone().into();
        let (header, answer) = self.ask(&request, AuthRequest::UserGet { name }).await?;
        Ok(Response::new(pb::AuthUserGetResponse { header, roles: texts(answer) }))
    }

    async fn user_list(&self, request: Request<pb::AuthUserListRequest>) -> Result<Response<pb::AuthUserListResponse>, Status> {
        let (header, answer) = self.ask(&request, AuthRequest::UserList).await?;
        Ok(Response::new(pb::AuthUserListResponse { header, users: texts(answer) }))
    }

    async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Result<Response<pb::AuthUserDeleteResponse>, Status> {
        let name = request.get_ref().name.clone().into();
        let header = self.have_done(&request, AuthRequest::UserDelete { name }).await?;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Result<Response<pb::AuthUserChangePasswordResponse>, Status> {
        let pb::AuthUserChangePasswordRequest { name, password, .. } = request.get_ref();
        let asked = |hash| AuthRequest::UserChangePassword { name: name.clone().into(), password: Some(hash) };
        let header = if password.is_empty() {
            // As in etcd, a user whose password is set to empty can no longer authenticate.
            self.have_done(&request, asked(PasswordHash::default())).await?
        } else {
            self.with_hash(&request, password, asked).await?
        };
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Result<Response<pb::AuthUserGrantRoleResponse>, Status> {
        let pb::AuthUserGrantRoleRequest { user, role } = request.get_ref().clone();
        let header = self.have_done(&request, AuthRequest::UserGrantRole { user: user.into(), role: role.into() }).await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Result<Response<pb::AuthUserRevokeRoleResponse>, Status> {
        let pb::AuthUserRevokeRoleRequest { name, role } = request.get_ref().clone();
        let header = self.have_done(&request, AuthRequest::UserRevokeRole { user: name.into(), role: role.into() }).await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    async fn role_add(&self, request: Request<pb::AuthRoleAddRequest>) -> Result<Response<pb::AuthRoleAddResponse>, Status> {
        let name = request.get_ref().name.clone().into();
        let header = self.have_done(&request, AuthRequest::RoleAdd { name }).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    async fn role_get(&self, request: Request<pb::AuthRoleGetRequest>) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        let name = request.get_ref().role.clone().into();
        let (header, answer) = self.ask(&request, AuthRequest::RoleGet { name }).await?;
        let AuthAnswer::Permissions(permissions) = answer else { return Err(mixed_up(&Answer::Done)) };
        let perm = permissions.into_iter().map(authpb::Permission::from).collect();
        Ok(Response::new(pb::AuthRoleGetResponse { header, perm }))
    }

    async fn role_list(&self, request: Request<pb::AuthRoleListRequest>) -> Result<Response<pb::AuthRoleListResponse>, Status> {
        let (header, answer) = self.ask(&request, AuthRequest::RoleList).await?;
        Ok(Response::new(pb::AuthRoleListResponse { header, roles: texts(answer) }))
    }

    async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Result<Response<pb::AuthRoleDeleteResponse>, Status> {
        let name = request.get_ref().role.clone().into();
        let header = self.have_done(&request, AuthRequest::RoleDelete { name }).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Result<Response<pb::AuthRoleGrantPermissionResponse>, Status> {
        let pb::AuthRoleGrantPermissionRequest { name, perm } = request.get_ref().clone();
        let asked = AuthRequest::RoleGrantPermission { name: name.into(), permission: perm.map(Into::into) };
        let header = self.have_done(&request, asked).await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Result<Response<pb::AuthRoleRevokePermissionResponse>, Status> {
        let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = request.get_ref().clone();
        let header = self.have_done(&request, AuthRequest::RoleRevokePermission { name: role.into(), key, range_end }).await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}
