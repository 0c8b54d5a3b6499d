//! Fills a cluster with keys and measures its memory usage. Large transactions speed up the fill,
//! which is not what is being measured.

use super::requests::connect;
use super::servers::{Servers, implementation_name};
use crate::args::etcd::FillArgs;
use crate::load::etcd::Connection;
use crate::load::etcd::keys;
use crate::load::etcd::values::Values;
use crate::load::etcd::{LoadClient, drive};
use crate::load_result::line;
use crate::usage::Usage;
use crate::{progress, progress_callback};
use anyhow::{Result, anyhow, bail};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use indicatif::ProgressBar;
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tonic::Status;

/// Raises the transaction size limit and the storage quota.
pub(super) const FLAGS: [&str; 2] = ["--max-txn-ops=65535", "--quota-backend-bytes=68719476736"];
/// Number of concurrent transactions.
const WRITERS: u32 = 8;
/// Time for the last writes to be flushed to the data file.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// Measures memory usage with a large keyspace.
pub(super) async fn measure(options: &FillArgs) -> Result<String> {
    let servers = start_cluster(options, 1).await?;
    let report = run(options, &servers).await;
    servers.shutdown().await;
    report
}

/// Starts a new cluster, because existing data would skew the results.
pub(super) async fn start_cluster(options: &FillArgs, default_members: u16) -> Result<Servers> {
    if !options.servers.endpoints.is_empty() {
        bail!("this workload needs a newly started cluster; omit --endpoints");
    }
    Servers::attach_or_start(&options.servers, default_members, &FLAGS).await
}

/// A member's resource usage before and after the keys are written.
struct MemberMemory {
    server: String,
    empty: Usage,
    filled: Usage,
}

async fn run(options: &FillArgs, servers: &Servers) -> Result<String> {
    let usage = || {
        servers
            .processes
            .iter()
            .map(|(_, pid)| Usage::of(*pid).unwrap_or_default())
            .collect::<Vec<_>>()
    };
    let empty = usage();
    let start = Instant::now();
    write(options, servers).await?;
    let elapsed = start.elapsed();
    tokio::time::sleep(SETTLE_TIME).await;
    let names = servers.processes.iter().map(|(server, _)| server.clone());
    let members = names.zip(empty).zip(usage()).map(|((server, empty), filled)| MemberMemory {
        server,
        empty,
        filled,
    });
    let members: Vec<MemberMemory> = members.collect();
    Ok(if options.servers.output.is_json_for_etcd() {
        format_json(options, elapsed, &members)
    } else {
        format_text(options, elapsed, &members)
    })
}

fn format_text(options: &FillArgs, elapsed: Duration, members: &[MemberMemory]) -> String {
    let mut text = format!(
        "{} keys of {} bytes with {}-byte values, {} per transaction: {:.0} MB\n\n",
        options.keys,
        options.key_size,
        options.value_size_max.map_or_else(
            || options.value_size.to_string(),
            |max| format!("{}- to {max}", options.value_size)
        ),
        options.batch,
        keyspace_bytes(options) as f64 / 1e6
    );
    line(&mut text, "fill time, s", format!("{:.1}", elapsed.as_secs_f64()));
    for MemberMemory { server, empty, filled } in members {
        let mut memory = |label: &str, bytes: u64| {
            line(&mut text, &format!("{server} {label}, MB"), format!("{:.1}", bytes as f64 / 1e6))
        };
        memory("empty", empty.memory);
        memory("filled", filled.memory);
        memory("peak", filled.peak);
    }
    text
}

fn format_json(options: &FillArgs, elapsed: Duration, members: &[MemberMemory]) -> String {
    let server = |MemberMemory { server, empty, filled }: &MemberMemory| {
        json!({
            "server": server,
            "bytes_empty": empty.memory,
            "bytes": filled.memory,
            "bytes_most": filled.peak,
            "cpu_seconds": filled.cpu.saturating_sub(empty.cpu).as_secs_f64(),
        })
    };
    let object = json!({
        "load": "memory",
        "peer": implementation_name(&options.servers),
        "keys": options.keys,
        "key_size": options.key_size,
        "value_size": options.value_size,
        "value_size_max": options.value_size_max.unwrap_or(options.value_size),
        "keyspace_bytes": keyspace_bytes(options),
        "seconds": elapsed.as_secs_f64(),
        "server_memory": members.iter().map(server).collect::<Vec<Value>>(),
    });
    format!("{object}\n")
}

/// Total size of the keys and values, without storage overhead.
pub(super) fn keyspace_bytes(options: &FillArgs) -> u64 {
    let values = values(options);
    (0..options.keys).map(|number| u64::from(options.key_size) + values.size(number) as u64).sum()
}

fn values(options: &FillArgs) -> Values {
    Values::between(options.value_size, options.value_size_max.unwrap_or(options.value_size))
}

/// Fills an empty cluster.
pub(super) async fn write(options: &FillArgs, servers: &Servers) -> Result<()> {
    let connections = connect(&servers.members, WRITERS, None).await?;
    let bar = progress(options.keys);
    let filled =
        fill(&connections, options.keys, options.key_size, &values(options), options.batch, &bar)
            .await;
    bar.finish_and_clear();
    filled
}

/// Writes keys `0..keys`, `batch` per transaction.
pub(super) async fn fill(
    connections: &[Connection],
    keys: u64,
    key_size: u16,
    values: &Values,
    batch: u16,
    bar: &ProgressBar,
) -> Result<()> {
    let batch = u64::from(batch);
    let writer = |index: usize| Writer {
        client: keys::client(&connections[index % connections.len()]),
        keys,
        key_size,
        values: values.clone(),
        batch,
        bar: bar.clone(),
    };
    let writers = (0..WRITERS as usize).map(writer).collect();
    let stats =
        drive(writers, keys.div_ceil(batch), progress_callback(&ProgressBar::hidden())).await?;
    match stats.first_error {
        Some(error) => Err(anyhow!("failed to write all keys: {error}")),
        None => Ok(()),
    }
}

/// The error with which a member signals backpressure.
const TOO_MANY_REQUESTS: &str = "etcdserver: too many requests";
const RETRY_DELAY: Duration = Duration::from_millis(50);

struct Writer {
    client: KvClient<Connection>,
    keys: u64,
    key_size: u16,
    values: Values,
    batch: u64,
    bar: ProgressBar,
}

impl LoadClient for Writer {
    async fn send_request(&mut self, number: u64) -> Result<(), Status> {
        let from = number * self.batch;
        let until = (from + self.batch).min(self.keys);
        // Backpressure from a slow disk. The rejected transaction was not applied, so retry it.
        while let Err(status) =
            self.client.txn(keys::batch(from..until, self.key_size, &self.values)).await
        {
            if status.message() != TOO_MANY_REQUESTS {
                return Err(status);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        self.bar.inc(until - from);
        Ok(())
    }
}
