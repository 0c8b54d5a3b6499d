//! Finds the peers with which TLS fails, for the verdict and the journal. No protocol decision
//! depends on it.
//!
//! A rejected incoming connection does not name its server, and a leader dials no peer. So after
//! any failure, this server attempts a handshake with each peer that is not connected. It sends no
//! initial message, so the peer's election sees nothing.

use super::ElectionTransport;
use crate::net::address::connect;
use crate::net::encryption::PeerTls;
use health::TlsFailures;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::AsyncReadExt;
use tokio::time::{sleep, timeout};
use zookeeper_wire::config::HostPort;

const INTERVAL: Duration = Duration::from_secs(2);
/// Time for the peer to reject this server's certificate, which TLS 1.3 does after the handshake.
/// The handshake's duration is added. Java accepts no other connection meanwhile.
const ALERT_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) async fn run(election: Arc<ElectionTransport>, tls: PeerTls, failures: TlsFailures) {
    loop {
        sleep(INTERVAL).await;
        let has_failed = election.has_tls_failed.take();
        let peers: Vec<(u64, Vec<HostPort>, bool)> = (election.peers.borrow().iter())
            .filter(|(_, peer)| peer.configured)
            .map(|(&sid, peer)| {
                (sid.cast_unsigned(), peer.endpoints.clone(), peer.connection.is_some())
            })
            .collect();
        failures.retain(|id| peers.iter().any(|peer| peer.0 == id));
        for (peer, endpoints, is_connected) in peers {
            if has_failed || failures.reason(peer).is_some() {
                let error = if is_connected {
                    None
                } else {
                    handshake(&tls, &endpoints, election.connect_timeout).await.err()
                };
                failures
                    .record(peer, error.filter(tls::is_rejection).map(|error| error.to_string()));
            }
        }
    }
}

async fn handshake(
    tls: &PeerTls,
    endpoints: &[HostPort],
    step_timeout: Duration,
) -> io::Result<()> {
    let socket = connect(endpoints, step_timeout).await.map_err(|_| io::ErrorKind::NotConnected)?;
    let started = Instant::now();
    let socket = timeout(step_timeout, tls.connect(socket, endpoints)).await??;
    timeout(ALERT_TIMEOUT + started.elapsed(), (&socket).read(&mut [0])).await?.map(drop)
}
