//! Opens a learner's connection to its leader.

use super::QuorumTransport;
use super::socket::PartitionableSocket;
use crate::net::address::connect;
use crate::net::socket::ClientOrPeerSocket;
use consensus::{LinkLoss, NodeId};
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::warn;
use zookeeper_wire::config::HostPort;

/// Connects to the leader, or reports it as unreachable. The protocol decides whether to retry.
pub(crate) async fn dial(
    quorum: Arc<QuorumTransport>,
    peer: NodeId,
    endpoints: Vec<HostPort>,
    has_fallback: bool,
) {
    let stream = match connect_or_fall_back(&endpoints, has_fallback, quorum.connect_timeout).await
    {
        Ok(stream) => stream,
        Err(loss) => return quorum.on_unreachable(peer, loss),
    };
    let result = timeout(quorum.connect_timeout, handshake(&quorum, stream, &endpoints)).await;
    match result.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
        Ok(socket) => quorum.on_dialed(peer, PartitionableSocket::opened(socket)),
        Err(error) => {
            warn!(leader = %peer, "handshake with the leader's quorum port failed: {error}");
            quorum.on_unreachable(peer, LinkLoss::Lost);
        }
    }
}

/// With `has_fallback`, the last endpoint is not in the membership. It may bypass a proxy, so it is
/// tried only after the others fail.
async fn connect_or_fall_back(
    endpoints: &[HostPort],
    has_fallback: bool,
    connect_timeout: Duration,
) -> Result<TcpStream, LinkLoss> {
    if !has_fallback || endpoints.len() == 1 {
        return connect(endpoints, connect_timeout).await;
    }
    let (listed, fallback) = endpoints.split_at(endpoints.len() - 1);
    match connect(listed, connect_timeout).await {
        Ok(stream) => Ok(stream),
        Err(LinkLoss::Refused) => connect(fallback, connect_timeout).await,
        Err(loss) => connect(fallback, connect_timeout).await.map_err(|_| loss),
    }
}

/// Sets up TLS and authenticates, as configured (Java: `Learner.connectToLeader`).
async fn handshake(
    quorum: &QuorumTransport,
    stream: TcpStream,
    endpoints: &[HostPort],
) -> io::Result<ClientOrPeerSocket> {
    let socket = match &quorum.tls {
        Some(tls) => tls.connect(stream, endpoints).await?,
        None => ClientOrPeerSocket::Plain(stream),
    };
    if let Some(logins) = &quorum.logins {
        logins.authenticate(&socket, endpoints).await?;
    }
    Ok(socket)
}
