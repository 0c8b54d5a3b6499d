//! Incidents in clusters that include Go etcd or Java ZooKeeper servers. Those servers keep no journal, so their failures are
//! inferred from the Quorate members' journals.

use crate::etcd::under_load::chaos::proxy::OPEN;
use crate::support::zookeeper::{Ensemble, Kind as Server, peers};
use crate::support::{Cluster, Kind, peer, signal, wait};
use crate::tools::incidents::etcd::{self, folders, pause, try_to_move};
use crate::tools::incidents::network::{self, Way, cut};
use crate::tools::incidents::{Cause, assert_end_names, while_it_lasts, zookeeper};
use rustix::process::Signal;

/// Starts a cluster led by the member at index `leader`.
fn led_by(leader: usize, kinds: &[Kind; 3]) -> Option<Cluster> {
    peer("etcd-3.5.16/etcd")?;
    let cluster = Cluster::start(kinds);
    hand_to(&cluster, leader);
    Some(cluster)
}

fn hand_to(cluster: &Cluster, leader: usize) {
    wait("the leadership transfer", || {
        let now = cluster.leader();
        if now != leader {
            try_to_move(cluster, now, leader);
        }
        now == leader
    });
}

const TWO_OURS: [Kind; 3] = [Kind::Quorate, Kind::Quorate, Kind::Go];
const TWO_OF_GO: [Kind; 3] = [Kind::Quorate, Kind::Go, Kind::Go];

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_of_go_that_was_killed() {
    let Some(mut cluster) = led_by(2, &TWO_OURS) else { return };
    etcd::tells(&mut cluster, &[Cause::Killed], |cluster, leader| cluster.members[leader].kill());
}

#[test]
fn a_leader_of_go_that_was_paused() {
    let Some(mut cluster) = led_by(2, &TWO_OURS) else { return };
    etcd::tells(&mut cluster, &[Cause::Paused], |cluster, leader| pause(cluster.members[leader].pid(), 6));
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_of_go_that_was_told_to_stop() {
    let Some(mut cluster) = led_by(2, &TWO_OURS) else { return };
    etcd::tells(&mut cluster, &[Cause::HandedOver], |cluster, leader| {
        signal(cluster.members[leader].pid(), Signal::TERM);
        wait("the leader to exit", || cluster.members[leader].has_ended());
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_among_members_of_go_that_was_killed() {
    let Some(mut cluster) = led_by(0, &TWO_OF_GO) else { return };
    // Only the killed leader keeps a journal, so the explanation appears after it restarts.
    etcd::tells(&mut cluster, &[Cause::Killed], |cluster, leader| {
        cluster.members[leader].kill();
        while_it_lasts(3);
        cluster.members[leader].spawn();
        cluster.members[leader].wait_healthy();
    });
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_among_members_of_go_that_was_cut_off() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let (mut cluster, network) = network::cluster(&TWO_OF_GO, &[]);
    hand_to(&cluster, 0);
    etcd::tells(&mut cluster, &[Cause::Cut], |_, leader| {
        cut(&network, leader, Way::Both);
        while_it_lasts(5);
        network.set(OPEN);
    });
}

fn led_by_java() -> Option<Ensemble> {
    if !peers() {
        return None;
    }
    let mut ensemble = Ensemble::start_with(&[Server::Quorate, Server::Quorate, Server::Java393], &zookeeper::QUICK);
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
fn a_leader_of_java_that_was_killed() {
    let Some(mut ensemble) = led_by_java() else { return };
    zookeeper::tells(&mut ensemble, &[Cause::Ended], |ensemble, leader| ensemble.servers[leader].kill());
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_leader_of_java_that_was_paused() {
    let Some(mut ensemble) = led_by_java() else { return };
    zookeeper::tells(&mut ensemble, &[Cause::Paused], |ensemble, leader| pause(ensemble.servers[leader].pid(), 6));
}

#[test]
#[ignore = "slow: run by `cargo xtask prove`"]
fn a_majority_of_go_that_was_lost() {
    let Some(mut cluster) = led_by(0, &TWO_OF_GO) else { return };
    let folders = folders(&cluster);
    cluster.members[1].kill();
    cluster.members[2].kill();
    while_it_lasts(4);
    cluster.respawn_all();
    assert_end_names(&[Cause::LostQuorum], "m1", &folders);
}
