//! Packet-level tests of server lists that keep no quorum of the previous voters.

use crate::leader::disk;
use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, id};
use consensus::{Configuration, Input, LinkKind, LinkLoss, Position};
use zab::{Config, Packet, State, Vote};

fn list(voters: &[u64]) -> Configuration {
    Configuration::of(voters.iter().copied().map(id))
}

/// Starts server 1 with its lists, the current one first.
fn start(lists: &[&[u64]], durable: &Durable) -> TestServer {
    let mut config = Config::new(id(1), list(lists[0]));
    config.previous_configurations = lists[1..].iter().copied().map(list).collect();
    TestServer::with_config(config, durable, 9)
}

/// Delivers the lists of a Quorate peer with its vote.
fn report(server: &mut TestServer, peer: u64, lists: &[&[u64]], state: State, vote: Vote) {
    server.zab.set_peer_is_java(id(peer), false);
    server
        .zab
        .record_peer_configurations(id(peer), &lists.iter().copied().map(list).collect::<Vec<_>>());
    server.notify(peer, state, vote, server.zab.round());
}

fn vote(leader: i64, epoch: i64, last: Position) -> Vote {
    Vote { epoch, zxid: last.zxid() as i64, leader }
}

#[test]
fn remaining_voter_follows_omitted_voters_until_they_stop() {
    let mut server = start(&[&[1], &[1, 2]], &disk());
    report(&mut server, 2, &[&[1, 2]], State::Looking, vote(2, 4, at(4, 9)));
    assert_eq!(server.zab.leader(), Some(id(2)));

    server.step(Input::Disconnected {
        peer: id(2),
        link: LinkKind::Election,
        cause: LinkLoss::Refused,
    });
    assert_eq!(server.zab.leader(), Some(id(1)));
}

#[test]
fn omitted_majority_elects_no_leader_without_the_remaining_voter() {
    // Server 3 has entered the change, has separated, or has separated and is growing again.
    for lists in [&[&[3][..], &[1, 2, 3]][..], &[&[3]], &[&[1, 2, 3], &[3]]] {
        let mut server = start(&[&[1, 2, 3]], &disk());
        report(&mut server, 3, lists, State::Looking, vote(3, 4, at(4, 1)));
        report(&mut server, 2, &[&[1, 2, 3]], State::Looking, vote(1, 4, at(4, 2)));
        server.wait(server.zab.config().finalize_wait);
        assert_eq!(server.zab.state(), State::Looking, "{lists:?}");
    }
}

#[test]
fn empty_server_follows_a_smaller_list_only_once_the_other_voters_are_empty() {
    let mut server = start(&[&[1, 2, 3]], &Durable::default());
    report(&mut server, 3, &[&[3]], State::Leading, vote(3, 4, at(4, 1)));
    assert_eq!(server.zab.leader(), None);

    report(&mut server, 2, &[&[1, 2, 3]], State::Looking, vote(2, 0, Position::ZERO));
    server.wait(server.zab.config().finalize_wait);
    assert_eq!(server.zab.leader(), None);

    report(&mut server, 3, &[&[3]], State::Leading, vote(3, 4, at(4, 1)));
    assert_eq!(server.zab.leader(), Some(id(3)));
}

#[test]
fn former_standalone_server_follows_only_a_leader_that_was_elected_with_its_data() {
    for (elected_with, leader) in [(Position::ZERO, None), (at(0, 1), Some(id(3)))] {
        let mut server = start(&[&[1, 2, 3], &[1]], &Durable::with(0, vec![entry(0, 1, "a")]));
        report(&mut server, 2, &[&[1, 2, 3]], State::Following, vote(3, 1, elected_with));
        report(&mut server, 3, &[&[1, 2, 3]], State::Leading, vote(3, 1, elected_with));
        assert_eq!(server.zab.leader(), leader);
    }
}

#[test]
fn leader_drops_a_learner_from_the_other_side_of_a_split() {
    for (lists, is_dropped) in
        [(&[&[2, 3][..], &[1, 2, 3]][..], true), (&[&[1, 2, 3], &[1]], false)]
    {
        let mut server = start(&[&[1]], &disk());
        server.sync();
        report(&mut server, 2, lists, State::Following, vote(1, 4, at(4, 2)));
        server.connect(2);
        server.receive(2, Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 });
        assert_eq!(server.disconnected(2), is_dropped);
    }
}
