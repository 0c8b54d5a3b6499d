//! A latency histogram for the request path. The library's histogram takes a lock; here each thread
//! adds to its own shard.

use super::sharded::{SHARDS, thread_shard};
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::{MetricType, TypedMetric};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// etcd's buckets from 1 ms to 8 s.
pub(super) type CoarseHistogram = ShardedHistogram<1_000_000, 15>;
/// etcd's buckets from 0.1 ms to 52 s.
pub(super) type FineHistogram = ShardedHistogram<100_000, 21>;

/// The first bucket ends at `FIRST_NANOS`, each further bound is twice the previous one, and the
/// last bucket is unbounded.
#[derive(Clone, Debug, Default)]
pub(super) struct ShardedHistogram<const FIRST_NANOS: u64, const BUCKETS: usize>(
    Arc<[OnceLock<Box<Shard<BUCKETS>>>; SHARDS]>,
);

/// Aligned to 128 bytes because CPUs fetch cache lines in pairs.
#[derive(Debug)]
#[repr(align(128))]
struct Shard<const BUCKETS: usize> {
    /// The bits of an `f64`. Integer nanoseconds would overflow within months if thousands of
    /// requests are always in flight.
    sum_seconds: AtomicU64,
    counts: [AtomicU64; BUCKETS],
}

impl<const FIRST_NANOS: u64, const BUCKETS: usize> ShardedHistogram<FIRST_NANOS, BUCKETS> {
    /// The number of observations and their sum in seconds, for each shard.
    pub(super) fn totals(&self) -> impl Iterator<Item = (u64, f64)> {
        self.0.iter().filter_map(OnceLock::get).map(|shard| {
            let count = shard.counts.iter().map(|count| count.load(Ordering::Relaxed)).sum::<u64>();
            (count, f64::from_bits(shard.sum_seconds.load(Ordering::Relaxed)))
        })
    }

    pub(super) fn observe(&self, elapsed: Duration) {
        self.observe_many(elapsed, 1);
    }

    /// Records `count` samples of the same duration.
    pub(super) fn observe_many(&self, elapsed: Duration, count: u64) {
        let shard = self.0[thread_shard()].get_or_init(|| {
            Box::new(Shard {
                sum_seconds: AtomicU64::new(0),
                counts: [const { AtomicU64::new(0) }; BUCKETS],
            })
        });
        let bucket =
            (elapsed.as_nanos() as u64).div_ceil(FIRST_NANOS).next_power_of_two().ilog2() as usize;
        shard.counts[bucket.min(BUCKETS - 1)].fetch_add(count, Ordering::Relaxed);
        let mut sum = shard.sum_seconds.load(Ordering::Relaxed);
        let add = |sum| (f64::from_bits(sum) + elapsed.as_secs_f64() * count as f64).to_bits();
        while let Err(current) = shard.sum_seconds.compare_exchange_weak(
            sum,
            add(sum),
            Ordering::Relaxed,
            Ordering::Relaxed,
        ) {
            sum = current;
        }
    }
}

impl<const FIRST_NANOS: u64, const BUCKETS: usize> TypedMetric
    for ShardedHistogram<FIRST_NANOS, BUCKETS>
{
    const TYPE: MetricType = MetricType::Histogram;
}

impl<const FIRST_NANOS: u64, const BUCKETS: usize> EncodeMetric
    for ShardedHistogram<FIRST_NANOS, BUCKETS>
{
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let shards = || self.0.iter().filter_map(OnceLock::get);
        let buckets: [(f64, u64); BUCKETS] = std::array::from_fn(|index| {
            let bound = if index == BUCKETS - 1 {
                f64::INFINITY
            } else {
                (FIRST_NANOS << index) as f64 / 1e9
            };
            (bound, shards().map(|shard| shard.counts[index].load(Ordering::Relaxed)).sum())
        });
        let sum = shards().fold(0.0, |sum, shard| {
            sum + f64::from_bits(shard.sum_seconds.load(Ordering::Relaxed))
        });
        encoder.encode_histogram::<NoLabelSet>(
            sum,
            buckets.iter().map(|(_, count)| count).sum(),
            &buckets,
            None,
        )
    }

    fn metric_type(&self) -> MetricType {
        Self::TYPE
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    #[test]
    fn bounds_are_inclusive_and_shards_are_summed() {
        let mut registry = Registry::default();
        let histogram = CoarseHistogram::default();
        let mut text = String::new();
        registry.register("h", "", histogram.clone());
        for micros in [0, 1_000, 1_001, 4_000, 8_192_000, 100_000_000] {
            let histogram = histogram.clone();
            std::thread::spawn(move || histogram.observe(Duration::from_micros(micros)))
                .join()
                .unwrap();
        }
        encode(&mut text, &registry).unwrap();
        for (bound, count) in
            [("0.001", 2), ("0.002", 3), ("0.004", 4), ("4.096", 4), ("8.192", 5), ("+Inf", 6)]
        {
            assert!(
                text.contains(&format!("h_bucket{{le=\"{bound}\"}} {count}\n")),
                "{bound}: {text}"
            );
        }
        assert!(text.contains("h_sum 108.198") && text.contains("h_count 6\n"), "{text}");
    }
}
