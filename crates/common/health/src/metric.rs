//! A verdict as a Prometheus metric.

use crate::{ClusterFacts, Kind, Severity, judge};
use std::time::Duration;

/// Maximum time that a scrape waits for new facts. A frozen member must not fail its peers' scrapes.
pub const SCRAPE_DELAY_MAX: Duration = Duration::from_millis(500);

/// Renders `quorate_problem`, with a sample for every kind. The text is valid in the classic format
/// and in OpenMetrics. It is empty before the first facts have been collected.
pub fn problem_metric(cluster: &ClusterFacts) -> String {
    if cluster.members.is_empty() {
        return String::new();
    }
    let problems = judge(cluster).problems;
    let sample = |kind: &Kind| {
        let of_kind = problems.iter().filter(|problem| problem.kind == *kind);
        let value = match of_kind.map(|problem| problem.severity).max().unwrap_or_default() {
            Severity::Ok => 0,
            Severity::Notice => 1,
            Severity::Warning => 2,
            Severity::Critical => 3,
        };
        format!("quorate_problem{{kind=\"{}\"}} {value}\n", kind.name())
    };
    let header = "# HELP quorate_problem Severity in the verdict on the cluster: 0 none, 1 notice, \
         2 warning, 3 critical.\n# TYPE quorate_problem gauge\n";
    Kind::ALL.iter().map(sample).fold(header.to_owned(), |text, line| text + &line)
}
