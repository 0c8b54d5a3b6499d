//! TLS for client and peer connections.
//!
//! A port can accept both TLS and plaintext, so that TLS can be enabled without downtime (Java: port unification). The first byte
//! identifies a TLS handshake unambiguously.

use crate::net::socket::ClientOrPeerSocket;
use std::io::{Error, ErrorKind, Result};
use std::net::SocketAddr;
use std::time::Duration;
use tls::{Acceptor, Connector, EncryptedSocket, HandshakeThread, Settings, TlsSetupError, VerifiedPeerCertificate};
use tokio::net::TcpStream;
use tokio::time::timeout;
use zookeeper_wire::config::HostPort;

/// The TLS record type of a handshake (RFC 8446 §5.1).
const HANDSHAKE: u8 = 22;
/// Timeout for a new client to finish the TLS handshake or send its first plaintext bytes.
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
    /// `sslQuorum`: use TLS for outgoing connections.
    pub calls: bool,
    /// Accept incoming plaintext connections: with `portUnification`, or without `sslQuorum`.
    pub is_optional: bool,
    /// Require a certificate to match the host that presents it.
    pub checks_hosts: bool,
}

/// TLS settings for client connections.
#[derive(Clone, Debug)]
pub struct ClientTls {
    acceptor: Acceptor,
    /// `client.portUnification`: also accept TLS on the plaintext port.
    pub is_everywhere: bool,
}

impl PeerTls {
    /// Loads the certificates.
    pub fn new(settings: Settings, how: PeerTlsOptions) -> std::result::Result<PeerTls, TlsSetupError> {
        let thread = start("tls-servers")?;
        let connector = Connector::new(settings.clone(), Some(thread.clone()))?;
        Ok(PeerTls { acceptor: Acceptor::new(settings, thread)?, connector, how })
    }

    /// Expiry time of this server's certificate, in Unix seconds.
    pub(crate) fn expires_at(&self) -> i64 {
        self.acceptor.expiry().expires_at()
    }

    /// Performs the TLS handshake, if enabled, on an outgoing connection to the peer at `endpoints`.
    pub(crate) async fn call(&self, socket: TcpStream, places: &[HostPort]) -> Result<ClientOrPeerSocket> {
        if !self.how.calls {
            return Ok(ClientOrPeerSocket::Plain(socket));
        }
        let hosts: Vec<&str> = places.iter().map(|place| place.host.as_str()).collect();
        let secured = self.connector.secure(socket, self.how.checks_hosts.then_some(&hosts)).await?;
        Ok(ClientOrPeerSocket::secure(secured))
    }

    /// Performs the TLS handshake on an incoming connection, or accepts plaintext if allowed.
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
    /// Loads the certificates.
    pub fn new(settings: Settings, is_everywhere: bool) -> std::result::Result<ClientTls, TlsSetupError> {
        Ok(ClientTls { acceptor: Acceptor::new(settings, start("tls-clients")?)?, is_everywhere })
    }

    /// Expiry time of this server's certificate, in Unix seconds.
    pub(crate) fn expires_at(&self) -> i64 {
        self.acceptor.expiry().expires_at()
    }

    /// Performs the TLS handshake, or accepts plaintext if `is_optional`. Also returns the client's certificate, if any.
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
        .map_err(|error| TlsSetupError::Settings(format!("failed to start the TLS handshake thread: {error}")))
}

/// Peeks at the first byte without consuming it.
async fn speaks_tls(socket: &TcpStream) -> Result<bool> {
    let mut first = [0];
    Ok(socket.peek(&mut first).await? > 0 && first[0] == HANDSHAKE)
}
