//! Port allocation for clusters that derive all their ports from a base port.

use super::ports::{by_chance, take_ports};

/// Reserves `base + offset` for all `offsets` and returns `base`.
pub fn free_pattern(distances: &[u16]) -> u16 {
    let farthest = distances.iter().copied().max().unwrap_or_default();
    for _ in 0..200 {
        let base = 20_000 + by_chance(4_000 - farthest);
        if take_ports(&distances.iter().map(|distance| base + distance).collect::<Vec<_>>()) {
            return base;
        }
    }
    panic!("no free ports at offsets {distances:?}");
}
