//! Text formats for metrics.

use super::{GaugeNumber, MetricsInput};
use std::fmt::{self, Write};
use zookeeper_member::Distribution;

/// A metric's value, as passed to the code that lists the metrics.
pub(super) enum MetricValueByType<'a> {
    Gauge(GaugeNumber),
    Counter(u64),
    /// Count, sum, mean, minimum and maximum.
    Summary(&'a Distribution),
    /// A summary with percentiles.
    Distribution(&'a Distribution),
}

const QUANTILES: [(&str, f64); 4] = [("p50", 0.5), ("p95", 0.95), ("p99", 0.99), ("p999", 0.999)];

/// Java's Prometheus provider exports the median even for a basic summary (`PrometheusMetricsProvider.PrometheusSummary`).
const PLAIN: &[f64] = &[0.5];
const SPREAD: &[f64] = &[0.5, 0.9, 0.99];

/// Expands a metric into `mntr` pairs (Java: `AvgMinMaxCounter.values`, `AvgMinMaxPercentileCounter.values`).
pub(super) fn flatten(name: &str, value: MetricValueByType<'_>, lines: &mut Vec<(String, GaugeNumber)>) {
    match value {
        MetricValueByType::Gauge(gauge) => lines.push((name.to_owned(), gauge)),
        MetricValueByType::Counter(count) => lines.push((name.to_owned(), whole(count))),
        MetricValueByType::Summary(spread) => {
            let summary = spread.summary();
            lines.push((format!("avg_{name}"), GaugeNumber::Real(summary.mean())));
            lines.push((format!("min_{name}"), whole(summary.least())));
            lines.push((format!("max_{name}"), whole(summary.greatest())));
            lines.push((format!("cnt_{name}"), whole(summary.count())));
            lines.push((format!("sum_{name}"), whole(summary.sum())));
        }
        MetricValueByType::Distribution(spread) => {
            flatten(name, MetricValueByType::Summary(spread), lines);
            for (key, share) in QUANTILES {
                lines.push((format!("{key}_{name}"), whole(spread.quantile(share))));
            }
        }
    }
}

fn whole(value: u64) -> GaugeNumber {
    GaugeNumber::Whole(i64::try_from(value).unwrap_or(i64::MAX))
}

/// Renders the Prometheus text format. Counters have no `_total` suffix, to match ZooKeeper's provider and existing dashboards.
pub(super) fn prometheus(seen: &MetricsInput<'_>) -> String {
    let mut text = String::new();
    seen.each(&mut |name, value| match value {
        MetricValueByType::Gauge(gauge) => put(&mut text, format_args!("# TYPE {name} gauge\n{name} {gauge}\n")),
        MetricValueByType::Counter(count) => put(&mut text, format_args!("# TYPE {name} counter\n{name} {count}\n")),
        MetricValueByType::Summary(spread) => summary(&mut text, name, spread, PLAIN),
        MetricValueByType::Distribution(spread) => summary(&mut text, name, spread, SPREAD),
    });
    text
}

fn summary(text: &mut String, name: &str, spread: &Distribution, shares: &[f64]) {
    let summary = spread.summary();
    put(text, format_args!("# TYPE {name} summary\n"));
    for &share in shares {
        // Quantiles of an empty summary are undefined.
        let value = if summary.count() == 0 { f64::NAN } else { spread.quantile(share) as f64 };
        put(text, format_args!("{name}{{quantile=\"{share}\"}} {value}\n"));
    }
    put(text, format_args!("{name}_count {}\n{name}_sum {}\n", summary.count(), summary.sum()));
}

fn put(text: &mut String, line: fmt::Arguments<'_>) {
    text.write_fmt(line).expect("writing to a String cannot fail");
}

/// Formats like a Java `long` or `double`.
impl fmt::Display for GaugeNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            GaugeNumber::Whole(value) => write!(f, "{value}"),
            GaugeNumber::Real(value) => write!(f, "{value:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::MemberCounters;
    use super::*;
    use zookeeper_member::MntrCounters;

    #[test]
    fn a_monitor_reads_keys_and_values_as_it_is_used_to() {
        let (mut of_clients, mut of_member) = (MntrCounters::default(), MemberCounters::default());
        of_clients.readlatency.add(3);
        of_member.fsynctime.add(2);
        of_member.fsynctime.add(3);
        let gauges = vec![("znode_count", GaugeNumber::Whole(5)), ("avg_latency", GaugeNumber::Real(0.0))];
        let lines = MetricsInput { gauges, of_clients: &of_clients, of_member: &of_member }.flat();
        let value = |key: &str| lines.iter().find(|(name, _)| name == key).map(|(_, value)| value.to_string());
        assert_eq!(value("znode_count").as_deref(), Some("5"));
        assert_eq!(value("avg_latency").as_deref(), Some("0.0"));
        assert_eq!(value("avg_fsynctime").as_deref(), Some("2.5"));
        assert_eq!(value("cnt_fsynctime").as_deref(), Some("2"));
        assert_eq!(value("p999_readlatency").as_deref(), Some("3"));
    }

    #[test]
    fn prometheus_finds_what_it_looks_for() {
        let mut of_clients = MntrCounters::default();
        of_clients.readlatency.add(1);
        let of_member = MemberCounters { commit_count: 7, ..MemberCounters::default() };
        let gauges = vec![("watch_count", GaugeNumber::Whole(2))];
        let text = MetricsInput { gauges, of_clients: &of_clients, of_member: &of_member }.prometheus();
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
    fn a_summary_has_javas_quantiles() {
        let mut of_member = MemberCounters::default();
        (1..=100).for_each(|millis| of_member.fsynctime.add(millis));
        let text = MetricsInput { gauges: Vec::new(), of_clients: &MntrCounters::default(), of_member: &of_member }.prometheus();
        let quantiles = |name: &str| -> Vec<&str> {
            let begin = format!("{name}{{quantile=\"");
            text.lines().filter_map(|line| line.strip_prefix(&begin)).collect()
        };
        assert_eq!(quantiles("fsynctime"), ["0.5\"} 48"]);
        assert_eq!(quantiles("election_time"), ["0.5\"} NaN"]);
        assert_eq!(quantiles("updatelatency"), ["0.5\"} NaN", "0.9\"} NaN", "0.99\"} NaN"]);
    }
}
