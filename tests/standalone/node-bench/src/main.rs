//! Benchmarks `raft-node` beside openraft, with three processes each on loopback.
//!
//! [`service`] has the state machine and the settings of both. The clients are tasks in the
//! leader's process, so no client protocol is measured. The best tuning depends on the machine and
//! the load: both libraries run with both Tokio runtimes, openraft also with two replication
//! settings, and each row reports the best of each.

mod cluster;
mod member;
mod on_openraft;
mod on_raft_node;
mod service;
mod table;

use anyhow::{Context, Result, bail, ensure};
use cluster::Cluster;
use member::{VARIANTS, Variant};
use rustix::process::Signal;
use std::num::NonZero;
use std::time::Duration;
use table::{Metric, Table};

const USAGE: &str = "usage: node-bench [ROUNDS]; the default is 3, and TMPDIR selects the disk";

/// Duration of the unmeasured load before each measurement.
const WARM_UP: Duration = Duration::from_millis(500);
/// Duration of a measured load.
const MEASUREMENT: Duration = Duration::from_secs(2);
/// Number of failovers of each kind in a round.
const FAILOVERS: usize = 2;

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [] => compare(3),
        [rounds] => compare(rounds.parse::<NonZero<usize>>().context(USAGE)?.get()),
        [command, variant, id, dir, peers] if command == "member" => {
            let variant =
                VARIANTS.into_iter().find(|known| known.to_string() == *variant).context(USAGE)?;
            member::run(variant, id.parse()?, dir.as_ref(), raft_node::parse_peers(peers)?)
        }
        _ => bail!(USAGE),
    }
}

fn compare(rounds: usize) -> Result<()> {
    ensure!(!cfg!(debug_assertions), "this is a debug build; use `cargo xtask bench node`");
    let mut table = Table::default();
    let mut variants = VARIANTS;
    for round in 1..=rounds {
        for variant in variants {
            eprintln!("round {round} of {rounds}: {variant}");
            measure_writes(variant, &mut table)?;
            // Timeouts determine a failover, so one tuning suffices.
            if VARIANTS[..2].contains(&variant) {
                (0..FAILOVERS).try_for_each(|_| measure_failovers(variant, &mut table))?;
            }
        }
        variants.reverse();
    }

    let cores = std::thread::available_parallelism()?;
    println!(
        "Median (range). Rounds: {rounds}. Cores: {cores}. Data: {}.\n\n{table}",
        std::env::temp_dir().display()
    );
    Ok(())
}

fn measure_writes(variant: Variant, table: &mut Table) -> Result<()> {
    let mut cluster = Cluster::start(variant)?;
    for clients in [1, 64, 1024] {
        cluster.load(clients, WARM_UP)?;
        let [rate, p50, p99] = cluster.load(clients, MEASUREMENT)?;
        if clients == 1 {
            table.record(variant, Metric::Latency { percentile: 50 }, p50);
            table.record(variant, Metric::Latency { percentile: 99 }, p99);
        } else {
            table.record(variant, Metric::Throughput { clients }, rate);
        }
    }
    Ok(())
}

fn measure_failovers(variant: Variant, table: &mut Table) -> Result<()> {
    for (signal, fault) in [(Signal::KILL, "kill -9"), (Signal::STOP, "SIGSTOP")] {
        let mut cluster = Cluster::start(variant)?;
        // Outlast the timers of the first election.
        cluster.load(1, service::ELECTION_TIMEOUT + WARM_UP)?;
        table.record(
            variant,
            Metric::Failover { fault },
            cluster.fail_over(signal)?.as_secs_f64() * 1e3,
        );
    }
    Ok(())
}
