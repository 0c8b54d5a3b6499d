//! Port allocation for clusters that derive all their ports from a base port.

use super::ports::{random_below, reserve_ports};

/// Reserves `base + offset` for all `offsets` and returns `base`.
pub fn free_base_port(offsets: &[u16]) -> u16 {
    let offset_max = offsets.iter().copied().max().unwrap_or_default();
    for _ in 0..200 {
        let base = 20_000 + random_below(4_000 - offset_max);
        if reserve_ports(&offsets.iter().map(|offset| base + offset).collect::<Vec<_>>()) {
            return base;
        }
    }
    panic!("no free ports at offsets {offsets:?}");
}
