//! Bursts of writes, and learners that lag behind them.

use crate::reads::{echo, leader};
use crate::support::millis;
use crate::support::single::Single;
use consensus::Consensus as _;
use zab::Packet;

const OBSERVER: u64 = 6;

/// Commits up to `count` writes of 100 bytes. Returns how many the leader accepted.
fn commit(single: &mut Single, count: usize) -> usize {
    for done in 0..count {
        let Some(position) = single.zab.next() else { return done };
        single.propose(&[&"x".repeat(100)]);
        single.sync();
        (1..=2).for_each(|follower| single.hear(follower, Packet::Ack { position }));
    }
    count
}

fn leader_with_forwarded(bytes: usize) -> Single {
    let mut single = leader(|config| config.inflight_bytes_max = 1_000);
    single.hear(OBSERVER, Packet::Request(vec![0; bytes].into()));
    single
}

#[test]
fn only_an_observer_that_answers_pings_survives_a_burst_from_others() {
    let mut single = leader_with_forwarded(100);
    for _ in 0..10 {
        assert_eq!(commit(&mut single, 5), 5);
        echo(&mut single, OBSERVER);
    }
    assert!(!single.disconnected(OBSERVER));
    single.hear(OBSERVER, Packet::Request(vec![0; 100].into()));
    assert_eq!(commit(&mut single, 20), 20);
    assert!(single.disconnected(OBSERVER));
}

#[test]
fn proposals_wait_for_the_learner_that_causes_the_burst_until_it_is_silent() {
    let mut single = leader_with_forwarded(5_000);
    for _ in 0..3 {
        echo(&mut single, OBSERVER);
        assert_eq!(commit(&mut single, 20), 8);
    }
    assert!(!single.disconnected(OBSERVER));
    (0..2).for_each(|_| single.wait(millis(1_000)));
    assert_eq!(commit(&mut single, 20), 20);
}
