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

/// Greets a server. The connection stays if this server has the larger id; else the other one opens its own.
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
                warn!(server = sid, "a server's election port: {error}");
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

/// Encrypts a connection, says who calls, and logs in, as far as it is asked for (Java: `QuorumCnxManager.initiateConnection`).
async fn greet(election: &ElectionTransport, stream: TcpStream, places: &[HostPort]) -> io::Result<ClientOrPeerSocket> {
    let socket = match &election.tls {
        Some(tls) => tls.call(stream, places).await?,
        None => ClientOrPeerSocket::Plain(stream),
    };
    let greeting = InitialMessage { sid: election.me, addresses: election.address.iter().cloned().collect() };
    // Send it in one write: Java accepts no other connection until it has read the greeting.
    (&socket).write_all(&greeting.encode()).await?;
    if let Some(logins) = &election.logins {
        logins.log_in(&socket, places).await?;
    }
    Ok(socket)
}
