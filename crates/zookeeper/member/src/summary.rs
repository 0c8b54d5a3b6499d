//! Summaries of values: minimum, maximum, mean and distribution.

use alloc::boxed::Box;
use alloc::vec::Vec;

/// Count, sum, minimum and maximum (Java: `AvgMinMaxCounter`).
#[derive(Clone, Default, Debug)]
pub struct AvgMinMax {
    count: u64,
    sum: u64,
    min: u64,
    max: u64,
}

impl AvgMinMax {
    /// Records a sample.
    pub fn add(&mut self, value: u64) {
        self.min = if self.count == 0 { value } else { self.min.min(value) };
        self.max = self.max.max(value);
        self.count += 1;
        self.sum = self.sum.saturating_add(value);
    }

    /// Records `count` samples of 0. `count` must be positive.
    pub(crate) fn add_zeros(&mut self, count: u64) {
        self.min = 0;
        self.count += count;
    }

    /// Records the samples in `added`, which must not be empty.
    fn merge(&mut self, added: &AvgMinMax) {
        self.min = if self.count == 0 { added.min } else { self.min.min(added.min) };
        self.max = self.max.max(added.max);
        self.count += added.count;
        self.sum = self.sum.saturating_add(added.sum);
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
    pub fn min(&self) -> u64 {
        self.min
    }

    /// Largest sample, or 0 if there are none.
    pub fn max(&self) -> u64 {
        self.max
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
    pub min: i64,
    /// Size of the largest packet.
    pub max: i64,
}

impl Default for PacketSizes {
    fn default() -> PacketSizes {
        PacketSizes { last: -1, min: -1, max: -1 }
    }
}

impl PacketSizes {
    /// Records a packet.
    pub fn add(&mut self, bytes: usize) {
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.last = bytes;
        self.min = if self.min < 0 { bytes } else { self.min.min(bytes) };
        self.max = self.max.max(bytes);
    }

    /// Merges later statistics, which must cover at least one packet.
    pub(crate) fn append(&mut self, later: PacketSizes) {
        let min = if self.min < 0 { later.min } else { self.min.min(later.min) };
        *self = PacketSizes { last: later.last, min, max: self.max.max(later.max) };
    }
}

/// A summary and a histogram. Values below 16 are exact; larger ones have a relative error of up to
/// 1/8.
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

    /// Records the samples in `batch`, which must not be empty.
    pub(crate) fn merge(&mut self, batch: &SparseDistribution) {
        self.summary.merge(&batch.summary);
        for &(bucket, count) in &batch.buckets {
            self.buckets[bucket] += count;
        }
    }

    /// Records the samples in `other`, which must not be empty.
    pub(crate) fn add_all(&mut self, other: &Distribution) {
        self.summary.merge(&other.summary);
        for (count, added) in self.buckets.iter_mut().zip(other.buckets.iter()) {
            *count += added;
        }
    }

    /// Returns the summary without the histogram.
    pub fn summary(&self) -> &AvgMinMax {
        &self.summary
    }

    /// Returns the quantile at `fraction`, accurate to about 1/8, or 0 if there are no samples.
    pub fn quantile(&self, fraction: f64) -> u64 {
        let exact = self.summary.count as f64 * fraction;
        let rank = exact as u64 + u64::from(exact > exact as u64 as f64);
        let mut seen = 0;
        for (index, &count) in self.buckets.iter().enumerate() {
            seen += count;
            if count > 0 && seen >= rank {
                return bucket_lower_bound(index).clamp(self.summary.min, self.summary.max);
            }
        }
        0
    }
}

/// A short-lived batch of samples for a [`Distribution`]. It stores only the buckets in use,
/// because every relay has some.
#[derive(Debug, Default)]
pub(crate) struct SparseDistribution {
    summary: AvgMinMax,
    /// Buckets in order, with their counts.
    buckets: Vec<(usize, u64)>,
}

impl SparseDistribution {
    pub(crate) fn add(&mut self, value: u64) {
        self.summary.add(value);
        let bucket = bucket(value);
        match self.buckets.binary_search_by_key(&bucket, |&(bucket, _)| bucket) {
            Ok(index) => self.buckets[index].1 += 1,
            Err(index) => self.buckets.insert(index, (bucket, 1)),
        }
    }
}

fn bucket(value: u64) -> usize {
    if value < 16 {
        return value as usize;
    }
    let exponent = value.ilog2() as usize;
    let sub_bucket = (value >> (exponent - 3)) as usize & 7;
    (16 + (exponent - 4) * 8 + sub_bucket).min(BUCKETS - 1)
}

fn bucket_lower_bound(bucket: usize) -> u64 {
    if bucket < 16 {
        return bucket as u64;
    }
    let octave = (bucket - 16) / 8;
    let sub_bucket = (bucket - 16) % 8;
    (8 + sub_bucket as u64) << (octave + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mean_is_rounded_to_four_decimals() {
        let mut summary = AvgMinMax::default();
        assert_eq!(summary.mean(), 0.0);
        for value in [1, 1, 2] {
            summary.add(value);
        }
        assert_eq!((summary.mean(), summary.min(), summary.max()), (1.3333, 1, 2));
    }

    #[test]
    fn value_lies_within_its_bucket() {
        for value in (0..5_000).chain([1 << 20, u64::from(u32::MAX), u64::MAX]) {
            let found = bucket(value);
            assert!(found < BUCKETS);
            assert!(bucket_lower_bound(found) <= value);
            if found + 1 < BUCKETS {
                assert!(bucket_lower_bound(found + 1) > value, "{value} in bucket {found}");
            }
        }
    }

    #[test]
    fn quantile_error_is_within_an_eighth() {
        let mut distribution = Distribution::default();
        assert_eq!(distribution.quantile(0.5), 0);
        for value in 1..=1000 {
            distribution.add(value);
        }
        for (fraction, exact) in [(0.5, 500.0), (0.95, 950.0), (0.99, 990.0)] {
            let found = distribution.quantile(fraction) as f64;
            assert!(found <= exact && found > exact * 0.85, "{fraction}: {found}");
        }
        assert_eq!(distribution.quantile(1.0), 960);
    }
}
