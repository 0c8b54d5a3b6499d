//! Connections that other servers open to the election port.

use super::{ElectionTransport, HANDSHAKES_MAX, claims, node};
use crate::net::address::accept;
use crate::net::socket::ClientOrPeerSocket;
use bytes::BytesMut;
use runtime::task::spawn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::{debug, warn};
use zookeeper_wire::config::HostPort;
use zookeeper_wire::election::InitialMessage;

/// The id shared by anonymous observers (`QuorumPeer.OBSERVER_ID`). The receiver assigns each a
/// unique one.
const OBSERVER_ID: i64 = -1;

/// Accepts connections until its task ends.
pub(crate) async fn listen(election: Arc<ElectionTransport>, listener: TcpListener) {
    let permits = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let (stream, from) = accept(&listener).await;
        let election = election.clone();
        spawn(async move {
            let result =
                timeout(election.handshake_timeout, handshake(&election, stream, from)).await;
            drop(permit);
            match result.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                    election.note_error(&error);
                    warn!(%from, "rejected peer on the election port: {error}");
                }
                Err(error) => {
                    debug!(%from, %error, "election connection failed before its initial message")
                }
            }
        });
    }
}

async fn handshake(
    election: &Arc<ElectionTransport>,
    stream: TcpStream,
    from: SocketAddr,
) -> io::Result<()> {
    let socket = match &election.tls {
        Some(tls) => tls.accept(stream, from).await?,
        None => ClientOrPeerSocket::Plain(stream),
    };
    let mut unread = BytesMut::new();
    let initial = loop {
        match InitialMessage::decode(&mut unread) {
            Ok(Some(initial)) => break initial,
            Ok(None) if (&socket).read_buf(&mut unread).await? == 0 => {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            Ok(None) => {}
            Err(malformed) => return Err(io::Error::new(ErrorKind::InvalidData, malformed)),
        }
    };
    if let Some(logins) = &election.logins {
        logins.accept(&socket, &mut unread).await?;
    }
    let sid = if initial.sid == OBSERVER_ID { election.allocate_id() } else { initial.sid };

    // A stranger must neither displace a server's connection, nor be recorded as its address.
    let is_connected =
        election.peers.borrow().get(&sid).is_some_and(|peer| peer.connection.is_some());
    if is_connected || (0..election.me).contains(&sid) {
        let verified = claims::verify_first(election, sid, &socket, &mut unread).await;
        // The sender reads no response here. It learns the cause from a connection to its
        // configured address.
        if verified.is_err()
            && !is_connected
            && election.identities.borrow().split_peers().contains_key(&node(sid))
        {
            election.dial(sid);
        }
        verified?;
    }

    if sid == election.me && election.local_addresses.borrow().values().any(|local| *local == from)
    {
        debug!(%from, "connected to self at a peer's former address");
    } else if sid == election.me {
        warn!(%from, "duplicate server id: another server also uses id {sid}");
    } else if sid < election.me && initial.sid != OBSERVER_ID {
        drop(socket);
        // Dial unconfigured peers back only at their source IP, on the port that they advertise.
        let endpoint = initial
            .addresses
            .first()
            .map(|address| HostPort { host: from.ip().to_string(), port: address.port });
        election.dial_back(sid, endpoint);
    } else if election.try_admit(sid) {
        election.on_connection(sid, socket, unread);
    }
    Ok(())
}
