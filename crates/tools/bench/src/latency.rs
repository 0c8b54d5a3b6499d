//! `quorate bench latency`: the latency of each operation at the leader and at a follower, with a
//! delay between the members.
//!
//! One cluster runs at a time, and is mostly idle, so that round trips and syncs decide the
//! results.

mod etcd;
pub(crate) mod fairness;
mod noise;
mod report;
mod sampler;
mod zookeeper;

pub(crate) use noise::Noise;

use crate::args::latency::{LatencyArgs, ServerArgs};
use crate::args::{FailoverServerKind, value_name};
use crate::cluster::{Endpoints, LocalCluster, ServerProgram};
use crate::delay;
use crate::layout::ClusterLayout;
use anyhow::{Context, Result, anyhow, bail};
use report::{Report, Role, Topology};
use sampler::Sampler;
use std::collections::BTreeSet;
use std::time::Duration;

/// Time for new members to open all their connections and to learn each other's versions.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// Number of round trips that measure the proxy itself, per topology and round.
const PROBES: usize = 15;
const VALUE: &[u8] = &[b'x'; 256];

pub(super) async fn measure(options: &LatencyArgs) -> Result<String> {
    let programs = find_programs(&options.servers, options.seconds)?;
    let with_members = |&round_trip_ms| {
        options.members.iter().map(move |&members| Topology { round_trip_ms, members })
    };
    let topologies: BTreeSet<Topology> = options.round_trip.iter().flat_map(with_members).collect();

    let mut report = Report::default();
    for round in 1..=options.rounds {
        for &topology in &topologies {
            let probes = delay::probe(topology.round_trip(), PROBES).await;
            report.add_probes(topology, probes.context("cannot measure the delaying proxy")?);

            for (&server, program) in options.servers.peer.iter().zip(&programs) {
                let name = format!("{}, {topology}", value_name(&server));
                eprintln!("round {round} of {}: {name}", options.rounds);

                let layout = ClusterLayout::delayed(
                    topology.members,
                    options.servers.dir.as_deref(),
                    false,
                    Some(topology.round_trip_ms),
                );
                let cluster = LocalCluster::start(program.clone(), layout.await?).await?;
                let result =
                    measure_cluster(&cluster, server, topology, options, &mut report).await;
                cluster.shutdown().await;
                result.with_context(|| name.to_string())?;
            }
        }
    }
    Ok(if options.servers.output.is_json() { report.json() } else { report.markdown() })
}

fn validate(options: &ServerArgs, seconds: Duration) -> Result<()> {
    if seconds.is_zero() {
        bail!("invalid --seconds 0: expected a positive duration, such as 1.5");
    }
    if options.binary.is_some() && !options.peer.iter().any(|server| server.is_quorate()) {
        bail!(
            "--binary applies only to Quorate; add quorate to --peer, or use --go-binary for Go \
             etcd"
        );
    }
    if options.go_binary.is_some() && !options.peer.contains(&FailoverServerKind::Etcd) {
        bail!("--go-binary applies only to Go etcd; omit it, or add go to --peer");
    }
    for (flag, path) in [("--binary", &options.binary), ("--go-binary", &options.go_binary)] {
        if let Some(path) = path.as_ref().filter(|path| !path.is_file()) {
            bail!("invalid {flag} {}: expected the path of an executable file", path.display());
        }
    }
    Ok(())
}

async fn measure_cluster(
    cluster: &LocalCluster,
    server: FailoverServerKind,
    topology: Topology,
    options: &LatencyArgs,
    report: &mut Report,
) -> Result<()> {
    let addresses = cluster.client_addresses();
    let sampler = Sampler {
        clients: options.clients,
        duration: options.seconds,
        round_trip: topology.round_trip(),
    };
    let leader = settle(cluster, server).await?;
    for (role, member) in [(Role::Leader, leader), (Role::Follower, (leader + 1) % addresses.len())]
    {
        let results = match &cluster.endpoints {
            Endpoints::Etcd(endpoints) => etcd::measure(&endpoints[member], &sampler).await,
            Endpoints::ZooKeeper(..) => zookeeper::measure(&addresses[member], &sampler).await,
        };
        if cluster.wait_healthy().await? != leader {
            bail!("the leader changed during the measurement; repeat it on an idle machine");
        }
        for (operation, samples) in results.with_context(|| format!("at the {}", role.name()))? {
            report.add(operation, role, topology, server.is_quorate(), samples);
        }
    }
    Ok(())
}

/// Waits until a new cluster runs at its usual speed, and returns the leader's index.
async fn settle(cluster: &LocalCluster, server: FailoverServerKind) -> Result<usize> {
    if server == FailoverServerKind::Zookeeper {
        zookeeper::warm_up(&cluster.client_addresses()).await.context("the warm-up failed")?;
    }
    tokio::time::sleep(SETTLE_TIME).await;
    cluster.wait_healthy().await
}

fn find_programs(options: &ServerArgs, seconds: Duration) -> Result<Vec<ServerProgram>> {
    validate(options, seconds)?;
    let find = |&server: &FailoverServerKind| {
        if server != FailoverServerKind::Etcd {
            return ServerProgram::find(server, options.binary.as_deref());
        }
        ServerProgram::find(server, options.go_binary.as_deref()).map_err(|_| {
            anyhow!(
                "Go etcd not found; fetch it with `cargo xtask peers`, or pass its path with \
                 --go-binary"
            )
        })
    };
    options.peer.iter().map(find).collect()
}
