//! Bursts of writes, and learners that lag behind them.

use crate::reads::{echo, leader};
use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, millis};
use consensus::Consensus as _;
use zab::Packet;

const OBSERVER: u64 = 6;

/// Commits up to `count` writes of 100 bytes. Returns how many the leader accepted.
fn commit(server: &mut TestServer, count: usize) -> usize {
    for done in 0..count {
        let Some(position) = server.zab.next() else { return done };
        server.propose(&[&"x".repeat(100)]);
        server.sync();
        (1..=2).for_each(|follower| server.receive(follower, Packet::Ack { position }));
    }
    count
}

fn leader_with_forwarded(bytes: usize) -> TestServer {
    let mut server = leader(|config| config.inflight_bytes_max = 1_000);
    server.receive(OBSERVER, Packet::Request(vec![0; bytes].into()));
    server
}

#[test]
fn observer_survives_burst_only_if_it_replies_to_pings() {
    let mut server = leader_with_forwarded(100);
    for _ in 0..10 {
        assert_eq!(commit(&mut server, 5), 5);
        echo(&mut server, OBSERVER);
    }
    assert!(!server.disconnected(OBSERVER));
    server.receive(OBSERVER, Packet::Request(vec![0; 100].into()));
    assert_eq!(commit(&mut server, 20), 20);
    assert!(server.disconnected(OBSERVER));
}

/// A follower's reports of its applied position.
fn applied_reports(follower: &mut TestServer) -> Vec<Packet> {
    let mut packets = follower.packets(5);
    packets.retain(|packet| matches!(packet, Packet::Ping { touched, .. } if !touched.is_empty()));
    packets
}

#[test]
fn proposals_wait_for_a_delayed_state_machine_of_the_leader() {
    let mut server = leader(|config| config.apply_bytes_max = 1_000);
    server.zab.pace_writes();
    for _ in 0..3 {
        assert_eq!(commit(&mut server, 20), 3);
        server.apply();
    }
    (0..2).for_each(|_| server.wait(millis(1_000)));
    assert_eq!(commit(&mut server, 20), 20);
}

#[test]
fn proposals_wait_for_a_delayed_state_machine_of_a_learner() {
    let mut server = leader(|config| config.apply_bytes_max = 1_000);
    let history = vec![entry(4, 1, "a"), entry(4, 2, "b")];
    let mut follower = TestServer::new(1, 5, 0, &Durable::with(4, history), 9);
    follower.follow_in_epoch(5, 5);
    for packet in
        [Packet::Diff { upto: at(4, 2) }, Packet::NewLeader { epoch: 5 }, Packet::UpToDate]
    {
        follower.receive(5, packet);
        follower.sync();
        follower.apply();
    }

    follower.zab.pace_writes();
    follower.wait(millis(0));
    for _ in 0..3 {
        applied_reports(&mut follower).into_iter().for_each(|report| server.receive(1, report));
        assert_eq!(commit(&mut server, 20), 3);
        for packet in server.packets(1) {
            follower.receive(5, packet);
            follower.sync();
        }
        follower.apply();
    }

    // The request ends by itself.
    (0..2).for_each(|_| server.wait(millis(1_000)));
    assert_eq!(commit(&mut server, 20), 20);
}

#[test]
fn proposals_wait_for_responsive_forwarder() {
    let mut server = leader_with_forwarded(5_000);
    for _ in 0..3 {
        echo(&mut server, OBSERVER);
        assert_eq!(commit(&mut server, 20), 8);
    }
    assert!(!server.disconnected(OBSERVER));
    (0..2).for_each(|_| server.wait(millis(1_000)));
    assert_eq!(commit(&mut server, 20), 20);
}
