//! Runs real `Pod`s against a model of Kubernetes and of a consensus protocol. Each probe, observation and action is a step of its
//! own, so crashes, lost volumes, partitions, stale DNS records and size changes fall between any two.
//!
//! `QUORATE_POD_SEEDS` sets the number of seeds.

mod cluster;
mod process;
mod world;

use reconciler::Joining;
use std::collections::BTreeMap;
use world::World;

/// Events that the seeds must reach, or the invariants would hold trivially.
const COVERED: [&str; 8] =
    ["bootstrap", "second bootstrap", "join", "replace", "remove surplus", "leave", "scale down", "recover"];

fn simulate(joining: Joining) {
    let seeds = std::env::var("QUORATE_POD_SEEDS").map_or(40, |seeds| seeds.parse().expect("a number of seeds"));
    let mut counts = BTreeMap::<&str, u64>::new();
    for seed in 0..seeds {
        let mut world = World::new(seed, joining);
        for _ in 0..3 {
            world.run_with_faults(8_000);
            world.converge();
        }
        world.events.iter().for_each(|event| *counts.entry(event).or_default() += 1);
    }
    println!("{counts:?}");
    assert!(COVERED.iter().all(|event| counts.contains_key(event)), "{counts:?}");
}

#[test]
fn etcd_pods_stay_safe_under_faults_and_converge() {
    simulate(Joining::AsLearner);
}

#[test]
fn zookeeper_pods_stay_safe_under_faults_and_converge() {
    simulate(Joining::AsFollower);
}
