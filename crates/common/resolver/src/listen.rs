//! Listens on every local address of a name.

use crate::dial::is_unavailable;
use std::future::poll_fn;
use std::io::{ErrorKind, Result};
use std::net::SocketAddr;
use std::task::Poll;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

/// Selects the addresses to bind among those of a name, IPv4 first. If none is local, one remains,
/// so that binding reports the error.
pub fn local_addresses(mut addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    addresses.sort_by_key(SocketAddr::is_ipv6);
    if addresses.len() > 1 {
        let first = addresses[0];
        addresses.retain(|address| is_local(*address));
        if addresses.is_empty() {
            addresses.push(first);
        }
    }

    // The kernel would assign a different port to each address.
    if addresses.first().is_some_and(|address| address.port() == 0) {
        addresses.truncate(1);
    }
    addresses
}

/// Accepts the next connection on any of `listeners`. Cancellation loses no connection.
pub async fn accept_any(listeners: &[TcpListener]) -> Result<(TcpStream, SocketAddr)> {
    poll_fn(|context| {
        listeners
            .iter()
            .map(|it| it.poll_accept(context))
            .find(Poll::is_ready)
            .unwrap_or(Poll::Pending)
    })
    .await
}

fn is_local(mut address: SocketAddr) -> bool {
    address.set_port(0);
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    match socket.and_then(|socket| socket.bind(address)) {
        Ok(()) => true,
        // A link-local address without a scope is invalid.
        Err(error) => !is_unavailable(&error) && error.kind() != ErrorKind::InvalidInput,
    }
}
