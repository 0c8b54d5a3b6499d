//! Observes a call from its request message until its response is sent or the call is canceled, on
//! every transport.
//!
//! A fast call costs two clock reads. The key, the user and the phases are worked out only for a
//! call that is logged or sampled.

mod load;
mod slow;

use super::methods::{Method, MethodClass};
use crate::auth::TokenLookup;
use crate::listen::caller::token;
use crate::listen::context::ClientServiceContext;
use crate::net::acceptor::ClientCertificateUser;
use crate::request_log::audit::{AuditEvent, Origin, Outcome};
use crate::request_log::changes::Change;
use crate::request_log::progress::{self, Progress};
use crate::request_log::{admin, attempts};
use bytes::Bytes;
use cli::logging::ADMINISTRATIVE;
use etcd_wire::pb::etcdserverpb::AuthenticateRequest;
use std::borrow::Cow;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;
use tonic::Status;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};
use tracing::level_filters::LevelFilter;
use tracing::{debug, info, warn};

/// Maximum size of a request message that is kept while its handler runs. No budget covers it.
const KEPT_BYTES_MAX: usize = 16 << 10;

/// The other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) address: SocketAddr,
    pub(crate) certificate_user: Option<ClientCertificateUser>,
}

/// Logs its call on drop. Without a result, the call counts as canceled.
pub(crate) struct CallObserver<'a> {
    ctx: Cow<'a, Arc<ClientServiceContext>>,
    method: Cow<'a, Arc<Method>>,
    client: Cow<'a, Client>,
    /// `None` until the request message has arrived.
    progress: Option<Progress>,
    /// Present if the call is audited.
    origin: Option<Arc<Origin>>,
    /// Kept only if auth is enabled.
    token: Option<AsciiMetadataValue>,
    /// Resolved in advance for a call that may invalidate its token.
    user: Option<Bytes>,
    /// Empty once `summary` replaces it.
    message: Bytes,
    summary: Option<Box<RequestSummary>>,
    request_bytes: usize,
    /// Whether the audit record and the administrative line have been dealt with.
    is_recorded: bool,
    sending_since: Option<Instant>,
    /// The size of the response.
    result: Option<Result<usize, Status>>,
}

struct RequestSummary {
    text: String,
    key: Vec<u8>,
    attempted: Vec<Change>,
    /// The audit record if the call is denied and `attempted` is empty.
    read: Option<Change>,
}

impl<'a> CallObserver<'a> {
    pub(crate) fn borrowing(
        ctx: &'a Arc<ClientServiceContext>,
        method: &'a Arc<Method>,
        client: &'a Client,
    ) -> Self {
        CallObserver::new(Cow::Borrowed(ctx), Cow::Borrowed(method), Cow::Borrowed(client))
    }

    /// An observer that can move into a response body.
    pub(crate) fn owning(
        ctx: &Arc<ClientServiceContext>,
        method: &Arc<Method>,
        client: &Client,
    ) -> Box<Self> {
        Box::new(CallObserver::new(
            Cow::Owned(ctx.clone()),
            Cow::Owned(method.clone()),
            Cow::Owned(client.clone()),
        ))
    }

    fn new(
        ctx: Cow<'a, Arc<ClientServiceContext>>,
        method: Cow<'a, Arc<Method>>,
        client: Cow<'a, Client>,
    ) -> Self {
        CallObserver {
            ctx,
            method,
            client,
            progress: None,
            origin: None,
            token: None,
            user: None,
            message: Bytes::new(),
            summary: None,
            request_bytes: 0,
            is_recorded: false,
            sending_since: None,
            result: None,
        }
    }

    /// Starts the clock. A message that is not admitted may be too expensive to decode.
    pub(super) fn begin(&mut self, metadata: &MetadataMap, message: &Bytes, is_admitted: bool) {
        self.progress = Some(Progress::start());
        self.set_credentials(metadata);
        self.message = message.clone();
        self.request_bytes = message.len();
        if self.method.class == MethodClass::Administrative {
            self.user = self.user();
        }
        if let Some(audit) = &self.ctx.audit
            && self.method.class != MethodClass::Read
        {
            self.origin = Some(audit.origin(self.name(), self.client.address, self.user()));
        }
        if !is_admitted || message.len() > KEPT_BYTES_MAX {
            self.summarize(is_admitted);
        }
    }

    pub(super) fn set_credentials(&mut self, metadata: &MetadataMap) {
        if self.ctx.authenticator.is_enabled() {
            self.token = token(metadata).cloned();
        }
    }

    pub(super) fn origin(&self) -> Option<Arc<Origin>> {
        self.origin.clone()
    }

    /// Runs the call's handler.
    pub(super) fn track<F: Future>(
        &mut self,
        handler: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        progress::track(&mut self.progress, handler)
    }

    /// Records that the handler has returned, and that the client may take arbitrarily long to read
    /// the response.
    pub(crate) fn begin_sending(&mut self) {
        self.sending_since = Some(Instant::now());
        self.summarize(true);
    }

    pub(crate) fn finish(&mut self, result: Result<usize, &Status>) {
        self.record(result.err());
        if let Err(error) = result
            && self.name() == "Authenticate"
            && Outcome::of(Some(error)) == Outcome::Denied
        {
            self.log_failed_authentication(error);
        }
        self.result = Some(result.map_err(Status::clone));
    }

    /// Counts one request of a watch, keep-alive or election stream, and logs it at debug level.
    pub(super) fn observe_stream_request(&self, message: &[u8]) {
        self.count_stream_request(message);
        debug!(
            remote = %self.client.address,
            user = self.user_text(),
            method = self.method.path,
            "request content" = self.method.request_text(message),
            "stream request"
        );
    }

    /// Writes the administrative line, and the audit records that no applied entry has produced.
    /// Only the first call has an effect.
    pub(super) fn record(&mut self, error: Option<&Status>) {
        if std::mem::replace(&mut self.is_recorded, true)
            || !self.may_be_recorded()
            || self.progress.is_none()
        {
            return;
        }

        let origin = self.origin.take();
        let is_administrative = self.method.class == MethodClass::Administrative;
        // The entries of a lock or a campaign do not show whether it was won.
        let is_audited =
            origin.as_ref().is_some_and(|origin| origin.is_recorded.load(Ordering::Relaxed))
                && !self.method.is_long_lived();
        if is_audited && !is_administrative {
            return;
        }

        let outcome = Outcome::of(error);
        let mut changes = match &mut self.summary {
            Some(summary) => std::mem::take(&mut summary.attempted),
            None => attempts::attempted(self.name(), &self.message),
        };
        if is_administrative && !changes.is_empty() {
            self.log_administrative(outcome, error);
        }

        if changes.is_empty() && outcome == Outcome::Denied {
            let summarized = self.summary.as_mut().and_then(|summary| summary.read.take());
            changes.push(summarized.unwrap_or_else(|| attempts::read(self.name(), &self.message)));
        }

        if let Some(audit) = &self.ctx.audit
            && !is_audited
            && !changes.is_empty()
        {
            let origin =
                origin.unwrap_or_else(|| audit.origin(self.name(), self.client.address, None));
            let user = self.user();
            let error = error.map(Status::message);
            audit.record(
                &AuditEvent {
                    origin: Some(&origin),
                    user: user.as_ref(),
                    outcome,
                    error,
                    index: None,
                    revision: None,
                },
                changes,
            );
        }
    }

    fn may_be_recorded(&self) -> bool {
        self.method.class == MethodClass::Administrative || self.ctx.audit.is_some()
    }

    fn log_administrative(&self, outcome: Outcome, error: Option<&Status>) {
        let method = self.name();
        let request = self.request_text();
        let remote = self.client.address;
        let user = self.user_text();
        let result = outcome.name();
        let error = error.map(|error| admin::text(error.message().as_bytes()));
        if error.is_none() {
            return info!(target: ADMINISTRATIVE, method, request, %remote, user, result, "administrative request");
        }
        let is_anonymous = user.is_none() && self.ctx.authenticator.is_enabled();
        let admitted = if is_anonymous {
            self.ctx.metrics.request_log.anonymous.admit(Instant::now())
        } else {
            Some(0)
        };
        if let Some(suppressed) = admitted {
            warn!(target: ADMINISTRATIVE, method, request, %remote, user, result, error, suppressed, "administrative request failed");
        }
    }

    fn log_failed_authentication(&self, error: &Status) {
        let Some(suppressed) = self.ctx.metrics.request_log.authentication.admit(Instant::now())
        else {
            return;
        };
        let request: AuthenticateRequest =
            prost::Message::decode(self.message.clone()).unwrap_or_default();
        let user = admin::text(request.name.as_bytes());
        let remote = self.client.address;
        warn!(user, %remote, error = error.message(), suppressed, "invalid authentication was requested");
    }

    /// Releases the request message.
    fn summarize(&mut self, may_decode: bool) {
        if self.summary.is_none() {
            let text = self.request_text();
            let key = load::request_key(self.method.path, &self.message).to_vec();
            let message = std::mem::take(&mut self.message);
            let message = if may_decode { message } else { Bytes::new() };
            let is_needed = !self.is_recorded && self.may_be_recorded();
            let attempted =
                if is_needed { attempts::attempted(self.name(), &message) } else { Vec::new() };
            let read = is_needed.then(|| attempts::read(self.name(), &message));
            self.summary = Some(Box::new(RequestSummary { text, key, attempted, read }));
        }
    }

    fn name(&self) -> &'static str {
        self.method.name.grpc_method
    }

    fn request_text(&self) -> String {
        self.summary
            .as_ref()
            .map_or_else(|| self.method.request_text(&self.message), |summary| summary.text.clone())
    }

    /// The token's user. Without a token, the name in the client certificate, even while auth is
    /// disabled.
    fn user(&self) -> Option<Bytes> {
        self.user.clone().or_else(|| {
            let Some(token) = &self.token else {
                return self.client.certificate_user.as_ref().map(|user| user.0.clone());
            };
            let token = token.to_str().ok()?;
            match self.ctx.authenticator.lookup(token.strip_prefix("Bearer ").unwrap_or(token)) {
                TokenLookup::User { name, .. } => Some(name),
                _ => None,
            }
        })
    }

    fn user_text(&self) -> Option<String> {
        self.user().map(|user| admin::text(&user))
    }
}

impl Drop for CallObserver<'_> {
    fn drop(&mut self) {
        if self.result.is_none() {
            self.finish(Err(&Status::cancelled("context canceled")));
        }
        let (Some(progress), Some(result)) = (&self.progress, &self.result) else { return };
        let took = progress.received.elapsed();
        self.count_call(progress.received + took, result.as_ref().map_or(0, |bytes| *bytes));
        if took > self.ctx.metrics.request_log.threshold_min || logs_every_request() {
            slow::log(self, progress, result, took);
        }
    }
}

pub(super) fn logs_every_request() -> bool {
    LevelFilter::current() >= LevelFilter::DEBUG
}
