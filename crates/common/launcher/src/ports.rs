//! Finds free loopback ports.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::time::{Duration, Instant};

/// Whether a member could listen on this port.
fn is_free(port: u16) -> bool {
    !matches!(TcpListener::bind((Ipv4Addr::LOCALHOST, port)), Err(error) if error.kind() == io::ErrorKind::AddrInUse)
}

/// Waits briefly for `port` to become free, since a killed cluster takes time to release its ports.
/// Returns false on timeout.
pub fn wait_until_free(port: u16) -> bool {
    const TIMEOUT: Duration = Duration::from_secs(1);
    let start = Instant::now();
    loop {
        if is_free(port) {
            return true;
        }
        if start.elapsed() > TIMEOUT {
            return false;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Returns distinct free ports below Linux's ephemeral range. An outgoing connection could take an
/// ephemeral port while its member restarts.
pub fn free_ports(count: usize) -> io::Result<Vec<u16>> {
    // Lower ports are reserved for tests that start members.
    const FIRST: u16 = 24_000;
    const COUNT: u16 = 8_000;
    // Start at a random offset (each hasher has a different seed), so that concurrent processes
    // rarely collide.
    let offset = RandomState::new().hash_one(()) % u64::from(COUNT);
    let ports = (FIRST..FIRST + COUNT).cycle().skip(offset as usize).take(COUNT.into());
    let ports: Vec<u16> = ports.filter(|&port| is_free(port)).take(count).collect();
    if ports.len() < count { Err(io::ErrorKind::AddrInUse.into()) } else { Ok(ports) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_free_once_its_listener_is_closed() {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bind a free port");
        let port = listener.local_addr().expect("listener is bound").port();
        assert!(!is_free(port));
        drop(listener);
        assert!(wait_until_free(port));
    }

    #[test]
    fn free_ports_are_distinct() {
        let mut ports = free_ports(8).expect("find free ports");
        ports.sort_unstable();
        ports.dedup();
        assert_eq!(ports.len(), 8);
    }
}
