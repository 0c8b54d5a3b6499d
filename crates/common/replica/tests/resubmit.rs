//! Writes that are bound to a term, across elections.

use crate::harness::{Cluster, List, ids, is_applied};
use consensus::{Configuration, Input, LinkKind, LinkLoss, NodeId, Position, Snapshot};
use raft::{Body, Message};
use replica::{CallGuard, Event, Options, Rejection, RequestResult, RequestToken};
use std::time::Duration;

pub(crate) const SETTLE: Duration = Duration::from_millis(500);

/// Returns the cluster, its leader and its two followers.
pub(crate) fn cluster() -> (Cluster, [NodeId; 3]) {
    let mut cluster = Cluster::new(&Options::default());
    for (id, peer) in ids().into_iter().flat_map(|id| ids().map(|peer| (id, peer))) {
        cluster.member(id).protocol.consensus_mut().set_accepts_bound_proposals(peer, true);
    }
    let leader = cluster.leader();
    cluster.advance(SETTLE);
    let mut members = ids();
    members.sort_by_key(|&id| id != leader);
    (cluster, members)
}

fn transfer(cluster: &mut Cluster, from: NodeId, to: NodeId) {
    cluster.token += 1;
    cluster.send_event(
        from,
        Event::TransferLeadership { token: RequestToken(cluster.token), to: Some(to) },
    );
    cluster.advance(SETTLE);
    assert_eq!(cluster.leader(), to);
}

#[test]
fn writes_that_a_dead_leader_never_received_are_applied_in_order() {
    let (mut cluster, [leader, follower, _]) = cluster();
    let tokens = ["a", "b", "c"].map(|item| cluster.write(follower, item));
    cluster.kill(leader);
    cluster.leader();
    cluster.advance(SETTLE);
    assert!(tokens.iter().all(|&token| is_applied(cluster.response(follower, token))));
    assert_eq!(cluster.items(follower), ["a", "b", "c"]);
}

#[test]
fn deposed_leader_submits_its_own_writes_again() {
    let (mut cluster, [leader, follower, _]) = cluster();
    cluster.isolate(leader);
    let token = cluster.write(leader, "a");
    cluster.advance(Duration::from_secs(4));
    cluster.blocked_links.clear();
    cluster.advance(SETTLE);
    assert!(is_applied(cluster.response(leader, token)));
    assert_eq!(cluster.items(follower), ["a"]);
}

#[test]
fn delayed_forward_is_ignored_by_the_same_leader_in_a_later_term() {
    let (mut cluster, [leader, follower, third]) = cluster();
    let token = cluster.write(follower, "a");
    let delayed: Vec<_> = cluster.in_flight.drain(..).collect();
    transfer(&mut cluster, leader, third);
    assert!(is_applied(cluster.response(follower, token)));
    transfer(&mut cluster, third, leader);
    cluster.in_flight.extend(delayed);
    cluster.advance(SETTLE);
    assert_eq!(cluster.items(follower), ["a"]);
}

#[test]
fn duplicated_forward_is_applied_once() {
    let (mut cluster, [_, follower, _]) = cluster();
    cluster.write(follower, "a");
    let copy = cluster.in_flight.clone();
    cluster.advance(SETTLE);
    cluster.in_flight.extend(copy);
    cluster.advance(SETTLE);
    assert_eq!(cluster.items(follower), ["a"]);
}

#[test]
fn late_return_does_not_repeat_a_write_that_was_submitted_again() {
    let (mut cluster, [leader, follower, third]) = cluster();
    cluster.write(follower, "a");
    let Some((.., Message { body, .. })) = cluster.in_flight.pop_front() else {
        panic!("the write was not forwarded")
    };
    cluster.blocked_links.insert((follower, third));
    transfer(&mut cluster, leader, third);
    cluster.step(follower, Input::Receive { from: leader, message: Message { term: 0, body } });
    assert!(
        !cluster.in_flight.iter().any(|(.., message)| matches!(message.body, Body::Propose { .. }))
    );
}

/// The replica learns of the election before it learns that the protocol never sent the first copy.
#[test]
fn write_that_a_lagging_replica_forwards_after_an_election_is_applied_once() {
    let (mut cluster, [leader, follower, third]) = cluster();
    cluster.member(follower).is_busy = true;
    let token = cluster.write(follower, "a");
    transfer(&mut cluster, leader, third);
    cluster.member(follower).is_busy = false;
    cluster.send_event(follower, Event::Timeout);
    let forwards = cluster
        .in_flight
        .iter()
        .filter(|(.., message)| matches!(message.body, Body::Propose { .. }));
    assert_eq!(forwards.count(), 1);
    cluster.advance(SETTLE);
    assert!(is_applied(cluster.response(follower, token)));
}

#[test]
fn write_of_a_client_that_has_given_up_stays_lost() {
    let (mut cluster, [leader, follower, _]) = cluster();
    cluster.write_in_call(follower, "a", &CallGuard::begin());
    cluster.write(follower, "b");
    cluster.kill(leader);
    cluster.leader();
    cluster.advance(SETTLE);
    assert_eq!(cluster.items(follower), ["b"]);
    assert_eq!(cluster.members[&follower].replica.status().pending, 0);
}

#[test]
fn write_that_a_snapshot_may_contain_is_not_submitted_again() {
    let (mut cluster, [leader, follower, _]) = cluster();
    let token = cluster.write(follower, "a");
    cluster.in_flight.clear();
    let term = cluster.members[&follower].replica.status().epoch;
    let snapshot =
        Snapshot { position: Position::new(term, 50), configuration: Configuration::of(ids()) };
    let message = Message { term, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    cluster.step(follower, Input::SnapshotArrived { from: leader, message });
    let machine = List { applied: snapshot.position, ..List::default() };
    cluster.send_event(follower, Event::Installed { snapshot, machine: Box::new(machine) });
    cluster.member(follower).log.resize(50, noop(Position::new(term, 1)));
    let body = Body::Append {
        previous: Position::new(term, 50),
        entries: vec![noop(Position::new(term + 1, 51))],
        commit: 51,
    };
    cluster
        .step(follower, Input::Receive { from: leader, message: Message { term: term + 1, body } });
    cluster.advance(Duration::ZERO);
    assert_eq!(
        cluster.response(follower, token),
        Some(&RequestResult::Rejected(Rejection::LeaderChanged))
    );
}

fn noop(position: Position) -> consensus::Entry {
    consensus::Entry { position, kind: consensus::EntryKind::Command, data: bytes::Bytes::new() }
}

#[test]
fn write_waits_for_the_request_timeout_if_the_same_leader_returns() {
    let (mut cluster, [leader, follower, _]) = cluster();
    let token = cluster.write(follower, "a");
    cluster.in_flight.clear();
    cluster.step(
        follower,
        Input::Disconnected { peer: leader, link: LinkKind::Peer, cause: LinkLoss::Lost },
    );
    cluster.advance(Duration::from_secs(2));
    assert_eq!(cluster.response(follower, token), None);
    cluster.step(follower, Input::Connected { peer: leader, link: LinkKind::Peer, incarnation: 1 });
    cluster.advance(Duration::from_millis(4_900));
    assert_eq!(cluster.response(follower, token), None);
    cluster.advance(SETTLE);
    assert_eq!(
        cluster.response(follower, token),
        Some(&RequestResult::Rejected(Rejection::TimedOut))
    );
}

#[test]
fn forwarded_write_bypasses_a_busy_replica_only_at_the_leader_of_its_term() {
    let (mut cluster, [leader, follower, other]) = cluster();
    cluster.member(leader).is_busy = true;
    let token = cluster.write(follower, "a");
    let Some((.., Message { term, body: Body::Propose { proposals } })) =
        cluster.in_flight.pop_back()
    else {
        panic!("no write")
    };

    let now = cluster.now;
    for (to, term) in [(other, term), (leader, term - 1), (leader, term)] {
        let commands =
            proposals.iter().map(|(_, data)| (replica::RequestId(0), data.clone())).collect();
        let mut effects = Vec::new();
        cluster.member(to).protocol.propose_forwarded(now, follower, term, commands, &mut effects);
        for effect in effects {
            match effect {
                replica::ProtocolEffect::Send { to: peer, message } => {
                    cluster.in_flight.push_back((to, peer, message))
                }
                replica::ProtocolEffect::Persist(_) => {}
                other => panic!("unexpected effect: {other:?}"),
            }
        }
    }
    cluster.advance(SETTLE);
    assert!(is_applied(cluster.response(follower, token)));
    assert_eq!(cluster.items(follower), ["a"]);
}
