//! A synchronization that fails is not repeated: the next attempt uses a snapshot.

use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, id, millis};
use consensus::{Consensus as _, Input, LinkKind, LinkLoss, Output, Position};
use zab::{Message, Packet, State, Vote};

const FOLLOWER: u64 = 1;
const LEADER: u64 = 3;
const OBSERVER: u64 = 4;

const SNAPSHOT_REQUEST: Packet = Packet::AckEpoch { current: None, last: None };

/// A learner whose log ends at (4, 2), and that has accepted epoch 7 from a leader whose vote names
/// `voted`.
fn learner(me: u64, voted: Position) -> TestServer {
    let mut server =
        TestServer::new(me, 3, 1, &Durable::with(4, vec![entry(4, 1, "a"), entry(4, 2, "b")]), 9);
    join(&mut server, voted);
    server
}

fn join(server: &mut TestServer, voted: Position) {
    let vote = Vote { epoch: 7, zxid: voted.zxid() as i64, leader: LEADER as i64 };
    let round = server.zab.round();
    server.notify(2, State::Following, vote, round);
    server.notify(LEADER, State::Leading, vote, round);
    assert_eq!(server.zab.leader(), Some(id(LEADER)), "{:?}", server.decisions());

    server.connect(LEADER);
    server.receive(LEADER, Packet::LeaderInfo { epoch: 7 });
    server.sync();
    server.out.clear();
}

fn diff(server: &mut TestServer, positions: &[Position]) {
    server.receive(LEADER, Packet::Diff { upto: at(7, 9) });
    for &position in positions {
        server.receive(
            LEADER,
            Packet::Proposal { entry: entry(position.epoch, position.index, "x") },
        );
        server.receive(LEADER, Packet::Commit { position });
    }
}

/// Completes the learner's reconnect to a leader in `epoch`, and returns its ACKEPOCH.
fn reconnect(server: &mut TestServer, epoch: u64) -> Packet {
    server.out.clear();
    server.wait(millis(100));
    assert!(
        server.out.contains(&Output::Connect { peer: id(LEADER), link: LinkKind::Quorum }),
        "no reconnect"
    );

    server.connect(LEADER);
    server.receive(LEADER, Packet::LeaderInfo { epoch });
    server.sync();
    server.packets(LEADER).pop().expect("ACKEPOCH")
}

fn send_snapshot(server: &mut TestServer, position: Position) {
    server.step(Input::SnapshotArrived {
        from: id(LEADER),
        message: Message::Packet(Packet::Snapshot { position }),
    });
}

fn lose_connection(server: &mut TestServer) {
    server.step(Input::Disconnected {
        peer: id(LEADER),
        link: LinkKind::Quorum,
        cause: LinkLoss::Lost,
    });
}

/// ZOOKEEPER-4925.
#[test]
fn learner_joins_by_snapshot_after_gap_in_diff() {
    for me in [FOLLOWER, OBSERVER] {
        let mut server = learner(me, at(4, 6));
        diff(&mut server, &[at(4, 3), at(4, 6)]);
        assert_eq!(reconnect(&mut server, 7), SNAPSHOT_REQUEST);

        send_snapshot(&mut server, at(4, 6));
        assert_eq!(
            (server.zab.last(), server.zab.current_epoch()),
            (at(4, 3), 4),
            "the old history stays until NEWLEADER"
        );
        server.receive(LEADER, Packet::NewLeader { epoch: 7 });
        server.install(at(4, 6));
        server.sync();
        server.receive(LEADER, Packet::UpToDate);
        assert!(server.zab.serving());
    }
}

#[test]
fn every_rejected_packet_of_a_diff_leads_to_a_snapshot() {
    let start = Packet::Diff { upto: at(4, 3) };
    let cases = [
        vec![Packet::Truncate { to: at(4, 3) }],
        vec![Packet::Proposal { entry: entry(4, 3, "without DIFF") }],
        vec![Packet::NewLeader { epoch: 7 }],
        vec![Packet::Truncate { to: at(4, 2) }, Packet::Proposal { entry: entry(4, 4, "gap") }],
        vec![start.clone(), start.clone()],
        vec![start.clone(), Packet::Proposal { entry: entry(4, 1, "old") }],
        vec![start.clone(), Packet::Proposal { entry: entry(5, 2, "gap") }],
        vec![start.clone(), Packet::Commit { position: at(4, 3) }],
        vec![start.clone(), Packet::Inform { entry: entry(4, 3, "to a voter") }],
        vec![start.clone(), Packet::UpToDate],
    ];

    for packets in cases {
        let mut server = learner(FOLLOWER, at(4, 2));
        packets.iter().for_each(|packet| server.receive(LEADER, packet.clone()));
        assert_eq!(server.zab.state(), State::Following, "{packets:?}");
        assert_eq!(reconnect(&mut server, 7), SNAPSHOT_REQUEST, "{packets:?}");
    }
}

#[test]
fn diff_that_may_omit_the_end_of_an_epoch_leads_to_a_snapshot() {
    let cases = [
        // The vote names the end of epoch 4.
        (at(4, 2), at(7, 1), true, false),
        (at(4, 3), at(7, 1), false, true),
        // The end of epoch 4 is unknown.
        (at(5, 1), at(5, 1), false, false),
        (at(5, 1), at(5, 1), true, true),
    ];

    for (voted, next, is_java, needs_snapshot) in cases {
        let mut server = learner(FOLLOWER, voted);
        server.zab.set_peer_is_java(id(LEADER), is_java);
        diff(&mut server, &[next]);
        assert_eq!(
            server.zab.last(),
            if needs_snapshot { at(4, 2) } else { next },
            "{voted} {is_java}"
        );
        assert!(!needs_snapshot || reconnect(&mut server, 7) == SNAPSHOT_REQUEST);
    }
}

#[test]
fn only_a_suspect_diff_is_accepted_after_the_snapshot_has_timed_out() {
    // The second case has a proven gap, and the third snapshot fails too early for initLimit.
    for (next, lasted_ms, is_accepted) in
        [(at(5, 1), 15_000, true), (at(7, 1), 15_000, false), (at(5, 1), 1_000, false)]
    {
        let mut server = learner(FOLLOWER, at(5, 1));
        server.zab.set_peer_is_java(id(LEADER), true);
        diff(&mut server, &[next]);
        assert_eq!(reconnect(&mut server, 7), SNAPSHOT_REQUEST);

        server.wait(millis(lasted_ms));
        lose_connection(&mut server);
        server.wait(millis(1_000));
        join(&mut server, at(5, 1));
        diff(&mut server, &[next]);
        assert_eq!(server.zab.last() == next, is_accepted, "{next} after {lasted_ms} ms");
    }
}

/// The driver closes the connection at a transaction that it cannot decode.
#[test]
fn diff_that_ends_twice_at_one_position_leads_to_a_snapshot() {
    let mut server = learner(FOLLOWER, at(4, 9));
    for position in [at(4, 3), at(4, 4)] {
        diff(&mut server, &[position]);
        lose_connection(&mut server);
        assert_eq!(server.zab.state(), State::Looking, "a DIFF that makes progress is resumed");
        server.sync();
        server.wait(millis(1_000));
        join(&mut server, at(4, 9));
    }

    diff(&mut server, &[]);
    lose_connection(&mut server);
    assert_eq!(reconnect(&mut server, 7), SNAPSHOT_REQUEST);
}

#[test]
fn gap_after_the_requested_snapshot_keeps_the_history() {
    let mut server = learner(FOLLOWER, at(4, 6));
    diff(&mut server, &[at(4, 6)]);
    assert_eq!(reconnect(&mut server, 7), SNAPSHOT_REQUEST);

    send_snapshot(&mut server, at(4, 1));
    server.receive(LEADER, Packet::Proposal { entry: entry(4, 6, "gap") });
    server.receive(LEADER, Packet::NewLeader { epoch: 7 });
    assert!(!server.out.iter().any(|out| matches!(out, Output::InstallSnapshot { .. })));
    assert_eq!((server.zab.state(), server.zab.last()), (State::Looking, at(4, 2)));
}

/// The leader of a new epoch must see that this server is ahead, and may need it for its quorum.
#[test]
fn new_epoch_gets_the_real_history_despite_a_snapshot_request() {
    let mut server = learner(FOLLOWER, at(4, 6));
    diff(&mut server, &[at(4, 6)]);
    assert_eq!(
        reconnect(&mut server, 8),
        Packet::AckEpoch { current: Some(4), last: Some(at(4, 2)) }
    );

    diff(&mut server, &[at(4, 6)]);
    assert_eq!(reconnect(&mut server, 8), SNAPSHOT_REQUEST);
}

/// A Java learner cannot request the snapshot itself.
#[test]
fn leader_sends_snapshot_after_failing_to_read_its_log() {
    let mut durable = Durable::with(4, (1..=4).map(|index| entry(4, index, "x")).collect());
    durable.snapshot = at(4, 4);
    let mut server = TestServer::new(LEADER, 3, 0, &durable, 0);
    let epoch = server.lead_with(FOLLOWER, 4, Some(at(4, 1)));
    for entries in [vec![entry(4, 1, "x")], Vec::new()] {
        let [fetch] = server.fetches()[..] else { panic!("expected one read") };
        server.step(Input::Fetched { reader: fetch.reader, entries });
    }
    assert!(server.disconnected(FOLLOWER));

    server.connect(FOLLOWER);
    server.receive(
        FOLLOWER,
        Packet::LearnerInfo { accepted: epoch, observer: false, config_version: 0 },
    );
    server.receive(FOLLOWER, Packet::AckEpoch { current: None, last: Some(at(4, 1)) });
    assert!(server.out.iter().any(|out| matches!(out, Output::SendSnapshot { .. })));
}
