//! TCP keep-alive for election connections, which are idle between elections but must work when one begins.
//!
//! Firewalls silently drop idle connections, and the kernel would then retransmit votes for about 15 minutes. Keep-alive probes
//! detect this and refresh the firewall's state, and a short user timeout closes a connection with unacknowledged data. The
//! replacement connection resends the last notification.

use rustix::io::Result;
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle, set_tcp_keepintvl};
use std::time::Duration;
use tokio::net::TcpStream;
use tracing::debug;

/// Idle time before the first probe. Firewalls keep idle connections for at least a minute.
const SILENCE: Duration = Duration::from_secs(30);
/// Timeout for a probe. With `TCP_USER_TIMEOUT` set, Linux closes the connection instead of probing again.
const ANSWER: Duration = Duration::from_secs(10);
/// Maximum time that a vote may remain unacknowledged. Allows four retransmissions, and is about as long as a follower waits for
/// its leader (`syncLimit`).
#[cfg(target_os = "linux")]
const ACKNOWLEDGED_MS: u32 = 5_000;

pub(super) fn watch_over(stream: &TcpStream) {
    if let Err(error) = set(stream) {
        debug!(%error, "failed to enable TCP keep-alive on an election connection");
    }
}

fn set(stream: &TcpStream) -> Result<()> {
    set_tcp_keepidle(stream, SILENCE)?;
    set_tcp_keepintvl(stream, ANSWER)?;
    #[cfg(target_os = "linux")]
    rustix::net::sockopt::set_tcp_user_timeout(stream, ACKNOWLEDGED_MS)?;
    // Other systems have no TCP_USER_TIMEOUT. Close an idle connection after one failed probe, as Linux does with it.
    #[cfg(not(target_os = "linux"))]
    rustix::net::sockopt::set_tcp_keepcnt(stream, 1)?;
    set_socket_keepalive(stream, true)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::net::sockopt::{socket_keepalive, tcp_keepidle, tcp_keepintvl};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn the_kernel_asks_and_does_not_wait_for_long() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a free port");
        let stream = TcpStream::connect(listener.local_addr().expect("get local address")).await.expect("connect");
        watch_over(&stream);
        assert_eq!(socket_keepalive(&stream), Ok(true));
        assert_eq!(tcp_keepidle(&stream), Ok(SILENCE));
        assert_eq!(tcp_keepintvl(&stream), Ok(ANSWER));
        #[cfg(target_os = "linux")]
        assert_eq!(rustix::net::sockopt::tcp_user_timeout(&stream), Ok(ACKNOWLEDGED_MS));
    }
}
