//! HTTP/2 pings on idle connections: `--grpc-keepalive-interval` and `--grpc-keepalive-timeout`.

use crate::support::Cluster;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// An empty SETTINGS frame.
const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
const PING: u8 = 6;

/// The outcome of leaving a connection idle.
#[derive(PartialEq, Debug)]
enum IdleOutcome {
    Pinged,
    NotPinged,
    Closed,
}

async fn idle(address: &str, duration: Duration) -> IdleOutcome {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(&[PREFACE, SETTINGS].concat()).await.unwrap();
    let pinged = async {
        loop {
            let mut head = [0; 9];
            if stream.read_exact(&mut head).await.is_err() {
                return IdleOutcome::Closed;
            }
            if head[3] == PING {
                return IdleOutcome::Pinged;
            }
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            stream.read_exact(&mut vec![0; length]).await.unwrap();
        }
    };
    timeout(duration, pinged).await.unwrap_or(IdleOutcome::NotPinged)
}

#[tokio::test]
async fn zero_interval_or_timeout_disables_pings() {
    for (interval, timeout_ms, expected) in [
        (100, 5_000, IdleOutcome::Pinged),
        (0, 5_000, IdleOutcome::NotPinged),
        (100, 0, IdleOutcome::NotPinged),
    ] {
        let cluster = Cluster::start(1, |config| {
            config.grpc_keepalive_interval = Duration::from_millis(interval);
            config.grpc_keepalive_timeout = Duration::from_millis(timeout_ms);
        })
        .await;
        let duration = if expected == IdleOutcome::Pinged {
            Duration::from_secs(30)
        } else {
            Duration::from_millis(500)
        };
        assert_eq!(
            idle(cluster.address(0), duration).await,
            expected,
            "interval {interval} ms, timeout {timeout_ms} ms"
        );
    }
}
