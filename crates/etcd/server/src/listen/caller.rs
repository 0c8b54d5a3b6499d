//! The per-call context. Each request is authorized against the caller's identity.
//!
//! ```text
//!   token (metadata) ───────────────┐
//!   certificate name (extensions) ──┴─▶ CallerIdentity ──▶ entry header or query ──▶ permission check in keyspace
//! ```
//!
//! Credentials are ignored while auth is disabled.
//!
//! Rare branches are boxed: a future is as large as its largest branch, and every call pays to move
//! and store it.

use super::context::{
    ClientServiceContext, keyspace_error_status, known_error, replica_error_status,
};
use super::limits::retry::overloaded;
use super::reads::unchecked;
use crate::auth::{RetainedLogin, TokenLookup};
use crate::budget::Reservation;
use crate::net::acceptor::ClientCertificateUser;
use crate::request_log::audit::Origin;
use crate::shared::handle::{
    NoResponse, Operation, REQUEST_OVERHEAD_BYTES, ResultSender, machine_response,
};
use crate::shared::views::ViewSender;
use bytes::Bytes;
use etcd_wire::error::KnownError;
use keyspace::{AuthRequest, Caller, Command, KeyspaceResponse, PermissionQuery, Query};
use replica::Rejection;
use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tonic::{Request, Status};
use tracing::warn;

/// Metadata keys for the auth token: one for Go clients, one for plain HTTP.
pub(super) const TOKEN_KEYS: [&str; 2] = ["token", "authorization"];

/// Minimum interval between warnings about anonymous requests.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The auth token of a call, with an optional `Bearer` prefix.
pub(super) fn token(metadata: &MetadataMap) -> Option<&AsciiMetadataValue> {
    TOKEN_KEYS.iter().find_map(|key| metadata.get(*key).filter(|token| token.to_str().is_ok()))
}

/// The unverified credentials that a call carries.
#[derive(Clone, Default)]
struct Credentials {
    token: Option<String>,
    name: Option<Bytes>,
    /// Present in a long call with a token.
    login: Option<Arc<RetainedLogin>>,
}

/// The identity of the caller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CallerIdentity {
    /// The user name. Empty for an anonymous caller.
    pub(super) user: Bytes,
    /// See [`Query::AsUser`].
    pub(super) revision: Option<u64>,
}

impl CallerIdentity {
    pub(super) fn anonymous() -> CallerIdentity {
        CallerIdentity { user: Bytes::new(), revision: Some(0) }
    }

    pub(super) fn is_anonymous(&self) -> bool {
        self.revision == Some(0)
    }
}

/// The shared service context plus the caller's credentials.
#[derive(Clone)]
pub(crate) struct CallerContext {
    ctx: Arc<ClientServiceContext>,
    credentials: Credentials,
    /// Present if the call is audited.
    origin: Option<Arc<Origin>>,
    result_tx: Option<ResultSender>,
}

impl Deref for CallerContext {
    type Target = ClientServiceContext;

    fn deref(&self) -> &ClientServiceContext {
        &self.ctx
    }
}

impl CallerContext {
    /// For a handler of a generated service trait, which receives the audit origin and the
    /// connection's context as extensions of its request.
    pub(super) fn for_request<T>(
        ctx: &Arc<ClientServiceContext>,
        request: &Request<T>,
    ) -> CallerContext {
        CallerContext::new(
            request.extensions().get().unwrap_or(ctx),
            request,
            request.extensions().get(),
        )
    }

    pub(super) fn new<T>(
        ctx: &Arc<ClientServiceContext>,
        request: &Request<T>,
        origin: Option<&Arc<Origin>>,
    ) -> CallerContext {
        let token = token(request.metadata()).and_then(|token| token.to_str().ok());
        let token = token.map(|token| token.strip_prefix("Bearer ").unwrap_or(token).to_owned());
        let name = request
            .extensions()
            .get::<ClientCertificateUser>()
            .map(|ClientCertificateUser(name)| name.clone());
        CallerContext {
            ctx: ctx.clone(),
            credentials: Credentials { token, name, login: None },
            origin: origin.cloned(),
            result_tx: None,
        }
    }

    /// For a call that may outlast its token: see [`crate::auth::Authenticator::lookup_retained`].
    pub(super) fn for_long_call(&self) -> CallerContext {
        let mut ctx = self.clone();
        if let Some(token) = &ctx.credentials.token {
            self.authenticator
                .lookup_retained(token, ctx.credentials.login.get_or_insert_default());
        }
        ctx
    }

    /// For cleaning up after the call. Acts as the same user, even if the token expires meanwhile.
    pub(super) fn for_cleanup(&self) -> CallerContext {
        let credentials = match self.identify_locally() {
            Ok(Some(caller)) if !caller.is_anonymous() => {
                Credentials { name: Some(caller.user), ..Credentials::default() }
            }
            _ => self.credentials.clone(),
        };
        CallerContext { credentials, ..self.clone() }
    }

    /// A context whose transactions also report their results to `result_tx`.
    pub(super) fn tracked(&self, result_tx: ResultSender) -> CallerContext {
        CallerContext { result_tx: Some(result_tx), ..self.clone() }
    }

    /// The call to which the audit log attributes the caller's writes.
    pub(super) fn origin(&self) -> Option<&Arc<Origin>> {
        self.origin.as_ref()
    }

    /// Resolves the caller's identity. Returns `None` if auth is disabled.
    pub(super) async fn identify(&self) -> Result<Option<CallerIdentity>, Status> {
        let lookup = match self.identify_locally() {
            Ok(identity) => return Ok(identity),
            Err(lookup) => lookup,
        };
        if let TokenLookup::Unknown { issued_index: after } = lookup
            && after >= self.status.status().applied.index
        {
            // The token may have been issued by a member that is further ahead. Catch up first.
            let caught_up =
                Box::pin(self.retry_on_leader_change(|| self.handle.wait_read_index())).await;
            caught_up.map_err(|reason| replica_error_status(reason, true))?;
        }
        self.identify_locally().map_err(|_| known_error(KnownError::InvalidAuthToken))
    }

    /// Like [`Self::identify`], but uses only local state. The error is the result of the token
    /// lookup.
    pub(super) fn identify_locally(&self) -> Result<Option<CallerIdentity>, TokenLookup> {
        if !self.authenticator.is_enabled() {
            return Ok(None);
        }
        if let Some(token) = &self.credentials.token {
            let lookup = match &self.credentials.login {
                Some(login) => self.authenticator.lookup_retained(token, login),
                None => self.authenticator.lookup(token),
            };
            return match lookup {
                TokenLookup::User { name, revision } => {
                    self.activity.set_user(&name);
                    Ok(Some(CallerIdentity { user: name, revision }))
                }
                unknown => Err(unknown),
            };
        }
        Ok(Some(match &self.credentials.name {
            Some(name) => CallerIdentity { user: name.clone(), revision: None },
            None => CallerIdentity::anonymous(),
        }))
    }

    /// Executes a command as the caller. The replica checks the permissions.
    pub(super) async fn submit(&self, command: Command) -> Result<KeyspaceResponse, Status> {
        self.write(command, None).await
    }

    /// Like [`Self::submit`]. A command that reads keys needs `view`: see
    /// [`super::reads::deferred`].
    pub(super) async fn write(
        &self,
        command: Command,
        view: Option<ViewSender>,
    ) -> Result<KeyspaceResponse, Status> {
        let command = if self.authenticator.is_enabled() {
            Box::pin(self.authorize_command(command)).await?
        } else {
            command
        };
        let bytes = REQUEST_OVERHEAD_BYTES + command.bytes();
        let operation = match view {
            Some(view) => Operation::DeferrableWrite(command, view),
            None => Operation::Write(command),
        };
        let timer = self.time_write(&operation);

        let admitted = match self
            .budgets
            .writes
            .try_reserve(bytes)
            .and_then(|write| Some((write, self.budgets.queue.try_reserve(1)?)))
        {
            Some(admitted) => Ok(admitted),
            None => Box::pin(self.wait_to_write(bytes)).await,
        };
        let outcome = match admitted {
            Ok((_write, slot)) => self
                .handle
                .send(operation, Some(slot), self.origin(), self.result_tx.clone())
                .await
                .and_then(machine_response),
            Err(reason) => Err(reason),
        };

        if let Some(timer) = timer {
            // As in etcd, a write succeeds once it is applied, whatever its result.
            timer.finish(outcome.is_ok());
        }

        let result = outcome.map_err(|reason| replica_error_status(reason, false))?;
        result.map_err(keyspace_error_status)
    }

    /// Waits behind the connection's earlier writes, for at most the request timeout.
    async fn wait_to_write(&self, bytes: usize) -> Result<(Reservation, Reservation), NoResponse> {
        let admitted = async {
            (self.budgets.writes.reserve(bytes).await, self.budgets.queue.reserve(1).await)
        };
        timeout(self.config.request_timeout(), admitted).await.map_err(|_| {
            self.metrics.proposal_failed();
            NoResponse::Rejected(Rejection::NeverSent)
        })
    }

    /// Runs a serializable or linearizable query as the caller.
    pub(super) async fn read(
        &self,
        query: Query,
        serializable: bool,
    ) -> Result<KeyspaceResponse, Status> {
        let query = self.query_with_identity(query).await?;
        let has_identity = matches!(query, Query::AsUser { .. });
        let response = unchecked::read(self, query, serializable).await?;
        if !has_identity {
            self.reject_if_auth_enabled().await?;
        }
        Ok(response)
    }

    /// Runs a key query on the current thread against local state. Returns `None` if it is too
    /// expensive.
    pub(super) async fn try_read_inline(
        &self,
        query: &Query,
    ) -> Result<Option<KeyspaceResponse>, Status> {
        if let Some(CallerIdentity { user, revision }) = self.identify().await? {
            return unchecked::try_read_inline(
                self,
                &Query::AsUser { user, revision, query: Box::new(query.clone()) },
            )
            .await;
        }
        let response = unchecked::try_read_inline(self, query).await?;
        self.reject_if_auth_enabled().await?;
        Ok(response)
    }

    /// Attaches the caller's identity to a query if auth is enabled.
    pub(super) async fn query_with_identity(&self, query: Query) -> Result<Query, Status> {
        Ok(match self.identify().await? {
            Some(CallerIdentity { user, revision }) => {
                Query::AsUser { user, revision, query: Box::new(query) }
            }
            None => query,
        })
    }

    /// Rejects the result of a query that carried no identity if auth has been enabled in the
    /// meantime: the query may have read state that requires permissions. A client with a token
    /// retries automatically.
    pub(super) async fn reject_if_auth_enabled(&self) -> Result<(), Status> {
        match self.identify().await? {
            None => Ok(()),
            Some(caller) => Err(known_error(if caller.is_anonymous() {
                KnownError::UserEmpty
            } else {
                KnownError::AuthOldRevision
            })),
        }
    }

    /// Attaches the caller's identity to a command. If members might disagree about its
    /// permissions, checks them locally first.
    async fn authorize_command(&self, command: Command) -> Result<Command, Status> {
        if let Command::Auth(request) = &command
            && !matches!(request, AuthRequest::Authenticate { .. } | AuthRequest::Status)
        {
            self.require_current_password()?;
        }
        if self.authenticator.has_alarm() || command.authorization_may_diverge() {
            self.require(PermissionQuery::Write(Box::new(command.clone()))).await?;
        }
        Ok(match self.identify().await? {
            Some(CallerIdentity { user, revision }) if revision != Some(0) => {
                let revision = revision.unwrap_or_else(|| self.authenticator.revision());
                Command::AsUser(Caller { user, revision }, Box::new(command))
            }
            _ => command,
        })
    }

    /// Guards administrative requests against a token whose password may have changed. Other
    /// requests accept it, because a client that cannot authenticate again would lose its leases.
    fn require_current_password(&self) -> Result<(), Status> {
        match &self.credentials.token {
            Some(token) if self.authenticator.may_have_old_password(token) => {
                Err(known_error(KnownError::InvalidAuthToken))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the caller may read the member list, the status or the alarms.
    /// `--anonymous-cluster-info` ignores the token entirely, because clients that need the flag
    /// also send expired ones.
    pub(super) async fn require_cluster_info(&self, method: &str) -> Result<(), Status> {
        if self.config.anonymous_cluster_info
            || !self.identify().await?.is_some_and(|caller| caller.is_anonymous())
        {
            return Ok(());
        }
        let mut warning_at = self.anonymous_warning_at.lock().expect("lock is not poisoned");
        if warning_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warning_at = Some(Instant::now());
            warn!(
                method,
                "rejected an unauthenticated request for cluster information; if the client cannot \
                 authenticate first, like Patroni up to 4.1.0, start every member with \
                 --anonymous-cluster-info"
            );
        }
        Err(known_error(KnownError::UserEmpty))
    }

    /// Checks a permission against this member's state.
    pub(super) async fn require(&self, permission: PermissionQuery) -> Result<(), Status> {
        match self.identify().await? {
            None => Ok(()),
            Some(caller) if permission == PermissionQuery::Authenticated => {
                if caller.is_anonymous() { Err(known_error(KnownError::UserEmpty)) } else { Ok(()) }
            }
            Some(CallerIdentity { user, revision }) => {
                if permission == PermissionQuery::Root {
                    self.require_current_password()?;
                }

                let query = Query::AsUser {
                    user,
                    revision,
                    query: Box::new(Query::CheckPermission(permission)),
                };
                let denial = match unchecked::read_on_replica(self, query.clone(), true).await {
                    Ok(_) => return Ok(()),
                    Err(denial) => denial,
                };
                // Another member may have acknowledged a grant that is not yet applied locally.
                // Catch up and check again.
                match Box::pin(self.retry_on_leader_change(|| self.handle.wait_read_index())).await
                {
                    Ok(()) => unchecked::read_on_replica(self, query, true).await.map(drop),
                    Err(NoResponse::Rejected(Rejection::TooManyRequests)) => Err(overloaded()),
                    Err(_) => Err(denial),
                }
            }
        }
    }
}
