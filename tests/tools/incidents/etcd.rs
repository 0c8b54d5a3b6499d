//! Incidents in etcd clusters.

use super::network::{self, Way, cut};
use super::saboteur::Saboteur;
use super::variation::{Writes, drawn};
use super::{Cause, assert_end_names, assert_names, assert_part_is_true, told, while_it_lasts};
use crate::etcd::under_load::chaos::proxy::{Flow, MEMBERS, OPEN};
use crate::support::{Cluster, Kind, said, signal, wait};
use rustix::process::Signal;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

const OURS: [Kind; 3] = [Kind::Quorate; 3];

/// Returns the data directories of the Quorate members. Go members keep no journal.
pub fn folders(cluster: &Cluster) -> Vec<PathBuf> {
    cluster.members.iter().filter(|member| member.kind == Kind::Quorate).map(|member| member.data_dir()).collect()
}

/// Applies `incident` to the leader and checks that `quorate why` reports `causes`.
pub fn tells(cluster: &mut Cluster, causes: &[Cause], incident: impl FnOnce(&mut Cluster, usize)) {
    let leader = chosen_leader(cluster);
    let writes = Writes::start(&["put", "load", "1", "--endpoints", &cluster.endpoints().join(",")]);
    incident(cluster, leader);
    let (name, folders) = (cluster.members[leader].name.clone(), folders(cluster));
    assert_end_names(causes, &name, &folders);
    drop(writes);
    assert_part_is_true(causes, &name, &folders);
}

/// In an all-Quorate cluster, moves leadership to a member chosen by the variation. Returns the leader.
fn chosen_leader(cluster: &Cluster) -> usize {
    let leader = cluster.leader();
    let chosen = (leader + drawn("leader", 3) as usize) % 3;
    if chosen == leader || cluster.members.iter().any(|member| member.kind != Kind::Quorate) {
        return leader;
    }
    try_to_move(cluster, leader, chosen);
    // On a busy machine, a different member may have won.
    cluster.leader()
}

pub fn quorate(words: &[&str]) {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate")).args(words).output().expect("run quorate");
    assert!(output.status.success(), "{words:?}: {}", said(&output));
}

pub fn move_leader(cluster: &Cluster, leader: usize, to: usize) {
    let output = try_to_move(cluster, leader, to);
    assert!(output.status.success(), "{}", said(&output));
}

/// Like [`move_leader`], but tolerates failure, since the leader may have changed.
pub fn try_to_move(cluster: &Cluster, leader: usize, to: usize) -> Output {
    let target = format!("{:x}", cluster.members[to].status().expect("member reports status").id);
    let mut etcdctl = Command::new(env!("CARGO_BIN_EXE_quorate"));
    etcdctl.arg0("etcdctl").args(["move-leader", &target, "--endpoints", &cluster.members[leader].client]);
    etcdctl.output().expect("run etcdctl")
}

/// Suspends a process temporarily with SIGSTOP.
pub fn pause(pid: u32, seconds: u64) {
    signal(pid, Signal::STOP);
    while_it_lasts(seconds);
    signal(pid, Signal::CONT);
}

#[test]
fn a_killed_leader() {
    tells(&mut Cluster::start(&OURS), &[Cause::Killed], |cluster, leader| cluster.members[leader].kill());
}

#[test]
fn a_leader_that_was_told_to_stop() {
    tells(&mut Cluster::start(&OURS), &[Cause::Stopped], |cluster, leader| {
        signal(cluster.members[leader].pid(), Signal::TERM);
        wait("the leader to exit", || cluster.members[leader].has_ended());
    });
}

#[test]
fn leadership_that_was_moved_by_hand() {
    tells(&mut Cluster::start(&OURS), &[Cause::Moved], |cluster, leader| move_leader(cluster, leader, (leader + 1) % 3));
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_that_was_paused() {
    tells(&mut Cluster::start(&OURS), &[Cause::Paused], |cluster, leader| pause(cluster.members[leader].pid(), 4));
}

#[test]
fn a_leader_whose_disk_hangs() {
    let saboteur = Saboteur::new();
    let environment = saboteur.environment();
    let environment: Vec<(&str, &str)> = environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    tells(&mut Cluster::start_with(&OURS, &[], &environment), &[Cause::HungDisk], |cluster, leader| {
        saboteur.hang_disk_of(cluster.members[leader].pid());
        // The stall is detected only on a write.
        quorate(&["put", "key", "value", "--endpoints", &cluster.members[(leader + 1) % 3].client]);
        while_it_lasts(3);
        saboteur.release_disks();
    });
}

#[test]
fn a_clock_that_was_set_changes_no_leader() {
    let saboteur = Saboteur::new();
    let environment = saboteur.environment();
    let environment: Vec<(&str, &str)> = environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    let mut cluster = Cluster::start_with(&OURS, &[], &environment);
    let (leader, folders) = (cluster.leader(), folders(&cluster));
    saboteur.set_clock_of(cluster.members[leader].pid(), 3_600);
    wait("the clock jump to be reported", || told(&folders).contains("clock jumped"));
    assert_eq!(cluster.leader(), leader);
    let story = told(&folders);
    assert_names(&[Cause::ClockSet], story.split("\n\n").last().expect("output has an explanation"), &folders);
    // Kill the leader while its clock is an hour ahead. The other members' clocks date the event.
    cluster.members[leader].kill();
    assert_end_names(&[Cause::Killed], &cluster.members[leader].name, &folders);
}

fn cut_off(way: Way, cause: Cause) {
    let (mut cluster, network) = network::cluster(&OURS, &[]);
    tells(&mut cluster, &[cause], |_, leader| {
        cut(&network, leader, way);
        while_it_lasts(4);
        network.set(OPEN);
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_that_was_cut_off() {
    cut_off(Way::Both, Cause::Cut);
}

#[test]
fn a_leader_that_is_not_heard() {
    cut_off(Way::Outward, Cause::Mute);
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_that_hears_nothing() {
    cut_off(Way::Inward, Cause::Deaf);
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_whose_link_comes_and_goes() {
    let (mut cluster, network) = network::cluster(&OURS, &[]);
    tells(&mut cluster, &[Cause::Flapping], |_, leader| {
        for _ in 0..4 {
            cut(&network, leader, Way::Both);
            while_it_lasts(3);
            network.set(OPEN);
            while_it_lasts(2);
        }
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_majority_that_was_lost() {
    let mut cluster = Cluster::start(&OURS);
    let (leader, folders) = (cluster.leader(), folders(&cluster));
    for other in (0..3).filter(|&other| other != leader) {
        cluster.members[other].kill();
    }
    while_it_lasts(4);
    assert_names(&[Cause::LostQuorum], told(&folders).split("\n\n").last().expect("output has an explanation"), &folders);
    cluster.respawn_all();
    let name = &cluster.members[leader].name;
    assert_end_names(&[Cause::LostQuorum], name, &folders);
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn all_members_killed_at_once() {
    tells(&mut Cluster::start(&OURS), &[Cause::AllStopped], |cluster, _| {
        cluster.kill_all();
        cluster.respawn_all();
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_that_was_removed() {
    tells(&mut Cluster::start(&OURS), &[Cause::Removed], |cluster, leader| {
        let member = &cluster.members[leader];
        let id = format!("{:x}", member.status().expect("member reports status").id);
        let mut etcdctl = Command::new(env!("CARGO_BIN_EXE_quorate"));
        let other = &cluster.members[(leader + 1) % 3].client;
        etcdctl.arg0("etcdctl").args(["member", "remove", &id, "--endpoints", other]);
        // As in etcd, removal requires all members to have been connected for 5 s.
        wait("the leader to be removed", || etcdctl.output().expect("run etcdctl").status.success());
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_whose_disk_is_full() {
    let saboteur = Saboteur::new();
    let environment = saboteur.environment();
    let environment: Vec<(&str, &str)> = environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    tells(&mut Cluster::start_with(&OURS, &[], &environment), &[Cause::FullDisk], |cluster, leader| {
        saboteur.fill_disk_of(cluster.members[leader].pid());
        // The injector intercepts libc's `pwrite64`. Entries of 4 KiB or more bypass it through a raw `pwritev`.
        let (other, value) = (cluster.members[(leader + 1) % 3].client.clone(), "x".repeat(4_000));
        wait("the leader to run out of disk space", || {
            // A put that is in flight when the leader exits may fail.
            let put = Command::new(env!("CARGO_BIN_EXE_quorate")).args(["put", "key", &value, "--endpoints", &other]).output();
            put.expect("run quorate");
            cluster.members[leader].has_ended()
        });
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_that_does_not_come_back_because_its_log_is_damaged() {
    tells(&mut Cluster::start(&OURS), &[Cause::Killed, Cause::Damaged], |cluster, leader| {
        quorate(&["put", "key", "value", "--endpoints", &cluster.members[leader].client]);
        quorate(&["put", "key", "other", "--endpoints", &cluster.members[leader].client]);
        let member = &mut cluster.members[leader];
        member.kill();
        let log = fs::read_dir(member.data_dir().join("member/wal")).expect("list WAL directory").flatten().next().expect("WAL has a segment").path();
        let mut bytes = fs::read(&log).expect("read segment");
        let place = bytes.windows(5).position(|window| window == b"value").expect("segment contains the value");
        bytes[place] ^= 1;
        fs::write(&log, bytes).expect("corrupt segment");
        member.spawn();
        wait("startup to fail", || member.has_ended());
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn an_election_timeout_that_is_too_short_for_the_network() {
    let (mut cluster, network) = network::cluster(&OURS, &["--election-timeout=500", "--heartbeat-interval=50"]);
    tells(&mut cluster, &[Cause::SlowNetwork], |_, _| {
        let slow = Flow::Slow(Duration::from_millis(700));
        let mut flows = OPEN;
        (0..MEMBERS).flat_map(|from| (0..MEMBERS).map(move |to| (from, to))).for_each(|(from, to)| flows[from][to] = slow);
        network.set(flows);
        while_it_lasts(12);
        network.set(OPEN);
    });
}
