//! Metrics of health check results.

use super::{IntegerGauge, Metrics, metric};
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

pub(super) struct HealthMetrics {
    success: IntegerGauge,
    failures: IntegerGauge,
    /// The last result of each sub-check.
    check: Family<CheckLabels, IntegerGauge>,
    checks: Family<CheckResultLabels, Counter>,
}

impl HealthMetrics {
    pub(super) fn new(r: &mut Registry) -> HealthMetrics {
        HealthMetrics {
            success: metric(r, "etcd_server_health_success", "Successful health checks"),
            failures: metric(r, "etcd_server_health_failures", "Failed health checks"),
            check: metric(r, "etcd_server_healthcheck", "The result of each kind of health check"),
            checks: metric(r, "etcd_server_healthchecks", "Health checks by kind and result"),
        }
    }
}

impl Metrics {
    /// Records the result of a `/health` request.
    pub(crate) fn health(&self, healthy: bool) {
        let counts = if healthy { &self.health.success } else { &self.health.failures };
        counts.inc();
    }

    /// Records the result of a sub-check of `/livez` or `/readyz`.
    pub(crate) fn health_check(&self, kind: &'static str, name: &'static str, healthy: bool) {
        self.health.check.get_or_create(&CheckLabels { r#type: kind, name }).set(healthy.into());
        let status = if healthy { "success" } else { "error" };
        self.health.checks.get_or_create(&CheckResultLabels { r#type: kind, name, status }).inc();
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct CheckLabels {
    r#type: &'static str,
    name: &'static str,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug, EncodeLabelSet)]
struct CheckResultLabels {
    r#type: &'static str,
    name: &'static str,
    status: &'static str,
}
