//! Membership changes.

use crate::support::{Cluster, Disk, SingleMember, at, id, millis};
use bytes::Bytes;
use consensus::{Configuration, DropReason, Dropped, Entry, EntryKind, Input, Output, Role};
use raft::{Body, Config, Joint};

const BUSY: (Dropped, DropReason) = (Dropped::Reconfiguration, DropReason::Busy);

fn change(cluster: &mut Cluster, leader: u64, change: &str) {
    cluster.command(&format!("change {leader} {change:?}"));
}

fn voters(cluster: &Cluster, number: u64) -> Vec<u64> {
    cluster.core(number).configuration().voters.iter().map(|voter| voter.0).collect()
}

fn is_busy(single: &SingleMember) -> bool {
    single
        .out
        .iter()
        .any(|out| matches!(out, Output::Drop { what, reason } if (*what, *reason) == BUSY))
}

#[test]
fn added_member_catches_up_and_joins_quorum() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    cluster.propose(leader, "before");
    cluster.command("join 4");
    change(&mut cluster, leader, "add 4");
    cluster.settle();
    cluster.run(millis(500));
    for member in 1..=4 {
        assert_eq!(voters(&cluster, member), [1, 2, 3, 4]);
        assert_eq!(cluster.data(member)[0], "before");
    }
    // The quorum is three of four, so nothing commits with two members isolated.
    let others: Vec<u64> = (1..=3).filter(|&member| member != leader).collect();
    cluster.command(&format!("isolate {}", others[0]));
    cluster.propose(leader, "by three");
    cluster.settle();
    assert_eq!(cluster.data(4).last().unwrap(), "by three");
    cluster.command(&format!("isolate {}", others[1]));
    cluster.propose(leader, "by two");
    cluster.settle();
    assert_eq!(cluster.data(leader).last().unwrap(), "by three");
}

#[test]
fn campaign_starts_as_soon_as_a_slow_change_is_applied() {
    let mut member = SingleMember::of_three(&[]);
    let change = Entry {
        position: at(1, 1),
        kind: EntryKind::Configuration,
        data: Bytes::from("no effect"),
    };
    member.receive(2, 1, Body::Append { previous: at(0, 0), entries: vec![change], commit: 1 });
    member.sync();
    while member.raft.leader().is_some() {
        member.time_out();
    }

    // More than an election timeout passes, but the randomized timer does not fire again.
    member.now = member.now + millis(1200);
    member.step(Input::Timeout);
    assert_eq!(member.raft.role(), Role::Follower { leader: None });
    member.step(Input::Applied { position: at(1, 1) });
    assert_eq!(member.raft.role(), Role::PreCandidate);
}

#[test]
fn leader_accepts_one_change_at_a_time() {
    // The recovered entry may be a membership change, and may be uncommitted.
    let mut leader = SingleMember::of_three(&[1]);
    leader.elect().sync();
    let change =
        |text: &str| Input::Reconfigure { change: Bytes::copy_from_slice(text.as_bytes()) };
    leader.step(change("add 4"));
    assert!(is_busy(&leader), "no entry of the current term is committed yet (Ongaro, 2015)");
    leader.receive(2, 2, Body::Appended { upto: 2 });
    leader.step(change("add 4"));
    assert!(is_busy(&leader), "committed, but not yet applied");
    leader.step(Input::Fetched {
        reader: consensus::FetchRecipient::Machine,
        entries: vec![crate::support::entry(1, 1, "")],
    });
    leader.step(Input::Applied { position: at(1, 1) });
    leader.step(Input::Applied { position: at(2, 2) });
    leader.step(change("add 4"));
    assert_eq!((is_busy(&leader), leader.raft.last()), (false, at(2, 3)));
    leader.step(change("add 5"));
    assert!(is_busy(&leader));
    assert_eq!(leader.raft.last(), at(2, 3), "a rejected change is not appended");
}

#[test]
fn removed_leader_transfers_leadership() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    change(&mut cluster, leader, &format!("remove {leader}"));
    cluster.settle();
    let next = cluster.leader().expect("leadership is transferred immediately");
    assert_ne!(next, leader);
    cluster.run(millis(5_000));
    assert_eq!(cluster.leader(), Some(next));
    assert_eq!(cluster.core(leader).role(), Role::Follower { leader: None });
    assert_eq!(cluster.core(next).term(), 2, "the removed member triggers no election");
    assert!(!voters(&cluster, leader).contains(&leader));
}

#[test]
fn promoted_learner_votes_immediately() {
    let mut cluster = Cluster::new(1);
    cluster.elect();
    cluster.command("join 2");
    change(&mut cluster, 1, "learn 2");
    cluster.settle();
    assert_eq!(cluster.core(2).role(), Role::Learner { leader: Some(id(1)) });
    cluster.run(millis(5_000));
    cluster.command("isolate 2");
    cluster.propose(1, "alone");
    cluster.settle();
    assert_eq!(cluster.data(1), ["learn 2", "alone"], "a learner is not counted");
    cluster.command("heal");
    cluster.run(millis(500));
    change(&mut cluster, 1, "add 2");
    cluster.settle();
    assert_eq!(cluster.core(2).role(), Role::Follower { leader: Some(id(1)) });
    cluster.run(millis(5_000));
    assert_eq!(cluster.leader(), Some(1), "the promotion keeps the leader");
    cluster.command("isolate 2");
    cluster.propose(1, "not alone");
    cluster.settle();
    assert_eq!(cluster.data(1).last().unwrap(), "add 2", "the new voter is needed for a quorum");
}

#[test]
fn unapplied_change_defers_campaign() {
    let disk = Disk::with_terms(&[1, 1]);
    let mut member = SingleMember::new(
        Config::new(id(1)),
        disk.recovered(Configuration::of([id(1), id(2), id(3)])),
    );
    member.receive(2, 1, Body::Heartbeat { commit: 2, context: Bytes::new() });
    member.sync();
    member.time_out();
    assert_eq!(
        member.raft.role(),
        Role::Follower { leader: None },
        "recovered entries may be membership changes"
    );
    assert_eq!(member.sent(), []);
    let entries = vec![crate::support::entry(1, 1, ""), crate::support::entry(1, 2, "")];
    member.step(Input::Fetched { reader: consensus::FetchRecipient::Machine, entries });
    member.step(Input::Applied { position: at(1, 2) });
    assert_eq!(
        member.raft.role(),
        Role::PreCandidate,
        "campaigns as soon as the entries are applied"
    );
}

#[test]
fn joint_change_replaces_all_voters() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    for member in 4..=6 {
        cluster.command(&format!("join {member}"));
    }
    let others: Vec<u64> = (1..=3).filter(|&member| member != leader).collect();
    cluster.command(&format!("isolate {}", others[0]));
    cluster.command(&format!("isolate {}", others[1]));
    // All new voters are reachable, but two of the three old voters are needed too.
    change(&mut cluster, leader, "add 4, add 5, add 6, remove 1, remove 2, remove 3");
    cluster.settle();
    assert!(cluster.core(leader).joint().is_none(), "the change is not committed");
    cluster.command("heal");
    cluster.run(millis(3_000));
    for member in 4..=6 {
        assert_eq!(voters(&cluster, member), [4, 5, 6]);
        assert!(
            cluster.core(member).joint().is_none(),
            "the joint configuration is left automatically"
        );
    }
    assert!(cluster.leader().unwrap() > 3);
    assert_eq!(cluster.core(leader).role(), Role::Follower { leader: None });
}

#[test]
fn joint_configuration_needs_both_majorities() {
    for (isolated, label) in [([1, 2], "the old voters"), ([4, 5], "the new voters")] {
        let mut cluster = Cluster::with(3, |config| config.check_quorum = false);
        cluster.time_out(3);
        cluster.settle();
        assert_eq!(cluster.leader(), Some(3));
        for member in 4..=5 {
            cluster.command(&format!("join {member}"));
        }
        // Member 3 is in both configurations. It cannot leave the joint one, because it reaches a
        // majority of only one side.
        change(&mut cluster, 3, "remove 1, remove 2, add 4, add 5");
        while cluster.core(3).joint().is_none() {
            let envelope = cluster.take(|_| true).unwrap();
            cluster.deliver(envelope);
        }
        let committed = cluster.core(3).commit_index();
        for member in isolated {
            cluster.command(&format!("isolate {member}"));
        }
        cluster.run(millis(3_000));
        assert_eq!(cluster.core(3).commit_index(), committed, "without a majority of {label}");
        cluster.command("heal");
        cluster.run(millis(3_000));
        assert_eq!(voters(&cluster, 3), [3, 4, 5]);
    }
}

#[test]
fn restart_resumes_joint_configuration() {
    let new = Configuration::of([id(3), id(4), id(5)]);
    let joint = Joint::new([id(1), id(2), id(3)], new);
    let mut member =
        SingleMember::new(Config::new(id(1)), Disk::default().recovered(joint.members().clone()));
    assert_eq!(member.raft.role(), Role::Learner { leader: None });
    member.raft.resume_joint(joint);
    member.time_out();
    assert_eq!(
        member.raft.role(),
        Role::PreCandidate,
        "an outgoing voter can campaign in a joint configuration"
    );
    for other in [2, 3] {
        member.receive(other, 1, Body::PreVote { granted: true });
    }
    assert_eq!(member.raft.role(), Role::PreCandidate, "the old majority alone is not a quorum");
    member.receive(4, 1, Body::PreVote { granted: true });
    assert_eq!(member.raft.role(), Role::Candidate);
}

/// The commit index recorded by the last write.
fn committed_on_disk(single: &SingleMember) -> u64 {
    let hard_states = single.out.iter().filter_map(|out| {
        if let Output::Persist(persist) = out { persist.hard_state } else { None }
    });
    hard_states.last().map_or(0, |hard_state| hard_state.committed)
}

fn changes(first: u64, count: u64) -> Vec<Entry> {
    let change = |index| Entry {
        position: at(2, index),
        kind: EntryKind::Configuration,
        data: Bytes::from("learn 9"),
    };
    (first..first + count).map(change).collect()
}

#[test]
fn change_is_persisted_with_commit_of_previous_change() {
    let mut follower = SingleMember::of_three(&[1, 1]);
    follower.receive(2, 2, Body::Append { previous: at(1, 2), entries: changes(3, 2), commit: 3 });
    assert_eq!(
        (follower.raft.last(), committed_on_disk(&follower)),
        (at(2, 4), 3),
        "the commit index is written with the second change"
    );

    // A truncating write cannot record that commit index: if torn, it would leave stale entries
    // that appear committed.
    let mut follower = SingleMember::of_three(&[1, 1]);
    follower.receive(2, 2, Body::Append { previous: at(1, 1), entries: changes(2, 2), commit: 2 });
    assert_eq!(
        (follower.raft.last(), committed_on_disk(&follower)),
        (at(2, 2), 1),
        "the second change is not accepted"
    );
    follower.sync();
    assert_eq!(
        committed_on_disk(&follower),
        2,
        "the commit of the first change follows in its own write"
    );
    assert!(follower.sent().contains(&(2, 2, Body::Appended { upto: 2 })));
    follower.receive(2, 2, Body::Append { previous: at(2, 2), entries: changes(3, 1), commit: 2 });
    assert_eq!(follower.raft.last(), at(2, 3));
}

#[test]
fn failover_is_fast_when_removed_leader_is_unreachable() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    change(&mut cluster, leader, &format!("remove {leader}"));
    while (1..=3).any(|member| voters(&cluster, member).contains(&leader)) {
        let envelope = cluster.take(|_| true).unwrap();
        cluster.deliver(envelope);
    }
    cluster.command(&format!("isolate {leader}"));
    cluster.run(millis(600));
    assert!(
        cluster.leader().is_some_and(|next| next != leader),
        "failover takes less than an election timeout"
    );
}

/// The member joined through a snapshot that predates its addition, and its peers are no longer
/// running.
#[test]
fn restarted_member_applies_its_addition_without_peers() {
    let recovered = raft::Recovered {
        hard_state: consensus::HardState {
            epoch: 2,
            committed: 3,
            ..consensus::HardState::default()
        },
        base: consensus::Position::new(2, 1),
        terms: vec![(2, 2)],
        last: 3,
        applied: consensus::Position::new(2, 1),
        configuration: Configuration::of([id(2)]),
    };
    let mut raft = raft::Raft::new(Config::new(id(1)), recovered, 1, consensus::Instant::ZERO);
    assert!(consensus::Consensus::deadline(&raft) < consensus::Instant::NEVER);
    let mut out = Vec::new();
    consensus::Consensus::step(&mut raft, consensus::Instant::ZERO, Input::Timeout, &mut out);
    assert!(out.iter().any(|out| matches!(out, Output::Fetch(_))), "{out:?}");
}
