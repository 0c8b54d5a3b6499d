//! Metrics of alarms and of `Defragment` calls.

use super::{IntegerGauge, Metrics, histogram, metric};
use consensus::{NodeId, SmallSet};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::sync::Mutex;
use std::time::Instant;

pub(super) struct MaintenanceMetrics {
    alarms: Family<[(&'static str, String); 2], IntegerGauge>,
    /// The alarms that were active at the previous scrape.
    previous_alarms: Mutex<SmallSet<(NodeId, &'static str)>>,
    defrags: IntegerGauge,
    defrag_seconds: Histogram,
}

impl MaintenanceMetrics {
    pub(super) fn new(r: &mut Registry) -> MaintenanceMetrics {
        let buckets = exponential_buckets(0.1, 2.0, 13);
        MaintenanceMetrics {
            alarms: metric(
                r,
                "etcd_debugging_server_alarms",
                "Whether an alarm is active, by member and type",
            ),
            previous_alarms: Mutex::default(),
            defrags: metric(r, "etcd_disk_defrag_inflight", "Defragment calls in flight"),
            defrag_seconds: histogram(
                r,
                "etcd_disk_backend_defrag_duration_seconds",
                "Latency of Defragment calls",
                buckets,
            ),
        }
    }
}

impl Metrics {
    /// Sets the active alarms, by member and type. As in etcd, a cleared alarm stays exported as 0.
    pub(crate) fn set_alarms(&self, active: SmallSet<(NodeId, &'static str)>) {
        let mut previous = self.maintenance.previous_alarms.lock().expect("lock is not poisoned");
        for alarm @ (member, name) in previous.iter().chain(active.iter()) {
            let labels = [("alarm_type", (*name).to_owned()), ("server_id", member.to_string())];
            self.maintenance.alarms.get_or_create(&labels).set(active.contains(alarm).into());
        }
        *previous = active;
    }

    /// Counts a `Defragment` call as in flight until the timer is dropped.
    pub(crate) fn time_defrag(&self) -> DefragTimer<'_> {
        self.maintenance.defrags.inc();
        DefragTimer { metrics: &self.maintenance, started: Instant::now() }
    }
}

pub(crate) struct DefragTimer<'a> {
    metrics: &'a MaintenanceMetrics,
    started: Instant,
}

impl Drop for DefragTimer<'_> {
    fn drop(&mut self) {
        self.metrics.defrags.dec();
        self.metrics.defrag_seconds.observe(self.started.elapsed().as_secs_f64());
    }
}
