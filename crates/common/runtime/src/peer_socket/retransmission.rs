//! Linux's per-socket limits for TCP's retransmission timeout (RTO). Within them, the kernel still
//! follows the round-trip time.

use libc::{IPPROTO_TCP, TCP_THIN_LINEAR_TIMEOUTS, TCP_USER_TIMEOUT, c_int, socklen_t};
use std::os::fd::{AsFd, AsRawFd};

// From linux/tcp.h, since Linux 6.15.
const TCP_RTO_MAX_MS: c_int = 44;
const TCP_RTO_MIN_US: c_int = 45;

const RTO_MIN_US: c_int = 20_000;
/// The lowest value that Linux accepts.
const RTO_MAX_MS: c_int = 1_000;
/// Maximum time that data may remain unacknowledged. The protocols' own timeouts expire first.
const USER_TIMEOUT_MS: c_int = 300_000;

pub(super) fn shorten_timeouts(socket: &impl AsFd) {
    // Do not double the first six timeouts while few packets are in flight.
    set(socket, TCP_THIN_LINEAR_TIMEOUTS, 1);
    set(socket, TCP_RTO_MIN_US, RTO_MIN_US);
    if set(socket, TCP_RTO_MAX_MS, RTO_MAX_MS) {
        // Otherwise the kernel would derive about 15 s from the maximum RTO, which can be less than
        // `syncLimit`.
        set(socket, TCP_USER_TIMEOUT, USER_TIMEOUT_MS);
    }
}

/// Returns whether the kernel supports the option.
#[expect(unsafe_code, reason = "rustix and socket2 have no functions for the RTO options")]
fn set(socket: &impl AsFd, option: c_int, value: c_int) -> bool {
    let descriptor = socket.as_fd().as_raw_fd();
    let length = size_of::<c_int>() as socklen_t;
    // SAFETY: the descriptor is borrowed, and the kernel only reads `length` bytes of `value`
    // during the call.
    unsafe {
        libc::setsockopt(descriptor, IPPROTO_TCP, option, (&raw const value).cast(), length) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::net::sockopt::{tcp_thin_linear_timeouts, tcp_user_timeout};
    use std::net::TcpListener;

    #[test]
    fn supported_options_are_set() {
        let [socket, other] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        shorten_timeouts(&socket);
        assert_eq!(
            tcp_thin_linear_timeouts(&socket) == Ok(true),
            set(&other, TCP_THIN_LINEAR_TIMEOUTS, 1)
        );
        assert_eq!(tcp_user_timeout(&socket) == Ok(300_000), set(&other, TCP_RTO_MAX_MS, 120_000));
        assert_eq!(set(&socket, TCP_RTO_MIN_US, RTO_MIN_US), set(&other, TCP_RTO_MIN_US, 200_000));
    }
}
