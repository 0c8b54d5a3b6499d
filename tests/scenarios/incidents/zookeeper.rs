//! Incidents in ZooKeeper ensembles.

use super::etcd::pause;
use super::fault_injector::FaultInjector;
use super::network::{self, Direction, partition};
use super::variation::{BackgroundWrites, choose};
use super::{Cause, assert_causes, assert_leader_loss_causes, assert_subsets_consistent, hold_fault, run_why};
use crate::harness::proxy::OPEN;
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use crate::support::{quorate_binary, wait};
use std::path::PathBuf;
use std::process::Command;

const ALL_QUORATE: [Kind; 3] = [Kind::Quorate; 3];
/// Followers time out after one second without a message from the leader.
pub const SHORT_SYNC_LIMIT: Setup<'_> = Setup { observers: 0, settings: &["syncLimit=5"], environment: &[] };

/// Returns the data directories of the Quorate servers. Java servers keep no journal.
pub fn journal_dirs(ensemble: &Ensemble) -> Vec<PathBuf> {
    ensemble.servers.iter().filter(|server| !server.kind.is_java()).map(|server| server.dir.clone()).collect()
}

/// Applies `incident` to the leader and checks that `quorate why` reports `causes`.
pub fn check_incident(ensemble: &mut Ensemble, causes: &[Cause], incident: impl FnOnce(&mut Ensemble, usize)) {
    let leader = choose_leader(ensemble);
    check_incident_on(ensemble, leader, causes, incident);
}

/// Like [`check_incident`], for a given leader.
fn check_incident_on(ensemble: &mut Ensemble, leader: usize, causes: &[Cause], incident: impl FnOnce(&mut Ensemble, usize)) {
    let writes = BackgroundWrites::start(&["zk", "create", "/load-", "--sequential", "--servers", &ensemble.hosts()]);
    incident(ensemble, leader);
    let (name, journal_dirs) = (format!("server {}", leader + 1), journal_dirs(ensemble));
    assert_leader_loss_causes(causes, &name, &journal_dirs);
    drop(writes);
    assert_subsets_consistent(causes, &name, &journal_dirs);
}

/// In an all-Quorate ensemble, forces a leader change in half of the variations. Returns the leader.
fn choose_leader(ensemble: &mut Ensemble) -> usize {
    let leader = ensemble.leader();
    if choose("leader", 2) == 0 || ensemble.servers.iter().any(|server| server.kind.is_java()) {
        return leader;
    }
    ensemble.servers[leader].terminate();
    wait("a new leader", || ensemble.leader() != leader);
    ensemble.respawn_all();
    ensemble.leader()
}

#[test]
fn leader_killed() {
    check_incident(&mut Ensemble::start(&ALL_QUORATE), &[Cause::Killed], |ensemble, leader| ensemble.servers[leader].kill());
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_stopped() {
    check_incident(&mut Ensemble::start(&ALL_QUORATE), &[Cause::Stopped], |ensemble, leader| {
        ensemble.servers[leader].terminate()
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_paused() {
    check_incident(&mut Ensemble::start_with(&ALL_QUORATE, &SHORT_SYNC_LIMIT), &[Cause::Paused], |ensemble, leader| {
        pause(ensemble.servers[leader].pid(), 5)
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_disk_stalled() {
    let injector = FaultInjector::new();
    let environment = injector.environment();
    let environment: Vec<(&str, &str)> = environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    let setup = Setup { environment: &environment, ..SHORT_SYNC_LIMIT };
    check_incident(&mut Ensemble::start_with(&ALL_QUORATE, &setup), &[Cause::HungDisk], |ensemble, leader| {
        injector.stall_disk(ensemble.servers[leader].pid());
        let other = ensemble.servers[(leader + 1) % 3].address();
        // The stall is detected only on a write, which need not succeed.
        let written = Command::new(quorate_binary()).args(["zk", "create", "/node", "--servers", &other]).output();
        written.expect("run quorate");
        hold_fault(5);
        injector.release_disks();
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn clock_jump_keeps_leader() {
    let injector = FaultInjector::new();
    let environment = injector.environment();
    let environment: Vec<(&str, &str)> = environment.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    let ensemble = Ensemble::start_with(&ALL_QUORATE, &Setup { environment: &environment, ..SHORT_SYNC_LIMIT });
    let (leader, journal_dirs) = (ensemble.leader(), journal_dirs(&ensemble));
    injector.shift_clock(ensemble.servers[leader].pid(), -3_600);
    wait("the clock jump to be reported", || run_why(&journal_dirs).contains("clock jumped"));
    assert_eq!(ensemble.leader(), leader);
    assert_causes(
        &[Cause::ClockJump],
        run_why(&journal_dirs).split("\n\n").last().expect("output has an explanation"),
        &journal_dirs,
    );
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn all_servers_killed_at_once() {
    check_incident(&mut Ensemble::start(&ALL_QUORATE), &[Cause::AllStopped], |ensemble, _| {
        ensemble.kill_all();
        ensemble.respawn_all();
    });
}

fn check_partition(direction: Direction, cause: Cause) {
    let (mut ensemble, network) = network::ensemble(&ALL_QUORATE, &SHORT_SYNC_LIMIT);
    let leader = ensemble.leader();
    check_incident_on(&mut ensemble, leader, &[cause], |_, leader| {
        partition(&network, leader, direction);
        hold_fault(5);
        network.set(OPEN);
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_partitioned() {
    check_partition(Direction::Both, Cause::Partitioned);
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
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
    let (mut ensemble, network) = network::ensemble(&ALL_QUORATE, &SHORT_SYNC_LIMIT);
    let leader = ensemble.leader();
    check_incident_on(&mut ensemble, leader, &[Cause::Flapping], |_, leader| {
        for _ in 0..4 {
            partition(&network, leader, Direction::Both);
            hold_fault(3);
            network.set(OPEN);
            hold_fault(3);
        }
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn quorum_lost() {
    let mut ensemble = Ensemble::start_with(&ALL_QUORATE, &SHORT_SYNC_LIMIT);
    let (leader, journal_dirs) = (ensemble.leader(), journal_dirs(&ensemble));
    for other in (0..3).filter(|&other| other != leader) {
        ensemble.servers[other].kill();
    }
    hold_fault(4);
    assert_causes(
        &[Cause::LostQuorum],
        run_why(&journal_dirs).split("\n\n").last().expect("output has an explanation"),
        &journal_dirs,
    );
    ensemble.respawn_all();
    assert_leader_loss_causes(&[Cause::LostQuorum], &format!("server {}", leader + 1), &journal_dirs);
}
