//! Measures idle members, alone and with watchers that receive no events.

use super::servers::{Servers, connect_all, implementation_name};
use super::streams::{ClientWatchStream, round_robin};
use crate::args::etcd::IdleArgs;
use crate::load::etcd::keys::key;
use crate::load_result::line;
use crate::usage::Usage;
use anyhow::{Result, bail};
use bytes::Bytes;
use serde_json::{Value, json};
use std::time::Duration;

/// Time for members to become idle after startup or watcher creation.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// The memory and CPU usage of an idle member.
struct IdleMemberUsage {
    server: String,
    /// In bytes.
    memory: u64,
    /// CPU time per second.
    cpu: Duration,
}

pub(super) async fn measure(options: &IdleArgs) -> Result<String> {
    let servers = Servers::attach_or_start(&options.servers, 3, &[]).await?;
    let result = run(options, &servers).await;
    servers.shutdown().await;
    let (baseline, watched) = result?;
    Ok(if options.servers.output.is_json_for_etcd() {
        format_json(options, &baseline, &watched)
    } else {
        format_text(options, &baseline, &watched)
    })
}

async fn run(
    options: &IdleArgs,
    servers: &Servers,
) -> Result<(Vec<IdleMemberUsage>, Vec<IdleMemberUsage>)> {
    if servers.processes.is_empty() {
        bail!("cannot measure resource usage: no member runs on this machine");
    }
    let baseline = sample_usage(options, servers).await;
    if options.watchers == 0 {
        return Ok((baseline, Vec::new()));
    }
    let connections =
        connect_all(&servers.members, options.connections.min(options.streams) as usize).await?;
    let mut streams = Vec::new();
    for (index, watchers) in round_robin(options.watchers, options.streams).into_iter().enumerate()
    {
        let watched = watchers.iter().map(|watcher| (key(u64::from(*watcher), 24), Bytes::new()));
        streams.push(
            ClientWatchStream::open(&connections[index % connections.len()], watched.collect())
                .await?,
        );
    }
    let watched = sample_usage(options, servers).await;
    drop(streams);
    Ok((baseline, watched))
}

async fn sample_usage(options: &IdleArgs, servers: &Servers) -> Vec<IdleMemberUsage> {
    let usage = || {
        servers
            .processes
            .iter()
            .map(|(_, pid)| Usage::of(*pid).unwrap_or_default())
            .collect::<Vec<_>>()
    };
    tokio::time::sleep(SETTLE_TIME).await;
    let before = usage();
    tokio::time::sleep(Duration::from_secs(options.seconds)).await;
    let sample =
        |((server, _), (before, after)): (&(String, u32), (Usage, Usage))| IdleMemberUsage {
            server: server.clone(),
            memory: after.memory,
            cpu: after.cpu.saturating_sub(before.cpu)
                / u32::try_from(options.seconds.max(1)).unwrap_or(u32::MAX),
        };
    servers.processes.iter().zip(before.into_iter().zip(usage())).map(sample).collect()
}

/// Memory per watcher in bytes, summed over all members.
fn bytes_per_watcher(
    options: &IdleArgs,
    baseline: &[IdleMemberUsage],
    watched: &[IdleMemberUsage],
) -> Option<f64> {
    let sum = |samples: &[IdleMemberUsage]| {
        samples.iter().map(|sample| sample.memory as f64).sum::<f64>()
    };
    (!watched.is_empty()).then(|| (sum(watched) - sum(baseline)) / f64::from(options.watchers))
}

fn format_text(
    options: &IdleArgs,
    baseline: &[IdleMemberUsage],
    watched: &[IdleMemberUsage],
) -> String {
    let mut text = format!("idle for {} s\n\n", options.seconds);
    let mut lines = |suffix: &str, samples: &[IdleMemberUsage]| {
        for IdleMemberUsage { server, memory, cpu } in samples {
            line(
                &mut text,
                &format!("memory of {server}{suffix}, MB"),
                format!("{:.1}", *memory as f64 / 1e6),
            );
            line(
                &mut text,
                &format!("CPU of {server}{suffix}, ms/s"),
                format!("{:.1}", cpu.as_secs_f64() * 1e3),
            );
        }
    };
    lines("", baseline);
    lines(" watched", watched);
    if let Some(bytes) = bytes_per_watcher(options, baseline, watched) {
        line(&mut text, "bytes per watcher, all members", format!("{bytes:.0}"));
    }
    text
}

fn format_json(
    options: &IdleArgs,
    baseline: &[IdleMemberUsage],
    watched: &[IdleMemberUsage],
) -> String {
    let to_json = |samples: &[IdleMemberUsage]| -> Value {
        let sample = |sample: &IdleMemberUsage| json!({"server": sample.server, "bytes": sample.memory, "cpu_ms_per_second": sample.cpu.as_secs_f64() * 1e3});
        samples.iter().map(sample).collect::<Vec<Value>>().into()
    };
    let object = json!({
        "load": "idle",
        "peer": implementation_name(&options.servers),
        "seconds": options.seconds,
        "server_memory": to_json(baseline),
        "server_cpu_ms_per_second": baseline.iter().map(|sample| sample.cpu.as_secs_f64() * 1e3).sum::<f64>(),
        "watchers": options.watchers,
        "streams": options.streams.min(options.watchers),
        "server_memory_watched": to_json(watched),
        "bytes_per_watcher": bytes_per_watcher(options, baseline, watched),
    });
    format!("{object}\n")
}
