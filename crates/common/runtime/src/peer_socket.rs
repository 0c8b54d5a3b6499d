//! TCP connections between members, tuned to recover quickly from packet loss.
//!
//! Peer traffic is sparse, so a lost packet is usually recovered by the retransmission timeout
//! (RTO), not by duplicate acknowledgements. Linux's RTO starts at 200 ms and doubles up to two
//! minutes, and a lost SYN costs a second. With these defaults, a few losses in a row look like a
//! failed leader, and a repaired link stays idle for about as long as it was down.

#[cfg(target_os = "linux")]
mod retransmission;

use crate::cuts;
use resolver::connect_from;
use std::io::{ErrorKind, Result};
use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// Interval between additional connection attempts while the first is unanswered.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(200);
/// Time for a proxy to find that its backend refuses connections.
const PROXY_CLOSE_TIMEOUT: Duration = Duration::from_millis(50);

static SOURCE_ADDRESS: OnceLock<IpAddr> = OnceLock::new();

/// Sets the source address of this process's peer connections and probes. Only the first call has
/// an effect.
pub fn set_source_address(address: IpAddr) {
    let _ = SOURCE_ADDRESS.set(address);
}

/// The source address of peer connections, unless the kernel chooses it.
pub fn source_address() -> Option<IpAddr> {
    SOURCE_ADDRESS.get().copied()
}

/// Connects to a peer. The caller applies a timeout.
pub async fn connect(address: SocketAddr) -> Result<TcpStream> {
    cuts::wait_until_reachable(address).await;
    let further_attempts = async {
        sleep(ATTEMPT_INTERVAL).await;
        loop {
            if let Ok(result) = timeout(ATTEMPT_INTERVAL, connect_once(address)).await {
                return result;
            }
        }
    };
    // The first attempt stays open, because the round trip may exceed the interval.
    let socket = tokio::select! {
        biased;
        result = connect_once(address) => result,
        result = further_attempts => result,
    }?;
    configure(&socket);
    Ok(socket)
}

/// Makes one connection attempt from the source address.
pub(crate) async fn connect_once(address: SocketAddr) -> Result<TcpStream> {
    connect_from(source_address(), address).await
}

/// Sets the options of a peer connection, as far as the kernel and the socket type support them.
pub fn configure(socket: &TcpStream) {
    // Writes are already batched, so disable Nagle's algorithm.
    let _ = socket.set_nodelay(true);
    #[cfg(target_os = "linux")]
    retransmission::shorten_timeouts(socket);
}

/// Whether [`is_refused`] holds for each of `addresses`, which must be current. The caller applies
/// a timeout.
pub async fn all_refuse(addresses: &[SocketAddr]) -> bool {
    for &address in addresses {
        if !is_refused(connect(address)).await {
            return false;
        }
    }
    !addresses.is_empty()
}

/// Whether `attempt` shows that no process serves its address: the connection is refused, or it is
/// accepted and closed at once, as by a proxy whose backend has exited. A member would wait for a
/// request.
pub async fn is_refused(attempt: impl Future<Output = Result<TcpStream>>) -> bool {
    let started = Instant::now();
    match attempt.await {
        Ok(socket) => {
            let close_timeout = PROXY_CLOSE_TIMEOUT + 2 * started.elapsed();
            matches!(timeout(close_timeout, socket.peek(&mut [0])).await, Ok(Ok(0) | Err(_)))
        }
        Err(error) => {
            matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpSocket;

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn peer_sees_the_source_address() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let source = IpAddr::from([127, 0, 0, 9]);
        let _socket = connect_from(Some(source), listener.local_addr().unwrap()).await.unwrap();
        assert_eq!(listener.accept().await.unwrap().1.ip(), source);
    }

    #[tokio::test]
    async fn closed_port_and_proxy_without_backend_count_as_refused() {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        assert!(is_refused(connect(address)).await);

        let listener = socket.listen(8).unwrap();
        let through_proxy = async {
            let socket = TcpStream::connect(address).await?;
            drop(listener.accept().await?);
            socket.readable().await.map(|()| socket)
        };
        assert!(is_refused(through_proxy).await);
        assert!(!is_refused(connect(address)).await, "a paused process keeps the connection open");
    }
}
