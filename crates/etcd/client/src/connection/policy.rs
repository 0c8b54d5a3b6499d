//! The timeouts, retry rules and connection error messages of each dialect.

use super::session::CONNECTION_REFUSED;
use crate::dialect::Dialect;
use crate::error::{Error, ErrorKind};
use std::error::Error as _;
use std::time::Duration;
use tonic::{Code, Status};

pub(super) const NO_LEADER: &str = "etcdserver: no leader";

/// Go's timeout message, which scripts search for.
pub(super) const DEADLINE_EXCEEDED: &str = "context deadline exceeded";

#[derive(Clone, Copy)]
pub(crate) struct Policy {
    pub(crate) dialect: Dialect,
    /// Timeout for a request, including all retries.
    pub(crate) timeout: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) auth_timeout: Duration,
    /// Delay between two passes over the endpoints.
    pub(crate) retry_delay: Duration,
    /// Whether to send HTTP/2 pings, which detect a dead member on an idle stream.
    pub(crate) keep_alive: bool,
    /// Whether to check that a member responds and has a leader before sending it the request.
    pub(crate) check_leader: bool,
    /// Whether to retry until the timeout even if there is no sign of an election.
    pub(crate) retry_unreachable: bool,
    /// Status codes after which another attempt may succeed.
    pub(crate) transient_codes: &'static [Code],
    /// Errors after which a write is retried, because members return them before proposing it.
    pub(crate) retry_writes_after: &'static [&'static str],
    /// Maximum time to retry a membership change that is rejected with "unhealthy cluster".
    pub(crate) reconfigure_timeout: Duration,
}

impl Policy {
    pub(crate) const QUORATE: Policy = Policy {
        dialect: Dialect::Quorate,
        timeout: Duration::from_secs(8),
        connect_timeout: Duration::from_secs(1),
        // Password hashing is slow by design.
        auth_timeout: Duration::from_secs(3),
        retry_delay: Duration::from_millis(50),
        keep_alive: false,
        check_leader: true,
        retry_unreachable: false,
        transient_codes: &[Code::Unavailable, Code::DeadlineExceeded, Code::Cancelled, Code::Unknown, Code::ResourceExhausted],
        retry_writes_after: &[
            NO_LEADER,
            "etcdserver: too many requests",
            "etcdserver: server stopped",
            "etcdserver: rpc not supported for learner",
        ],
        // etcd considers a cluster unhealthy until its peers have been connected for five seconds.
        reconfigure_timeout: Duration::from_secs(10),
    };

    pub(crate) const ETCDCTL: Policy = Policy {
        dialect: Dialect::Etcdctl,
        timeout: Duration::from_secs(5),
        connect_timeout: Duration::from_secs(2),
        auth_timeout: Duration::MAX,
        retry_delay: Duration::from_millis(100),
        keep_alive: false,
        check_leader: false,
        retry_unreachable: true,
        transient_codes: &[Code::Unavailable],
        retry_writes_after: &[],
        reconfigure_timeout: Duration::ZERO,
    };

    pub(crate) fn is_transient(&self, status: &Status) -> bool {
        self.transient_codes.contains(&status.code())
    }

    /// The error for a request that is not retried. Like clientv3, etcdctl adds the code unless the error is etcd's own.
    pub(crate) fn rejected(&self, status: &Status) -> Error {
        let message = status.message();
        if self.dialect == Dialect::Quorate || (status.source().is_none() && message.starts_with("etcdserver")) {
            return Error::failed(message);
        }
        Error::failed(format!("rpc error: code = {:?} desc = {message}", status.code()))
    }

    /// The error for a request that no endpoint served. `failures` has one "URL: reason" entry per endpoint.
    pub(crate) fn unavailable(&self, failures: &[String]) -> Error {
        let all_refused = failures.iter().all(|failure| failure.ends_with(CONNECTION_REFUSED));
        let hint = if all_refused { "\nIs the cluster running? Start one with `quorate dev`, or set --endpoints." } else { "" };
        let message = match self.dialect {
            Dialect::Quorate => format!("no member is available\n  {}{hint}", failures.join("\n  ")),
            Dialect::Etcdctl => format!("{DEADLINE_EXCEEDED} ({})", failures.join("; ")),
        };
        Error::new(ErrorKind::Unavailable, message)
    }
}
