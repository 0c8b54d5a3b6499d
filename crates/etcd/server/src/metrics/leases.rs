//! Lease metrics. The state machine does the counting; this module only names the metrics.

use super::metric;
use keyspace::{LeaseCounts, TTL_BUCKETS};
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

pub(crate) struct LeaseMetrics {
    granted: Counter,
    revoked: Counter,
    renewed: Counter,
    expired: Counter,
    ttls: TtlHistogram,
}

impl LeaseMetrics {
    pub(super) fn new(r: &mut Registry) -> LeaseMetrics {
        LeaseMetrics {
            granted: metric(r, "etcd_debugging_lease_granted", "Leases granted"),
            revoked: metric(r, "etcd_debugging_lease_revoked", "Leases revoked"),
            renewed: metric(
                r,
                "etcd_debugging_lease_renewed",
                "Lease renewals served by this member as leader",
            ),
            expired: metric(
                r,
                "etcd_debugging_server_lease_expired",
                "Expired leases revoked by this member as leader",
            ),
            ttls: metric(r, "etcd_debugging_lease_ttl_total", "TTLs of granted leases, in seconds"),
        }
    }

    pub(crate) fn set(&self, counts: LeaseCounts) {
        let counters = [
            (&self.granted, counts.granted),
            (&self.revoked, counts.revoked),
            (&self.renewed, counts.renewed),
            (&self.expired, counts.expired),
        ];
        for (counter, count) in counters {
            counter.inner().store(count, Ordering::Relaxed);
        }
        *self.ttls.0.lock().expect("lock poisoned") = counts;
    }
}

/// A histogram of lease TTLs, counted by the state machine.
#[derive(Clone, Debug, Default)]
struct TtlHistogram(Arc<Mutex<LeaseCounts>>);

impl EncodeMetric for TtlHistogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        let counts = *self.0.lock().expect("lock poisoned");
        let bounds = (0..TTL_BUCKETS).map(|power| f64::from(1 << power)).chain([f64::INFINITY]);
        let buckets: Vec<(f64, u64)> = bounds.zip(counts.ttls).collect();
        encoder.encode_histogram::<NoLabelSet>(
            counts.ttl_seconds as f64,
            counts.granted,
            &buckets,
            None,
        )
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use prometheus_client::encoding::text::encode;

    #[test]
    fn lease_metrics_use_etcd_names() {
        let mut registry = Registry::default();
        let metrics = LeaseMetrics::new(&mut registry);
        let mut counts = LeaseCounts {
            granted: 3,
            revoked: 2,
            renewed: 9,
            expired: 1,
            ttl_seconds: 70,
            ..LeaseCounts::default()
        };
        counts.ttls[2] = 2;
        counts.ttls[6] = 1;
        metrics.set(counts);
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        for line in [
            "etcd_debugging_lease_granted_total 3",
            "etcd_debugging_lease_revoked_total 2",
            "etcd_debugging_lease_renewed_total 9",
            "etcd_debugging_server_lease_expired_total 1",
            "etcd_debugging_lease_ttl_total_sum 70.0",
            "etcd_debugging_lease_ttl_total_count 3",
            "etcd_debugging_lease_ttl_total_bucket{le=\"2.0\"} 0",
            "etcd_debugging_lease_ttl_total_bucket{le=\"4.0\"} 2",
            "etcd_debugging_lease_ttl_total_bucket{le=\"64.0\"} 3",
            "etcd_debugging_lease_ttl_total_bucket{le=\"+Inf\"} 3",
        ] {
            assert!(text.lines().any(|actual| actual == line), "{line} is not in\n{text}");
        }
    }
}
