//! The client side of TLS.

use super::encrypted_socket::EncryptedSocket;
use super::error::TlsSetupError;
use super::explain::explain;
use super::material::LoadedTlsFiles;
use super::reload::Reloading;
use super::settings::Settings;
use super::shown::VerifiedPeerCertificate;
use super::stream::{HandshakeIdleTimeoutSocket, LastAlert, Stream, ThreadHandoverSocket};
use super::thread::HandshakeThread;
use super::verifier::ServerVerifier;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use rustls::sign::SingleCertAndKey;
use std::fmt;
use std::io::{Error, ErrorKind, Result};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// How long a handshake may take, as in etcd.
const PATIENCE: Duration = Duration::from_secs(10);

/// Opens TLS connections. Reconnecting to a known server takes less work.
#[derive(Clone)]
pub struct Connector {
    settings: Arc<Settings>,
    config: Arc<OnceLock<Reloading<ClientConfig>>>,
    thread: Option<HandshakeThread>,
    last_words: LastAlert,
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connector").field(&self.settings).finish()
    }
}

impl Connector {
    /// With these settings. Files are read on `thread`, if there is one; those that the settings do not name, the system's authorities, only once
    /// they are needed.
    pub fn new(settings: Settings, thread: Option<HandshakeThread>) -> std::result::Result<Connector, TlsSetupError> {
        let named = settings.own.is_some() || settings.own_to_servers.is_some() || settings.authorities.is_some();
        let connector =
            Connector { settings: Arc::new(settings), config: Arc::default(), thread, last_words: LastAlert::default() };
        if named {
            connector.config()?;
        }
        Ok(connector)
    }

    /// What follows from the files as they are now. Reads them.
    fn config(&self) -> std::result::Result<Arc<ClientConfig>, TlsSetupError> {
        if let Some(known) = self.config.get() {
            return Ok(known.get());
        }
        let first = Reloading::new(Settings::clone(&self.settings), LoadedTlsFiles::of_client, make)?;
        Ok(self.config.get_or_init(|| first).get())
    }

    /// What a server said that hung up on this or a clone of it, if that was not asked before.
    pub fn last_words(&self) -> Option<String> {
        self.last_words.take()
    }

    /// Agrees with the server at the other end on how to encrypt; it must be `host`, a name or an address.
    pub async fn connect(&self, socket: TcpStream, host: &str) -> Result<Stream> {
        let stream = self.greet(ThreadHandoverSocket::Carrying(Box::new(socket)), host).await?;
        Ok(Stream::secure(stream.into(), self.last_words.clone()))
    }

    /// Like `connect`, for callers that use non-blocking writes. Also returns the server's certificate.
    pub async fn secure(&self, socket: TcpStream, host: &str) -> Result<(EncryptedSocket, Option<VerifiedPeerCertificate>)> {
        let (carrier, session) = self
            .greet(ThreadHandoverSocket::Greeting(HandshakeIdleTimeoutSocket::new(socket, PATIENCE)), host)
            .await?
            .into_inner();
        let ThreadHandoverSocket::Greeting(greeting) = carrier else { return Err(ErrorKind::NotConnected.into()) };
        let shown = session.peer_certificates().and_then(|shown| shown.first()).map(|own| VerifiedPeerCertificate(own.to_vec()));
        Ok((EncryptedSocket::new(greeting.into_socket(), session.into()), shown))
    }

    async fn greet(&self, carrier: ThreadHandoverSocket, host: &str) -> Result<TlsStream<ThreadHandoverSocket>> {
        let config = match &self.thread {
            Some(thread) => {
                let this = self.clone();
                let read = timeout(PATIENCE, thread.run(async move { this.config() })).await;
                read.map_err(|_| Error::new(ErrorKind::TimedOut, "the certificates could not be read in time"))??
            }
            None => self.config(),
        };
        let config = config.map_err(Error::other)?;
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(|_| Error::new(ErrorKind::InvalidInput, format!("{host:?} is no name of a server")))?;
        let shaken = timeout(PATIENCE, TlsConnector::from(config).connect(name, carrier)).await;
        shaken.map_err(|_| Error::new(ErrorKind::TimedOut, "no TLS handshake in time"))?.map_err(explain)
    }
}

fn make(settings: &Settings, material: &LoadedTlsFiles) -> std::result::Result<ClientConfig, TlsSetupError> {
    let provider = settings.protocol.provider();
    let wrong = |error: rustls::Error| TlsSetupError::Settings(error.to_string());
    let servers = Arc::new(ServerVerifier::new(settings, material, &provider)?);
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&settings.protocol.versions())
        .map_err(wrong)?
        .dangerous()
        .with_custom_certificate_verifier(servers);
    let mut config = match material.own()? {
        Some(own) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = settings.application_protocols.iter().map(|name| name.as_bytes().to_vec()).collect();
    Ok(config)
}
