//! A seeded random number generator, passed as an argument.

use core::time::Duration;

/// A small pseudo-random number generator (SplitMix64; Steele, Lea and Flood 2014).
///
/// Suitable for election jitter and fault injection. Not cryptographically secure.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Creates a generator. The same seed always produces the same sequence.
    pub const fn new(seed: u64) -> Rng {
        Rng(seed)
    }

    /// The next 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number in `0..bound`. `bound` must not be zero.
    pub fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "bound must be positive");
        // The high half of a 128-bit product is uniform to within bound / 2^64 (Lemire 2019).
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// A duration in `low..high`, or `low` if the range is empty.
    pub fn between(&mut self, low: Duration, high: Duration) -> Duration {
        let width = high.saturating_sub(low).as_nanos();
        match u64::try_from(width) {
            Ok(0) | Err(_) => low,
            Ok(width) => low + Duration::from_nanos(self.below(width)),
        }
    }

    /// True with a probability of `numerator` in `denominator`.
    pub fn one_in(&mut self, numerator: u64, denominator: u64) -> bool {
        self.below(denominator) < numerator
    }

    /// Derives an independent generator, so that one component's draws do not affect another's
    /// sequence.
    pub fn fork(&mut self) -> Rng {
        Rng(self.next_u64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_splitmix64_reference_values() {
        // Reference values of SplitMix64 for seed 0.
        let mut rng = Rng::new(0);
        assert_eq!(rng.next_u64(), 0xe220_a839_7b1d_cdaf);
        assert_eq!(rng.next_u64(), 0x6e78_9e6a_a1b9_65f4);
    }

    #[test]
    fn between_stays_inside_its_range() {
        let mut rng = Rng::new(7);
        let low = Duration::from_millis(150);
        let high = Duration::from_millis(300);
        for _ in 0..1_000 {
            let sample = rng.between(low, high);
            assert!(low <= sample && sample < high);
        }
        assert_eq!(rng.between(low, low), low);
    }
}
