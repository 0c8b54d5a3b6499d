//! Accepts plaintext connections, TLS connections, or both on one port.

use crate::config::Config;
use crate::error::StartError;
use bytes::Bytes;
use etcd_wire::url::{Address, Url};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tls::{Acceptor, CertificateParams, Connector, HandshakeThread, Settings, Socket, Stream, keep_self_signed};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tracing::{debug, warn};

/// The first byte of a TLS handshake (RFC 8446 §5.1). No plaintext request starts with it.
const HANDSHAKE: u8 = 0x16;
/// Minimum interval between log lines about rejected connections. Identical lines use [`LOG_REPEAT_INTERVAL`].
const PAUSE: Duration = Duration::from_millis(100);
const REPEAT: Duration = Duration::from_secs(10);

/// The user named by a connection's client certificate, stored in the extensions of each request. A token takes precedence over
/// it. As in etcd, it is not used for requests through the JSON gateway.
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
    pub(crate) fn and(self, other: Schemes) -> Schemes {
        Schemes { plain: self.plain || other.plain, secure: self.secure || other.secure }
    }
}

/// Accepts client or peer connections.
#[derive(Clone)]
pub(crate) struct PortAcceptor {
    acceptor: Option<Acceptor>,
    /// The log message for a rejected connection. The wording is etcd's.
    refusal: &'static str,
    told: Arc<Mutex<Option<(Instant, String)>>>,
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
        let clients = [&config.listen_client_urls, &config.listen_client_http_urls, &config.listen_metrics_urls];
        let own = |name: &str, urls: &[&Vec<Url>], good_for: Option<Duration>, given: &Settings| {
            let Some(good_for) = good_for.filter(|_| given.own.is_none()) else { return Ok(given.clone()) };
            let hosts: Vec<String> = urls.iter().copied().flatten().filter_map(host).collect();
            let folder = config.data_dir.join("fixtures").join(name);
            let own = keep_self_signed(&folder, CertificateParams { common_name: "", hosts: &hosts, good_for })?;
            // No CA signs these certificates, so this member accepts any server certificate when it dials a peer.
            Ok::<_, StartError>(Settings { own: Some(own), trust_any_server: true, ..given.clone() })
        };
        let clients = own("client", &clients, config.client_auto_tls, &config.client_tls)?;
        let peers = own("peer", &[&config.listen_peer_urls], config.peer_auto_tls, &config.peer_tls)?;
        // Use separate handshake threads, so that thousands of reconnecting clients cannot delay peer connections.
        let thread = |settings: &Settings, kind: &str| {
            let thread = settings.own.is_some().then(|| HandshakeThread::start(&format!("{} {kind}", config.name)));
            thread.transpose().map_err(StartError::Thread)
        };
        let (clients_thread, peers_thread) = (thread(&clients, "tls")?, thread(&peers, "peer tls")?);
        let acceptor = |settings: &Settings, thread: &Option<HandshakeThread>, protocols: &'static [&'static str]| {
            let Some(thread) = thread.clone() else { return Ok(None) };
            Acceptor::new(Settings { application_protocols: protocols, ..settings.clone() }, thread).map(Some)
        };
        let entrance = |acceptor, refusal| PortAcceptor { acceptor, refusal, told: Arc::default() };
        Ok(TlsAcceptorsAndConnector {
            clients: entrance(
                acceptor(&clients, &clients_thread, &["h2", "http/1.1"])?,
                "rejected connection on client endpoint",
            ),
            peers: entrance(acceptor(&peers, &peers_thread, &["http/1.1"])?, "rejected connection on peer endpoint"),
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

    /// Accepts a connection that uses one of this port's schemes. `wrap` converts the socket into the underlying transport
    /// stream.
    pub(crate) async fn enter<S: Socket + 'static>(
        &self,
        (socket, from): (TcpStream, SocketAddr),
        speech: Schemes,
        patience: Duration,
        carry: impl FnOnce(TcpStream) -> S,
    ) -> Option<(Stream, Option<ClientCertificateUser>)> {
        let mut first = [0];
        match timeout(patience, socket.peek(&mut first)).await {
            Ok(Ok(1..)) => {}
            // A probe that only checks whether the port is open closes without sending anything.
            ended => {
                debug!(%from, ?ended, "connection closed or timed out before sending any data");
                return None;
            }
        }
        let secure = first[0] == HANDSHAKE;
        match &self.acceptor {
            _ if !secure && speech.plain => Some((Stream::plain(carry(socket)), None)),
            Some(acceptor) if secure && speech.secure => match acceptor.accept(socket, from.ip(), carry).await {
                Ok((stream, caller)) => Some((stream, caller.common_name.map(|name| ClientCertificateUser(name.into())))),
                Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
                    self.tell(from, "the client disconnected during the TLS handshake; it may not trust this member's certificate");
                    None
                }
                Err(error) => {
                    self.tell(from, &error.to_string());
                    None
                }
            },
            _ => {
                let why = if secure {
                    "received a TLS handshake on an http:// port"
                } else {
                    "received plaintext on an https:// port"
                };
                self.tell(from, why);
                // Drain the socket: closing it with unread data causes an error at the other end.
                let _ = socket.try_read(&mut [0; 4096]);
                None
            }
        }
    }

    /// Logs a rejected connection, subject to rate limiting.
    fn tell(&self, from: SocketAddr, why: &str) {
        let mut told = self.told.lock().expect("lock poisoned");
        let same = format!("{} {why}", from.ip());
        let too_soon = |(when, what): &(Instant, String)| when.elapsed() < if *what == same { REPEAT } else { PAUSE };
        if !told.as_ref().is_some_and(too_soon) {
            *told = Some((Instant::now(), same));
            warn!(remote_addr = %from, error = why, "{}", self.refusal);
        }
    }
}

fn host(url: &Url) -> Option<String> {
    match url.address() {
        Address::Tcp { host, .. } if !host.is_empty() => Some(host.clone()),
        _ => None,
    }
}
