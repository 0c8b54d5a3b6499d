//! Leader failover as seen by clients of the surviving members. `quorate bench failover` measures the latency; these tests check
//! only the mechanism, with margins wide enough for slow machines.

use crate::support::count;
use serde_json::Value;
use std::process::Command;

fn measure(kills: u32, more: &[&str]) -> Value {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["bench", "failover", "--json", "--kills", &kills.to_string()]).args(more);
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
    // With a 20 s election timeout, any wait for it shows in the results.
    let measured = measure(count("QUORATE_KILLS", 5), &["--election-timeout=20000"]);
    assert!(milliseconds(&measured, "first_ack_ms", "max") < 20_000, "{measured}");
    assert!(milliseconds(&measured, "longest_wait_ms", "max") < 20_000, "{measured}");
}

#[test]
fn a_leader_that_hangs_is_replaced_once_its_lease_is_over() {
    let measured = measure(3, &["--hang"]);
    // The connection stays open, so only a timeout can detect the hang.
    assert!(milliseconds(&measured, "first_ack_ms", "min") >= 900, "{measured}");
}
