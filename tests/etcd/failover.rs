//! Leader failover as seen by clients of the surviving members. `quorate bench failover` measures the latency; these tests check
//! only the mechanism, with margins wide enough for slow machines.

use crate::support::count;
use serde_json::Value;
use std::process::Command;

fn measure(kills: u32, extra_args: &[&str]) -> Value {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["bench", "failover", "--json", "--kills", &kills.to_string()]).args(extra_args);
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
fn killed_leader_is_replaced_before_election_timeout() {
    // With a 20 s election timeout, any wait for it shows in the results. Concurrent candidates avoid a split vote only if their
    // requests arrive within one heartbeat interval, so scale that too.
    let report = measure(count("QUORATE_KILLS", 5), &["--election-timeout=20000", "--heartbeat-interval=1000"]);
    assert!(milliseconds(&report, "first_ack_ms", "max") < 20_000, "{report}");
    assert!(milliseconds(&report, "longest_wait_ms", "max") < 20_000, "{report}");
}

#[test]
fn hung_leader_is_replaced_after_lease_expires() {
    let report = measure(3, &["--hang"]);
    // The connection stays open, so only a timeout can detect the hang.
    assert!(milliseconds(&report, "first_ack_ms", "min") >= 900, "{report}");
}
