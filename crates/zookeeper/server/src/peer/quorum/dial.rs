//! Opens a learner's connection to its leader.

use super::QuorumTransport;
use super::socket::SocketWithCutSwitch;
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
pub(crate) async fn dial(quorum: Rc<QuorumTransport>, peer: NodeId, places: Vec<HostPort>) {
    let stream = match connect(&places, quorum.connect_timeout).await {
        Ok(stream) => stream,
        Err(how) => return quorum.on_unreachable(peer, how),
    };
    let known = timeout(quorum.connect_timeout, make_known(&quorum, stream, &places)).await;
    match known.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
        Ok(socket) => quorum.on_dialed(peer, SocketWithCutSwitch::opened(socket)),
        Err(error) => {
            warn!(leader = %peer, "handshake with the leader's quorum port failed: {error}");
            quorum.on_unreachable(peer, LinkLoss::Lost);
        }
    }
}

/// Sets up TLS and authenticates, as configured (Java: `Learner.connectToLeader`).
async fn make_known(quorum: &QuorumTransport, stream: TcpStream, places: &[HostPort]) -> io::Result<ClientOrPeerSocket> {
    let socket = match &quorum.tls {
        Some(tls) => tls.call(stream, places).await?,
        None => ClientOrPeerSocket::Plain(stream),
    };
    if let Some(logins) = &quorum.logins {
        logins.log_in(&socket, places).await?;
    }
    Ok(socket)
}
