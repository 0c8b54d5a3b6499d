//! The server side of TLS.

use super::certificate::Certificate;
use super::client_trust::ClientTrust;
use super::context::ServerContext;
use super::disconnect::OpenConnections;
use super::encrypted_socket::EncryptedSocket;
use super::error::TlsSetupError;
use super::expiry::ExpiryMonitor;
use super::failures::HandshakeFailures;
use super::hosts::check_address;
use super::material::TlsPaths;
use super::reload::Reloading;
use super::session::{IDLE_TIMEOUT, Session, stalled};
use super::settings::Settings;
use super::stream::{LastAlert, Socket, Stream};
use super::subject::VerifiedPeerCertificate;
use super::thread::HandshakeThread;
use std::fmt;
use std::io::{Error, ErrorKind, Result};
use std::net::{IpAddr, TcpStream as StdStream};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Timeout for the entire handshake, including time queued on the handshake thread.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(60);

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Acceptor").field(self.context.settings()).finish()
    }
}

/// Accepts TLS connections.
#[derive(Clone)]
pub struct Acceptor {
    context: Arc<Reloading<ServerContext>>,
    thread: HandshakeThread,
    expiry: ExpiryMonitor,
    connections: OpenConnections,
    failures: HandshakeFailures,
}

/// The identity of the connecting client.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClientCertificateIdentity {
    /// The common name of the client certificate.
    pub common_name: Option<String>,
    pub certificate: Option<VerifiedPeerCertificate>,
}

impl Acceptor {
    /// Loads the configured files and starts monitoring certificate expiry.
    pub fn new(
        settings: Settings,
        thread: HandshakeThread,
    ) -> std::result::Result<Acceptor, TlsSetupError> {
        let context = Arc::new(Reloading::new(settings, TlsPaths::for_server, ServerContext::new)?);
        let connections =
            OpenConnections::monitor(&context, |context| context.tls.verifier.clone(), &thread);
        let failures = HandshakeFailures::default();
        let (expiry, task) =
            ExpiryMonitor::new(context.clone(), failures.clone(), connections.clone())?;
        thread.spawn(task);
        Ok(Acceptor { context, thread, expiry, connections, failures })
    }

    /// Whether a client without a certificate is rejected.
    pub fn requires_certificate(&self) -> bool {
        let settings = self.context.settings();
        settings.requests_client_certificate() && !settings.is_client_certificate_optional
    }

    /// The expiry monitor for the local certificates.
    pub fn expiry(&self) -> &ExpiryMonitor {
        &self.expiry
    }

    /// Runs the TLS handshake with the client. The returned stream uses the transport that
    /// `wrap_socket` builds from the socket.
    pub async fn accept<S: Socket + 'static>(
        &self,
        socket: TcpStream,
        peer_ip: IpAddr,
        wrap_socket: impl FnOnce(TcpStream) -> S,
    ) -> Result<(Stream, ClientCertificateIdentity)> {
        let (session, socket, client) = self.handshake(socket, peer_ip).await?;
        let stream = Stream::secure(
            session,
            wrap_socket(TcpStream::from_std(socket)?),
            LastAlert::default(),
        );
        Ok((
            stream,
            ClientCertificateIdentity {
                common_name: client.as_ref().and_then(Certificate::common_name),
                certificate: client.map(VerifiedPeerCertificate),
            },
        ))
    }

    /// Like `accept`, but returns the client's certificate, and only if `trust` accepts it too.
    pub async fn accept_with_trust(
        &self,
        socket: TcpStream,
        peer_ip: IpAddr,
        trust: Option<ClientTrust>,
    ) -> Result<(Stream, Option<VerifiedPeerCertificate>)> {
        let (mut session, socket, _) = self.handshake(socket, peer_ip).await?;
        let client = match trust {
            Some(trust) => trust.verify(&mut session, peer_ip, &self.thread).await?,
            None => None,
        };
        Ok((Stream::secure(session, TcpStream::from_std(socket)?, LastAlert::default()), client))
    }

    /// Like `accept`, for callers that use non-blocking writes. Also returns the client's
    /// certificate.
    pub async fn secure(
        &self,
        socket: TcpStream,
        peer_ip: IpAddr,
    ) -> Result<(EncryptedSocket, Option<VerifiedPeerCertificate>)> {
        let (session, socket, client) = self.handshake(socket, peer_ip).await?;
        Ok((
            EncryptedSocket::new(TcpStream::from_std(socket)?, session),
            client.map(VerifiedPeerCertificate),
        ))
    }

    async fn handshake(
        &self,
        socket: TcpStream,
        peer_ip: IpAddr,
    ) -> Result<(Session, StdStream, Option<Certificate>)> {
        let handshake =
            handshake(self.context.clone(), self.failures.clone(), socket.into_std()?, peer_ip);
        let (mut session, socket, client) = self.thread.run(handshake).await??;
        self.connections.add(&mut session, peer_ip);
        Ok((session, socket, client))
    }
}

/// Runs on the handshake thread.
async fn handshake(
    context: Arc<Reloading<ServerContext>>,
    failures: HandshakeFailures,
    socket: StdStream,
    peer_ip: IpAddr,
) -> Result<(Session, StdStream, Option<Certificate>)> {
    let socket = TcpStream::from_std(socket)?;
    let mut header = [0; 3];
    timeout(IDLE_TIMEOUT, socket.peek(&mut header)).await.map_err(stalled)??;

    let (mut ssl, verification) = context.get().tls.connection(None)?;
    ssl.set_accept_state();
    let result = timeout(HANDSHAKE_TIMEOUT, Session::handshake(ssl, verification.clone(), socket))
        .await
        .map_err(|_| Error::new(ErrorKind::TimedOut, "TLS handshake timed out"))?;
    let (session, socket, client) = result.inspect_err(|error| {
        let rejection = verification.get().and_then(|result| result.as_ref().err());
        failures.record(peer_ip, &header, rejection, error);
    })?;

    let settings = context.settings();
    if settings.check_client_addresses
        && let Some(client) = &client
        && !settings
            .known_peers
            .as_ref()
            .is_some_and(|peers| peers.contains(settings.policy, client, &session))
        && !check_address(settings, client, peer_ip).await?
    {
        let remark =
            if settings.known_peers.is_some() { ", and no member has such a host" } else { "" };
        let reason = format!(
            "peer certificate is valid for {}, but the connection comes from {}{remark}",
            settings.policy.describe_hosts(client),
            peer_ip.to_canonical()
        );
        return Err(Error::new(ErrorKind::PermissionDenied, reason));
    }
    Ok((session, socket.into_std()?, client))
}
