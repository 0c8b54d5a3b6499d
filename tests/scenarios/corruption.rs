//! Corruption trials: one block of one file is damaged on one or two of three members, under load.
//!
//! A seed determines the choices of a trial. Timing still varies the contents of the files, so a rerun may hit another block.

mod etcd;
mod history;
pub mod trial;
mod zookeeper;

use crate::support::{self, count};
use crate::harness::damage::Files;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use trial::{Outcome, TrialResult};

#[test]
fn etcd_cluster_survives_a_corrupt_member() {
    assert_all_serve("etcd");
}

#[test]
fn zookeeper_ensemble_survives_a_corrupt_server() {
    assert_all_serve("zookeeper");
}

fn assert_all_serve(server: &str) {
    std::thread::scope(|scope| {
        // The first seed damages a stopped member, and the second a running one.
        for trial in [1, 7].map(|seed| scope.spawn(move || run(server, seed, Files::Data))) {
            let result = trial.join().unwrap();
            assert!(result.outcome <= Outcome::HealedAtRestart, "{result}");
        }
    });
}

/// `cargo xtask prove corruption` sets the variables.
#[test]
#[ignore = "run by `cargo xtask prove corruption`"]
fn many_trials() {
    let servers = std::env::var("QUORATE_TRIAL_SERVERS").unwrap_or_else(|_| "etcd,zookeeper".to_owned());
    let mut failures = Vec::new();
    for server in servers.split(',') {
        let results = run_all(server);
        print_table(server, &results);
        if ["etcd", "zookeeper"].contains(&server) {
            failures.extend(results.iter().filter(|result| !result.is_acceptable()).map(|result| format!("{server} {result}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn run_all(server: &str) -> Vec<TrialResult> {
    let first = count("QUORATE_TRIAL_SEED", 1);
    let (next, end) = (AtomicU32::new(first), first + count("QUORATE_TRIALS", 200));
    let files = if std::env::var("QUORATE_TRIAL_FILES").is_ok_and(|files| files == "data") { Files::Data } else { Files::All };
    let results = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..count("QUORATE_TRIAL_JOBS", 4) {
            scope.spawn(|| {
                for seed in std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed)).take_while(|seed| *seed < end) {
                    let result = run(server, seed.into(), files);
                    println!("{server} {result}");
                    results.lock().unwrap().push(result);
                }
            });
        }
    });
    results.into_inner().unwrap()
}

fn run(server: &str, seed: u64, files: Files) -> TrialResult {
    match server {
        "etcd" => trial::run(etcd::start(support::Kind::Quorate, seed), seed, files),
        "go-etcd" => trial::run(etcd::start(support::Kind::Go, seed), seed, files),
        "zookeeper" => trial::run(zookeeper::start(support::zookeeper::Kind::Quorate), seed, files),
        "java-zookeeper" => trial::run(zookeeper::start(support::zookeeper::Kind::Java393), seed, files),
        _ => panic!("unknown server {server:?}: expected etcd, zookeeper, go-etcd or java-zookeeper"),
    }
}

fn print_table(server: &str, results: &[TrialResult]) {
    let mut counts: BTreeMap<Outcome, [usize; 2]> = BTreeMap::new();
    for result in results {
        counts.entry(result.outcome).or_default()[result.damage.len() - 1] += 1;
    }
    println!("\n{server:20} one damaged  two damaged");
    for (outcome, [one, two]) in counts {
        println!("{:20} {one:11}  {two:11}", format!("{outcome:?}"));
    }
}
