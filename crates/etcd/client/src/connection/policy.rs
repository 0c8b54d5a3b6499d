//! The timeouts, retry rules and connection error messages of each dialect.

use super::session::{CONNECTION_REFUSED, describe};
use crate::dialect::Dialect;
use crate::error::Error;
use cli::dev_endpoints::{Product, endpoints_file_path, read_dev};
use std::error::Error as _;
use std::time::Duration;
use tonic::{Code, Status};

pub(super) const NO_LEADER: &str = "etcdserver: no leader";
pub(super) const LEARNER: &str = "etcdserver: rpc not supported for learner";
/// A user or role changed while the request was in flight.
pub(super) const OLD_AUTH_REVISION: &str = "etcdserver: revision of auth store is old";
pub(super) const USER_EMPTY: &str = "etcdserver: user name is empty";

/// Errors that a new token resolves. The rejected request had no effect.
pub(super) const STALE_TOKEN: [&str; 3] =
    ["etcdserver: invalid auth token", OLD_AUTH_REVISION, USER_EMPTY];

/// Go's timeout message, which scripts search for.
pub(crate) const DEADLINE_EXCEEDED: &str = "context deadline exceeded";

/// HTTP/2 pings, which detect a dead member on an idle stream.
#[derive(Clone, Copy)]
pub(crate) struct KeepAlive {
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
}

impl KeepAlive {
    /// etcd closes connections that ping more often than every 5 s
    /// (`embed.DefaultGRPCKeepAliveMinTime`).
    const DEFAULT: KeepAlive =
        KeepAlive { interval: Duration::from_secs(6), timeout: Duration::from_secs(3) };

    /// As in gRPC, a zero interval disables pings, and a zero timeout means 20 s.
    pub(crate) fn new(interval: Duration, timeout: Duration) -> Option<KeepAlive> {
        let timeout = if timeout.is_zero() { Duration::from_secs(20) } else { timeout };
        (!interval.is_zero())
            .then(|| KeepAlive { interval: interval.max(KeepAlive::DEFAULT.interval), timeout })
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Policy {
    pub(crate) dialect: Dialect,
    /// Timeout for a request, including all retries.
    pub(crate) timeout: Duration,
    /// Replaces the short timeouts for the queries of `status` and `top`.
    pub(crate) query_timeout: Option<Duration>,
    pub(crate) connect_timeout: Duration,
    pub(crate) auth_timeout: Duration,
    /// Delay between two passes over the endpoints.
    pub(crate) retry_delay: Duration,
    /// Time to wait for an endpoint before also connecting to the next one.
    pub(crate) stagger: Duration,
    /// Timeout for saving a snapshot.
    pub(crate) transfer_timeout: Option<Duration>,
    pub(crate) keep_alive: Option<KeepAlive>,
    pub(crate) request_bytes_max: Option<usize>,
    pub(crate) response_bytes_max: Option<usize>,
    /// Whether to print connection attempts.
    pub(crate) debug: bool,
    /// Whether to send requests only to a member that has a leader.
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
        query_timeout: None,
        connect_timeout: Duration::from_secs(1),
        // Password hashing is slow by design.
        auth_timeout: Duration::from_secs(3),
        retry_delay: Duration::from_millis(50),
        stagger: Duration::from_secs(1),
        transfer_timeout: None,
        keep_alive: None,
        request_bytes_max: None,
        response_bytes_max: None,
        debug: false,
        check_leader: true,
        retry_unreachable: false,
        transient_codes: &[
            Code::Unavailable,
            Code::DeadlineExceeded,
            Code::Cancelled,
            Code::Unknown,
            Code::ResourceExhausted,
        ],
        retry_writes_after: &[NO_LEADER, "etcdserver: too many requests"],
        // etcd considers a cluster unhealthy until its peers have been connected for five seconds.
        reconfigure_timeout: Duration::from_secs(10),
    };

    pub(crate) const ETCDCTL: Policy = Policy {
        dialect: Dialect::Etcdctl,
        timeout: Duration::from_secs(5),
        connect_timeout: Duration::from_secs(2),
        retry_delay: Duration::from_millis(100),
        stagger: Duration::from_millis(200),
        check_leader: false,
        retry_unreachable: true,
        transient_codes: &[Code::Unavailable, Code::DeadlineExceeded, Code::Cancelled],
        reconfigure_timeout: Duration::ZERO,
        ..Policy::QUORATE
    };

    /// Enables pings, unless the user controls them.
    pub(crate) fn for_streams(self) -> Policy {
        if self.dialect == Dialect::Quorate {
            Policy { keep_alive: Some(KeepAlive::DEFAULT), ..self }
        } else {
            self
        }
    }

    /// Whether another attempt may succeed. A status with a source is a transport error.
    pub(crate) fn is_transient(&self, status: &Status) -> bool {
        self.transient_codes.contains(&status.code()) || status.source().is_some()
    }

    /// The error for a request that is not retried. Like clientv3, etcdctl adds the code unless the
    /// error is etcd's own.
    pub(crate) fn rejected(&self, status: &Status) -> Error {
        let message = status.message();
        if self.dialect == Dialect::Quorate
            || (status.source().is_none() && message.starts_with("etcdserver"))
            || message == DEADLINE_EXCEEDED
        {
            return Error::failed(message);
        }
        if let Some(sizes) = message.strip_prefix("Error, decoded message length too large: found ")
        {
            // Translate tonic's error for --max-recv-bytes.
            let sizes = sizes.replace(" bytes", "").replace(", the limit is:", " vs.");
            return self.rejected(&Status::resource_exhausted(format!(
                "grpc: received message larger than max ({sizes})"
            )));
        }
        let code = if status.source().is_some() { Code::Unavailable } else { status.code() };
        Error::failed(format!("rpc error: code = {code:?} desc = {}", describe(status)))
    }

    /// The error for a request that no endpoint served. `failures` has one "URL: reason" entry per
    /// endpoint.
    pub(crate) fn unavailable(&self, failures: &[String]) -> Error {
        let all_refused = failures.iter().all(|failure| failure.ends_with(CONNECTION_REFUSED));
        let runs_dev = |product| read_dev(&endpoints_file_path(product)).is_some();
        let hint = if all_refused && runs_dev(Product::Zookeeper) && !runs_dev(Product::Etcd) {
            "\nThe running `quorate dev` cluster is ZooKeeper: use `quorate zk`, as in `quorate zk \
             status`. For etcd, set --endpoints."
        } else if all_refused {
            "\nIs the cluster running? Start one with `quorate dev`, or set --endpoints.\nA member \
             that cannot serve refuses connections, too. For the reason, run `quorate status` with \
             another member's endpoint."
        } else {
            ""
        };
        let (message, cause) = match self.dialect {
            Dialect::Quorate => {
                (format!("no member is available\n  {}{hint}", failures.join("\n  ")), None)
            }
            Dialect::Etcdctl => (DEADLINE_EXCEEDED.to_owned(), Some(failures.join("; "))),
        };
        Error { cause, is_retryable: true, ..Error::failed(message) }
    }
}
