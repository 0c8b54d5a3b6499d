//! Runs one seeded schedule of faults on Quorate, on the original and on a mixed cluster, and
//! compares what real clients see.
//!
//! ```text
//!                     ┌─▶ Quorate  ─┐   one process and one network each:
//!   coordinator ─ fault ─▶ original ─┼─▶ start clients, inject, repair, let the clients recover, check their history
//!        ▲            └─▶ mixed    ─┘
//!        └────────────── reports ◀──┘
//! ```
//!
//! The three clusters take each round at the same time, so a busy machine slows all of them.
//! `verdict` defines failure.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `QUORATE_FAULTS_SEED` | seed of the schedule | 1 |
//! | `QUORATE_FAULTS_SECONDS` | time after which no new fault starts | 3,600 |
//! | `QUORATE_FAULTS_ONLY` | comma-separated parts of the names of the faults to run | all |
//!
//! The harness's clients keep their own retry logic. Leases and sessions last 10 s.
//!
//! A write counts as lost if any server lacks it, which known bugs of Java can cause. To reproduce
//! ZOOKEEPER-4925, inject `FullDisk/Follower`, `Kill/Leader`, `Restart/Leader` and `Kill/Follower`,
//! in this order. `tests/zookeeper/originals/sync.rs` has the scenario for uncommitted writes,
//! under both kinds of leader.

pub mod schedule;
mod side;
mod verdict;

use crate::harness::process::{Process, publish};
use crate::harness::report::Report;
use crate::harness::{Product, for_both_products};
use crate::support::{self, network};
use schedule::FAULTS;
use side::Side;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, fs, thread};
use verdict::{Comparison, Verdict};

/// Set in a cluster's process: the name of its side.
const SIDE: &str = "QUORATE_FAULTS_SIDE";
/// Set in a cluster's process: the directory for orders, reports and logs.
const DIRECTORY: &str = "QUORATE_FAULTS_DIRECTORY";
/// Set in a cluster's process: the coordinator's process id.
const COORDINATOR: &str = "QUORATE_FAULTS_COORDINATOR";
const POLL_INTERVAL: Duration = Duration::from_millis(100);

for_both_products! {
    #[ignore = "run by `cargo xtask prove faults`"]
    clients_fare_no_worse_than_on_the_original,
}

fn clients_fare_no_worse_than_on_the_original(product: Product) {
    if let Some(side) =
        Side::ALL.into_iter().find(|side| env::var(SIDE).is_ok_and(|name| name == side.name()))
    {
        side.spec(product).enter(|| follow_orders(product, side));
    } else if product.has_original() && network::is_supported() {
        coordinate(product.select("etcd", "ZooKeeper"));
    }
}

fn coordinate(product: &str) {
    let directory = tempfile::Builder::new()
        .prefix("quorate-faults-")
        .tempdir()
        .expect("create temp dir")
        .keep();
    println!("{product}: logs in {}", directory.display());
    let mut clusters = Side::ALL.map(|side| spawn_cluster(side, &directory));
    let start = Instant::now();
    let mut rounds = Vec::new();
    for index in schedule::from_environment(&FAULTS, 3_600) {
        let first = rounds.len();
        while rounds.len() == first || verdict::needs_repetition(&rounds, first) {
            let number = rounds.len();
            publish(&order_path(&directory, number), &index.to_string());
            let reports = Side::ALL
                .map(|side| await_report(&directory, side, number, &mut clusters[side as usize]));
            let round = Comparison { fault: FAULTS[index], reports };
            println!("{product}: round {number} ended at {} s: {round}", start.elapsed().as_secs());
            rounds.push(round);
        }
    }
    publish(&order_path(&directory, rounds.len()), "stop");
    support::wait("the clusters to stop", || clusters.iter_mut().all(Process::has_exited));
    let Verdict { failures, unconfirmed } = verdict::judge(&rounds);
    println!("\n{product}, {} rounds\n{}", rounds.len(), verdict::table(&rounds));
    unconfirmed.iter().for_each(|harm| println!("{product}: unconfirmed: {harm}"));
    assert!(
        failures.is_empty(),
        "{product}, logs in {}:\n{}",
        directory.display(),
        failures.join("\n")
    );
    if unconfirmed.is_empty() {
        fs::remove_dir_all(directory).expect("remove logs");
    }
}

/// Runs the current test again, as one side.
fn spawn_cluster(side: Side, directory: &Path) -> Process {
    // Linux divides the CPU among sessions, so the JVMs of one cluster cannot starve another.
    let mut command = Command::new("setsid");
    command.arg(env::current_exe().expect("path of the test binary"));
    command.args([
        thread::current().name().expect("test name"),
        "--exact",
        "--ignored",
        "--nocapture",
    ]);
    command
        .env(SIDE, side.name())
        .env(DIRECTORY, directory)
        .env(COORDINATOR, std::process::id().to_string());
    Process::spawn(&mut command)
}

fn await_report(directory: &Path, side: Side, number: usize, cluster: &mut Process) -> Report {
    loop {
        if let Ok(text) = fs::read_to_string(report_path(directory, side, number)) {
            return Report::decode(&text);
        }
        assert!(
            !cluster.has_exited(),
            "the test of the {} cluster failed:\n{}{}",
            side.name(),
            cluster.stdout(),
            cluster.stderr()
        );
        thread::sleep(POLL_INTERVAL);
    }
}

fn follow_orders(product: Product, side: Side) {
    let directory =
        PathBuf::from(env::var_os(DIRECTORY).expect("the coordinator sets the directory"));
    let coordinator =
        Path::new("/proc").join(env::var(COORDINATOR).expect("the coordinator sets its id"));
    let mut scenario = None;
    for number in 0.. {
        let path = order_path(&directory, number);
        while !path.exists() && coordinator.exists() {
            thread::sleep(POLL_INTERVAL);
        }
        let Some(index) =
            fs::read_to_string(path).ok().and_then(|order| order.parse::<usize>().ok())
        else {
            return;
        };
        let log_prefix = format!("{}/{number}-{}", directory.display(), side.name());
        let report = side::run_round(side.spec(product), &mut scenario, FAULTS[index], &log_prefix);
        publish(&report_path(&directory, side, number), &report.encode());
    }
}

fn order_path(directory: &Path, number: usize) -> PathBuf {
    directory.join(format!("{number}-order"))
}

fn report_path(directory: &Path, side: Side, number: usize) -> PathBuf {
    directory.join(format!("{number}-{}-report", side.name()))
}
