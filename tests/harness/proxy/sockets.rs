//! Finds the process that owns a TCP socket.

use std::fs;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU32, Ordering};

/// Returns the index in `pids` of the process that owns the loopback socket from port `local` to
/// `remote`.
pub fn owner(local: u16, remote: u16, pids: &[AtomicU32]) -> Option<usize> {
    let socket = format!("socket:[{}]", inode(local, remote)?);
    pids.iter().position(|pid| {
        let descriptors = fs::read_dir(format!("/proc/{}/fd", pid.load(Ordering::SeqCst)))
            .into_iter()
            .flatten()
            .flatten();
        descriptors.into_iter().any(|descriptor| {
            fs::read_link(descriptor.path()).is_ok_and(|link| link.to_string_lossy() == socket)
        })
    })
}

/// Looks up the socket's inode with sock_diag(7). /proc/net/tcp lists every socket on the machine:
/// with thousands left by other tests, members would redial faster than it can be read and never
/// connect.
#[cfg(target_os = "linux")]
fn inode(local: u16, remote: u16) -> Option<u32> {
    use rustix::net::{
        AddressFamily, RecvFlags, SendFlags, SocketType, netlink, recv, send, socket,
    };

    /// Size of `struct nlmsghdr`.
    const HEADER_BYTES: usize = 16;
    const SOCK_DIAG_BY_FAMILY: u16 = 20;

    let [loopback, padding] = [Ipv4Addr::LOCALHOST.octets(), [0; 4]];
    let request = [
        &72_u32.to_ne_bytes()[..], // struct nlmsghdr: total length
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &1_u16.to_ne_bytes(), // NLM_F_REQUEST
        &[0; 8],
        &[2, 6, 0, 0], // struct inet_diag_req_v2: IPv4, TCP
        &[0xff; 4],    // any state
        &local.to_be_bytes(),
        &remote.to_be_bytes(),
        &[loopback, padding, padding, padding].concat(),
        &[loopback, padding, padding, padding].concat(),
        &[0; 4],    // any interface
        &[0xff; 8], // any cookie
    ]
    .concat();
    let kernel = socket(AddressFamily::NETLINK, SocketType::DGRAM, Some(netlink::SOCK_DIAG))
        .expect("open netlink socket");
    send(&kernel, &request, SendFlags::empty()).expect("send sock_diag request");
    let mut response = [0; 256];
    let (size, _) =
        recv(&kernel, &mut response[..], RecvFlags::empty()).expect("receive sock_diag response");
    let is_found = response[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes();
    // The last field of struct inet_diag_msg.
    let inode = response[..size].get(HEADER_BYTES + 68..HEADER_BYTES + 72)?.try_into().ok()?;
    is_found.then(|| u32::from_ne_bytes(inode))
}

#[cfg(not(target_os = "linux"))]
fn inode(_local: u16, _remote: u16) -> Option<u32> {
    panic!("this test needs Linux's sock_diag")
}

#[test]
fn finds_socket_owner() {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bind listener");
    let remote = listener.local_addr().expect("get local address").port();
    let stream =
        std::net::TcpStream::connect((Ipv4Addr::LOCALHOST, remote)).expect("connect to listener");
    let local = stream.local_addr().expect("get local address").port();
    let pids = [1, std::process::id()].map(AtomicU32::new);
    assert_eq!(owner(local, remote, &pids), Some(1));
    drop(stream);
    assert_eq!(owner(local, remote, &pids), None, "a closed socket has no owner");
}
