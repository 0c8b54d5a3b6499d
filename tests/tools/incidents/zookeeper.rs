//! Incidents in ZooKeeper ensembles.

use super::etcd::pause;
use super::network::{self, Way, cut};
use super::saboteur::Saboteur;
use super::variation::{Writes, drawn};
use super::{Cause, assert_end_names, assert_names, assert_part_is_true, told, while_it_lasts};
use crate::etcd::under_load::chaos::proxy::OPEN;
use crate::support::wait;
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use std::path::PathBuf;
use std::process::Command;

const OURS: [Kind; 3] = [Kind::Quorate; 3];
/// Followers time out after one second without a message from the leader.
pub const QUICK: Setup<'_> = Setup { observers: 0, settings: &["syncLimit=5"], environment: &[] };

/// Returns the data directories of the Quorate servers. Java servers keep no journal.
pub fn folders(ensemble: &Ensemble) -> Vec<PathBuf> {
    ensemble.servers.iter().filter(|server| !server.kind.is_java()).map(|server| server.dir.clone()).collect()
}

/// Applies `incident` to the leader and checks that `quorate why` reports `causes`.
pub fn tells(ensemble: &mut Ensemble, causes: &[Cause], incident: impl FnOnce(&mut Ensemble, usize)) {
    let leader = chosen_leader(ensemble);
    tells_of(ensemble, leader, causes, incident);
}

/// Like [`check_incident`], for a given leader.
fn tells_of(ensemble: &mut Ensemble, leader: usize, causes: &[Cause], incident: impl FnOnce(&mut Ensemble, usize)) {
    let writes = Writes::start(&["zk", "create", "/load-", "--sequential", "--servers", &ensemble.hosts()]);
    incident(ensemble, leader);
    let (name, folders) = (format!("server {}", leader + 1), folders(ensemble));
    assert_end_names(causes, &name, &folders);
    drop(writes);
    assert_part_is_true(causes, &name, &folders);
}

/// In an all-Quorate ensemble, forces a leader change in half of the variations. Returns the leader.
fn chosen_leader(ensemble: &mut Ensemble) -> usize {
    let leader = ensemble.leader();
    if drawn("leader", 2) == 0 || ensemble.servers.iter().any(|server| server.kind.is_java()) {
        return leader;
    }
    ensemble.servers[leader].terminate();
    wait("a new leader", || ensemble.leader() != leader);
    ensemble.respawn_all();
    ensemble.leader()
}

#[test]
fn a_killed_leader() {
    tells(&mut Ensemble::start(&OURS), &[Cause::Killed], |ensemble, leader| ensemble.servers[leader].kill());
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_that_was_told_to_stop() {
    tells(&mut Ensemble::start(&OURS), &[Cause::Stopped], |ensemble, leader| ensemble.servers[leader].terminate());
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_that_was_paused() {
    tells(&mut Ensemble::start_with(&OURS, &QUICK), &[Cause::Paused], |ensemble, leader| {
        pause(ensemble.servers[leader].pid(), 5)
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_whose_disk_hangs() {
    let saboteur = Saboteur::new();
    let environment = saboteur.environment();
    let environment: Vec<(&str, &str)> = environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    let setup = Setup { environment: &environment, ..QUICK };
    tells(&mut Ensemble::start_with(&OURS, &setup), &[Cause::HungDisk], |ensemble, leader| {
        saboteur.hang_disk_of(ensemble.servers[leader].pid());
        let other = ensemble.servers[(leader + 1) % 3].address();
        // The stall is detected only on a write, which need not succeed.
        let written = Command::new(env!("CARGO_BIN_EXE_quorate")).args(["zk", "create", "/node", "--servers", &other]).output();
        written.expect("run quorate");
        while_it_lasts(5);
        saboteur.release_disks();
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_clock_that_was_set_changes_no_leader() {
    let saboteur = Saboteur::new();
    let environment = saboteur.environment();
    let environment: Vec<(&str, &str)> = environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    let ensemble = Ensemble::start_with(&OURS, &Setup { environment: &environment, ..QUICK });
    let (leader, folders) = (ensemble.leader(), folders(&ensemble));
    saboteur.set_clock_of(ensemble.servers[leader].pid(), -3_600);
    wait("the clock jump to be reported", || told(&folders).contains("clock jumped"));
    assert_eq!(ensemble.leader(), leader);
    assert_names(&[Cause::ClockSet], told(&folders).split("\n\n").last().expect("output has an explanation"), &folders);
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn all_servers_killed_at_once() {
    tells(&mut Ensemble::start(&OURS), &[Cause::AllStopped], |ensemble, _| {
        ensemble.kill_all();
        ensemble.respawn_all();
    });
}

fn cut_off(way: Way, cause: Cause) {
    let (mut ensemble, network) = network::ensemble(&OURS, &QUICK);
    let leader = ensemble.leader();
    tells_of(&mut ensemble, leader, &[cause], |_, leader| {
        cut(&network, leader, way);
        while_it_lasts(5);
        network.set(OPEN);
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_that_was_cut_off() {
    cut_off(Way::Both, Cause::Cut);
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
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
    let (mut ensemble, network) = network::ensemble(&OURS, &QUICK);
    let leader = ensemble.leader();
    tells_of(&mut ensemble, leader, &[Cause::Flapping], |_, leader| {
        for _ in 0..4 {
            cut(&network, leader, Way::Both);
            while_it_lasts(3);
            network.set(OPEN);
            while_it_lasts(3);
        }
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_majority_that_was_lost() {
    let mut ensemble = Ensemble::start_with(&OURS, &QUICK);
    let (leader, folders) = (ensemble.leader(), folders(&ensemble));
    for other in (0..3).filter(|&other| other != leader) {
        ensemble.servers[other].kill();
    }
    while_it_lasts(4);
    assert_names(&[Cause::LostQuorum], told(&folders).split("\n\n").last().expect("output has an explanation"), &folders);
    ensemble.respawn_all();
    assert_end_names(&[Cause::LostQuorum], &format!("server {}", leader + 1), &folders);
}
