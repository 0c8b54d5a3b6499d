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

/// Time to wait for an answer after the timeout. A late answer shows that the round-trip time has grown.
const LATE_ANSWER_TIMEOUT: Duration = Duration::from_millis(900);

/// Opens and closes one connection, and reports the outcome. A local error says nothing about the peer and is not reported.
pub async fn probe_host(address: SocketAddr, probe_timeout: Duration, report: impl Fn(ProbeOutcome)) {
    let started = Instant::now();
    let mut connect = pin!(async {
        cuts::wait_until_reachable(address).await;
        connect_once(address).await
    });
    match timeout(probe_timeout, &mut connect).await {
        Ok(Ok(_)) => report(ProbeOutcome::Accepted(started.elapsed())),
        Ok(Err(error)) => match error.kind() {
            ErrorKind::ConnectionRefused => report(ProbeOutcome::Refused),
            ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => report(ProbeOutcome::Unanswered),
            _ => debug!(%address, %error, "cannot probe the leader's host"),
        },
        Err(_) => {
            report(ProbeOutcome::Unanswered);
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
        probe_host(address, Duration::from_secs(30), |outcome| outcomes.borrow_mut().push(outcome)).await;
        outcomes.take()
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
