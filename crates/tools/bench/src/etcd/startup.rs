//! Measures how long a member with a large keyspace takes to start serving.

use super::fill::{keyspace_bytes, start_cluster, write};
use super::servers::{Servers, implementation_name};
use crate::args::etcd::FillArgs;
use crate::load::etcd::keys::{self, key};
use crate::load::etcd::{Connection, Target};
use crate::load_result::line;
use crate::usage::{Usage, processes};
use anyhow::{Result, anyhow};
use etcd_client::Endpoint;
use etcd_wire::pb::etcdserverpb::RangeRequest;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// Interval between readiness probes.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Timeout for the member to start serving.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(600);

/// The measurements of one start.
struct StartupResult {
    /// How the previous process ended.
    previous_exit: &'static str,
    /// Time from spawn to the first serializable read of the last key.
    first_serializable_read: Duration,
    /// Time from spawn to the first linearizable read of the last key.
    first_linearizable_read: Duration,
    /// Memory usage after startup, in bytes.
    memory: u64,
}

pub(super) async fn measure(options: &FillArgs) -> Result<String> {
    let mut servers = start_cluster(options, 1).await?;
    let starts = run(options, &mut servers).await;
    servers.shutdown().await;
    let starts = starts?;
    Ok(if options.servers.output.is_json_for_etcd() {
        format_json(options, &starts)
    } else {
        format_text(options, &starts)
    })
}

async fn run(options: &FillArgs, servers: &mut Servers) -> Result<Vec<StartupResult>> {
    write(options, servers).await?;
    let last = key(options.keys - 1, options.key_size);
    let cluster = servers.cluster.as_mut().expect("cluster is local");
    let member = cluster.etcd_endpoints().remove(0);
    let mut starts = Vec::new();
    for (previous_exit, signal) in [("killed", Signal::KILL), ("stopped", Signal::TERM)] {
        cluster.signal(0, signal);
        cluster.reap(0).await;
        let spawned_at = Instant::now();
        cluster.spawn(0)?;
        let first_serializable_read = wait_readable(&member, &last, true, spawned_at).await?;
        let first_linearizable_read = wait_readable(&member, &last, false, spawned_at).await?;
        let pid = processes(std::slice::from_ref(&member.url)).first().map_or(0, |(_, pid)| *pid);
        starts.push(StartupResult {
            previous_exit,
            first_serializable_read,
            first_linearizable_read,
            memory: Usage::of(pid).unwrap_or_default().memory,
        });
    }
    Ok(starts)
}

/// Polls until the key is readable and returns the time since `spawned_at`.
pub(super) async fn wait_readable(
    member: &Endpoint,
    last: &bytes::Bytes,
    serializable: bool,
    spawned_at: Instant,
) -> Result<Duration> {
    while spawned_at.elapsed() < STARTUP_TIMEOUT {
        let read = RangeRequest { key: last.clone(), serializable, ..Default::default() };
        if let Ok(connection) = Connection::open(&Target::anonymous(member)).await
            && let Ok(response) = keys::client(&connection).range(read).await
            && response.get_ref().count == 1
        {
            return Ok(spawned_at.elapsed());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(anyhow!("{member} did not start serving within {} s", STARTUP_TIMEOUT.as_secs()))
}

fn format_text(options: &FillArgs, starts: &[StartupResult]) -> String {
    let mut text = format!(
        "a member with {} keys, {:.0} MB\n\n",
        options.keys,
        keyspace_bytes(options) as f64 / 1e6
    );
    for start in starts {
        let StartupResult {
            previous_exit,
            first_serializable_read,
            first_linearizable_read,
            memory,
        } = start;
        line(
            &mut text,
            &format!("{previous_exit}: first serializable read, s"),
            format!("{:.2}", first_serializable_read.as_secs_f64()),
        );
        line(
            &mut text,
            &format!("{previous_exit}: first linearizable read, s"),
            format!("{:.2}", first_linearizable_read.as_secs_f64()),
        );
        line(
            &mut text,
            &format!("{previous_exit}: memory after startup, MB"),
            format!("{:.1}", *memory as f64 / 1e6),
        );
    }
    text
}

fn format_json(options: &FillArgs, starts: &[StartupResult]) -> String {
    let start = |start: &StartupResult| {
        json!({
            "after": start.previous_exit,
            "reads_s": start.first_serializable_read.as_secs_f64(),
            "serves_s": start.first_linearizable_read.as_secs_f64(),
            "bytes": start.memory,
        })
    };
    let object = json!({
        "load": "startup",
        "peer": implementation_name(&options.servers),
        "keys": options.keys,
        "keyspace_bytes": keyspace_bytes(options),
        "server_memory": starts.last().map(|start| json!([{"bytes": start.memory}])),
        "starts": starts.iter().map(start).collect::<Vec<Value>>(),
    });
    format!("{object}\n")
}
