//! Injects faults into real clusters and checks that `quorate why` reports exactly the injected
//! cause.
//!
//! `QUORATE_INCIDENTS_SEED` varies the affected member and the durations, and adds load in half of
//! the tests.

pub mod originals;
pub mod why;

use crate::harness::{
    Cluster, Cut, Fault, Load, Network, Product, Route, Spec, Writer, Writers, for_both_products,
};
use crate::support::wait;
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::thread::sleep;
use std::time::Duration;
use why::{
    Cause, assert_causes, assert_leader_loss_causes, assert_subsets_consistent, journal_dirs,
    run_why,
};

for_both_products! {
    leader_killed,
    leader_stopped,
    clock_jump_keeps_leader,
    #[ignore = "run by `cargo xtask prove incidents`"]
    leader_inbound_blocked,
    #[ignore = "run by `cargo xtask prove incidents`"]
    leader_partitioned,
    #[ignore = "run by `cargo xtask prove incidents`"]
    leader_link_flapping,
    #[ignore = "run by `cargo xtask prove incidents`"]
    leader_paused,
    #[ignore = "run by `cargo xtask prove incidents`"]
    quorum_lost,
    #[ignore = "run by `cargo xtask prove incidents`"]
    all_members_killed_at_once,
}

#[test]
fn etcd_leader_disk_stalled() {
    leader_disk_stalled(Product::Etcd);
}

#[test]
#[ignore = "its syncLimit needs an idle machine: run by `cargo xtask prove incidents`"]
fn zookeeper_leader_disk_stalled() {
    leader_disk_stalled(Product::ZooKeeper);
}

#[test]
fn etcd_leader_outbound_blocked() {
    leader_outbound_blocked(Product::Etcd);
}

#[test]
#[ignore = "its syncLimit needs an idle machine: run by `cargo xtask prove incidents`"]
fn zookeeper_leader_outbound_blocked() {
    leader_outbound_blocked(Product::ZooKeeper);
}

fn leader_killed(product: Product) {
    check(Spec::new(product), &[Cause::Killed], |cluster, leader| cluster.kill(&[leader]));
}

fn leader_stopped(product: Product) {
    check(Spec::new(product), &[Cause::Stopped], |cluster, leader| {
        drop(Fault::Restart.inject(cluster, &[leader]))
    });
}

fn leader_paused(product: Product) {
    check(quick(product), &[Cause::Paused], lasting(Fault::Pause, 5));
}

fn leader_disk_stalled(product: Product) {
    check(Spec { has_shim: true, ..quick(product) }, &[Cause::HungDisk], |cluster, leader| {
        let fault = Fault::HungDisk.inject(cluster, &[leader]);
        // The stall is detected only on a write. An etcd leader then serves from its followers'
        // disks for 10 election timeouts.
        let is_written =
            cluster.client((leader + 1) % 3, Duration::from_secs(5)).put("/key", Vec::new());
        assert!(is_written || product == Product::ZooKeeper);
        sleep(vary(product.select(12, 5)));
        // On a starved machine, each pause of the leader restarts that period.
        wait("another leader", || product == Product::ZooKeeper || cluster.leader() != leader);
        fault.repair(cluster);
    });
}

fn clock_jump_keeps_leader(product: Product) {
    let mut cluster = Cluster::start(Spec { has_shim: true, ..Spec::new(product) });
    let leader = cluster.leader();
    let dirs = journal_dirs(&cluster);
    let _step = Fault::ClockStep(product.select(3_600, -3_600)).inject(&mut cluster, &[leader]);
    wait("the clock jump to be reported", || run_why(&dirs).contains("clock jumped"));
    assert_eq!(cluster.leader(), leader);
    assert_latest_cause(&cluster, Cause::ClockJump);

    // The other members' clocks date the event.
    cluster.kill(&[leader]);
    assert_leader_loss_causes(&[Cause::Killed], &cluster.name(leader), &dirs);
}

fn leader_partitioned(product: Product) {
    check(proxied(product), &[Cause::Partitioned], lasting(Fault::Drop(Cut::Partition), 5));
}

fn leader_outbound_blocked(product: Product) {
    check(proxied(product), &[Cause::OutboundBlocked], lasting(Fault::Drop(Cut::OutboundLoss), 5));
}

/// In etcd, the fault lasts until the former leader shares its commit index, which must not look
/// like a flapping link.
fn leader_inbound_blocked(product: Product) {
    check(
        proxied(product),
        &[Cause::InboundBlocked],
        lasting(Fault::Drop(Cut::InboundLoss), product.select(12, 5)),
    );
}

fn leader_link_flapping(product: Product) {
    check(proxied(product), &[Cause::Flapping], |cluster, leader| {
        for _ in 0..4 {
            Fault::Drop(Cut::Partition).endure(cluster, &[leader], vary(3));
            sleep(vary(product.select(2, 3)));
        }
    });
}

fn quorum_lost(product: Product) {
    let mut cluster = Cluster::start(quick(product));
    let leader = cluster.leader();
    cluster.kill(&cluster.all_but(&[leader]));
    sleep(vary(4));
    assert_latest_cause(&cluster, Cause::LostQuorum);

    cluster.start_all();
    assert_leader_loss_causes(&[Cause::LostQuorum], &cluster.name(leader), &journal_dirs(&cluster));
}

fn all_members_killed_at_once(product: Product) {
    check(Spec::new(product), &[Cause::AllStopped], |cluster, _| {
        cluster.kill(&cluster.all());
        cluster.start_all();
    });
}

#[test]
fn leadership_transferred_manually() {
    check(Spec::new(Product::Etcd), &[Cause::ManualTransfer], |cluster, leader| {
        cluster.run(leader, &format!("move-leader {}", member_id(cluster, (leader + 1) % 3)));
    });
}

#[test]
#[ignore = "run by `cargo xtask prove incidents`"]
fn leader_removed() {
    check(Spec::new(Product::Etcd), &[Cause::Removed], |cluster, leader| {
        let command = format!("member remove {}", member_id(cluster, leader));
        // As in etcd, removal requires all members to have been connected for 5 s.
        wait("the leader to be removed", || {
            cluster.try_run(&[(leader + 1) % 3], &command).status.success()
        });
    });
}

#[test]
#[ignore = "run by `cargo xtask prove incidents`"]
fn leader_disk_full() {
    check(
        Spec { has_shim: true, ..Spec::new(Product::Etcd) },
        &[Cause::FullDisk],
        |cluster, leader| {
            let fault = Fault::FullDisk.inject(cluster, &[leader]);
            // The shim intercepts libc's `pwrite64`. Entries of 4 KiB or more bypass it through a
            // raw `pwritev`.
            wait("the leader to run out of disk space", || {
                cluster.run((leader + 1) % 3, &format!("put key {}", "x".repeat(4_000)));
                cluster.log(leader).contains("has a full disk")
            });
            wait("the suspension", || cluster.log(leader).contains("taking no entries"));
            // As under a quota, the file system still reports free space.
            assert!(!cluster.log(leader).contains("has disk space again"));

            // The shim denies even the reserve, so the journal is written only now.
            fault.repair(cluster);
            wait("the end of the suspension", || {
                cluster.log(leader).contains("taking entries again")
            });
        },
    );
}

#[test]
#[ignore = "run by `cargo xtask prove incidents`"]
fn leader_killed_with_corrupt_wal() {
    check(Spec::new(Product::Etcd), &[Cause::Killed, Cause::Corrupt], |cluster, leader| {
        Writer::new(cluster, leader, Load::LIGHT).write(2);
        cluster.kill(&[leader]);

        // Without its vote, the member cannot repair itself.
        let dir = cluster.members.dir(leader).join("member");
        let segment = fs::read_dir(dir.join("wal")).unwrap().next().unwrap().unwrap().path();
        for file in [segment, dir.join("wal-summary")] {
            fs::write(file, "garbage").unwrap();
        }
        cluster.spawn(&[leader]);
        cluster.wait_for_exit(&[leader]);
    });
}

#[test]
#[ignore = "run by `cargo xtask prove incidents`"]
fn election_timeout_too_short_for_network() {
    let spec = Spec {
        flags: &["--election-timeout=500", "--heartbeat-interval=50"],
        ..proxied(Product::Etcd)
    };
    check(spec, &[Cause::SlowNetwork], |cluster, _| {
        Fault::Delay(700).endure(cluster, &[0, 1, 2], vary(12))
    });
}

/// ZooKeeper's followers time out after one second without a message from the leader.
fn quick(product: Product) -> Spec<'static> {
    Spec { settings: &["syncLimit=5"], ..Spec::new(product) }
}

fn proxied(product: Product) -> Spec<'static> {
    Spec { network: Network::Proxy, ..quick(product) }
}

fn lasting(fault: Fault, seconds: u64) -> impl FnOnce(&mut Cluster, usize) {
    move |cluster, leader| fault.endure(cluster, &[leader], vary(seconds))
}

/// Applies `incident` to the leader and checks that `quorate why` reports `causes`. In a mixed
/// cluster, the last member leads.
fn check(spec: Spec<'_>, causes: &[Cause], incident: impl FnOnce(&mut Cluster, usize)) {
    spec.run(|mut cluster| {
        // In ZooKeeper, the lowest id wins no election.
        let varied =
            spec.product.select(choose("leader", 3), choose("leader", 2).map(|choice| choice + 1));
        if let Some(leader) = if spec.originals.is_empty() { varied } else { Some(2) } {
            move_leader(&mut cluster, leader);
        }
        let leader = cluster.wait_until_serving();
        let load = Load { route: Route::Roaming, ..Load::LIGHT };
        let writers =
            (choose("writes", 2) == Some(1)).then(|| Writers::start(&cluster, &[0], load));

        incident(&mut cluster, leader);
        assert_leader_loss_causes(causes, &cluster.name(leader), &journal_dirs(&cluster));
        drop(writers);
        assert_subsets_consistent(causes, &cluster.name(leader), &journal_dirs(&cluster));
    });
}

fn assert_latest_cause(cluster: &Cluster, cause: Cause) {
    let dirs = journal_dirs(cluster);
    assert_causes(
        &[cause],
        run_why(&dirs).split("\n\n").last().expect("output has an explanation"),
        &dirs,
    );
}

fn move_leader(cluster: &mut Cluster, target: usize) {
    wait("the leadership to move", || {
        let leader = cluster.leader();
        if leader != target && cluster.product == Product::Etcd {
            cluster.try_run(&[leader], &format!("move-leader {}", member_id(cluster, target)));
        } else if leader != target {
            let stop = Fault::Restart.inject(cluster, &[leader]);
            cluster.leader();
            stop.repair(cluster);
            cluster.wait_until_serving();
        }
        leader == target
    });
}

fn member_id(cluster: &Cluster, member: usize) -> String {
    format!(
        "{:x}",
        cluster.members.etcd().members[member].status().expect("member reports status").id
    )
}

/// One to two times `seconds`.
fn vary(seconds: u64) -> Duration {
    Duration::from_secs(seconds) * (4 + choose("length", 5).unwrap_or(0) as u32) / 4
}

/// A number below `bound` that depends on the seed and the test, or `None` without a seed.
fn choose(label: &str, bound: u64) -> Option<usize> {
    let mut hasher = DefaultHasher::new();
    (std::env::var("QUORATE_INCIDENTS_SEED").ok()?, std::thread::current().name(), label)
        .hash(&mut hasher);
    Some((hasher.finish() % bound) as usize)
}
