//! Under load, the leader batches proposals while the previous round is in flight.

use crate::harness::{Cluster, ids, is_applied};
use consensus::{EntryKind, Input, NodeId};
use raft::{Body, Message};
use replica::{Event, Options, ProtocolCommand, ProtocolEffect, RequestToken};
use std::time::Duration;

const DELAY: Duration = Duration::from_millis(3);
const ITEMS: [&str; 5] = ["a", "b", "c", "d", "e"];

/// A cluster whose leader has received five separate writes and no follower acknowledgments yet.
fn with_five_writes(options: Options) -> (Cluster, NodeId, [RequestToken; 5]) {
    let mut cluster = Cluster::new(&Options { batch_delay_max: DELAY, ..options });
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    let tokens = ITEMS.map(|item| cluster.write(leader, item));
    (cluster, leader, tokens)
}

/// The entry count of each append in flight to one follower.
fn append_sizes(cluster: &mut Cluster) -> Vec<usize> {
    let follower = cluster.follower();
    let count = |(_, to, message): &(NodeId, NodeId, Message)| match &message.body {
        Body::Append { entries, .. } if *to == follower => Some(entries.len()),
        _ => None,
    };
    cluster.in_flight.iter().filter_map(count).collect()
}

#[test]
fn first_two_writes_are_sent_immediately_and_rest_on_commit() {
    let (mut cluster, leader, tokens) = with_five_writes(Options::default());
    assert_eq!(append_sizes(&mut cluster), [1, 1]);
    // No time passes.
    cluster.deliver();
    assert!(tokens.iter().all(|&token| is_applied(cluster.response(leader, token))));
    assert_eq!(cluster.items(leader), ITEMS);
}

#[test]
fn queued_writes_are_sent_in_bounded_batches_after_delay() {
    // Each command is 17 bytes.
    for (batch_bytes_max, expected) in [(1 << 20, &[1, 1, 3][..]), (34, &[1, 1, 2, 1])] {
        let (mut cluster, leader, _) =
            with_five_writes(Options { batch_bytes_max, ..Options::default() });
        cluster.now = cluster.now + DELAY;
        assert_eq!(cluster.members[&leader].protocol.deadline(), cluster.now);
        cluster.step(leader, Input::Timeout);
        assert_eq!(append_sizes(&mut cluster), expected);
        assert!(cluster.members[&leader].protocol.deadline() > cluster.now);
    }
}

#[test]
fn membership_change_does_not_overtake_queued_writes() {
    let (mut cluster, leader, _) = with_five_writes(Options::default());
    let now = cluster.now;
    let mut effects = Vec::new();
    let member = cluster.member(leader);
    member.run_replica(now, Event::Requests(vec![(RequestToken(99), "f".into())]));
    let Some(write @ ProtocolCommand::Propose { leadership, .. }) = member.commands.pop_back()
    else {
        panic!("no proposal")
    };
    member.protocol.on_command(now, write, &mut effects);
    member.protocol.on_command(
        now,
        ProtocolCommand::Reconfigure {
            leadership,
            change: "change".into(),
            call: replica::CallHandle::default(),
        },
        &mut effects,
    );
    let logged = effects.into_iter().filter_map(|effect| {
        if let ProtocolEffect::Persist(persist) = effect { persist.append } else { None }
    });
    let is_change: Vec<bool> = logged
        .flat_map(|append| append.entries)
        .map(|entry| entry.kind == EntryKind::Configuration)
        .collect();
    assert_eq!(is_change, [false, false, false, false, true]);
}

#[test]
fn transfer_does_not_overtake_queued_writes() {
    let (mut cluster, leader, tokens) = with_five_writes(Options::default());
    let successor = cluster.follower();
    cluster.send_event(
        leader,
        Event::TransferLeadership { token: RequestToken(99), to: Some(successor) },
    );
    assert_eq!(append_sizes(&mut cluster)[..3], [1, 1, 3]);
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.leader(), successor);
    assert!(tokens.iter().all(|&token| is_applied(cluster.response(leader, token))));
}

#[test]
fn deposed_leader_forwards_queued_writes() {
    let (mut cluster, leader, _) = with_five_writes(Options::default());
    let from = cluster.follower();
    let term = cluster.members[&leader].protocol.state().epoch + 1;
    cluster.step(
        leader,
        Input::Receive { from, message: Message { term, body: Body::Appended { upto: 0 } } },
    );
    cluster.advance(Duration::from_secs(5));
    for id in ids() {
        assert_eq!(cluster.items(id), ITEMS);
    }
}
