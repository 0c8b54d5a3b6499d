//! Packet-level tests of the leader: discovery, sync modes, broadcast and limits.

use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, id, millis};
use bytes::Bytes;
use consensus::{
    Configuration, Consensus as _, Fetch, FetchRecipient, Input, LinkKind, NodeId, Output,
    Position, ReadId, SessionMessage, SideMessage,
};
use zab::{Config, Decision, EPOCH_FLOOR_MAX, Packet, State, StepDownReason, Vote};

/// (2,1) (2,2) (4,1) (4,2), in epoch 4.
pub(crate) fn disk() -> Durable {
    Durable::with(4, vec![entry(2, 1, "a"), entry(2, 2, "b"), entry(4, 1, "c"), entry(4, 2, "d")])
}

fn pair(epoch: u64, index: u64, data: &str) -> [Packet; 2] {
    [
        Packet::Proposal { entry: entry(epoch, index, data) },
        Packet::Commit { position: at(epoch, index) },
    ]
}

fn packets(parts: &[&[Packet]]) -> Vec<Packet> {
    parts.concat()
}

/// Server 3 of three leads epoch 5, and 2 has acknowledged NEWLEADER.
pub(crate) fn established() -> TestServer {
    let mut server = TestServer::new(3, 3, 1, &disk(), 9);
    server.lead_with(2, 4, Some(at(4, 2)));
    server.receive(2, Packet::Ack { position: at(5, 0) });
    server.apply();
    server.receive(2, Packet::Ack { position: at(5, 0) });
    server.out.clear();
    server
}

/// The packets sent to server 2 if its log ends at `last`.
fn sync_packets(last: Option<Position>, tail: usize) -> Vec<Packet> {
    let mut server = TestServer::new(3, 3, 0, &disk(), tail);
    server.lead_with(2, 2, last);
    complete_fetches(&mut server, &disk());
    server.packets(2)
}

fn complete_fetches(server: &mut TestServer, disk: &Durable) {
    loop {
        let fetches = server.fetches();
        if fetches.is_empty() {
            return;
        }
        for Fetch { reader, first, last, .. } in fetches {
            let floor =
                disk.log.iter().rposition(|entry| entry.position.zxid() <= first).unwrap_or(0);
            // Return small chunks.
            let entries = disk.log[floor..]
                .iter()
                .filter(|entry| entry.position.zxid() <= last)
                .take(2)
                .cloned()
                .collect();
            server.step(Input::Fetched { reader, entries });
        }
    }
}

#[test]
fn new_epoch_exceeds_accepted_epochs_of_quorum() {
    let mut server = TestServer::new(3, 5, 0, &disk(), 9);
    server.win_election();
    for (peer, accepted) in [(1, 4), (2, 8)] {
        assert_eq!(server.zab.accepted_epoch(), 4);
        server.connect(peer);
        server.receive(peer, Packet::LearnerInfo { accepted, observer: false, config_version: 0 });
    }
    assert_eq!(server.zab.accepted_epoch(), 9);
    assert_eq!(server.packets(1), [], "LEADERINFO waits for the fsync");
    server.sync();
    assert_eq!(server.packets(1), [Packet::LeaderInfo { epoch: 9 }]);
    // Neither an already accepted epoch (-1) nor an untrusted database counts toward the quorum.
    server.receive(1, Packet::AckEpoch { current: None, last: Some(at(4, 1)) });
    server.receive(2, Packet::AckEpoch { current: Some(4), last: None });
    assert_eq!(server.zab.current_epoch(), 4);
    server.connect(4);
    server.receive(4, Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 });
    server.receive(4, Packet::AckEpoch { current: Some(4), last: Some(at(4, 1)) });
    assert_eq!(server.zab.current_epoch(), 4);
    server.connect(5);
    server.receive(5, Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 });
    server.receive(5, Packet::AckEpoch { current: Some(4), last: Some(at(4, 1)) });
    assert_eq!(server.zab.current_epoch(), 9);
}

#[test]
fn new_leader_yields_to_better_trusted_vote() {
    for (zxid, state) in [(0, State::Looking), (-1, State::Leading)] {
        let mut server = TestServer::new(3, 3, 0, &disk(), 9);
        server.win_election();
        server.notify(1, State::Looking, Vote { epoch: 5, zxid, leader: 1 }, server.zab.round());
        server.wait(millis(500));
        assert_eq!(server.zab.state(), state, "zxid {zxid}");
    }
}

#[test]
fn better_vote_is_discarded_once_established() {
    let mut server = TestServer::new(3, 3, 0, &disk(), 9);
    server.lead_with(2, 4, Some(at(4, 2)));
    server.notify(1, State::Looking, Vote { epoch: 5, zxid: 0, leader: 1 }, server.zab.round());
    server.receive(2, Packet::Ack { position: at(5, 0) });
    // The follower gets the normal timeout to reconnect.
    server.step(Input::Disconnected {
        peer: id(2),
        link: LinkKind::Quorum,
        cause: consensus::LinkLoss::Lost,
    });
    server.wait(millis(500));
    assert_eq!(server.zab.state(), State::Leading, "{:?}", server.decisions());
}

#[test]
fn leader_steps_down_if_follower_is_ahead() {
    let mut server = TestServer::new(3, 3, 0, &disk(), 9);
    server.lead_with(2, 4, Some(at(4, 3)));
    assert_eq!(server.zab.state(), State::Looking);
    let message = "stopped leading epoch 5: follower 2 is ahead, at epoch 4 zxid 0x400000003 (local: epoch 4 \
         zxid 0x400000002)";
    assert!(server.decisions().contains(&message.to_owned()));
    // Java reports (epoch, 0) after an empty epoch, which does not count as newer data.
    let mut server = TestServer::new(3, 3, 0, &Durable::with(4, vec![entry(3, 1, "a")]), 9);
    server.lead_with(2, 4, Some(at(4, 0)));
    assert_eq!(
        server.packets(2),
        [Packet::Diff { upto: at(3, 1) }, Packet::NewLeader { epoch: 5 }]
    );
}

#[test]
fn learner_with_log_prefix_gets_diff() {
    let newleader = [Packet::NewLeader { epoch: 5 }];
    let diff = [Packet::Diff { upto: at(4, 2) }];
    let c = pair(4, 1, "c");
    let d = pair(4, 2, "d");
    // Cover both the in-memory tail and chunked disk reads.
    for tail in [0, 1, 9] {
        assert_eq!(
            sync_packets(Some(at(4, 2)), tail),
            packets(&[&diff, &newleader]),
            "learner is up to date"
        );
        assert_eq!(sync_packets(Some(at(4, 1)), tail), packets(&[&diff, &d, &newleader]));
        assert_eq!(sync_packets(Some(at(2, 2)), tail), packets(&[&diff, &c, &d, &newleader]));
        assert_eq!(
            sync_packets(Some(at(2, 1)), tail),
            packets(&[&diff, &pair(2, 2, "b"), &c, &d, &newleader])
        );
        assert_eq!(
            sync_packets(Some(at(3, 0)), tail),
            packets(&[&diff, &c, &d, &newleader]),
            "learner joined epoch 3 but has none of its entries"
        );
    }
}

#[test]
fn learner_with_extra_entries_gets_trunc() {
    let newleader = [Packet::NewLeader { epoch: 5 }];
    let trunc = |to| [Packet::Truncate { to }];
    for tail in [0, 1, 9] {
        assert_eq!(sync_packets(Some(at(4, 9)), tail), packets(&[&trunc(at(4, 2)), &newleader]));
    }
}

/// A Java learner can have a snapshot of its extra entries, and would keep them after TRUNC.
#[test]
fn learner_with_extra_entries_before_a_committed_epoch_gets_snap() {
    for tail in [0, 1, 9] {
        let mut server = TestServer::new(3, 3, 0, &disk(), tail);
        server.lead_with(2, 2, Some(at(2, 7)));
        complete_fetches(&mut server, &disk());
        assert!(server.out.iter().any(|out| matches!(out, Output::SendSnapshot { .. })));
        assert_eq!(server.packets(2), []);
    }
}

/// A snapshot would disconnect the clients that a former leader holds through the election.
#[test]
fn quorate_learner_with_extra_entries_before_a_committed_epoch_gets_trunc() {
    for tail in [0, 1, 9] {
        let mut server = TestServer::new(3, 3, 0, &disk(), tail);
        server.zab.set_peer_is_java(id(2), false);
        server.lead_with(2, 2, Some(at(2, 7)));
        complete_fetches(&mut server, &disk());
        let trunc = [Packet::Truncate { to: at(2, 2) }];
        let newleader = [Packet::NewLeader { epoch: 5 }];
        assert_eq!(
            server.packets(2),
            packets(&[&trunc, &pair(4, 1, "c"), &pair(4, 2, "d"), &newleader])
        );
    }
}

/// Server 1 rejoins with (5, 1), which no other server received, after 2 and 3 have started epoch 6.
#[test]
fn learner_past_end_of_log_gets_trunc_across_epochs() {
    for tail in [0, 1, 9] {
        let mut server =
            TestServer::new(3, 3, 0, &Durable { hard_state: hard_state(5), ..disk() }, tail);
        server.lead_with(2, 5, Some(at(4, 2)));
        server.connect(1);
        server.receive(1, Packet::LearnerInfo { accepted: 5, observer: false, config_version: 0 });
        server.receive(1, Packet::AckEpoch { current: Some(5), last: Some(at(5, 1)) });
        let sent = [
            Packet::LeaderInfo { epoch: 6 },
            Packet::Truncate { to: at(4, 2) },
            Packet::NewLeader { epoch: 6 },
        ];
        assert_eq!(server.packets(1), sent, "a SNAP would leave (5,1) in the log of a Java server");
    }
}

fn hard_state(epoch: u64) -> consensus::HardState {
    consensus::HardState { epoch, current: epoch, ..consensus::HardState::default() }
}

/// Java followers up to 3.8.4 do this.
#[test]
fn follower_may_ack_entries_received_during_sync() {
    let mut server = TestServer::new(3, 3, 0, &disk(), 9);
    server.lead_with(2, 2, Some(at(2, 1)));
    server.receive(2, Packet::Ack { position: at(2, 2) });
    server.receive(2, Packet::Ack { position: at(4, 1) });
    assert_eq!(server.zab.established(), None, "only the ACK of NEWLEADER establishes the epoch");
    server.receive(2, Packet::Ack { position: at(5, 0) });
    assert_eq!(server.zab.established(), Some(5));
    server.receive(2, Packet::Ack { position: at(4, 2) });
    server.apply();
    server.receive(2, Packet::Ack { position: at(5, 0) });
    assert!(!server.disconnected(2));
    // A rejoining follower may acknowledge an outstanding proposal before NEWLEADER, and does not
    // repeat that ACK.
    server.propose(&["x"]);
    server.sync();
    server.connect(1);
    server.receive(1, Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 });
    server.receive(1, Packet::AckEpoch { current: Some(4), last: Some(at(4, 2)) });
    server.receive(1, Packet::Ack { position: at(5, 1) });
    server.receive(1, Packet::Ack { position: at(5, 0) });
    assert!(!server.disconnected(1));
    assert_eq!(server.zab.committed(), at(5, 1));
    server.receive(1, Packet::Ack { position: at(5, 9) });
    assert!(server.disconnected(1), "ACK of an unknown proposal");
}

#[test]
fn learner_gets_snap_if_diff_and_trunc_are_impossible() {
    let snap = |last, tail| {
        let mut server = TestServer::new(3, 3, 0, &disk(), tail);
        server.lead_with(1, 4, Some(at(4, 2)));
        server.connect(2);
        server.receive(2, Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 });
        server.packets(2);
        server.receive(2, Packet::AckEpoch { current: Some(2), last });
        let mut durable = disk();
        if last == Some(at(1, 1)) {
            durable.log.remove(0);
        }
        complete_fetches(&mut server, &durable);
        let sent: Vec<_> =
            server.out.iter().filter(|out| matches!(out, Output::SendSnapshot { .. })).collect();
        let message = zab::Message::Packet(Packet::Snapshot { position: at(0, 0) });
        assert_eq!(sent, [&Output::SendSnapshot { to: id(2), message }], "{last:?}, {tail}");
        assert_eq!(server.packets(2), [], "entries wait for the snapshot transfer");
        server.step(Input::SnapshotSent { to: id(2), delivered: true });
        complete_fetches(&mut server, &disk());
        let sent = server.packets(2);
        assert_eq!(sent.len(), 4 * 2 + 1, "everything after the snapshot, and NEWLEADER");
        assert_eq!(sent[0], Packet::Proposal { entry: entry(2, 1, "a") });
    };
    for tail in [0, 1, 9] {
        snap(None, tail);
        // (3,7) may have replaced (2,2).
        snap(Some(at(3, 7)), tail);
        snap(Some(at(1, 1)), tail);
    }
}

#[test]
fn an_epoch_is_established_once_a_quorum_has_its_history() {
    let mut server = TestServer::new(3, 3, 1, &disk(), 9);
    server.lead_with(2, 4, Some(at(4, 2)));
    assert_eq!(server.zab.next(), None);
    server.receive(2, Packet::Ack { position: at(5, 0) });
    assert!(
        server
            .decisions()
            .contains(&"leading epoch 5: 2 of 3 voters are synced up to 0x400000002".to_owned())
    );
    assert_eq!(server.zab.next(), None, "the leader must apply its history first");
    assert_eq!(server.apply(), [at(2, 1), at(2, 2), at(4, 1), at(4, 2)]);
    assert_eq!(server.zab.next(), Some(at(5, 1)));
    assert!(server.zab.serving());
    assert_eq!(server.packets(2).last(), Some(&Packet::UpToDate));
    assert_eq!(server.zab.vote().epoch, 5);
}

#[test]
fn a_proposal_is_committed_once_a_quorum_has_it_on_disk() {
    let mut server = established();
    server.propose(&["x", "y"]);
    assert_eq!(server.writes.len(), 1, "the batch is one write");
    let proposals = [
        Packet::Proposal { entry: entry(5, 1, "x") },
        Packet::Proposal { entry: entry(5, 2, "y") },
    ];
    assert_eq!(server.packets(2), proposals);
    server.receive(2, Packet::Ack { position: at(5, 1) });
    assert_eq!(server.zab.committed(), at(4, 2), "the leader has not synced yet");
    server.sync();
    assert_eq!(server.packets(2), [Packet::Commit { position: at(5, 1) }]);
    assert_eq!(server.apply(), [at(5, 1)]);
    server.receive(2, Packet::Ack { position: at(5, 2) });
    assert_eq!(server.packets(2), [Packet::Commit { position: at(5, 2) }]);
}

#[test]
fn late_joiner_gets_outstanding_proposals_only_as_voter() {
    let mut server = established();
    server.propose(&["x", "y"]);
    server.sync();
    server.receive(2, Packet::Ack { position: at(5, 1) });
    for (peer, observer) in [(1, false), (4, true)] {
        server.connect(peer);
        server.receive(peer, Packet::LearnerInfo { accepted: 4, observer, config_version: 0 });
        server.receive(peer, Packet::AckEpoch { current: Some(4), last: Some(at(4, 2)) });
        let mut expected = vec![Packet::LeaderInfo { epoch: 5 }, Packet::Diff { upto: at(5, 1) }];
        expected.extend(pair(5, 1, "x"));
        expected.push(Packet::NewLeader { epoch: 5 });
        expected.extend((!observer).then(|| Packet::Proposal { entry: entry(5, 2, "y") }));
        assert_eq!(server.packets(peer), expected);
        server.receive(peer, Packet::Ack { position: at(5, 0) });
        assert_eq!(server.packets(peer), [Packet::UpToDate]);
    }
    server.receive(1, Packet::Ack { position: at(5, 2) });
    assert_eq!(server.packets(1), [Packet::Commit { position: at(5, 2) }]);
    assert_eq!(server.packets(4), [Packet::Inform { entry: entry(5, 2, "y") }]);
}

#[test]
fn ack_from_closed_connection_is_discarded() {
    // On reconnecting, the follower may have to truncate the acknowledged entry.
    let mut server = established();
    server.propose(&["x"]);
    server.receive(2, Packet::Ack { position: at(5, 1) });
    server.step(Input::Disconnected {
        peer: id(2),
        link: LinkKind::Quorum,
        cause: consensus::LinkLoss::Lost,
    });
    server.sync();
    assert_eq!(server.zab.committed(), at(4, 2));
    server.connect(2);
    server.receive(2, Packet::LearnerInfo { accepted: 5, observer: false, config_version: 0 });
    server.receive(2, Packet::AckEpoch { current: None, last: Some(at(5, 1)) });
    // TRUNC would remove the epoch's first entry, and the follower may lack the preceding one.
    assert!(server.out.iter().any(|out| matches!(out, Output::SendSnapshot { .. })));
}

#[test]
fn snapshot_is_resent_after_disconnect() {
    // The first transfer gets no `SnapshotSent`: the driver reports nothing for a closed
    // connection.
    let mut server = established();
    for _ in 0..2 {
        server.connect(1);
        server.receive(1, Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 });
        server.receive(1, Packet::AckEpoch { current: Some(2), last: None });
        let sent =
            server.out.extract_if(.., |out| matches!(out, Output::SendSnapshot { .. })).count();
        assert_eq!(sent, 1);
        server.step(Input::Disconnected {
            peer: id(1),
            link: LinkKind::Quorum,
            cause: consensus::LinkLoss::Lost,
        });
    }
}

#[test]
fn sync_waits_for_earlier_proposals() {
    let mut server = established();
    server.receive(2, Packet::SyncRequest);
    assert_eq!(server.packets(2), [Packet::Sync], "nothing is outstanding");
    server.propose(&["x"]);
    server.packets(2);
    server.receive(2, Packet::SyncRequest);
    server.step(Input::Read { id: ReadId(1) });
    let probe = server.packets(2).remove(0);
    server.receive(2, probe);
    server.sync();
    assert_eq!(server.packets(2), []);
    server.receive(2, Packet::Ack { position: at(5, 1) });
    assert_eq!(server.packets(2), [Packet::Commit { position: at(5, 1) }, Packet::Sync]);
    assert!(!server.out.contains(&Output::ReadReady { id: ReadId(1) }));
    server.apply();
    assert!(server.out.contains(&Output::ReadReady { id: ReadId(1) }));
}

#[test]
fn status_counts_pending_syncs() {
    let mut server = established();
    let waiting = |server: &TestServer| {
        server.zab.learners().map(|(_, learner)| learner.pending_syncs).sum::<usize>()
    };
    server.propose(&["x"]);
    server.receive(2, Packet::SyncRequest);
    server.receive(2, Packet::SyncRequest);
    assert_eq!(waiting(&server), 2);
    server.sync();
    server.receive(2, Packet::Ack { position: at(5, 1) });
    assert_eq!(waiting(&server), 0);
}

#[test]
fn forwarded_requests_reach_the_driver() {
    let mut server = established();
    let request = Bytes::from_static(b"create");
    server.receive(2, Packet::Request(request.clone()));
    let forwarded = SideMessage::Request(vec![(consensus::EntryKind::Command, request)]);
    assert!(server.out.contains(&Output::SideMessageReceived { from: id(2), note: forwarded }));
    let revalidate = SessionMessage::Revalidate { session: 7, timeout: 4_000 };
    server.receive(2, Packet::Revalidate(revalidate.clone()));
    assert!(server.out.contains(&Output::SideMessageReceived {
        from: id(2),
        note: SideMessage::Sessions(revalidate)
    }));
    let reply = SessionMessage::Revalidated { session: 7, valid: true };
    server.step(Input::SendSideMessage { to: id(2), note: SideMessage::Sessions(reply.clone()) });
    assert_eq!(server.packets(2), [Packet::Revalidate(reply)]);
    server.receive(2, Packet::Ping { last: at(5, 0), touched: vec![(7, 4_000)] });
    let touched = SideMessage::Sessions(SessionMessage::Touched(vec![(7, 4_000)]));
    assert!(server.out.contains(&Output::SideMessageReceived { from: id(2), note: touched }));
}

#[test]
fn leader_pings_every_half_tick_and_detects_quorum_loss() {
    let mut server = established();
    for _ in 0..3 {
        server.wait(millis(1_000));
        assert_eq!(server.packets(2), [Packet::Ping { last: at(5, 0), touched: vec![] }]);
    }
    assert_eq!(server.zab.state(), State::Leading);
    for _ in 0..7 {
        server.wait(millis(1_000));
    }
    assert_eq!(server.zab.state(), State::Looking);
    let decisions = server.decisions();
    assert!(
        decisions.contains(&"disconnected learner 2: no message for 10.0 s".to_owned()),
        "{decisions:?}"
    );
    assert!(
        decisions.iter().any(|message| message
            .starts_with("stopped leading epoch 5: only 1 of 3 voters active in the last ")),
        "{decisions:?}"
    );
}

#[test]
fn paused_leader_extends_learner_timeouts() {
    let mut server = established();
    for replies in [true, false] {
        server.wait(millis(60_000));
        assert_eq!(server.zab.state(), State::Leading);
        assert!(
            server.decisions().iter().any(|message| message.starts_with("paused for at least"))
        );
        assert!(!server.packets(2).is_empty());
        if replies {
            server.receive(2, Packet::Ping { last: at(5, 0), touched: vec![] });
        }
        for _ in 0..7 {
            server.wait(millis(1_000));
        }
        assert_eq!(server.zab.state(), if replies { State::Leading } else { State::Looking });
    }
}

#[test]
fn follower_is_dropped_after_ack_timeout() {
    let mut server = established();
    server.propose(&["x"]);
    server.sync();
    for _ in 0..10 {
        server.wait(millis(1_000));
        server.receive(2, Packet::Ping { last: at(5, 1), touched: vec![] });
    }
    assert!(server.disconnected(2));
    assert!(server.decisions().contains(
        &"disconnected learner 2: proposal 0x500000001 unacknowledged for 10.0 s".to_owned()
    ));
}

#[test]
fn lagging_learner_is_dropped() {
    let mut config = Config::new(id(3), Configuration::of((1..=3).map(NodeId)));
    config.inflight_bytes_max = 3;
    let mut server = TestServer::with_config(config, &disk(), 9);
    server.lead_with(2, 4, Some(at(4, 2)));
    server.receive(2, Packet::Ack { position: at(5, 0) });
    server.apply();
    server.propose(&["x", "y", "z"]);
    assert!(!server.disconnected(2));
    server.propose(&["w"]);
    assert!(server.disconnected(2));
}

#[test]
fn leader_steps_down_and_abstains_during_disk_stall() {
    let mut server = established();
    server.propose(&["x"]);
    for _ in 0..10 {
        server.wait(millis(1_000));
        server.receive(2, Packet::Ping { last: at(5, 1), touched: vec![] });
    }
    assert!(server.decided(|decision| matches!(
        decision,
        Decision::StoppedLeading { because: StepDownReason::DiskStuck { .. }, .. }
    )));
    server.out.clear();
    server.wait(millis(1_000));
    assert_eq!(server.notifications(2), []);
    server.sync();
    assert_eq!(server.notifications(2).len(), 1);
}

#[test]
fn later_accepted_epoch_forces_higher_epoch() {
    let mut server = established();
    server.connect(1);
    server.receive(1, Packet::LearnerInfo { accepted: 7, observer: false, config_version: 0 });
    assert_eq!(server.zab.state(), State::Looking);
    server.out.clear();
    server.lead_with(2, 5, Some(at(4, 2)));
    assert_eq!(server.zab.accepted_epoch(), 8);
}

#[test]
fn zxid_rollover_forces_election() {
    let mut config = Config::new(id(3), Configuration::of((1..=3).map(NodeId)));
    config.epoch_entries_max = 2;
    let mut server = TestServer::with_config(config, &disk(), 9);
    server.lead_with(2, 4, Some(at(4, 2)));
    server.receive(2, Packet::Ack { position: at(5, 0) });
    server.apply();
    server.propose(&["x", "y"]);
    assert_eq!(server.zab.next(), None);
    server.sync();
    assert_eq!(server.zab.state(), State::Leading, "outstanding proposals are committed first");
    server.receive(2, Packet::Ack { position: at(5, 2) });
    server.wait(millis(0));
    assert_eq!(server.zab.state(), State::Looking);
    assert!(
        server
            .decisions()
            .contains(&"stopped leading epoch 5: zxid counter exhausted at 0x500000002".to_owned())
    );
}

#[test]
fn transferring_leader_votes_for_successor() {
    let mut server = established();
    server.propose(&["x"]);
    server.sync();
    server.receive(2, Packet::Ack { position: at(5, 1) });
    server.step(Input::TransferLeadership { to: None });
    assert_eq!(server.zab.state(), State::Leading, "the other voters have no quorum");
    server.step(Input::TransferLeadership { to: Some(id(2)) });
    for _ in ["DRAIN", "SUCCESSOR"] {
        assert_eq!(server.zab.state(), State::Leading);
        let Some(Packet::Ping { last, .. }) = server.packets(2).pop() else {
            panic!("expected a ping")
        };
        server.receive(2, Packet::Ping { last, touched: Vec::new() });
    }
    assert!(server.disconnected(2));
    let vote = Vote { epoch: 5, zxid: 0x5_ffff_ffff, leader: 2 };
    assert_eq!(server.notifications(2)[0].vote, vote);
    server.notify(2, State::Looking, vote, server.zab.round());
    assert_eq!(
        server.notifications(2).len(),
        1,
        "2 may have discarded the first vote while it was still following"
    );
    server.wait(millis(200));
    assert_eq!(server.zab.leader(), Some(id(2)));
    // If the transfer fails, the former leader votes for itself in the next election.
    server.connect(2);
    server.step(Input::Disconnected {
        peer: id(2),
        link: LinkKind::Quorum,
        cause: consensus::LinkLoss::Lost,
    });
    server.wait(millis(2_000));
    assert_eq!(server.notifications(1).last().expect("a new election started").vote.leader, 3);
}

#[test]
fn early_learner_waits_for_election_result() {
    let info = Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 };
    let mut server = TestServer::new(3, 3, 0, &disk(), 9);
    server.connect(2);
    server.receive(2, info.clone());
    server.win_election();
    assert_eq!(server.zab.accepted_epoch(), 5, "the early learner counts toward the quorum");

    let mut server = TestServer::new(3, 3, 0, &disk(), 9);
    server.connect(2);
    server.receive(2, info.clone());
    server.wait(millis(499));
    assert!(!server.disconnected(2));
    server.wait(millis(1));
    assert!(server.disconnected(2));

    let mut server = TestServer::new(3, 3, 0, &disk(), 9);
    server.connect(2);
    server.receive(2, info);
    server.notify(1, State::Looking, Vote { epoch: 9, zxid: 9, leader: 1 }, 1);
    server.notify(2, State::Looking, Vote { epoch: 9, zxid: 9, leader: 1 }, 1);
    assert_eq!(server.zab.leader(), Some(id(1)));
    assert!(server.disconnected(2));
}

#[test]
fn uncached_entries_are_fetched_for_apply() {
    let mut server = TestServer::new(3, 3, 0, &disk(), 1);
    server.lead_with(2, 4, Some(at(4, 2)));
    server.receive(2, Packet::Ack { position: at(5, 0) });
    let fetches = server.fetches();
    assert_eq!(fetches.len(), 1);
    assert_eq!((fetches[0].reader, fetches[0].last), (FetchRecipient::Machine, at(4, 1).zxid()));
    server.step(Input::Fetched {
        reader: FetchRecipient::Machine,
        entries: disk().log[..3].to_vec(),
    });
    assert_eq!(server.apply(), [at(2, 1), at(2, 2), at(4, 1), at(4, 2)]);
    assert!(server.zab.serving());
}

#[test]
fn fetch_budget_grows_without_progress() {
    // A fetch starts at the last known entry. If that entry fills the budget, the result has
    // nothing new although more entries exist.
    let mut server = TestServer::new(3, 3, 0, &disk(), 0);
    server.lead_with(2, 4, Some(at(4, 2)));
    server.receive(2, Packet::Ack { position: at(5, 0) });
    server.step(Input::Fetched {
        reader: FetchRecipient::Machine,
        entries: disk().log[..1].to_vec(),
    });
    server.apply();
    let budget = server.fetches().last().expect("another fetch is pending").budget;
    server.step(Input::Fetched {
        reader: FetchRecipient::Machine,
        entries: disk().log[..1].to_vec(),
    });
    assert_eq!(server.apply(), []);
    let fetches = server.fetches();
    assert_eq!((fetches[0].first, fetches[0].budget), (at(2, 1).zxid(), budget * 16));
    server.step(Input::Fetched { reader: FetchRecipient::Machine, entries: disk().log });
    assert_eq!(server.apply(), [at(2, 2), at(4, 1), at(4, 2)]);
}

#[test]
fn standalone_server_keeps_its_epoch() {
    let start = |keep_epoch: bool, entries_max: u64| {
        let config = Config::new(id(1), Configuration::of([id(1)]));
        let config = Config { standalone: keep_epoch, epoch_entries_max: entries_max, ..config };
        let mut server = TestServer::with_config(config, &disk(), 9);
        server.wait(millis(1_000));
        server.sync();
        server.apply();
        assert!(server.zab.serving());
        server.zab.next()
    };
    assert_eq!(start(true, 100), Some(at(4, 3)));
    assert_eq!(start(false, 100), Some(at(5, 1)), "others may have written in epoch 4");
    assert_eq!(start(true, 2), Some(at(5, 1)), "epoch 4 is full");
}

#[test]
fn restored_leader_skips_to_its_epoch_floor() {
    for (floor, expected) in [(2, 5), (EPOCH_FLOOR_MAX, EPOCH_FLOOR_MAX + 1)] {
        let mut server = TestServer::new(3, 3, 0, &disk(), 9);
        server.zab.set_epoch_floor(floor);
        assert_eq!(server.lead_with(2, 4, Some(at(4, 2))), expected);
    }
}

#[test]
fn learner_may_be_ahead_by_a_restore_but_not_by_the_whole_range() {
    for (accepted, expected) in [(EPOCH_FLOOR_MAX, EPOCH_FLOOR_MAX + 1), (i32::MAX as u64 - 9, 4)] {
        let mut server = TestServer::new(3, 3, 0, &disk(), 9);
        server.win_election();
        server.connect(2);
        server.receive(2, Packet::LearnerInfo { accepted, observer: false, config_version: 0 });
        assert_eq!(server.zab.accepted_epoch(), expected);
    }
}
