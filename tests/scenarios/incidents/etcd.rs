//! Incidents in etcd clusters.

use super::fault_injector::FaultInjector;
use super::network::{self, Direction, partition};
use super::variation::{BackgroundWrites, choose};
use super::{Cause, assert_causes, assert_leader_loss_causes, assert_subsets_consistent, hold_fault, run_why};
use crate::harness::proxy::{Flow, MEMBERS, OPEN};
use crate::support::{Cluster, Kind, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

const ALL_QUORATE: [Kind; 3] = [Kind::Quorate; 3];

/// Returns the data directories of the Quorate members. Go members keep no journal.
pub fn journal_dirs(cluster: &Cluster) -> Vec<PathBuf> {
    cluster.members.iter().filter(|member| member.kind == Kind::Quorate).map(|member| member.data_dir()).collect()
}

/// Applies `incident` to the leader and checks that `quorate why` reports `causes`.
pub fn check_incident(cluster: &mut Cluster, causes: &[Cause], incident: impl FnOnce(&mut Cluster, usize)) {
    let leader = choose_leader(cluster);
    let writes = BackgroundWrites::start(&["put", "load", "1", "--endpoints", &cluster.endpoints().join(",")]);
    incident(cluster, leader);
    let (name, journal_dirs) = (cluster.members[leader].name.clone(), journal_dirs(cluster));
    assert_leader_loss_causes(causes, &name, &journal_dirs);
    drop(writes);
    assert_subsets_consistent(causes, &name, &journal_dirs);
}

/// In an all-Quorate cluster, moves leadership to a member chosen by the variation. Returns the leader.
fn choose_leader(cluster: &Cluster) -> usize {
    let leader = cluster.leader();
    let chosen = (leader + choose("leader", 3) as usize) % 3;
    if chosen == leader || cluster.members.iter().any(|member| member.kind != Kind::Quorate) {
        return leader;
    }
    try_move_leader(cluster, leader, chosen);
    // On a busy machine, a different member may have won.
    cluster.leader()
}

pub fn quorate(args: &[&str]) {
    let output = Command::new(quorate_binary()).args(args).output().expect("run quorate");
    assert!(output.status.success(), "{args:?}: {}", stderr_text(&output));
}

pub fn move_leader(cluster: &Cluster, leader: usize, to: usize) {
    let output = try_move_leader(cluster, leader, to);
    assert!(output.status.success(), "{}", stderr_text(&output));
}

/// Like [`move_leader`], but tolerates failure, since the leader may have changed.
pub fn try_move_leader(cluster: &Cluster, leader: usize, to: usize) -> Output {
    let target = format!("{:x}", cluster.members[to].status().expect("member reports status").id);
    let mut etcdctl = Command::new(quorate_binary());
    etcdctl.arg0("etcdctl").args(["move-leader", &target, "--endpoints", &cluster.members[leader].client]);
    etcdctl.output().expect("run etcdctl")
}

/// Suspends a process temporarily with SIGSTOP.
pub fn pause(pid: u32, seconds: u64) {
    signal(pid, Signal::STOP);
    hold_fault(seconds);
    signal(pid, Signal::CONT);
}

#[test]
fn leader_killed() {
    check_incident(&mut Cluster::start(&ALL_QUORATE), &[Cause::Killed], |cluster, leader| cluster.members[leader].kill());
}

#[test]
fn leader_stopped() {
    check_incident(&mut Cluster::start(&ALL_QUORATE), &[Cause::Stopped], |cluster, leader| {
        signal(cluster.members[leader].pid(), Signal::TERM);
        wait("the leader to exit", || cluster.members[leader].has_exited());
    });
}

#[test]
fn leadership_transferred_manually() {
    check_incident(&mut Cluster::start(&ALL_QUORATE), &[Cause::ManualTransfer], |cluster, leader| {
        move_leader(cluster, leader, (leader + 1) % 3)
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_paused() {
    check_incident(&mut Cluster::start(&ALL_QUORATE), &[Cause::Paused], |cluster, leader| {
        pause(cluster.members[leader].pid(), 4)
    });
}

#[test]
fn leader_disk_stalled() {
    let injector = FaultInjector::new();
    let environment = injector.environment();
    let environment: Vec<(&str, &str)> = environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    check_incident(&mut Cluster::start_with(&ALL_QUORATE, &[], &environment), &[Cause::HungDisk], |cluster, leader| {
        injector.stall_disk(cluster.members[leader].pid());
        // The stall is detected only on a write.
        quorate(&["put", "key", "value", "--endpoints", &cluster.members[(leader + 1) % 3].client]);
        // The leader serves from its followers' disks for 10 election timeouts.
        hold_fault(12);
        injector.release_disks();
    });
}

#[test]
fn clock_jump_keeps_leader() {
    let injector = FaultInjector::new();
    let environment = injector.environment();
    let environment: Vec<(&str, &str)> = environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    let mut cluster = Cluster::start_with(&ALL_QUORATE, &[], &environment);
    let (leader, journal_dirs) = (cluster.leader(), journal_dirs(&cluster));
    injector.shift_clock(cluster.members[leader].pid(), 3_600);
    wait("the clock jump to be reported", || run_why(&journal_dirs).contains("clock jumped"));
    assert_eq!(cluster.leader(), leader);
    let explanation = run_why(&journal_dirs);
    assert_causes(&[Cause::ClockJump], explanation.split("\n\n").last().expect("output has an explanation"), &journal_dirs);
    // Kill the leader while its clock is an hour ahead. The other members' clocks date the event.
    cluster.members[leader].kill();
    assert_leader_loss_causes(&[Cause::Killed], &cluster.members[leader].name, &journal_dirs);
}

fn check_partition(direction: Direction, cause: Cause) {
    let (mut cluster, network) = network::cluster(&ALL_QUORATE, &[]);
    check_incident(&mut cluster, &[cause], |_, leader| {
        partition(&network, leader, direction);
        hold_fault(4);
        network.set(OPEN);
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_partitioned() {
    check_partition(Direction::Both, Cause::Partitioned);
}

#[test]
fn leader_outbound_blocked() {
    check_partition(Direction::Outbound, Cause::OutboundBlocked);
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_inbound_blocked() {
    check_partition(Direction::Inbound, Cause::InboundBlocked);
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_link_flapping() {
    let (mut cluster, network) = network::cluster(&ALL_QUORATE, &[]);
    check_incident(&mut cluster, &[Cause::Flapping], |_, leader| {
        for _ in 0..4 {
            partition(&network, leader, Direction::Both);
            hold_fault(3);
            network.set(OPEN);
            hold_fault(2);
        }
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn quorum_lost() {
    let mut cluster = Cluster::start(&ALL_QUORATE);
    let (leader, journal_dirs) = (cluster.leader(), journal_dirs(&cluster));
    for other in (0..3).filter(|&other| other != leader) {
        cluster.members[other].kill();
    }
    hold_fault(4);
    assert_causes(
        &[Cause::LostQuorum],
        run_why(&journal_dirs).split("\n\n").last().expect("output has an explanation"),
        &journal_dirs,
    );
    cluster.respawn_all();
    let name = &cluster.members[leader].name;
    assert_leader_loss_causes(&[Cause::LostQuorum], name, &journal_dirs);
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn all_members_killed_at_once() {
    check_incident(&mut Cluster::start(&ALL_QUORATE), &[Cause::AllStopped], |cluster, _| {
        cluster.kill_all();
        cluster.respawn_all();
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_removed() {
    check_incident(&mut Cluster::start(&ALL_QUORATE), &[Cause::Removed], |cluster, leader| {
        let member = &cluster.members[leader];
        let id = format!("{:x}", member.status().expect("member reports status").id);
        let mut etcdctl = Command::new(quorate_binary());
        let other = &cluster.members[(leader + 1) % 3].client;
        etcdctl.arg0("etcdctl").args(["member", "remove", &id, "--endpoints", other]);
        // As in etcd, removal requires all members to have been connected for 5 s.
        wait("the leader to be removed", || etcdctl.output().expect("run etcdctl").status.success());
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_disk_full() {
    let injector = FaultInjector::new();
    let environment = injector.environment();
    let environment: Vec<(&str, &str)> = environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    check_incident(&mut Cluster::start_with(&ALL_QUORATE, &[], &environment), &[Cause::FullDisk], |cluster, leader| {
        injector.fill_disk(cluster.members[leader].pid());
        // The injector intercepts libc's `pwrite64`. Entries of 4 KiB or more bypass it through a raw `pwritev`.
        let (other, value) = (cluster.members[(leader + 1) % 3].client.clone(), "x".repeat(4_000));
        wait("the leader to run out of disk space", || {
            quorate(&["put", "key", &value, "--endpoints", &other]);
            cluster.members[leader].log_contains(&["has a full disk"])
        });
        wait("the suspension", || cluster.members[leader].log_contains(&["taking no entries"]));
        // As under a quota, the file system still reports free space.
        assert!(!cluster.members[leader].log_contains(&["has disk space again"]));
        // The injector denies even the reserve, so the journal is written only now.
        injector.release_disks();
        wait("the end of the suspension", || cluster.members[leader].log_contains(&["taking entries again"]));
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_killed_with_corrupt_wal() {
    check_incident(&mut Cluster::start(&ALL_QUORATE), &[Cause::Killed, Cause::Corrupt], |cluster, leader| {
        quorate(&["put", "key", "value", "--endpoints", &cluster.members[leader].client]);
        quorate(&["put", "key", "other", "--endpoints", &cluster.members[leader].client]);
        let member = &mut cluster.members[leader];
        member.kill();
        let log = fs::read_dir(member.data_dir().join("member/wal"))
            .expect("list WAL directory")
            .flatten()
            .next()
            .expect("WAL has a segment")
            .path();
        // Without its vote, the member cannot repair itself.
        for file in [log, member.data_dir().join("member/wal-summary")] {
            fs::write(file, "garbage").expect("corrupt file");
        }
        member.spawn();
        wait("startup to fail", || member.has_exited());
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn election_timeout_too_short_for_network() {
    let (mut cluster, network) = network::cluster(&ALL_QUORATE, &["--election-timeout=500", "--heartbeat-interval=50"]);
    check_incident(&mut cluster, &[Cause::SlowNetwork], |_, _| {
        let slow = Flow::Slow(Duration::from_millis(700));
        let mut flows = OPEN;
        (0..MEMBERS).flat_map(|from| (0..MEMBERS).map(move |to| (from, to))).for_each(|(from, to)| flows[from][to] = slow);
        network.set(flows);
        hold_fault(12);
        network.set(OPEN);
    });
}
