//! Packet-level tests of a learner: discovery, sync modes and broadcast.

use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, millis};
use consensus::{
    Consensus as _, DropReason, Dropped, HardState, Input, LinkKind, LinkLoss, Output, ReadId,
    SessionMessage, SideMessage,
};
use zab::{Message, Notification, Packet, State};

fn disk() -> Durable {
    Durable::with(4, vec![entry(3, 1, "a"), entry(4, 1, "b"), entry(4, 2, "c")])
}

fn epochs(server: &TestServer) -> Vec<Option<(u64, u64)>> {
    server
        .writes
        .iter()
        .map(|persist| persist.hard_state.map(|HardState { epoch, current, .. }| (epoch, current)))
        .collect()
}

#[test]
fn an_epoch_is_on_disk_before_it_is_acknowledged() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow(3);
    assert_eq!(
        server.packets(3),
        [Packet::LearnerInfo { accepted: 4, observer: false, config_version: 0 }]
    );
    server.receive(3, Packet::LeaderInfo { epoch: 5 });
    assert_eq!(epochs(&server), [Some((5, 4))]);
    assert_eq!(server.packets(3), []);
    server.sync();
    assert_eq!(server.packets(3), [Packet::AckEpoch { current: Some(4), last: Some(at(4, 2)) }]);
}

/// A driver handles a batch of inputs before it executes their outputs. So a retry can close a
/// connection that the batch reports.
#[test]
fn connection_that_replaces_the_first_gets_learner_info() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow(3);
    let info = server.packets(3);
    assert!(matches!(info[..], [Packet::LearnerInfo { .. }]));

    server.connect(3);
    assert_eq!(server.packets(3), info);
}

#[test]
fn same_epoch_is_acked_with_minus_one_and_older_is_rejected() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow(3);
    server.out.clear();
    server.receive(3, Packet::LeaderInfo { epoch: 4 });
    assert_eq!(server.packets(3), [Packet::AckEpoch { current: None, last: Some(at(4, 2)) }]);

    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow(3);
    server.receive(3, Packet::LeaderInfo { epoch: 3 });
    assert_eq!(server.zab.state(), State::Looking);
    assert!(server.decisions().contains(
        &"stopped following 3: leader's epoch 3 is below the accepted epoch 4".to_owned()
    ));
}

/// A clone may report a different list under this server's id at any time, even when all real
/// servers agree.
#[test]
fn follower_reports_its_lists_after_leader_info() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow(3);
    assert_eq!(server.notifications(3), [], "a clone could also reach this stage");
    server.receive(3, Packet::LeaderInfo { epoch: 5 });
    let expected = Notification {
        state: State::Following,
        vote: server.zab.vote(),
        round: server.zab.round(),
    };
    assert_eq!(server.notifications(3), [expected]);
}

#[test]
fn diff_appends_and_newleader_ack_waits_for_fsync() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow_in_epoch(3, 5);
    server.receive(3, Packet::Diff { upto: at(4, 3) });
    server.receive(3, Packet::Proposal { entry: entry(4, 3, "d") });
    server.receive(3, Packet::Commit { position: at(4, 3) });
    // An uncommitted proposal.
    server.receive(3, Packet::Proposal { entry: entry(5, 1, "e") });
    server.receive(3, Packet::NewLeader { epoch: 5 });
    assert_eq!(
        epochs(&server),
        [None, None, Some((5, 5))],
        "the log is written before currentEpoch"
    );
    assert_eq!(server.packets(3), [], "the ACK waits for the fsync");
    server.sync();
    assert_eq!(server.packets(3), [Packet::Ack { position: at(5, 0) }]);
    assert_eq!(server.apply(), [], "nothing is applied before UPTODATE");
    assert!(!server.zab.serving());

    server.receive(3, Packet::UpToDate);
    let up_to_date_ack = Packet::Ack { position: at(5, 0) };
    let proposal_ack = Packet::Ack { position: at(5, 1) };
    assert_eq!(
        server.packets(3),
        [up_to_date_ack, proposal_ack],
        "ACK of UPTODATE, then of the outstanding proposal"
    );
    assert_eq!(server.apply(), [at(3, 1), at(4, 1), at(4, 2), at(4, 3)]);
    assert!(server.zab.serving());
    assert_eq!(server.zab.vote().epoch, 5, "notifications report the new epoch (ZOOKEEPER-1732)");

    server.receive(3, Packet::Commit { position: at(5, 1) });
    server.receive(3, Packet::Proposal { entry: entry(5, 2, "f") });
    assert_eq!(server.packets(3), []);
    server.sync();
    assert_eq!(server.packets(3), [Packet::Ack { position: at(5, 2) }]);
    assert_eq!(server.apply(), [at(5, 1)], "uncommitted proposals are not applied");
}

#[test]
fn trunc_truncates_the_log() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow_in_epoch(3, 5);
    server.receive(3, Packet::Truncate { to: at(4, 1) });
    let truncation = server.writes[0].append.clone().expect("the write truncates the log");
    assert_eq!((truncation.after, truncation.entries), (at(4, 1), vec![]));
    server.receive(3, Packet::Proposal { entry: entry(5, 1, "x") });
    server.receive(3, Packet::Commit { position: at(5, 1) });
    server.receive(3, Packet::NewLeader { epoch: 5 });
    server.sync();
    server.receive(3, Packet::UpToDate);
    assert_eq!(server.apply(), [at(3, 1), at(4, 1), at(5, 1)]);
}

#[test]
fn snapshot_is_installed_with_committed_entries() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow_in_epoch(3, 5);
    let message = Message::Packet(Packet::Snapshot { position: at(4, 7) });
    server.step(Input::SnapshotArrived { from: crate::support::id(3), message });
    // Java starts forwarding before it serializes the snapshot, so entries in the snapshot arrive
    // again.
    server.receive(3, Packet::Proposal { entry: entry(4, 7, "g") });
    server.receive(3, Packet::Commit { position: at(4, 7) });
    server.receive(3, Packet::Proposal { entry: entry(4, 8, "h") });
    server.receive(3, Packet::Commit { position: at(4, 8) });
    server.receive(3, Packet::Proposal { entry: entry(5, 1, "i") });
    server.receive(3, Packet::NewLeader { epoch: 5 });
    let installs: Vec<_> =
        server.out.iter().filter(|out| matches!(out, Output::InstallSnapshot { .. })).collect();
    let [Output::InstallSnapshot { snapshot, entries }] = installs[..] else {
        panic!("{installs:?}")
    };
    assert_eq!((snapshot.position, entries), (at(4, 7), &vec![entry(4, 8, "h")]));
    assert!(server.writes.is_empty());
    server.install(at(4, 8));
    assert_eq!(
        server.writes[0].append.as_ref().expect("the uncommitted entry is appended").entries,
        [entry(5, 1, "i")]
    );
    assert_eq!(server.packets(3), []);
    server.sync();
    assert_eq!(server.packets(3), [Packet::Ack { position: at(5, 0) }]);
    server.receive(3, Packet::UpToDate);
    server.out.clear();
    server.receive(3, Packet::Commit { position: at(5, 1) });
    assert_eq!(server.apply(), [at(5, 1)], "earlier entries are in the snapshot");
}

#[test]
fn proposals_are_buffered_during_snapshot_install() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow_in_epoch(3, 5);
    let message = Message::Packet(Packet::Snapshot { position: at(5, 7) });
    server.step(Input::SnapshotArrived { from: crate::support::id(3), message });
    server.receive(3, Packet::Proposal { entry: entry(5, 8, "h") });
    server.receive(3, Packet::Commit { position: at(5, 8) });
    server.receive(3, Packet::NewLeader { epoch: 5 });
    server.receive(3, Packet::Proposal { entry: entry(5, 9, "i") });
    server.install(at(5, 8));
    server.sync();
    assert_eq!(server.packets(3), [Packet::Ack { position: at(5, 0) }]);
    server.receive(3, Packet::UpToDate);
    assert_eq!(
        server.packets(3),
        [Packet::Ack { position: at(5, 0) }, Packet::Ack { position: at(5, 9) }]
    );
}

#[test]
fn trunc_of_applied_entries_triggers_snapshot_request() {
    let mut durable = disk();
    durable.snapshot = at(4, 2);
    let mut server = TestServer::new(1, 3, 0, &durable, 9);
    server.follow_in_epoch(3, 5);
    server.receive(3, Packet::Truncate { to: at(4, 1) });
    assert!(server.disconnected(3));
    assert_eq!(server.zab.leader(), Some(crate::support::id(3)), "the leader is unchanged");
    server.out.clear();
    server.wait(millis(100));
    assert!(
        server
            .out
            .contains(&Output::Connect { peer: crate::support::id(3), link: LinkKind::Quorum })
    );
    server.connect(3);
    server.packets(3);
    server.receive(3, Packet::LeaderInfo { epoch: 5 });
    assert_eq!(server.packets(3), [Packet::AckEpoch { current: None, last: None }]);
}

#[test]
fn observer_applies_inform_without_ack() {
    let mut server = TestServer::new(4, 3, 1, &disk(), 9);
    assert_eq!(server.notifications(2)[0].vote, zab::Vote::NONE);
    server.follow(3);
    assert_eq!(
        server.packets(3),
        [Packet::LearnerInfo { accepted: 4, observer: true, config_version: 0 }]
    );
    server.receive(3, Packet::LeaderInfo { epoch: 5 });
    server.receive(3, Packet::Diff { upto: at(4, 2) });
    server.receive(3, Packet::NewLeader { epoch: 5 });
    server.sync();
    server.receive(3, Packet::UpToDate);
    server.packets(3);
    assert_eq!(server.apply().len(), 3);
    server.receive(3, Packet::Inform { entry: entry(5, 1, "x") });
    assert_eq!(server.apply(), [], "apply waits for the fsync");
    server.sync();
    assert_eq!(server.apply(), [at(5, 1)]);
    assert_eq!(server.packets(3), []);
    assert_eq!(server.zab.state(), State::Observing);
}

#[test]
fn learner_stops_serving_during_disk_stall() {
    // Server 1 is a voter. Server 4 is an observer, whose stall the leader cannot detect from
    // missing ACKs.
    for (me, inform) in [(1, false), (4, true)] {
        let mut server = TestServer::new(me, 3, 1, &disk(), 9);
        server.follow_in_epoch(3, 5);
        server.receive(3, Packet::Diff { upto: at(4, 2) });
        server.receive(3, Packet::NewLeader { epoch: 5 });
        server.sync();
        server.receive(3, Packet::UpToDate);
        server.apply();
        assert!(server.zab.serving());
        let entry = entry(5, 1, "d");
        server
            .receive(3, if inform { Packet::Inform { entry } } else { Packet::Proposal { entry } });
        server.wait(millis(9_000));
        server.receive(3, Packet::Ping { last: at(5, 1), touched: vec![] });
        assert!(server.zab.serving());
        server.wait(millis(1_000));
        assert!(!server.zab.serving());
        assert!(server.disconnected(3));
        assert!(server.decisions().contains(
            &"stopped following 3: local transaction log write pending for 10.0 s".to_owned()
        ));
        server.wait(millis(1_000));
        assert_eq!(server.notifications(2), [], "no election during a disk stall");
        server.sync();
        assert_eq!(server.notifications(2).len(), 1);
    }
}

#[test]
fn protocol_violation_disconnects() {
    let up_to_date = || {
        let mut server = TestServer::new(1, 3, 0, &disk(), 9);
        server.follow_in_epoch(3, 5);
        for packet in [Packet::Diff { upto: at(4, 2) }, Packet::NewLeader { epoch: 5 }] {
            server.receive(3, packet);
        }
        server.sync();
        server.receive(3, Packet::UpToDate);
        server.out.clear();
        server
    };
    let invalid = [
        Packet::Proposal { entry: entry(5, 2, "gap") },
        Packet::Proposal { entry: entry(6, 1, "epoch") },
        Packet::Commit { position: at(5, 1) },
        Packet::NewLeader { epoch: 5 },
        Packet::UpToDate,
        Packet::Diff { upto: at(5, 1) },
        Packet::LeaderInfo { epoch: 6 },
        Packet::Ack { position: at(5, 1) },
        Packet::Inform { entry: entry(5, 1, "to a voter") },
        Packet::Activate { position: at(5, 1) },
    ];
    for packet in invalid {
        let mut server = up_to_date();
        server.receive(3, packet.clone());
        assert!(server.disconnected(3), "{packet:?}");
        assert_eq!(server.zab.state(), State::Looking, "{packet:?}");
        assert!(server.decisions()[0].starts_with("stopped following 3: "), "{packet:?}");
    }
}

/// A Java leader proposes an unparsable request as an error transaction that reuses the last zxid.
#[test]
fn duplicate_zxid_is_acked_but_not_applied() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow_in_epoch(3, 5);
    for packet in [Packet::Diff { upto: at(4, 2) }, Packet::NewLeader { epoch: 5 }] {
        server.receive(3, packet);
    }
    server.sync();
    server.receive(3, Packet::UpToDate);
    server.packets(3);
    assert_eq!(server.apply(), [at(3, 1), at(4, 1), at(4, 2)]);
    // Before the epoch's first transaction, that zxid is (epoch, 0), which gets no COMMIT.
    for (epoch, index, data) in
        [(5, 0, "unreadable"), (5, 1, "x"), (5, 1, "unreadable"), (5, 2, "y")]
    {
        server.receive(3, Packet::Proposal { entry: entry(epoch, index, data) });
        server.sync();
        assert_eq!(server.packets(3), [Packet::Ack { position: at(epoch, index) }], "{data}");
    }
    assert!(!server.disconnected(3));
    for index in 1..=2 {
        server.receive(3, Packet::Commit { position: at(5, index) });
    }
    assert_eq!(server.apply(), [at(5, 0), at(5, 1), at(5, 2)]);
    assert_eq!(server.zab.last(), at(5, 2));
}

#[test]
fn learner_leaves_on_timeout_or_refused_connection() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow_in_epoch(3, 5);
    server.receive(3, Packet::Diff { upto: at(4, 2) });
    server.receive(3, Packet::NewLeader { epoch: 5 });
    server.sync();
    server.receive(3, Packet::UpToDate);
    server.wait(millis(9_999));
    server.receive(3, Packet::Ping { last: at(5, 0), touched: vec![] });
    server.wait(millis(9_999));
    assert_eq!(server.zab.state(), State::Following);
    server.wait(millis(1));
    assert_eq!(server.zab.state(), State::Looking);
    assert!(server.decisions().contains(&"stopped following 3: no message for 10.0 s".to_owned()));

    server.follow(2);
    server.step(Input::Disconnected {
        peer: crate::support::id(2),
        link: LinkKind::Quorum,
        cause: LinkLoss::Refused,
    });
    assert_eq!(server.zab.state(), State::Looking);
    assert!(server.decisions().contains(&"stopped following 2: connection refused".to_owned()));
}

#[test]
fn connect_is_attempted_five_times() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.follow(3);
    server.step(Input::Disconnected {
        peer: crate::support::id(3),
        link: LinkKind::Quorum,
        cause: LinkLoss::Lost,
    });
    let vote = server.zab.vote();
    let round = server.zab.round();
    assert_eq!(
        server.zab.state(),
        State::Looking,
        "losing an established connection starts an election"
    );
    let vote = zab::Vote { epoch: 9, ..vote };
    for voter in [2, 3] {
        server.notify(voter, State::Looking, vote, round);
    }
    for attempt in 1..=5 {
        assert_eq!(server.zab.leader(), Some(crate::support::id(3)), "attempt {attempt}");
        server.out.clear();
        server.step(Input::Disconnected {
            peer: crate::support::id(3),
            link: LinkKind::Quorum,
            cause: LinkLoss::Refused,
        });
        server.wait(millis(100));
    }
    assert_eq!(server.zab.state(), State::Looking);
}

#[test]
fn ping_reply_carries_touched_sessions() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    let leader = crate::support::id(3);
    server.follow_in_epoch(3, 5);
    server.receive(3, Packet::Diff { upto: at(4, 2) });
    server.receive(3, Packet::Ping { last: at(5, 0), touched: vec![] });
    server.receive(3, Packet::NewLeader { epoch: 5 });
    server.receive(3, Packet::Ping { last: at(5, 0), touched: vec![] });
    assert_eq!(server.packets(3), [], "no ping reply before UPTODATE");
    server.sync();
    server.receive(3, Packet::UpToDate);
    server.packets(3);
    let touched = |sessions| SideMessage::Sessions(SessionMessage::Touched(sessions));
    server.step(Input::SendSideMessage { to: leader, note: touched(vec![(7, 4_000), (9, 6_000)]) });
    server.step(Input::SendSideMessage { to: leader, note: touched(vec![(7, 4_000)]) });
    server.receive(3, Packet::Ping { last: at(5, 0), touched: vec![] });
    assert_eq!(
        server.packets(3),
        [Packet::Ping { last: at(5, 0), touched: vec![(7, 4_000), (9, 6_000)] }]
    );
    server.receive(3, Packet::Ping { last: at(5, 0), touched: vec![] });
    assert_eq!(server.packets(3), [Packet::Ping { last: at(5, 0), touched: vec![] }]);

    // The driver collects touched sessions after the reply was sent.
    server.step(Input::SendSideMessage { to: leader, note: touched(vec![(7, 4_000)]) });
    assert_eq!(server.packets(3), [Packet::Ping { last: at(5, 0), touched: vec![(7, 4_000)] }]);
    server.step(Input::SendSideMessage { to: leader, note: touched(vec![(9, 6_000)]) });
    assert_eq!(server.packets(3), [], "at most two replies per ping");
}

#[test]
fn read_waits_for_sync_and_apply() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    server.step(Input::Read { id: ReadId(1) });
    let dropped = Output::Drop { what: Dropped::Read(ReadId(1)), reason: DropReason::NoLeader };
    assert!(server.out.contains(&dropped));
    server.follow_in_epoch(3, 5);
    server.receive(3, Packet::Diff { upto: at(4, 2) });
    server.receive(3, Packet::NewLeader { epoch: 5 });
    server.sync();
    server.receive(3, Packet::UpToDate);
    server.apply();
    server.packets(3);
    server.step(Input::Read { id: ReadId(2) });
    assert_eq!(server.packets(3), [Packet::SyncRequest]);
    server.receive(3, Packet::Proposal { entry: entry(5, 1, "x") });
    server.receive(3, Packet::Commit { position: at(5, 1) });
    server.receive(3, Packet::Sync);
    let ready = Output::ReadReady { id: ReadId(2) };
    assert!(!server.out.contains(&ready), "committed, but not applied");
    server.sync();
    server.apply();
    assert!(server.out.contains(&ready));
    server.step(Input::Read { id: ReadId(3) });
    server.step(Input::Disconnected {
        peer: crate::support::id(3),
        link: LinkKind::Quorum,
        cause: LinkLoss::Lost,
    });
    assert!(server.out.contains(&Output::Drop {
        what: Dropped::Read(ReadId(3)),
        reason: DropReason::LeaderChanged
    }));
}

/// Replies to pending notifications as leader 3 and its follower 2.
fn reply_to_notifications(server: &mut TestServer) {
    let vote = zab::Vote { epoch: 5, zxid: at(4, 2).zxid() as i64, leader: 3 };
    for (voter, state) in [(2, State::Following), (3, State::Leading)] {
        for _ in server.notifications(voter) {
            server.notify(voter, state, vote, 9);
        }
    }
}

#[test]
fn rejoin_backoff_does_not_delay_elections() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    let connect = Output::Connect { peer: crate::support::id(3), link: LinkKind::Quorum };
    let mut attempts = Vec::new();
    let begin = server.now;
    while server.now.since(begin) < millis(10_000) {
        reply_to_notifications(&mut server);
        if server.out.contains(&connect) {
            server.out.clear();
            attempts.push(server.now.since(begin).as_millis());
            server.connect(3);
            server.step(Input::Disconnected {
                peer: crate::support::id(3),
                link: LinkKind::Quorum,
                cause: LinkLoss::Lost,
            });
        } else {
            server.wait(millis(1));
        }
    }
    assert_eq!(attempts[..2], [0, 0], "the second attempt does not wait");
    assert!((10..=18).contains(&attempts.len()), "{attempts:?}");
    assert!(attempts.windows(2).skip(8).all(|pair| pair[1] - pair[0] >= 1000), "{attempts:?}");

    // Leader 3 crashes. The election with server 2 completes immediately, despite the backoff.
    server.out.clear();
    server.step(Input::Disconnected {
        peer: crate::support::id(3),
        link: LinkKind::Election,
        cause: LinkLoss::Refused,
    });
    let vote = zab::Vote { epoch: 4, zxid: at(4, 2).zxid() as i64, leader: 2 };
    let round = server.zab.round() + 1;
    server.notify(2, State::Looking, vote, round);
    assert_eq!(server.zab.leader(), Some(crate::support::id(2)), "{:?}", server.decisions());
}

#[test]
fn log_read_that_completes_during_a_snapshot_install_is_not_applied() {
    let mut server = TestServer::new(1, 3, 0, &disk(), 0);
    server.follow_in_epoch(3, 5);
    server.receive(3, Packet::Diff { upto: at(4, 2) });
    server.receive(3, Packet::NewLeader { epoch: 5 });
    server.sync();
    server.receive(3, Packet::UpToDate);
    let [fetch] = server.fetches()[..] else { panic!("expected one read") };
    let leader = crate::support::id(3);
    server.step(Input::Disconnected {
        peer: leader,
        link: LinkKind::Quorum,
        cause: LinkLoss::Lost,
    });
    server.wait(millis(200));
    server.follow_in_epoch(3, 6);
    server.step(Input::SnapshotArrived {
        from: leader,
        message: Message::Packet(Packet::Snapshot { position: at(5, 7) }),
    });
    server.receive(3, Packet::NewLeader { epoch: 6 });
    server.step(Input::Fetched { reader: fetch.reader, entries: disk().log });
    assert_eq!(server.apply(), []);
    server.install(at(5, 7));
    server.sync();
    server.receive(3, Packet::UpToDate);
    server.receive(3, Packet::Proposal { entry: entry(6, 1, "d") });
    server.sync();
    server.receive(3, Packet::Commit { position: at(6, 1) });
    assert_eq!(server.apply(), [at(6, 1)]);
}

#[test]
fn epoch_floor_does_not_keep_a_server_from_following() {
    for (floor, epoch) in [(1 << 28, 5), (0, zab::EPOCH_FLOOR_MAX + 1)] {
        let mut server = TestServer::new(1, 3, 0, &disk(), 9);
        server.zab.set_epoch_floor(floor);
        server.follow_in_epoch(3, epoch);
        assert_eq!((server.zab.state(), server.zab.accepted_epoch()), (State::Following, epoch));
    }
}
