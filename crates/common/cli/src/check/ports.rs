//! Checks whether a server could listen on its configured addresses now.

use crate::processes::port_owner;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::SocketAddr;

/// Returns a warning for each address that cannot be bound. Never listens, so the check is
/// invisible to clients.
pub fn warnings(addresses: impl IntoIterator<Item = SocketAddr>) -> Vec<String> {
    let addresses: BTreeSet<SocketAddr> =
        addresses.into_iter().filter(|address| address.port() != 0).collect();
    addresses.into_iter().filter_map(warning).collect()
}

fn warning(address: SocketAddr) -> Option<String> {
    match crate::socket::bind(address, false).err()?.kind() {
        ErrorKind::AddrInUse => Some(format!(
            "{address} is in use by {}: stop that process before starting this server",
            port_owner(address.port())
        )),
        ErrorKind::AddrNotAvailable => {
            Some(format!("{address} is not currently assigned to this host"))
        }
        ErrorKind::PermissionDenied => {
            Some(format!("the current user lacks permission to listen on {address}"))
        }
        // For example, a host without IPv6, where servers bind only the available addresses.
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpListener};

    #[test]
    fn warning_names_port_owner() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bind a free port");
        let taken = listener.local_addr().expect("listener is bound");
        let messages = warnings([taken, taken]);
        assert_eq!(messages.len(), 1, "{messages:?}");
        assert!(messages[0].starts_with(&format!("{taken} is in use by ")), "{messages:?}");
        assert!(messages[0].contains(&format!("(pid {})", std::process::id())), "{messages:?}");
        drop(listener);
        // A process that another test is spawning shares the socket for a moment.
        let is_free = |_| {
            std::thread::sleep(std::time::Duration::from_millis(10));
            warnings([taken]).is_empty()
        };
        assert!((0..1_000).any(is_free));
    }

    #[test]
    fn warns_about_non_local_address() {
        // Reserved for documentation (RFC 5737), so never assigned to a host.
        let messages = warnings([SocketAddr::from(([192, 0, 2, 1], 2379))]);
        assert_eq!(messages, ["192.0.2.1:2379 is not currently assigned to this host"]);
    }
}
