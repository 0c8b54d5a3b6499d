//! Accepts plaintext connections, TLS connections, or both on one port.

use crate::config::Config;
use crate::error::StartError;
use bytes::Bytes;
use etcd_wire::url::{Address, Url};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tls::{
    Acceptor, CertificateParams, Connector, HandshakeThread, Settings, Socket, Stream,
    ensure_self_signed,
};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::{debug, warn};

/// The first byte of a TLS handshake (RFC 8446 §5.1). No plaintext request starts with it.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;
/// Minimum interval between log lines about rejected connections. Identical lines use
/// [`LOG_REPEAT_INTERVAL`].
const LOG_INTERVAL: Duration = Duration::from_millis(100);
const LOG_REPEAT_INTERVAL: Duration = Duration::from_secs(10);

/// The user named by a connection's client certificate, stored in the extensions of each request. A
/// token takes precedence over it. As in etcd, it is not used for requests through the JSON
/// gateway.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClientCertificateUser(pub(crate) Bytes);

/// The schemes that a port accepts: plaintext, TLS or both.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Schemes {
    plain: bool,
    secure: bool,
}

impl Schemes {
    pub(crate) fn of(url: &Url) -> Schemes {
        Schemes { plain: !url.is_secure(), secure: url.is_secure() }
    }

    /// Combines the schemes of URLs that share a port.
    pub(crate) fn merge(self, other: Schemes) -> Schemes {
        Schemes { plain: self.plain || other.plain, secure: self.secure || other.secure }
    }
}

/// Accepts client or peer connections.
#[derive(Clone)]
pub(crate) struct PortAcceptor {
    acceptor: Option<Acceptor>,
    /// The log message for a rejected connection. The wording is etcd's.
    rejection_message: &'static str,
    last_logged: Arc<Mutex<Option<(Instant, String)>>>,
}

/// A member's TLS acceptors and its connector to peers.
pub(crate) struct TlsAcceptorsAndConnector {
    pub(crate) clients: PortAcceptor,
    pub(crate) peers: PortAcceptor,
    /// Dials other members.
    pub(crate) connector: Connector,
}

impl TlsAcceptorsAndConnector {
    /// Loads all certificates, generating self-signed ones where auto TLS is enabled.
    pub(crate) fn open(config: &Config) -> Result<TlsAcceptorsAndConnector, StartError> {
        let clients = [
            &config.listen_client_urls,
            &config.listen_client_http_urls,
            &config.listen_metrics_urls,
        ];
        let auto_tls =
            |name: &str, urls: &[&Vec<Url>], validity: Option<Duration>, configured: &Settings| {
                if configured.identity.is_some() {
                    return Ok(configured.clone());
                }
                let Some(validity) = validity else { return Ok(configured.clone()) };
                let hosts: Vec<String> = urls.iter().copied().flatten().filter_map(host).collect();
                let dir = config.data_dir.join("fixtures").join(name);
                let auto_tls = ensure_self_signed(
                    &dir,
                    CertificateParams { common_name: "", hosts: &hosts, validity },
                )?;
                // No CA signs these certificates, so this member accepts any server certificate
                // when it dials a peer.
                Ok::<_, StartError>(Settings {
                    identity: Some(auto_tls),
                    insecure_skip_verify: true,
                    ..configured.clone()
                })
            };
        let clients = auto_tls("client", &clients, config.client_auto_tls, &config.client_tls)?;
        let peers =
            auto_tls("peer", &[&config.listen_peer_urls], config.peer_auto_tls, &config.peer_tls)?;

        // Use separate handshake threads, so that thousands of reconnecting clients cannot delay
        // peer connections.
        let thread = |settings: &Settings, kind: &str| {
            let thread = settings
                .identity
                .is_some()
                .then(|| HandshakeThread::start(&format!("{} {kind}", config.name)));
            thread.transpose().map_err(StartError::Thread)
        };
        let clients_thread = thread(&clients, "tls")?;
        let peers_thread = thread(&peers, "peer tls")?;

        let acceptor = |settings: &Settings,
                        thread: &Option<HandshakeThread>,
                        protocols: &'static [&'static str]| {
            let Some(thread) = thread.clone() else { return Ok(None) };
            Acceptor::new(Settings { application_protocols: protocols, ..settings.clone() }, thread)
                .map(Some)
        };
        let port_acceptor = |acceptor, rejection_message| PortAcceptor {
            acceptor,
            rejection_message,
            last_logged: Arc::default(),
        };

        Ok(TlsAcceptorsAndConnector {
            clients: port_acceptor(
                acceptor(&clients, &clients_thread, &["h2", "http/1.1"])?,
                "rejected connection on client endpoint",
            ),
            peers: port_acceptor(
                acceptor(&peers, &peers_thread, &["http/1.1"])?,
                "rejected connection on peer endpoint",
            ),
            connector: Connector::new(peers, peers_thread.or(clients_thread))?,
        })
    }
}

impl PortAcceptor {
    pub(crate) fn expiry(&self) -> Option<tls::ExpiryMonitor> {
        self.acceptor.as_ref().map(|acceptor| acceptor.expiry().clone())
    }

    /// Returns whether TLS is configured.
    pub(crate) fn is_secure(&self) -> bool {
        self.acceptor.is_some()
    }

    /// Accepts a connection that uses one of this port's schemes. `wrap` converts the socket into
    /// the underlying transport stream.
    pub(crate) async fn accept<S: Socket + 'static>(
        &self,
        (socket, from): (TcpStream, SocketAddr),
        schemes: Schemes,
        first_byte_timeout: Duration,
        wrap: impl FnOnce(TcpStream) -> S,
    ) -> Option<(Stream, tls::ClientCertificateIdentity)> {
        let mut first = [0];
        match timeout(first_byte_timeout, socket.peek(&mut first)).await {
            Ok(Ok(1..)) => {}
            // A probe that only checks whether the port is open closes without sending anything.
            result => {
                debug!(%from, ?result, "connection closed or timed out before sending any data");
                return None;
            }
        }

        // The byte was only peeked, so the TLS handshake or the plaintext protocol still reads it.
        let secure = first[0] == TLS_HANDSHAKE_BYTE;
        match &self.acceptor {
            _ if !secure && schemes.plain => {
                Some((Stream::plain(wrap(socket)), Default::default()))
            }
            Some(acceptor) if secure && schemes.secure => {
                match acceptor.accept(socket, from.ip(), wrap).await {
                    Ok(accepted) => Some(accepted),
                    Err(error)
                        if matches!(
                            error.kind(),
                            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset
                        ) =>
                    {
                        self.log_rejection(
                        from,
                        "the client disconnected during the TLS handshake; it may not trust this \
                         member's certificate",
                    );
                        None
                    }
                    Err(error) => {
                        self.log_rejection(from, &error.to_string());
                        None
                    }
                }
            }
            _ => {
                let reason = if secure {
                    "received a TLS handshake on an http:// port"
                } else {
                    "received plaintext on an https:// port"
                };
                self.log_rejection(from, reason);
                // Drain the socket: closing it with unread data causes an error at the other end.
                let _ = socket.try_read(&mut [0; 4096]);
                None
            }
        }
    }

    /// Logs a rejected connection, subject to rate limiting.
    fn log_rejection(&self, from: SocketAddr, reason: &str) {
        let mut last_logged = self.last_logged.lock().expect("lock poisoned");
        let key = format!("{} {reason}", from.ip());
        let too_soon = |(logged_at, last_key): &(Instant, String)| {
            logged_at.elapsed() < if *last_key == key { LOG_REPEAT_INTERVAL } else { LOG_INTERVAL }
        };
        if !last_logged.as_ref().is_some_and(too_soon) {
            *last_logged = Some((Instant::now(), key));
            warn!(remote_addr = %from, error = reason, "{}", self.rejection_message);
        }
    }
}

fn host(url: &Url) -> Option<String> {
    match url.address() {
        Address::Tcp { host, .. } if !host.is_empty() => Some(host.clone()),
        _ => None,
    }
}
