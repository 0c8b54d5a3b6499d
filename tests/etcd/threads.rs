//! An etcd member serves the Kubernetes workload with any number of threads.

use crate::support::{Cluster, Kind, quorate_binary, stderr_text};
use serde_json::Value;
use std::fs;
use std::process::Command;

/// The workload fails if a transaction's comparison fails or a watcher misses an event.
fn run_kubernetes_bench(total: u64, arguments: &[&str]) -> Value {
    let mut bench = Command::new(quorate_binary());
    bench
        .args([
            "bench",
            "etcd",
            "kubernetes",
            "--json",
            "--clients=12",
            &format!("--total={total}"),
        ])
        .args(arguments);
    let output = bench.output().expect("run quorate");
    assert!(output.status.success(), "{}", stderr_text(&output));
    let report: Value = serde_json::from_slice(&output.stdout).expect("valid JSON");
    assert!(report["requests"] == total && report["failed"] == 0, "{report}");
    report
}

#[test]
#[cfg(target_os = "linux")]
fn threads_flag_sets_the_number_of_helpers() {
    for (threads, helpers) in [(1, 0), (2, 2), (4, 4)] {
        let cluster =
            Cluster::start_with(&[Kind::Quorate], &[&format!("--threads={threads}")], &[]);
        run_kubernetes_bench(200, &["--objects=24", "--endpoints", &cluster.endpoints()[0]]);
        let tasks = fs::read_dir(format!("/proc/{}/task", cluster.members[0].pid()))
            .expect("list threads")
            .flatten();
        let names: Vec<String> =
            tasks.filter_map(|task| fs::read_to_string(task.path().join("comm")).ok()).collect();
        let count = names.iter().filter(|name| name.contains("-helper-")).count();
        assert_eq!(count, helpers, "{names:?}");
    }
}

#[test]
fn paginated_lists_and_compaction_work_over_multithreaded_tls() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let program = dir.path().join("quorate");
    // Write the script from a subprocess. Otherwise a concurrent fork could inherit the writable
    // descriptor, and exec would fail.
    let write = r#"printf '#!/bin/sh\nexec "%s" "$@" --threads=4\n' "$0" >"$1" && chmod +x "$1""#;
    assert!(
        Command::new("sh")
            .args(["-c", write])
            .arg(quorate_binary())
            .arg(&program)
            .status()
            .expect("run shell")
            .success()
    );
    let binary = format!("--binary={}", program.display());
    let report = run_kubernetes_bench(
        1100,
        &["--objects=1200", "--compact-every=1000", "--members=1", "--tls", &binary],
    );
    assert_eq!(report["compactions"], 1);
}

#[test]
fn rate_limited_workload_compacts_periodically() {
    let report = run_kubernetes_bench(
        150,
        &["--objects=24", "--members=1", "--rate=50", "--compact-seconds=1"],
    );
    assert!(report["compactions"].as_u64() >= Some(1), "{report}");
    assert!(report["requests_per_second"].as_f64().expect("rate is reported") <= 51.0, "{report}");
}
