//! Cluster-level tests of the outcomes of elections, replication and reads.

use crate::support::{Cluster, has_fetched, id, millis, served_reads};
use bytes::Bytes;
use consensus::{Consensus, EntryKind, Input, Output, ReadId, Role, SideMessage};
use raft::Config;

#[test]
fn every_size_elects_and_commits() {
    for size in 1..=7 {
        let mut cluster = Cluster::new(size);
        let leader = cluster.elect();
        for number in 0..10 {
            cluster.propose(leader, &format!("{number}"));
        }
        cluster.settle();
        cluster.run(millis(200));
        for member in 1..=size {
            assert_eq!(cluster.data(member).len(), 10, "member {member} of {size}");
            assert_eq!(cluster.core(member).leader(), Some(id(leader)));
            assert_eq!(cluster.core(member).term(), 1);
        }
    }
}

#[test]
fn killed_leader_is_replaced_immediately() {
    for size in 3..=7 {
        let mut cluster = Cluster::new(size);
        let leader = cluster.elect();
        cluster.propose(leader, "a");
        cluster.settle();
        let before = cluster.now();
        cluster.command(&format!("kill {leader}"));
        cluster.settle();
        let next = cluster.leader();
        assert!(next.is_some_and(|next| next != leader), "no failover in a cluster of {size}");
        assert_eq!(cluster.now(), before, "failover waited for a timer");
        assert_eq!(cluster.core(next.unwrap()).term(), 2);
        cluster.propose(next.unwrap(), "b");
        cluster.settle();
        assert_eq!(cluster.data(next.unwrap()), ["a", "b"]);
    }
}

#[test]
fn isolated_leader_is_replaced_after_timeout() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let before = cluster.now();
    cluster.command(&format!("isolate {leader}"));
    cluster.run(millis(2_300));
    let next = cluster.leader().unwrap();
    assert_ne!(next, leader);
    assert_ne!(cluster.core(leader).role(), Role::Leader, "the isolated leader steps down");
    assert!(cluster.now().since(before) < millis(2_400));
    cluster.command("heal");
    cluster.run(millis(1_000));
    assert_eq!(cluster.core(leader).leader(), Some(id(next)));
    assert_eq!(cluster.core(next).term(), 2);
}

#[test]
fn every_member_serves_reads() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.propose(leader, "a");
    for member in 1..=3 {
        for read in 0..5 {
            cluster.step(member, Input::Read { id: ReadId(member * 10 + read) });
        }
    }
    cluster.settle();
    for member in 1..=3 {
        assert_eq!(served_reads(&cluster, member).len(), 5);
        assert_eq!(cluster.core(member).applied(), 2);
    }
}

#[test]
fn a_read_waits_for_a_leader() {
    let mut cluster = Cluster::new(3);
    cluster.step(1, Input::Read { id: ReadId(7) });
    cluster.settle();
    assert!(served_reads(&cluster, 1).is_empty());
    cluster.elect();
    cluster.run(millis(200));
    assert_eq!(served_reads(&cluster, 1), [7]);
}

#[test]
fn a_forwarded_proposal_reaches_the_leaders_replica() {
    let mut cluster = Cluster::with(3, |config: &mut Config| config.message_bytes_max = 4);
    let leader = cluster.elect();
    let follower = leader % 3 + 1;
    let request = |data: &'static str| (EntryKind::Command, Bytes::from_static(data.as_bytes()));
    let note = SideMessage::Request(vec![request("abc"), request("d"), request("efgh")]);
    cluster.step(follower, Input::SendSideMessage { to: id(leader), note });
    cluster.settle();
    let received = cluster.outputs(leader).iter().filter_map(|out| match out {
        Output::SideMessageReceived { from, note } => Some((*from, note.clone())),
        _ => None,
    });
    let expected = [
        (id(follower), SideMessage::Request(vec![request("abc"), request("d")])),
        (id(follower), SideMessage::Request(vec![request("efgh")])),
    ];
    assert_eq!(received.collect::<Vec<_>>(), expected);
    assert!(cluster.core(leader).next().is_some());
}

#[test]
fn restart_preserves_committed_entries() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    for data in ["a", "b", "c"] {
        cluster.propose(leader, data);
    }
    cluster.settle();
    cluster.command("restart 1 2 3");
    cluster.elect();
    cluster.run(millis(300));
    for member in 1..=3 {
        assert_eq!(cluster.data(member), ["a", "b", "c"]);
        assert!(has_fetched(&cluster, member), "old entries come from the disk");
    }
}
