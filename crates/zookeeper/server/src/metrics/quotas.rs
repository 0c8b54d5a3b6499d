//! Warnings and metrics for quotas. Metrics are summed by namespace, the first component of a path
//! (Java: `QuotaMetricsUtils`).

use super::MemberCounters;
use consensus::Instant;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tracing::warn;
use znodes::{QuotaResource, QuotaViolation, QuotaViolations, Tree};

/// Period in which each limit gets at most one warning.
const WARNING_PERIOD: Duration = Duration::from_secs(1);
/// Number of new counter labels after which the obsolete ones are dropped.
const PRUNE_INTERVAL_LABELS: usize = 256;

/// A metric's values by namespace.
pub(crate) type ByNamespace = BTreeMap<String, i64>;

/// The limits and the usage of all quotas.
#[derive(Default)]
pub(crate) struct QuotaGauges {
    pub(super) quota_count_limit_per_namespace: ByNamespace,
    pub(super) quota_bytes_limit_per_namespace: ByNamespace,
    pub(super) quota_count_usage_per_namespace: ByNamespace,
    pub(super) quota_bytes_usage_per_namespace: ByNamespace,
}

impl QuotaGauges {
    pub(crate) fn sample(tree: &Tree) -> QuotaGauges {
        let mut gauges = QuotaGauges::default();
        for (path, limits, usage) in tree.quota_values() {
            add(
                &mut gauges.quota_count_limit_per_namespace,
                path,
                limits.limit(QuotaResource::Count).value,
            );
            add(
                &mut gauges.quota_bytes_limit_per_namespace,
                path,
                limits.limit(QuotaResource::Bytes).value,
            );
            add(&mut gauges.quota_count_usage_per_namespace, path, usage.count());
            add(&mut gauges.quota_bytes_usage_per_namespace, path, usage.bytes());
        }
        gauges
    }
}

/// Logs the writes that exceed a quota.
#[derive(Default)]
pub(crate) struct QuotaWarnings {
    /// The limits that have had a warning in the current period.
    warned: BTreeSet<(String, QuotaResource)>,
    period_end: Instant,
}

impl QuotaWarnings {
    /// Logs with Java's wording.
    pub(crate) fn warn(&mut self, violations: &QuotaViolations, now: Instant) {
        if now >= self.period_end {
            *self = QuotaWarnings { warned: BTreeSet::new(), period_end: now + WARNING_PERIOD };
        }
        for (key @ (path, resource), QuotaViolation { limit, usage, .. }) in violations {
            if self.warned.insert(key.clone()) {
                let (unit, name) = if *resource == QuotaResource::Count {
                    ("count", "Count")
                } else {
                    ("bytes", "Byte")
                };
                let kind = if limit.is_hard { "hard" } else { "soft" };
                warn!(
                    "Quota exceeded: {path} [current {unit}={usage}, {kind}{name}Limit={}]",
                    limit.value
                );
            }
        }
    }
}

impl MemberCounters {
    /// Drops the counters of namespaces that no longer have a quota.
    pub(crate) fn retain_quota_namespaces(&mut self, gauges: &QuotaGauges) {
        for counter in [
            &mut self.quota_exceeded_error_per_namespace,
            &mut self.quorate_quota_exceeded_warning_per_namespace,
        ] {
            counter.retain(|namespace, _| {
                gauges.quota_count_limit_per_namespace.contains_key(namespace)
            });
        }
    }

    pub(crate) fn count_quota_violations(&mut self, violations: &QuotaViolations, tree: &Tree) {
        let labels = self.quota_label_count();
        for ((path, _), violation) in violations {
            let counter = if violation.is_rejected {
                &mut self.quota_exceeded_error_per_namespace
            } else {
                &mut self.quorate_quota_exceeded_warning_per_namespace
            };
            add(counter, path, violation.writes.cast_signed());
        }
        // Also bound the labels of a server whose metrics are never read.
        if self.quota_label_count() / PRUNE_INTERVAL_LABELS > labels / PRUNE_INTERVAL_LABELS {
            self.retain_quota_namespaces(&QuotaGauges::sample(tree));
        }
    }

    fn quota_label_count(&self) -> usize {
        self.quota_exceeded_error_per_namespace.len()
            + self.quorate_quota_exceeded_warning_per_namespace.len()
    }
}

fn add(values: &mut ByNamespace, path: &str, amount: i64) {
    let value = values
        .entry(storage::escape_controls(path.split('/').nth(1).unwrap_or_default(), &[]))
        .or_default();
    *value = value.saturating_add(amount);
}
