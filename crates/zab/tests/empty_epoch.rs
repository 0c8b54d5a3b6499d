//! A learner with extra transactions joins an epoch that has none yet.

use crate::leader::established;
use crate::support::single::TestServer;
use crate::support::{at, entry, id, millis};
use bytes::Bytes;
use consensus::{Input, LinkKind, Output, Position, SideMessage};
use zab::{Packet, State};

/// Server 1 joins the established, empty epoch 5 with its log ending at `last`.
fn join_empty_epoch(is_java: bool, last: Position) -> TestServer {
    let mut server = established();
    server.zab = server.zab.with_empty_write(Bytes::from_static(b"nothing"));
    server.zab.set_peer_is_java(id(1), is_java);
    join(&mut server, last);
    server
}

fn join(server: &mut TestServer, last: Position) {
    server.connect(1);
    server.receive(1, Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 });
    assert_eq!(server.packets(1), [Packet::LeaderInfo { epoch: 5 }]);
    server.receive(1, Packet::AckEpoch { current: Some(4), last: Some(last) });
}

fn take_requests(server: &mut TestServer) -> usize {
    server
        .out
        .extract_if(.., |out| {
            matches!(out, Output::SideMessageReceived { note: SideMessage::Request(_), .. })
        })
        .count()
}

fn sends_snapshot(server: &TestServer) -> bool {
    server.out.iter().any(|out| matches!(out, Output::SendSnapshot { .. }))
}

fn propose_one(server: &mut TestServer) {
    server.step(Input::Propose { commands: vec![Bytes::from_static(b"x")] });
    server.sync();
}

#[test]
fn java_learner_with_extra_entries_gets_snap_after_the_first_commit() {
    let mut server = join_empty_epoch(true, at(4, 9));
    assert_eq!(take_requests(&mut server), 1);

    // The driver has dropped the request.
    server.wait(millis(1));
    assert_eq!(take_requests(&mut server), 0);
    server.wait(server.zab.config().tick / 2);
    assert_eq!(take_requests(&mut server), 1);

    // The wait outlasts the election link.
    server.step(Input::Connected { peer: id(1), link: LinkKind::Election, incarnation: 0 });
    propose_one(&mut server);
    assert_eq!((take_requests(&mut server), sends_snapshot(&server)), (0, false));

    server.receive(2, Packet::Ack { position: at(5, 1) });
    assert!(sends_snapshot(&server));
    assert_eq!(server.packets(1), []);
}

/// Server 2 hangs, so only the waiting server could complete a quorum.
#[test]
fn leader_steps_down_if_a_voter_waits_for_a_proposal_without_a_quorum() {
    let mut server = join_empty_epoch(true, at(4, 9));
    propose_one(&mut server);
    server.wait(server.zab.config().tick / 4);
    assert_eq!(server.zab.state(), State::Leading);

    server.wait(server.zab.config().tick / 4);
    assert_eq!(server.zab.state(), State::Looking);
}

#[test]
fn other_learners_do_not_wait_for_the_first_commit() {
    let cases = [
        (false, at(4, 9), Packet::Truncate { to: at(4, 2) }),
        (true, at(4, 2), Packet::Diff { upto: at(4, 2) }),
    ];
    for (is_java, last, first) in cases {
        let mut server = join_empty_epoch(is_java, last);
        assert_eq!(server.packets(1), [first, Packet::NewLeader { epoch: 5 }]);
        assert_eq!(take_requests(&mut server), 0);
    }
}

/// A snapshot would still be behind the learner's log.
#[test]
fn uncommitted_first_proposal_follows_trunc() {
    let mut server = established();
    propose_one(&mut server);
    join(&mut server, at(4, 9));
    let sent = [
        Packet::Truncate { to: at(4, 2) },
        Packet::NewLeader { epoch: 5 },
        Packet::Proposal { entry: entry(5, 1, "x") },
    ];
    assert_eq!(server.packets(1), sent);
}
