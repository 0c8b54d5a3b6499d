//! Reads the kernel's statistics of a TCP connection through sock_diag(7), as `ss -i` does.
//!
//! The lookup is by address, so it needs no access to a socket that TLS and HTTP own. The layouts
//! are in linux/inet_diag.h:
//!
//! ```text
//!   request   nlmsghdr (16)  inet_diag_req_v2 (56)
//!   response  nlmsghdr (16)  inet_diag_msg (72)  attributes: length (2), type (2), data, padding to 4 bytes
//! ```

use std::net::SocketAddr;

/// The counters wrap around.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct TcpStatistics {
    /// Segments with data, including retransmissions.
    pub(super) sent: u32,
    /// Retransmissions, except those that the peer reported as duplicates: delayed acknowledgements
    /// cause these on healthy links.
    pub(super) lost: u32,
    pub(super) round_trip_us: u32,
}

/// Returns `None` if the connection is closed, or the kernel does not provide the statistics.
#[cfg(target_os = "linux")]
pub(super) fn statistics(local: SocketAddr, remote: SocketAddr) -> Option<TcpStatistics> {
    linux::statistics(local, remote)
}

#[cfg(not(target_os = "linux"))]
pub(super) fn statistics(_local: SocketAddr, _remote: SocketAddr) -> Option<TcpStatistics> {
    None
}

#[cfg(target_os = "linux")]
mod linux {
    use super::TcpStatistics;
    use rustix::net::{AddressFamily, SocketFlags, SocketType, netlink, socket_with};
    use std::net::{IpAddr, SocketAddr};

    const SOCK_DIAG_BY_FAMILY: u16 = 20;
    const NLM_F_REQUEST: u16 = 1;
    const INET_DIAG_INFO: u16 = 2;
    const IPPROTO_TCP: u8 = 6;
    const TCP_ESTABLISHED: u8 = 1;
    const REQUEST_BYTES: u32 = 72;
    const ATTRIBUTES_OFFSET: usize = 88;

    // Offsets in `struct tcp_info`.
    const RTT: usize = 68;
    const TOTAL_RETRANS: usize = 100;
    const DATA_SEGS_OUT: usize = 156;
    const DSACK_DUPS: usize = 216;

    pub(super) fn statistics(local: SocketAddr, remote: SocketAddr) -> Option<TcpStatistics> {
        // The kernel queues the response during the write.
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        let socket =
            socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, Some(netlink::SOCK_DIAG))
                .ok()?;
        rustix::io::write(&socket, &request(local, remote)).ok()?;
        let mut response = [0u8; 2048];
        let length = rustix::io::read(&socket, &mut response[..]).ok()?;
        // After a connection closes, the lookup finds its listener.
        let info =
            tcp_info(&response[..length]).filter(|info| info.first() == Some(&TCP_ESTABLISHED))?;
        let field = |offset: usize| Some(u32::from_ne_bytes(*info.get(offset..)?.first_chunk()?));
        let lost = field(TOTAL_RETRANS)?.wrapping_sub(field(DSACK_DUPS)?);
        Some(TcpStatistics { sent: field(DATA_SEGS_OUT)?, lost, round_trip_us: field(RTT)? })
    }

    fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
        let family = if local.ip().to_canonical().is_ipv4() {
            AddressFamily::INET
        } else {
            AddressFamily::INET6
        };
        let [source, destination] =
            [local, remote].map(|address| match address.ip().to_canonical() {
                IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
                IpAddr::V6(ip) => ip.octets(),
            });
        [
            &REQUEST_BYTES.to_ne_bytes()[..],
            &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
            &NLM_F_REQUEST.to_ne_bytes(),
            &[0; 8], // sequence number and sender
            &[family.as_raw() as u8, IPPROTO_TCP, 1 << (INET_DIAG_INFO - 1), 0],
            &[0xff; 4], // any state
            &local.port().to_be_bytes(),
            &remote.port().to_be_bytes(),
            &source,
            &destination,
            &[0; 4],    // any interface
            &[0xff; 8], // no cookie
        ]
        .concat()
    }

    fn tcp_info(response: &[u8]) -> Option<&[u8]> {
        let field =
            |offset: usize| Some(u16::from_ne_bytes(*response.get(offset..)?.first_chunk()?));
        let mut offset = (field(4)? == SOCK_DIAG_BY_FAMILY).then_some(ATTRIBUTES_OFFSET)?;
        loop {
            let length = usize::from(field(offset)?);
            let data = response.get(offset + 4..offset + length)?;
            if field(offset + 2)? == INET_DIAG_INFO {
                return Some(data);
            }
            offset += length.next_multiple_of(4);
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;
        use std::io::{Read, Write};
        use std::net::{TcpListener, TcpStream};

        #[test]
        fn counts_the_segments_of_an_open_connection_only() {
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let (mut server, remote) = listener.accept().unwrap();
            let local = server.local_addr().unwrap();
            assert_eq!(statistics(local, remote).map(|tcp| (tcp.sent, tcp.lost)), Some((0, 0)));
            server.write_all(b"x").unwrap();
            client.read_exact(&mut [0]).unwrap();
            assert!(statistics(local, remote).unwrap().sent > 0);
            drop(server);
            assert_eq!(statistics(local, remote), None);
        }
    }
}
