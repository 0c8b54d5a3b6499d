//! Servers whose disk is slow, but not stalled, and a sole voter, which waits even then.

use crate::reads::{echo, leader};
use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, id, millis};
use consensus::{Configuration, Consensus as _, Input, Position};
use zab::{Config, Packet, State};

/// Voter 1 or observer 4, which has received DIFF from 3.
fn learner(me: u64) -> TestServer {
    let configuration =
        Configuration { learners: [id(4)].into(), ..Configuration::of((1..=3).map(id)) };
    let config = Config { inflight_bytes_max: 100, ..Config::new(id(me), configuration) };
    let mut server = TestServer::with_config(config, &Durable::default(), 0);
    server.follow_in_epoch(3, 1);
    server.receive(3, Packet::Diff { upto: Position::ZERO });
    server
}

fn serving_learner(me: u64) -> TestServer {
    let mut server = learner(me);
    server.receive(3, Packet::NewLeader { epoch: 1 });
    server.sync();
    server.receive(3, Packet::UpToDate);
    server
}

fn receive_writes(server: &mut TestServer, indexes: std::ops::RangeInclusive<u64>) {
    for index in indexes {
        let entry = entry(1, index, "x");
        server.receive(
            3,
            if server.zab.state() == State::Observing {
                Packet::Inform { entry }
            } else {
                Packet::Proposal { entry }
            },
        );
    }
}

fn sync_one(server: &mut TestServer) {
    let ticket = server.writes.pop_front().expect("a write is pending").ticket;
    server.step(Input::Persisted { ticket });
}

#[test]
fn learner_keeps_serving_while_its_disk_makes_progress() {
    let mut server = serving_learner(1);
    receive_writes(&mut server, 1..=30);
    for _ in 0..30 {
        server.wait(millis(1_000));
        server.receive(3, Packet::Ping { last: at(1, 30), touched: vec![] });
        sync_one(&mut server);
    }
    assert!(server.zab.serving());
}

#[test]
fn observer_leaves_before_its_clients_read_very_stale_data() {
    for (writes, stays) in [(9, true), (30, false)] {
        let mut server = serving_learner(4);
        receive_writes(&mut server, 1..=writes);
        for _ in 0..writes.min(12) {
            server.wait(millis(1_000));
            server.receive(3, Packet::Ping { last: at(1, writes), touched: vec![] });
            sync_one(&mut server);
        }
        assert_eq!(server.zab.serving(), stays);
    }
}

#[test]
fn learner_leaves_at_once_if_its_disk_is_blocked() {
    let mut server = serving_learner(1);
    for _ in 0..11 {
        server.wait(millis(1_000));
        server.receive(3, Packet::Ping { last: Position::ZERO, touched: vec![] });
    }
    receive_writes(&mut server, 1..=1);
    assert!(server.zab.serving());
    server.zab.report_blocked_disk();
    server.step(Input::Timeout);
    assert!(!server.zab.serving());
}

#[test]
fn observer_leaves_before_unsynced_entries_exhaust_its_memory() {
    let mut server = serving_learner(4);
    receive_writes(&mut server, 1..=200);
    assert!(server.zab.serving() && !server.zab.needs_backpressure());
    receive_writes(&mut server, 201..=201);
    assert!(!server.zab.serving());
}

#[test]
fn synchronizing_learner_reads_no_faster_than_it_writes() {
    let mut server = learner(1);
    receive_writes(&mut server, 1..=101);
    assert!(server.zab.needs_backpressure());
    sync_one(&mut server);
    assert!(!server.zab.needs_backpressure());
}

#[test]
fn leader_stays_and_keeps_its_followers_while_all_disks_make_progress() {
    let mut server = leader(|_| {});
    (0..30).for_each(|_| server.propose(&["x"]));
    for index in 1..=30 {
        server.wait(millis(1_000));
        sync_one(&mut server);
        (1..=2)
            .for_each(|follower| server.receive(follower, Packet::Ack { position: at(5, index) }));
    }
    assert_eq!((server.zab.committed(), server.zab.state()), (at(5, 30), State::Leading));
}

#[test]
fn leader_steps_down_if_its_followers_outrun_its_disk() {
    let mut config = Config::new(id(3), Configuration::of((1..=3).map(id)));
    config.uncommitted_bytes_max = 10;
    let mut server = TestServer::with_config(config, &Durable::default(), 0);
    server.lead_with(1, 0, Some(Position::ZERO));
    server.connect(2);
    server.receive(2, Packet::LearnerInfo { accepted: 0, observer: false, config_version: 0 });
    server.receive(2, Packet::AckEpoch { current: Some(0), last: Some(Position::ZERO) });
    for index in 0..=30 {
        (1..=2)
            .for_each(|follower| server.receive(follower, Packet::Ack { position: at(1, index) }));
        server.propose(&["x"]);
    }
    for _ in 0..10 {
        assert_eq!(server.zab.state(), State::Leading);
        sync_one(&mut server);
        (1..=2).for_each(|follower| drop(echo(&mut server, follower)));
        server.wait(millis(1_000));
    }
    assert_eq!(server.zab.state(), State::Looking);
}

#[test]
fn sole_voter_keeps_leading_during_disk_stall() {
    let mut server = TestServer::new(1, 1, 0, &Durable::with(4, vec![entry(4, 1, "a")]), 9);
    for _ in 0..5 {
        server.wait(millis(1_000));
        server.sync();
        server.apply();
    }
    server.propose(&["x"]);
    (0..30).for_each(|_| server.wait(millis(1_000)));
    assert_eq!(server.zab.state(), State::Leading);

    server.sync();
    assert_eq!(server.apply(), [at(5, 1)]);
}
