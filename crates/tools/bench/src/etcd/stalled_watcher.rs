//! Measures puts with and without a stalled watcher, which never reads its stream.
//!
//! The two variants alternate for several rounds so that background noise affects both.

use super::requests::{connect, describe_clients};
use super::servers::{Servers, implementation_name};
use super::streams::ClientWatchStream;
use crate::args::etcd::WatchArgs;
use crate::load::etcd::Connection;
use crate::load::etcd::keys::{self, PREFIX, RANGE_END, clean, key};
use crate::load::etcd::{LoadClient, drive};
use crate::load_result::{LoadResult, UsageMeter, line};
use crate::{progress, progress_callback};
use anyhow::Result;
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::PutRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use serde_json::{Value, json};
use tonic::Status;

/// Number of rounds per variant.
const ROUNDS: u64 = 4;

pub(super) async fn measure(options: &WatchArgs) -> Result<String> {
    let servers = Servers::attach_or_start(&options.servers, 3, &[]).await?;
    let result = run(options, &servers).await;
    servers.shutdown().await;
    let [baseline, stalled] = result?;
    let ratio = stalled.quantile(0.99) / baseline.quantile(0.99);
    Ok(if options.servers.output.is_json_for_etcd() {
        let object = json!({
            "load": "watch that is never read",
            "peer": implementation_name(&options.servers),
            "clients": options.clients.clients,
            "without": Value::Object(baseline.json()),
            "beside": Value::Object(stalled.json()),
            "p99_ratio": ratio,
        });
        format!("{object}\n")
    } else {
        let mut text = format!(
            "{} puts by {}\n\nwithout watchers\n{}\nwith one stalled watcher of all keys per \
             member\n{}\n",
            options.total,
            describe_clients(&options.clients),
            baseline.text("put", "puts"),
            stalled.text("put", "puts")
        );
        line(&mut text, "p99 ratio, with / without", format!("{ratio:.2}"));
        text
    })
}

/// Returns the results without and with stalled watchers.
async fn run(options: &WatchArgs, servers: &Servers) -> Result<[LoadResult; 2]> {
    let clients = &options.clients;
    let connections = connect(&servers.members, clients.clients, clients.connections).await?;
    let value = Bytes::from(vec![b'x'; clients.value_size]);
    let puts_per_round = (options.total / (2 * ROUNDS)).max(1);
    let bar = progress(options.total);
    let mut baseline = Vec::new();
    let mut stalled = Vec::new();
    for round in 0..2 * ROUNDS {
        let mut streams = Vec::new();
        if round % 2 == 1 {
            for member in &servers.members {
                let all_keys = vec![(PREFIX.into(), RANGE_END.into())];
                streams.push(
                    ClientWatchStream::open(&Connection::open(member).await?, all_keys).await?,
                );
            }
        }
        let writer = |index: usize| Writer {
            client: keys::client(&connections[index % connections.len()]),
            first: round * puts_per_round,
            keys: 0..options.keys,
            key_size: clients.key_size,
            value: value.clone(),
        };
        let writers: Vec<Writer> = (0..clients.clients as usize).map(writer).collect();
        let meter = UsageMeter::start(&servers.processes);
        let stats =
            drive(writers, puts_per_round, progress_callback(&indicatif::ProgressBar::hidden()))
                .await?;
        let result = meter.stop(stats);
        bar.inc(puts_per_round);
        if streams.is_empty() { baseline.push(result) } else { stalled.push(result) }
    }
    bar.finish_and_clear();
    if !clients.keep && servers.cluster.is_none() {
        clean(&connections[0]).await;
    }
    Ok([merge_rounds(baseline), merge_rounds(stalled)])
}

fn merge_rounds(rounds: Vec<LoadResult>) -> LoadResult {
    let mut rounds = rounds.into_iter();
    let first = rounds.next().expect("at least one round");
    rounds.fold(first, LoadResult::merge)
}

/// Cycles through `keys`, starting at offset `first`.
pub(super) struct Writer {
    pub(super) client: KvClient<Connection>,
    pub(super) first: u64,
    pub(super) keys: std::ops::Range<u64>,
    pub(super) key_size: u16,
    pub(super) value: Bytes,
}

impl LoadClient for Writer {
    async fn send_request(&mut self, number: u64) -> Result<(), Status> {
        let key = key(
            self.keys.start + (self.first + number) % (self.keys.end - self.keys.start),
            self.key_size,
        );
        self.client
            .put(PutRequest { key, value: self.value.clone(), ..Default::default() })
            .await
            .map(drop)
    }
}
