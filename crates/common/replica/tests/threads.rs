//! The protocol and the replica run on separate threads, so one makes progress while the other is busy.

use crate::harness::{Cluster, ids, is_applied};
use consensus::{Input, Instant, LinkKind, Role};
use replica::{Event, Options, ProtocolCommand, ProtocolReport, ProtocolState, RequestToken};
use std::collections::VecDeque;
use std::time::Duration;

#[test]
fn a_leader_stays_while_all_machines_are_busy_for_five_election_timeouts() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    let epoch = cluster.members[&leader].protocol.state().epoch;
    let token = cluster.write(leader, "slow");
    ids().into_iter().for_each(|id| cluster.member(id).is_busy = true);
    cluster.advance(Duration::from_secs(5));
    assert_eq!(cluster.answer(leader, token), None);
    assert_eq!(cluster.members[&leader].protocol.role(), Role::Leader);
    for id in ids() {
        assert_eq!(cluster.members[&id].protocol.state().epoch, epoch);
        cluster.member(id).is_busy = false;
        cluster.run(id, VecDeque::new());
        assert_eq!(cluster.items(id), ["slow"]);
    }
    assert!(is_applied(cluster.answer(leader, token)));
}

#[test]
fn what_a_replica_proposes_too_late_goes_to_the_next_leader_or_is_refused() {
    for (missed, is_done) in [(Duration::ZERO, true), (Duration::from_millis(500), false)] {
        let mut cluster = Cluster::new(&Options::default());
        let (old, new) = (cluster.leader(), cluster.follower());
        cluster.advance(Duration::from_millis(500));
        cluster.member(old).is_busy = true;
        cluster.step(old, Input::TransferLeadership { to: Some(new) });
        if !missed.is_zero() {
            cluster.advance(missed);
        }
        let now = cluster.now;
        assert_eq!(cluster.members[&old].replica.status().role, Role::Leader, "replica's role should be stale");
        cluster.member(old).run_replica(now, Event::Requests(vec![(RequestToken(2000), "late".into())]));
        cluster.member(old).is_busy = false;
        cluster.run(old, VecDeque::new());
        cluster.advance(Duration::from_millis(500));
        assert_eq!(cluster.leader(), new);
        assert_eq!(is_applied(Some(cluster.answer(old, RequestToken(2000)).expect("request completed"))), is_done);
        assert_eq!(cluster.items(new).len(), usize::from(is_done));
    }
}

#[test]
fn after_a_stall_clients_can_call_again_before_anything_runs_out() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    cluster.set_alarm(leader, Duration::from_secs(1));
    cluster.member(leader).is_busy = true;
    cluster.advance(Duration::from_secs(3));
    cluster.member(leader).is_busy = false;
    cluster.run(leader, VecDeque::new());
    cluster.advance(Duration::from_millis(900));
    assert_ne!(cluster.members[&leader].replica.machine().rings, Instant::NEVER);
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.items(leader), ["ring"]);
    let stalled = cluster.members[&leader].replica.machine().stalled;
    assert!((2900..=3500).contains(&stalled.as_millis()), "reported stall: {stalled:?}");
}

#[test]
fn timers_run_out_though_the_replica_is_always_late() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    cluster.set_alarm(leader, Duration::from_secs(1));
    for _ in 0..10 {
        cluster.member(leader).is_busy = true;
        cluster.advance(Duration::from_millis(700));
        cluster.member(leader).is_busy = false;
        cluster.tell(leader, Event::Timeout);
    }
    assert_eq!(cluster.items(leader), ["ring"]);
    assert!(cluster.members[&leader].replica.machine().stalled < Duration::from_secs(2));
}

#[test]
fn a_pause_of_all_is_no_reason_to_hand_over() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.member(leader).is_busy = true;
    cluster.advance(Duration::from_secs(1));
    cluster.now = cluster.now + Duration::from_secs(60);
    cluster.advance(Duration::from_secs(2));
    assert_eq!(cluster.members[&leader].protocol.role(), Role::Leader);
}

#[test]
fn a_leader_whose_replica_hangs_hands_over_but_no_sooner_because_timeouts_are_short() {
    let mut cluster = Cluster::new(&Options { stall_timeout: Duration::from_millis(50), ..Options::default() });
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.member(leader).is_busy = true;
    cluster.advance(Duration::from_secs(19));
    assert_eq!(cluster.members[&leader].protocol.role(), Role::Leader);
    cluster.advance(Duration::from_secs(2));
    assert_ne!(cluster.members[&leader].protocol.role(), Role::Leader);
    let token = cluster.write(follower, "again");
    cluster.advance(Duration::from_millis(200));
    assert!(is_applied(cluster.answer(follower, token)));
}

#[test]
fn a_follower_whose_replica_hangs_says_so_until_it_applies_again() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.advance(Duration::from_secs(1));
    cluster.member(follower).is_busy = true;
    // Time without pending entries does not count.
    cluster.advance(Duration::from_secs(30));
    cluster.write(leader, "waits");
    cluster.advance(Duration::from_secs(19));
    assert_eq!(cluster.members[&follower].nothing_applied, []);
    cluster.advance(Duration::from_secs(63));
    assert_eq!(cluster.members[&follower].nothing_applied, [20, 40, 80]);
    cluster.member(follower).is_busy = false;
    cluster.run(follower, VecDeque::new());
    cluster.advance(Duration::from_secs(60));
    assert_eq!(cluster.members.values().map(|member| member.nothing_applied.len()).sum::<usize>(), 3);
}

#[test]
fn a_follower_that_reads_no_peers_any_more_still_looks_at_its_replica() {
    let stall_timeout = Duration::from_millis(50);
    let mut cluster = Cluster::new(&Options { backlog_bytes_max: 1 << 20, stall_timeout, ..Options::default() });
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.member(follower).is_busy = true;
    for _ in 0..4 {
        cluster.write(leader, vec![0; 900 << 10]);
        cluster.advance(Duration::from_millis(200));
    }
    assert!(cluster.members[&follower].protocol.is_full());
    // The election timer alone fires so rarely that each gap would count as a pause.
    cluster.silent.extend(cluster.members.keys().map(|&other| (other, follower)));
    cluster.advance(Duration::from_secs(25));
    assert_eq!(cluster.members[&follower].nothing_applied, [20]);
}

#[test]
fn a_pause_of_all_is_not_reported_as_a_replica_that_hangs() {
    let mut cluster = Cluster::new(&Options::default());
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.member(follower).is_busy = true;
    cluster.write(leader, "waits");
    cluster.advance(Duration::from_secs(1));
    cluster.now = cluster.now + Duration::from_secs(60);
    cluster.advance(Duration::from_secs(18));
    assert_eq!(cluster.members[&follower].nothing_applied, []);
    cluster.advance(Duration::from_secs(3));
    assert_eq!(cluster.members[&follower].nothing_applied, [20]);
}

#[test]
fn peers_are_not_heard_while_too_much_waits_for_a_busy_machine() {
    let mut cluster = Cluster::new(&Options { backlog_bytes_max: 2 << 20, ..Options::default() });
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.advance(Duration::from_millis(500));
    cluster.member(follower).is_busy = true;
    for written in 0..6 {
        assert_eq!(cluster.members[&follower].protocol.is_full(), written > 3, "after {written} writes");
        cluster.write(leader, vec![0; 900 << 10]);
        cluster.advance(Duration::from_millis(200));
    }
    cluster.member(follower).is_busy = false;
    cluster.run(follower, VecDeque::new());
    cluster.advance(Duration::from_millis(200));
    assert!(!cluster.members[&follower].protocol.is_full());
    assert_eq!(cluster.items(follower).len(), 6);
}

#[test]
fn entries_count_as_backlog_while_a_command_is_applied_in_parts() {
    let mut cluster = Cluster::new(&Options { backlog_bytes_max: 2 << 20, ..Options::default() });
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.advance(Duration::from_millis(500));
    cluster.member(follower).is_busy = true;
    cluster.write(leader, "long");
    cluster.advance(Duration::from_millis(200));
    let (now, member) = (cluster.now, cluster.member(follower));
    while let Some(event) = member.events.pop_front() {
        member.run_replica(now, event);
    }
    assert!(member.replica.machine().long.is_some());
    for _ in 0..3 {
        cluster.write(leader, vec![0; 900 << 10]);
        cluster.advance(Duration::from_millis(200));
    }
    assert!(cluster.members[&follower].protocol.is_full());
}

#[test]
fn news_of_links_counts_as_backlog_until_it_is_taken() {
    let mut cluster = Cluster::new(&Options { backlog_bytes_max: 64 << 10, ..Options::default() });
    let (peer, follower) = (cluster.leader(), cluster.follower());
    cluster.member(follower).is_busy = true;
    for _ in 0..300 {
        cluster.step(follower, Input::Connected { peer, link: LinkKind::Peer, incarnation: 1 });
    }
    assert!(cluster.members[&follower].protocol.is_full());
    cluster.member(follower).is_busy = false;
    cluster.run(follower, VecDeque::new());
    assert!(!cluster.members[&follower].protocol.is_full());
}

#[test]
fn a_barrier_keeps_its_place_among_requests_that_wait_for_room_in_the_log() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    let (now, member) = (cluster.now, cluster.member(leader));
    let open = member.protocol.state();
    let events = [
        Event::Report(ProtocolReport::State(ProtocolState { accepts_from: None, ..open })),
        Event::Requests(vec![(RequestToken(1), "a".into()), (RequestToken(2), "b".into())]),
        Event::Report(ProtocolReport::Barrier),
        Event::Requests(vec![(RequestToken(3), "c".into())]),
    ];
    events.into_iter().for_each(|event| member.run_replica(now, event));
    assert!(member.commands.is_empty(), "{:?}", member.commands);
    member.run_replica(now, Event::Report(ProtocolReport::State(open)));
    let describe = |command: &ProtocolCommand| match command {
        ProtocolCommand::Propose { commands, .. } => format!("{} proposals", commands.len()),
        other => format!("{other:?}"),
    };
    assert_eq!(member.commands.iter().map(describe).collect::<Vec<_>>(), ["2 proposals", "BarrierPassed", "1 proposals"]);
}
