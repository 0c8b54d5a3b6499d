//! Authentication between servers (Java: `SaslQuorumAuthLearner`, `SaslQuorumAuthServer`).
//!
//! The server that opens a connection authenticates: immediately on the quorum port, and after the initial message on the
//! election port. The first eight bytes show whether the peer is starting a SASL exchange.
//!
//! ```text
//!   initiator                           acceptor
//!      ── IN_PROGRESS, empty ──▶
//!      ◀── IN_PROGRESS, challenge ──
//!      ── IN_PROGRESS, response ──▶
//!      ◀── SUCCESS, reply ──            or ERROR, empty
//! ```
//!
//! The diagram shows DIGEST-MD5. Kerberos uses the same steps with different tokens: see [`kerberos_auth`].

mod kerberos_auth;

pub use kerberos_auth::{PeerAcceptor, PeerInitiator};

use crate::membership::ServerLists;
use crate::net::socket::ClientOrPeerSocket;
use bytes::{Buf, BufMut, BytesMut};
use kerberos::TOKEN_BYTES_MAX;
use runtime::clock::unforeseen;
use std::collections::BTreeMap;
use std::fmt;
use std::io::{Error, ErrorKind, Result};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use tracing::warn;
use zookeeper_wire::config::HostPort;
use zookeeper_wire::digest_md5::SERVERS;

/// Prefix of every authentication packet (Java: `QuorumAuth.QUORUM_AUTH_MAGIC_NUMBER`, written as −0xa0dbcafecafe1234).
const MAGIC: i64 = 0x5f24_3501_3501_edcc;

/// Timeout for a peer to start authenticating when authentication is optional.
const SILENCE: Duration = Duration::from_secs(2);

const IN_PROGRESS: i32 = 0;
const SUCCESS: i32 = 1;
const ERROR: i32 = -1;

/// Peer authentication settings (`quorum.auth.*`).
#[derive(Debug)]
pub struct PeerLogins {
    /// Credentials for outgoing connections. `None` with `learnerRequireSasl=false`.
    pub own: Option<OwnLoginCredentials>,
    /// Credentials accepted on incoming connections.
    pub others: AcceptedPeerCredentials,
    /// Whether incoming connections must authenticate (`serverRequireSasl`).
    pub required: bool,
}

/// The `QuorumLearner` section of jaas.conf.
pub enum OwnLoginCredentials {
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
impl fmt::Debug for OwnLoginCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OwnLoginCredentials::Password { user, .. } => user.fmt(f),
            OwnLoginCredentials::Kerberos(own) => own.fmt(f),
        }
    }
}

/// Omits the passwords.
impl fmt::Debug for AcceptedPeerCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AcceptedPeerCredentials::Passwords(users) => users.keys().fmt(f),
            AcceptedPeerCredentials::Kerberos(tickets) => tickets.fmt(f),
        }
    }
}

struct QuorumAuthPacket {
    status: i32,
    token: Vec<u8>,
}

impl PeerLogins {
    /// Updates the hosts that may authenticate with Kerberos.
    pub(crate) fn learn(&self, lists: &ServerLists) {
        if let AcceptedPeerCredentials::Kerberos(tickets) = &self.others {
            tickets.set_hosts(lists.hosts());
        }
    }

    /// Authenticates an outgoing connection. The first of `endpoints` provides the peer's host name.
    pub(crate) async fn log_in(&self, socket: &ClientOrPeerSocket, places: &[HostPort]) -> Result<()> {
        let (user, password) = match &self.own {
            None => return Ok(()),
            Some(OwnLoginCredentials::Kerberos(own)) => {
                return own.log_in(socket, places.first().map_or("", |place| &place.host)).await;
            }
            Some(OwnLoginCredentials::Password { user, password }) => (user, password),
        };
        let refused =
            |why: &str| Error::new(ErrorKind::PermissionDenied, format!("failed to authenticate to the peer as {user}: {why}"));
        say(socket, IN_PROGRESS, b"").await?;
        // Do not read ahead: later bytes belong to the election or quorum protocol.
        let challenge = hear_exactly(socket).await?;
        let answer = SERVERS.answer(&challenge.token, &nonce(), user, password).filter(|_| challenge.status == IN_PROGRESS);
        let answer = answer.ok_or_else(|| refused("no valid challenge received"))?;
        say(socket, IN_PROGRESS, &answer.text).await?;
        let reply = hear_exactly(socket).await?;
        match reply.status {
            SUCCESS if reply.token == answer.reply.as_bytes() => Ok(()),
            SUCCESS => Err(refused("the peer failed mutual authentication")),
            _ => Err(refused("unknown user or wrong password")),
        }
    }

    /// Accepts a peer if it authenticates or authentication is optional. `unread` holds buffered, unprocessed input.
    pub(crate) async fn admit(&self, socket: &ClientOrPeerSocket, unread: &mut BytesMut) -> Result<()> {
        let judged = self.judge(socket, unread).await;
        match judged {
            Err(error) if self.required => {
                // The peer may have disconnected.
                let _ = say(socket, ERROR, b"").await;
                Err(Error::new(ErrorKind::PermissionDenied, error))
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                let from = socket.peer_addr().ok().map(|from| from.to_string());
                warn!(
                    from,
                    "accepting a peer that failed to authenticate, because quorum.auth.serverRequireSasl is false: {error}"
                );
                say(socket, ERROR, b"").await
            }
            // The peer authenticated, sent nothing, or skipped authentication.
            _ => Ok(()),
        }
    }

    async fn judge(&self, mut socket: &ClientOrPeerSocket, unread: &mut BytesMut) -> Result<()> {
        while unread.len() < 8 {
            let read = socket.read_buf(unread);
            // If authentication is optional, the peer may be waiting for this server to send first.
            let read = if self.required { Ok(read.await) } else { timeout(SILENCE, read).await };
            if !matches!(read, Ok(Ok(1..))) {
                return Err(Error::new(ErrorKind::UnexpectedEof, "peer did not authenticate"));
            }
        }
        if (&unread[..8]).get_i64() != MAGIC {
            return Err(Error::other("peer did not authenticate, but quorum.auth.serverRequireSasl is true"));
        }
        let first = hear(socket, unread).await?;
        let users = match &self.others {
            AcceptedPeerCredentials::Kerberos(tickets) => return tickets.judge(socket, unread, first.token).await,
            AcceptedPeerCredentials::Passwords(users) => users,
        };
        let nonce = nonce();
        say(socket, IN_PROGRESS, SERVERS.challenge(&nonce).as_bytes()).await?;
        let answer = hear(socket, unread).await?;
        let judged = SERVERS.judge(&nonce, &answer.token, |user| users.get(user).map(String::as_str));
        let proven = judged.map_err(|why| Error::new(ErrorKind::PermissionDenied, why))?;
        say(socket, SUCCESS, proven.reply.as_bytes()).await
    }
}

fn nonce() -> String {
    format!("{:016x}{:016x}", unforeseen(), unforeseen())
}

async fn say(mut socket: &ClientOrPeerSocket, status: i32, token: &[u8]) -> Result<()> {
    let mut bytes = BytesMut::new();
    bytes.put_i64(MAGIC);
    bytes.put_i32(status);
    bytes.put_i32(token.len() as i32);
    bytes.put_slice(token);
    socket.write_all(&bytes).await
}

async fn hear(mut socket: &ClientOrPeerSocket, unread: &mut BytesMut) -> Result<QuorumAuthPacket> {
    loop {
        if let Some(mut head) = unread.get(..16) {
            let (magic, status, length) = (head.get_i64(), head.get_i32(), head.get_i32());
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

async fn hear_exactly(mut socket: &ClientOrPeerSocket) -> Result<QuorumAuthPacket> {
    let (magic, status, length) = (socket.read_i64().await?, socket.read_i32().await?, socket.read_i32().await?);
    let mut token = vec![0; token_length(magic, length)?];
    socket.read_exact(&mut token).await?;
    Ok(QuorumAuthPacket { status, token })
}

fn token_length(magic: i64, length: i32) -> Result<usize> {
    let length = usize::try_from(length.max(0)).ok().filter(|&length| magic == MAGIC && length <= TOKEN_BYTES_MAX);
    length.ok_or_else(|| Error::new(ErrorKind::InvalidData, "malformed authentication packet"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpStream};

    fn logins(password: &str, required: bool) -> PeerLogins {
        let (user, password) = ("servers".to_owned(), password.to_owned());
        let others = AcceptedPeerCredentials::Passwords(BTreeMap::from([(user.clone(), password.clone())]));
        PeerLogins { own: Some(OwnLoginCredentials::Password { user, password }), others, required }
    }

    /// Returns whether the handshake succeeds for the initiator and for the acceptor, and whether subsequent bytes arrive intact.
    async fn meet(caller: &PeerLogins, called: &PeerLogins) -> (bool, bool, bool) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a free port");
        let address = listener.local_addr().expect("get local address");
        let call = async {
            let socket = ClientOrPeerSocket::Plain(TcpStream::connect(address).await.expect("connect"));
            let in_time = caller.log_in(&socket, &[]).await.is_ok();
            if in_time {
                (&socket).write_all(b"what follows").await.expect("write to socket");
            }
            in_time
        };
        let listen = async {
            let socket = ClientOrPeerSocket::Plain(listener.accept().await.expect("accept").0);
            let mut unread = BytesMut::new();
            let admitted = called.admit(&socket, &mut unread).await.is_ok();
            while admitted && unread.len() < 12 && (&socket).read_buf(&mut unread).await.is_ok_and(|read| read > 0) {}
            (admitted, admitted && unread == b"what follows"[..])
        };
        let (caller, (called, followed)) = tokio::join!(call, listen);
        (caller, called, followed)
    }

    #[tokio::test]
    async fn servers_log_in_if_they_have_to() {
        let silent = PeerLogins { own: None, ..logins("a", false) };
        assert_eq!(meet(&logins("a", true), &logins("a", true)).await, (true, true, true));
        assert_eq!(meet(&silent, &logins("a", false)).await, (true, true, true), "authentication is optional");
        assert_eq!(meet(&silent, &logins("a", true)).await, (true, false, false));
        assert_eq!(meet(&logins("b", false), &logins("a", true)).await, (false, false, false));
        assert_eq!(
            meet(&logins("b", false), &logins("a", false)).await,
            (false, true, false),
            "the acceptor allows the peer, but the initiator gives up"
        );
    }

    #[test]
    fn a_password_is_not_shown() {
        let shown = format!("{:?}", logins("hidden", true));
        assert!(shown.contains("servers") && !shown.contains("hidden"), "{shown}");
    }
}
