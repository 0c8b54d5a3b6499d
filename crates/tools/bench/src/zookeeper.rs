//! `quorate bench zookeeper`: measures the performance and resource usage of ZooKeeper servers.

mod clients;
mod report;

use super::load_result::UsageMeter;
use super::progress;
use super::usage::processes;
use crate::args::{
    FailoverServerKind, THREADS_NEED_QUORATE, TLS_NEEDS_ENDPOINTS, USER_NEEDS_ENDPOINTS,
    ZooKeeperBenchArgs, ZooKeeperServerKind, ZooKeeperWorkload,
};
use crate::cluster::{Endpoints, LocalCluster, ServerProgram};
use crate::layout::ClusterLayout;
use anyhow::{Result, bail};
use bytes::Bytes;
use std::cell::Cell;
use zookeeper_client::{ZkTlsArgs, ZkUserArgs};

/// Minimum number of requests in flight during the warm-up, over all connections.
const WARM_UP_IN_FLIGHT: u32 = 1000;

pub(super) async fn measure(options: &ZooKeeperBenchArgs) -> Result<String> {
    if options.threads.is_some() && options.peer != ZooKeeperServerKind::Quorate {
        bail!(THREADS_NEED_QUORATE);
    }
    if options.warm_up > 0 && options.load == ZooKeeperWorkload::Create {
        bail!(
            "--warm-up would change the number of nodes that `create` measures; increase --total \
             instead"
        );
    }
    let files = [options.cacert.clone(), options.cert.clone(), options.key.clone()];
    let has_files = files.iter().any(Option::is_some);
    if !options.servers.is_empty() {
        let tls = if options.tls || has_files {
            ZkTlsArgs::from_files(files)
        } else {
            ZkTlsArgs::default()
        };
        let digest =
            ZkUserArgs { user: options.user.user.clone(), password: options.user.password.clone() }
                .or_variables()
                .digest()?;
        return run_workload(
            options,
            &options.servers,
            &tls.or_variables(),
            digest.map(Bytes::from),
        )
        .await;
    }
    if has_files {
        bail!(TLS_NEEDS_ENDPOINTS);
    }
    if options.user.is_given() {
        bail!(USER_NEEDS_ENDPOINTS);
    }
    let kind = match options.peer {
        ZooKeeperServerKind::Quorate => FailoverServerKind::QuorateZookeeper,
        ZooKeeperServerKind::Java => FailoverServerKind::Zookeeper,
    };
    let mut program = ServerProgram::find(kind, options.binary.as_deref())?;
    program.settings.extend(options.threads.map(|threads| format!("threads={threads}")));
    let layout = ClusterLayout::delayed(
        options.members,
        options.dir.as_deref(),
        options.tls,
        options.round_trip,
    )
    .await?;
    let layout = ClusterLayout { cloud_disk: options.cloud_disk, ..layout };
    let ensemble = LocalCluster::start(program, layout).await?;
    let Endpoints::ZooKeeper(servers, tls) = &ensemble.endpoints else {
        unreachable!("the program is a ZooKeeper server")
    };
    let result = run_workload(options, servers, tls, None).await;
    ensemble.shutdown().await;
    result
}

async fn run_workload(
    options: &ZooKeeperBenchArgs,
    servers: &[String],
    tls: &ZkTlsArgs,
    digest: Option<Bytes>,
) -> Result<String> {
    let value = Bytes::from(vec![b'x'; options.value_size]);
    let mut clients = clients::connect(servers, tls, digest.as_ref(), options.connections).await?;
    clients::prepare(&mut clients, &value).await?;
    if options.warm_up > 0 {
        let window = options.window.max(WARM_UP_IN_FLIGHT / options.connections);
        let warm_up = ZooKeeperBenchArgs { total: options.warm_up, window, ..options.clone() };
        (clients, _) = clients::run(clients, &warm_up, &value, &progress(warm_up.total)).await?;
    }
    let writer =
        clients::connect(servers, tls, digest.as_ref(), options.writer.into()).await?.pop();
    let processes = processes(servers);
    let bar = progress(options.total);
    let meter = UsageMeter::start(&processes);
    let is_done = Cell::new(false);
    let workload = async {
        let (clients, stats) = clients::run(clients, options, &value, &bar).await?;
        is_done.set(true);
        anyhow::Ok((clients, meter.stop(stats)))
    };
    let writes = async {
        let Some(writer) = writer else { return Ok(None) };
        let meter = UsageMeter::start(&[]);
        Ok(Some(meter.stop(clients::write_until(writer, &value, &is_done).await?)))
    };
    let ((mut clients, result), writes) = tokio::try_join!(workload, writes)?;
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
    Ok(if options.output.is_json() {
        report::json(&result, writes, options)
    } else {
        report::text(&result, writes, options)
    })
}
