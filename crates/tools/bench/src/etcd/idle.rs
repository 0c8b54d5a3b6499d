//! Measures idle members, alone and with watchers that receive no events.

use super::servers::{Servers, connect_all, whose};
use super::streams::{ClientWatchStream, dealt};
use crate::args::etcd::IdleArgs;
use crate::load::etcd::keys::key;
use crate::measured::line;
use crate::usage::Usage;
use bytes::Bytes;
use serde_json::{Value, json};
use std::time::Duration;

/// Time for members to become idle after startup or watcher creation.
const SETTLE: Duration = Duration::from_secs(2);

/// The memory and CPU usage of an idle member.
struct IdleMemberUsage {
    server: String,
    /// In bytes.
    memory: u64,
    /// CPU time per second.
    cpu: Duration,
}

pub(super) async fn measure(options: &IdleArgs) -> Result<String, String> {
    let servers = Servers::find(&options.servers, 3, &[]).await?;
    let measured = with(options, &servers).await;
    servers.end().await;
    let (alone, watched) = measured?;
    Ok(if options.servers.json { told_json(options, &alone, &watched) } else { told(options, &alone, &watched) })
}

async fn with(options: &IdleArgs, servers: &Servers) -> Result<(Vec<IdleMemberUsage>, Vec<IdleMemberUsage>), String> {
    if servers.processes.is_empty() {
        return Err("cannot measure resource usage: no member runs on this machine".to_owned());
    }
    let alone = look(options, servers).await;
    if options.watchers == 0 {
        return Ok((alone, Vec::new()));
    }
    let connections = connect_all(&servers.members, options.connections.min(options.streams) as usize).await?;
    let mut streams = Vec::new();
    for (index, watchers) in dealt(options.watchers, options.streams).into_iter().enumerate() {
        let watched = watchers.iter().map(|watcher| (key(u64::from(*watcher), 24), Bytes::new()));
        streams.push(ClientWatchStream::open(&connections[index % connections.len()], watched.collect()).await?);
    }
    let watched = look(options, servers).await;
    drop(streams);
    Ok((alone, watched))
}

async fn look(options: &IdleArgs, servers: &Servers) -> Vec<IdleMemberUsage> {
    let usage = || servers.processes.iter().map(|(_, pid)| Usage::of(*pid).unwrap_or_default()).collect::<Vec<_>>();
    tokio::time::sleep(SETTLE).await;
    let before = usage();
    tokio::time::sleep(Duration::from_secs(options.seconds)).await;
    let rest = |((server, _), (before, after)): (&(String, u32), (Usage, Usage))| IdleMemberUsage {
        server: server.clone(),
        memory: after.memory,
        cpu: after.cpu.saturating_sub(before.cpu) / u32::try_from(options.seconds.max(1)).unwrap_or(u32::MAX),
    };
    servers.processes.iter().zip(before.into_iter().zip(usage())).map(rest).collect()
}

/// Memory per watcher in bytes, summed over all members.
fn each(options: &IdleArgs, alone: &[IdleMemberUsage], watched: &[IdleMemberUsage]) -> Option<f64> {
    let sum = |rests: &[IdleMemberUsage]| rests.iter().map(|rest| rest.memory as f64).sum::<f64>();
    (!watched.is_empty()).then(|| (sum(watched) - sum(alone)) / f64::from(options.watchers))
}

fn told(options: &IdleArgs, alone: &[IdleMemberUsage], watched: &[IdleMemberUsage]) -> String {
    let mut text = format!("idle for {} s\n\n", options.seconds);
    let mut lines = |what: &str, rests: &[IdleMemberUsage]| {
        for IdleMemberUsage { server, memory, cpu } in rests {
            line(&mut text, &format!("memory of {server}{what}, MB"), format!("{:.1}", *memory as f64 / 1e6));
            line(&mut text, &format!("CPU of {server}{what}, ms/s"), format!("{:.1}", cpu.as_secs_f64() * 1e3));
        }
    };
    lines("", alone);
    lines(" watched", watched);
    if let Some(bytes) = each(options, alone, watched) {
        line(&mut text, "bytes per watcher, all members", format!("{bytes:.0}"));
    }
    text
}

fn told_json(options: &IdleArgs, alone: &[IdleMemberUsage], watched: &[IdleMemberUsage]) -> String {
    let told = |rests: &[IdleMemberUsage]| -> Value {
        let rest = |rest: &IdleMemberUsage| json!({"server": rest.server, "bytes": rest.memory, "cpu_ms_per_second": rest.cpu.as_secs_f64() * 1e3});
        rests.iter().map(rest).collect::<Vec<Value>>().into()
    };
    let object = json!({
        "load": "idle",
        "peer": whose(&options.servers),
        "seconds": options.seconds,
        "server_memory": told(alone),
        "server_cpu_ms_per_second": alone.iter().map(|rest| rest.cpu.as_secs_f64() * 1e3).sum::<f64>(),
        "watchers": options.watchers,
        "streams": options.streams.min(options.watchers),
        "server_memory_watched": told(watched),
        "bytes_per_watcher": each(options, alone, watched),
    });
    format!("{object}\n")
}
