//! Opens a learner's connection to its leader.

use super::QuorumTransport;
use super::socket::PartitionableSocket;
use crate::net::address::connect;
use crate::net::socket::ClientOrPeerSocket;
use consensus::{LinkLoss, NodeId};
use std::io::{self, ErrorKind};
use std::rc::Rc;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::warn;
use zookeeper_wire::config::HostPort;

/// Connects to the leader, or reports it as unreachable. The protocol decides whether to retry.
pub(crate) async fn dial(quorum: Rc<QuorumTransport>, peer: NodeId, endpoints: Vec<HostPort>) {
    let stream = match connect(&endpoints, quorum.connect_timeout).await {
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

/// Sets up TLS and authenticates, as configured (Java: `Learner.connectToLeader`).
async fn handshake(quorum: &QuorumTransport, stream: TcpStream, endpoints: &[HostPort]) -> io::Result<ClientOrPeerSocket> {
    let socket = match &quorum.tls {
        Some(tls) => tls.connect(stream, endpoints).await?,
        None => ClientOrPeerSocket::Plain(stream),
    };
    if let Some(logins) = &quorum.logins {
        logins.authenticate(&socket, endpoints).await?;
    }
    Ok(socket)
}
