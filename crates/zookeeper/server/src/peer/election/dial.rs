//! Opening a connection to another server's election port.

use super::ElectionTransport;
use crate::net::address::connect;
use crate::net::socket::ClientOrPeerSocket;
use bytes::BytesMut;
use consensus::LinkLoss;
use runtime::cuts;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::warn;
use zookeeper_wire::config::HostPort;
use zookeeper_wire::election::InitialMessage;

/// Connects and sends the initial message. Keeps the connection if this server has the higher id; otherwise the peer connects
/// back.
pub(crate) async fn dial(election: Rc<ElectionTransport>, sid: i64, places: Vec<HostPort>) {
    let stream = match connect(&places, election.connect_timeout).await {
        Ok(stream) => stream,
        Err(how) => return election.on_unreachable(sid, how),
    };
    if let Ok(here) = stream.local_addr() {
        election.called_from.borrow_mut().insert(sid, here);
    }
    let Ok(stream) = cuts::relayed(stream) else { return election.on_unreachable(sid, LinkLoss::Lost) };
    let greeted = timeout(election.greeting_timeout, greet(&election, stream, &places)).await;
    let socket = match greeted.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
        Ok(socket) => socket,
        Err(error) => {
            if election.tls.is_some() || election.logins.is_some() {
                warn!(server = sid, "handshake with the peer's election port failed: {error}");
            }
            return election.on_unreachable(sid, LinkLoss::Lost);
        }
    };
    if election.me > sid {
        election.on_connection(sid, socket, BytesMut::new());
    } else {
        drop(socket);
        election.on_greeted(sid);
    }
}

/// Sets up TLS, sends the initial message and authenticates, as configured (Java: `QuorumCnxManager.initiateConnection`).
async fn greet(election: &ElectionTransport, stream: TcpStream, places: &[HostPort]) -> io::Result<ClientOrPeerSocket> {
    let socket = match &election.tls {
        Some(tls) => tls.call(stream, places).await?,
        None => ClientOrPeerSocket::Plain(stream),
    };
    let greeting = InitialMessage { sid: election.me, addresses: election.address.iter().cloned().collect() };
    // Use a single write: Java accepts no other connection until it has read the initial message.
    (&socket).write_all(&greeting.encode()).await?;
    if let Some(logins) = &election.logins {
        logins.log_in(&socket, places).await?;
    }
    Ok(socket)
}
