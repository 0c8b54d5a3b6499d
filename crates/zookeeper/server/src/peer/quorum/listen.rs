//! Accepts learners on the quorum port and observers on the observer master port.

use super::socket::{PartitionableSocket, fill};
use super::{FIRST_PACKET_TIMEOUT, HANDSHAKES_MAX, QuorumTransport};
use crate::net::address::accept;
use crate::net::socket::ClientOrPeerSocket;
use bytes::BytesMut;
use consensus::NodeId;
use runtime::task::spawn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::{debug, warn};
use zookeeper_wire::quorum::{PROTOCOL_VERSION, PacketExtras, ReceivedPacket, decode};

/// Maximum payload of the first packet. A `LearnerInfo` has 20 bytes and a claim.
const FIRST_LENGTH_MAX: usize = 1 << 10;

/// The port on which a peer connected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PortKind {
    /// A leader's port for its learners.
    Quorum,
    /// A follower's port for its observers.
    Observers,
}

/// Accepts connections until its task ends.
pub(super) async fn listen(
    quorum: Arc<QuorumTransport>,
    listener: TcpListener,
    port_kind: PortKind,
) {
    let permits = Arc::new(Semaphore::new(HANDSHAKES_MAX));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let (stream, from) = accept(&listener).await;
        let quorum = quorum.clone();
        spawn(async move {
            let result = timeout(
                quorum.connect_timeout.max(FIRST_PACKET_TIMEOUT),
                handshake(&quorum, stream, from, port_kind),
            )
            .await;
            drop(permit);
            match result.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into())) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                    warn!(%from, "rejected peer on the quorum port: {error}");
                }
                Err(error) => {
                    debug!(%from, %error, "quorum connection failed before the peer identified itself")
                }
            }
        });
    }
}

async fn handshake(
    quorum: &Arc<QuorumTransport>,
    stream: TcpStream,
    from: SocketAddr,
    port_kind: PortKind,
) -> io::Result<()> {
    // A probe closes without sending anything, which is not a failed TLS handshake or
    // authentication.
    if stream.peek(&mut [0]).await? == 0 {
        return Ok(());
    }

    let socket = match &quorum.tls {
        Some(tls) => tls.accept(stream, from).await?,
        None => ClientOrPeerSocket::Plain(stream),
    };

    let mut unread = BytesMut::new();
    if let Some(logins) = &quorum.logins {
        logins.accept(&socket, &mut unread).await?;
    }

    let stream = PartitionableSocket::accepted(socket);
    let first = loop {
        match decode(&mut unread, FIRST_LENGTH_MAX) {
            Ok(Some(first)) => break first,
            Ok(None) => fill(&stream, &mut unread).await?,
            Err(malformed) => return Err(io::Error::new(ErrorKind::InvalidData, malformed)),
        }
    };

    if !quorum.is_correct_port(port_kind, &first.packet) {
        return Err(io::Error::new(ErrorKind::InvalidData, "learner connected to the wrong port"));
    }
    match first.extras {
        PacketExtras::Learner { sid: Some(sid), protocol, claim }
            if sid >= 0 && protocol >= PROTOCOL_VERSION =>
        {
            let peer = NodeId(sid as u64);
            quorum.verify(peer, Some(from), &claim)?;
            if let Some(established) = quorum.find_rival(peer, from).await {
                warn!(
                    %peer, %established, newcomer = %from,
                    "two processes claim the same server id; keeping the existing connection. \
                     Stop the copy, or correct its myid"
                );
                return Ok(());
            }
            quorum.on_learner(
                peer,
                stream,
                unread,
                ReceivedPacket { packet: first.packet, extras: PacketExtras::Claim(claim) },
            );
            Ok(())
        }
        PacketExtras::Learner { .. } => Err(io::Error::new(
            ErrorKind::InvalidData,
            "learners older than ZooKeeper 3.3 are not supported",
        )),
        _ => {
            Err(io::Error::new(ErrorKind::InvalidData, "expected LearnerInfo as the first packet"))
        }
    }
}
