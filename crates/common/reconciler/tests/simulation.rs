//! Runs real `Pod`s against a model of Kubernetes and of a consensus protocol. Each probe,
//! observation and action is a step of its own, so crashes, lost volumes, partitions, stale DNS
//! records and size changes fall between any two.
//!
//! `QUORATE_POD_SEEDS` sets the number of seeds, and `QUORATE_POD_FIRST_SEED` the first.
//!
//! The invariants are:
//!
//! - No cluster is bootstrapped while a voter has data, and no two clusters have a leader.
//! - No voter with its data is removed below the desired size, and no server runs in the place of
//!   one that lost its data.
//! - The StatefulSet deletes no voter's pod.
//! - No recovery happens while a quorum is possible.
//! - A stuck joiner blocks no other repair, and a connected voter that reports leaves the Service
//!   before it is removed.
//! - When the faults end, all pods become ready if the operator does what their messages say.
//!
//! The model also restores snapshots of earlier memberships, and returns volumes after recoveries.
//! That suspends the first four invariants; `invariants.rs` lists the cases in which two clusters
//! may then admit clients.

mod cluster;
mod invariants;
mod process;
mod snapshots;
mod world;

use reconciler::Joining;
use std::collections::BTreeMap;
use world::World;

const SEEDS: u64 = 24;

/// Events that the seeds must reach, or the invariants would hold trivially.
const COVERED: [&str; 14] = [
    "bootstrap",
    "second bootstrap",
    "join",
    "replace",
    "remove surplus",
    "leave",
    "scale down",
    "recover",
    "second recovery",
    "fork",
    "outdated",
    "superseded",
    "gate holds",
    "drained",
];

fn simulate(joining: Joining) {
    let setting = |name, default: u64| {
        std::env::var(name).map_or(default, |value| value.parse().expect(name))
    };
    let first = setting("QUORATE_POD_FIRST_SEED", 0);
    let seeds = setting("QUORATE_POD_SEEDS", SEEDS);

    let mut counts = BTreeMap::<&str, u64>::new();
    for seed in first..first + seeds {
        let mut world = World::new(seed, joining);
        for _ in 0..3 {
            world.run_with_faults(8_000);
            world.converge();
        }
        world.repair_beside_stuck_joiner();
        world.scale_down_without_faults();
        world.grow_and_restore();
        world.recover_and_return();
        world.restore_beside_outdated_reports();
        world.events.iter().for_each(|event| *counts.entry(event).or_default() += 1);
    }

    println!("{counts:?}");
    assert!(seeds < SEEDS || COVERED.iter().all(|event| counts.contains_key(event)), "{counts:?}");
}

#[test]
fn etcd_pods_stay_safe_under_faults_and_converge() {
    simulate(Joining::AsLearner);
}

#[test]
fn zookeeper_pods_stay_safe_under_faults_and_converge() {
    simulate(Joining::AsFollower);
}
