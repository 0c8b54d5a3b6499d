//! Measures watches on keys that are being written: event latency, and the number of events
//! delivered.

use super::requests::{connect, describe_clients};
use super::servers::{Servers, connect_all, implementation_name};
use super::streams::{ClientWatchStream, round_robin};
use crate::args::etcd::WatchArgs;
use crate::load::RequestStats;
use crate::load::etcd::Connection;
use crate::load::etcd::keys::{self, clean, key};
use crate::load::etcd::{LoadClient, Scheduled, drive};
use crate::load_result::{LoadResult, UsageMeter};
use crate::{progress, progress_callback};
use anyhow::Result;
use bytes::{BufMut, Bytes, BytesMut};
use etcd_wire::pb::etcdserverpb::PutRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tonic::Status;

/// Time without any event after which the outstanding events count as lost.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of connections shared by the streams.
const CONNECTIONS_MAX: usize = 100;

pub(super) async fn measure(options: &WatchArgs) -> Result<String> {
    let servers = Servers::attach_or_start(&options.servers, 3, &[]).await?;
    let report = run(options, &servers).await;
    servers.shutdown().await;
    report
}

async fn run(options: &WatchArgs, servers: &Servers) -> Result<String> {
    let clients = &options.clients;
    let watch_connections =
        connect_all(&servers.members, (options.streams as usize).min(CONNECTIONS_MAX)).await?;
    let start = Instant::now();
    let stats = Rc::new(WatchLatencyStats {
        counts: RefCell::new(RequestStats::default()),
        updated: Notify::new(),
    });
    let mut readers = Vec::new();
    for (index, watchers) in round_robin(options.watchers, options.streams).into_iter().enumerate()
    {
        let watched = watchers.iter().map(|watcher| {
            (key(u64::from(*watcher) % options.keys, clients.key_size), Bytes::new())
        });
        let stream = ClientWatchStream::open(
            &watch_connections[index % watch_connections.len()],
            watched.collect(),
        )
        .await?;
        readers.push(tokio::task::spawn_local(read(stream, start, Rc::clone(&stats))));
    }
    let connections = connect(&servers.members, clients.clients, clients.connections).await?;
    let schedule = options.rate.map(|rate| (Instant::now(), rate));
    let writer = |index: usize| Writer {
        client: keys::client(&connections[index % connections.len()]),
        keys: options.keys,
        key_size: clients.key_size,
        value_size: clients.value_size,
        start,
    };
    let writers = (0..clients.clients as usize)
        .map(|index| Scheduled { client: writer(index), schedule })
        .collect();
    let bar = progress(options.total);
    let put_meter = UsageMeter::start(&servers.processes);
    let event_meter = UsageMeter::start(&servers.processes);
    let puts = put_meter.stop(drive(writers, options.total, progress_callback(&bar)).await?);
    let expected = expected(options);
    while stats.received() < expected {
        let before = stats.received();
        // On timeout, the check below detects any progress.
        let _ = tokio::time::timeout(IDLE_TIMEOUT, stats.wait(expected)).await;
        if stats.received() == before {
            break;
        }
    }
    let events = event_meter.stop(stats.counts.borrow().clone());
    bar.finish_and_clear();
    readers.iter().for_each(tokio::task::JoinHandle::abort);
    if !clients.keep && servers.cluster.is_none() {
        clean(&connections[0]).await;
    }
    // A failed put may or may not have been applied.
    let missing =
        if puts.stats.failed == 0 { expected.saturating_sub(events.requests()) } else { 0 };
    Ok(if options.servers.output.is_json_for_etcd() {
        format_json(options, &puts, &events, missing)
    } else {
        format_text(options, &puts, &events, missing)
    })
}

/// The total number of events that the watchers should receive.
fn expected(options: &WatchArgs) -> u64 {
    let watchers = u64::from(options.watchers);
    let total = options.total;
    let per_key =
        |count: u64, key: u64| count / options.keys + u64::from(key < count % options.keys);
    (0..options.keys.min(watchers)).map(|key| per_key(watchers, key) * per_key(total, key)).sum()
}

/// Statistics of the events that all watchers have received.
struct WatchLatencyStats {
    counts: RefCell<RequestStats>,
    updated: Notify,
}

impl WatchLatencyStats {
    fn received(&self) -> u64 {
        self.counts.borrow().latency.len()
    }

    async fn wait(&self, expected: u64) {
        while self.received() < expected {
            self.updated.notified().await;
        }
    }
}

/// Records event latencies until aborted. Each value starts with its send time.
async fn read(mut stream: ClientWatchStream, start: Instant, stats: Rc<WatchLatencyStats>) {
    while let Ok(Some(response)) = stream.responses.message().await {
        let now = start.elapsed();
        let mut counts = stats.counts.borrow_mut();
        for event in &response.events {
            let sent = event
                .kv
                .as_ref()
                .and_then(|kv| kv.value.first_chunk())
                .map(|bytes| u64::from_be_bytes(*bytes));
            counts.record_success(now.saturating_sub(Duration::from_nanos(sent.unwrap_or(0))));
        }
        drop(counts);
        stats.updated.notify_one();
    }
}

struct Writer {
    client: KvClient<Connection>,
    keys: u64,
    key_size: u16,
    value_size: usize,
    start: Instant,
}

impl LoadClient for Writer {
    async fn send_request(&mut self, number: u64) -> Result<(), Status> {
        let mut value = BytesMut::with_capacity(self.value_size.max(8));
        value.put_u64(u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX));
        value.put_bytes(b'x', self.value_size.saturating_sub(8));
        let put = PutRequest {
            key: key(number % self.keys, self.key_size),
            value: value.freeze(),
            ..Default::default()
        };
        self.client.put(put).await.map(drop)
    }
}

fn format_text(
    options: &WatchArgs,
    puts: &LoadResult,
    events: &LoadResult,
    missing: u64,
) -> String {
    let mut text = format!(
        "{} watchers on {} streams, {} keys; {} puts by {}\n\nputs\n{}\nevents (latency from put \
         to delivery)\n{}",
        options.watchers,
        options.streams.min(options.watchers),
        options.keys,
        options.total,
        describe_clients(&options.clients),
        puts.text("put", "puts"),
        events.text("event", "events")
    );
    if missing > 0 {
        text += &format!("\n{missing} events were not delivered\n");
    }
    text
}

fn format_json(
    options: &WatchArgs,
    puts: &LoadResult,
    events: &LoadResult,
    missing: u64,
) -> String {
    let object = json!({
        "load": "watch",
        "peer": implementation_name(&options.servers),
        "watchers": options.watchers,
        "streams": options.streams.min(options.watchers),
        "keys": options.keys,
        "clients": options.clients.clients,
        "puts": Value::Object(puts.json()),
        "events": Value::Object(events.json()),
        "missing": missing,
    });
    format!("{object}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    use clap::{Args, FromArgMatches};

    #[test]
    fn expected_counts_one_event_per_put_and_watcher() {
        for (line, count) in [
            ("--watchers 10 --keys 10 --total 100", 100),
            ("--watchers 10 --keys 1 --total 7", 70),
            ("--watchers 3 --keys 10 --total 25", 9),
            ("--watchers 5 --keys 3 --total 4", 2 * 2 + 2 + 1),
        ] {
            let matches = WatchArgs::augment_args(clap::Command::new("watch").no_binary_name(true))
                .get_matches_from(line.split(' '));
            let options = WatchArgs::from_arg_matches(&matches).unwrap();
            assert_eq!(expected(&options), count, "{line}");
        }
    }
}
