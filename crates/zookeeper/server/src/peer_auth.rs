//! Authentication between servers (Java: `SaslQuorumAuthLearner`, `SaslQuorumAuthServer`).
//!
//! The server that opens a connection authenticates: immediately on the quorum port, and after the
//! initial message on the election port. The first eight bytes show whether the peer is starting a
//! SASL exchange.
//!
//! ```text
//!   initiator                           acceptor
//!      ── IN_PROGRESS, empty ──▶
//!      ◀── IN_PROGRESS, challenge ──
//!      ── IN_PROGRESS, response ──▶
//!      ◀── SUCCESS, reply ──            or ERROR, empty
//! ```
//!
//! The diagram shows DIGEST-MD5. Kerberos uses the same steps with different tokens: see
//! [`kerberos_auth`].

mod kerberos_auth;
mod ticket_renewal;

pub use kerberos_auth::{PeerAcceptor, PeerInitiator};

use crate::membership::Memberships;
use crate::net::socket::ClientOrPeerSocket;
use bytes::{Buf, BufMut, BytesMut};
use consensus::NodeId;
use kerberos::TOKEN_BYTES_MAX;
use runtime::clock::random_u64;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{Error, ErrorKind, Result};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tracing::warn;
use zookeeper_wire::config::HostPort;
use zookeeper_wire::digest_md5::SERVERS;

/// Prefix of every authentication packet (Java: `QuorumAuth.QUORUM_AUTH_MAGIC_NUMBER`, written as
/// −0xa0dbcafecafe1234).
const MAGIC: i64 = 0x5f24_3501_3501_edcc;

/// Timeout for a peer to start authenticating when authentication is optional.
const OPTIONAL_AUTH_TIMEOUT: Duration = Duration::from_secs(2);

const IN_PROGRESS: i32 = 0;
const SUCCESS: i32 = 1;
const ERROR: i32 = -1;

/// Peer authentication settings (`quorum.auth.*`).
#[derive(Debug)]
pub struct PeerAuth {
    /// Credentials for outgoing connections. `None` with `learnerRequireSasl=false`.
    pub local: Option<LocalPeerCredentials>,
    /// Credentials accepted on incoming connections.
    pub accepted: AcceptedPeerCredentials,
    /// Whether incoming connections must authenticate (`serverRequireSasl`).
    pub required: bool,
}

/// The `QuorumLearner` section of jaas.conf.
pub enum LocalPeerCredentials {
    /// DIGEST-MD5.
    Password {
        /// The user name presented to peers.
        user: String,
        /// The user's password.
        password: String,
    },
    /// Kerberos (GSSAPI).
    Kerberos(PeerInitiator),
}

/// The `QuorumServer` section of jaas.conf.
pub enum AcceptedPeerCredentials {
    /// DIGEST-MD5 passwords by user name.
    Passwords(BTreeMap<String, String>),
    /// Kerberos (GSSAPI).
    Kerberos(PeerAcceptor),
}

/// Omits the password.
impl fmt::Debug for LocalPeerCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LocalPeerCredentials::Password { user, .. } => user.fmt(f),
            LocalPeerCredentials::Kerberos(local) => local.fmt(f),
        }
    }
}

/// Omits the passwords.
impl fmt::Debug for AcceptedPeerCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AcceptedPeerCredentials::Passwords(users) => users.keys().fmt(f),
            AcceptedPeerCredentials::Kerberos(acceptor) => acceptor.fmt(f),
        }
    }
}

struct QuorumAuthPacket {
    status: i32,
    token: Vec<u8>,
}

impl PeerAuth {
    /// Updates the hosts that may authenticate with Kerberos, and those for which the server `me`
    /// keeps tickets.
    pub(crate) fn update_memberships(&self, me: NodeId, memberships: &Memberships) {
        if let Some(LocalPeerCredentials::Kerberos(initiator)) = &self.local {
            let peers = memberships.servers().filter(|&(id, _)| id != me);
            let addresses = peers.filter_map(|(_, server)| server.addresses.into_iter().next());
            initiator.set_hosts(addresses.map(|address| address.host));
        }
        if let AcceptedPeerCredentials::Kerberos(acceptor) = &self.accepted {
            acceptor.set_hosts(memberships.hosts());
        }
    }

    /// Authenticates an outgoing connection. The first of `endpoints` provides the peer's host
    /// name.
    pub(crate) async fn authenticate(
        &self,
        socket: &ClientOrPeerSocket,
        endpoints: &[HostPort],
    ) -> Result<()> {
        let (user, password) = match &self.local {
            None => return Ok(()),
            Some(LocalPeerCredentials::Kerberos(local)) => {
                return local
                    .authenticate(socket, endpoints.first().map_or("", |endpoint| &endpoint.host))
                    .await;
            }
            Some(LocalPeerCredentials::Password { user, password }) => (user, password),
        };

        let auth_error = |reason: &str| {
            Error::new(
                ErrorKind::PermissionDenied,
                format!("failed to authenticate to the peer as {user}: {reason}"),
            )
        };

        write_packet(socket, IN_PROGRESS, b"").await?;
        // Do not read ahead: later bytes belong to the election or quorum protocol.
        let challenge = read_packet_unbuffered(socket).await?;

        let response = if challenge.status == IN_PROGRESS {
            SERVERS.respond(&challenge.token, &nonce(), user, password)
        } else {
            None
        };
        let response = response.ok_or_else(|| auth_error("no valid challenge received"))?;
        write_packet(socket, IN_PROGRESS, &response.text).await?;

        let reply = read_packet_unbuffered(socket).await?;
        match reply.status {
            SUCCESS if reply.token == response.reply.as_bytes() => Ok(()),
            SUCCESS => Err(auth_error("the peer failed mutual authentication")),
            _ => Err(auth_error("unknown user or wrong password")),
        }
    }

    /// Accepts a peer if it authenticates or authentication is optional. `unread` holds buffered,
    /// unprocessed input.
    pub(crate) async fn accept(
        &self,
        socket: &ClientOrPeerSocket,
        unread: &mut BytesMut,
    ) -> Result<()> {
        let result = self.verify(socket, unread).await;
        match result {
            Err(error) if self.required => {
                // The peer may have disconnected.
                let _ = write_packet(socket, ERROR, b"").await;
                Err(Error::new(ErrorKind::PermissionDenied, error))
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                let from = socket.peer_addr().ok().map(|from| from.to_string());
                warn!(
                    from,
                    "accepting a peer that failed to authenticate, because \
                     quorum.auth.serverRequireSasl is false: {error}"
                );
                write_packet(socket, ERROR, b"").await
            }
            // The peer authenticated, sent nothing, or skipped authentication.
            _ => Ok(()),
        }
    }

    async fn verify(&self, mut socket: &ClientOrPeerSocket, unread: &mut BytesMut) -> Result<()> {
        while unread.len() < 8 {
            let read = socket.read_buf(unread);
            // If authentication is optional, the peer may be waiting for this server to send first.
            let read = if self.required {
                Ok(read.await)
            } else {
                timeout(OPTIONAL_AUTH_TIMEOUT, read).await
            };
            if !matches!(read, Ok(Ok(1..))) {
                return Err(Error::new(ErrorKind::UnexpectedEof, "peer did not authenticate"));
            }
        }
        if (&unread[..8]).get_i64() != MAGIC {
            return Err(Error::other(
                "peer did not authenticate, but quorum.auth.serverRequireSasl is true",
            ));
        }

        let first = read_packet(socket, unread).await?;
        let users = match &self.accepted {
            AcceptedPeerCredentials::Kerberos(acceptor) => {
                return acceptor.verify(socket, unread, first.token).await;
            }
            AcceptedPeerCredentials::Passwords(users) => users,
        };

        let nonce = nonce();
        write_packet(socket, IN_PROGRESS, SERVERS.challenge(&nonce).as_bytes()).await?;
        let response = read_packet(socket, unread).await?;
        let result =
            SERVERS.verify(&nonce, &response.token, |user| users.get(user).map(String::as_str));
        let verified = result.map_err(|reason| Error::new(ErrorKind::PermissionDenied, reason))?;
        write_packet(socket, SUCCESS, verified.reply.as_bytes()).await
    }
}

fn nonce() -> String {
    format!("{:016x}{:016x}", random_u64(), random_u64())
}

async fn write_packet(mut socket: &ClientOrPeerSocket, status: i32, token: &[u8]) -> Result<()> {
    let mut bytes = BytesMut::new();
    bytes.put_i64(MAGIC);
    bytes.put_i32(status);
    bytes.put_i32(token.len() as i32);
    bytes.put_slice(token);
    socket.write_all(&bytes).await
}

async fn read_packet(
    mut socket: &ClientOrPeerSocket,
    unread: &mut BytesMut,
) -> Result<QuorumAuthPacket> {
    loop {
        if let Some(mut head) = unread.get(..16) {
            let magic = head.get_i64();
            let status = head.get_i32();
            let length = head.get_i32();
            let length = token_length(magic, length)?;
            if unread.len() >= 16 + length {
                unread.advance(16);
                return Ok(QuorumAuthPacket { status, token: unread.split_to(length).to_vec() });
            }
        }
        if socket.read_buf(unread).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
}

async fn read_packet_unbuffered(mut socket: &ClientOrPeerSocket) -> Result<QuorumAuthPacket> {
    let magic = socket.read_i64().await?;
    let status = socket.read_i32().await?;
    let length = socket.read_i32().await?;
    let mut token = vec![0; token_length(magic, length)?];
    socket.read_exact(&mut token).await?;
    Ok(QuorumAuthPacket { status, token })
}

fn token_length(magic: i64, length: i32) -> Result<usize> {
    let length = usize::try_from(length.max(0))
        .ok()
        .filter(|&length| magic == MAGIC && length <= TOKEN_BYTES_MAX);
    length.ok_or_else(|| Error::new(ErrorKind::InvalidData, "malformed authentication packet"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpStream};

    fn peer_auth(password: &str, required: bool) -> PeerAuth {
        let user = "servers".to_owned();
        let password = password.to_owned();
        let accepted =
            AcceptedPeerCredentials::Passwords(BTreeMap::from([(user.clone(), password.clone())]));
        PeerAuth {
            local: Some(LocalPeerCredentials::Password { user, password }),
            accepted,
            required,
        }
    }

    /// Returns whether the handshake succeeds for the initiator and for the acceptor, and whether
    /// subsequent bytes arrive intact.
    async fn handshake(initiator: &PeerAuth, acceptor: &PeerAuth) -> (bool, bool, bool) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a free port");
        let address = listener.local_addr().expect("get local address");
        let connect = async {
            let socket =
                ClientOrPeerSocket::Plain(TcpStream::connect(address).await.expect("connect"));
            let authenticated = initiator.authenticate(&socket, &[]).await.is_ok();
            if authenticated {
                (&socket).write_all(b"what follows").await.expect("write to socket");
            }
            authenticated
        };
        let listen = async {
            let socket = ClientOrPeerSocket::Plain(listener.accept().await.expect("accept").0);
            let mut unread = BytesMut::new();
            let accepted = acceptor.accept(&socket, &mut unread).await.is_ok();
            while accepted
                && unread.len() < 12
                && (&socket).read_buf(&mut unread).await.is_ok_and(|read| read > 0)
            {}
            (accepted, accepted && unread == b"what follows"[..])
        };
        let (initiator, (acceptor, payload_intact)) = tokio::join!(connect, listen);
        (initiator, acceptor, payload_intact)
    }

    #[tokio::test]
    async fn authentication_is_enforced_only_if_required() {
        let anonymous = PeerAuth { local: None, ..peer_auth("a", false) };
        assert_eq!(
            handshake(&peer_auth("a", true), &peer_auth("a", true)).await,
            (true, true, true)
        );
        assert_eq!(
            handshake(&anonymous, &peer_auth("a", false)).await,
            (true, true, true),
            "authentication is optional"
        );
        assert_eq!(handshake(&anonymous, &peer_auth("a", true)).await, (true, false, false));
        assert_eq!(
            handshake(&peer_auth("b", false), &peer_auth("a", true)).await,
            (false, false, false)
        );
        assert_eq!(
            handshake(&peer_auth("b", false), &peer_auth("a", false)).await,
            (false, true, false),
            "the acceptor allows the peer, but the initiator gives up"
        );
    }

    #[test]
    fn debug_output_omits_passwords() {
        let output = format!("{:?}", peer_auth("hidden", true));
        assert!(output.contains("servers") && !output.contains("hidden"), "{output}");
    }
}
