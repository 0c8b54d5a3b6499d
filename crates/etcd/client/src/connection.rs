//! Sends requests to a cluster, with failover between endpoints.
//!
//! A client keeps one connection. To open it, the client dials the endpoints in order, without
//! waiting long for any of them, and uses the first member that responds. So no write is sent to a
//! member that was already dead or hung.
//!
//! A failed read is retried on the next endpoint. A write is retried only if it cannot have been
//! applied.

pub(crate) mod endpoint;
mod policy;
mod session;
mod transport;
pub(crate) mod watcher;

pub(crate) use policy::{DEADLINE_EXCEEDED, KeepAlive, Policy};
pub(crate) use session::{Session, describe};
pub(crate) use transport::API_VERSION;

use crate::args::options::{ConnectionArgs, TlsArgs};
use crate::dialect::Dialect;
use crate::error::{Error, ErrorKind, Result};
use anyhow::anyhow;
use endpoint::Endpoint;
use etcd_wire::pb::etcdserverpb::{StatusRequest, StatusResponse};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use policy::{LEARNER, NO_LEADER, OLD_AUTH_REVISION, STALE_TOKEN, USER_EMPTY};
use session::{Credentials, require_leader};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error as _;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use tonic::{Code, ConnectError, Response, Status};

/// Maximum number of new tokens for one request.
const TOKEN_RENEWALS_MAX: u32 = 20;

pub(crate) type RpcResult<T> = Result<Response<T>, Status>;

/// Clones share the connection.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) policy: Policy,
    credentials: Option<Credentials>,
    current: Rc<RefCell<Current>>,
}

#[derive(Clone, Default)]
struct Current {
    /// The endpoint of the session, or the one to dial first.
    index: usize,
    session: Option<Session>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    Read,
    Write,
}

/// Why an attempt on one endpoint failed.
enum Failure {
    /// The request must not be retried.
    Fatal(Error),
    /// The member is up, and may serve the request after an election.
    NoLeader(String),
    /// Another endpoint may serve the request.
    Unavailable(String),
    /// Only a voting member serves the request.
    Learner,
}

/// The endpoints that have failed in one pass, by index.
type Failures = BTreeMap<usize, Failure>;

/// Repeats a request for as long as the cluster is unavailable.
pub(crate) async fn until_available<T>(request: impl AsyncFn() -> Result<T>) -> Result<T> {
    let mut has_warned = false;
    loop {
        match request().await {
            Err(error) if error.is_retryable => {
                if !std::mem::replace(&mut has_warned, true) {
                    eprintln!(
                        "Warning: waiting for the cluster: {}",
                        error.cause.unwrap_or(error.message)
                    );
                }
                sleep(Policy::ETCDCTL.retry_delay).await;
            }
            result => return result,
        }
    }
}

impl Client {
    /// Resolves the endpoints and credentials, which may prompt for a password. Does not connect.
    pub(crate) fn new(args: &ConnectionArgs, policy: Policy) -> Result<Client> {
        let endpoints = match policy.dialect {
            Dialect::Quorate => Endpoint::discover(&args.endpoints, &args.tls),
            Dialect::Etcdctl if args.endpoints.is_empty() => {
                return Err(Error::new(
                    ErrorKind::BadConnection,
                    "etcdclient: no available endpoints",
                ));
            }
            Dialect::Etcdctl => Endpoint::parse_leniently(args),
        };
        let endpoints = endpoints.map_err(Error::usage)?;
        let credentials = session::credentials(args)?;
        if credentials.is_some()
            && args.tls.imply_tls()
            && let Some(endpoint) = endpoints.iter().find(|endpoint| endpoint.is_plaintext())
        {
            return Err(Error::usage(format!(
                "{endpoint} would get the credentials in plaintext, despite the TLS options; use \
                 https://, or remove the TLS options and their ETCDCTL_* variables"
            )));
        }

        let is_plaintext = policy.dialect == Dialect::Quorate
            && endpoints.iter().all(|endpoint| endpoint.tls.is_none());
        if is_plaintext && args.tls != TlsArgs::default() && args.tls.differs_from_environment() {
            eprintln!(
                "quorate: warning: the TLS options have no effect, because no endpoint starts with \
                 https://"
            );
        }
        Ok(Client { endpoints, policy, credentials, current: Rc::default() })
    }

    /// Whether this client has credentials that it sends only over TLS.
    pub(crate) fn protects_credentials(&self) -> bool {
        self.credentials.is_some() && self.endpoints.iter().all(|endpoint| endpoint.tls.is_some())
    }

    /// Returns one client per endpoint.
    pub(crate) fn split(&self) -> Vec<Client> {
        self.endpoints
            .iter()
            .map(|endpoint| Client { endpoints: vec![endpoint.clone()], ..self.starting_at(0) })
            .collect()
    }

    /// Returns a client with its own connection, preferably to the endpoint at `index` modulo their
    /// number.
    pub(crate) fn starting_at(&self, index: usize) -> Client {
        Client { current: Rc::new(RefCell::new(Current { index, session: None })), ..self.clone() }
    }

    /// Waits until a member has responded, without sending it a request.
    pub(crate) async fn connect(&self) -> Result {
        self.write(async |_| Ok(Response::new(()))).await
    }

    /// Returns `timeout` if there is another endpoint to try. Otherwise, giving up early gains
    /// nothing.
    pub(crate) fn step_timeout(&self, timeout: Duration) -> Duration {
        if self.endpoints.len() > 1 { timeout } else { Duration::MAX }
    }

    /// Sends a request that is safe to repeat.
    pub(crate) async fn read<T>(
        &self,
        request: impl AsyncFn(Session) -> RpcResult<T>,
    ) -> Result<T> {
        self.send(RequestKind::Read, request).await
    }

    /// Sends a request that must be applied at most once.
    pub(crate) async fn write<T>(
        &self,
        request: impl AsyncFn(Session) -> RpcResult<T>,
    ) -> Result<T> {
        self.send(RequestKind::Write, request).await
    }

    /// Connects to one endpoint and requests its status, without retries. The timeout applies to
    /// each step.
    pub(crate) async fn probe(
        &self,
        endpoint: &Endpoint,
        timeout: Duration,
    ) -> anyhow::Result<(Session, StatusResponse)> {
        let probe = async {
            let mut session = Session::anonymous(
                endpoint.dial(timeout, self.policy.keep_alive).await?,
                &self.policy,
            );
            if let Some(credentials) = self.credentials.clone() {
                session
                    .authenticate(credentials, timeout)
                    .await
                    .map_err(|status| anyhow!(describe(&status)))?;
            }
            session.status(timeout).await.map(|status| (session, status))
        };
        probe
            .await
            .map_err(|error| anyhow!("{endpoint}: {}", endpoint.explain(format!("{error:#}"))))
    }

    async fn send<T>(
        &self,
        kind: RequestKind,
        request: impl AsyncFn(Session) -> RpcResult<T>,
    ) -> Result<T> {
        let start = Instant::now();
        let has_password = matches!(self.credentials, Some(Credentials::Password(_)));
        let mut token_renewals = 0;
        let mut has_connected = false;
        loop {
            let mut failures = Failures::new();
            while let Some((index, session)) = self.session(kind, start, &mut failures).await? {
                has_connected = true;
                let status = match timeout(self.remaining(start), request(session)).await {
                    Ok(Ok(response)) => return Ok(response.into_inner()),
                    Ok(Err(status)) => status,
                    Err(_) if self.policy.dialect == Dialect::Etcdctl => {
                        Status::deadline_exceeded(DEADLINE_EXCEEDED)
                    }
                    Err(_) => Status::deadline_exceeded("request timed out"),
                };
                let can_renew = match &self.credentials {
                    Some(Credentials::Password(_)) => STALE_TOKEN.contains(&status.message()),
                    Some(Credentials::Token(_)) => false,
                    // The member derives a new identity from the client certificate.
                    None => status.message() == OLD_AUTH_REVISION,
                };
                if can_renew && token_renewals < TOKEN_RENEWALS_MAX {
                    token_renewals += 1;
                    self.current.borrow_mut().session = None;
                    continue;
                }
                // A concurrent request may already have moved to another endpoint.
                if (self.policy.is_transient(&status) || status.message() == LEARNER)
                    && self.current.borrow().index == index
                {
                    self.disconnect();
                }
                self.record(
                    &mut failures,
                    index,
                    self.classify(&self.endpoints[index], kind, &status),
                )?;
            }
            if failures.values().all(|failure| matches!(failure, Failure::Learner)) {
                return Err(Error::failed(LEARNER));
            }
            let retry = self.policy.retry_unreachable
                || failures.values().any(|failure| matches!(failure, Failure::NoLeader(_)));
            // A last pass without enough time would replace the reasons with timeouts.
            if !retry || self.remaining(start) <= 2 * self.policy.retry_delay {
                let reasons: Vec<_> = failures
                    .iter()
                    .map(|(&index, failure)| {
                        format!("{}: {}", self.endpoints[index], failure.reason())
                    })
                    .collect();
                let error = self.policy.unavailable(&reasons);
                return Err(if has_password && !has_connected {
                    error.into_bad_connection()
                } else {
                    error
                });
            }
            sleep(self.policy.retry_delay).await;
        }
    }

    fn remaining(&self, start: Instant) -> Duration {
        self.policy.timeout.saturating_sub(start.elapsed())
    }

    /// Drops the connection. The next request starts with the following endpoint.
    fn disconnect(&self) {
        let mut current = self.current.borrow_mut();
        if current.session.take().is_some() {
            current.index += 1;
        }
    }

    /// Returns a session with an endpoint that has not failed in this pass, or `None` once all
    /// have.
    async fn session(
        &self,
        kind: RequestKind,
        start: Instant,
        failures: &mut Failures,
    ) -> Result<Option<(usize, Session)>> {
        let Current { index: first, session } = self.current.borrow().clone();
        if let Some(session) = session
            && !failures.contains_key(&first)
        {
            return Ok(Some((first, session)));
        }
        let count = self.endpoints.len();
        let candidates: Vec<_> = (first..first + count)
            .map(|index| index % count)
            .filter(|index| !failures.contains_key(index))
            .collect();
        let stagger = self.policy.stagger.min(self.policy.timeout / (4 * count as u32));
        let mut candidates = candidates.into_iter();
        let mut attempts = FuturesUnordered::new();
        let mut fallback = None;
        let selected = loop {
            if let Some(index) = candidates.next() {
                attempts.push(async move {
                    (index, self.open(&self.endpoints[index], kind, start).await)
                });
            }
            let wait = if candidates.len() > 0 {
                stagger
            } else {
                self.policy.stagger.max(self.remaining(start) / 4).min(self.policy.connect_timeout)
            };
            match timeout(wait, attempts.next()).await {
                Ok(Some((index, Ok((session, true))))) => break Some((index, session)),
                Ok(Some((index, Ok((session, false))))) => {
                    fallback = fallback.or(Some((index, session)))
                }
                Ok(Some((index, Err(failure)))) => self.record(failures, index, failure)?,
                Err(_) if candidates.len() > 0 || fallback.is_none() => {}
                Ok(None) | Err(_) => break fallback,
            }
        };
        if let Some((index, session)) = selected.clone() {
            self.debug(index, "connected");
            *self.current.borrow_mut() = Current { index, session: Some(session) };
        }
        Ok(selected)
    }

    /// Connects and authenticates. Also returns whether the member is a good choice: a voter that
    /// has a leader.
    async fn open(
        &self,
        endpoint: &Endpoint,
        kind: RequestKind,
        start: Instant,
    ) -> Result<(Session, bool), Failure> {
        let policy = &self.policy;
        let step = |timeout| {
            if policy.check_leader { timeout } else { self.step_timeout(timeout) }
                .min(self.remaining(start))
        };
        let unavailable = |reason| Failure::Unavailable(endpoint.explain(reason));
        let channel = endpoint
            .dial(policy.connect_timeout.min(self.remaining(start)), policy.keep_alive)
            .await;
        let channel = channel.map_err(|error| unavailable(format!("{error:#}")))?;
        let mut session = Session::anonymous(channel, policy);
        if let Some(credentials) = self.credentials.clone() {
            session.authenticate(credentials, step(policy.auth_timeout)).await.map_err(
                |status| {
                    if status.message() == LEARNER {
                        Failure::Learner
                    } else if !policy.is_transient(&status) {
                        Failure::Fatal(policy.rejected(&status).into_bad_connection())
                    } else if status.code() == Code::Unknown || status.source().is_some() {
                        unavailable(describe(&status))
                    } else {
                        // Authentication needs a leader.
                        Failure::NoLeader(describe(&status))
                    }
                },
            )?;
        }
        if !policy.check_leader && kind == RequestKind::Read && self.endpoints.len() == 1 {
            return Ok((session, true));
        }
        let limit = step(policy.connect_timeout);
        let (has_leader, is_voter) =
            match timeout(limit, session.maintenance().status(require_leader(StatusRequest {})))
                .await
            {
                Ok(Ok(status)) => (status.get_ref().leader != 0, !status.get_ref().is_learner),
                Ok(Err(status)) if status.message() == NO_LEADER => (false, true),
                Ok(Err(status))
                    if status.message() == USER_EMPTY && policy.dialect == Dialect::Quorate =>
                {
                    return Err(Failure::Fatal(Error::failed(
                        "the cluster requires authentication; use --user NAME",
                    )));
                }
                Ok(Err(status)) if policy.is_transient(&status) => {
                    return Err(unavailable(describe(&status)));
                }
                // The user may lack the permission, but the member has responded.
                Ok(Err(_)) => (true, true),
                Err(_) => {
                    return Err(unavailable(format!(
                        "connected, but received no response within {} ms",
                        limit.as_millis()
                    )));
                }
            };
        if policy.check_leader && !has_leader {
            return Err(Failure::NoLeader("the member has no leader".to_owned()));
        }
        Ok((session, has_leader && is_voter))
    }

    fn classify(&self, endpoint: &Endpoint, kind: RequestKind, status: &Status) -> Failure {
        // A channel whose connection has closed reconnects before it sends a request.
        let was_sent = !std::iter::successors(status.source(), |&error| error.source())
            .any(|error| error.is::<ConnectError>());
        let may_be_applied = kind == RequestKind::Write
            && was_sent
            && !self.policy.retry_writes_after.contains(&status.message());
        let reason = describe(status);
        if reason == LEARNER {
            Failure::Learner
        } else if !self.policy.is_transient(status) {
            Failure::Fatal(self.policy.rejected(status))
        } else if may_be_applied {
            let advice = "it may have been applied, so check before you retry";
            Failure::Fatal(match self.policy.dialect {
                Dialect::Quorate => Error::failed(format!(
                    "{endpoint} did not confirm the request ({reason}); {advice}"
                )),
                Dialect::Etcdctl => Error {
                    cause: Some(format!("{endpoint} did not confirm the request; {advice}")),
                    ..self.policy.rejected(status)
                },
            })
        } else if reason == NO_LEADER {
            Failure::NoLeader(reason)
        } else {
            Failure::Unavailable(endpoint.explain(reason))
        }
    }

    /// Records a failure, or returns it if it is fatal.
    fn record(&self, failures: &mut Failures, index: usize, failure: Failure) -> Result {
        self.debug(index, failure.reason());
        if let Failure::Fatal(error) = failure {
            return Err(error);
        }
        failures.insert(index, failure);
        Ok(())
    }

    fn debug(&self, index: usize, event: &str) {
        if self.policy.debug {
            eprintln!("Debug: {}: {event}", self.endpoints[index]);
        }
    }
}

impl Failure {
    fn reason(&self) -> &str {
        match self {
            Failure::Fatal(error) => &error.message,
            Failure::NoLeader(reason) | Failure::Unavailable(reason) => reason,
            Failure::Learner => LEARNER,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(url: &str) -> Client {
        Client {
            endpoints: vec![Endpoint::plain(url)],
            policy: Policy::QUORATE,
            credentials: None,
            current: Rc::default(),
        }
    }

    fn is_retried(kind: RequestKind, status: &Status) -> bool {
        let client = client("http://unused:1");
        !matches!(client.classify(&client.endpoints[0], kind, status), Failure::Fatal(_))
    }

    #[test]
    fn a_write_is_retried_only_if_it_was_not_proposed() {
        assert!(is_retried(RequestKind::Write, &Status::unavailable(NO_LEADER)));
        for message in [
            "etcdserver: request timed out",
            "etcdserver: leader changed",
            "etcdserver: server stopped",
            "transport error",
        ] {
            assert!(!is_retried(RequestKind::Write, &Status::unavailable(message)), "{message}");
        }
    }

    #[test]
    fn an_invalid_request_is_not_retried() {
        assert!(!is_retried(
            RequestKind::Read,
            &Status::invalid_argument("etcdserver: key is not provided")
        ));
        assert!(!is_retried(RequestKind::Read, &Status::unimplemented("no")));
        assert!(is_retried(
            RequestKind::Read,
            &Status::unavailable("etcdserver: request timed out")
        ));
    }

    #[tokio::test]
    async fn a_concurrent_auth_change_is_retried_without_a_password() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("a bound address"));
        let client = Client { policy: Policy::ETCDCTL, ..client(&url) };
        let rejection = RefCell::new(Some(Status::invalid_argument(OLD_AUTH_REVISION)));
        assert_eq!(
            client.read(async |_| rejection.take().map_or(Ok(Response::new(())), Err)).await,
            Ok(())
        );
    }

    #[tokio::test]
    async fn a_refused_connection_suggests_starting_a_cluster() {
        let closed = std::net::TcpListener::bind("127.0.0.1:0")
            .and_then(|listener| listener.local_addr())
            .expect("a free port");
        let url = format!("http://{closed}");
        let error = client(&url)
            .read(async |_| Ok(Response::new(())))
            .await
            .expect_err("the port is closed")
            .message;
        assert!(
            error.contains(&format!("{url}: connection refused")) && error.contains("quorate dev"),
            "{error}"
        );
    }
}
