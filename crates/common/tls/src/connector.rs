//! The client side of TLS.

use super::certificate::Certificate;
use super::context::TlsContext;
use super::disconnect::OpenConnections;
use super::encrypted_socket::EncryptedSocket;
use super::error::TlsSetupError;
use super::hosts::check_address;
use super::lockout::Lockout;
use super::material::TlsPaths;
use super::policy::Policy;
use super::reload::Reloading;
use super::session::Session;
use super::settings::Settings;
use super::stream::{LastAlert, Stream};
use super::thread::HandshakeThread;
use std::fmt;
use std::io::{Error, ErrorKind, Result};
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Same value as etcd's handshake timeout.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens TLS connections.
#[derive(Clone)]
pub struct Connector {
    settings: Arc<Settings>,
    config: Arc<OnceLock<LoadedConfig>>,
    thread: Option<HandshakeThread>,
    last_alert: LastAlert,
}

struct LoadedConfig {
    context: Arc<Reloading<TlsContext>>,
    /// Only a connector with a thread follows its files between handshakes.
    connections: Option<OpenConnections>,
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connector").field(&self.settings).finish()
    }
}

impl Connector {
    /// Creates a connector. Files are read on `thread`, if given. The system CA bundle is loaded
    /// lazily.
    pub fn new(
        settings: Settings,
        thread: Option<HandshakeThread>,
    ) -> std::result::Result<Connector, TlsSetupError> {
        let has_files = settings.identity.is_some()
            || settings.client_identity.is_some()
            || settings.ca_file.is_some();
        let connector = Connector {
            settings: Arc::new(settings),
            config: Arc::default(),
            thread,
            last_alert: LastAlert::default(),
        };
        if has_files {
            connector.config()?;
        }
        Ok(connector)
    }

    /// Rereads the files and returns the current context.
    fn config(&self) -> std::result::Result<Arc<TlsContext>, TlsSetupError> {
        if let Some(loaded) = self.config.get() {
            return Ok(loaded.context.get());
        }
        let context = Arc::new(Reloading::new(
            Settings::clone(&self.settings),
            TlsPaths::for_client,
            TlsContext::for_client,
        )?);
        let monitor =
            |thread| OpenConnections::monitor(&context, |context| context.verifier.clone(), thread);
        let connections = self.thread.as_ref().map(monitor);
        Ok(self.config.get_or_init(|| LoadedConfig { context, connections }).context.get())
    }

    /// Takes the last TLS alert that a server sent to this connector or one of its clones.
    pub fn last_alert(&self) -> Option<String> {
        self.last_alert.take()
    }

    /// The servers of open connections that a new connection would reject.
    pub fn lockouts(&self) -> Vec<Lockout> {
        self.connections().map(OpenConnections::lockouts).unwrap_or_default()
    }

    /// Runs the TLS handshake and verifies the server against `host`, a DNS name or IP address.
    pub async fn connect(&self, socket: TcpStream, host: &str) -> Result<Stream> {
        let host =
            Some(self.settings.server_name.as_deref().unwrap_or(host).trim_matches(['[', ']']));
        let (session, socket, _) = self.handshake(socket, host, host).await?;
        Ok(Stream::secure(session, socket, self.last_alert.clone()))
    }

    /// Like `connect`, for ZooKeeper's servers, which use non-blocking writes. With `hosts`, the
    /// certificate must be for one of them or for the socket's address (`ZKTrustManager`).
    pub async fn secure(
        &self,
        socket: TcpStream,
        hosts: Option<&[&str]>,
    ) -> Result<EncryptedSocket> {
        let (session, socket, server) = self.handshake(socket, None, None).await?;
        let server = self.unless_known(server, &session);
        self.check_hosts(&socket, server, hosts).await?;
        Ok(EncryptedSocket::new(socket, session))
    }

    /// Like `connect`, but verifies `hosts` as `secure` does. `server_name` is only sent as SNI.
    pub async fn connect_to_any(
        &self,
        socket: TcpStream,
        server_name: &str,
        hosts: Option<&[&str]>,
    ) -> Result<Stream> {
        let (session, socket, server) = self.handshake(socket, Some(server_name), None).await?;
        let server = self.unless_known(server, &session);
        self.check_hosts(&socket, server, hosts).await?;
        Ok(Stream::secure(session, socket, self.last_alert.clone()))
    }

    /// Returns the certificate if its hosts still need a check.
    fn unless_known(&self, server: Option<Certificate>, session: &Session) -> Option<Certificate> {
        let Some(peers) = &self.settings.known_peers else { return server };
        server.filter(|server| !peers.contains(self.settings.policy, server, session))
    }

    async fn check_hosts(
        &self,
        socket: &TcpStream,
        server: Option<Certificate>,
        hosts: Option<&[&str]>,
    ) -> Result<()> {
        if let (Some(hosts), Some(server)) = (hosts, server) {
            let policy = self.settings.policy;
            let is_match = hosts.iter().any(|host| policy.matches_host(&server, host))
                || match socket.peer_addr().map(|address| address.ip().to_canonical()) {
                    // Use DNS only for a server that is configured by IP address.
                    Ok(address) if hosts.iter().any(|host| host.parse() == Ok(address)) => {
                        check_address(&self.settings, &server, address).await?
                    }
                    Ok(address) => policy.matches_host(&server, &address.to_string()),
                    Err(_) => false,
                };
            if !is_match {
                let reason = format!(
                    "peer certificate does not match {}: it is valid for {}",
                    hosts.join(" or "),
                    policy.describe_hosts(&server)
                );
                return Err(Error::new(ErrorKind::PermissionDenied, reason));
            }
        }
        Ok(())
    }

    async fn handshake(
        &self,
        socket: TcpStream,
        server_name: Option<&str>,
        host: Option<&str>,
    ) -> Result<(Session, TcpStream, Option<Certificate>)> {
        let config = match &self.thread {
            Some(thread) => {
                let this = self.clone();
                let read =
                    timeout(HANDSHAKE_TIMEOUT, thread.run(async move { this.config() })).await;
                read.map_err(|_| {
                    Error::new(ErrorKind::TimedOut, "timed out reading the certificate files")
                })??
            }
            None => self.config(),
        };
        let (mut ssl, verification) =
            config.map_err(Error::other)?.connection(host.map(str::to_owned))?;
        ssl.set_connect_state();
        // RFC 6066 §3: no addresses, and no trailing dot. A name that Java would reject is not
        // sent.
        let is_name = |name: &&str| {
            !name.is_empty()
                && name.parse::<IpAddr>().is_err()
                && Policy::Java.accepts_server_name(name.as_bytes())
        };
        if let Some(name) = server_name.map(|name| name.trim_end_matches('.')).filter(is_name) {
            ssl.set_hostname(name)?;
        }
        let result =
            timeout(HANDSHAKE_TIMEOUT, Session::handshake(ssl, verification, socket)).await;
        let (mut session, socket, server) =
            result.map_err(|_| Error::new(ErrorKind::TimedOut, "TLS handshake timed out"))??;

        // A socket without an address has been reset. Its first read reports that.
        if let (Some(connections), Ok(address)) = (self.connections(), socket.peer_addr()) {
            connections.add(&mut session, address.ip());
        }
        Ok((session, socket, server))
    }

    fn connections(&self) -> Option<&OpenConnections> {
        self.config.get()?.connections.as_ref()
    }
}
