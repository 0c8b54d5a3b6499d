//! Connecting to other servers, and binding this server's ports.

use crate::error::StartError;
use consensus::LinkLoss;
use resolver::Resolver;
use runtime::peer_socket;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};
use zookeeper_wire::config::HostPort;

/// Delay after a failed `accept`, for example when file descriptors are exhausted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Returns the first connection to any of the endpoints, which are in order of preference.
/// `connect_timeout` applies to each address, and the lookups may take as long again.
///
/// `LinkLoss::Refused` means that every current address refused the connection, so no process is
/// listening.
pub(crate) async fn connect(
    endpoints: &[HostPort],
    connect_timeout: Duration,
) -> Result<TcpStream, LinkLoss> {
    let targets: Vec<(&str, u16)> =
        endpoints.iter().map(|endpoint| (endpoint.host.as_str(), endpoint.port)).collect();
    let attempt =
        |address| async move { timeout(connect_timeout, peer_socket::connect(address)).await? };
    match timeout(2 * connect_timeout, Resolver::system().connect_any(&targets, attempt)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Err(LinkLoss::Refused),
        Ok(Err(error)) => {
            debug!(?targets, %error, "cannot connect");
            Err(LinkLoss::Lost)
        }
        Err(_) => Err(LinkLoss::Lost),
    }
}

/// The addresses at which to try a peer: those in the membership, then the one that it connected
/// from. A wildcard leads to this machine, so it is used only if the peer's source address is
/// unknown.
pub(crate) fn candidates<'a>(
    listed: &'a [HostPort],
    source: Option<&'a HostPort>,
) -> impl Iterator<Item = &'a HostPort> {
    listed.iter().filter(move |address| source.is_none() || !address.is_wildcard()).chain(source)
}

pub(super) const BIND_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// A warning is logged once per this many failed attempts.
pub(super) const ATTEMPTS_PER_WARNING: u32 = 30;
/// Listen backlog of the peer ports.
pub(crate) const PEER_BACKLOG: u32 = 1024;

/// A port that is bound but not listening yet. Connections to it are refused.
pub(crate) struct ReservedPort {
    socket: TcpSocket,
    address: SocketAddr,
}

impl ReservedPort {
    /// Binds a port. Fails if another socket already listens on it.
    pub(crate) fn new(address: SocketAddr) -> Result<ReservedPort, StartError> {
        let bind = || {
            let socket = cli::socket::bind(address, false)?;
            Ok(ReservedPort {
                address: SocketAddr::new(address.ip(), socket.local_addr()?.port()),
                socket,
            })
        };
        bind().map_err(|source| StartError::Listen { address, source })
    }

    /// The bound address, with the assigned port if port 0 was requested.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Lets connections wait in the kernel until the listener exists. [`Self::listen`] reports a
    /// conflict.
    pub(crate) fn queue_connections(&self, backlog: u32) {
        let _ = rustix::net::listen(&self.socket, backlog.try_into().unwrap_or(i32::MAX));
    }

    pub(crate) fn listen(self, backlog: u32) -> Result<TcpListener, StartError> {
        let ReservedPort { socket, address } = self;
        socket.listen(backlog).map_err(|source| StartError::Listen { address, source })
    }
}

/// Binds the local addresses of the endpoints, or their ports on the wildcard address if `all_ips`
/// is set.
pub(crate) async fn bind(
    endpoints: &[HostPort],
    all_ips: bool,
) -> Result<Vec<ReservedPort>, StartError> {
    let mut addresses = Vec::new();
    for endpoint in endpoints {
        addresses.extend(local_addresses(endpoint, all_ips).await?);
    }

    // Two endpoints may share an address.
    addresses.sort();
    addresses.dedup();
    addresses.into_iter().map(ReservedPort::new).collect()
}

/// Like `bind`, with up to `attempts` tries one second apart; 0 means unlimited (Java:
/// `QuorumCnxManager.Listener`). A container's host name may resolve correctly only some time after
/// startup, and a previous process may still hold the port.
pub(crate) async fn bind_with_retry(
    endpoints: &[HostPort],
    all_ips: bool,
    attempts: u32,
) -> Result<Vec<ReservedPort>, StartError> {
    retry_bind(endpoints, all_ips, attempts, BIND_RETRY_INTERVAL).await
}

async fn retry_bind(
    endpoints: &[HostPort],
    all_ips: bool,
    attempts: u32,
    interval: Duration,
) -> Result<Vec<ReservedPort>, StartError> {
    let mut attempt: u32 = 1;
    loop {
        match bind(endpoints, all_ips).await {
            Err(error) if attempt != attempts => {
                if attempt % ATTEMPTS_PER_WARNING == 1 {
                    warn!(%error, "failed to bind the peer ports, retrying: peers cannot connect yet");
                }
            }
            bound => return bound,
        }
        attempt = attempt.wrapping_add(1);
        sleep(interval).await;
    }
}

/// Starts listening on the bound peer ports.
pub(crate) fn listen(bound: Vec<ReservedPort>) -> Result<Vec<TcpListener>, StartError> {
    bound.into_iter().map(|port| port.listen(PEER_BACKLOG)).collect()
}

/// The addresses to bind for `endpoint`.
pub(super) async fn local_addresses(
    endpoint: &HostPort,
    all_ips: bool,
) -> Result<Vec<SocketAddr>, StartError> {
    if all_ips {
        return Ok(vec![(Ipv4Addr::UNSPECIFIED, endpoint.port).into()]);
    }
    let found = Resolver::system().lookup(&endpoint.host, endpoint.port).await;
    found
        .map(select_local)
        .map_err(|error| StartError::Resolve { name: endpoint.to_string(), source: error.into() })
}

/// Like [`resolver::local_addresses`], but honors `java.net.preferIPv4Stack`.
pub(crate) fn select_local(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let mut addresses = resolver::local_addresses(addresses);
    if cli::socket::is_restricted_to_ipv4() && addresses.iter().any(SocketAddr::is_ipv4) {
        addresses.retain(SocketAddr::is_ipv4);
    }
    addresses
}

/// Accepts the next peer connection, retrying on errors.
pub(crate) async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok((stream, address)) => {
                peer_socket::configure(&stream);
                return (stream, cli::socket::canonical(address));
            }
            Err(error) => {
                warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bound_port_refuses_connections_until_listening() {
        let port = TcpListener::bind("127.0.0.1:0")
            .await
            .and_then(|listener| listener.local_addr())
            .expect("bind a free port")
            .port();
        let endpoints = [HostPort { host: "127.0.0.1".to_owned(), port }];
        let bound = bind(&endpoints, false).await.expect("rebind the port");
        assert_eq!(
            connect(&endpoints, Duration::from_secs(10)).await.err(),
            Some(LinkLoss::Refused)
        );
        let _listeners = listen(bound).expect("listen");
        assert!(connect(&endpoints, Duration::from_secs(10)).await.is_ok());
        assert!(bind(&endpoints, false).await.is_err(), "port is in use");
    }

    #[tokio::test]
    async fn peer_on_a_wildcard_port_keeps_its_ipv4_address() {
        let listener = ReservedPort::new(([0, 0, 0, 0], 0).into()).unwrap().listen(8).unwrap();
        let peer = TcpStream::connect((Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port()))
            .await
            .unwrap();
        let (stream, from) = accept(&listener).await;
        let socket = crate::net::socket::ClientOrPeerSocket::Plain(stream);
        assert_eq!([from, socket.peer_addr().unwrap()], [peer.local_addr().unwrap(); 2]);
    }

    #[tokio::test]
    async fn silent_endpoint_does_not_block_the_fallback() {
        let listeners = [1, 8].map(|backlog| {
            ReservedPort::new(([127, 0, 0, 1], 0).into()).unwrap().listen(backlog).unwrap()
        });
        let [silent, fallback] =
            listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        // A listener with a full backlog drops further connection requests.
        let mut queued = Vec::new();
        while let Ok(stream) =
            std::net::TcpStream::connect_timeout(&silent, Duration::from_millis(300))
        {
            queued.push(stream);
        }
        let endpoints = [silent, fallback]
            .map(|address| HostPort { host: address.ip().to_string(), port: address.port() });
        let connected =
            timeout(Duration::from_secs(30), connect(&endpoints, Duration::from_secs(3600))).await;
        assert_eq!(connected.expect("fallback is tried").unwrap().peer_addr().unwrap(), fallback);
    }

    #[tokio::test]
    async fn bind_and_resolve_retry_up_to_the_limit() {
        const INTERVAL: Duration = Duration::from_millis(1);
        let endpoint = |host: &str, port| HostPort { host: host.to_owned(), port };
        let other = TcpListener::bind("127.0.0.1:0").await.expect("bind a free port");
        let endpoints =
            [endpoint("127.0.0.1", other.local_addr().expect("get local address").port())];
        assert!(retry_bind(&endpoints, false, 3, INTERVAL).await.is_err());
        let release = async {
            sleep(20 * INTERVAL).await;
            drop(other);
        };
        let (bound, ()) = tokio::join!(retry_bind(&endpoints, false, 0, INTERVAL), release);
        assert!(bound.is_ok(), "bind succeeds once the port is released");

        // A DNS label is limited to 63 characters, so this name cannot resolve.
        let resolve_error =
            retry_bind(&[endpoint(&"x".repeat(64), 1)], false, 2, INTERVAL).await.err();
        assert!(matches!(resolve_error, Some(StartError::Resolve { .. })), "{resolve_error:?}");
    }
}
