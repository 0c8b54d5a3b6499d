//! Runs the simulator (`crates/tools/simulate`).

use crate::shell::{cargo, run, target_dir};
use anyhow::{Context, Result, anyhow};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub(crate) const PROGRAM: &str = "simulate";

/// A search of this length must hit each of the simulator's rare states with a fault.
const COVERAGE_DURATION: Duration = Duration::from_secs(3_600);

/// The simulated configurations: Raft and Zab alone, the etcd stack (keyspace, leases, watches) and
/// the ZooKeeper stack (tree, sessions).
const CLUSTERS: [&[&str]; 6] = [
    &["--protocol", "raft", "--members", "5"],
    &["--protocol", "zab", "--members", "5"],
    &["--protocol", "zab", "--members", "3", "--observers", "2"],
    &["--stack", "etcd", "--members", "5"],
    &["--stack", "zookeeper", "--members", "5"],
    &["--stack", "zookeeper", "--members", "3", "--observers", "2"],
];

/// Runs `cargo xtask sim`. The simulator replaces this process, so it has the user's directory and
/// its own exit code.
pub(crate) fn command(arguments: &[String]) -> Result<()> {
    let simulator = build_optimized()?;
    let error = Command::new(&simulator).args(arguments).exec();
    Err(error).with_context(|| format!("cannot run {}", simulator.display()))
}

/// Builds the simulator with the explorer's profile, and returns its path.
pub(crate) fn build_optimized() -> Result<PathBuf> {
    // With the whole workspace selected, the dependencies have the features that the servers
    // enable.
    run(cargo("build").args(["--profile", "explore", "--workspace", "--bin", PROGRAM]))?;
    Ok(target_dir()?.join("explore").join(PROGRAM))
}

/// Divides `duration` among the configurations, so that a search takes equally long on any machine.
/// Each summary line reports the number of seeds completed.
pub(crate) fn search(simulator: &Path, first_seed: u32, duration: Duration) -> Result<()> {
    let seconds = (duration.as_secs() / CLUSTERS.len() as u64).max(1).to_string();
    let coverage = (duration >= COVERAGE_DURATION).then_some("--require-coverage");
    let seeds = format!("{first_seed}..{}", u64::from(first_seed) + u64::from(u32::MAX));

    // Run at low priority, so as not to disturb the leaders of the real clusters in concurrent
    // tests.
    let runs = CLUSTERS.iter().map(|cluster| {
        run(Command::new("nice")
            .arg(simulator)
            .args(["--for", &seconds, "--seeds", &seeds])
            .args(*cluster)
            .args(coverage))
    });
    let failed: Vec<String> =
        runs.filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    if failed.is_empty() { Ok(()) } else { Err(anyhow!(failed.join("\n    "))) }
}
