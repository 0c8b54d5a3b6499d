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

/// The outcome of leaving a connection idle for 500 ms.
#[derive(PartialEq, Debug)]
enum Fate {
    Pinged,
    LeftAlone,
    Closed,
}

async fn idle(address: &str) -> Fate {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(&[PREFACE, SETTINGS].concat()).await.unwrap();
    let pinged = async {
        loop {
            let mut head = [0; 9];
            if stream.read_exact(&mut head).await.is_err() {
                return Fate::Closed;
            }
            if head[3] == PING {
                return Fate::Pinged;
            }
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            stream.read_exact(&mut vec![0; length]).await.unwrap();
        }
    };
    timeout(Duration::from_millis(500), pinged).await.unwrap_or(Fate::LeftAlone)
}

#[tokio::test]
async fn an_interval_or_a_timeout_of_zero_switches_pings_off() {
    for (interval, patience, fate) in [(100, 5_000, Fate::Pinged), (0, 5_000, Fate::LeftAlone), (100, 0, Fate::LeftAlone)] {
        let cluster = Cluster::start(1, |config| {
            config.grpc_keepalive_interval = Duration::from_millis(interval);
            config.grpc_keepalive_timeout = Duration::from_millis(patience);
        })
        .await;
        assert_eq!(idle(cluster.address(0)).await, fate, "interval {interval} ms, timeout {patience} ms");
    }
}
