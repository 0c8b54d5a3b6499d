//! Makes a leader send snapshots, and counts them.

use crate::args::FailoverServerKind;
use crate::cluster::{Endpoints, LocalCluster};
use crate::{creates, puts};
use anyhow::{Context, Result};
use bytes::Bytes;
use std::fs;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Number and size of the values in a snapshot: 64 MiB in total.
const VALUES: usize = 256;
const VALUE_BYTES: usize = 256 << 10;
/// Number of writes after which an etcd leader with [`settings`] has compacted the entries that a
/// stopped follower needs.
const MISSED_WRITES: usize = 300;
/// An etcd leader does not compact its log for this long after it has sent a snapshot.
const LOG_RETENTION: Duration = Duration::from_secs(30);
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);

/// The etcd flags or zoo.cfg lines that make a server take snapshots early.
pub(super) fn settings(server: FailoverServerKind) -> &'static [&'static str] {
    match server {
        FailoverServerKind::Quorate | FailoverServerKind::Etcd => {
            &["--snapshot-count=100", "--experimental-snapshot-catchup-entries=50"]
        }
        // A low snapCount would fill the disk in a long run.
        FailoverServerKind::QuorateZookeeper | FailoverServerKind::Zookeeper => {
            &["snapSizeLimitInKb=16384"]
        }
    }
}

pub(super) async fn fill(cluster: &LocalCluster) -> Result<()> {
    let address = &cluster.client_addresses()[0];
    let value = Bytes::from(vec![b'x'; VALUE_BYTES]);
    match cluster.endpoints {
        Endpoints::Etcd(_) => puts::fill(address, VALUES, value).await,
        Endpoints::ZooKeeper(..) => creates::fill(address, VALUES, value).await,
    }
}

/// Prevents a stopped follower from catching up from the leader's log.
pub(super) async fn outdate(cluster: &LocalCluster, leader: usize, follower: usize) -> Result<()> {
    match cluster.endpoints {
        Endpoints::Etcd(_) => {
            tokio::time::sleep(LOG_RETENTION).await;
            puts::fill(&cluster.client_addresses()[leader], MISSED_WRITES, Bytes::new()).await
        }
        // ZooKeeper purges its log at most once per hour.
        Endpoints::ZooKeeper(..) => {
            let dir = cluster.data_dir(follower).join("version-2");
            let delete = move || {
                fs::remove_dir_all(&dir).with_context(|| format!("cannot delete {}", dir.display()))
            };
            tokio::task::spawn_blocking(delete).await?
        }
    }
}

/// Reads the number of sent snapshots from a member's metrics.
pub(super) async fn count_sent(cluster: &LocalCluster, member: usize) -> Result<u64> {
    let (request, metric) = match cluster.endpoints {
        Endpoints::Etcd(_) => (
            "GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n",
            "etcd_network_snapshot_send_success",
        ),
        Endpoints::ZooKeeper(..) => ("mntr", "zk_snap_count"),
    };
    let address = &cluster.client_addresses()[member];
    let mut response = String::new();
    let exchange = async {
        let mut stream = TcpStream::connect(address.trim_start_matches("http://")).await?;
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_string(&mut response).await
    };
    let result = tokio::time::timeout(METRICS_TIMEOUT, exchange)
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()));
    result.with_context(|| format!("cannot read the metrics of {address}"))?;
    Ok(response
        .lines()
        .filter_map(|line| {
            line.strip_prefix(metric)?.split_whitespace().last()?.parse::<u64>().ok()
        })
        .sum())
}
