//! Summaries of values: minimum, maximum, mean and distribution.

use alloc::boxed::Box;

/// Count, sum, minimum and maximum (Java: `AvgMinMaxCounter`).
#[derive(Clone, Default, Debug)]
pub struct AvgMinMax {
    count: u64,
    sum: u64,
    least: u64,
    greatest: u64,
}

impl AvgMinMax {
    /// Records a sample.
    pub fn add(&mut self, value: u64) {
        self.least = if self.count == 0 { value } else { self.least.min(value) };
        self.greatest = self.greatest.max(value);
        self.count += 1;
        self.sum = self.sum.saturating_add(value);
    }

    /// Records `count` samples of 0. `count` must be positive.
    pub(crate) fn add_zeros(&mut self, count: u64) {
        self.least = 0;
        self.count += count;
    }

    /// Number of samples.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Sum of the samples.
    pub fn sum(&self) -> u64 {
        self.sum
    }

    /// Smallest sample, or 0 if there are none.
    pub fn least(&self) -> u64 {
        self.least
    }

    /// Largest sample, or 0 if there are none.
    pub fn greatest(&self) -> u64 {
        self.greatest
    }

    /// Mean, rounded to four decimals as in ZooKeeper, or 0 if there are no samples.
    pub fn mean(&self) -> f64 {
        if self.count == 0 {
            return 0.0;
        }
        let exact = self.sum as f64 / self.count as f64 * 10_000.0;
        (exact + 0.5) as u64 as f64 / 10_000.0
    }
}

/// Last, minimum and maximum packet size. Each is −1 before the first packet (Java: `BufferStats`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PacketSizes {
    /// Size of the last packet.
    pub last: i64,
    /// Size of the smallest packet.
    pub least: i64,
    /// Size of the largest packet.
    pub greatest: i64,
}

impl Default for PacketSizes {
    fn default() -> PacketSizes {
        PacketSizes { last: -1, least: -1, greatest: -1 }
    }
}

impl PacketSizes {
    /// Records a packet.
    pub fn add(&mut self, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.last = bytes;
        self.least = if self.least < 0 { bytes } else { self.least.min(bytes) };
        self.greatest = self.greatest.max(bytes);
    }

    /// Merges later statistics, which must cover at least one packet.
    pub(crate) fn append(&mut self, later: PacketSizes) {
        let least = if self.least < 0 { later.least } else { self.least.min(later.least) };
        *self = PacketSizes { last: later.last, least, greatest: self.greatest.max(later.greatest) };
    }
}

/// A summary and a histogram. Values below 16 are exact; larger ones have a relative error of up to 1/8.
#[derive(Clone, Debug)]
pub struct Distribution {
    summary: AvgMinMax,
    buckets: Box<[u64; BUCKETS]>,
}

/// 16 exact buckets, then 8 per power of two up to 2^32 (49 days in milliseconds).
const BUCKETS: usize = 16 + 28 * 8;

impl Default for Distribution {
    fn default() -> Distribution {
        Distribution { summary: AvgMinMax::default(), buckets: Box::new([0; BUCKETS]) }
    }
}

impl Distribution {
    /// Records a sample.
    pub fn add(&mut self, value: u64) {
        self.summary.add(value);
        self.buckets[bucket(value)] += 1;
    }

    /// Records `count` samples of 0. `count` must be positive.
    pub(crate) fn add_zeros(&mut self, count: u64) {
        self.summary.add_zeros(count);
        self.buckets[bucket(0)] += count;
    }

    /// Returns the summary without the histogram.
    pub fn summary(&self) -> &AvgMinMax {
        &self.summary
    }

    /// Returns the quantile at `fraction`, accurate to about 1/8, or 0 if there are no samples.
    pub fn quantile(&self, share: f64) -> u64 {
        let exact = self.summary.count as f64 * share;
        let wanted = exact as u64 + u64::from(exact > exact as u64 as f64);
        let mut seen = 0;
        for (index, &count) in self.buckets.iter().enumerate() {
            seen += count;
            if count > 0 && seen >= wanted {
                return least_in(index).clamp(self.summary.least, self.summary.greatest);
            }
        }
        0
    }
}

fn bucket(value: u64) -> usize {
    if value < 16 {
        return value as usize;
    }
    let exponent = value.ilog2() as usize;
    let eighth = (value >> (exponent - 3)) as usize & 7;
    (16 + (exponent - 4) * 8 + eighth).min(BUCKETS - 1)
}

fn least_in(bucket: usize) -> u64 {
    if bucket < 16 {
        return bucket as u64;
    }
    let (doubling, eighth) = ((bucket - 16) / 8, (bucket - 16) % 8);
    (8 + eighth as u64) << (doubling + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mean_has_four_decimals() {
        let mut summary = AvgMinMax::default();
        assert_eq!(summary.mean(), 0.0);
        for value in [1, 1, 2] {
            summary.add(value);
        }
        assert_eq!((summary.mean(), summary.least(), summary.greatest()), (1.3333, 1, 2));
    }

    #[test]
    fn every_value_finds_a_bucket_that_begins_at_or_below_it() {
        for value in (0..5_000).chain([1 << 20, u64::from(u32::MAX), u64::MAX]) {
            let found = bucket(value);
            assert!(found < BUCKETS);
            assert!(least_in(found) <= value);
            if found + 1 < BUCKETS {
                assert!(least_in(found + 1) > value, "{value} in bucket {found}");
            }
        }
    }

    #[test]
    fn quantiles_are_right_to_an_eighth() {
        let mut spread = Distribution::default();
        assert_eq!(spread.quantile(0.5), 0);
        for value in 1..=1000 {
            spread.add(value);
        }
        for (share, exact) in [(0.5, 500.0), (0.95, 950.0), (0.99, 990.0)] {
            let found = spread.quantile(share) as f64;
            assert!(found <= exact && found > exact * 0.85, "{share}: {found}");
        }
        assert_eq!(spread.quantile(1.0), 960);
    }
}
