//! Benchmark results and resource usage, formatted as text or JSON.

use super::usage::Usage;
use crate::load::RequestStats;
use serde_json::{Map, Value, json};
use std::fmt::Write as _;
use std::time::{Duration, Instant};

/// Measures the resource usage of local servers and of this process, from the time the meter is
/// created.
pub(super) struct UsageMeter<'a> {
    servers: &'a [(String, u32)],
    before: Vec<Usage>,
    client_usage: Usage,
    started: Instant,
}

impl<'a> UsageMeter<'a> {
    /// Starts measuring `servers`, given as (address, pid) pairs.
    pub(super) fn start(servers: &'a [(String, u32)]) -> UsageMeter<'a> {
        UsageMeter {
            servers,
            before: usage(servers),
            client_usage: client_usage(),
            started: Instant::now(),
        }
    }

    pub(super) fn stop(self, stats: RequestStats) -> LoadResult {
        let elapsed = self.started.elapsed();
        let client_after = client_usage();
        let after = usage(self.servers);
        let samples = self.servers.iter().zip(self.before.into_iter().zip(after));
        let server_usage =
            |((address, _), (before, after)): (&(String, u32), (Usage, Usage))| ServerUsage {
                address: address.clone(),
                cpu: after.cpu.saturating_sub(before.cpu),
                memory: after.memory,
            };
        LoadResult {
            elapsed,
            stats,
            servers: samples.map(server_usage).collect(),
            client_cpu: client_after.cpu.saturating_sub(self.client_usage.cpu),
        }
    }
}

fn usage(servers: &[(String, u32)]) -> Vec<Usage> {
    servers.iter().map(|(_, pid)| Usage::of(*pid).unwrap_or_default()).collect()
}

fn client_usage() -> Usage {
    Usage::of(std::process::id()).unwrap_or_default()
}

/// The CPU and memory usage of a local server.
pub(super) struct ServerUsage {
    pub(super) address: String,
    pub(super) cpu: Duration,
    /// Resident memory after the run, in bytes.
    pub(super) memory: u64,
}

/// The result of running a workload.
pub(super) struct LoadResult {
    /// Time from the first request to the last response.
    pub(super) elapsed: Duration,
    pub(super) stats: RequestStats,
    pub(super) servers: Vec<ServerUsage>,
    /// CPU time of the load generator.
    client_cpu: Duration,
}

impl LoadResult {
    /// Combines two consecutive runs against the same servers. Memory usage is taken from `later`.
    pub(super) fn merge(mut self, later: LoadResult) -> LoadResult {
        self.stats.merge(&later.stats);
        for (server_usage, other) in self.servers.iter_mut().zip(later.servers) {
            *server_usage = ServerUsage {
                address: other.address,
                cpu: server_usage.cpu + other.cpu,
                memory: other.memory,
            };
        }
        LoadResult {
            elapsed: self.elapsed + later.elapsed,
            client_cpu: self.client_cpu + later.client_cpu,
            ..self
        }
    }

    pub(super) fn requests(&self) -> u64 {
        self.stats.latency.len()
    }

    fn throughput(&self) -> f64 {
        self.requests() as f64 / self.elapsed.as_secs_f64()
    }

    fn cpu_per_request(&self, cpu: Duration) -> f64 {
        cpu.as_secs_f64() * 1e6 / self.requests().max(1) as f64
    }

    fn server_cpu(&self) -> Option<Duration> {
        (!self.servers.is_empty())
            .then(|| self.servers.iter().map(|server_usage| server_usage.cpu).sum())
    }

    /// Latency at `quantile`, in milliseconds.
    pub(super) fn quantile(&self, quantile: f64) -> f64 {
        self.stats.latency.value_at_quantile(quantile) as f64 / 1e6
    }

    /// Formats one metric per line. `singular` and `plural` name the unit, such as "request" and
    /// "requests".
    pub(super) fn text(&self, singular: &str, plural: &str) -> String {
        let mut text = String::new();
        line(&mut text, &format!("{plural} per second"), format!("{:.0}", self.throughput()));
        for (name, quantile) in [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("longest", 1.0)] {
            line(
                &mut text,
                &format!("{name}, milliseconds"),
                format!("{:.2}", self.quantile(quantile)),
            );
        }
        if let Some(cpu) = self.server_cpu() {
            line(
                &mut text,
                &format!("server CPU for {} {singular}, us", article(singular)),
                format!("{:.1}", self.cpu_per_request(cpu)),
            );
        }
        line(
            &mut text,
            "load generator CPU, us",
            format!("{:.1}", self.cpu_per_request(self.client_cpu)),
        );
        for server_usage in &self.servers {
            line(
                &mut text,
                &format!("memory of {}, MB", server_usage.address),
                format!("{:.1}", server_usage.memory as f64 / 1e6),
            );
        }
        if self.stats.failed > 0 {
            line(&mut text, "failed", self.stats.failed.to_string());
        }
        if let Some(reason) = &self.stats.first_error {
            writeln!(text, "first error: {reason}").expect("writing to a String cannot fail");
        }
        text
    }

    pub(super) fn json(&self) -> Map<String, Value> {
        let memory: Vec<Value> = self
            .servers
            .iter()
            .map(|server_usage| json!({"server": server_usage.address, "bytes": server_usage.memory}))
            .collect();
        let object = json!({
            "requests": self.requests(),
            "seconds": self.elapsed.as_secs_f64(),
            "requests_per_second": self.throughput(),
            "latency_ms": {
                "p50": self.quantile(0.5),
                "p99": self.quantile(0.99),
                "p99.9": self.quantile(0.999),
                "max": self.quantile(1.0),
            },
            "server_cpu_us_per_request": self.server_cpu().map(|cpu| self.cpu_per_request(cpu)),
            "client_cpu_us_per_request": self.cpu_per_request(self.client_cpu),
            "server_memory": memory,
            "failed": self.stats.failed,
        });
        let Value::Object(object) = object else { unreachable!("the literal is a JSON object") };
        object
    }
}

/// Appends a report line with aligned columns.
pub(super) fn line(text: &mut String, label: &str, value: String) {
    writeln!(text, "{label:40}{value:>12}").expect("writing to a String cannot fail");
}

fn article(word: &str) -> &'static str {
    if word.starts_with(['a', 'e', 'i', 'o', 'u']) { "an" } else { "a" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_result_as_text_and_json() {
        let mut stats = RequestStats::default();
        (1..=1000).for_each(|n| stats.record_success(Duration::from_micros(n * 10)));
        stats.failed("no leader");
        stats.failed("too many requests");
        let server_usage = |address: &str, memory| ServerUsage {
            address: address.to_owned(),
            cpu: Duration::from_millis(50),
            memory,
        };
        let measured = LoadResult {
            elapsed: Duration::from_secs(2),
            stats,
            servers: vec![server_usage("a:1", 20_000_000), server_usage("b:1", 30_000_000)],
            client_cpu: Duration::from_millis(20),
        };
        let text = measured.text("event", "events");
        for expected in [
            "events per second                                500\n",
            "server CPU for an event, us                    100.0\n",
        ] {
            assert!(text.contains(expected), "{text}");
        }
        assert!(
            text.contains("first error: no leader\n")
                && text.contains("failed                                             2\n"),
            "{text}"
        );
        let object = Value::Object(measured.json());
        assert_eq!(
            (&object["requests_per_second"], &object["client_cpu_us_per_request"]),
            (&json!(500.0), &json!(20.0))
        );
        assert!(
            (object["latency_ms"]["p50"].as_f64().expect("p50 is a number") - 5.0).abs() < 0.1,
            "{object}"
        );
        assert_eq!(object["server_memory"][1], json!({"server": "b:1", "bytes": 30_000_000}));
    }
}
