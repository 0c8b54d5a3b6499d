//! Corruption trials: one block of one file is damaged on one or two of three members, under load.
//!
//! A seed determines the choices of a trial. Timing still varies the contents of the files, so a
//! rerun may hit another block.
//!
//! A trial damages a random 4 KiB block on one or two of three real members, running or killed,
//! under a light load. It flips a bit, or writes zeros, random bytes or another block. Every
//! serving member's values are checked against the acknowledged writes, before and after a restart
//! of all members. In between, Quorate's directories must pass `quorate verify`.
//!
//! The originals have different files, so their rates of failure are not directly comparable;
//! `--files data` hits only logs, snapshots and data files.

mod trial;

use crate::harness::damage::Files;
use crate::harness::{Cluster, Product, Spec, for_both_products};
use crate::support::count;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use trial::{Outcome, TrialResult};

for_both_products!(cluster_survives_a_corrupt_member);

fn cluster_survives_a_corrupt_member(product: Product) {
    let server = product.select("etcd", "zookeeper");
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
    let servers =
        std::env::var("QUORATE_TRIAL_SERVERS").unwrap_or_else(|_| "etcd,zookeeper".to_owned());
    let mut failures = Vec::new();
    for server in servers.split(',') {
        let results = run_all(server);
        print_table(server, &results);
        if ["etcd", "zookeeper"].contains(&server) {
            failures.extend(
                results
                    .iter()
                    .filter(|result| !result.is_acceptable())
                    .map(|result| format!("{server} {result}")),
            );
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn run_all(server: &str) -> Vec<TrialResult> {
    let first = count("QUORATE_TRIAL_SEED", 1);
    let next = AtomicU32::new(first);
    let end = first + count("QUORATE_TRIALS", 200);
    let files = if std::env::var("QUORATE_TRIAL_FILES").is_ok_and(|files| files == "data") {
        Files::Data
    } else {
        Files::All
    };
    let results = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..count("QUORATE_TRIAL_JOBS", 4) {
            scope.spawn(|| {
                for seed in std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed))
                    .take_while(|seed| *seed < end)
                {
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
    let product = if server.ends_with("etcd") { Product::Etcd } else { Product::ZooKeeper };
    let flags = &[
        "--snapshot-count=50",
        "--experimental-snapshot-catchup-entries=10",
        "--scrub-interval=1s",
        "--threads=1",
    ];
    let settings = &[
        "snapCount=100",
        "autopurge.purgeInterval=1",
        "quorate.scrub.intervalMs=1000",
        "threads=1",
    ];
    let cluster = Cluster::start(match server {
        "etcd" | "zookeeper" => Spec { flags, settings, ..Spec::new(product) },
        "go-etcd" | "java-zookeeper" => {
            Spec { flags: &flags[..1], settings, originals: &[0, 1, 2], ..Spec::new(product) }
        }
        _ => {
            panic!("unknown server {server:?}: expected etcd, zookeeper, go-etcd or java-zookeeper")
        }
    });

    // Fill a WAL segment, so that compaction removes a file. This is too expensive for every trial.
    if product == Product::Etcd && seed.is_multiple_of(15) {
        let mut client = cluster.client(0, Duration::from_secs(60));
        // The deletion of a missing key takes space only in the WAL.
        let is_segment = |entry: &std::fs::DirEntry| {
            entry.path().extension().is_none_or(|extension| extension != "tmp")
        };
        let segments = || {
            cluster
                .members
                .dir(0)
                .join("member/wal")
                .read_dir()
                .unwrap()
                .flatten()
                .filter(is_segment)
                .count()
        };
        assert!((0..200).map(|_| client.write(&"x".repeat(1 << 20), None)).any(|_| segments() > 1));
    }
    trial::run(cluster, seed, files)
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
