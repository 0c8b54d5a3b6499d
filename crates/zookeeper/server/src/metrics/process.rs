//! Process metrics, as Java's Prometheus provider reports them
//! (io.prometheus.client.hotspot.StandardExports).

use runtime::open_files::{open_files, open_files_max};
use runtime::process_usage::ProcessUsage;

/// Renders the process metrics in the Prometheus text format.
pub(crate) fn process() -> String {
    let usage = ProcessUsage::read();
    let field = |value: fn(&ProcessUsage) -> f64| usage.as_ref().map(value);
    let values = [
        ("process_cpu_seconds_total", "counter", field(|usage| usage.cpu_seconds)),
        ("process_start_time_seconds", "gauge", usage.as_ref().and_then(|usage| usage.started)),
        ("process_open_fds", "gauge", open_files().map(|open| open as f64)),
        ("process_max_fds", "gauge", open_files_max().map(|max| max as f64)),
        ("process_virtual_memory_bytes", "gauge", field(|usage| usage.virtual_bytes)),
        ("process_resident_memory_bytes", "gauge", field(|usage| usage.resident_bytes)),
    ];
    let available = values.into_iter().filter_map(|(name, kind, value)| Some((name, kind, value?)));
    available.map(|(name, kind, value)| format!("# TYPE {name} {kind}\n{name} {value}\n")).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn exports_all_process_metrics() {
        let text = super::process();
        assert_eq!(text.lines().count(), 12, "{text}");
        assert!(text.lines().any(|line| line == "# TYPE process_cpu_seconds_total counter"));
    }
}
