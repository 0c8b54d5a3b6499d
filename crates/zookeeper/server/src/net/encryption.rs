//! TLS for client, peer and admin connections.
//!
//! A port can accept both TLS and plaintext, so that TLS can be enabled without downtime (Java:
//! port unification). The first byte identifies a TLS handshake unambiguously.

use crate::net::socket::ClientOrPeerSocket;
use std::io::{Error, ErrorKind, Result};
use std::net::SocketAddr;
use std::time::Duration;
use tls::{
    Acceptor, AllowedNames, ClientTrust, Connector, EncryptedSocket, HandshakeThread, KnownPeers,
    Settings, Stream, TlsSetupError, VerifiedPeerCertificate,
};
use tokio::net::TcpStream;
use tokio::time::timeout;
use zookeeper_wire::config::HostPort;

/// The TLS record type of a handshake (RFC 8446 §5.1).
const HANDSHAKE_RECORD_TYPE: u8 = 22;
/// Timeout for a new client to finish the TLS handshake or send its first plaintext bytes.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A client's socket.
pub(crate) enum ClientStream {
    Plain(TcpStream),
    Secure(Box<EncryptedSocket>),
}

/// TLS settings for connections between servers.
#[derive(Clone, Debug)]
pub struct PeerTls {
    acceptor: Acceptor,
    connector: Connector,
    options: PeerTlsOptions,
    known_peers: KnownPeers,
    /// `quorate.ssl.quorum.allowedHostnames`.
    allowed_hosts: Vec<String>,
}

/// Which connections between servers use TLS, and whether host names are checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PeerTlsOptions {
    /// `sslQuorum`: use TLS for outgoing connections.
    pub outbound_tls: bool,
    /// Accept incoming plaintext connections: with `portUnification`, or without `sslQuorum`.
    pub is_optional: bool,
    /// Require the certificate of a dialed peer to match its host, or that of another server.
    pub verify_hostnames: bool,
}

/// TLS settings for client connections.
#[derive(Clone, Debug)]
pub struct ClientTls {
    acceptor: Acceptor,
    /// `client.portUnification`: also accept TLS on the plaintext port.
    pub port_unification: bool,
}

/// TLS settings for the admin server.
#[derive(Clone, Debug)]
pub struct AdminTls {
    acceptor: Acceptor,
    x509_trust: Option<ClientTrust>,
    /// `admin.portUnification` without `admin.forceHttps`: also accept plaintext.
    pub is_optional: bool,
}

impl PeerTls {
    pub(crate) fn options(&self) -> PeerTlsOptions {
        self.options
    }

    /// Loads the certificates for incoming and for outgoing connections.
    pub fn new(
        incoming: Settings,
        outgoing: Settings,
        options: PeerTlsOptions,
    ) -> std::result::Result<PeerTls, TlsSetupError> {
        let allowed_hosts = match &incoming.allowed {
            AllowedNames::Hosts(hosts) => hosts.clone(),
            AllowedNames::Any | AllowedNames::CommonNames(_) => Vec::new(),
        };
        let known_peers = KnownPeers::default();
        let with_peers =
            |settings: Settings| Settings { known_peers: Some(known_peers.clone()), ..settings };

        let thread = start_handshake_thread("tls-servers")?;
        let connector = Connector::new(with_peers(outgoing), Some(thread.clone()))?;
        let acceptor = Acceptor::new(with_peers(incoming), thread)?;
        Ok(PeerTls { acceptor, connector, options, known_peers, allowed_hosts })
    }

    /// Updates the hosts whose certificates are accepted at any address.
    pub(crate) fn set_hosts<'a>(&self, hosts: impl Iterator<Item = &'a str>) {
        let hosts = hosts.filter(|host| !is_wildcard(host)).map(str::to_owned);
        self.known_peers.set_hosts(hosts.chain(self.allowed_hosts.iter().cloned()).collect());
    }

    pub(crate) fn expiry(&self) -> &tls::ExpiryMonitor {
        self.acceptor.expiry()
    }

    /// Covers both directions, because only one of two servers dials the other.
    pub(crate) fn lockouts(&self) -> Vec<tls::Lockout> {
        [self.acceptor.expiry().lockouts(), self.connector.lockouts()].concat()
    }

    /// Performs the TLS handshake, if enabled, on an outgoing connection to the peer at
    /// `endpoints`.
    pub(crate) async fn connect(
        &self,
        socket: TcpStream,
        endpoints: &[HostPort],
    ) -> Result<ClientOrPeerSocket> {
        if !self.options.outbound_tls {
            return Ok(ClientOrPeerSocket::Plain(socket));
        }
        let hosts: Vec<&str> = endpoints.iter().map(|endpoint| endpoint.host.as_str()).collect();
        let tls_stream =
            self.connector.secure(socket, self.options.verify_hostnames.then_some(&hosts)).await?;
        Ok(ClientOrPeerSocket::secure(tls_stream))
    }

    /// Performs the TLS handshake on an incoming connection, or accepts plaintext if allowed.
    pub(crate) async fn accept(
        &self,
        socket: TcpStream,
        from: SocketAddr,
    ) -> Result<ClientOrPeerSocket> {
        if self.options.is_optional && !is_tls_handshake(&socket).await? {
            return Ok(ClientOrPeerSocket::Plain(socket));
        }
        let tls_stream = self.acceptor.secure(socket, from.ip()).await;
        let (tls_stream, _) =
            tls_stream.map_err(|error| Error::new(ErrorKind::PermissionDenied, error))?;
        Ok(ClientOrPeerSocket::secure(tls_stream))
    }
}

impl ClientTls {
    /// Loads the certificates.
    pub fn new(
        settings: Settings,
        port_unification: bool,
    ) -> std::result::Result<ClientTls, TlsSetupError> {
        Ok(ClientTls {
            acceptor: Acceptor::new(settings, start_handshake_thread("tls-clients")?)?,
            port_unification,
        })
    }

    pub(crate) fn expiry(&self) -> &tls::ExpiryMonitor {
        self.acceptor.expiry()
    }

    pub(crate) fn requires_certificate(&self) -> bool {
        self.acceptor.requires_certificate()
    }

    /// Performs the TLS handshake, or accepts plaintext if `is_optional`. Also returns the client's
    /// certificate, if any.
    pub(crate) async fn accept(
        &self,
        socket: TcpStream,
        from: SocketAddr,
        is_optional: bool,
    ) -> Result<(ClientStream, Option<VerifiedPeerCertificate>)> {
        let accept = async {
            if is_optional && !is_tls_handshake(&socket).await? {
                return Ok((ClientStream::Plain(socket), None));
            }
            let (tls_stream, certificate) = self.acceptor.secure(socket, from.ip()).await?;
            // kazoo and the C client read one frame whenever the socket is readable, so a second
            // frame in a record would wait in their TLS library until more data arrives. The text
            // of a four-letter word passes as the start of one huge frame.
            tls_stream.align_records_with_frames();
            Ok((ClientStream::Secure(Box::new(tls_stream)), certificate))
        };
        timeout(HANDSHAKE_TIMEOUT, accept).await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
    }
}

impl AdminTls {
    /// Loads the certificates. A caller has an `x509` identity only if `x509_trust` also accepts
    /// its certificate.
    pub fn new(
        settings: Settings,
        x509_trust: Option<ClientTrust>,
        is_optional: bool,
    ) -> std::result::Result<AdminTls, TlsSetupError> {
        Ok(AdminTls {
            acceptor: Acceptor::new(settings, start_handshake_thread("tls-admin")?)?,
            x509_trust,
            is_optional,
        })
    }

    pub(crate) fn expiry(&self) -> &tls::ExpiryMonitor {
        self.acceptor.expiry()
    }

    /// Performs the TLS handshake, or accepts plaintext if allowed. Also returns the certificate
    /// that identifies the caller.
    pub(crate) async fn accept(
        &self,
        socket: TcpStream,
        from: SocketAddr,
    ) -> Result<(Stream, Option<VerifiedPeerCertificate>)> {
        let accept = async {
            if self.is_optional && !is_tls_handshake(&socket).await? {
                return Ok((Stream::plain(socket), None));
            }
            self.acceptor.accept_with_trust(socket, from.ip(), self.x509_trust.clone()).await
        };
        timeout(HANDSHAKE_TIMEOUT, accept).await.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
    }
}

/// Whether a failed handshake looks like a port probe, which connects and sends nothing.
pub(crate) fn is_port_probe(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionReset | ErrorKind::TimedOut | ErrorKind::UnexpectedEof
    )
}

/// Whether the host of a `server.N` line stands for all local addresses, and so identifies no
/// server.
pub(crate) fn is_wildcard(host: &str) -> bool {
    HostPort { host: host.to_owned(), port: 0 }.is_wildcard()
}

fn start_handshake_thread(name: &str) -> std::result::Result<HandshakeThread, TlsSetupError> {
    HandshakeThread::start(name).map_err(|error| {
        TlsSetupError::Settings(format!("failed to start the TLS handshake thread: {error}"))
    })
}

/// Peeks at the first byte without consuming it.
async fn is_tls_handshake(socket: &TcpStream) -> Result<bool> {
    let mut first = [0];
    Ok(socket.peek(&mut first).await? > 0 && first[0] == HANDSHAKE_RECORD_TYPE)
}
