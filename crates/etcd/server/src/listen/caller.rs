//! The per-call context. Each request is authorized against the caller's identity.
//!
//! ```text
//!   token (metadata) ───────────────┐
//!   certificate name (extensions) ──┴─▶ CallerIdentity ──▶ entry header or query ──▶ permission check in keyspace
//! ```
//!
//! Credentials are ignored while auth is disabled.
//!
//! Rare branches are boxed: a future is as large as its largest branch, and every call pays to move and store it.

use super::context::{ClientServiceContext, known};
use crate::auth::TokenLookup;
use crate::net::acceptor::ClientCertificateUser;
use crate::shared::handle::Operation;
use crate::shared::unsent::AnswerReservation;
use crate::shared::views::ViewSender;
use bytes::Bytes;
use etcd_wire::error::KnownError;
use keyspace::{Answer, Caller, Command, PermissionQuery, Query};
use std::ops::Deref;
use std::sync::Arc;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status};

/// Metadata keys for the auth token: one for Go clients, one for plain HTTP.
pub(super) const TOKEN_KEYS: [&str; 2] = ["token", "authorization"];

/// The unverified credentials that a call carries.
#[derive(Clone, Default)]
struct Credentials {
    token: Option<String>,
    name: Option<Bytes>,
}

/// The identity of the caller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CallerIdentity {
    /// The user name. Empty for an anonymous caller.
    pub(super) user: Bytes,
    /// See [`Query::By`].
    pub(super) revision: Option<u64>,
}

impl CallerIdentity {
    pub(super) fn nobody() -> CallerIdentity {
        CallerIdentity { user: Bytes::new(), revision: Some(0) }
    }

    fn is_nobody(&self) -> bool {
        self.revision == Some(0)
    }
}

/// The shared service context plus the caller's credentials.
#[derive(Clone)]
pub(crate) struct ContextWithCredentials {
    port: Arc<ClientServiceContext>,
    credentials: Credentials,
}

impl Deref for ContextWithCredentials {
    type Target = ClientServiceContext;

    fn deref(&self) -> &ClientServiceContext {
        &self.port
    }
}

impl ContextWithCredentials {
    pub(super) fn of<T>(port: &Arc<ClientServiceContext>, request: &Request<T>) -> ContextWithCredentials {
        ContextWithCredentials::from_call(port, request.metadata(), request.extensions())
    }

    fn from_call(port: &Arc<ClientServiceContext>, metadata: &MetadataMap, extensions: &Extensions) -> ContextWithCredentials {
        let token = TOKEN_KEYS.iter().find_map(|key| metadata.get(*key)?.to_str().ok());
        let token = token.map(|token| token.strip_prefix("Bearer ").unwrap_or(token).to_owned());
        let name = extensions.get::<ClientCertificateUser>().map(|ClientCertificateUser(name)| name.clone());
        ContextWithCredentials { port: port.clone(), credentials: Credentials { token, name } }
    }

    /// Resolves the caller's identity. Returns `None` if auth is disabled.
    pub(super) async fn identify(&self) -> Result<Option<CallerIdentity>, Status> {
        if let Err(TokenLookup::Unknown { after }) = self.look()
            && after >= self.board.status().applied.index
        {
            // The token may have been issued by a member that is further ahead. Catch up first.
            Box::pin(self.port.confirm(0)).await?;
        }
        self.look().map_err(|_| known(KnownError::InvalidAuthToken))
    }

    /// Like [`Self::identify`], but uses only local state. The error is the result of the token lookup.
    pub(super) fn look(&self) -> Result<Option<CallerIdentity>, TokenLookup> {
        if !self.logins.are_needed() {
            return Ok(None);
        }
        if let Some(token) = &self.credentials.token {
            return match self.logins.find(token) {
                TokenLookup::User { name, revision } => Ok(Some(CallerIdentity { user: name, revision })),
                unknown => Err(unknown),
            };
        }
        Ok(Some(match &self.credentials.name {
            Some(name) => CallerIdentity { user: name.clone(), revision: None },
            None => CallerIdentity::nobody(),
        }))
    }

    /// Submits an operation as the caller. The replica checks the permissions.
    pub(super) async fn ask(&self, what: Operation) -> Result<Answer, Status> {
        self.ask_for_much(what).await.map(|(answer, _)| answer)
    }

    /// Like [`Self::submit`], and also returns the response's memory reservation.
    pub(super) async fn ask_for_much(&self, what: Operation) -> Result<(Answer, AnswerReservation), Status> {
        match what {
            Operation::Write(command) => self.write(command, None).await,
            Operation::Read(query) => self.read_much(query, false).await,
            Operation::ReadHere(query) => self.read_much(query, true).await,
            other => self.port.ask_for_much(other).await,
        }
    }

    /// Executes a command as the caller. A command that may read key ranges needs `view`: see [`super::reads::deferred`].
    pub(super) async fn write(&self, command: Command, view: Option<ViewSender>) -> Result<(Answer, AnswerReservation), Status> {
        let command = if self.logins.are_needed() { Box::pin(self.check_and_sign(command)).await? } else { command };
        let what = match view {
            Some(view) => Operation::DeferrableWrite(command, view),
            None => Operation::Write(command),
        };
        self.port.ask_for_much(what).await
    }

    /// Runs a serializable or linearizable query as the caller.
    pub(super) async fn read(&self, query: Query, here: bool) -> Result<Answer, Status> {
        self.read_much(query, here).await.map(|(answer, _)| answer)
    }

    /// Like [`Self::read`], and also returns the response's memory reservation.
    pub(super) async fn read_much(&self, query: Query, here: bool) -> Result<(Answer, AnswerReservation), Status> {
        let query = self.signed_query(query).await?;
        let is_signed = matches!(query, Query::By { .. });
        let answer = self.port.read_much(query, here).await?;
        if !is_signed {
            self.refuse_if_judged().await?;
        }
        Ok(answer)
    }

    /// Runs a key query on the current thread against local state. Returns `None` if it is too expensive.
    pub(super) async fn read_quickly(&self, query: &Query) -> Result<Option<(Answer, AnswerReservation)>, Status> {
        if let Some(CallerIdentity { user, revision }) = self.identify().await? {
            return self.port.read_quickly(&Query::By { user, revision, query: Box::new(query.clone()) }).await;
        }
        let answer = self.port.read_quickly(query).await?;
        self.refuse_if_judged().await?;
        Ok(answer)
    }

    /// Attaches the caller's identity to a query if auth is enabled.
    pub(super) async fn signed_query(&self, query: Query) -> Result<Query, Status> {
        Ok(match self.identify().await? {
            Some(CallerIdentity { user, revision }) => Query::By { user, revision, query: Box::new(query) },
            None => query,
        })
    }

    /// Rejects the result of a query that carried no identity if auth has been enabled in the meantime: the query may have read
    /// state that requires permissions. A client with a token retries automatically.
    pub(super) async fn refuse_if_judged(&self) -> Result<(), Status> {
        match self.identify().await? {
            None => Ok(()),
            Some(caller) => Err(known(if caller.is_nobody() { KnownError::UserEmpty } else { KnownError::AuthOldRevision })),
        }
    }

    /// Attaches the caller's identity to a command. If members might disagree about its permissions, checks them locally first.
    async fn check_and_sign(&self, command: Command) -> Result<Command, Status> {
        if self.logins.is_alarmed() || command.is_judged_differently() {
            self.require(PermissionQuery::Write(Box::new(command.clone()))).await?;
        }
        Ok(match self.identify().await? {
            Some(CallerIdentity { user, revision }) if revision != Some(0) => {
                let revision = revision.unwrap_or_else(|| self.logins.revision());
                Command::By(Caller { user, revision }, Box::new(command))
            }
            _ => command,
        })
    }

    /// Checks a permission against this member's state.
    pub(super) async fn require(&self, right: PermissionQuery) -> Result<(), Status> {
        match self.identify().await? {
            None => Ok(()),
            Some(caller) if right == PermissionQuery::LoggedIn => {
                if caller.is_nobody() {
                    Err(known(KnownError::UserEmpty))
                } else {
                    Ok(())
                }
            }
            Some(CallerIdentity { user, revision }) => {
                let question = Query::By { user, revision, query: Box::new(Query::May(right)) };
                let refused = match self.port.read(question.clone(), true).await {
                    Ok(_) => return Ok(()),
                    Err(refused) => refused,
                };
                // Another member may have acknowledged a grant that is not yet applied locally. Catch up and check again.
                if self.port.confirm(0).await.is_err() {
                    return Err(refused);
                }
                self.port.read(question, true).await.map(drop)
            }
        }
    }
}
