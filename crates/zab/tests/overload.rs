//! Bursts of writes, and learners that lag behind them.

use crate::reads::{echo, leader};
use crate::support::millis;
use crate::support::single::TestServer;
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
