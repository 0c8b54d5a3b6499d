//! Settings for discovering the initial members.

use etcd_wire::url::Url;
use std::fmt;
use std::time::Duration;

/// A source of the initial members.
#[derive(Clone, Debug)]
pub enum Discovery {
    /// DNS SRV records.
    Dns {
        /// The domain of the records.
        domain: String,
        /// Distinguishes clusters in one domain. May be empty.
        suffix: String,
    },
    /// Another etcd cluster, with which the members register (v3 discovery).
    Service(Box<DiscoveryService>),
}

/// The client settings for a discovery service.
#[derive(Clone, Debug)]
pub struct DiscoveryService {
    /// The service's client URLs.
    pub endpoints: Vec<Url>,
    /// Names the new cluster, and replaces `initial_cluster_token`.
    pub token: String,
    /// Timeout for connecting to an endpoint.
    pub dial_timeout: Duration,
    /// Timeout for one request.
    pub request_timeout: Duration,
    /// Interval between keepalive pings. Zero disables them.
    pub keepalive_time: Duration,
    /// Timeout for the response to a keepalive ping.
    pub keepalive_timeout: Duration,
    /// TLS settings for secure endpoints.
    pub tls: tls::Settings,
    /// The user to authenticate as.
    pub credentials: Option<DiscoveryCredentials>,
}

/// Credentials for the discovery service. `Debug` omits them.
#[derive(Clone)]
pub enum DiscoveryCredentials {
    /// A user name and password.
    Password {
        /// The user name.
        user: String,
        /// The password.
        password: String,
    },
    /// An auth token that was issued in advance.
    Token(String),
}

impl fmt::Debug for DiscoveryCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DiscoveryCredentials").finish_non_exhaustive()
    }
}
