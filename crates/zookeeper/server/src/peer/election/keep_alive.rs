//! TCP keep-alive for election connections, which are idle between elections but must work when one
//! begins.
//!
//! Firewalls silently drop idle connections, and the kernel would then retransmit votes for about
//! 15 minutes. Keep-alive probes detect this and refresh the firewall's state, and a short user
//! timeout closes a connection with unacknowledged data. The replacement connection resends the
//! last notification.

use rustix::io::Result;
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle, set_tcp_keepintvl};
use std::time::Duration;
use tokio::net::TcpStream;
use tracing::debug;

/// Idle time before the first probe. Firewalls keep idle connections for at least a minute.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
/// Timeout for a probe. With `TCP_USER_TIMEOUT` set, Linux closes the connection instead of probing
/// again.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum time that a vote may remain unacknowledged. Allows four retransmissions on a local
/// network.
const USER_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// `sync_timeout` is the time for which a follower waits for its leader.
pub(super) fn enable(stream: &TcpStream, sync_timeout: Duration) {
    if let Err(error) = set_options(stream, USER_TIMEOUT_MIN.max(sync_timeout / 2)) {
        debug!(%error, "failed to enable TCP keep-alive on an election connection");
    }
}

#[cfg_attr(not(target_os = "linux"), expect(unused_variables))]
fn set_options(stream: &TcpStream, user_timeout: Duration) -> Result<()> {
    set_tcp_keepidle(stream, KEEPALIVE_IDLE)?;
    set_tcp_keepintvl(stream, KEEPALIVE_INTERVAL)?;
    #[cfg(target_os = "linux")]
    rustix::net::sockopt::set_tcp_user_timeout(
        stream,
        user_timeout.as_millis().try_into().unwrap_or(0),
    )?;
    // Other systems have no TCP_USER_TIMEOUT. Close an idle connection after one failed probe, as
    // Linux does with it.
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
        let stream = TcpStream::connect(listener.local_addr().expect("get local address"))
            .await
            .expect("connect");
        enable(&stream, Duration::from_secs(40));
        assert_eq!(socket_keepalive(&stream), Ok(true));
        assert_eq!(tcp_keepidle(&stream), Ok(KEEPALIVE_IDLE));
        assert_eq!(tcp_keepintvl(&stream), Ok(KEEPALIVE_INTERVAL));
        #[cfg(target_os = "linux")]
        assert_eq!(rustix::net::sockopt::tcp_user_timeout(&stream), Ok(20_000));
    }
}
