//! Leader failover as seen by clients of the surviving servers. `quorate bench failover` measures
//! the latency; these tests check only the mechanism, with margins wide enough for slow machines.

use crate::support::{count, quorate_binary};
use serde_json::Value;
use std::process::Command;

fn measure(kills: u32, extra_args: &[&str]) -> Value {
    let mut command = Command::new(quorate_binary());
    command
        .args([
            "bench",
            "failover",
            "--peer=quorate-zookeeper",
            "--json",
            "--kills",
            &kills.to_string(),
        ])
        .args(extra_args);
    let output = command.output().expect("run quorate");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    eprintln!("{stderr}");
    serde_json::from_slice(&output.stdout).expect("valid JSON")
}

fn milliseconds(report: &Value, metric: &str, statistic: &str) -> u64 {
    report[metric][statistic].as_u64().unwrap_or_else(|| panic!("{report}"))
}

#[test]
fn killed_leader_is_replaced_before_any_timeout() {
    // With a 10 s tick, any wait for a timer shows in the results.
    let report = measure(count("QUORATE_KILLS", 5), &["--tick-time=10000"]);
    assert!(milliseconds(&report, "first_ack_ms", "max") < 5_000, "{report}");
}

#[test]
fn hung_leader_is_replaced_after_sync_limit() {
    let report = measure(3, &["--hang", "--tick-time=200", "--sync-limit=5"]);
    // The connection stays open, so only a timeout can detect the hang.
    assert!(milliseconds(&report, "first_ack_ms", "min") >= 500, "{report}");
}
