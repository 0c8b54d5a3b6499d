//! Incidents in clusters that include Go etcd or Java ZooKeeper servers. Those servers keep no journal, so their failures are
//! inferred from the Quorate members' journals.

use crate::harness::proxy::OPEN;
use crate::support::zookeeper::{Ensemble, Kind as Server, peers};
use crate::support::{Cluster, Kind, peer, signal, wait};
use crate::scenarios::incidents::etcd::{self, journal_dirs, pause, try_move_leader};
use crate::scenarios::incidents::network::{self, Direction, partition};
use crate::scenarios::incidents::{Cause, assert_leader_loss_causes, hold_fault, zookeeper};
use rustix::process::Signal;

/// Starts a cluster led by the member at index `leader`.
fn led_by(leader: usize, kinds: &[Kind; 3]) -> Option<Cluster> {
    peer("etcd-3.5.16/etcd")?;
    let cluster = Cluster::start(kinds);
    transfer_leadership(&cluster, leader);
    Some(cluster)
}

fn transfer_leadership(cluster: &Cluster, leader: usize) {
    wait("the leadership transfer", || {
        let current = cluster.leader();
        if current != leader {
            try_move_leader(cluster, current, leader);
        }
        current == leader
    });
}

const QUORATE_MAJORITY: [Kind; 3] = [Kind::Quorate, Kind::Quorate, Kind::Go];
const GO_MAJORITY: [Kind; 3] = [Kind::Quorate, Kind::Go, Kind::Go];

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn go_leader_killed() {
    let Some(mut cluster) = led_by(2, &QUORATE_MAJORITY) else { return };
    etcd::check_incident(&mut cluster, &[Cause::Disconnected], |cluster, leader| cluster.members[leader].kill());
}

#[test]
fn go_leader_paused() {
    let Some(mut cluster) = led_by(2, &QUORATE_MAJORITY) else { return };
    etcd::check_incident(&mut cluster, &[Cause::Paused], |cluster, leader| pause(cluster.members[leader].pid(), 6));
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn go_leader_stopped() {
    let Some(mut cluster) = led_by(2, &QUORATE_MAJORITY) else { return };
    etcd::check_incident(&mut cluster, &[Cause::LeadershipTransferred], |cluster, leader| {
        signal(cluster.members[leader].pid(), Signal::TERM);
        wait("the leader to exit", || cluster.members[leader].has_exited());
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_with_go_followers_killed() {
    let Some(mut cluster) = led_by(0, &GO_MAJORITY) else { return };
    // Only the killed leader keeps a journal, so the explanation appears after it restarts.
    etcd::check_incident(&mut cluster, &[Cause::Killed], |cluster, leader| {
        cluster.members[leader].kill();
        hold_fault(3);
        cluster.members[leader].spawn();
        cluster.members[leader].wait_healthy();
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn leader_with_go_followers_partitioned() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let (mut cluster, network) = network::cluster(&GO_MAJORITY, &[]);
    transfer_leadership(&cluster, 0);
    etcd::check_incident(&mut cluster, &[Cause::Partitioned], |_, leader| {
        partition(&network, leader, Direction::Both);
        hold_fault(5);
        network.set(OPEN);
    });
}

fn led_by_java() -> Option<Ensemble> {
    if !peers() {
        return None;
    }
    let mut ensemble = Ensemble::start_with(&[Server::Quorate, Server::Quorate, Server::Java393], &zookeeper::SHORT_SYNC_LIMIT);
    if ensemble.leader() != 2 {
        // With equal data, the server with the higher id wins the election.
        let leader = ensemble.leader();
        ensemble.servers[leader].terminate();
        wait("the Java server to lead", || ensemble.leader() == 2);
        ensemble.respawn_all();
    }
    Some(ensemble)
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn java_leader_killed() {
    let Some(mut ensemble) = led_by_java() else { return };
    zookeeper::check_incident(&mut ensemble, &[Cause::Disconnected], |ensemble, leader| ensemble.servers[leader].kill());
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn java_leader_paused() {
    let Some(mut ensemble) = led_by_java() else { return };
    zookeeper::check_incident(&mut ensemble, &[Cause::Paused], |ensemble, leader| pause(ensemble.servers[leader].pid(), 6));
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn go_majority_lost() {
    let Some(mut cluster) = led_by(0, &GO_MAJORITY) else { return };
    let dirs = journal_dirs(&cluster);
    cluster.members[1].kill();
    cluster.members[2].kill();
    hold_fault(4);
    cluster.respawn_all();
    assert_leader_loss_causes(&[Cause::LostQuorum], "m1", &dirs);
}
