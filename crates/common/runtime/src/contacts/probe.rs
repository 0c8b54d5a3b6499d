//! Finds out how a silent peer's host responds to new connections.
//!
//! Unlike the [failure detector's probes](crate::host_probe), this one can take a second. It
//! spreads several attempts over that time, so that neither one lost packet nor a repair in the
//! meantime leads to a wrong result.

use super::half_open;
use crate::cuts;
use crate::peer_socket::connect_once;
use consensus::NodeId;
use journal::{Event, ProbeResult};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

const ATTEMPTS: u32 = 4;
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(150);
/// Minimum timeout for connecting, and the timeout for a proxy to close the connection.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(550);

/// A pending probe of a silent peer.
#[derive(PartialEq, Eq, Debug)]
pub struct PeerProbe {
    /// The peer whose addresses [`run`](Self::run) needs.
    pub peer: NodeId,
    pub(super) name: String,
    /// Whether the peer should have sent a message. If not, only a failure is of interest.
    pub(super) is_overdue: bool,
    pub(super) connect_timeout: Duration,
}

impl PeerProbe {
    /// Returns the event to record, and its text. The address that responds best decides.
    pub async fn run(self, addresses: Vec<SocketAddr>) -> Option<(Event, String)> {
        let probes: JoinSet<_> =
            addresses.iter().map(|&address| probe_address(address, self.connect_timeout)).collect();
        let results = probes.join_all().await;
        let (result, description) = [
            (ProbeResult::Connected, "host accepts connections"),
            (ProbeResult::Intermittent, "only some connection attempts were answered"),
            (ProbeResult::Unreachable, "host unreachable"),
            (ProbeResult::Refused, "connection refused or closed"),
        ]
        .into_iter()
        .find(|(result, _)| results.contains(&Some(*result)))?;
        let inbound = match result {
            ProbeResult::Connected if !self.is_overdue => return None,
            ProbeResult::Unreachable => {
                spawn_blocking(move || half_open::receives_from(&addresses)).await.ok()?
            }
            _ => None,
        };
        let suffix =
            if inbound == Some(true) { ", but its connection attempts arrive" } else { "" };
        let text = format!("probed {}: {description}{suffix}", self.name);
        Some((Event::PeerProbed { peer: self.name, result, inbound }, text))
    }
}

async fn probe_address(address: SocketAddr, connect_timeout: Duration) -> Option<ProbeResult> {
    let attempts: JoinSet<_> = (0..ATTEMPTS)
        .map(|index| attempt(address, ATTEMPT_INTERVAL * index, connect_timeout))
        .collect();
    attempts.join_all().await.into_iter().flatten().reduce(combine)
}

/// Returns `None` after a local error, which says nothing about the peer.
async fn attempt(
    address: SocketAddr,
    delay: Duration,
    connect_timeout: Duration,
) -> Option<ProbeResult> {
    sleep(delay).await;
    let connect = async {
        cuts::wait_until_reachable(address).await;
        connect_once(address).await.map_err(|error| error.kind())
    };
    match timeout(connect_timeout.max(ATTEMPT_TIMEOUT), connect).await {
        Ok(Ok(socket)) => match timeout(ATTEMPT_TIMEOUT, socket.peek(&mut [0])).await {
            Ok(Ok(0) | Err(_)) => Some(ProbeResult::Refused),
            _ => Some(ProbeResult::Connected),
        },
        Ok(Err(ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset)) => {
            Some(ProbeResult::Refused)
        }
        Ok(Err(ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable)) | Err(_) => {
            Some(ProbeResult::Unreachable)
        }
        Ok(Err(_)) => None,
    }
}

fn combine(one: ProbeResult, other: ProbeResult) -> ProbeResult {
    match (one, other) {
        // The process exited or restarted during the probe.
        (ProbeResult::Connected, ProbeResult::Refused)
        | (ProbeResult::Refused, ProbeResult::Connected) => ProbeResult::Refused,
        _ if one == other => one,
        _ => ProbeResult::Intermittent,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    async fn result(listener: &TcpListener, is_overdue: bool) -> Option<ProbeResult> {
        let probe = PeerProbe {
            peer: NodeId(1),
            name: "1".to_owned(),
            is_overdue,
            connect_timeout: Duration::ZERO,
        };
        let (Event::PeerProbed { result, .. }, _) =
            probe.run(vec![listener.local_addr().unwrap()]).await?
        else {
            return None;
        };
        Some(result)
    }

    #[tokio::test]
    async fn proxy_without_backend_is_distinguished_from_paused_process() {
        let paused = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let close_connections = async {
            for _ in 0..ATTEMPTS {
                drop(proxy.accept().await);
            }
        };
        let results = tokio::join!(
            result(&paused, true),
            result(&paused, false),
            result(&proxy, true),
            close_connections
        );
        assert_eq!(results, (Some(ProbeResult::Connected), None, Some(ProbeResult::Refused), ()));
    }

    #[test]
    fn repair_during_the_probe_does_not_look_like_a_pause() {
        let attempts = [ProbeResult::Unreachable, ProbeResult::Connected, ProbeResult::Connected];
        assert_eq!(attempts.into_iter().reduce(combine), Some(ProbeResult::Intermittent));
    }
}
