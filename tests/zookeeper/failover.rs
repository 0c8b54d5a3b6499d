//! Leader failover as seen by clients of the surviving servers. `quorate bench failover` measures the latency; these tests check
//! only the mechanism, with margins wide enough for slow machines.

use crate::support::count;
use serde_json::Value;
use std::process::Command;

fn measure(kills: u32, more: &[&str]) -> Value {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["bench", "failover", "--peer=quorate-zookeeper", "--json", "--kills", &kills.to_string()]).args(more);
    let output = command.output().expect("run quorate");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}");
    eprintln!("{said}");
    serde_json::from_slice(&output.stdout).expect("valid JSON")
}

fn milliseconds(measured: &Value, what: &str, which: &str) -> u64 {
    measured[what][which].as_u64().unwrap_or_else(|| panic!("{measured}"))
}

#[test]
fn a_killed_leader_is_replaced_without_waiting_for_any_timer() {
    // With a 10 s tick, any wait for a timer shows in the results.
    let measured = measure(count("QUORATE_KILLS", 5), &["--tick-time=10000"]);
    assert!(milliseconds(&measured, "first_ack_ms", "max") < 5_000, "{measured}");
}

#[test]
fn a_leader_that_hangs_is_replaced_once_it_was_silent_for_too_long() {
    let measured = measure(3, &["--hang", "--tick-time=200", "--sync-limit=5"]);
    // The connection stays open, so only a timeout can detect the hang.
    assert!(milliseconds(&measured, "first_ack_ms", "min") >= 500, "{measured}");
}
