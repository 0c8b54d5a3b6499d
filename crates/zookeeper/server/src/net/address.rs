//! Resolving the addresses of other servers, connecting to them, and binding this server's ports.

use crate::error::StartError;
use consensus::LinkLoss;
use runtime::cuts;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::net::{TcpListener, TcpSocket, TcpStream, lookup_host};
use tokio::time::{sleep, timeout};
use tracing::{debug, warn};
use zookeeper_wire::config::HostPort;

/// Delay after a failed `accept`, for example when file descriptors are exhausted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Tries the endpoints in order and returns the first connection. Names are resolved on every call, because a server may have
/// moved.
///
/// `LinkLoss::Refused` means that every resolved address refused the connection, so no process is listening.
pub(crate) async fn connect(places: &[HostPort], patience: Duration) -> Result<TcpStream, LinkLoss> {
    let mut how = LinkLoss::Refused;
    for place in places {
        let addresses = match timeout(patience, lookup_host((place.host.as_str(), place.port))).await {
            Ok(Ok(addresses)) => addresses.collect(),
            Ok(Err(error)) => {
                debug!(%place, %error, "failed to resolve peer address");
                Vec::new()
            }
            Err(_) => Vec::new(),
        };
        if addresses.is_empty() {
            how = LinkLoss::Lost;
        }
        for address in addresses {
            match timeout(patience, dial(address)).await {
                Ok(Ok(stream)) => {
                    // Writes are already batched, so disable Nagle's algorithm.
                    let _ = stream.set_nodelay(true);
                    return Ok(stream);
                }
                Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {}
                Ok(Err(error)) => {
                    debug!(%address, %error, "cannot connect");
                    how = LinkLoss::Lost;
                }
                Err(_) => how = LinkLoss::Lost,
            }
        }
    }
    if places.is_empty() { Err(LinkLoss::Lost) } else { Err(how) }
}

/// The addresses at which to try a peer: those in the membership, then the one that it connected from. A wildcard leads to this machine, so it is
/// used only if the peer's source address is unknown.
pub(crate) fn candidates<'a>(listed: &'a [HostPort], source: Option<&'a HostPort>) -> impl Iterator<Item = &'a HostPort> {
    listed.iter().filter(move |address| source.is_none() || !address.is_wildcard()).chain(source)
}

async fn dial(address: SocketAddr) -> io::Result<TcpStream> {
    cuts::passable(address).await;
    TcpStream::connect(address).await
}

const TAKE_AGAIN: Duration = Duration::from_secs(1);
/// A warning is logged once per this many failed attempts.
const TOLD_OF: u32 = 30;

/// A port that is bound but not listening yet. Connections to it are refused.
pub(crate) struct ReservedPort {
    socket: TcpSocket,
    address: SocketAddr,
}

impl ReservedPort {
    /// Binds a port. Fails if another socket already listens on it.
    pub(crate) fn new(address: SocketAddr) -> Result<ReservedPort, StartError> {
        let take = || {
            let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
            // Allow binding while connections of a previous process are in TIME_WAIT.
            socket.set_reuseaddr(true)?;
            socket.bind(address)?;
            Ok(ReservedPort { address: socket.local_addr()?, socket })
        };
        take().map_err(|source| StartError::Listen { address, source })
    }

    /// The bound address, with the assigned port if port 0 was requested.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn listen(self, backlog: u32) -> Result<TcpListener, StartError> {
        let ReservedPort { socket, address } = self;
        socket.listen(backlog).map_err(|source| StartError::Listen { address, source })
    }
}

/// Binds the endpoints, or their ports on the wildcard address if `all_ips` is set.
pub(crate) async fn take(places: &[HostPort], everywhere: bool) -> Result<Vec<ReservedPort>, StartError> {
    let mut taken = Vec::new();
    for place in places {
        let address = if everywhere { SocketAddr::new(wildcard(), place.port) } else { look_up(place).await? };
        taken.push(ReservedPort::new(address)?);
    }
    Ok(taken)
}

/// Like `bind`, with up to `attempts` tries one second apart; 0 means unlimited (Java: `QuorumCnxManager.Listener`). A
/// container's host name may resolve correctly only some time after startup, and a previous process may still hold the port.
pub(crate) async fn take_in_time(places: &[HostPort], everywhere: bool, attempts: u32) -> Result<Vec<ReservedPort>, StartError> {
    take_again(places, everywhere, attempts, TAKE_AGAIN).await
}

async fn take_again(
    places: &[HostPort],
    everywhere: bool,
    attempts: u32,
    pause: Duration,
) -> Result<Vec<ReservedPort>, StartError> {
    let mut attempt: u32 = 1;
    loop {
        match take(places, everywhere).await {
            Err(error) if attempt != attempts => {
                if attempt % TOLD_OF == 1 {
                    warn!(%error, "failed to bind the peer ports, retrying: peers cannot connect yet");
                }
            }
            taken => return taken,
        }
        attempt = attempt.wrapping_add(1);
        sleep(pause).await;
    }
}

/// Starts listening on the bound peer ports.
pub(crate) fn listen(taken: Vec<ReservedPort>) -> Result<Vec<TcpListener>, StartError> {
    const BACKLOG: u32 = 1024;
    taken.into_iter().map(|port| port.listen(BACKLOG)).collect()
}

/// The IPv6 wildcard, which also accepts IPv4, or the IPv4 wildcard if IPv6 is unavailable.
fn wildcard() -> IpAddr {
    match std::net::TcpListener::bind((Ipv6Addr::UNSPECIFIED, 0)) {
        Ok(_) => Ipv6Addr::UNSPECIFIED.into(),
        Err(_) => std::net::Ipv4Addr::UNSPECIFIED.into(),
    }
}

async fn look_up(place: &HostPort) -> Result<SocketAddr, StartError> {
    let unknown = |source: io::Error| StartError::Unknown { name: place.to_string(), source };
    let mut addresses = lookup_host((place.host.as_str(), place.port)).await.map_err(unknown)?;
    addresses.next().ok_or_else(|| unknown(ErrorKind::NotFound.into()))
}

/// Accepts the next connection, retrying on errors.
pub(crate) async fn accept(listener: &TcpListener) -> (TcpStream, SocketAddr) {
    loop {
        match listener.accept().await {
            Ok((stream, address)) => {
                let _ = stream.set_nodelay(true);
                return (stream, address);
            }
            Err(error) => {
                warn!(%error, "cannot accept a connection");
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn who_calls_at_a_port_that_is_only_taken_is_refused() {
        let port = TcpListener::bind("127.0.0.1:0").await.and_then(|listener| listener.local_addr()).expect("bind a free port").port();
        let places = [HostPort { host: "127.0.0.1".to_owned(), port }];
        let taken = take(&places, false).await.expect("rebind the port");
        assert_eq!(connect(&places, Duration::from_secs(10)).await.err(), Some(LinkLoss::Refused));
        let _listeners = listen(taken).expect("listen");
        assert!(connect(&places, Duration::from_secs(10)).await.is_ok());
        assert!(take(&places, false).await.is_err(), "port is in use");
    }

    #[tokio::test]
    async fn a_port_is_waited_for_and_so_is_a_name_but_only_so_often() {
        const PAUSE: Duration = Duration::from_millis(1);
        let place = |host: &str, port| HostPort { host: host.to_owned(), port };
        let other = TcpListener::bind("127.0.0.1:0").await.expect("bind a free port");
        let places = [place("127.0.0.1", other.local_addr().expect("get local address").port())];
        assert!(take_again(&places, false, 3, PAUSE).await.is_err());
        let leave = async {
            sleep(20 * PAUSE).await;
            drop(other);
        };
        let (taken, ()) = tokio::join!(take_again(&places, false, 0, PAUSE), leave);
        assert!(taken.is_ok(), "bind succeeds once the port is released");

        // A DNS label is limited to 63 characters, so this name cannot resolve.
        let unknown = take_again(&[place(&"x".repeat(64), 1)], false, 2, PAUSE).await.err();
        assert!(matches!(unknown, Some(StartError::Unknown { .. })), "{unknown:?}");
    }
}
