//! Replica tests on a three-member Raft cluster with instant disks and a test-controlled network.

mod abandoned;
mod batching;
mod catch_up;
mod early_apply;
mod harness;
mod overload;
mod priority;
mod reads;
mod resubmit;
mod returned;
mod roster;
mod threads;

use consensus::{
    Configuration, EntryKind, Input, Instant, LinkKind, LinkLoss, NodeId, Position, Role, Snapshot,
};
use harness::{Cluster, List, ListQuery, STEPS, ids, is_applied};
use raft::{Body, Message};
use replica::{Event, Options, Rejection, RequestResult, RequestToken};
use std::ops::Range;
use std::time::Duration;

#[test]
fn receiving_member_responds_to_write() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    let via_leader = cluster.write(leader, "a");
    let via_follower = cluster.write(follower, "b");
    cluster.advance(Duration::from_millis(500));
    assert!(
        is_applied(cluster.response(leader, via_leader))
            && is_applied(cluster.response(follower, via_follower))
    );
    for id in ids() {
        assert_eq!(cluster.items(id), ["a", "b"]);
    }
}

#[test]
fn write_waits_for_leader() {
    let mut cluster = Cluster::new(&Options::default());
    let token = cluster.write(NodeId(2), "early");
    assert_eq!(cluster.response(NodeId(2), token), None);
    cluster.leader();
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.response(NodeId(2), token)));
}

#[test]
fn paused_leader_confirms_quorum_before_proposing() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    // The first event after the pause is a client request.
    cluster.now = cluster.now + Duration::from_secs(5);
    let entries = cluster.members[&leader].log.len();
    let token = cluster.write(leader, "late");
    assert_eq!(cluster.members[&leader].log.len(), entries);
    assert_eq!(cluster.response(leader, token), None);
    cluster.leader();
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.response(leader, token)));
}

#[test]
fn only_leader_proposes_timer_requests() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    for id in ids() {
        cluster.set_alarm(id, Duration::from_secs(1));
    }
    cluster.advance(Duration::from_secs(2));
    assert_eq!(
        (cluster.leader(), cluster.items(leader), cluster.items(follower)),
        (leader, &["ring".into()][..], &["ring".into()][..])
    );
}

#[test]
fn timers_fire_only_on_timeout_event() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    cluster.set_alarm(leader, Duration::ZERO);
    let alarm_at = cluster.members[&leader].replica.machine().alarm_at;
    cluster.write(leader, "in time");
    assert_eq!(
        cluster.members[&leader].replica.machine().alarm_at,
        alarm_at,
        "timer must wait for requests that arrived with the write"
    );
    assert!(cluster.members[&leader].replica.deadline() <= cluster.now);
    cluster.send_event(leader, Event::Timeout);
    assert_eq!(cluster.members[&leader].replica.machine().alarm_at, Instant::NEVER);
}

#[test]
fn paused_leader_confirms_quorum_before_firing_timers() {
    for first in ["a timer", "a write", "a read"] {
        let mut cluster = Cluster::new(&Options::default());
        let leader = cluster.leader();
        let follower = cluster.follower();
        cluster.set_alarm(leader, Duration::from_secs(1));
        let entries = cluster.members[&leader].log.len();
        cluster.now = cluster.now + Duration::from_secs(5);
        let event = match first {
            "a timer" => Event::Timeout,
            "a write" => Event::Requests(vec![(RequestToken(1000), "late".into())]),
            _ => Event::Queries(vec![(RequestToken(1000), ListQuery::Items)]),
        };
        cluster.send_event(leader, event);
        assert_eq!(cluster.members[&leader].log.len(), entries, "after {first}");
        let still_leader = cluster.leader() == leader;
        cluster.advance(Duration::from_secs(2));
        let fired = cluster.items(follower).iter().any(|item| item == "ring");
        assert_eq!(
            fired, still_leader,
            "after {first}: the timer fires only if the leader keeps its term"
        );
    }
}

#[test]
fn clients_can_renew_after_leader_pause() {
    for renews in [true, false] {
        let mut cluster = Cluster::new(&Options::default());
        let leader = cluster.leader();
        cluster.advance(Duration::from_millis(500));
        cluster.set_alarm(leader, Duration::from_secs(1));
        // Pause all members and their clients.
        cluster.now = cluster.now + Duration::from_secs(5);
        cluster.advance(Duration::from_millis(900));
        assert_eq!(cluster.leader(), leader);
        assert_ne!(
            cluster.members[&leader].replica.machine().alarm_at,
            Instant::NEVER,
            "timer fired before clients could renew"
        );
        if renews {
            cluster.set_alarm(leader, Duration::from_secs(10));
        }
        cluster.advance(Duration::from_secs(1));
        let fired = cluster.items(leader).iter().any(|item| item == "ring");
        assert_eq!(fired, !renews);
    }
}

#[test]
fn timer_request_waits_for_log_but_is_dropped_on_leader_change() {
    // The log accepts no proposals during a leadership transfer.
    for transfer_succeeds in [true, false] {
        let mut cluster = Cluster::new(&Options::default());
        let leader = cluster.leader();
        let follower = cluster.follower();
        cluster.advance(Duration::from_millis(500));
        cluster.send_event(
            leader,
            Event::TransferLeadership { token: RequestToken(1000), to: Some(follower) },
        );
        cluster.set_alarm(leader, Duration::ZERO);
        cluster.send_event(leader, Event::Timeout);
        let token = cluster.write(leader, "asked");
        assert_eq!(
            cluster.members[&leader].replica.machine().alarm_at,
            Instant::NEVER,
            "timer request should be queued"
        );
        if !transfer_succeeds {
            cluster.in_flight.clear();
        }
        cluster.advance(Duration::from_secs(3));
        assert_eq!(cluster.leader(), if transfer_succeeds { follower } else { leader });
        assert!(
            is_applied(cluster.response(leader, token)),
            "client write must reach the current leader"
        );
        let fired = cluster.items(follower).iter().any(|item| item == "ring");
        assert_eq!(fired, !transfer_succeeds, "timer request must not reach a new leader");
    }
}

#[test]
fn unbound_write_waits_for_the_request_timeout_unless_it_is_repeatable() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    let [lost, login] = ["lost", "login"].map(|item| cluster.write(follower, item));
    cluster.kill(leader);
    cluster.advance(Duration::from_millis(6_900));
    assert_eq!(cluster.response(follower, lost), None);
    assert_eq!(
        cluster.response(follower, login),
        Some(&RequestResult::Rejected(Rejection::LeaderChanged))
    );
    cluster.advance(Duration::from_millis(200));
    assert_eq!(
        cluster.response(follower, lost),
        Some(&RequestResult::Rejected(Rejection::LeaderChanged))
    );
    assert_eq!(cluster.items(follower), [""; 0]);
}

#[test]
fn transferring_leader_returns_unproposed_writes() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    let third =
        ids().into_iter().find(|&id| id != leader && id != follower).expect("three members");
    cluster.advance(Duration::from_millis(500));
    // One write is delayed until after the leader change. The other arrives during the transfer,
    // when proposals are blocked.
    let late = cluster.write(follower, "late");
    let delayed: Vec<_> = cluster.in_flight.drain(..).collect();
    cluster.send_event(
        leader,
        Event::TransferLeadership { token: RequestToken(1000), to: Some(third) },
    );
    let early = cluster.write(follower, "early");
    cluster.advance(Duration::from_millis(100));
    assert_eq!(cluster.leader(), third);
    assert!(
        is_applied(cluster.response(follower, early)),
        "{:?}",
        cluster.response(follower, early)
    );
    assert_eq!(cluster.response(follower, late), None, "the write may still arrive");
    cluster.in_flight.extend(delayed);
    cluster.advance(Duration::from_millis(100));
    assert!(is_applied(cluster.response(follower, late)), "{:?}", cluster.response(follower, late));
    cluster.advance(Duration::from_secs(20));
    assert_eq!(cluster.items(follower), ["early", "late"], "each write is applied once");
    // Go members forward every proposal they receive to their presumed leader.
    let message = Message {
        term: 0,
        body: Body::Propose { proposals: vec![(EntryKind::Command, vec![7; 17].into())] },
    };
    for expected in [1, 0] {
        cluster.step(leader, Input::Receive { from: follower, message: message.clone() });
        let is_returned = |(_, to, message): &(_, _, Message)| {
            *to == follower && matches!(message.body, Body::Propose { .. })
        };
        assert_eq!(cluster.in_flight.drain(..).filter(is_returned).count(), expected);
    }
}

#[test]
fn unbound_write_succeeds_if_a_former_leader_passes_it_on() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    let third =
        ids().into_iter().find(|&id| id != leader && id != follower).expect("three members");
    cluster.advance(Duration::from_millis(500));
    let late = cluster.write(follower, "late");
    let (.., message) = cluster.in_flight.pop_front().expect("the write was forwarded");
    cluster.send_event(
        leader,
        Event::TransferLeadership { token: RequestToken(1000), to: Some(third) },
    );
    cluster.advance(Duration::from_secs(5));
    cluster.step(third, Input::Receive { from: leader, message });
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.response(follower, late)));
}

#[test]
fn replicated_forwarded_write_survives_leader_failure() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    let third =
        ids().into_iter().find(|&id| id != leader && id != follower).expect("three members");
    // The entry reaches all members, but this leader's commit notification never reaches the
    // follower.
    let token = cluster.write(follower, "kept");
    while let Some((from, to, message)) = cluster.in_flight.pop_front() {
        let is_commit_update =
            matches!(&message.body, raft::Body::Append { entries, .. } if entries.is_empty());
        if !(from == leader && to == follower && is_commit_update) {
            cluster.step(to, Input::Receive { from, message });
        }
    }
    assert_eq!(cluster.response(follower, token), None);
    cluster.blocked_links.insert((third, leader));
    cluster.kill(leader);
    cluster.leader();
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.response(follower, token)));
    assert_eq!(cluster.items(follower), ["kept"]);
}

#[test]
fn leader_disconnect_does_not_shorten_request_timeout() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.blocked_links.insert((follower, leader));
    let token = cluster.write(follower, "x");
    cluster.step(
        follower,
        Input::Disconnected { peer: leader, link: LinkKind::Peer, cause: LinkLoss::Lost },
    );
    cluster.advance(Duration::from_millis(6_900));
    assert_eq!(cluster.response(follower, token), None);
    cluster.advance(Duration::from_millis(200));
    assert_eq!(
        cluster.response(follower, token),
        Some(&RequestResult::Rejected(Rejection::ConnectionLost))
    );
}

#[test]
fn batched_reads_see_committed_writes() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    let written = cluster.write(leader, "a");
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.response(leader, written)));
    cluster.send_event(
        follower,
        Event::Queries(vec![
            (RequestToken(100), ListQuery::Items),
            (RequestToken(101), ListQuery::Items),
        ]),
    );
    cluster.advance(Duration::from_millis(500));
    for token in [RequestToken(100), RequestToken(101)] {
        assert!(
            matches!(cluster.response(follower, token), Some(RequestResult::Read(_, items)) if *items == ["a"])
        );
    }
}

#[test]
fn requests_time_out_without_quorum() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let others: Vec<NodeId> = ids().into_iter().filter(|&id| id != leader).collect();
    cluster.kill(others[0]);
    cluster.kill(others[1]);
    let write = cluster.write(leader, "x");
    cluster.send_event(leader, Event::Queries(vec![(RequestToken(100), ListQuery::Items)]));
    cluster.advance(Duration::from_secs(8));
    assert_eq!(
        cluster.response(leader, write),
        Some(&RequestResult::Rejected(Rejection::TimedOut))
    );
    assert_eq!(
        cluster.response(leader, RequestToken(100)),
        Some(&RequestResult::Rejected(Rejection::TimedOut))
    );
}

#[test]
fn write_without_leader_is_reported_as_never_sent() {
    let mut cluster = Cluster::new(&Options::default());
    let follower = cluster.follower();
    cluster.isolate(follower);
    cluster.advance(Duration::from_secs(5));
    let write = cluster.write(follower, "x");
    cluster.advance(Duration::from_secs(8));
    assert_eq!(
        cluster.response(follower, write),
        Some(&RequestResult::Rejected(Rejection::NeverSent))
    );
}

#[test]
fn overload_rejects_writes_immediately() {
    let mut cluster = Cluster::new(&Options { waiting_bytes_max: 600, ..Options::default() });
    let tokens: Vec<RequestToken> =
        (0..4).map(|_| cluster.write(NodeId(1), "0123456789")).collect();
    assert_eq!(cluster.response(NodeId(1), tokens[0]), None);
    assert_eq!(
        cluster.response(NodeId(1), tokens[3]),
        Some(&RequestResult::Rejected(Rejection::TooManyRequests))
    );
}

#[test]
fn snapshot_is_chunked_and_compaction_keeps_tail() {
    let options = Options { snapshot_entries: 10, entries_kept: 3, ..Options::default() };
    let mut cluster = Cluster::new(&options);
    let leader = cluster.leader();
    for _ in 0..12 {
        cluster.write(leader, "x");
        cluster.advance(Duration::from_millis(200));
    }
    for id in ids() {
        let member = &cluster.members[&id];
        assert!(
            member.chunks.len() >= 9,
            "expected one chunk per item, got {}",
            member.chunks.len()
        );
        assert_eq!(member.compacted, 7, "10 entries minus 3 retained");
    }
}

#[test]
fn follower_resumes_from_log_after_slow_snapshot_transfer() {
    let mut cluster =
        Cluster::new(&Options { snapshot_entries: 10, entries_kept: 3, ..Options::default() });
    let leader = cluster.leader();
    let lagging = cluster.follower();
    let write = |cluster: &mut Cluster, numbers: Range<u64>| {
        for number in numbers {
            cluster.write(leader, number.to_string());
            cluster.advance(Duration::from_millis(100));
        }
    };
    cluster.isolate(lagging);
    write(&mut cluster, 0..25);
    cluster.blocked_links.clear();
    cluster.advance(Duration::from_millis(500));
    let outgoing = std::mem::take(
        &mut cluster.members.get_mut(&leader).expect("member exists").outgoing_snapshots,
    );
    let [(to, message)] = &outgoing[..] else { panic!("expected one snapshot: {outgoing:?}") };
    let Body::InstallSnapshot { snapshot } = &message.body else {
        panic!("expected a snapshot: {message:?}")
    };
    let snapshot = snapshot.clone();
    let message = message.clone();
    assert_eq!(*to, lagging);

    // Compactions of both the in-memory and the on-disk log become due while the snapshot is in
    // flight.
    let snapshot_index = snapshot.position.index;
    write(&mut cluster, 25..75);
    assert_eq!(cluster.members[&leader].compacted, snapshot_index);
    // Index 1 is the leader's no-op entry.
    let items = cluster.items(leader)[..snapshot_index as usize - 1].to_vec();
    let machine = List { items, applied: snapshot.position, ..List::default() };
    cluster.step(lagging, Input::SnapshotArrived { from: leader, message });
    cluster.send_event(lagging, Event::Installed { snapshot, machine: Box::new(machine) });
    cluster.step(leader, Input::SnapshotSent { to: lagging, delivered: true });
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.items(lagging), cluster.items(leader));
    assert_eq!(cluster.members[&leader].outgoing_snapshots, [], "no further snapshot");

    cluster.advance(Duration::from_secs(30));
    write(&mut cluster, 75..85);
    assert!(
        cluster.members[&leader].compacted > snapshot_index + 50,
        "deferred compaction did not run: {}",
        cluster.members[&leader].compacted
    );
}

#[test]
fn undecodable_entry_stops_member() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let token = cluster.write(leader, "poison");
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.response(leader, token), None);
    let mut stopped = 0;
    for id in ids() {
        let member = &cluster.members[&id];
        // Members that learn of the commit stop like the leader. The last one may never learn of
        // it, because quorum is lost.
        match member.stopped.as_deref() {
            Some(reason) => assert!(reason.contains("poisoned entry"), "{reason}"),
            None => assert_eq!(member.replica.status().applied.index, 1, "{id} skipped the entry"),
        }
        stopped += usize::from(member.stopped.is_some());
    }
    assert!(cluster.members[&leader].stopped.is_some() && stopped >= 2, "{stopped} stopped");
}

#[test]
fn transfer_requires_leader_and_reports_outcome() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.send_event(
        follower,
        Event::TransferLeadership { token: RequestToken(100), to: Some(leader) },
    );
    cluster.send_event(
        leader,
        Event::TransferLeadership { token: RequestToken(101), to: Some(NodeId(9)) },
    );
    assert_eq!(
        cluster.response(follower, RequestToken(100)),
        Some(&RequestResult::Rejected(Rejection::NotLeader))
    );
    assert_eq!(
        cluster.response(leader, RequestToken(101)),
        Some(&RequestResult::Rejected(Rejection::BadTransferee))
    );
    cluster.send_event(
        leader,
        Event::TransferLeadership { token: RequestToken(102), to: Some(follower) },
    );
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.response(leader, RequestToken(102)), Some(&RequestResult::Transferred));
    assert_eq!(cluster.leader(), follower);
}

#[test]
fn transfer_times_out_without_new_leader() {
    // All members are partitioned when the target is to campaign, so a leader may never emerge.
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.advance(Duration::from_millis(500));
    for id in ids() {
        cluster.isolate(id);
    }
    cluster.send_event(
        leader,
        Event::TransferLeadership { token: RequestToken(100), to: Some(follower) },
    );
    cluster.advance(Options::default().request_timeout);
    assert_eq!(
        cluster.response(leader, RequestToken(100)),
        Some(&RequestResult::Rejected(Rejection::TimedOut))
    );
}

#[test]
fn new_transfer_supersedes_pending_one() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let [first, second] = ids().into_iter().filter(|&id| id != leader).collect::<Vec<_>>()[..]
    else {
        unreachable!()
    };
    cluster.isolate(first);
    cluster.send_event(
        leader,
        Event::TransferLeadership { token: RequestToken(100), to: Some(first) },
    );
    cluster.send_event(
        leader,
        Event::TransferLeadership { token: RequestToken(101), to: Some(second) },
    );
    assert_eq!(
        cluster.response(leader, RequestToken(100)),
        Some(&RequestResult::Rejected(Rejection::TimedOut))
    );
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.response(leader, RequestToken(101)), Some(&RequestResult::Transferred));
    assert_eq!(cluster.leader(), second);
}

#[test]
fn slow_command_keeps_leader_and_does_not_block_reads() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let before = cluster.write(leader, "before");
    cluster.deliver();
    let long = cluster.write(leader, "long");
    let after = cluster.write(leader, "after");
    cluster.deliver();
    assert!(is_applied(cluster.response(leader, before)));
    let mut iterations = 1;
    while !is_applied(cluster.response(leader, long)) {
        // Each step takes 100 ms on every member.
        cluster.now = cluster.now + Duration::from_millis(100);
        for id in ids() {
            assert_eq!(
                cluster.members[&id].replica.deadline(),
                Instant::ZERO,
                "work should be pending"
            );
            cluster.send_event(id, Event::Timeout);
        }
        cluster.deliver();
        iterations += 1;
        assert_eq!(
            cluster.members[&leader].replica.status().role,
            Role::Leader,
            "after {iterations} iterations"
        );
        let local_read = RequestToken(1000 + iterations);
        cluster.send_event(leader, Event::LocalQuery(local_read, ListQuery::Items));
        let expected_len = if iterations < STEPS as u64 { 1 } else { 3 };
        assert!(
            matches!(cluster.response(leader, local_read), Some(RequestResult::Read(_, items)) if items.len() == expected_len),
            "after {iterations} iterations"
        );
    }
    assert_eq!(iterations, STEPS as u64);
    assert!(is_applied(cluster.response(leader, after)));
}

#[test]
fn snapshot_from_later_term_rejects_bound_writes() {
    let (mut cluster, [leader, follower, _]) = resubmit::cluster();
    cluster.isolate(follower);
    let token = cluster.write(follower, "lost");
    let snapshot =
        Snapshot { position: Position::new(9, 50), configuration: Configuration::of(ids()) };
    let message = Message { term: 9, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    cluster.step(follower, Input::SnapshotArrived { from: leader, message });
    assert_eq!(cluster.response(follower, token), None);
    // The write is either in the snapshot or lost. This member will never apply the entries that
    // would show which.
    let machine = List { applied: snapshot.position, ..List::default() };
    cluster.send_event(follower, Event::Installed { snapshot, machine: Box::new(machine) });
    assert_eq!(
        cluster.response(follower, token),
        Some(&RequestResult::Rejected(Rejection::LeaderChanged))
    );
}
