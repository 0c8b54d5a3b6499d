//! The rules for lost data that need a peer's packets in an exact order.

use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, id};
use consensus::{Configuration, DirId, Input, NodeId, PeerRecords, Position};
use zab::{Config, Message, Packet, State, Vote};

const LEADER: u64 = 3;

/// A follower whose log ends at (4, 3), and that has served (4, 2). It has accepted epoch 7.
fn follower(setup: fn(&mut Config)) -> TestServer {
    let mut config = Config::new(id(1), Configuration::of([1, 2, 3].map(NodeId)));
    setup(&mut config);
    let durable = Durable::with(4, vec![entry(4, 1, "a"), entry(4, 2, "b"), entry(4, 3, "c")]);
    let mut server = TestServer::with_config(config, &durable, 9);
    server.zab.enable_peer_records(DirId::new(1).unwrap(), PeerRecords::parse("1=4.2").unwrap());

    let vote = Vote { epoch: 7, zxid: 0, leader: LEADER as i64 };
    let round = server.zab.round();
    server.notify(2, State::Following, vote, round);
    server.notify(LEADER, State::Leading, vote, round);
    server.connect(LEADER);
    server.receive(LEADER, Packet::LeaderInfo { epoch: 7 });
    server.sync();
    server
}

/// Whether the follower diverges at a TRUNC, and the end of its log afterwards.
pub(crate) fn truncate(to: Position, setup: fn(&mut Config)) -> (bool, Position) {
    let mut server = follower(setup);
    server.receive(LEADER, Packet::Truncate { to });
    (server.zab.has_diverged(), server.zab.last())
}

#[test]
fn only_an_uncommitted_transaction_is_truncated() {
    assert_eq!(truncate(at(4, 2), |_| {}), (false, at(4, 2)));
    assert_eq!(truncate(at(4, 1), |_| {}), (true, at(4, 3)));
}

#[test]
fn snapshot_must_reach_the_committed_transaction() {
    let diverges = |position: Position, next: Position| {
        let mut server = follower(|_| {});
        server.step(Input::SnapshotArrived {
            from: id(LEADER),
            message: Message::Packet(Packet::Snapshot { position }),
        });
        server.receive(LEADER, Packet::Proposal { entry: entry(next.epoch, next.index, "x") });
        server.receive(LEADER, Packet::Commit { position: next });
        server.receive(LEADER, Packet::NewLeader { epoch: 7 });
        server.zab.has_diverged()
    };

    assert!(diverges(at(4, 1), at(7, 1)));
    assert!(!diverges(at(4, 1), at(4, 2)));
    assert!(!diverges(at(4, 1 << 24), at(7, 1)), "a restore has a later zxid");
}

/// Server 2 or 3 may have forgotten its promise, and helped to commit what server 4 has.
#[test]
fn leader_of_five_yields_to_a_late_voter_with_a_later_history() {
    let mut server = TestServer::new(1, 5, 0, &Durable::with(4, vec![entry(4, 1, "a")]), 9);
    server.win_election();
    for peer in [2, 3, 4] {
        server.connect(peer);
        server
            .receive(peer, Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 });
    }
    server.sync();

    for peer in [2, 3] {
        server.receive(peer, Packet::AckEpoch { current: Some(4), last: Some(at(4, 1)) });
    }
    assert_eq!((server.zab.state(), server.zab.current_epoch()), (State::Leading, 5));

    server.receive(4, Packet::AckEpoch { current: Some(4), last: Some(at(4, 2)) });
    assert_eq!(server.zab.state(), State::Looking);
}

/// An empty server, whose peers keep no records.
fn empty_server(me: u64) -> TestServer {
    let mut server = TestServer::new(me, 3, 0, &Durable::with(0, Vec::new()), 9);
    server.zab.enable_peer_records(DirId::new(1).unwrap(), PeerRecords::default());
    server
}

/// Completes a quorum for an empty `leader` with the vote of `from`.
fn elect_empty(server: &mut TestServer, from: u64, leader: i64) {
    server.notify(from, State::Looking, Vote { epoch: 0, zxid: 0, leader }, server.zab.round());
    server.wait(server.zab.config().finalize_wait);
}

/// Makes the empty server 3 establish epoch 1 with server 2.
fn empty_leader() -> TestServer {
    let mut server = empty_server(3);
    server.lead_with(2, 0, Some(Position::ZERO));
    server.receive(2, Packet::Ack { position: at(1, 0) });
    assert_eq!(server.zab.established(), Some(1));
    server
}

#[test]
fn empty_server_elects_no_empty_leader_beside_a_history() {
    let histories = [
        (State::Leading, 1, 0),
        (State::Following, 1, 0),
        (State::Looking, 1, at(1, 9).zxid()),
        (State::Looking, 0, 9),
    ];
    for ((state, epoch, zxid), (me, other)) in
        histories.into_iter().flat_map(|it| [(it, (3, 2)), (it, (2, 3))])
    {
        let mut server = empty_server(me);
        // The election itself ignores an earlier round.
        server.notify(1, state, Vote { epoch, zxid: zxid as i64, leader: 1 }, 0);
        elect_empty(&mut server, other, 3);
        assert_eq!(
            (server.zab.state(), server.zab.has_forgotten()),
            (State::Looking, true),
            "{me} beside {state:?}"
        );

        server.zab.accept_loss();
        server.step(Input::Timeout);
        elect_empty(&mut server, other, 3);
        assert_eq!(server.zab.leader(), Some(id(3)));
    }
}

#[test]
fn empty_server_elects_an_empty_leader_beside_a_voter_without_history() {
    let mut server = empty_server(3);
    server.notify(1, State::Leading, Vote { epoch: 1, zxid: 0, leader: 1 }, 0);
    // The voter has been wiped too, and then wins an election without establishing its epoch.
    server.notify(1, State::Looking, Vote { epoch: 0, zxid: 0, leader: 1 }, 0);
    server.notify(1, State::Leading, Vote { epoch: 0, zxid: 0, leader: 1 }, 0);
    elect_empty(&mut server, 2, 3);
    assert_eq!(server.zab.state(), State::Leading);
}

#[test]
fn empty_leader_yields_to_a_late_vote_with_a_history() {
    for last in [at(1, 9), at(5, 9)] {
        let mut server = empty_leader();
        let vote = Vote { epoch: last.epoch as i64, zxid: last.zxid() as i64, leader: 1 };
        server.notify(1, State::Looking, vote, 1);
        assert_eq!((server.zab.state(), server.zab.has_forgotten()), (State::Looking, true));

        // The last response starts a new round.
        server.notify(2, State::Looking, vote, 1);
        server.follow(1);
    }
}

#[test]
fn empty_leader_does_not_synchronize_a_voter_with_a_history() {
    for (last, is_synchronized) in
        [(at(1, 9), false), (at(0, 9), false), (at(1, 0), true), (Position::ZERO, true)]
    {
        let mut server = empty_leader();
        server.connect(1);
        server.receive(1, Packet::LearnerInfo { accepted: 1, observer: false, config_version: 0 });
        server.receive(1, Packet::AckEpoch { current: None, last: Some(last) });
        let has_begun = server.decided(|it| {
            matches!(it, zab::Decision::LearnerSyncStarted { learner: NodeId(1), .. })
        });
        assert_eq!(
            (has_begun, server.disconnected(1)),
            (is_synchronized, !is_synchronized),
            "{last}"
        );
    }
}
