//! The server side of TLS.

use super::address;
use super::certificate::Certificate;
use super::der::{day, unix_seconds};
use super::encrypted_socket::EncryptedSocket;
use super::error::TlsSetupError;
use super::explain::explain;
use super::material::LoadedTlsFiles;
use super::reload::Reloading;
use super::settings::Settings;
use super::shown::VerifiedPeerCertificate;
use super::stream::{HandshakeIdleTimeoutSocket, LastAlert, Socket, Stream, ThreadHandoverSocket};
use super::thread::HandshakeThread;
use super::verifier::ClientVerifier;
use rustls::pki_types::UnixTime;
use rustls::sign::SingleCertAndKey;
use rustls::{HandshakeKind, ServerConfig};
use std::fmt;
use std::io::{Error, ErrorKind, Result};
use std::net::{IpAddr, TcpStream as StdStream};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::{TlsAcceptor, TlsStream};
use tracing::warn;

/// How long the other end may take for its next word in a handshake.
const PATIENCE: Duration = Duration::from_secs(10);
/// And for all of it, though each word came in time.
const PATIENCE_IN_ALL: Duration = Duration::from_secs(60);

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Acceptor").field(self.port.settings()).finish()
    }
}

/// Accepts TLS connections.
#[derive(Clone)]
pub struct Acceptor {
    port: Arc<Reloading<LoadedServerConfig>>,
    thread: HandshakeThread,
}

/// The server configuration built from the TLS files.
struct LoadedServerConfig {
    config: Arc<ServerConfig>,
    /// If they have to show a certificate.
    clients: Option<Arc<ClientVerifier>>,
}

/// The identity of the connecting client.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientCertificateIdentity {
    /// The common name in the certificate that it showed.
    pub common_name: Option<String>,
}

impl Acceptor {
    /// With these settings.
    pub fn new(settings: Settings, thread: HandshakeThread) -> std::result::Result<Acceptor, TlsSetupError> {
        Ok(Acceptor { port: Arc::new(Reloading::new(settings, LoadedTlsFiles::of_server, port)?), thread })
    }

    /// Runs the TLS handshake with the client. After it, the stream uses the transport that `carry` builds from the socket.
    pub async fn accept<S: Socket + 'static>(
        &self,
        socket: TcpStream,
        from: IpAddr,
        carry: impl FnOnce(TcpStream) -> S,
    ) -> Result<(Stream, ClientCertificateIdentity)> {
        let socket = socket.into_std()?;
        let (mut stream, socket, caller) = self.thread.run(greet(self.port.clone(), socket, from)).await??;
        *stream.get_mut().0 = ThreadHandoverSocket::Carrying(Box::new(carry(TcpStream::from_std(socket)?)));
        Ok((Stream::secure(stream, LastAlert::default()), caller))
    }

    /// Like `accept`, for callers that use non-blocking writes. Also returns the client's certificate.
    pub async fn secure(&self, socket: TcpStream, from: IpAddr) -> Result<(EncryptedSocket, Option<VerifiedPeerCertificate>)> {
        let (stream, socket, _) = self.thread.run(greet(self.port.clone(), socket.into_std()?, from)).await??;
        let TlsStream::Server(stream) = stream else { return Err(ErrorKind::NotConnected.into()) };
        let (_, session) = stream.into_inner();
        let shown = session.peer_certificates().and_then(|shown| shown.first()).map(|own| VerifiedPeerCertificate(own.to_vec()));
        Ok((EncryptedSocket::new(TcpStream::from_std(socket)?, session.into()), shown))
    }
}

/// The handshake, on its own thread.
async fn greet(
    port: Arc<Reloading<LoadedServerConfig>>,
    socket: StdStream,
    from: IpAddr,
) -> Result<(TlsStream<ThreadHandoverSocket>, StdStream, ClientCertificateIdentity)> {
    let port_settings = port.settings().clone();
    let port = port.get();
    let LoadedServerConfig { config, clients } = &*port;
    let carrier = ThreadHandoverSocket::Greeting(HandshakeIdleTimeoutSocket::new(TcpStream::from_std(socket)?, PATIENCE));
    let shaken = timeout(PATIENCE_IN_ALL, TlsAcceptor::from(config.clone()).accept(carrier)).await;
    let mut stream = shaken.map_err(|_| Error::new(ErrorKind::TimedOut, "its handshake does not end"))?.map_err(explain)?;
    let session = stream.get_ref().1;
    let shown = session.peer_certificates().unwrap_or_default().to_vec();
    let refused = |why: String| Error::new(ErrorKind::PermissionDenied, why);
    if let Some(clients) = clients {
        // Who was here before does not show its certificate again, and that may have been revoked or have expired since.
        let is_judged = !shown.is_empty() || !port_settings.is_client_certificate_optional;
        if session.handshake_kind() == Some(HandshakeKind::Resumed) && is_judged {
            clients.judge(&shown, UnixTime::now()).map_err(|error| explain(Error::new(ErrorKind::PermissionDenied, error)))?;
        }
        if port_settings.check_client_addresses
            && let Some(own) = shown.first().cloned().filter(|own| !address::is_named(own, from))
        {
            let checked = timeout(PATIENCE, tokio::task::spawn_blocking(move || address::check(&own, from))).await;
            let silent = |_| {
                Error::new(ErrorKind::TimedOut, "no name server says in time whether its certificate is for where it calls from")
            };
            checked.map_err(silent)?.map_err(Error::other)?.map_err(refused)?;
        }
    }
    let common_name = shown.first().and_then(|own| Certificate::parse(own)?.common_name());
    let ThreadHandoverSocket::Greeting(greeting) = std::mem::replace(stream.get_mut().0, ThreadHandoverSocket::Moving) else {
        return Err(ErrorKind::NotConnected.into());
    };
    Ok((stream.into(), greeting.into_socket().into_std()?, ClientCertificateIdentity { common_name }))
}

fn port(settings: &Settings, material: &LoadedTlsFiles) -> std::result::Result<LoadedServerConfig, TlsSetupError> {
    let provider = settings.protocol.provider();
    let Some(own) = material.own()? else {
        return Err(TlsSetupError::Settings("a certificate and its key are needed to be called over TLS".to_owned()));
    };
    let validity = Certificate::parse(&own.cert[0]).map(|own| own.validity);
    if let (Some(validity), Some((file, _))) = (validity.filter(|validity| !validity.holds(unix_seconds())), &material.own) {
        let (from, to) = (day(validity.from), day(validity.to));
        warn!(path = %file.path.display(), "this certificate is good from {from} to {to}, and not today: others will refuse it");
    }
    let wrong = |error: rustls::Error| TlsSetupError::Settings(error.to_string());
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&settings.protocol.versions())
        .map_err(wrong)?;
    let clients = settings.asks_clients().then(|| ClientVerifier::new(settings, material, &provider)).transpose()?.map(Arc::new);
    let builder = match &clients {
        Some(clients) => builder.with_client_cert_verifier(clients.clone()),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(own)));
    config.alpn_protocols = settings.application_protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(LoadedServerConfig { config: Arc::new(config), clients })
}
