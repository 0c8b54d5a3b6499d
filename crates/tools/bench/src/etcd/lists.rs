//! Measures puts with and without other clients repeatedly listing a large range.

use super::fill::fill;
use super::requests::{connect, describe_clients};
use super::servers::{Servers, implementation_name};
use super::stalled_watcher::Writer;
use crate::args::etcd::ListArgs;
use crate::load::RequestStats;
use crate::load::etcd::keys::{self, clean, key};
use crate::load::etcd::values::Values;
use crate::load::etcd::{BackgroundListLoad, Scheduled, drive};
use crate::load_result::{LoadResult, UsageMeter, line};
use crate::{progress, progress_callback};
use anyhow::Result;
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::RangeRequest;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// Size of each listed value.
const LISTED_VALUE_BYTES: usize = 1_000;
const BATCH: u16 = 100;
/// Number of distinct keys written, outside the listed range.
const WRITTEN_KEYS: u64 = 10_000;
/// Minimum duration of the concurrent phase. Otherwise a fast server could finish the puts before
/// the first list arrives.
const CONCURRENT_DURATION_MIN: Duration = Duration::from_secs(8);

pub(super) async fn measure(options: &ListArgs) -> Result<String> {
    let servers = Servers::attach_or_start(&options.servers, 3, &[]).await?;
    let result = run(options, &servers).await;
    servers.shutdown().await;
    let (baseline, concurrent, listed) = result?;
    let megabytes_per_second = listed as f64 / 1e6 / concurrent.elapsed.as_secs_f64();
    if options.servers.output.is_json_for_etcd() {
        let object = json!({
            "load": "puts beside lists",
            "peer": implementation_name(&options.servers),
            "clients": options.clients.clients,
            "without": Value::Object(baseline.json()),
            "beside": Value::Object(concurrent.json()),
            "listed_mb_per_second": megabytes_per_second,
        });
        return Ok(format!("{object}\n"));
    }
    let mut text = format!(
        "{} puts by {}\n\nbaseline\n{}\nwith {} clients repeatedly listing {} MB\n{}",
        options.total,
        describe_clients(&options.clients),
        baseline.text("put", "puts"),
        options.lists,
        options.megabytes,
        concurrent.text("put", "puts")
    );
    line(&mut text, "list throughput, MB/s", format!("{megabytes_per_second:.0}"));
    Ok(text)
}

/// Returns the baseline result, the result with concurrent lists, and the number of bytes listed.
async fn run(options: &ListArgs, servers: &Servers) -> Result<(LoadResult, LoadResult, u64)> {
    let clients = &options.clients;
    let connections = connect(&servers.members, clients.clients, clients.connections).await?;
    let listed_keys = u64::from(options.megabytes) * 1_000_000 / LISTED_VALUE_BYTES as u64;
    fill(
        &connections,
        listed_keys,
        clients.key_size,
        &Values::of_size(LISTED_VALUE_BYTES),
        BATCH,
        &progress(listed_keys),
    )
    .await?;
    let value = Bytes::from(vec![b'x'; clients.value_size]);
    let bar = progress(2 * options.total);
    let put = async |duration_min: Duration| {
        let writer = |index: usize| Writer {
            client: keys::client(&connections[index % connections.len()]),
            first: 0,
            keys: listed_keys..listed_keys + WRITTEN_KEYS,
            key_size: clients.key_size,
            value: value.clone(),
        };
        let meter = UsageMeter::start(&servers.processes);
        let start = Instant::now();
        let mut stats = RequestStats::default();
        loop {
            let schedule = options.rate.map(|rate| (Instant::now(), rate));
            let writers = (0..clients.clients as usize)
                .map(|index| Scheduled { client: writer(index), schedule })
                .collect();
            stats.merge(&drive(writers, options.total, progress_callback(&bar)).await?);
            if start.elapsed() >= duration_min {
                return anyhow::Ok(meter.stop(stats));
            }
        }
    };
    let baseline = put(Duration::ZERO).await?;
    let range = RangeRequest {
        key: key(0, clients.key_size),
        range_end: key(listed_keys, clients.key_size),
        ..Default::default()
    };
    let members = servers.members.iter().cycle().take(options.lists.into());
    let listers = BackgroundListLoad::start(members.cloned().collect(), range);
    let concurrent = put(CONCURRENT_DURATION_MIN).await;
    let listed = listers.stop()?;
    bar.finish_and_clear();
    if !clients.keep && servers.cluster.is_none() {
        clean(&connections[0]).await;
    }
    Ok((baseline, concurrent?, listed))
}
