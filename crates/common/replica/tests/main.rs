//! Replica tests on a three-member Raft cluster with instant disks and a test-controlled network.

mod batching;
mod harness;
mod overload;
mod reads;
mod threads;

use consensus::{Configuration, EntryKind, Input, Instant, LinkKind, LinkLoss, NodeId, Position, Role, Snapshot};
use harness::{Cluster, List, Look, PARTS, ids, is_applied};
use raft::{Body, Message};
use replica::{Answer, Event, Options, Refusal, RequestToken};
use std::ops::Range;
use std::time::Duration;

#[test]
fn a_write_is_answered_where_it_was_asked() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let (there, here) = (cluster.write(leader, "a"), cluster.write(follower, "b"));
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.answer(leader, there)) && is_applied(cluster.answer(follower, here)));
    for id in ids() {
        assert_eq!(cluster.items(id), ["a", "b"]);
    }
}

#[test]
fn a_write_without_a_leader_waits_for_one() {
    let mut cluster = Cluster::new(&Options::default());
    let token = cluster.write(NodeId(2), "early");
    assert_eq!(cluster.answer(NodeId(2), token), None);
    cluster.leader();
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.answer(NodeId(2), token)));
}

#[test]
fn a_leader_that_was_paused_for_too_long_hears_the_others_before_it_proposes() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    // The first event after the pause is a client request.
    cluster.now = cluster.now + Duration::from_secs(5);
    let entries = cluster.members[&leader].log.len();
    let token = cluster.write(leader, "late");
    assert_eq!(cluster.members[&leader].log.len(), entries);
    assert_eq!(cluster.answer(leader, token), None);
    cluster.leader();
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.answer(leader, token)));
}

#[test]
fn what_time_brings_about_is_proposed_by_who_leads() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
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
fn clocks_are_looked_at_when_the_driver_says_that_it_is_time() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    cluster.set_alarm(leader, Duration::ZERO);
    let ringing = cluster.members[&leader].replica.machine().rings;
    cluster.write(leader, "in time");
    assert_eq!(cluster.members[&leader].replica.machine().rings, ringing, "timer must wait for requests that arrived with the write");
    assert!(cluster.members[&leader].replica.deadline() <= cluster.now);
    cluster.tell(leader, Event::Timeout);
    assert_eq!(cluster.members[&leader].replica.machine().rings, Instant::NEVER);
}

#[test]
fn a_leader_that_was_paused_for_too_long_lets_nothing_run_out_before_it_has_heard_the_others() {
    for first in ["a timer", "a write", "a read"] {
        let mut cluster = Cluster::new(&Options::default());
        let (leader, follower) = (cluster.leader(), cluster.follower());
        cluster.set_alarm(leader, Duration::from_secs(1));
        let entries = cluster.members[&leader].log.len();
        cluster.now = cluster.now + Duration::from_secs(5);
        let event = match first {
            "a timer" => Event::Timeout,
            "a write" => Event::Requests(vec![(RequestToken(1000), "late".into())]),
            _ => Event::Queries(vec![(RequestToken(1000), Look::Items)]),
        };
        cluster.tell(leader, event);
        assert_eq!(cluster.members[&leader].log.len(), entries, "after {first}");
        let led = cluster.leader() == leader;
        cluster.advance(Duration::from_secs(2));
        let rung = cluster.items(follower).iter().any(|item| item == "ring");
        assert_eq!(rung, led, "after {first}: the timer fires only if the leader keeps its term");
    }
}

#[test]
fn clients_of_a_leader_that_stood_still_can_call_again_before_anything_runs_out() {
    for calls in [true, false] {
        let mut cluster = Cluster::new(&Options::default());
        let leader = cluster.leader();
        cluster.advance(Duration::from_millis(500));
        cluster.set_alarm(leader, Duration::from_secs(1));
        // Pause all members and their clients.
        cluster.now = cluster.now + Duration::from_secs(5);
        cluster.advance(Duration::from_millis(900));
        assert_eq!(cluster.leader(), leader);
        assert_ne!(
            cluster.members[&leader].replica.machine().rings,
            Instant::NEVER,
            "timer fired before clients could renew"
        );
        if calls {
            cluster.set_alarm(leader, Duration::from_secs(10));
        }
        cluster.advance(Duration::from_secs(1));
        let rung = cluster.items(leader).iter().any(|item| item == "ring");
        assert_eq!(rung, !calls);
    }
}

#[test]
fn what_time_has_brought_about_waits_for_the_log_but_not_for_another_leader() {
    // The log accepts no proposals during a leadership transfer.
    for arrives in [true, false] {
        let mut cluster = Cluster::new(&Options::default());
        let (leader, follower) = (cluster.leader(), cluster.follower());
        cluster.advance(Duration::from_millis(500));
        cluster.tell(leader, Event::TransferLeadership { token: RequestToken(1000), to: Some(follower) });
        cluster.set_alarm(leader, Duration::ZERO);
        cluster.tell(leader, Event::Timeout);
        let asked = cluster.write(leader, "asked");
        assert_eq!(cluster.members[&leader].replica.machine().rings, Instant::NEVER, "timer request should be queued");
        if !arrives {
            cluster.mail.clear();
        }
        cluster.advance(Duration::from_secs(3));
        assert_eq!(cluster.leader(), if arrives { follower } else { leader });
        assert!(is_applied(cluster.answer(leader, asked)), "client write must reach the current leader");
        let rung = cluster.items(follower).iter().any(|item| item == "ring");
        assert_eq!(rung, !arrives, "timer request must not reach a new leader");
    }
}

#[test]
fn what_was_forwarded_to_a_leader_that_died_is_refused_with_the_next_ones_first_entry_and_never_sent_again() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.silent.insert((follower, leader));
    let lost = cluster.write(follower, "lost");
    cluster.advance(Duration::from_millis(1));
    cluster.kill(leader);
    cluster.leader();
    cluster.advance(Duration::from_millis(50));
    assert_eq!(cluster.answer(follower, lost), Some(&Answer::Refused(Refusal::LeaderChanged)));
    assert!(cluster.now < Instant::ZERO + Duration::from_secs(5), "rejected well before the request deadline");
    cluster.advance(Duration::from_secs(20));
    assert_eq!(cluster.items(follower), [""; 0]);
}

#[test]
fn a_leader_that_hands_over_gives_back_what_it_has_not_proposed() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let third = ids().into_iter().find(|&id| id != leader && id != follower).expect("three members");
    cluster.advance(Duration::from_millis(500));
    // One write is delayed until after the leader change. The other arrives during the transfer, when proposals are blocked.
    let late = cluster.write(follower, "late");
    let letters: Vec<_> = cluster.mail.drain(..).collect();
    cluster.tell(leader, Event::TransferLeadership { token: RequestToken(1000), to: Some(third) });
    let early = cluster.write(follower, "early");
    cluster.advance(Duration::from_millis(100));
    assert_eq!(cluster.leader(), third);
    assert!(is_applied(cluster.answer(follower, early)), "{:?}", cluster.answer(follower, early));
    assert_eq!(cluster.answer(follower, late), None, "still within the grace period");
    cluster.mail.extend(letters);
    cluster.advance(Duration::from_millis(100));
    assert!(is_applied(cluster.answer(follower, late)), "{:?}", cluster.answer(follower, late));
    cluster.advance(Duration::from_secs(20));
    assert_eq!(cluster.items(follower), ["early", "late"], "each write is applied once");
    // Go members forward every proposal they receive to their presumed leader.
    let message = Message { term: 0, body: Body::Propose { proposals: vec![(EntryKind::Command, vec![7; 17].into())] } };
    for times in [1, 0] {
        cluster.step(leader, Input::Receive { from: follower, message: message.clone() });
        let given_back = |(_, to, message): &(_, _, Message)| *to == follower && matches!(message.body, Body::Propose { .. });
        assert_eq!(cluster.mail.drain(..).filter(given_back).count(), times);
    }
}

#[test]
fn what_a_former_leader_does_not_give_back_is_refused_soon() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.advance(Duration::from_millis(500));
    let lost = cluster.write(follower, "lost");
    cluster.mail.clear();
    cluster.tell(leader, Event::TransferLeadership { token: RequestToken(1000), to: None });
    cluster.advance(Duration::from_millis(400));
    assert_eq!(cluster.answer(follower, lost), Some(&Answer::Refused(Refusal::LeaderChanged)));
}

#[test]
fn what_was_forwarded_and_survived_its_leader_is_answered() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let third = ids().into_iter().find(|&id| id != leader && id != follower).expect("three members");
    // The entry reaches all members, but this leader's commit notification never reaches the follower.
    let token = cluster.write(follower, "kept");
    while let Some((from, to, message)) = cluster.mail.pop_front() {
        let tells_commit = matches!(&message.body, raft::Body::Append { entries, .. } if entries.is_empty());
        if !(from == leader && to == follower && tells_commit) {
            cluster.step(to, Input::Receive { from, message });
        }
    }
    assert_eq!(cluster.answer(follower, token), None);
    cluster.silent.insert((third, leader));
    cluster.kill(leader);
    cluster.leader();
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.answer(follower, token)));
    assert_eq!(cluster.items(follower), ["kept"]);
}

#[test]
fn a_lost_link_to_the_leader_shortens_the_wait() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.silent.insert((follower, leader));
    let token = cluster.write(follower, "x");
    cluster.step(follower, Input::Disconnected { peer: leader, link: LinkKind::Peer, how: LinkLoss::Lost });
    cluster.advance(Duration::from_millis(1100));
    assert_eq!(cluster.answer(follower, token), Some(&Answer::Refused(Refusal::ConnectionLost)));
}

#[test]
fn reads_that_arrive_together_are_answered_together_with_what_was_committed_before() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let written = cluster.write(leader, "a");
    cluster.advance(Duration::from_millis(500));
    assert!(is_applied(cluster.answer(leader, written)));
    cluster.tell(follower, Event::Queries(vec![(RequestToken(100), Look::Items), (RequestToken(101), Look::Items)]));
    cluster.advance(Duration::from_millis(500));
    for token in [RequestToken(100), RequestToken(101)] {
        assert!(matches!(cluster.answer(follower, token), Some(Answer::Read(_, items)) if *items == ["a"]));
    }
}

#[test]
fn nobody_waits_for_ever() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let others: Vec<NodeId> = ids().into_iter().filter(|&id| id != leader).collect();
    cluster.kill(others[0]);
    cluster.kill(others[1]);
    let write = cluster.write(leader, "x");
    cluster.tell(leader, Event::Queries(vec![(RequestToken(100), Look::Items)]));
    cluster.advance(Duration::from_secs(8));
    assert_eq!(cluster.answer(leader, write), Some(&Answer::Refused(Refusal::TimedOut)));
    assert_eq!(cluster.answer(leader, RequestToken(100)), Some(&Answer::Refused(Refusal::TimedOut)));
}

#[test]
fn what_finds_no_leader_is_said_to_be_undone() {
    let mut cluster = Cluster::new(&Options::default());
    let follower = cluster.follower();
    cluster.isolate(follower);
    cluster.advance(Duration::from_secs(5));
    let write = cluster.write(follower, "x");
    cluster.advance(Duration::from_secs(8));
    assert_eq!(cluster.answer(follower, write), Some(&Answer::Refused(Refusal::NeverSent)));
}

#[test]
fn too_much_is_refused_at_once() {
    let mut cluster = Cluster::new(&Options { waiting_bytes_max: 600, ..Options::default() });
    let tokens: Vec<RequestToken> = (0..4).map(|_| cluster.write(NodeId(1), "0123456789")).collect();
    assert_eq!(cluster.answer(NodeId(1), tokens[0]), None);
    assert_eq!(cluster.answer(NodeId(1), tokens[3]), Some(&Answer::Refused(Refusal::TooManyRequests)));
}

#[test]
fn snapshots_are_taken_in_pieces_and_free_the_log_but_for_what_is_kept() {
    let options = Options { snapshot_entries: 10, entries_kept: 3, ..Options::default() };
    let mut cluster = Cluster::new(&options);
    let leader = cluster.leader();
    for _ in 0..12 {
        cluster.write(leader, "x");
        cluster.advance(Duration::from_millis(200));
    }
    for id in ids() {
        let member = &cluster.members[&id];
        assert!(member.chunks.len() >= 9, "expected one chunk per item, got {}", member.chunks.len());
        assert_eq!(member.cut, 7, "10 entries minus 3 retained");
    }
}

#[test]
fn a_member_that_was_sent_a_snapshot_goes_on_from_the_log_however_long_it_took() {
    let mut cluster = Cluster::new(&Options { snapshot_entries: 10, entries_kept: 3, ..Options::default() });
    let (leader, behind) = (cluster.leader(), cluster.follower());
    let write = |cluster: &mut Cluster, numbers: Range<u64>| {
        for number in numbers {
            cluster.write(leader, number.to_string());
            cluster.advance(Duration::from_millis(100));
        }
    };
    cluster.isolate(behind);
    write(&mut cluster, 0..25);
    cluster.silent.clear();
    cluster.advance(Duration::from_millis(500));
    let leaving = std::mem::take(&mut cluster.members.get_mut(&leader).expect("member exists").leaving);
    let [(to, message)] = &leaving[..] else { panic!("expected one snapshot: {leaving:?}") };
    let Body::InstallSnapshot { snapshot } = &message.body else { panic!("expected a snapshot: {message:?}") };
    let (snapshot, message) = (snapshot.clone(), message.clone());
    assert_eq!(*to, behind);

    // Compactions of both the in-memory and the on-disk log become due while the snapshot is in flight.
    let held = snapshot.position.index;
    write(&mut cluster, 25..75);
    assert_eq!(cluster.members[&leader].cut, held);
    // Index 1 is the leader's no-op entry.
    let items = cluster.items(leader)[..held as usize - 1].to_vec();
    let machine = List { items, applied: snapshot.position, ..List::default() };
    cluster.step(behind, Input::SnapshotArrived { from: leader, message });
    cluster.tell(behind, Event::Installed { snapshot, machine: Box::new(machine) });
    cluster.step(leader, Input::SnapshotSent { to: behind, delivered: true });
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.items(behind), cluster.items(leader));
    assert_eq!(cluster.members[&leader].leaving, [], "no further snapshot");

    cluster.advance(Duration::from_secs(30));
    write(&mut cluster, 75..85);
    assert!(cluster.members[&leader].cut > held + 50, "deferred compaction did not run: {}", cluster.members[&leader].cut);
}

#[test]
fn an_entry_that_cannot_be_understood_stops_the_member_rather_than_being_skipped() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let token = cluster.write(leader, "poison");
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.answer(leader, token), None);
    let mut stopped = 0;
    for id in ids() {
        let member = &cluster.members[&id];
        // Members that learn of the commit stop like the leader. The last one may never learn of it, because quorum is lost.
        match member.stopped.as_deref() {
            Some(why) => assert!(why.contains("poisoned entry"), "{why}"),
            None => assert_eq!(member.replica.status().applied.index, 1, "{id} skipped the entry"),
        }
        stopped += usize::from(member.stopped.is_some());
    }
    assert!(cluster.members[&leader].stopped.is_some() && stopped >= 2, "{stopped} stopped");
}

#[test]
fn only_a_leader_hands_leadership_over_and_says_how_it_ended() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.tell(follower, Event::TransferLeadership { token: RequestToken(100), to: Some(leader) });
    cluster.tell(leader, Event::TransferLeadership { token: RequestToken(101), to: Some(NodeId(9)) });
    assert_eq!(cluster.answer(follower, RequestToken(100)), Some(&Answer::Refused(Refusal::NotLeader)));
    assert_eq!(cluster.answer(leader, RequestToken(101)), Some(&Answer::Refused(Refusal::BadTransferee)));
    cluster.tell(leader, Event::TransferLeadership { token: RequestToken(102), to: Some(follower) });
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.answer(leader, RequestToken(102)), Some(&Answer::Transferred));
    assert_eq!(cluster.leader(), follower);
}

#[test]
fn whoever_asks_for_a_transfer_is_answered_however_it_ends() {
    // All members are partitioned when the target is to campaign, so a leader may never emerge.
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.advance(Duration::from_millis(500));
    for id in ids() {
        cluster.isolate(id);
    }
    cluster.tell(leader, Event::TransferLeadership { token: RequestToken(100), to: Some(follower) });
    cluster.advance(Options::default().request_timeout);
    assert_eq!(cluster.answer(leader, RequestToken(100)), Some(&Answer::Refused(Refusal::TimedOut)));
}

#[test]
fn a_later_transfer_takes_the_place_of_an_earlier_one() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let [first, second] = ids().into_iter().filter(|&id| id != leader).collect::<Vec<_>>()[..] else { unreachable!() };
    cluster.isolate(first);
    cluster.tell(leader, Event::TransferLeadership { token: RequestToken(100), to: Some(first) });
    cluster.tell(leader, Event::TransferLeadership { token: RequestToken(101), to: Some(second) });
    assert_eq!(cluster.answer(leader, RequestToken(100)), Some(&Answer::Refused(Refusal::TimedOut)));
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.answer(leader, RequestToken(101)), Some(&Answer::Transferred));
    assert_eq!(cluster.leader(), second);
}

#[test]
fn a_command_that_takes_long_costs_no_leader_and_keeps_no_reader_waiting() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let before = cluster.write(leader, "before");
    cluster.deliver();
    let long = cluster.write(leader, "long");
    let after = cluster.write(leader, "after");
    cluster.deliver();
    assert!(is_applied(cluster.answer(leader, before)));
    let mut turns = 1;
    while !is_applied(cluster.answer(leader, long)) {
        // Each step takes 100 ms on every member.
        cluster.now = cluster.now + Duration::from_millis(100);
        for id in ids() {
            assert_eq!(cluster.members[&id].replica.deadline(), Instant::ZERO, "work should be pending");
            cluster.tell(id, Event::Timeout);
        }
        cluster.deliver();
        turns += 1;
        assert_eq!(cluster.members[&leader].replica.status().role, Role::Leader, "after {turns} iterations");
        let here = RequestToken(1000 + turns);
        cluster.tell(leader, Event::LocalQuery(here, Look::Items));
        let seen = if turns < PARTS as u64 { 1 } else { 3 };
        assert!(
            matches!(cluster.answer(leader, here), Some(Answer::Read(_, items)) if items.len() == seen),
            "after {turns} iterations"
        );
    }
    assert_eq!(turns, PARTS as u64);
    assert!(is_applied(cluster.answer(leader, after)));
}

#[test]
fn what_a_snapshot_of_a_later_leader_decided_is_not_waited_for() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.advance(Duration::from_millis(500));
    cluster.isolate(follower);
    let token = cluster.write(follower, "lost");
    let snapshot = Snapshot { position: Position::new(9, 50), configuration: Configuration::of(ids()) };
    let message = Message { term: 9, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    cluster.step(follower, Input::SnapshotArrived { from: leader, message });
    assert_eq!(cluster.answer(follower, token), None);
    // The write is either in the snapshot or lost. This member will never apply the entries that would show which.
    let machine = List { applied: snapshot.position, ..List::default() };
    cluster.tell(follower, Event::Installed { snapshot, machine: Box::new(machine) });
    assert_eq!(cluster.answer(follower, token), Some(&Answer::Refused(Refusal::LeaderChanged)));
}
