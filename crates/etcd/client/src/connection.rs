//! Sends requests to a cluster, with failover between endpoints.
//!
//! A failed read is retried on the next endpoint. A write is retried only if it cannot have been applied.

pub(crate) mod endpoint;
mod policy;
mod session;

pub(crate) use policy::Policy;
pub(crate) use session::{Session, describe};

use crate::args::options::ConnectionArgs;
use crate::dialect::Dialect;
use crate::error::{Error, Result};
use endpoint::Endpoint;
use etcd_wire::pb::etcdserverpb::{AuthenticateRequest, StatusResponse};
use policy::{DEADLINE_EXCEEDED, NO_LEADER};
use std::error::Error as _;
use std::time::{Duration, Instant};
use tonic::{Code, Response, Status};

const USER_EMPTY: &str = "etcdserver: user name is empty";

pub(crate) type RpcResult<T> = Result<Response<T>, Status>;

#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) policy: Policy,
    credentials: Option<AuthenticateRequest>,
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
}

impl Client {
    /// Resolves the endpoints and credentials, which may prompt for a password. Does not connect.
    pub(crate) fn new(args: &ConnectionArgs, policy: Policy) -> Result<Client> {
        let endpoints = match policy.dialect {
            Dialect::Quorate => Endpoint::discover(&args.endpoints, &args.tls),
            Dialect::Etcdctl => Endpoint::parse_all(&args.endpoints, &args.tls),
        };
        Ok(Client { endpoints: endpoints.map_err(Error::usage)?, policy, credentials: session::credentials(args)? })
    }

    /// Returns one client per endpoint.
    pub(crate) fn split(&self) -> Vec<Client> {
        self.endpoints.iter().map(|endpoint| Client { endpoints: vec![endpoint.clone()], ..self.clone() }).collect()
    }

    /// Sends a request that is safe to repeat.
    pub(crate) async fn read<T>(&self, request: impl AsyncFn(Session) -> RpcResult<T>) -> Result<T> {
        self.send(RequestKind::Read, request).await
    }

    /// Sends a request that must be applied at most once.
    pub(crate) async fn write<T>(&self, request: impl AsyncFn(Session) -> RpcResult<T>) -> Result<T> {
        self.send(RequestKind::Write, request).await
    }

    /// Connects to one endpoint and requests its status, without retries. The timeout applies to each step.
    pub(crate) async fn probe(&self, endpoint: &Endpoint, timeout: Duration) -> Result<(Session, StatusResponse), String> {
        let probe = async {
            let mut session = Session::anonymous(endpoint.dial(timeout, self.policy.keep_alive).await?);
            if let Some(credentials) = self.credentials.clone() {
                session.authenticate(credentials, timeout).await.map_err(|status| describe(&status))?;
            }
            session.status(timeout).await.map(|status| (session, status))
        };
        probe.await.map_err(|reason| format!("{endpoint}: {}", endpoint.explain(reason)))
    }

    async fn send<T>(&self, kind: RequestKind, request: impl AsyncFn(Session) -> RpcResult<T>) -> Result<T> {
        let start = Instant::now();
        loop {
            let mut failures = Vec::new();
            let mut retry = self.policy.retry_unreachable;
            for endpoint in &self.endpoints {
                let failure = match self.open(endpoint, start).await {
                    Ok(session) => match tokio::time::timeout(self.remaining(start), request(session)).await {
                        Ok(Ok(response)) => return Ok(response.into_inner()),
                        Ok(Err(status)) => self.classify(endpoint, kind, &status),
                        Err(_) if self.policy.dialect == Dialect::Etcdctl => {
                            return Err(Error::failed(format!("{DEADLINE_EXCEEDED} ({endpoint} did not respond)")));
                        }
                        Err(_) => self.classify(endpoint, kind, &Status::deadline_exceeded("request timed out")),
                    },
                    Err(failure) => failure,
                };
                retry |= matches!(failure, Failure::NoLeader(_));
                failures.push(match failure {
                    Failure::Fatal(error) => return Err(error),
                    Failure::NoLeader(reason) => format!("{endpoint}: {reason}"),
                    Failure::Unavailable(reason) => format!("{endpoint}: {}", endpoint.explain(reason)),
                });
            }
            if !retry || self.remaining(start) <= self.policy.retry_delay {
                return Err(self.policy.unavailable(&failures));
            }
            tokio::time::sleep(self.policy.retry_delay).await;
        }
    }

    fn remaining(&self, start: Instant) -> Duration {
        self.policy.timeout.saturating_sub(start.elapsed())
    }

    async fn open(&self, endpoint: &Endpoint, start: Instant) -> Result<Session, Failure> {
        let policy = &self.policy;
        let capped = |timeout: Duration| timeout.min(self.remaining(start));
        let channel = endpoint.dial(capped(policy.connect_timeout), policy.keep_alive).await.map_err(Failure::Unavailable)?;
        let mut session = Session::anonymous(channel);
        if let Some(credentials) = self.credentials.clone() {
            session.authenticate(credentials, capped(policy.auth_timeout)).await.map_err(|status| {
                if !policy.is_transient(&status) {
                    Failure::Fatal(policy.rejected(&status).into_bad_connection())
                } else if status.code() == Code::Unknown || status.source().is_some() {
                    Failure::Unavailable(describe(&status))
                } else {
                    // Authentication needs a leader.
                    Failure::NoLeader(describe(&status))
                }
            })?;
        }
        if !policy.check_leader {
            return Ok(session);
        }
        match session.status(capped(policy.connect_timeout)).await {
            Ok(status) if status.leader == 0 => Err(Failure::NoLeader("the member has no leader".to_owned())),
            Ok(_) => Ok(session),
            Err(reason) if reason == USER_EMPTY => {
                Err(Failure::Fatal(Error::failed("the cluster requires authentication; use --user NAME")))
            }
            Err(reason) => Err(Failure::Unavailable(reason)),
        }
    }

    fn classify(&self, endpoint: &Endpoint, kind: RequestKind, status: &Status) -> Failure {
        let may_be_applied = kind == RequestKind::Write && !self.policy.retry_writes_after.contains(&status.message());
        let reason = describe(status);
        if !self.policy.is_transient(status) || (may_be_applied && self.policy.dialect == Dialect::Etcdctl) {
            Failure::Fatal(self.policy.rejected(status))
        } else if may_be_applied {
            let advice = "it may have been applied, so check before you retry";
            Failure::Fatal(Error::failed(format!("{endpoint} did not confirm the request ({reason}); {advice}")))
        } else if reason == NO_LEADER {
            Failure::NoLeader(reason)
        } else {
            Failure::Unavailable(reason)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(url: &str) -> Client {
        Client { endpoints: vec![Endpoint::plain(url)], policy: Policy::QUORATE, credentials: None }
    }

    fn is_retried(kind: RequestKind, status: &Status) -> bool {
        let client = client("http://unused:1");
        !matches!(client.classify(&client.endpoints[0], kind, status), Failure::Fatal(_))
    }

    #[test]
    fn a_write_is_retried_only_if_it_was_not_proposed() {
        assert!(is_retried(RequestKind::Write, &Status::unavailable(NO_LEADER)));
        for message in ["etcdserver: request timed out", "etcdserver: leader changed", "transport error"] {
            assert!(!is_retried(RequestKind::Write, &Status::unavailable(message)), "{message}");
        }
    }

    #[test]
    fn an_invalid_request_is_not_retried() {
        assert!(!is_retried(RequestKind::Read, &Status::invalid_argument("etcdserver: key is not provided")));
        assert!(!is_retried(RequestKind::Read, &Status::unimplemented("no")));
        assert!(is_retried(RequestKind::Read, &Status::unavailable("etcdserver: request timed out")));
    }

    #[tokio::test]
    async fn a_refused_connection_suggests_starting_a_cluster() {
        let closed = std::net::TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).expect("a free port");
        let url = format!("http://{closed}");
        let error = client(&url).read(async |_| Ok(Response::new(()))).await.expect_err("the port is closed").message;
        assert!(error.contains(&format!("{url}: connection refused")) && error.contains("quorate dev"), "{error}");
    }
}
