//! `quorate bench failover --hosts`. These tests check that its faults take effect;
//! `cargo xtask prove` runs all scenarios.

use crate::support::{network, quorate_binary, stderr_text};
use serde_json::Value;
use std::process::Command;

fn bench() -> Command {
    let mut command = Command::new(quorate_binary());
    command.args(["bench", "failover", "--hosts", "--json", "--duration=1"]);
    command
}

/// Returns the measurements of each run.
fn measure(args: &[&str]) -> Vec<Value> {
    let dir = tempfile::tempdir().expect("create temp dir");
    let output = bench().args(args).arg("--dir").arg(dir.path()).output().expect("run quorate");
    assert!(output.status.success(), "{}", stderr_text(&output));
    assert_eq!(dir.path().read_dir().expect("list temp dir").count(), 0, "files were left behind");
    let report: Value = serde_json::from_slice(&output.stdout).expect("valid JSON");
    report["runs"]
        .as_array()
        .expect("a list of runs")
        .iter()
        .map(|run| run["measurements"].clone())
        .collect()
}

#[test]
fn dead_host_is_replaced_and_rejoins_from_a_new_address() {
    if !network::is_supported() {
        return;
    }
    let runs =
        measure(&["--scenario=new-address", "--peer=quorate,quorate-zookeeper", "--peer-tls=on"]);
    assert_eq!(runs.len(), 2);
    for run in runs {
        assert!(run["rounds"][0]["leader_changes"].as_u64() >= Some(1), "{run}");
        assert!(run["acknowledged_writes"].as_u64() > Some(0) && run["lost_writes"] == 0, "{run}");
    }
}

#[test]
fn delayed_links_add_a_round_trip_to_writes() {
    if !network::is_supported() {
        return;
    }
    // The long tick rules out an election on a slow machine.
    let runs = measure(&[
        "--scenario=delay",
        "--peer=quorate-zookeeper",
        "--peer-tls=off",
        "--tick-time=20000",
    ]);
    assert!(runs[0]["median_write_ms"].as_u64() >= Some(60), "{runs:?}");
}

#[test]
fn missing_tools_are_reported() {
    let empty = tempfile::tempdir().expect("create temp dir");
    let output = bench().env("PATH", empty.path()).output().expect("run quorate");
    let stderr = stderr_text(&output);
    assert!(
        !output.status.success()
            && stderr.contains("requires Linux, root, util-linux and iproute2"),
        "{stderr}"
    );
}
