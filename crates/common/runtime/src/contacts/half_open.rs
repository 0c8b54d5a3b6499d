//! Finds half-open connections in Linux's socket tables.
//!
//! TCP needs both directions, so packet loss in either one silences both ends of a connection. Only
//! the kernel sees the difference: if a peer's SYNs arrive and the responses are lost, its
//! connection attempts remain in the state `SYN_RECV`.
//!
//! The tables are parsed here, because `procfs-core` drops the retransmission count.

use std::fs::read_to_string;
use std::net::{IpAddr, SocketAddr};

const SYN_RECV: &str = "03";
/// A single handshake may have been in flight when the link failed in both directions.
const HALF_OPEN_MIN: usize = 2;
/// Maximum number of SYN-ACK retransmissions. Older attempts may stem from an earlier fault.
const RETRANSMISSIONS_MAX: u32 = 1;

/// Whether connection attempts from the host with these addresses arrive without completing. `None`
/// if that is unknown.
pub(super) fn receives_from(addresses: &[SocketAddr]) -> Option<bool> {
    // Members on loopback share their source address.
    if addresses.iter().any(|address| address.ip().is_loopback()) {
        return None;
    }
    let tables = read_to_string("/proc/net/tcp").ok()?
        + &read_to_string("/proc/net/tcp6").unwrap_or_default();
    find_in_tables(&tables, addresses)
}

fn find_in_tables(tables: &str, addresses: &[SocketAddr]) -> Option<bool> {
    let sources: Vec<IpAddr> = tables.lines().filter_map(half_open_source).collect();
    let from_peer = sources
        .iter()
        .filter(|&&source| addresses.iter().any(|address| address.ip() == source))
        .count();
    // Attempts from another address may be the peer's too, after address translation.
    if from_peer >= HALF_OPEN_MIN {
        Some(true)
    } else {
        (sources.len() < HALF_OPEN_MIN).then_some(false)
    }
}

fn half_open_source(line: &str) -> Option<IpAddr> {
    let [_, _, remote, SYN_RECV, _, _, retransmissions] =
        line.split_whitespace().take(7).collect::<Vec<_>>()[..]
    else {
        return None;
    };
    if u32::from_str_radix(retransmissions, 16).ok()? > RETRANSMISSIONS_MAX {
        return None;
    }
    // The address is printed as 32-bit words in the host's byte order.
    let (hex, _port) = remote.split_once(':')?;
    let word =
        |start| Some(u32::from_str_radix(hex.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    let bytes = (0..hex.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let address = <[u8; 4]>::try_from(bytes)
        .map(IpAddr::from)
        .or_else(|bytes| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
    Some(address.ok()?.to_canonical())
}

#[cfg(all(test, target_endian = "little"))]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_recent_attempts_of_the_peer_count() {
        for (remote, state, retransmissions, count, expected) in [
            ("02004D0A", "03", 0, 2, Some(true)),
            ("0000000000000000FFFF000002004D0A", "03", 1, 2, Some(true)),
            ("02004D0A", "03", 0, 1, Some(false)),
            ("02004D0A", "03", 3, 2, Some(false)),
            ("02004D0A", "01", 0, 2, Some(false)),
            ("03004D0A", "03", 0, 2, None),
        ] {
            let line = format!(
                "  4: 01004D0A:094C {remote}:B0F2 {state} 00000000:00000000 01:00000041 \
                 {retransmissions:08X} 0 0\n"
            );
            assert_eq!(
                find_in_tables(&line.repeat(count), &[([10, 77, 0, 2], 2380).into()]),
                expected,
                "{count} times {line}"
            );
        }
    }
}
