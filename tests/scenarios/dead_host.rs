//! The failure detector over a kernel network. These tests check the mechanism; `quorate bench failover` measures the time.

use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{Addresses, Cluster, Kind, network, wait};

const SUSPICION: &str = "probes unanswered";
/// A follower must have probed its leader successfully before it suspects it, and a failure may come earlier than that.
const ATTEMPTS_MAX: usize = 5;

/// Detaches the leader's host until another member leads.
fn fail_over(leader: usize, is_leader: impl Fn(usize) -> bool) {
    network::set_attached(leader, false);
    wait("another member to lead", || (0..3).any(|index| index != leader && is_leader(index)));
    network::set_attached(leader, true);
    wait("the former leader to step down", || !is_leader(leader));
}

fn etcd_suspects_dead_host(flags: &[&str], attempts: usize) -> bool {
    let mut cluster = Cluster::assemble(&[Kind::Quorate; 3], &["m1", "m2", "m3"].map(Addresses::of_host), flags, &[]);
    cluster.respawn_all();
    (0..attempts).any(|_| {
        fail_over(cluster.leader(), |index| cluster.members[index].status().is_some_and(|status| status.leader == status.id));
        cluster.wait_healthy();
        cluster.members.iter().any(|member| member.log_contains(&[SUSPICION]))
    })
}

fn zookeeper_suspects_dead_host(settings: &[&str], attempts: usize) -> bool {
    let ensemble = Ensemble::start_with(&[zookeeper::Kind::Quorate; 3], &Setup { settings, ..Setup::default() });
    (0..attempts).any(|_| {
        fail_over(ensemble.leader(), |index| ensemble.servers[index].mode().as_deref() == Some("leader"));
        ensemble.wait_serving();
        ensemble.servers.iter().any(|server| server.log().contains(SUSPICION))
    })
}

#[test]
fn etcd_detects_dead_host_unless_disabled() {
    network::run(&["m1", "m2", "m3"], || {
        assert!(etcd_suspects_dead_host(&[], ATTEMPTS_MAX));
        assert!(!etcd_suspects_dead_host(&["--failure-detector=false"], 2));
    });
}

#[test]
fn zookeeper_detects_dead_host_unless_disabled() {
    network::run(&["z1", "z2", "z3"], || {
        assert!(zookeeper_suspects_dead_host(&[], ATTEMPTS_MAX));
        assert!(!zookeeper_suspects_dead_host(&["quorate.failureDetector=false"], 2));
    });
}
