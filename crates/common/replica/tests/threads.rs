//! The protocol and the replica run on separate threads, so one makes progress while the other is
//! busy.

use crate::harness::{Cluster, ListQuery, ids, is_applied};
use consensus::{Input, Instant, LinkKind, Role};
use replica::{Event, Options, ProtocolCommand, ProtocolReport, ProtocolState, RequestToken};
use std::collections::VecDeque;
use std::time::Duration;

#[test]
fn leader_survives_busy_state_machines() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    let epoch = cluster.members[&leader].protocol.state().epoch;
    let token = cluster.write(leader, "slow");
    ids().into_iter().for_each(|id| cluster.member(id).is_busy = true);
    cluster.advance(Duration::from_secs(5));
    assert_eq!(cluster.response(leader, token), None);
    assert_eq!(cluster.members[&leader].protocol.role(), Role::Leader);
    for id in ids() {
        assert_eq!(cluster.members[&id].protocol.state().epoch, epoch);
        cluster.member(id).is_busy = false;
        cluster.run(id, VecDeque::new());
        assert_eq!(cluster.items(id), ["slow"]);
    }
    assert!(is_applied(cluster.response(leader, token)));
}

#[test]
fn stale_proposal_is_forwarded_once() {
    for lag in [Duration::ZERO, Duration::from_millis(500)] {
        let mut cluster = Cluster::new(&Options::default());
        let old = cluster.leader();
        let new = cluster.follower();
        cluster.advance(Duration::from_millis(500));
        cluster.member(old).is_busy = true;
        cluster.step(old, Input::TransferLeadership { to: Some(new) });
        if !lag.is_zero() {
            cluster.advance(lag);
        }
        let now = cluster.now;
        assert_eq!(
            cluster.members[&old].replica.status().role,
            Role::Leader,
            "replica's role should be stale"
        );
        cluster
            .member(old)
            .run_replica(now, Event::Requests(vec![(RequestToken(2000), "late".into())]));
        cluster.member(old).is_busy = false;
        cluster.run(old, VecDeque::new());
        cluster.advance(Duration::from_millis(500));
        assert_eq!(cluster.leader(), new);
        assert!(is_applied(cluster.response(old, RequestToken(2000))));
        assert_eq!(cluster.items(new), ["late"]);
    }
}

#[test]
fn clients_can_renew_after_stall() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    cluster.set_alarm(leader, Duration::from_secs(1));
    cluster.member(leader).is_busy = true;
    cluster.advance(Duration::from_secs(3));
    cluster.member(leader).is_busy = false;
    cluster.run(leader, VecDeque::new());
    cluster.advance(Duration::from_millis(900));
    assert_ne!(cluster.members[&leader].replica.machine().alarm_at, Instant::NEVER);
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.items(leader), ["ring"]);
    let stalled = cluster.members[&leader].replica.machine().stalled;
    assert!((2900..=3500).contains(&stalled.as_millis()), "reported stall: {stalled:?}");
}

#[test]
fn timers_fire_under_sustained_stalls() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    cluster.set_alarm(leader, Duration::from_secs(1));
    for _ in 0..10 {
        cluster.member(leader).is_busy = true;
        cluster.advance(Duration::from_millis(700));
        cluster.member(leader).is_busy = false;
        cluster.send_event(leader, Event::Timeout);
    }
    assert_eq!(cluster.items(leader), ["ring"]);
    assert!(cluster.members[&leader].replica.machine().stalled < Duration::from_secs(2));
}

#[test]
fn process_pause_does_not_trigger_transfer() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.member(leader).is_busy = true;
    cluster.advance(Duration::from_secs(1));
    cluster.now = cluster.now + Duration::from_secs(60);
    cluster.advance(Duration::from_secs(2));
    assert_eq!(cluster.members[&leader].protocol.role(), Role::Leader);
}

#[test]
fn hung_replica_triggers_transfer_after_minimum_timeout() {
    let mut cluster =
        Cluster::new(&Options { stall_timeout: Duration::from_millis(50), ..Options::default() });
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.member(leader).is_busy = true;
    cluster.advance(Duration::from_secs(19));
    assert_eq!(cluster.members[&leader].protocol.role(), Role::Leader);
    cluster.advance(Duration::from_secs(2));
    assert_ne!(cluster.members[&leader].protocol.role(), Role::Leader);
    let token = cluster.write(follower, "again");
    cluster.advance(Duration::from_millis(200));
    assert!(is_applied(cluster.response(follower, token)));
}

#[test]
fn follower_reports_hung_replica_until_it_recovers() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.advance(Duration::from_secs(1));
    cluster.member(follower).is_busy = true;
    // Time without pending entries does not count.
    cluster.advance(Duration::from_secs(30));
    cluster.write(leader, "waits");
    cluster.advance(Duration::from_secs(19));
    assert_eq!(cluster.members[&follower].apply_stalls, []);
    cluster.advance(Duration::from_secs(63));
    assert_eq!(cluster.members[&follower].apply_stalls, [20, 40, 80]);
    cluster.member(follower).is_busy = false;
    cluster.run(follower, VecDeque::new());
    cluster.advance(Duration::from_secs(60));
    assert_eq!(cluster.members.values().map(|member| member.apply_stalls.len()).sum::<usize>(), 3);
}

#[test]
fn follower_under_backpressure_detects_hung_replica() {
    let stall_timeout = Duration::from_millis(50);
    let mut cluster =
        Cluster::new(&Options { backlog_bytes_max: 1 << 20, stall_timeout, ..Options::default() });
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.member(follower).is_busy = true;
    for _ in 0..4 {
        cluster.write(leader, vec![0; 900 << 10]);
        cluster.advance(Duration::from_millis(200));
    }
    assert!(cluster.members[&follower].protocol.is_full());
    // The election timer alone fires so rarely that each gap would count as a pause.
    cluster.blocked_links.extend(cluster.members.keys().map(|&other| (other, follower)));
    cluster.advance(Duration::from_secs(25));
    assert_eq!(cluster.members[&follower].apply_stalls, [20]);
}

#[test]
fn process_pause_is_not_reported_as_hang() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.member(follower).is_busy = true;
    cluster.write(leader, "waits");
    cluster.advance(Duration::from_secs(1));
    cluster.now = cluster.now + Duration::from_secs(60);
    cluster.advance(Duration::from_secs(18));
    assert_eq!(cluster.members[&follower].apply_stalls, []);
    cluster.advance(Duration::from_secs(3));
    assert_eq!(cluster.members[&follower].apply_stalls, [20]);
}

#[test]
fn apply_backlog_triggers_backpressure() {
    let mut cluster = Cluster::new(&Options { backlog_bytes_max: 2 << 20, ..Options::default() });
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.advance(Duration::from_millis(500));
    cluster.member(follower).is_busy = true;
    for written in 0..6 {
        assert_eq!(
            cluster.members[&follower].protocol.is_full(),
            written > 3,
            "after {written} writes"
        );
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
fn entries_count_as_backlog_during_incremental_apply() {
    let mut cluster = Cluster::new(&Options { backlog_bytes_max: 2 << 20, ..Options::default() });
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.advance(Duration::from_millis(500));
    cluster.member(follower).is_busy = true;
    cluster.write(leader, "long");
    cluster.advance(Duration::from_millis(200));
    let now = cluster.now;
    let member = cluster.member(follower);
    while let Some(event) = member.events.pop_front() {
        member.run_replica(now, event);
    }
    assert!(member.replica.machine().long_apply.is_some());
    for _ in 0..3 {
        cluster.write(leader, vec![0; 900 << 10]);
        cluster.advance(Duration::from_millis(200));
    }
    assert!(cluster.members[&follower].protocol.is_full());
}

#[test]
fn link_reports_count_as_backlog_until_consumed() {
    let mut cluster = Cluster::new(&Options { backlog_bytes_max: 64 << 10, ..Options::default() });
    let peer = cluster.leader();
    let follower = cluster.follower();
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
fn barrier_stays_ordered_while_log_is_full() {
    let mut cluster = Cluster::new(&Options::default());
    let leader = cluster.leader();
    cluster.advance(Duration::from_millis(500));
    let now = cluster.now;
    let member = cluster.member(leader);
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
    assert_eq!(
        member.commands.iter().map(describe).collect::<Vec<_>>(),
        ["2 proposals", "BarrierPassed", "1 proposals"]
    );
}

#[test]
fn applied_report_is_awaited_only_if_a_write_or_read_waits_for_it() {
    for reads in [false, true] {
        let mut cluster = Cluster::new(&Options::default());
        let leader = cluster.leader();
        let follower = cluster.follower();
        cluster.advance(Duration::from_millis(500));
        cluster.member(follower).is_busy = true;
        cluster.write(leader, "first");
        cluster.deliver();
        assert!(!cluster.members[&follower].protocol.awaits_applied());
        if reads {
            let now = cluster.now;
            cluster
                .member(follower)
                .run_replica(now, Event::Queries(vec![(RequestToken(9000), ListQuery::Items)]));
            cluster.run(follower, VecDeque::new());
        } else {
            cluster.write(leader, "second");
        }
        cluster.deliver();
        assert!(cluster.members[&follower].protocol.awaits_applied());
        cluster.member(follower).is_busy = false;
        cluster.run(follower, VecDeque::new());
        assert!(!cluster.members[&follower].protocol.awaits_applied());
    }
}
