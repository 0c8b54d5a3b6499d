//! A member whose own disk is slower than a quorum's.

use crate::harness::{Cluster, is_applied};
use consensus::{Input, NodeId};
use replica::Options;
use std::time::Duration;

fn stall_leader(options: &Options) -> (Cluster, NodeId) {
    let mut cluster = Cluster::new(options);
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    cluster.member(leader).unsynced = Some(Vec::new());
    (cluster, leader)
}

fn resume_disk(cluster: &mut Cluster, member: NodeId) {
    for ticket in cluster.member(member).unsynced.take().expect("the disk is stalled") {
        cluster.step(member, Input::Persisted { ticket });
    }
}

#[test]
fn leader_responds_during_a_stall_but_stores_no_snapshot() {
    let (mut cluster, leader) =
        stall_leader(&Options { snapshot_entries: 4, ..Options::default() });
    for _ in 0..6 {
        let token = cluster.write(leader, "x");
        cluster.deliver();
        assert!(is_applied(cluster.response(leader, token)));
        cluster.advance(Duration::from_secs(1));
    }
    assert_eq!((cluster.leader(), cluster.members[&leader].chunks.len()), (leader, 0));
    resume_disk(&mut cluster, leader);
    assert_eq!(cluster.members[&leader].chunks.len(), 3);
}

#[test]
fn backlog_above_the_limit_makes_clients_wait_and_moves_leadership() {
    let (mut cluster, leader) =
        stall_leader(&Options { early_apply_bytes_max: 1_000, ..Options::default() });
    let tokens = [600, 600].map(|bytes| {
        let token = cluster.write(leader, vec![0; bytes]);
        cluster.deliver();
        token
    });
    assert_eq!(tokens.map(|token| is_applied(cluster.response(leader, token))), [true, false]);
    cluster.advance(Duration::from_secs(2));
    assert_ne!(cluster.leader(), leader);
    resume_disk(&mut cluster, leader);
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.response(leader, tokens[1])));
}

#[test]
fn leader_with_a_dead_disk_is_replaced() {
    let (mut cluster, leader) = stall_leader(&Options::default());
    cluster.write(leader, "x");
    cluster.advance(Duration::from_secs(11));
    assert_ne!(cluster.leader(), leader);
}

#[test]
fn nothing_is_acknowledged_before_a_quorum_has_synced() {
    let (mut cluster, leader) = stall_leader(&Options::default());
    let follower = cluster.follower();
    cluster.member(follower).unsynced = Some(Vec::new());
    let token = cluster.write(leader, "x");
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.response(leader, token), None);
    resume_disk(&mut cluster, follower);
    cluster.deliver();
    assert!(is_applied(cluster.response(leader, token)));
}

#[test]
fn queued_proposals_survive_the_transfer_that_their_backlog_causes() {
    let batch_delay_max = Duration::from_millis(10);
    let options = Options {
        early_apply_bytes_max: 1_000,
        batch_bytes_max: 100,
        batch_delay_max,
        ..Options::default()
    };
    let (mut cluster, leader) = stall_leader(&options);
    cluster.write(leader, "x");
    cluster.advance(Duration::from_secs(3));
    let tokens = [1, 600, 600, 600].map(|bytes| cluster.write(leader, vec![0; bytes]));
    cluster.advance(Duration::from_secs(1));
    assert_ne!(cluster.leader(), leader);
    resume_disk(&mut cluster, leader);
    cluster.advance(Duration::from_millis(500));
    assert!(tokens.iter().all(|&token| is_applied(cluster.response(leader, token))));
}
