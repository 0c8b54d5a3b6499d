//! Runs the explorer (`crates/tools/explore`).

use crate::shell::{cargo, run};
use anyhow::{Result, anyhow};
use std::thread;
use std::time::Duration;

const PROTOCOLS: [&str; 2] = ["raft", "zab"];

/// The number of clusters in CI's guided search of each protocol. A count makes the result the same
/// on every machine.
const CI_CLUSTERS: &str = "300";

/// Runs `cargo xtask explore`: the explorer with these arguments, or without any, CI's searches.
pub(crate) fn command(arguments: &[String]) -> Result<()> {
    if arguments.is_empty() {
        fixed_search()
    } else {
        explore(&arguments.iter().map(String::as_str).collect::<Vec<_>>())
    }
}

/// Tries every single deviation, and a fixed set of random clusters.
pub(crate) fn fixed_search() -> Result<()> {
    for_each_protocol(|protocol| {
        explore(&[protocol, "exhaustive"])?;
        explore(&[protocol, "guided", "--seed", "1", "--clusters", CI_CLUSTERS])
    })
}

/// Runs the guided search of each protocol for `duration`.
pub(crate) fn random_search(seed: u32, duration: Duration) -> Result<()> {
    let seed = seed.to_string();
    let seconds = duration.as_secs().max(1).to_string();
    for_each_protocol(|protocol| {
        explore(&[protocol, "nearby", "--seed", &seed])?;
        explore(&[protocol, "guided", "--seed", &seed, "--for", &seconds])
    })
}

/// Checks that the explorer finds the mutants in the patched copy that `cargo_options` selects.
pub(crate) fn find_mutants(cargo_options: &[&str]) -> Result<()> {
    let options = [cargo_options, &["--features", "mutants"]].concat();
    for_each_protocol(|protocol| explore_with(&options, &[protocol, "mutants"]))
}

/// Runs the searches side by side, because each uses one core.
fn for_each_protocol(search: impl Fn(&str) -> Result<()> + Sync) -> Result<()> {
    thread::scope(|scope| {
        let searches = PROTOCOLS.map(|protocol| scope.spawn(|| search(protocol)));
        searches.into_iter().try_for_each(|search| {
            search.join().unwrap_or_else(|_| Err(anyhow!("thread panicked")))
        })
    })
}

fn explore(arguments: &[&str]) -> Result<()> {
    explore_with(&[], arguments)
}

fn explore_with(cargo_options: &[&str], arguments: &[&str]) -> Result<()> {
    run(cargo("run")
        .args(["--profile", "explore", "--package", "explore"])
        .args(cargo_options)
        .arg("--")
        .args(arguments))
}
