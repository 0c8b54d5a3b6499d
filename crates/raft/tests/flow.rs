//! Replication flow control, snapshots and handling of invalid messages.

use crate::support::{Cluster, Disk, SingleMember, at, entry, has_fetched, id, millis};
use bytes::Bytes;
use consensus::{
    Configuration, Consensus as _, Fetch, FetchRecipient, Input, LinkKind, NodeId, Output,
    Position, Role, Snapshot,
};
use raft::{Body, Config, Message, Progress, ReplicationMode};

/// Returns member 1 of three as leader of term 1, with its first entry acknowledged by both
/// followers.
fn leader(configure: impl Fn(&mut Config)) -> SingleMember {
    let mut config = Config::new(id(1));
    configure(&mut config);
    let mut leader = SingleMember::new(
        config,
        Disk::default().recovered(Configuration::of((1..=3).map(NodeId))),
    );
    leader.elect();
    leader.sync();
    for follower in [2, 3] {
        leader.receive(follower, 1, Body::Appended { upto: 1 });
    }
    leader
}

fn propose(leader: &mut SingleMember, commands: &[&str]) {
    let commands = commands.iter().map(|data| Bytes::copy_from_slice(data.as_bytes())).collect();
    leader.step(Input::Propose { commands });
}

fn to(leader: &SingleMember, peer: u64) -> Vec<(u64, usize)> {
    let append = |(to, _, body)| match body {
        Body::Append { previous, entries, .. } if to == peer => {
            Some((previous.index, entries.len()))
        }
        _ => None,
    };
    leader.sent().into_iter().filter_map(append).collect()
}

fn progress(leader: &SingleMember, peer: u64) -> &Progress {
    leader.raft.progress().find(|(id, _)| id.0 == peer).unwrap().1
}

fn ack() -> Body {
    Body::HeartbeatAck { context: Bytes::new() }
}

#[test]
fn batch_is_written_and_sent_together() {
    let mut leader = leader(|_| {});
    propose(&mut leader, &["a", "b", "c"]);
    let writes = leader.out.iter().filter(|out| matches!(out, Output::Persist(_))).count();
    assert_eq!((writes, to(&leader, 2), to(&leader, 3)), (1, vec![(1, 3)], vec![(1, 3)]));
}

#[test]
fn appends_are_split_by_size_and_held_back_by_the_window() {
    let mut leader =
        leader(|config| (config.message_bytes_max, config.inflight_messages_max) = (2, 2));
    propose(&mut leader, &["a", "b", "cc", "ddd", "e"]);
    assert_eq!(to(&leader, 2), [(1, 2), (3, 1)]);
    leader.receive(2, 1, Body::Appended { upto: 3 });
    assert_eq!(to(&leader, 2), [(4, 1)], "one slot is free, and an oversized entry is sent alone");
    // The appends to 3 were lost. Its window is full, so the leader sends an empty append.
    leader.receive(3, 1, ack());
    assert_eq!(to(&leader, 3), [(4, 0)]);
    leader.receive(3, 1, Body::Refused { previous: 4, hint: at(1, 1) });
    assert_eq!(to(&leader, 3), [(1, 2)]);
    assert_eq!(progress(&leader, 3).mode(), ReplicationMode::Probe { waiting: true });
}

#[test]
fn commit_index_waits_for_entries_in_flight_only_on_a_fast_link() {
    for (round_trip, expected) in [(millis(1), vec![]), (millis(60), vec![(3, 0)])] {
        let mut leader = leader(|_| {});
        propose(&mut leader, &["a"]);
        leader.sync();
        propose(&mut leader, &["b"]);

        leader.now = leader.now + round_trip;
        leader.receive(2, 1, Body::Appended { upto: 2 });
        assert_eq!(to(&leader, 2), expected);
        leader.receive(2, 1, Body::Appended { upto: 2 });
        assert_eq!(to(&leader, 2), [], "the commit index is sent once");
    }
}

#[test]
fn reconnected_follower_is_probed_on_each_heartbeat_ack() {
    let mut leader = leader(|_| {});
    leader.step(Input::Disconnected {
        peer: id(2),
        link: LinkKind::Peer,
        cause: consensus::LinkLoss::Lost,
    });
    propose(&mut leader, &["a"]);
    assert_eq!(to(&leader, 2), [(1, 1)]);
    propose(&mut leader, &["b"]);
    assert_eq!(to(&leader, 2), [], "a probe is already in flight");
    for _ in 0..3 {
        leader.receive(2, 1, ack());
        assert_eq!(to(&leader, 2), [(1, 2)]);
    }
    leader.receive(2, 1, Body::Appended { upto: 3 });
    assert_eq!(
        (progress(&leader, 2).mode(), progress(&leader, 2).next()),
        (ReplicationMode::Replicate, 4)
    );
}

#[test]
fn new_incarnation_resets_progress() {
    let mut leader = leader(|_| {});
    let connected =
        |incarnation| Input::Connected { peer: id(2), link: LinkKind::Peer, incarnation };
    for (incarnation, matched) in [(0, 1), (7, 0), (7, 1), (0, 1), (8, 0)] {
        leader.step(connected(incarnation));
        assert_eq!(progress(&leader, 2).matched(), matched, "incarnation {incarnation}");
        leader.receive(2, 1, Body::Appended { upto: 1 });
    }
}

#[test]
fn log_loss_is_detected_on_second_rejection() {
    let mut leader = leader(|_| {});
    propose(&mut leader, &["a"]);
    leader.receive(2, 1, Body::Appended { upto: 2 });
    leader.step(Input::Disconnected {
        peer: id(2),
        link: LinkKind::Peer,
        cause: consensus::LinkLoss::Lost,
    });
    leader.step(Input::Connected { peer: id(2), link: LinkKind::Peer, incarnation: 0 });
    leader.receive(2, 1, Body::Refused { previous: 2, hint: Position::ZERO });
    assert_eq!(progress(&leader, 2).matched(), 2);
    leader.receive(2, 1, ack());
    assert_eq!(to(&leader, 2), [(2, 0)]);
    leader.receive(2, 1, Body::Refused { previous: 2, hint: Position::ZERO });
    assert_eq!(
        leader.decisions(),
        ["2 lost entries that it had acknowledged up to index 2: resending the log"]
    );
    assert_eq!(to(&leader, 2), [(0, 2)]);
}

#[test]
fn proposals_stop_at_uncommitted_limit() {
    let mut leader = leader(|config| config.uncommitted_bytes_max = 4);
    assert_eq!(leader.raft.next(), Some(at(1, 2)));
    propose(&mut leader, &["larger than what may be open"]);
    assert_eq!(
        leader.raft.next(),
        None,
        "an oversized first proposal is accepted and reaches the limit"
    );
    propose(&mut leader, &["b"]);
    assert!(leader.out.contains(&Output::Drop {
        what: consensus::Dropped::Proposal,
        reason: consensus::DropReason::Busy
    }));
    leader.receive(2, 1, Body::Appended { upto: 2 });
    leader.receive(3, 1, Body::Appended { upto: 2 });
    assert_eq!(leader.raft.next(), Some(at(1, 3)));
}

#[test]
fn old_entries_come_from_the_disk() {
    let mut cluster =
        Cluster::with(3, |config| (config.cache_bytes_max, config.message_bytes_max) = (1, 64));
    let leader = cluster.elect();
    let lagging = leader % 3 + 1;
    cluster.command(&format!("isolate {lagging}"));
    for number in 0..50 {
        cluster.propose(leader, &format!("{number}"));
        cluster.settle();
    }
    cluster.command("heal");
    cluster.run(millis(300));
    assert!(has_fetched(&cluster, leader));
    assert_eq!(cluster.data(lagging).len(), 50);
}

#[test]
fn cache_exceeds_one_mib_only_for_lagging_follower() {
    for fully_replicated in [false, true] {
        let mut leader = leader(|_| {});
        leader.step(Input::Applied { position: at(1, 1) });
        leader.step(Input::Propose { commands: vec![Bytes::from(vec![7; 1_000_000]); 3] });
        leader.sync();
        leader.receive(2, 1, Body::Appended { upto: 4 });
        if fully_replicated {
            leader.receive(3, 1, Body::Appended { upto: 4 });
        }
        for index in 2..=4 {
            leader.step(Input::Applied { position: at(1, index) });
        }
        // Member 3 restarts without these entries.
        leader.step(Input::Connected { peer: id(3), link: LinkKind::Peer, incarnation: 9 });
        leader.receive(3, 1, Body::Refused { previous: 4, hint: at(1, 1) });
        assert_eq!(leader.out.iter().any(|out| matches!(out, Output::Fetch(_))), fully_replicated);
        assert_eq!(to(&leader, 3).is_empty(), fully_replicated);
    }
}

#[test]
fn fetched_entries_are_read_ahead_and_split_by_size() {
    let mut config = Config::new(id(1));
    config.message_bytes_max = 2;
    config.inflight_bytes_max = 6;
    let mut leader = SingleMember::new(
        config,
        Disk::with_terms(&[1; 9]).recovered(Configuration::of((1..=3).map(NodeId))),
    );
    leader.elect();
    let term = leader.raft.term();
    let fetch = |leader: &SingleMember| {
        leader
            .out
            .iter()
            .find_map(|out| if let Output::Fetch(fetch) = out { Some(*fetch) } else { None })
            .unwrap()
    };
    let read = |leader: &mut SingleMember, entries: std::ops::RangeInclusive<u64>| {
        let entries = entries.map(|index| entry(1, index, "a")).collect();
        leader.step(Input::Fetched { reader: FetchRecipient::Peer(id(2)), entries });
    };
    leader.receive(2, term, Body::Refused { previous: 9, hint: at(1, 1) });
    let first = fetch(&leader);
    assert_eq!((first.first, first.budget), (2, 2), "a probe is one message");
    read(&mut leader, 2..=3);
    assert_eq!(to(&leader, 2), [(1, 2)]);
    leader.receive(2, term, Body::Appended { upto: 3 });
    let next = fetch(&leader);
    assert_eq!((next.first, next.budget), (4, 6), "reads ahead a full window");
    read(&mut leader, 4..=9);
    assert_eq!(to(&leader, 2), [(3, 2), (5, 2), (7, 2)]);
}

#[test]
fn stale_fetched_entries_are_discarded() {
    let terms = [1, 1, 1, 1];
    let mut leader = SingleMember::of_three(&terms);
    leader.elect();
    let term = leader.raft.term();
    leader.receive(2, term, Body::Refused { previous: 4, hint: at(1, 1) });
    let fetch = Fetch { reader: FetchRecipient::Peer(id(2)), first: 2, last: 4, budget: 1 << 20 };
    assert!(leader.out.contains(&Output::Fetch(fetch)));
    leader.receive(2, term, ack());
    assert!(
        !leader.out.iter().any(|out| matches!(out, Output::Fetch(_))),
        "only one fetch is in flight"
    );
    // Entry 3 does not match the log, so only the entries before it are sent.
    let entries = vec![entry(1, 2, ""), entry(9, 3, ""), entry(1, 4, "")];
    leader.step(Input::Fetched { reader: fetch.reader, entries });
    assert_eq!(to(&leader, 2), [(1, 1)]);
}

#[test]
fn a_follower_behind_the_log_gets_a_snapshot() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let lagging = leader % 3 + 1;
    cluster.command(&format!("isolate {lagging}"));
    for number in 0..10 {
        cluster.propose(leader, &format!("{number}"));
    }
    // The leader keeps its log for a follower that has responded recently.
    cluster.run(millis(3_000));
    let position = cluster.core(leader).committed();
    cluster.command(&format!("snapshot {leader} cut={}", position.index - 1));
    cluster.propose(leader, "after");
    cluster.run(millis(300));
    let is_sent = |out: &_| matches!(out, Output::SendSnapshot { .. });
    assert!(!cluster.outputs(leader).iter().any(is_sent), "the follower does not respond");

    cluster.holds = crate::support::is_snapshot;
    cluster.command("heal");
    cluster.run(millis(300));
    let configuration = cluster.core(leader).configuration().clone();
    let snapshot = Snapshot { position, configuration };
    let message = Message { term: 1, body: Body::InstallSnapshot { snapshot } };
    let in_flight: Vec<_> = cluster.messages().map(|it| (it.to, &it.message)).collect();
    assert_eq!(in_flight, [(id(lagging), &message)], "only one snapshot is in flight");

    cluster.holds = |_| false;
    cluster.run(millis(300));
    assert_eq!(
        (cluster.data(lagging), cluster.core(lagging).base()),
        (vec!["after".into()], position)
    );

    // A duplicate of the snapshot is behind the commit index.
    cluster.step(lagging, Input::SnapshotArrived { from: id(leader), message });
    let dropped: Vec<_> =
        cluster.outputs(lagging).iter().filter(|out| matches!(out, Output::Drop { .. })).collect();
    let what = consensus::Dropped::Snapshot;
    assert_eq!(dropped, [&Output::Drop { what, reason: consensus::DropReason::Stale }]);
}

#[test]
fn snapshot_install_blocks_appends_and_campaigns() {
    let mut follower = SingleMember::of_three(&[1]);
    let configuration = follower.raft.configuration().clone();
    let snapshot = Snapshot { position: at(2, 9), configuration };
    let message = Message { term: 3, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    follower.step(Input::SnapshotArrived { from: id(2), message });
    follower.receive(
        2,
        3,
        Body::Append { previous: at(1, 1), entries: vec![entry(2, 2, "")], commit: 2 },
    );
    follower.receive(2, 3, Body::Heartbeat { commit: 1, context: Bytes::new() });
    assert_eq!((follower.raft.last(), follower.raft.commit_index()), (at(1, 1), 0));
    follower.time_out();
    assert_eq!(follower.raft.role(), Role::Follower { leader: None });
    assert!(
        follower.decisions().contains(&"cannot campaign: a snapshot is being installed".into())
    );
    follower.step(Input::Installed { snapshot });
    assert_eq!(
        (follower.raft.last(), follower.raft.commit_index(), follower.raft.applied()),
        (at(2, 9), 9, 9)
    );
}

#[test]
fn stale_term_snapshot_is_installed_without_changing_leader() {
    let mut follower = SingleMember::of_three(&[1]);
    let configuration = follower.raft.configuration().clone();
    let snapshot = Snapshot { position: at(2, 9), configuration };
    follower.receive(3, 4, Body::Heartbeat { commit: 0, context: Bytes::new() });
    follower.sync();
    let message = Message { term: 3, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    let out = follower.step(Input::SnapshotArrived { from: id(2), message });
    assert!(out.contains(&consensus::Output::InstallSnapshot {
        snapshot: snapshot.clone(),
        entries: vec![]
    }));
    follower.step(Input::Installed { snapshot });
    assert_eq!(follower.raft.role(), Role::Follower { leader: Some(id(3)) });
    assert!(
        follower.sent().contains(&(3, 4, Body::Appended { upto: 9 })),
        "the snapshot is acknowledged to the current leader"
    );
}

#[test]
fn snapshot_from_dead_leader_is_installed_without_following_it() {
    let mut follower = SingleMember::of_three(&[1]);
    let snapshot =
        Snapshot { position: at(2, 9), configuration: follower.raft.configuration().clone() };
    follower.receive(2, 3, Body::Heartbeat { commit: 0, context: Bytes::new() });
    follower.step(Input::Disconnected {
        peer: id(2),
        link: LinkKind::Peer,
        cause: consensus::LinkLoss::Refused,
    });
    let message = Message { term: 3, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    let out = follower.step(Input::SnapshotArrived { from: id(2), message });
    assert!(out.contains(&Output::InstallSnapshot { snapshot, entries: vec![] }));
    assert_eq!(follower.raft.role(), Role::Follower { leader: None });
}

#[test]
fn snapshot_does_not_reset_election_timer() {
    let mut follower = SingleMember::of_three(&[1]);
    follower.receive(2, 3, Body::Heartbeat { commit: 0, context: Bytes::new() });
    follower.sync();
    let deadline = follower.raft.deadline();
    // The snapshot may have been sent long ago.
    follower.now = follower.now + millis(900);
    let snapshot =
        Snapshot { position: at(2, 9), configuration: follower.raft.configuration().clone() };
    follower.step(Input::SnapshotArrived {
        from: id(2),
        message: Message { term: 3, body: Body::InstallSnapshot { snapshot } },
    });
    assert_eq!(follower.raft.deadline(), deadline);
}

#[test]
fn stale_snapshot_does_not_end_campaign() {
    let disk = Disk { applied: at(1, 2), ..Disk::with_terms(&[1, 1]) };
    let mut candidate = SingleMember::new(
        Config::new(id(1)),
        disk.recovered(Configuration::of([id(1), id(2), id(3)])),
    );
    candidate.time_out();
    let role = candidate.raft.role();
    assert!(matches!(role, Role::PreCandidate | Role::Candidate), "{role:?}");
    let snapshot =
        Snapshot { position: at(1, 1), configuration: candidate.raft.configuration().clone() };
    let message = Message { term: 1, body: Body::InstallSnapshot { snapshot } };
    candidate.step(Input::SnapshotArrived { from: id(2), message });
    assert_eq!(candidate.raft.role(), role);
}

#[test]
fn invalid_messages_do_not_corrupt_state() {
    let max_position = at(u64::MAX, u64::MAX);
    let invalid = [
        Body::Append { previous: at(1, 2), entries: vec![entry(1, 4, "gap")], commit: 9 },
        Body::Append { previous: at(1, 2), entries: vec![entry(0, 3, "term back")], commit: 9 },
        Body::Append { previous: at(1, 2), entries: vec![entry(7, 3, "term ahead")], commit: 9 },
        Body::Append { previous: at(0, 2), entries: vec![], commit: 9 },
        Body::Append { previous: at(1, 0), entries: vec![], commit: u64::MAX },
        Body::Append { previous: max_position, entries: vec![], commit: u64::MAX },
        Body::Append { previous: Position::ZERO, entries: vec![entry(0, 0, "")], commit: 1 },
        Body::Heartbeat { commit: u64::MAX, context: Bytes::new() },
        Body::Appended { upto: u64::MAX },
        Body::Refused { previous: u64::MAX, hint: max_position },
        Body::Refused { previous: 0, hint: Position::ZERO },
        Body::InstallSnapshot {
            snapshot: Snapshot { position: max_position, configuration: Configuration::default() },
        },
        Body::RequestVote { last: max_position, transfer: true },
        Body::RequestPreVote { last: max_position },
        Body::ReadIndexReady { context: Bytes::new(), index: u64::MAX },
        Body::TransferLeadership { to: id(99) },
        Body::TimeoutNow,
        Body::Vote { granted: true },
        Body::PreVote { granted: true },
    ];
    for body in &invalid {
        for from in [1, 2, 99] {
            for term in [0, 1, 2, 3, u64::MAX] {
                for role in 0..3 {
                    let mut member = SingleMember::of_three(&[1, 1]);
                    match role {
                        0 => {}
                        1 => {
                            member.elect().sync();
                        }
                        _ => {
                            member.time_out();
                        }
                    }
                    member.receive(from, term, body.clone());
                    let snapshot = Message { term, body: body.clone() };
                    member.step(Input::SnapshotArrived { from: id(from), message: snapshot });
                    member.sync();
                    assert!(
                        member.raft.commit_index() <= 3 && member.raft.last().index <= 3,
                        "{body:?} of term {term}"
                    );
                }
            }
        }
    }
}

#[test]
fn committed_entries_are_never_truncated() {
    let mut follower = SingleMember::of_three(&[]);
    follower.receive(
        2,
        1,
        Body::Append {
            previous: Position::ZERO,
            entries: vec![entry(1, 1, ""), entry(1, 2, "")],
            commit: 2,
        },
    );
    follower.sync();
    follower.receive(
        3,
        2,
        Body::Append { previous: Position::ZERO, entries: vec![entry(2, 1, "")], commit: 0 },
    );
    assert_eq!(follower.raft.last(), at(1, 2));
    follower.receive(3, 2, Body::Append { previous: at(1, 2), entries: vec![], commit: 2 });
    assert_eq!(follower.raft.last(), at(1, 2));
}

#[test]
fn out_of_range_hint_is_clamped() {
    let mut leader = SingleMember::of_three(&[1, 1]);
    leader.elect();
    leader.receive(2, 2, Body::Refused { previous: 2, hint: at(0, u64::MAX) });
    leader.receive(3, 2, Body::Refused { previous: 2, hint: at(u64::MAX, u64::MAX) });
    for follower in [2, 3] {
        assert_eq!(progress(&leader, follower).next(), 2, "next decreases by one");
    }
}

#[test]
fn term_only_response_does_not_restart_probing() {
    // Member 2 sent this term to a stale leader, which then campaigned and won the term without 2.
    // The response arrives only now.
    let mut leader = SingleMember::of_three(&[1, 1, 1]);
    leader.elect();
    assert_eq!(progress(&leader, 2).next(), 4);
    leader.receive(2, 2, Body::Appended { upto: 0 });
    assert_eq!(
        (progress(&leader, 2).mode(), progress(&leader, 2).next()),
        (ReplicationMode::Probe { waiting: true }, 4)
    );
    assert_eq!(to(&leader, 2), [], "the log is not resent from the start");
    // The response to the probe itself ends probing, even if it does not advance the match index.
    leader.receive(2, 2, Body::Appended { upto: 3 });
    assert_eq!(progress(&leader, 2).mode(), ReplicationMode::Replicate);
}

#[test]
fn snapshot_needs_a_voter_but_not_this_member() {
    for (configuration, is_rejected) in
        [(Configuration::default(), true), (Configuration::of([id(2), id(3)]), false)]
    {
        let mut follower = SingleMember::of_three(&[1]);
        let message = Message {
            term: 3,
            body: Body::InstallSnapshot {
                snapshot: Snapshot { position: at(2, 9), configuration },
            },
        };
        follower.step(Input::SnapshotArrived { from: id(2), message });
        let rejected = Output::Drop {
            what: consensus::Dropped::Snapshot,
            reason: consensus::DropReason::BadTarget,
        };
        assert_eq!(follower.out.contains(&rejected), is_rejected, "{:?}", follower.out);
    }
}
