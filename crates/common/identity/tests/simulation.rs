//! Runs two clusters, and a copy of the first, on one network. Addresses are reused, DNS records
//! are stale or missing, and volumes are wiped or rolled back. Each connection is checked as in the
//! servers, and the invariants concern the replicated data.
//!
//! `QUORATE_IDENTITY_SEEDS` sets the number of seeds, and `QUORATE_IDENTITY_FIRST_SEED` the first.
//!
//! No foreign write or membership may enter a cluster, no acknowledged write may be lost, and true
//! peers must accept each other.
//!
//! The identity checks are real; replication and etcd's headers are modeled. The model omits wrong
//! connections that neither end can recognize, and the loss of a volume before all members have
//! stored the cluster's identity.

mod handshake;
mod replication;
mod world;

use std::collections::BTreeSet;
use world::{Product, World};

const SEEDS: u64 = 40;

/// Events that the seeds must reach, or the invariants would hold trivially.
const COVERED: [&str; 6] = [
    "rejected copy",
    "rejected neighbor",
    "accepted other release",
    "wipe",
    "roll back",
    "interrupted election",
];

fn simulate(product: Product) {
    let setting = |name, default: u64| {
        std::env::var(name).map_or(default, |value| value.parse().expect(name))
    };
    let first = setting("QUORATE_IDENTITY_FIRST_SEED", 0);
    let seeds = setting("QUORATE_IDENTITY_SEEDS", SEEDS);

    let mut events = BTreeSet::new();
    for seed in first..first + seeds {
        let mut world = World::new(seed, product);
        for _ in 0..3 {
            world.run_with_faults(500);
            world.converge();
        }
        events.append(&mut world.events);
    }
    assert!(seeds < SEEDS || COVERED.iter().all(|event| events.contains(event)), "{events:?}");
}

#[test]
fn etcd_clusters_never_mix() {
    simulate(Product::Etcd);
}

#[test]
fn zookeeper_ensembles_never_mix() {
    simulate(Product::ZooKeeper);
}
