//! Text formats for metrics.

use super::{ByNamespace, GaugeNumber, MetricsInput};
use std::fmt::{self, Write};
use storage::escape_controls;
use zookeeper_member::{Distribution, NamespaceSizes};

/// A metric's value, as passed to the code that lists the metrics.
pub(super) enum MetricValueByType<'a> {
    Gauge(GaugeNumber),
    Counter(u64),
    GaugeSet(&'a ByNamespace),
    CounterSet(&'a ByNamespace),
    /// Count, sum, mean, minimum and maximum.
    Summary(&'a Distribution),
    /// A summary for each namespace.
    SummarySet(&'a NamespaceSizes),
    /// A summary with percentiles.
    Distribution(&'a Distribution),
}

const QUANTILES: [(&str, f64); 4] = [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)];

/// Java's Prometheus provider exports the median even for a basic summary
/// (`PrometheusMetricsProvider.PrometheusSummary`).
const BASIC_QUANTILES: &[f64] = &[0.5];
const ADVANCED_QUANTILES: &[f64] = &[0.5, 0.9, 0.99];

/// Expands a metric into `mntr` pairs (Java: `AvgMinMaxCounter.values`,
/// `AvgMinMaxPercentileCounter.values`).
pub(super) fn flatten(
    name: &str,
    value: MetricValueByType<'_>,
    lines: &mut Vec<(String, GaugeNumber)>,
) {
    match value {
        MetricValueByType::Gauge(gauge) => lines.push((name.to_owned(), gauge)),
        MetricValueByType::Counter(count) => lines.push((name.to_owned(), integer(count))),
        MetricValueByType::GaugeSet(values) | MetricValueByType::CounterSet(values) => {
            lines.extend(
                values
                    .iter()
                    .map(|(key, &value)| (format!("{key}_{name}"), GaugeNumber::Integer(value))),
            );
        }
        MetricValueByType::Summary(distribution) => {
            let summary = distribution.summary();
            lines.push((format!("avg_{name}"), GaugeNumber::Float(summary.mean())));
            lines.push((format!("min_{name}"), integer(summary.min())));
            lines.push((format!("max_{name}"), integer(summary.max())));
            lines.push((format!("cnt_{name}"), integer(summary.count())));
            lines.push((format!("sum_{name}"), integer(summary.sum())));
        }
        MetricValueByType::SummarySet(namespaces) => {
            for (key, distribution) in namespaces.iter() {
                flatten(
                    &format!("{}_{name}", escape_controls(key, &[])),
                    MetricValueByType::Summary(distribution),
                    lines,
                );
            }
        }
        MetricValueByType::Distribution(distribution) => {
            flatten(name, MetricValueByType::Summary(distribution), lines);
            for (key, quantile) in QUANTILES {
                lines.push((format!("{key}_{name}"), integer(distribution.quantile(quantile))));
            }
        }
    }
}

fn integer(value: u64) -> GaugeNumber {
    GaugeNumber::Integer(i64::try_from(value).unwrap_or(i64::MAX))
}

/// Renders the Prometheus text format. Counters have no `_total` suffix, to match ZooKeeper's
/// provider and existing dashboards.
pub(super) fn prometheus(metrics: &MetricsInput<'_>) -> String {
    let mut text = String::new();
    metrics.for_each(&mut |name, value| match value {
        MetricValueByType::Gauge(gauge) => {
            put(&mut text, format_args!("# TYPE {name} gauge\n{name} {gauge}\n"))
        }
        MetricValueByType::Counter(count) => {
            put(&mut text, format_args!("# TYPE {name} counter\n{name} {count}\n"))
        }
        MetricValueByType::GaugeSet(values) => labeled(&mut text, name, "gauge", values),
        MetricValueByType::CounterSet(values) => labeled(&mut text, name, "counter", values),
        MetricValueByType::Summary(distribution) => {
            summary(&mut text, name, distribution, BASIC_QUANTILES)
        }
        MetricValueByType::SummarySet(namespaces) => {
            put(&mut text, format_args!("# TYPE {name} summary\n"));
            for (key, distribution) in namespaces.iter() {
                summary_samples(
                    &mut text,
                    name,
                    Some(&key_label(&escape_controls(key, &[]))),
                    distribution,
                    BASIC_QUANTILES,
                );
            }
        }
        MetricValueByType::Distribution(distribution) => {
            summary(&mut text, name, distribution, ADVANCED_QUANTILES)
        }
    });
    text
}

fn labeled(text: &mut String, name: &str, kind: &str, values: &ByNamespace) {
    put(text, format_args!("# TYPE {name} {kind}\n"));
    for (key, value) in values {
        put(text, format_args!("{name}{{{}}} {value}\n", key_label(key)));
    }
}

fn key_label(key: &str) -> String {
    format!("key=\"{}\"", key.replace('\\', r"\\").replace('"', "\\\""))
}

fn summary(text: &mut String, name: &str, distribution: &Distribution, quantiles: &[f64]) {
    put(text, format_args!("# TYPE {name} summary\n"));
    summary_samples(text, name, None, distribution, quantiles);
}

fn summary_samples(
    text: &mut String,
    name: &str,
    label: Option<&str>,
    distribution: &Distribution,
    quantiles: &[f64],
) {
    let summary = distribution.summary();
    let first_label = label.map(|label| format!("{label},")).unwrap_or_default();
    for &quantile in quantiles {
        // Quantiles of an empty summary are undefined.
        let value =
            if summary.count() == 0 { f64::NAN } else { distribution.quantile(quantile) as f64 };
        put(text, format_args!("{name}{{{first_label}quantile=\"{quantile}\"}} {value}\n"));
    }

    let labels = label.map(|label| format!("{{{label}}}")).unwrap_or_default();
    put(
        text,
        format_args!(
            "{name}_count{labels} {}\n{name}_sum{labels} {}\n",
            summary.count(),
            summary.sum()
        ),
    );
}

fn put(text: &mut String, line: fmt::Arguments<'_>) {
    text.write_fmt(line).expect("writing to a String cannot fail");
}

/// Formats like a Java `long` or `double`.
impl fmt::Display for GaugeNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            GaugeNumber::Integer(value) => write!(f, "{value}"),
            GaugeNumber::Float(value) => write!(f, "{value:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{AuditCounts, Gauges, MemberCounters, QuotaGauges, StorageStatus};
    use super::*;
    use zookeeper_member::MntrCounters;

    fn input<'a>(
        gauges: Gauges,
        client_counters: &'a MntrCounters,
        member_counters: &'a MemberCounters,
    ) -> MetricsInput<'a> {
        MetricsInput {
            gauges,
            quotas: QuotaGauges::default(),
            audit: AuditCounts::default(),
            storage: StorageStatus::default(),
            names_namespaces: true,
            client_counters,
            member_counters,
        }
    }

    #[test]
    fn mntr_output_matches_java_format() {
        let mut client_counters = MntrCounters::default();
        let mut member_counters = MemberCounters::default();
        client_counters.readlatency.add(3);
        member_counters.fsynctime.add(2);
        member_counters.fsynctime.add(3);
        let gauges = vec![
            ("znode_count", GaugeNumber::Integer(5)),
            ("avg_latency", GaugeNumber::Float(0.0)),
        ];
        let lines = input(gauges, &client_counters, &member_counters).flat();
        let value = |key: &str| {
            lines.iter().find(|(name, _)| name == key).map(|(_, value)| value.to_string())
        };
        assert_eq!(value("znode_count").as_deref(), Some("5"));
        assert_eq!(value("avg_latency").as_deref(), Some("0.0"));
        assert_eq!(value("avg_fsynctime").as_deref(), Some("2.5"));
        assert_eq!(value("cnt_fsynctime").as_deref(), Some("2"));
        assert_eq!(value("p999_readlatency").as_deref(), Some("3"));
    }

    #[test]
    fn prometheus_output_has_expected_series() {
        let mut client_counters = MntrCounters::default();
        client_counters.readlatency.add(1);
        let member_counters = MemberCounters { commit_count: 7, ..MemberCounters::default() };
        let gauges = vec![("watch_count", GaugeNumber::Integer(2))];
        let text = input(gauges, &client_counters, &member_counters).prometheus();
        for line in [
            "# TYPE commit_count counter\ncommit_count 7\n",
            "watch_count 2\n",
            "readlatency{quantile=\"0.5\"} 1\n",
            "readlatency_sum 1\n",
        ] {
            assert!(text.contains(line), "{line}");
        }
    }

    #[test]
    fn summary_quantiles_match_java() {
        let mut member_counters = MemberCounters::default();
        (1..=100).for_each(|millis| member_counters.fsynctime.add(millis));
        let text = input(Vec::new(), &MntrCounters::default(), &member_counters).prometheus();
        let quantiles = |name: &str| -> Vec<&str> {
            let prefix = format!("{name}{{quantile=\"");
            text.lines().filter_map(|line| line.strip_prefix(&prefix)).collect()
        };
        assert_eq!(quantiles("fsynctime"), ["0.5\"} 48"]);
        assert_eq!(quantiles("election_time"), ["0.5\"} NaN"]);
        assert_eq!(quantiles("updatelatency"), ["0.5\"} NaN", "0.9\"} NaN", "0.99\"} NaN"]);
    }
}
