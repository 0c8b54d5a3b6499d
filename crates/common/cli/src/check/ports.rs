//! Checks whether a server could listen on its configured addresses now.

use crate::processes::holder;
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use tokio::net::TcpSocket;

/// Returns a warning for each address that cannot be bound. Never listens, so the check is invisible to clients.
pub fn warnings(addresses: impl IntoIterator<Item = SocketAddr>) -> Vec<String> {
    let addresses: BTreeSet<SocketAddr> = addresses.into_iter().filter(|address| address.port() != 0).collect();
    addresses.into_iter().filter_map(warning).collect()
}

fn warning(address: SocketAddr) -> Option<String> {
    match take(address).err()?.kind() {
        ErrorKind::AddrInUse => {
            Some(format!("{address} is in use by {}: stop that process before starting this server", holder(address.port())))
        }
        ErrorKind::AddrNotAvailable => Some(format!("{address} is not currently assigned to this host")),
        ErrorKind::PermissionDenied => Some(format!("the current user lacks permission to listen on {address}")),
        // For example, a host without IPv6, where servers bind only the available addresses.
        _ => None,
    }
}

/// Binds the address and releases it immediately.
fn take(address: SocketAddr) -> io::Result<()> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    // Match the servers: lingering connections of an exited process must not block the bind.
    socket.set_reuseaddr(true)?;
    socket.bind(address)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpListener};

    #[test]
    fn a_port_in_use_is_told_with_who_has_it() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bind a free port");
        let taken = listener.local_addr().expect("listener is bound");
        let told = warnings([taken, taken]);
        assert_eq!(told.len(), 1, "{told:?}");
        assert!(told[0].starts_with(&format!("{taken} is in use by ")), "{told:?}");
        assert!(told[0].contains(&format!("(pid {})", std::process::id())), "{told:?}");
        drop(listener);
        assert!(warnings([taken]).is_empty());
    }

    #[test]
    fn an_address_of_another_machine_is_told() {
        // Reserved for documentation (RFC 5737), so never assigned to a host.
        let told = warnings([SocketAddr::from(([192, 0, 2, 1], 2379))]);
        assert_eq!(told, ["192.0.2.1:2379 is not currently assigned to this host"]);
    }
}
