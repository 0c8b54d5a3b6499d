//! Finds configured peers that still run as standalone servers.
//!
//! A chart that scales from one server to three starts the new servers before it restarts the
//! first. They form a quorum, and would replace its data with an empty tree. A standalone server
//! has no election port, so they query its client port instead.

use crate::config::Config;
use crate::net::address::connect;
use consensus::NodeId;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinSet;
use tokio::time::timeout;
use zookeeper_wire::config::{HostPort, Server};

/// Minimum timeout for a query, including name resolution. An unreachable peer delays a server's
/// first start by this time.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of a response to `srvr`.
const RESPONSE_BYTES_MAX: u64 = 4096;

/// The other voters that report standalone mode.
pub(super) async fn find(config: &Config) -> Vec<NodeId> {
    let query_timeout = QUERY_TIMEOUT.max(config.tick);
    let mut queries = JoinSet::new();
    for (&id, server) in config
        .ensemble
        .servers
        .iter()
        .filter(|&(&id, server)| id != config.me() && !server.observer)
    {
        if let Some(endpoint) = client_endpoint(config, server) {
            queries.spawn(async move {
                (timeout(query_timeout, is_standalone(endpoint, query_timeout)).await
                    == Ok(Some(true)))
                .then_some(id)
            });
        }
    }
    queries.join_all().await.into_iter().flatten().collect()
}

/// A peer whose line has no client port is assumed to use the same port as this server.
fn client_endpoint(config: &Config, server: &Server) -> Option<HostPort> {
    let port = server
        .client
        .as_ref()
        .map(|client| client.port)
        .or(config.client_address.map(|address| address.port()))?;
    Some(HostPort { host: server.addresses.first()?.host.clone(), port })
}

/// Uses `srvr`, which no whitelist disables.
async fn is_standalone(endpoint: HostPort, connect_timeout: Duration) -> Option<bool> {
    let mut stream = connect(&[endpoint], connect_timeout).await.ok()?;
    stream.write_all(b"srvr").await.ok()?;
    let mut response = String::new();
    stream.take(RESPONSE_BYTES_MAX).read_to_string(&mut response).await.ok()?;
    Some(response.lines().any(|line| line == "Mode: standalone"))
}
