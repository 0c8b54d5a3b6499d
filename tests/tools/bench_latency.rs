//! The latency benchmarks of `quorate bench`. The tests assert only lower bounds, which a slow
//! machine cannot break.

use crate::support::{quorate_binary, stderr_text};
use serde_json::Value;
use std::process::Command;

const ROUND_TRIP_MS: f64 = 30.0;

#[test]
fn every_etcd_operation_takes_a_round_trip() {
    assert_operations_take_a_round_trip(
        "quorate",
        &["range", "keep_alive", "put", "kubernetes", "etcd_lock"],
    );
}

#[test]
fn every_zookeeper_operation_takes_a_round_trip() {
    assert_operations_take_a_round_trip(
        "quorate-zookeeper",
        &["sync", "set_data", "zookeeper_lock"],
    );
}

#[test]
fn round_trip_delays_the_other_workloads() {
    for workload in [
        "etcd put --clients=1 --total=3 --tls",
        "zookeeper set --connections=1 --window=1 --total=3",
    ] {
        let report = measure(workload);
        assert!(
            report["latency_ms"]["p50"].as_f64() >= Some(ROUND_TRIP_MS),
            "{workload}: {report}"
        );
    }
}

#[test]
fn fairness_reports_both_products_beside_each_misbehavior() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let mut command =
        bench("fairness --peer=quorate,quorate-zookeeper --members=2 --seconds=0.01 --json --dir");
    let output = command.arg(dir.path()).output().expect("run quorate");
    assert!(output.status.success(), "{}", stderr_text(&output));

    let report: Value = serde_json::from_slice(&output.stdout).expect("valid JSON");
    let results = report["results"].as_array().expect("a list of results");
    assert_eq!(results.len(), 2 * 7, "{report}");
    for result in results {
        assert!(
            result["read_p99_ms"].as_f64() > Some(0.0)
                && result["write_ratio"].as_f64() > Some(0.0),
            "{result}"
        );
    }
}

#[test]
fn invalid_options_are_rejected() {
    for (arguments, expected) in [
        ("latency --round-trip=2,0", "--round-trip"),
        ("latency --seconds=0", "invalid --seconds"),
        ("fairness --seconds=0", "invalid --seconds"),
        ("latency --members=1", "--members"),
        ("latency --peer=go --binary=missing", "--binary applies only to Quorate"),
        ("latency --peer=quorate --go-binary=missing", "--go-binary applies only to Go etcd"),
        ("latency --binary=missing", "invalid --binary missing"),
        ("etcd put --round-trip=2 --members=1", "use --members 2 or more"),
        ("etcd put --round-trip=2 --endpoints=unused", "cannot be used with"),
        ("zookeeper set --round-trip=2 --servers=unused", "cannot be used with"),
    ] {
        let output = bench(arguments).output().expect("run quorate");
        let stderr = stderr_text(&output);
        assert!(!output.status.success() && stderr.contains(expected), "{arguments}: {stderr}");
    }
}

fn assert_operations_take_a_round_trip(server: &str, operations: &[&str]) {
    let report = measure(&format!("latency --peer={server} --members=3 --clients=2 --seconds=0.1"));
    let results = report["results"].as_array().expect("a list of results");

    for &operation in operations {
        for role in ["leader", "follower"] {
            let result = results
                .iter()
                .find(|result| result["operation"] == operation && result["role"] == role);
            let median_ms = result.and_then(|result| result["quorate"]["median_ms"].as_f64());
            assert!(median_ms >= Some(ROUND_TRIP_MS), "{operation} at the {role}: {report}");
        }
    }
}

fn measure(arguments: &str) -> Value {
    let dir = tempfile::tempdir().expect("create temp dir");
    let mut command = bench(&format!("{arguments} --json --round-trip={ROUND_TRIP_MS} --dir"));
    let output = command.arg(dir.path()).output().expect("run quorate");

    assert!(output.status.success(), "{}", stderr_text(&output));
    assert_eq!(dir.path().read_dir().expect("list temp dir").count(), 0, "files were left behind");
    serde_json::from_slice(&output.stdout).expect("valid JSON")
}

fn bench(arguments: &str) -> Command {
    let mut command = Command::new(quorate_binary());
    command.arg("bench").args(arguments.split(' '));
    command
}
