//! Metrics of the stored data and of the operations on it.

use super::{IntegerGauge, Metrics, ShardedCounter, histogram, metric};
use keyspace::OperationCounts;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::sync::atomic::Ordering;
use std::time::Duration;

pub(super) struct MvccMetrics {
    revision: IntegerGauge,
    auth_revision: IntegerGauge,
    compacted: IntegerGauge,
    keys: IntegerGauge,
    db_size: IntegerGauge,
    db_size_in_use: IntegerGauge,
    /// Range requests served without going through the log.
    reads: ShardedCounter,
    ranges: Counter,
    puts: Counter,
    deletes: Counter,
    txns: Counter,
    hash_seconds: Histogram,
}

impl MvccMetrics {
    pub(super) fn new(r: &mut Registry) -> MvccMetrics {
        MvccMetrics {
            revision: metric(
                r,
                "etcd_debugging_mvcc_current_revision",
                "The current revision of the store",
            ),
            auth_revision: metric(
                r,
                "etcd_debugging_auth_revision",
                "The current revision of the auth store",
            ),
            compacted: metric(
                r,
                "etcd_debugging_mvcc_compact_revision",
                "The revision of the last compaction",
            ),
            keys: metric(r, "etcd_debugging_mvcc_keys_total", "Current number of keys"),
            db_size: metric(
                r,
                "etcd_mvcc_db_total_size_in_bytes",
                "Size of all stored revisions, in bytes",
            ),
            db_size_in_use: metric(
                r,
                "etcd_mvcc_db_total_size_in_use_in_bytes",
                "Size of the revisions that are still readable, in bytes",
            ),
            reads: ShardedCounter::default(),
            ranges: metric(r, "etcd_mvcc_range", "Ranges served by this member"),
            puts: metric(r, "etcd_mvcc_put", "Puts applied by this member"),
            deletes: metric(r, "etcd_mvcc_delete", "Deletes applied by this member"),
            txns: metric(r, "etcd_mvcc_txn", "Multi-operation transactions applied by this member"),
            hash_seconds: histogram(
                r,
                "etcd_mvcc_hash_rev_duration_seconds",
                "Latency of HashKV",
                exponential_buckets(0.01, 2.0, 15),
            ),
        }
    }

    /// Updates the gauges derived from the keyspace status.
    pub(super) fn set(&self, machine: &keyspace::Status) {
        self.revision.set(machine.revision.unsigned_abs());
        self.compacted.set(machine.compacted.max(0).unsigned_abs());
        self.keys.set(machine.keys);
        self.db_size.set(machine.db_size);
        self.db_size_in_use.set(machine.db_size_in_use);
    }
}

impl Metrics {
    pub(crate) fn auth_revision(&self, revision: u64) {
        self.mvcc.auth_revision.set(revision);
    }

    /// Counts a range request served without going through the log.
    pub(crate) fn range(&self) {
        self.mvcc.reads.inc();
    }

    /// Updates the counters of operations applied from the log.
    pub(crate) fn set_operation_counts(&self, counts: OperationCounts) {
        let MvccMetrics { ranges, puts, deletes, txns, reads, .. } = &self.mvcc;
        let total_ranges = counts.ranges + reads.get();
        for (counter, count) in [
            (ranges, total_ranges),
            (puts, counts.puts),
            (deletes, counts.deletes),
            (txns, counts.txns),
        ] {
            counter.inner().store(count, Ordering::Relaxed);
        }
    }

    /// Records the duration of a HashKV request.
    pub(crate) fn hashed(&self, elapsed: Duration) {
        self.mvcc.hash_seconds.observe(elapsed.as_secs_f64());
    }
}
