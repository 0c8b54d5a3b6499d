//! Authentication between servers (Java: `SaslQuorumAuthLearner`, `SaslQuorumAuthServer`).
//!
//! The server that opens a connection logs in: first thing at the quorum port, and right after the greeting at the election port. The first
//! eight bytes show whether a peer logs in or starts with something else.
//!
//! ```text
//!   caller                              called server
//!      ── in progress, nothing ──▶
//!      ◀── in progress, challenge ──
//!      ── in progress, answer ──▶
//!      ◀── success, reply ──            or error, nothing
//! ```
//!
//! That is with passwords. Kerberos has other tokens in the same steps: see [`kerberos_auth`].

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

/// What a login begins with (Java: `QuorumAuth.QUORUM_AUTH_MAGIC_NUMBER`, written as −0xa0dbcafecafe1234).
const MAGIC: i64 = 0x5f24_3501_3501_edcc;

/// Who logs in begins sooner than this.
const SILENCE: Duration = Duration::from_secs(2);

const IN_PROGRESS: i32 = 0;
const SUCCESS: i32 = 1;
const ERROR: i32 = -1;

/// How servers log in to each other (`quorum.auth.*`).
#[derive(Debug)]
pub struct PeerLogins {
    /// How this server logs in to others. `None`: it does not (`learnerRequireSasl=false`).
    pub own: Option<OwnLoginCredentials>,
    /// How others log in here.
    pub others: AcceptedPeerCredentials,
    /// Whether they have to (`serverRequireSasl`).
    pub required: bool,
}

/// The section `QuorumLearner` of jaas.conf.
pub enum OwnLoginCredentials {
    /// With DIGEST-MD5.
    Password {
        /// Who this server is to others.
        user: String,
        /// Its password.
        password: String,
    },
    /// With Kerberos.
    Kerberos(PeerInitiator),
}

/// The section `QuorumServer` of jaas.conf.
pub enum AcceptedPeerCredentials {
    /// With DIGEST-MD5: the passwords of those who may.
    Passwords(BTreeMap<String, String>),
    /// With Kerberos.
    Kerberos(PeerAcceptor),
}

/// Without the password.
impl fmt::Debug for OwnLoginCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OwnLoginCredentials::Password { user, .. } => user.fmt(f),
            OwnLoginCredentials::Kerberos(own) => own.fmt(f),
        }
    }
}

/// Without a password.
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
    /// These lists of servers count from now on.
    pub(crate) fn learn(&self, lists: &ServerLists) {
        if let AcceptedPeerCredentials::Kerberos(tickets) = &self.others {
            tickets.set_hosts(lists.hosts());
        }
    }

    /// Logs in to the server that was called at one of `places`. The first of them names its host.
    pub(crate) async fn log_in(&self, socket: &ClientOrPeerSocket, places: &[HostPort]) -> Result<()> {
        let (user, password) = match &self.own {
            None => return Ok(()),
            Some(OwnLoginCredentials::Kerberos(own)) => {
                return own.log_in(socket, places.first().map_or("", |place| &place.host)).await;
            }
            Some(OwnLoginCredentials::Password { user, password }) => (user, password),
        };
        let refused =
            |why: &str| Error::new(ErrorKind::PermissionDenied, format!("this server cannot log in to it as {user}: {why}"));
        say(socket, IN_PROGRESS, b"").await?;
        // No more than that is read: what follows is for others.
        let challenge = hear_exactly(socket).await?;
        let answer = SERVERS.answer(&challenge.token, &nonce(), user, password).filter(|_| challenge.status == IN_PROGRESS);
        let answer = answer.ok_or_else(|| refused("it sends no challenge"))?;
        say(socket, IN_PROGRESS, &answer.text).await?;
        let reply = hear_exactly(socket).await?;
        match reply.status {
            SUCCESS if reply.token == answer.reply.as_bytes() => Ok(()),
            SUCCESS => Err(refused("it does not know the password itself")),
            _ => Err(refused("it knows no such user, or another password")),
        }
    }

    /// Lets a caller in who logs in, or who need not. `unread` holds what was read already and has not been looked at.
    pub(crate) async fn admit(&self, socket: &ClientOrPeerSocket, unread: &mut BytesMut) -> Result<()> {
        let judged = self.judge(socket, unread).await;
        match judged {
            Err(error) if self.required => {
                // It may be gone.
                let _ = say(socket, ERROR, b"").await;
                Err(Error::new(ErrorKind::PermissionDenied, error))
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                let from = socket.peer_addr().ok().map(|from| from.to_string());
                warn!(
                    from,
                    "another server fails to log in, and is let in since quorum.auth.serverRequireSasl is false: {error}"
                );
                say(socket, ERROR, b"").await
            }
            // It had nothing to say, or does not log in.
            _ => Ok(()),
        }
    }

    async fn judge(&self, mut socket: &ClientOrPeerSocket, unread: &mut BytesMut) -> Result<()> {
        while unread.len() < 8 {
            let read = socket.read_buf(unread);
            // Who need not log in may have nothing to say before it hears something.
            let read = if self.required { Ok(read.await) } else { timeout(SILENCE, read).await };
            if !matches!(read, Ok(Ok(1..))) {
                return Err(Error::new(ErrorKind::UnexpectedEof, "it does not log in"));
            }
        }
        if (&unread[..8]).get_i64() != MAGIC {
            return Err(Error::other("it does not log in, which quorum.auth.serverRequireSasl requires"));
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
    length.ok_or_else(|| Error::new(ErrorKind::InvalidData, "what it says is no step of a login"))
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

    /// Returns whether the login succeeds for the caller and for the called server, and whether the next bytes arrive intact.
    async fn meet(caller: &PeerLogins, called: &PeerLogins) -> (bool, bool, bool) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("its address");
        let call = async {
            let socket = ClientOrPeerSocket::Plain(TcpStream::connect(address).await.expect("somebody listens"));
            let in_time = caller.log_in(&socket, &[]).await.is_ok();
            if in_time {
                (&socket).write_all(b"what follows").await.expect("it listens");
            }
            in_time
        };
        let listen = async {
            let socket = ClientOrPeerSocket::Plain(listener.accept().await.expect("a caller").0);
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
        assert_eq!(meet(&silent, &logins("a", false)).await, (true, true, true), "nobody has to");
        assert_eq!(meet(&silent, &logins("a", true)).await, (true, false, false));
        assert_eq!(meet(&logins("b", false), &logins("a", true)).await, (false, false, false));
        assert_eq!(
            meet(&logins("b", false), &logins("a", false)).await,
            (false, true, false),
            "it is let in, and goes by itself"
        );
    }

    #[test]
    fn a_password_is_not_shown() {
        let shown = format!("{:?}", logins("hidden", true));
        assert!(shown.contains("servers") && !shown.contains("hidden"), "{shown}");
    }
}
