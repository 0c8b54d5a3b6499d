//! Measures the size of a member's data file and of its snapshot.

use super::fill::{keyspace_bytes, start_cluster, write};
use super::servers::{Servers, implementation_name};
use crate::args::etcd::FillArgs;
use crate::load::etcd::Connection;
use crate::load_result::line;
use anyhow::{Context, Result, anyhow};
use etcd_wire::pb::etcdserverpb::SnapshotRequest;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use rustix::process::Signal;
use serde_json::json;
use std::os::unix::fs::MetadataExt;
use tonic::Status;

struct Sizes {
    /// Allocated space, without holes.
    data_file_bytes: u64,
    snapshot_bytes: u64,
}

pub(super) async fn measure(options: &FillArgs) -> Result<String> {
    let mut servers = start_cluster(options, 1).await?;
    let sizes = run(options, &mut servers).await;
    servers.shutdown().await;
    let sizes = sizes?;
    Ok(if options.servers.output.is_json_for_etcd() {
        format_json(options, &sizes)
    } else {
        format_text(options, &sizes)
    })
}

async fn run(options: &FillArgs, servers: &mut Servers) -> Result<Sizes> {
    write(options, servers).await?;
    let cluster = servers.cluster.as_mut().expect("cluster is local");
    cluster.wait_healthy().await?;

    let connection = Connection::open(&servers.members[0]).await?;
    let snapshot_bytes = snapshot_size(connection)
        .await
        .map_err(|status| anyhow!("cannot read a snapshot: {}", status.message()))?;

    // A graceful stop flushes the last writes.
    cluster.signal(0, Signal::TERM);
    cluster.reap(0).await;
    let path = cluster.data_dir(0).join("member/snap/db");
    let data_file_bytes = allocated_bytes(&path)
        .with_context(|| format!("cannot read the size of {}", path.display()))?;
    Ok(Sizes { data_file_bytes, snapshot_bytes })
}

/// Go etcd's data file is a file, and Quorate's a directory.
fn allocated_bytes(path: &std::path::Path) -> std::io::Result<u64> {
    if path.is_dir() {
        path.read_dir()?.map(|entry| allocated_bytes(&entry?.path())).sum()
    } else {
        Ok(path.metadata()?.blocks() * 512)
    }
}

async fn snapshot_size(connection: Connection) -> Result<u64, Status> {
    let origin = connection.origin();
    let mut client = MaintenanceClient::with_origin(connection, origin);
    let mut chunks = client.snapshot(SnapshotRequest {}).await?.into_inner();
    let mut bytes = 0;
    while let Some(chunk) = chunks.message().await? {
        bytes += chunk.blob.len() as u64;
    }
    Ok(bytes)
}

fn format_text(options: &FillArgs, sizes: &Sizes) -> String {
    let value_bytes = value_bytes(options);
    let mut text = format!(
        "a member with {} keys, {:.1} MB of values\n\n",
        options.keys,
        value_bytes as f64 / 1e6
    );
    for (name, bytes) in [("data file", sizes.data_file_bytes), ("snapshot", sizes.snapshot_bytes)]
    {
        line(&mut text, &format!("{name}, MB"), format!("{:.1}", bytes as f64 / 1e6));
        if value_bytes > 0 {
            line(
                &mut text,
                &format!("{name}, multiple of the values"),
                format!("{:.2}", bytes as f64 / value_bytes as f64),
            );
        }
    }
    text
}

fn format_json(options: &FillArgs, sizes: &Sizes) -> String {
    let object = json!({
        "load": "space",
        "peer": implementation_name(&options.servers),
        "keys": options.keys,
        "value_bytes": value_bytes(options),
        "data_file_bytes": sizes.data_file_bytes,
        "snapshot_bytes": sizes.snapshot_bytes,
    });
    format!("{object}\n")
}

fn value_bytes(options: &FillArgs) -> u64 {
    keyspace_bytes(options) - options.keys * u64::from(options.key_size)
}
