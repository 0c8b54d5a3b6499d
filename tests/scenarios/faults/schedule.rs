//! The rounds of the comparison, and a seeded order for any list of rounds.

use crate::harness::Cut::{InboundLoss, OutboundLoss, Partition};
use crate::harness::Fault::*;
use crate::harness::Round;
use crate::harness::Surge::{Herd, Pipelines};
use crate::harness::Target::{All, Follower, Leader};
use crate::support::count;
use consensus::Rng;
use std::time::{Duration, Instant};

/// Leases and sessions last 10 s. Durations stay well below or above that, so that chance does not
/// decide the outcome.
pub const FAULTS: [Round; 32] = [
    Round::new(Kill, Leader, 3),
    Round::new(Kill, Leader, 20),
    Round::new(Kill, Follower, 3),
    Round::new(Kill, All, 1),
    Round::new(Kill, Leader, 1).with(Herd),
    Round::new(Restart, Leader, 0),
    Round::new(Restart, Follower, 0),
    Round::new(Restart, Follower, 0).with(Herd),
    Round::new(Pause, Leader, 3),
    Round::new(Pause, Leader, 20),
    Round::new(Pause, Follower, 3),
    Round::new(SlowDisk(500), Leader, 20),
    Round::new(SlowDisk(30), All, 25).with(Pipelines),
    Round::new(FullDisk, Leader, 20),
    Round::new(FullDisk, Follower, 20),
    Round::new(DroppedPeerPort, Leader, 20),
    Round::new(DroppedPeerPort, Follower, 20),
    Round::new(DroppedClientPort, Follower, 3),
    Round::new(Drop(InboundLoss), Leader, 20),
    Round::new(Drop(InboundLoss), Follower, 20),
    Round::new(Drop(OutboundLoss), Leader, 20),
    Round::new(Drop(Partition), Leader, 3),
    Round::new(Drop(Partition), Leader, 20),
    Round::new(Drop(Partition), Follower, 3),
    Round::new(Drop(Partition), Follower, 20),
    Round::new(SlowLink, Follower, 25).with(Pipelines),
    Round::new(SlowLink, Leader, 25).with(Pipelines),
    // After the restart, the peers have to use the new certificates.
    Round::new(CertificateRotation, Follower, 3).and(Restart, Follower),
    Round::new(Lag, Follower, 20),
    Round::new(Lag, Follower, 4).and(Kill, Leader),
    Round::new(FullDisk, Follower, 4).and(Kill, Leader),
    Round::new(SlowDisk(500), Follower, 48).and(DeadHost, Leader),
];

/// Yields indexes into `rounds`, as the `QUORATE_FAULTS_` variables select them.
pub fn from_environment(
    rounds: &[Round],
    default_seconds: u32,
) -> impl Iterator<Item = usize> + use<> {
    let seed = count("QUORATE_FAULTS_SEED", 1);
    println!("QUORATE_FAULTS_SEED={seed}");
    let end = Instant::now()
        + Duration::from_secs(count("QUORATE_FAULTS_SECONDS", default_seconds).into());
    generate(rounds, seed, &std::env::var("QUORATE_FAULTS_ONLY").unwrap_or_default())
        .take_while(move |_| Instant::now() < end)
}

/// Yields indexes forever, one shuffled pass after the other. `only` has comma-separated parts of
/// the rounds' names.
fn generate(rounds: &[Round], seed: u32, only: &str) -> impl Iterator<Item = usize> + use<> {
    let is_selected =
        |index: &usize| only.split(',').any(|part| rounds[*index].to_string().contains(part));
    let mut indexes: Vec<usize> = (0..rounds.len()).filter(is_selected).collect();
    assert!(
        !indexes.is_empty(),
        "no round matches {only:?}: expected a part of a name such as {}",
        rounds[0]
    );

    let mut rng = Rng::new(seed.into());
    let shuffle = move || {
        indexes.sort_by_cached_key(|_| rng.next_u64());
        indexes.clone()
    };
    std::iter::repeat_with(shuffle).flatten()
}

#[test]
fn seed_determines_the_order_of_a_pass_over_all_faults() {
    let pass = |seed| generate(&FAULTS, seed, "").take(FAULTS.len()).collect::<Vec<_>>();
    assert_eq!(pass(1), pass(1));
    assert_ne!(pass(1), pass(2));
    assert!((0..FAULTS.len()).all(|index| pass(1).contains(&index)));
}
