//! Failure detection beside Java servers, under backpressure and across pauses. The golden scripts
//! cover whole ensembles.

use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, id, millis};
use consensus::{Consensus as _, Input, LinkKind, LinkLoss, Position};
use zab::{Notification, Packet, State, Vote};

fn server(me: u64, voters: u64) -> TestServer {
    let mut server = TestServer::new(me, voters, 0, &Durable::default(), 0);
    server.zab.enable_failure_detector();
    server
}

/// Server 1 of three, which follows 3, and its reply to a heartbeat.
fn follower() -> (TestServer, Packet) {
    let mut server = server(1, 3);
    server.follow_in_epoch(3, 1);
    server.receive(3, Packet::Diff { upto: Position::ZERO });
    server.receive(3, Packet::NewLeader { epoch: 1 });
    server.sync();
    server.receive(3, Packet::UpToDate);
    assert_eq!(server.zab.monitored_leader(), None, "a Java leader sends no heartbeat");
    server.receive(3, Packet::HEARTBEAT);
    let reply = server.packets(3).pop().expect("reply to the heartbeat");
    (server, reply)
}

/// Server 3 of three, whose only follower has sent `reply` to the first heartbeat.
fn leader(reply: Packet) -> TestServer {
    let mut server = server(3, 3);
    let epoch = server.lead_with(1, 0, Some(Position::ZERO));
    server.receive(1, Packet::Ack { position: at(epoch, 0) });
    assert!(server.packets(1).ends_with(&[Packet::UpToDate, Packet::HEARTBEAT]));
    server.receive(1, reply);
    server
}

fn run(server: &mut TestServer, duration_ms: u64) {
    (0..duration_ms / 50).for_each(|_| server.wait(millis(50)));
}

#[test]
fn java_follower_keeps_sync_limit_and_gets_no_more_heartbeats() {
    let mut server = leader(Packet::HEARTBEAT);
    run(&mut server, 9_000);
    assert_eq!(server.zab.state(), State::Leading);
    assert!(!server.packets(1).contains(&Packet::HEARTBEAT));
}

#[test]
fn leader_counts_neither_its_backpressure_nor_its_pause() {
    let mut server = leader(follower().1);
    server.zab.set_backpressure(true);
    run(&mut server, 3_000);
    server.zab.set_backpressure(false);
    server.wait(millis(3_000));
    run(&mut server, 1_500);
    assert_eq!(server.zab.state(), State::Leading);
    run(&mut server, 500);
    assert_eq!(server.zab.state(), State::Looking);
}

#[test]
fn follower_counts_neither_its_backpressure_nor_its_pause() {
    let (mut server, reply) = follower();
    server.zab.set_backpressure(true);
    for _ in 0..3 {
        run(&mut server, 1_000);
        assert!(server.packets(3).contains(&reply), "the leader must keep its quorum");
    }
    server.zab.set_backpressure(false);
    server.wait(millis(3_000));
    run(&mut server, 900);
    assert_eq!(server.notifications(2), []);
    run(&mut server, 100);
    assert!(server.notifications(2)[0].is_suspicion());
}

#[test]
fn follower_stays_active_while_a_large_proposal_delays_the_heartbeats() {
    let (mut server, reply) = follower();
    run(&mut server, 1_000);
    for _ in 0..12 {
        assert!(server.notifications(3).iter().any(Notification::is_poll));
        assert!(
            !server.packets(3).contains(&reply),
            "a leader that cannot send must lose its quorum"
        );
        server.notify(3, State::Leading, Vote { epoch: 1, zxid: 0, leader: 3 }, 1);
        assert!(server.packets(3).contains(&reply));
        run(&mut server, 250);
    }
}

#[test]
fn suspicion_counts_only_from_a_peer_that_polls() {
    let (mut server, _) = follower();
    server.zab.suspect_leader(server.now, &mut server.out);
    let [suspicion, poll] = server.notifications(2)[..] else {
        panic!("expected a suspicion and a poll")
    };
    server.notify(2, suspicion.state, suspicion.vote, suspicion.round);
    assert_eq!(server.zab.state(), State::Following);
    server.notify(2, poll.state, Vote { leader: 2, ..poll.vote }, poll.round);
    assert_eq!(server.zab.state(), State::Looking);
}

#[test]
fn withdrawn_voter_rejoins_its_own_leader_but_no_candidate_that_is_behind() {
    for (elected_at, joins) in [(at(3, 9), true), (at(4, 1), false)] {
        let mut server = TestServer::new(
            1,
            5,
            0,
            &Durable::with(4, vec![entry(4, 1, "a"), entry(4, 2, "b")]),
            9,
        );
        for _ in 0..4 {
            run(&mut server, 250);
            server.notify(
                5,
                State::Leading,
                Vote { epoch: 4, zxid: elected_at.zxid() as i64, leader: 5 },
                1,
            );
        }
        assert_eq!(server.zab.leader(), joins.then_some(id(5)));
    }
}

#[test]
fn election_does_not_wait_for_a_leader_whose_links_have_both_closed() {
    let (mut server, _) = follower();
    let close = |link| Input::Disconnected { peer: id(3), link, cause: LinkLoss::Lost };
    server.step(close(LinkKind::Quorum));
    server.notify(2, State::Looking, Vote { epoch: 1, zxid: 0, leader: 2 }, 2);
    assert_eq!(server.zab.leader(), None);
    server.step(close(LinkKind::Election));
    assert_eq!(server.zab.leader(), Some(id(2)));
}

#[test]
fn looking_peer_is_polled_regularly_only_if_it_polls_too() {
    let mut server = server(1, 7);
    let java = 2;
    let quorate = 3;
    let following = 4;
    let vote = Vote { epoch: 0, zxid: 0, leader: 7 };
    server.notify(quorate, State::Looking, Vote { epoch: -1, zxid: -1, leader: 3 }, 0);
    let mut peers = [
        (java, State::Looking, 2, 0),
        (quorate, State::Looking, 2, 0),
        (following, State::Following, 1, 0),
    ];
    for _ in 0..10 {
        run(&mut server, 250);
        for (peer, state, round, polls) in &mut peers {
            if server.notifications(*peer).iter().any(Notification::is_poll) {
                *polls += 1;
                server.notify(*peer, *state, vote, *round);
            }
        }
    }
    assert_eq!(peers.map(|(.., polls)| polls), [2, 10, 10]);
}

#[test]
fn learner_stops_connecting_to_a_winner_that_ignores_polls() {
    for replies in [true, false] {
        let mut server = server(1, 3);
        let vote = Vote { epoch: 0, zxid: 0, leader: 3 };
        [2, 3].into_iter().for_each(|peer| server.notify(peer, State::Looking, vote, 1));
        for _ in 0..6 {
            run(&mut server, 250);
            if replies {
                server.notify(3, State::Leading, vote, 1);
            }
        }
        assert_eq!(server.zab.leader(), replies.then_some(id(3)));
    }
}
