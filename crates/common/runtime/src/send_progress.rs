//! Asks the kernel whether a TCP peer still accepts data. A full socket does not show that: it
//! becomes writable only after megabytes have drained.

use std::os::fd::RawFd;
use std::time::Duration;

/// The time since the socket last sent data. Zero if that is unknown, or if data is in flight: the
/// network is then the cause.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "rustix and socket2 have no function for TCP_INFO")]
pub fn idle_time(socket: RawFd) -> Duration {
    // The offsets of `tcpi_unacked` and `tcpi_last_data_sent` in `struct tcp_info`, in words.
    const UNACKNOWLEDGED: usize = 6;
    const LAST_DATA_SENT_MS: usize = 11;

    let mut info = [0_u32; LAST_DATA_SENT_MS + 1];
    let mut length = size_of_val(&info) as libc::socklen_t;
    // SAFETY: the kernel writes at most `length` bytes to `info`, and none if the descriptor is not
    // a TCP socket.
    unsafe {
        libc::getsockopt(
            socket,
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            info.as_mut_ptr().cast(),
            &raw mut length,
        )
    };
    Duration::from_millis(if info[UNACKNOWLEDGED] == 0 {
        info[LAST_DATA_SENT_MS].into()
    } else {
        0
    })
}

/// Unknown on this system.
#[cfg(not(target_os = "linux"))]
pub fn idle_time(_socket: RawFd) -> Duration {
    Duration::ZERO
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsRawFd;
    use std::time::Instant;

    #[test]
    fn idle_time_restarts_when_data_is_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let started = Instant::now();
        while idle_time(socket.as_raw_fd()) < Duration::from_millis(200) {
            assert!(started.elapsed() < Duration::from_secs(60), "the idle time does not grow");
            std::thread::sleep(Duration::from_millis(10));
        }
        let sent = Instant::now();
        socket.write_all(b"x").unwrap();
        assert!(idle_time(socket.as_raw_fd()) <= sent.elapsed() + Duration::from_millis(20));
    }
}
