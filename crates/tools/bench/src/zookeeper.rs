//! `quorate bench zookeeper`: measures the performance and resource usage of ZooKeeper servers.

mod clients;
mod ensemble;
mod report;

pub(crate) use ensemble::{Ensemble, program};

use super::load_result::UsageMeter;
use super::progress;
use super::usage::processes;
use crate::args::ZooKeeperBenchArgs;
use crate::layout::ClusterLayout;
use bytes::Bytes;
use zookeeper_client::ZkTlsArgs;

/// `tickTime` and `syncLimit` for locally started servers, from ZooKeeper's sample configuration.
const TICK_TIME_MS: u64 = 2000;
const SYNC_LIMIT: u64 = 5;

pub(super) async fn measure(options: &ZooKeeperBenchArgs) -> Result<String, String> {
    if !options.servers.is_empty() {
        return run_workload(options, &options.servers, &ZkTlsArgs::default()).await;
    }
    let program = program(options.peer, options.binary.as_deref())?;
    let layout = ClusterLayout::loopback(options.members, options.dir.as_deref(), options.tls)?;
    let ensemble = Ensemble::start(program, layout, TICK_TIME_MS, SYNC_LIMIT, &[]).await?;
    let (servers, tls) = ensemble.bench_endpoints();
    let result = run_workload(options, &servers, &tls).await;
    ensemble.shutdown().await;
    result
}

async fn run_workload(options: &ZooKeeperBenchArgs, servers: &[String], tls: &ZkTlsArgs) -> Result<String, String> {
    let value = Bytes::from(vec![b'x'; options.value_size]);
    let mut clients = clients::connect(servers, tls, options.connections).await?;
    clients::prepare(&mut clients, &value).await?;
    let processes = processes(servers);
    let bar = progress(options.total);
    let meter = UsageMeter::start(&processes);
    let (mut clients, stats) = clients::run(clients, options, &value, &bar).await?;
    let result = meter.stop(stats);
    bar.finish_and_clear();
    if !options.keep
        && let Some(client) = clients.first_mut()
        && clients::clean(client).await.is_err()
    {
        eprintln!("quorate bench: failed to delete the nodes under {}", clients::root());
    }
    for client in clients {
        client.close().await;
    }
    Ok(if options.json { report::json(&result, options) } else { report::text(&result, options) })
}
