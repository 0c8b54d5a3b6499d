//! The classic Prometheus text format. etcd serves it to clients that do not request OpenMetrics,
//! such as curl and older collectors.

use consensus::SmallSet;
use std::fmt::Write;

/// Converts OpenMetrics text to the classic format, where a counter's family name includes `_total`
/// and there is no `# EOF`.
pub(super) fn classic(open_metrics: &str) -> String {
    let counters: SmallSet<&str> = open_metrics
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter"))
        .collect();
    let mut text = String::with_capacity(open_metrics.len() + 1024);
    for line in open_metrics.lines() {
        if line == "# EOF" || line.starts_with("# UNIT ") {
            continue;
        }
        let comment = line.strip_prefix("# ").and_then(|rest| rest.split_once(' '));
        let family = comment.and_then(|(kind, rest)| Some((kind, rest.split_once(' ')?)));
        let written = match family {
            Some((kind, (name, rest))) if counters.contains(name) => {
                writeln!(text, "# {kind} {name}_total {rest}")
            }
            _ => writeln!(text, "{line}"),
        };
        written.expect("writing to a String cannot fail");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_counters_are_renamed() {
        let open_metrics = "# HELP puts Puts.\n# TYPE puts counter\nputs_total{a=\"# EOF\"} 1\n# HELP size Size.\n\
             # TYPE size gauge\nsize 2\n# EOF\n";
        let expected = "# HELP puts_total Puts.\n# TYPE puts_total counter\nputs_total{a=\"# EOF\"} 1\n# HELP \
             size Size.\n# TYPE size gauge\nsize 2\n";
        assert_eq!(classic(open_metrics), expected);
    }
}
