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
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
/// Timeout for a probe. With `TCP_USER_TIMEOUT` set, Linux closes the connection instead of probing again.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum time that a vote may remain unacknowledged. Allows four retransmissions, and is about as long as a follower waits for
/// its leader (`syncLimit`).
#[cfg(target_os = "linux")]
const USER_TIMEOUT_MS: u32 = 5_000;

pub(super) fn enable(stream: &TcpStream) {
    if let Err(error) = set_options(stream) {
        debug!(%error, "failed to enable TCP keep-alive on an election connection");
    }
}

fn set_options(stream: &TcpStream) -> Result<()> {
    set_tcp_keepidle(stream, KEEPALIVE_IDLE)?;
    set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
    #[cfg(target_os = "linux")]
    rustix::net::sockopt::set_tcp_user_timeout(stream, USER_TIMEOUT_MS)?;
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
    async fn sets_keep_alive_and_user_timeout() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("bind a free port");
        let stream = TcpStream::connect(listener.local_addr().expect("get local address")).await.expect("connect");
        enable(&stream);
        assert_eq!(socket_keepalive(&stream), Ok(true));
        assert_eq!(tcp_keepidle(&stream), Ok(KEEPALIVE_IDLE));
        assert_eq!(tcp_keepintvl(&stream), Ok(KEEPALIVE_INTERVAL));
        #[cfg(target_os = "linux")]
        assert_eq!(rustix::net::sockopt::tcp_user_timeout(&stream), Ok(USER_TIMEOUT_MS));
    }
}
