//! TLS, for clients and between servers.
//!
//! A port may take both kinds of connections for a while, so that TLS can be switched on without an outage (Java: port unification): a TLS handshake
//! begins with a byte with which nothing else begins.

use crate::net::socket::ClientOrPeerSocket;
use std::io::{Error, ErrorKind, Result};
use std::net::SocketAddr;
use std::time::Duration;
use tls::{Acceptor, Connector, EncryptedSocket, HandshakeThread, Settings, TlsSetupError, VerifiedPeerCertificate};
use tokio::net::TcpStream;
use tokio::time::timeout;
use zookeeper_wire::config::HostPort;

/// The type of a record with a part of a handshake (RFC 8446 §5.1).
const HANDSHAKE: u8 = 22;
/// So long a client may be without TLS, or a first word, where it may use it.
const GREETING: Duration = Duration::from_secs(10);

/// A client's socket, on the thread that serves it.
pub(crate) enum ClientStream {
    Plain(TcpStream),
    Secure(Box<EncryptedSocket>),
}

/// TLS settings for connections between servers.
#[derive(Clone, Debug)]
pub struct PeerTls {
    acceptor: Acceptor,
    connector: Connector,
    how: PeerTlsOptions,
}

/// Which connections between servers use TLS, and whether host names are checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeerTlsOptions {
    /// `sslQuorum`: this server calls others so.
    pub calls: bool,
    /// `portUnification`, or no `sslQuorum`: others may call it without.
    pub is_optional: bool,
    /// A certificate has to be for the host that shows it.
    pub checks_hosts: bool,
}

/// TLS settings for client connections.
#[derive(Clone, Debug)]
pub struct ClientTls {
    acceptor: Acceptor,
    /// `client.portUnification`: also at the port for those without.
    pub is_everywhere: bool,
}

impl PeerTls {
    /// Reads the certificates.
    pub fn new(settings: Settings, how: PeerTlsOptions) -> std::result::Result<PeerTls, TlsSetupError> {
        let thread = start("tls-servers")?;
        let connector = Connector::new(settings.clone(), Some(thread.clone()))?;
        Ok(PeerTls { acceptor: Acceptor::new(settings, thread)?, connector, how })
    }

    /// When the own certificate expires, in seconds since 1970.
    pub(crate) fn expires_at(&self) -> i64 {
        self.acceptor.expiry().expires_at()
    }

    /// Goes on with a connection to another server, which is found at `places`.
    pub(crate) async fn call(&self, socket: TcpStream, places: &[HostPort]) -> Result<ClientOrPeerSocket> {
        if !self.how.calls {
            return Ok(ClientOrPeerSocket::Plain(socket));
        }
        let hosts: Vec<&str> = places.iter().map(|place| place.host.as_str()).collect();
        let secured = self.connector.secure(socket, self.how.checks_hosts.then_some(&hosts)).await?;
        Ok(ClientOrPeerSocket::secure(secured))
    }

    /// Goes on with a connection that another server has opened.
    pub(crate) async fn admit(&self, socket: TcpStream, from: SocketAddr) -> Result<ClientOrPeerSocket> {
        if self.how.is_optional && !speaks_tls(&socket).await? {
            return Ok(ClientOrPeerSocket::Plain(socket));
        }
        let secured = self.acceptor.secure(socket, from.ip()).await;
        let (secured, _) = secured.map_err(|error| Error::new(ErrorKind::PermissionDenied, error))?;
        Ok(ClientOrPeerSocket::secure(secured))
    }
}

impl ClientTls {
    /// Reads the certificates.
    pub fn new(settings: Settings, is_everywhere: bool) -> std::result::Result<ClientTls, TlsSetupError> {
        Ok(ClientTls { acceptor: Acceptor::new(settings, start("tls-clients")?)?, is_everywhere })
    }

    /// When the own certificate expires, in seconds since 1970.
    pub(crate) fn expires_at(&self) -> i64 {
        self.acceptor.expiry().expires_at()
    }

    /// Goes on with a client's connection: with its certificate, if it has shown one.
    pub(crate) async fn admit(
        &self,
        socket: TcpStream,
        from: SocketAddr,
        is_optional: bool,
    ) -> Result<(ClientStream, Option<VerifiedPeerCertificate>)> {
        let admit = async {
            if is_optional && !speaks_tls(&socket).await? {
                return Ok((ClientStream::Plain(socket), None));
            }
            let (secured, shown) = self.acceptor.secure(socket, from.ip()).await?;
            Ok((ClientStream::Secure(Box::new(secured)), shown))
        };
        timeout(GREETING, admit).await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
    }
}

fn start(name: &str) -> std::result::Result<HandshakeThread, TlsSetupError> {
    HandshakeThread::start(name)
        .map_err(|error| TlsSetupError::Settings(format!("cannot start a thread for handshakes: {error}")))
}

/// Waits for the first byte, and leaves it there.
async fn speaks_tls(socket: &TcpStream) -> Result<bool> {
    let mut first = [0];
    Ok(socket.peek(&mut first).await? > 0 && first[0] == HANDSHAKE)
}
