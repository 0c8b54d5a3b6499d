//! Opening a connection to another server's election port.

use super::{ElectionTransport, claims};
use crate::net::address::connect;
use crate::net::socket::ClientOrPeerSocket;
use bytes::BytesMut;
use consensus::LinkLoss;
use runtime::cuts;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Instant;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::warn;
use zookeeper_wire::config::HostPort;
use zookeeper_wire::election::InitialMessage;

/// Connects and sends the initial message. Keeps the connection if this server has the higher id;
/// otherwise the peer connects back.
pub(crate) async fn dial(election: Arc<ElectionTransport>, sid: i64, endpoints: Vec<HostPort>) {
    let started_at = Instant::now();
    let result = connect(&endpoints, election.connect_timeout).await;
    if let Some(peer) = election.peers.borrow_mut().get_mut(&sid) {
        peer.connecting = None;
    }
    let stream = match result {
        Ok(stream) => stream,
        Err(loss) => return election.on_unreachable(sid, loss),
    };

    if let Ok(local_address) = stream.local_addr() {
        election.local_addresses.borrow_mut().insert(sid, local_address);
    }
    let Ok(stream) = cuts::relayed(stream) else {
        return election.on_unreachable(sid, LinkLoss::Lost);
    };

    let result =
        timeout(election.handshake_timeout, handshake(&election, stream, &endpoints)).await;
    let socket = match result.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
        Ok(socket) => socket,
        Err(error) => {
            election.note_error(&error);
            if election.tls.is_some() || election.logins.is_some() {
                warn!(server = sid, "handshake with the peer's election port failed: {error}");
            }
            return election.on_unreachable(sid, LinkLoss::Lost);
        }
    };

    if election.me > sid {
        election.on_connection(sid, socket, BytesMut::new());
    } else {
        // Java may have closed the connection already.
        let _ = (&socket).write_all(&claims::encode(&election, sid)).await;
        drop(socket);
        election.on_dial_back_requested(sid, started_at.elapsed());
    }
}

/// Sets up TLS, sends the initial message and authenticates, as configured (Java:
/// `QuorumCnxManager.initiateConnection`).
async fn handshake(
    election: &ElectionTransport,
    stream: TcpStream,
    endpoints: &[HostPort],
) -> io::Result<ClientOrPeerSocket> {
    let socket = match &election.tls {
        Some(tls) => tls.connect(stream, endpoints).await?,
        None => ClientOrPeerSocket::Plain(stream),
    };
    let initial = InitialMessage {
        sid: election.me,
        addresses: election.address.borrow().iter().cloned().collect(),
    };
    // Use a single write: Java accepts no other connection until it has read the initial message.
    (&socket).write_all(&initial.encode()).await?;
    if let Some(logins) = &election.logins {
        logins.authenticate(&socket, endpoints).await?;
    }
    Ok(socket)
}
