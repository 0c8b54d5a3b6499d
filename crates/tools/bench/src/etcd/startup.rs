//! Measures how long a member with a large keyspace takes to start serving.

use super::fill::{keyspace_bytes, started, write};
use super::servers::{Servers, whose};
use crate::args::etcd::FillArgs;
use crate::load::etcd::Connection;
use crate::load::etcd::keys::{self, key};
use crate::measured::line;
use crate::usage::{Usage, processes};
use etcd_client::Endpoint;
use etcd_wire::pb::etcdserverpb::RangeRequest;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// Interval between readiness probes.
const ASKED_EVERY: Duration = Duration::from_millis(5);
/// Timeout for the member to start serving.
const SERVES_WITHIN: Duration = Duration::from_secs(600);

/// The measurements of one start.
struct StartupResult {
    /// How the previous process ended.
    after: &'static str,
    /// Time from spawn to the first serializable read of the last key.
    reads: Duration,
    /// Time from spawn to the first linearizable read of the last key.
    serves: Duration,
    /// Memory usage after startup, in bytes.
    memory: u64,
}

pub(super) async fn measure(options: &FillArgs) -> Result<String, String> {
    let mut servers = started(options).await?;
    let starts = with(options, &mut servers).await;
    servers.end().await;
    let starts = starts?;
    Ok(if options.servers.json { told_json(options, &starts) } else { told(options, &starts) })
}

async fn with(options: &FillArgs, servers: &mut Servers) -> Result<Vec<StartupResult>, String> {
    write(options, servers).await?;
    let last = key(options.keys - 1, options.key_size);
    let member = servers.members[0].clone();
    let cluster = servers.cluster.as_mut().expect("cluster is local");
    let mut starts = Vec::new();
    for (after, signal) in [("killed", Signal::KILL), ("stopped", Signal::TERM)] {
        cluster.signal(0, signal);
        cluster.reap(0).await;
        let begin = Instant::now();
        cluster.spawn(0)?;
        let reads = until(&member, &last, true, begin).await?;
        let serves = until(&member, &last, false, begin).await?;
        let pid = processes(std::slice::from_ref(&member.url)).first().map_or(0, |(_, pid)| *pid);
        starts.push(StartupResult { after, reads, serves, memory: Usage::of(pid).unwrap_or_default().memory });
    }
    Ok(starts)
}

/// Polls until the key is readable and returns the time since `spawned_at`.
async fn until(member: &Endpoint, last: &bytes::Bytes, serializable: bool, begin: Instant) -> Result<Duration, String> {
    while begin.elapsed() < SERVES_WITHIN {
        let read = RangeRequest { key: last.clone(), serializable, ..Default::default() };
        if let Ok(connection) = Connection::open(&member.url, member.tls.as_ref()).await
            && let Ok(answer) = keys::client(&connection).range(read).await
            && answer.get_ref().count == 1
        {
            return Ok(begin.elapsed());
        }
        tokio::time::sleep(ASKED_EVERY).await;
    }
    Err(format!("{member} did not start serving within {} s", SERVES_WITHIN.as_secs()))
}

fn told(options: &FillArgs, starts: &[StartupResult]) -> String {
    let mut text = format!("a member with {} keys, {:.0} MB\n\n", options.keys, keyspace_bytes(options) as f64 / 1e6);
    for start in starts {
        let StartupResult { after, reads, serves, memory } = start;
        line(&mut text, &format!("{after}: first serializable read, s"), format!("{:.2}", reads.as_secs_f64()));
        line(&mut text, &format!("{after}: first linearizable read, s"), format!("{:.2}", serves.as_secs_f64()));
        line(&mut text, &format!("{after}: memory after startup, MB"), format!("{:.1}", *memory as f64 / 1e6));
    }
    text
}

fn told_json(options: &FillArgs, starts: &[StartupResult]) -> String {
    let start = |start: &StartupResult| {
        json!({
            "after": start.after,
            "reads_s": start.reads.as_secs_f64(),
            "serves_s": start.serves.as_secs_f64(),
            "bytes": start.memory,
        })
    };
    let object = json!({
        "load": "startup",
        "peer": whose(&options.servers),
        "keys": options.keys,
        "keyspace_bytes": keyspace_bytes(options),
        "server_memory": starts.last().map(|start| json!([{"bytes": start.memory}])),
        "starts": starts.iter().map(start).collect::<Vec<Value>>(),
    });
    format!("{object}\n")
}
