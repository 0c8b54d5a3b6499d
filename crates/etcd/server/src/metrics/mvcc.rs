//! Metrics of the stored data and of the operations on it.

use super::{IntegerGauge, Metrics, ShardedCounter, histogram, metric};
use keyspace::OperationCounts;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Keyspace metrics.
pub(super) struct MvccMetrics {
    revision: IntegerGauge,
    auth_revision: IntegerGauge,
    compacted: IntegerGauge,
    keys: IntegerGauge,
    db_size: IntegerGauge,
    db_size_in_use: IntegerGauge,
    /// Ranges that were read outside of the log.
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
            revision: metric(r, "etcd_debugging_mvcc_current_revision", "The revision now"),
            auth_revision: metric(r, "etcd_debugging_auth_revision", "Changes of users and roles"),
            compacted: metric(r, "etcd_debugging_mvcc_compact_revision", "The last compaction"),
            keys: metric(r, "etcd_debugging_mvcc_keys_total", "Keys that exist now"),
            db_size: metric(r, "etcd_mvcc_db_total_size_in_bytes", "Bytes of every revision that is held"),
            db_size_in_use: metric(r, "etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes that a reader could ask for"),
            reads: ShardedCounter::default(),
            ranges: metric(r, "etcd_mvcc_range", "Ranges read here"),
            puts: metric(r, "etcd_mvcc_put", "Puts applied here"),
            deletes: metric(r, "etcd_mvcc_delete", "Deletes applied here"),
            txns: metric(r, "etcd_mvcc_txn", "Transactions applied here that did several of these"),
            hash_seconds: histogram(
                r,
                "etcd_mvcc_hash_rev_duration_seconds",
                "How long HashKV takes",
                exponential_buckets(0.01, 2.0, 15),
            ),
        }
    }

    /// Notes what only a look at the keyspace tells.
    pub(super) fn set(&self, machine: &keyspace::Status) {
        self.revision.set(machine.revision.unsigned_abs());
        self.compacted.set(machine.compacted.max(0).unsigned_abs());
        self.keys.set(machine.keys);
        self.db_size.set(machine.db_size);
        self.db_size_in_use.set(machine.db_size_in_use);
    }
}

impl Metrics {
    /// Notes how often users and roles have changed.
    pub(crate) fn auth_revision(&self, revision: u64) {
        self.mvcc.auth_revision.set(revision);
    }

    /// A range was read outside of the log.
    pub(crate) fn range(&self) {
        self.mvcc.reads.inc();
    }

    /// What was done with keys through the log.
    pub(crate) fn keys(&self, tally: OperationCounts) {
        let MvccMetrics { ranges, puts, deletes, txns, reads, .. } = &self.mvcc;
        let ranged = tally.ranges + reads.get();
        for (counter, count) in [(ranges, ranged), (puts, tally.puts), (deletes, tally.deletes), (txns, tally.txns)] {
            counter.inner().store(count, Ordering::Relaxed);
        }
    }

    /// A checksum of the history was taken.
    pub(crate) fn hashed(&self, took: Duration) {
        self.mvcc.hash_seconds.observe(took.as_secs_f64());
    }
}
