//! Randomized test: committed entries survive crashes, disconnects and slow disks.

use crate::support::search::{narrow, quick, run};
use std::collections::BTreeMap;

#[test]
fn what_is_committed_stays_whatever_happens() {
    let number = |name: &str, default: u64| std::env::var(name).ok().and_then(|text| text.parse().ok()).unwrap_or(default);
    let (first, count) = (number("FIRST", 0), number("SEEDS", 300));
    let mut syncs = BTreeMap::new();
    let (mut committed, mut epochs) = (0, 0);
    for seed in first..first + count {
        let world = run(seed, if seed % 3 == 0 { narrow } else { quick });
        committed += world.ghost.len();
        epochs += world.leaders.len();
        for (name, times) in world.syncs {
            *syncs.entry(name).or_insert(0) += times;
        }
    }
    println!("{committed} committed in {epochs} epochs, {syncs:?}");
    // The search must cover every sync mode.
    assert!(["diff", "trunc", "snap", "wants"].iter().all(|way| syncs.contains_key(way)) || count < 300, "{syncs:?}");
}
