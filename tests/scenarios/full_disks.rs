//! Clusters whose disks fill up. Each member has a small file system of its own.

use crate::support::random::RequestRng;
use crate::support::small_disk::SmallDisk;
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{Addresses, Cluster, Kind, count, network, quorate_binary, stderr_text, wait};
use serde_json::Value;
use std::net::TcpStream;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use std::{fs, thread};

const DISK_MEBIBYTES: u32 = 128;
const VALUE_BYTES: usize = 100_000;

fn quorate(arguments: &[&str]) -> Output {
    Command::new(quorate_binary()).args(arguments).output().expect("run quorate")
}

fn stdout(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// One value that holds a number, and is overwritten with ever higher ones.
#[derive(Default)]
struct Counter {
    is_zookeeper: bool,
    endpoints: Vec<String>,
    attempted: AtomicU64,
    acknowledged: AtomicU64,
    writes: AtomicU64,
}

impl Counter {
    fn write(&self) -> Output {
        let number = self.attempted.fetch_add(1, Relaxed) + 1;
        let (value, all) = (number.to_string() + &" ".repeat(VALUE_BYTES), self.endpoints.join(","));
        let output = if self.is_zookeeper {
            quorate(&["zk", "set", "/", &value, "--servers", &all, "--timeout=2"])
        } else {
            quorate(&["put", "counter", &value, "--endpoints", &all, "--timeout=2"])
        };
        if output.status.success() {
            self.acknowledged.store(number, Relaxed);
            self.writes.fetch_add(1, Relaxed);
        }
        output
    }

    fn read(&self, endpoint: &str) -> Option<u64> {
        let output = if self.is_zookeeper {
            quorate(&["zk", "get", "/", "--servers", endpoint])
        } else {
            quorate(&["get", "counter", "--print-value-only", "--endpoints", endpoint])
        };
        stdout(&output).trim().parse().ok()
    }

    fn wait_for_writes(&self, count: u64) {
        let target = self.writes.load(Relaxed) + count;
        wait(&format!("{count} writes"), || self.writes.load(Relaxed) >= target);
    }

    /// Waits until a member refuses connections, and the verdict of the others gives the reason.
    fn wait_until_withdrawn(&self, index: usize) {
        wait("a closed port", || TcpStream::connect(self.endpoints[index].trim_start_matches("http://")).is_err());
        let other = &self.endpoints[(index + 1) % self.endpoints.len()];
        wait("the reason", || {
            stdout(&quorate(&["status", "--endpoints", other])).contains("takes no entries and serves no clients")
        });
    }

    /// Waits until every member has the last acknowledged write, without writing.
    fn wait_until_readable(&self) {
        for endpoint in &self.endpoints {
            wait(&format!("the last write on {endpoint}"), || self.read(endpoint) >= Some(self.acknowledged.load(Relaxed)));
        }
    }
}

/// Sets its flag when dropped, also by a panic.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Fills one disk or all under load, restarts all members on the full disks, and frees the space.
fn run_trial(trial: u32, counter: &Counter, disks: &[SmallDisk], restart: impl FnOnce()) {
    let (mut rng, is_stopped) = (RequestRng(0x9e37_79b9 * u64::from(trial + 1)), AtomicBool::new(false));
    let full = if trial.is_multiple_of(2) { disks } else { std::slice::from_ref(&disks[rng.below(3) as usize]) };
    println!("trial {trial}: {} full disks", full.len());
    thread::scope(|scope| {
        let _stop = StopOnDrop(&is_stopped);
        scope.spawn(|| std::iter::repeat_with(|| counter.write()).find(|_| is_stopped.load(Relaxed)));
        counter.wait_for_writes(1 + rng.below(20));
        full.iter().for_each(SmallDisk::fill);
        if full.len() == 1 {
            // More than the full member's reserve.
            counter.wait_for_writes(100);
            let index = disks.iter().position(|disk| disk.0 == full[0].0).expect("one of the disks");
            counter.wait_until_withdrawn(index);
        } else {
            thread::sleep(Duration::from_millis(rng.below(4_000)));
        }
    });
    restart();
    full.iter().for_each(SmallDisk::free);
    counter.wait_until_readable();
    wait("a write", || counter.write().status.success());
    counter.wait_until_readable();
}

fn start_etcd() -> (Cluster, Vec<SmallDisk>, Counter) {
    let mut cluster = Cluster::assemble(&[Kind::Quorate; 3], &["m1", "m2", "m3"].map(Addresses::of_host), &[], &[]);
    let disks = cluster.members.iter().map(|member| SmallDisk::mount(member.data_dir(), DISK_MEBIBYTES)).collect();
    cluster.respawn_all();
    let counter = Counter { endpoints: cluster.endpoints(), ..Counter::default() };
    (cluster, disks, counter)
}

fn restart_etcd(cluster: &mut Cluster) {
    assert!(cluster.members.iter_mut().all(|member| !member.has_exited()));
    cluster.kill_all();
    cluster.members.iter_mut().for_each(|member| member.spawn());
    let all = cluster.endpoints().join(",");
    wait_until_running(&["status", "-w", "json", "--endpoints", &all]);
}

/// A member with a full disk may have closed its client port, so only the verdict shows that it has started.
fn wait_until_running(status_command: &[&str]) {
    wait("a start", || {
        let status = serde_json::from_slice::<Value>(&quorate(status_command).stdout).unwrap_or_default();
        let has_reported = |member: &Value| member["disk_free_bytes"].is_u64();
        let verdict = status[0].get("Verdict").unwrap_or(&status[0]["verdict"]);
        verdict["members"].as_array().is_some_and(|members| members.len() == 3 && members.iter().all(has_reported))
    });
}

#[test]
fn etcd_survives_disks_that_another_program_fills() {
    network::run(&["m1", "m2", "m3"], || {
        for trial in 0..count("QUORATE_FULL_DISKS", 2) {
            let (mut cluster, disks, counter) = start_etcd();
            run_trial(trial, &counter, &disks, || restart_etcd(&mut cluster));
        }
    });
}

#[test]
fn zookeeper_survives_disks_that_another_program_fills() {
    network::run(&["z1", "z2", "z3"], || {
        for trial in 0..count("QUORATE_FULL_DISKS", 2) {
            let mut ensemble = Ensemble::prepare(&[zookeeper::Kind::Quorate; 3], &Setup::default());
            let disks: Vec<_> =
                ensemble.servers.iter().map(|server| SmallDisk::mount(server.dir.clone(), DISK_MEBIBYTES)).collect();
            (1..).zip(&disks).for_each(|(id, disk)| fs::write(disk.0.join("myid"), format!("{id}")).expect("write myid"));
            ensemble.respawn_all();
            let endpoints = ensemble.servers.iter().map(|server| server.address()).collect();
            run_trial(trial, &Counter { is_zookeeper: true, endpoints, ..Counter::default() }, &disks, || {
                assert!(ensemble.servers.iter_mut().all(|server| !server.has_exited()));
                ensemble.kill_all();
                ensemble.servers.iter_mut().for_each(|server| server.spawn());
                let all: Vec<_> = ensemble.servers.iter().map(|server| server.address()).collect();
                wait_until_running(&["status", "-w", "json", "--endpoints", &all.join(",")]);
            });
        }
    });
}

#[test]
fn history_that_fills_all_disks_stops_only_writes_until_a_compaction() {
    network::run(&["m1", "m2", "m3"], || {
        let (mut cluster, disks, counter) = start_etcd();
        let (all, is_rejected) = (counter.endpoints.join(","), |output: Output| stderr_text(&output).contains("space exceeded"));
        assert!((0..2_000).any(|_| is_rejected(counter.write())));
        wait("the verdict", || stdout(&quorate(&["status", "--endpoints", &all])).contains("compact the history"));
        let why: Vec<_> = ["why"].into_iter().chain(disks.iter().map(|disk| disk.0.to_str().expect("UTF-8 path"))).collect();
        wait("the explanation", || stdout(&quorate(&why)).contains("been full since"));
        restart_etcd(&mut cluster);
        counter.wait_until_readable();
        compact(&all);
        wait("a write", || counter.write().status.success());
        counter.wait_until_readable();
    });
}

#[test]
fn suspended_member_returns_after_a_compaction_whose_snapshot_does_not_fit_beside_its_data() {
    network::run(&["m1", "m2", "m3"], || {
        let mut cluster = Cluster::assemble(&[Kind::Quorate; 3], &["m1", "m2", "m3"].map(Addresses::of_host), &[], &[]);
        let _disk = SmallDisk::mount(cluster.members[0].data_dir(), DISK_MEBIBYTES);
        cluster.respawn_all();
        let counter = Counter { endpoints: cluster.endpoints(), ..Counter::default() };
        let healthy = &counter.endpoints[1];
        for number in 0..80 {
            assert!(
                quorate(&["put", &format!("live/{number}"), &"v".repeat(VALUE_BYTES), "--endpoints", healthy]).status.success()
            );
        }

        let is_closed = || TcpStream::connect(counter.endpoints[0].trim_start_matches("http://")).is_err();
        assert!(std::iter::repeat_with(|| counter.write()).take(2_000).any(|_| is_closed()));
        compact(healthy);
        counter.wait_until_readable();
    });
}

fn compact(endpoints: &str) {
    let response = quorate(&["get", "none", "-w", "json", "--endpoints", endpoints]);
    let revision = serde_json::from_slice::<Value>(&response.stdout).expect("valid JSON")["header"]["revision"].to_string();
    assert!(quorate(&["compact", &revision, "--endpoints", endpoints]).status.success());
}
