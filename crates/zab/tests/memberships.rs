//! Packet-level tests of a leader whose followers have other memberships.

use crate::leader::{disk, established};
use crate::support::single::TestServer;
use crate::support::{at, id};
use bytes::Bytes;
use consensus::{Configuration, Consensus as _, Input, LinkKind, NodeId, Position};
use zab::{Config, Decision, Packet, State, StepDownReason, Vote};

#[test]
fn later_epoch_of_a_pending_voter_matters_only_if_it_has_the_reconfig() {
    fn membership(version: Position, voters: &[u64]) -> zab::Membership {
        zab::Membership {
            version,
            configuration: Configuration::of(voters.iter().copied().map(id)),
            text: Bytes::new(),
        }
    }
    let discover = |last| {
        let present = membership(at(2, 0), &[1, 2, 3]);
        let mut config = Config::new(id(3), present.configuration.clone());
        let read = |entry: &consensus::Entry| {
            (entry.position == at(4, 2)).then(|| membership(entry.position, &[3, 4]))
        };
        config.reconfiguration = Some(zab::ReconfigSetup { read, present, pending: Vec::new() });
        let mut server = TestServer::with_config(config, &disk(), 9);
        let vote = Vote { epoch: 4, zxid: at(4, 2).zxid() as i64, leader: 3 };
        server.notify(4, State::Looking, vote, server.zab.round());
        server.win_election();
        for peer in [2, 4] {
            server.connect(peer);
            server.receive(
                peer,
                Packet::LearnerInfo { accepted: 5, observer: false, config_version: 0 },
            );
        }
        server.sync();
        server.receive(2, Packet::AckEpoch { current: Some(4), last: Some(at(4, 1)) });
        server.receive(4, Packet::AckEpoch { current: Some(5), last: Some(last) });
        server.sync();
        (server.zab.state(), server.packets(4).contains(&Packet::NewLeader { epoch: 6 }))
    };
    assert_eq!(discover(at(4, 1)), (State::Leading, true));
    assert_eq!(discover(at(4, 2)), (State::Looking, false));
}

/// A clone of server 2 starts with an old server list, and reaches the leader only on the election
/// port.
#[test]
fn clone_cannot_override_follower_lists() {
    let present = [1, 2, 3].map(NodeId);
    let earlier = [2, 4, 5].map(NodeId);
    let mut server = established();
    let run_two_ticks = |server: &mut TestServer| {
        for _ in 0..4 {
            server.wait(server.zab.config().tick / 2);
            server.receive(2, Packet::Ping { last: at(5, 0), touched: vec![] });
        }
        server.zab.state()
    };
    server.zab.record_peer_configurations(id(2), &[Configuration::of(present)]);
    server.notify(2, State::Following, server.zab.vote(), server.zab.round());
    server.zab.record_peer_configurations(id(2), &[Configuration::of(earlier)]);
    server.notify(2, State::Looking, Vote { leader: 2, ..server.zab.vote() }, server.zab.round());
    assert_eq!(run_two_ticks(&mut server), State::Leading);
    // After a disconnect, server 2 itself may have restarted with that list, so 2, 4 and 5 could
    // elect another leader.
    server.step(Input::Disconnected {
        peer: id(2),
        link: LinkKind::Quorum,
        cause: consensus::LinkLoss::Lost,
    });
    server.connect(2);
    server.receive(2, Packet::LearnerInfo { accepted: 5, observer: false, config_version: 0 });
    server.receive(2, Packet::AckEpoch { current: None, last: Some(at(4, 2)) });
    server.receive(2, Packet::Ack { position: at(5, 0) });
    assert_eq!(server.zab.state(), State::Leading);
    assert_eq!(run_two_ticks(&mut server), State::Looking);
    assert!(server.decided(|decision| {
        matches!(
            decision,
            Decision::StoppedLeading {
                because: StepDownReason::QuorumLost { active: 2, of: 3, .. },
                ..
            }
        )
    }));
}

/// The list may be that of a clone. The follower reports its own again in the next election.
#[test]
fn leader_steps_down_if_a_followers_list_needs_an_observer() {
    let mut server = established();
    server.connect(4);
    server.receive(4, Packet::LearnerInfo { accepted: 5, observer: true, config_version: 0 });
    server.receive(4, Packet::AckEpoch { current: None, last: Some(at(4, 2)) });
    server.receive(4, Packet::Ack { position: at(5, 0) });
    server.zab.record_peer_configurations(id(2), &[Configuration::of([1, 2, 3, 4, 5].map(NodeId))]);
    assert_eq!(server.zab.learners().count(), 2);

    for _ in 0..4 {
        server.wait(server.zab.config().tick / 2);
        server.receive(2, Packet::Ping { last: at(5, 0), touched: vec![] });
        server.receive(4, Packet::Ping { last: at(5, 0), touched: vec![] });
    }
    assert_eq!(server.zab.state(), State::Looking);
}

/// A driver proposes without firing the timer first if the deadline has not passed, and relies on
/// `next()`.
#[test]
fn deadline_announces_a_step_down_after_a_change_of_follower_lists() {
    let mut server = established();
    server.notify(
        1,
        State::Looking,
        Vote { leader: 1, ..server.zab.vote() },
        server.zab.round() + 1,
    );
    assert!(server.zab.next().is_some() && server.zab.deadline() > server.now);

    server.zab.record_peer_configurations(id(2), &[Configuration::of([1, 2, 3, 4, 5].map(NodeId))]);
    let deadline = server.zab.deadline();
    server.step(Input::Timeout);
    assert_eq!(server.zab.state(), State::Looking);
    assert_eq!(deadline, server.now);
}

#[test]
fn reconfig_cannot_rely_on_a_follower_that_is_configured_as_an_observer() {
    let mut server = crate::reads::leader(|config| {
        config.configuration.voters.remove(&id(4));
        config.configuration.learners.insert(id(4));
    });
    server.connect(4);
    server.receive(4, Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 });
    server.receive(4, Packet::AckEpoch { current: Some(4), last: Some(at(4, 2)) });
    server.receive(4, Packet::Ack { position: at(5, 0) });
    assert!(
        server
            .zab
            .learners()
            .any(|(learner, status)| learner == id(4) && status.synced && !status.observer)
    );
    assert_eq!(Vec::from_iter(server.zab.synced_followers()), [id(1), id(2)]);
}

/// Only server 3 still uses the previous list, in which 5 votes. Its own vote always arrives before
/// the better one that it adopts.
#[test]
fn election_awaits_the_vote_of_a_voter_that_only_a_peer_lists() {
    let [current, previous] =
        [&[2, 3][..], &[2, 3, 5]].map(|voters| Configuration::of(voters.iter().copied().map(id)));
    let mut server = TestServer::with_config(Config::new(id(2), current.clone()), &disk(), 9);
    let vote_for = |leader| Vote { epoch: 4, zxid: at(4, 2).zxid() as i64, leader };
    server.zab.record_peer_configurations(id(3), &[current, previous]);

    server.notify(3, State::Looking, vote_for(3), server.zab.round());
    assert_eq!(server.zab.state(), State::Looking);

    server.notify(3, State::Looking, vote_for(5), server.zab.round());
    server.wait(server.zab.config().finalize_wait);
    assert_eq!((server.zab.state(), server.zab.vote().leader), (State::Following, 5));
}
