//! Disk latency metrics.

use super::{IntegerGauge, Metrics, histogram, metric};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::time::Duration;

/// Latencies of the WAL and the data file.
pub(super) struct DiskMetrics {
    write_seconds: Histogram,
    sync_seconds: Histogram,
    backend_seconds: Histogram,
    log_bytes: IntegerGauge,
}

impl DiskMetrics {
    pub(super) fn new(r: &mut Registry) -> DiskMetrics {
        let mut seconds =
            |name, help| histogram(r, name, help, exponential_buckets(0.001, 2.0, 14));
        DiskMetrics {
            write_seconds: seconds("etcd_disk_wal_write_duration_seconds", "Latency of WAL writes"),
            sync_seconds: seconds("etcd_disk_wal_fsync_duration_seconds", "Latency of WAL fsyncs"),
            backend_seconds: seconds(
                "etcd_disk_backend_commit_duration_seconds",
                "Latency of data file commits",
            ),
            log_bytes: metric(
                r,
                "etcd_disk_wal_write_bytes_total",
                "Bytes of entries written to the WAL",
            ),
        }
    }
}

impl Metrics {
    pub(crate) fn log_written(&self, bytes: u64, elapsed: Duration) {
        self.disk.log_bytes.inc_by(bytes);
        self.disk.write_seconds.observe(elapsed.as_secs_f64());
    }

    pub(crate) fn log_synced(&self, elapsed: Duration) {
        self.disk.sync_seconds.observe(elapsed.as_secs_f64());
    }

    pub(crate) fn backend_committed(&self, elapsed: Duration) {
        self.disk.backend_seconds.observe(elapsed.as_secs_f64());
    }
}
