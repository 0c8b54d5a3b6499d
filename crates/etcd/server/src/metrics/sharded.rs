//! A counter for contended updates. Each thread writes to a separate cache line, and a scrape sums
//! the shards.

use prometheus_client::metrics::counter::{Atomic, Counter};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// With more threads than this, some share a shard.
pub(super) const SHARDS: usize = 32;

/// `inc` and `inc_by` return the previous value of the calling thread's shard only.
pub(crate) type ShardedCounter = Counter<u64, Shards>;

/// Allocated on the first increment, because most counters stay at zero.
#[derive(Debug, Default)]
pub(crate) struct Shards(OnceLock<Box<[Shard; SHARDS]>>);

/// Aligned to 128 bytes because CPUs fetch cache lines in pairs.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Shard(AtomicU64);

static NEXT_SHARD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static THREAD_SHARD: usize = NEXT_SHARD.fetch_add(1, Ordering::Relaxed) % SHARDS;
}

/// The index of the calling thread's shard.
pub(super) fn thread_shard() -> usize {
    THREAD_SHARD.with(|index| *index)
}

impl Atomic<u64> for Shards {
    fn inc(&self) -> u64 {
        self.inc_by(1)
    }

    fn inc_by(&self, amount: u64) -> u64 {
        self.0.get_or_init(Box::default)[thread_shard()].0.fetch_add(amount, Ordering::Relaxed)
    }

    fn get(&self) -> u64 {
        self.0
            .get()
            .map_or(0, |shards| shards.iter().map(|shard| shard.0.load(Ordering::Relaxed)).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sum_is_exact_with_more_threads_than_shards() {
        let counter = ShardedCounter::default();
        assert_eq!(counter.get(), 0);
        std::thread::scope(|scope| {
            for _ in 0..2 * SHARDS {
                scope.spawn(|| (counter.inc(), counter.inc_by(10)));
            }
        });
        assert_eq!(counter.get(), 2 * SHARDS as u64 * 11);
    }
}
