//! Runs one seeded schedule of faults on Quorate, on the original and on a mixed cluster, and compares what real clients see.
//!
//! ```text
//!                     ┌─▶ Quorate  ─┐   one process and one network each:
//!   coordinator ─ fault ─▶ original ─┼─▶ start clients, inject, repair, let the clients recover, check their history
//!        ▲            └─▶ mixed    ─┘
//!        └────────────── reports ◀──┘
//! ```
//!
//! The three clusters take each round at the same time, so a busy machine slows all of them. `verdict` defines failure.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `QUORATE_FAULTS_SEED` | seed of the schedule | 1 |
//! | `QUORATE_FAULTS_SECONDS` | time after which no new fault starts | 3,600 |
//! | `QUORATE_FAULTS_ONLY` | comma-separated parts of the names of the faults to run | all |

mod etcd;
mod history;
mod inject;
mod report;
mod round;
mod schedule;
mod verdict;
mod zookeeper;

use crate::support::{self, count, network};
use crate::harness::process::Process;
use report::Report;
use round::{Product, Side};
use schedule::FAULTS;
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

#[test]
#[ignore = "run by `cargo xtask prove faults`"]
fn etcd_clients_fare_no_worse_than_on_the_original() {
    if support::peer("etcd-3.5.16/etcd").is_some() && support::etcdctls().is_some() {
        run::<etcd::Etcd>();
    }
}

#[test]
#[ignore = "run by `cargo xtask prove faults`"]
fn zookeeper_clients_fare_no_worse_than_on_the_original() {
    if support::zookeeper::peers() && support::peer("curator-5.7.1").is_some() {
        run::<zookeeper::ZooKeeper>();
    }
}

fn run<P: Product>() {
    if let Some(side) = Side::ALL.into_iter().find(|side| env::var(SIDE).is_ok_and(|name| name == side.name())) {
        network::run(&P::HOSTS, || follow_orders::<P>(side));
    } else if network::is_supported() {
        coordinate(P::NAME);
    }
}

fn coordinate(product: &str) {
    let seed = count("QUORATE_FAULTS_SEED", 1);
    let duration = Duration::from_secs(count("QUORATE_FAULTS_SECONDS", 3_600).into());
    let schedule = schedule::generate(seed, &env::var("QUORATE_FAULTS_ONLY").unwrap_or_default());
    let directory = tempfile::Builder::new().prefix("quorate-faults-").tempdir().expect("create temp dir").keep();
    println!("{product}: seed {seed}, logs in {}", directory.display());
    let mut clusters = Side::ALL.map(|side| spawn_cluster(side, &directory));
    let (start, mut rounds) = (Instant::now(), Vec::new());
    for index in schedule.take_while(|_| start.elapsed() < duration) {
        let first = rounds.len();
        while rounds.len() == first || verdict::needs_repetition(&rounds, first) {
            let number = rounds.len();
            publish(&order_path(&directory, number), &index.to_string());
            let reports = Side::ALL.map(|side| await_report(&directory, side, number, &mut clusters[side as usize]));
            let round = Comparison { fault: FAULTS[index], reports };
            println!("{product}: round {number} ended at {} s: {round}", start.elapsed().as_secs());
            rounds.push(round);
        }
    }
    publish(&order_path(&directory, rounds.len()), "stop");
    support::wait("the clusters to stop", || clusters.iter_mut().all(Process::has_exited));
    let Verdict { failures, unconfirmed } = verdict::judge(&rounds);
    println!("\n{product}, seed {seed}, {} rounds\n{}", rounds.len(), verdict::table(&rounds));
    unconfirmed.iter().for_each(|harm| println!("{product}: unconfirmed: {harm}"));
    assert!(failures.is_empty(), "{product}, seed {seed}, logs in {}:\n{}", directory.display(), failures.join("\n"));
    if unconfirmed.is_empty() {
        fs::remove_dir_all(directory).expect("remove logs");
    }
}

/// Runs the current test again, as one side.
fn spawn_cluster(side: Side, directory: &Path) -> Process {
    // Linux divides the CPU among sessions, so the JVMs of one cluster cannot starve another.
    let mut command = Command::new("setsid");
    command.arg(env::current_exe().expect("path of the test binary"));
    command.args([thread::current().name().expect("test name"), "--exact", "--ignored", "--nocapture"]);
    command.env(SIDE, side.name()).env(DIRECTORY, directory).env(COORDINATOR, std::process::id().to_string());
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

fn follow_orders<P: Product>(side: Side) {
    let directory = PathBuf::from(env::var_os(DIRECTORY).expect("the coordinator sets the directory"));
    let coordinator = Path::new("/proc").join(env::var(COORDINATOR).expect("the coordinator sets its id"));
    let mut runner = round::Runner::<P>::new(side, directory.clone());
    for number in 0.. {
        let path = order_path(&directory, number);
        while !path.exists() && coordinator.exists() {
            thread::sleep(POLL_INTERVAL);
        }
        let Some(index) = fs::read_to_string(path).ok().and_then(|order| order.parse::<usize>().ok()) else { return };
        publish(&report_path(&directory, side, number), &runner.run(number, FAULTS[index]).encode());
    }
}

fn order_path(directory: &Path, number: usize) -> PathBuf {
    directory.join(format!("{number}-order"))
}

fn report_path(directory: &Path, side: Side, number: usize) -> PathBuf {
    directory.join(format!("{number}-{}-report", side.name()))
}

/// Replaces a file atomically, because another process may read it at any time.
fn publish(path: &Path, text: &str) {
    let temporary = path.with_extension("new");
    fs::write(&temporary, text).and_then(|()| fs::rename(&temporary, path)).expect("write file");
}
