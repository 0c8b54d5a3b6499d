//! Binds listening sockets as Go and Java do: a wildcard address of either family stands for all
//! addresses of both.

use rustix::net::sockopt::set_ipv6_v6only;
use std::io::{ErrorKind, Result};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::net::TcpSocket;

static IS_IPV4_ONLY: AtomicBool = AtomicBool::new(false);

/// Makes the wildcard addresses of this process stand for IPv4 alone, as Java's
/// `java.net.preferIPv4Stack` does.
pub fn restrict_to_ipv4() {
    IS_IPV4_ONLY.store(true, Ordering::Relaxed);
}

/// Whether [`restrict_to_ipv4`] was called.
pub fn is_restricted_to_ipv4() -> bool {
    IS_IPV4_ONLY.load(Ordering::Relaxed)
}

/// Binds a socket without listening. A wildcard address falls back to IPv4 on a host without IPv6.
pub fn bind(address: SocketAddr, reuse_port: bool) -> Result<TcpSocket> {
    if !address.ip().is_unspecified() {
        return bind_exactly(address, reuse_port);
    }
    let wildcard = |ip: IpAddr| bind_exactly(SocketAddr::new(ip, address.port()), reuse_port);
    if is_restricted_to_ipv4() {
        return wildcard(Ipv4Addr::UNSPECIFIED.into());
    }
    match wildcard(Ipv6Addr::UNSPECIFIED.into()) {
        Err(error) if error.kind() != ErrorKind::AddrInUse => {
            wildcard(Ipv4Addr::UNSPECIFIED.into())
        }
        Err(_) if address.is_ipv4() => wildcard(address.ip()).inspect(|_| {
            tracing::warn!(
                "{address} accepts only IPv4: another socket listens on that port with IPv6"
            )
        }),
        result => result,
    }
}

/// Converts `::ffff:a.b.c.d`, which a dual-stack socket reports for IPv4, to `a.b.c.d`.
pub fn canonical(address: SocketAddr) -> SocketAddr {
    match address.ip().to_canonical() {
        IpAddr::V4(ip) => (ip, address.port()).into(),
        IpAddr::V6(_) => address,
    }
}

fn bind_exactly(address: SocketAddr, reuse_port: bool) -> Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if address.is_ipv6() {
        // The default depends on the sysctl net.ipv6.bindv6only.
        set_ipv6_v6only(&socket, false)?;
    }
    // Allow a restart while the previous process's connections are in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(reuse_port)?;
    socket.bind(address)?;
    Ok(socket)
}
