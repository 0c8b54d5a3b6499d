//! Executes the probes of the [failure detector](consensus::FailureDetector).

use crate::cuts;
use crate::peer_socket::connect_once;
use consensus::ProbeOutcome;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::time::timeout;
use tracing::debug;

/// Time to wait for an answer after the timeout. A late answer shows that the round-trip time has
/// grown.
const LATE_ANSWER_TIMEOUT: Duration = Duration::from_millis(900);

/// Opens and closes one connection, and reports the outcome. A local error says nothing about the
/// peer and is not reported.
///
/// `received_bytes` counts the peer's bytes on its other connections. While it grows, a timeout
/// only shows that the link is congested.
pub async fn probe_host(
    address: SocketAddr,
    probe_timeout: Duration,
    received_bytes: impl Fn() -> u64,
    report: impl Fn(ProbeOutcome),
) {
    let started = Instant::now();
    let received_before = received_bytes();
    let mut connect = pin!(async {
        cuts::wait_until_reachable(address).await;
        connect_once(address).await
    });
    match timeout(probe_timeout, &mut connect).await {
        Ok(Ok(_)) => report(ProbeOutcome::Accepted(started.elapsed())),
        Ok(Err(error)) => match error.kind() {
            ErrorKind::ConnectionRefused => report(ProbeOutcome::Refused),
            ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
                report(ProbeOutcome::Unanswered)
            }
            _ => debug!(%address, %error, "cannot probe the leader's host"),
        },
        Err(_) => {
            if received_bytes() == received_before {
                report(ProbeOutcome::Unanswered);
            }
            if let Ok(Ok(_)) = timeout(LATE_ANSWER_TIMEOUT, connect).await {
                report(ProbeOutcome::Accepted(started.elapsed()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::RefCell;
    use tokio::net::TcpSocket;

    async fn outcomes(address: SocketAddr) -> Vec<ProbeOutcome> {
        let outcomes = RefCell::new(Vec::new());
        probe_host(
            address,
            Duration::from_secs(30),
            || 0,
            |outcome| outcomes.borrow_mut().push(outcome),
        )
        .await;
        outcomes.take()
    }

    #[tokio::test]
    async fn timeout_is_not_reported_while_the_peer_sends_data() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        let _listener = socket.listen(0).unwrap();
        // With a full accept queue, the kernel drops further SYNs.
        let _queued = std::net::TcpStream::connect(address).unwrap();
        for (growth, expected) in [(0, &[ProbeOutcome::Unanswered][..]), (1, &[])] {
            let received = RefCell::new(0);
            let outcomes = RefCell::new(Vec::new());
            let received_bytes = || received.replace_with(|bytes| *bytes + growth);
            probe_host(address, Duration::from_millis(10), received_bytes, |outcome| {
                outcomes.borrow_mut().push(outcome)
            })
            .await;
            assert_eq!(outcomes.take(), expected);
        }
    }

    #[tokio::test]
    async fn kernel_answers_for_a_process_that_does_not_accept() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        assert_eq!(outcomes(address).await, [ProbeOutcome::Refused]);
        let _listener = socket.listen(8).unwrap();
        assert!(matches!(outcomes(address).await[..], [ProbeOutcome::Accepted(_)]));
    }
}
