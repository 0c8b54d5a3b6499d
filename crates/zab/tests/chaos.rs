//! Randomized test: committed entries survive crashes, disconnects and slow disks.

use crate::support::search::{run, small_limits, tiny_limits};
use std::collections::BTreeMap;

#[test]
fn committed_entries_survive_random_faults() {
    let env_or = |name: &str, default: u64| {
        std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
    };
    let first = env_or("FIRST", 0);
    let count = env_or("SEEDS", 300);
    let mut syncs = BTreeMap::new();
    let mut committed = 0;
    let mut epochs = 0;
    for seed in first..first + count {
        let sim = run(seed, if seed % 3 == 0 { tiny_limits } else { small_limits });
        committed += sim.committed.len();
        epochs += sim.leaders.len();
        for (name, times) in sim.syncs {
            *syncs.entry(name).or_insert(0) += times;
        }
    }
    println!("{committed} committed in {epochs} epochs, {syncs:?}");
    // The search must cover every sync mode.
    assert!(
        ["diff", "trunc", "snap", "snap-request"].iter().all(|mode| syncs.contains_key(mode))
            || count < 300,
        "{syncs:?}"
    );
}
