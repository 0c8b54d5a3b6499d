//! Evaluates every shipped alert rule with `promtool`, on series with the labels that a
//! ServiceMonitor adds.
//!
//! Each fault is evaluated beside a healthy release of the same name in another namespace, and one
//! of another name in the same.

use crate::support::{peer, stderr_text};
use regex::Regex;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

/// An alert with its severity, series that fire it, and similar series that do not.
///
/// Series are separated by `;`. Each is `METRIC[,LABEL="VALUE"] VALUES...`, with values for each
/// pod. `A+B` starts at A, and grows by B per minute. `AxN|BxM` is A for N minutes, then B for M.
type Case = (&'static str, &'static str, &'static str);

const SLOW_CALLS: &str = r#"grpc_server_handling_seconds_bucket,grpc_type="unary",le="0.1" 0; grpc_server_handling_seconds_bucket,grpc_type="unary",le="5" 0+9; grpc_server_handling_seconds_bucket,grpc_type="unary",le="+Inf" 0+9"#;
const FAST_CALLS: &str = r#"grpc_server_handling_seconds_bucket,grpc_type="unary",le="0.1" 0+9; grpc_server_handling_seconds_bucket,grpc_type="unary",le="+Inf" 0+9"#;
const WAITING_LOCKS: &str = r#"grpc_server_handling_seconds_bucket,grpc_type="unary",grpc_method="Lock",le="5" 0+9; grpc_server_handling_seconds_bucket,grpc_type="unary",grpc_method="Lock",le="+Inf" 0+9"#;

const ETCD: &[Case] = &[
    ("MembersDown critical", "up 1 1 0", "up 1 1 1"),
    ("InsufficientMembers critical", "up 1 0 0", "up 1 1 0"),
    ("NoLeader critical", "etcd_server_has_leader 1 0", "etcd_server_has_leader 1 1"),
    (
        "HighNumberOfLeaderChanges warning",
        "etcd_server_leader_changes_seen_total 0+1",
        "etcd_server_leader_changes_seen_total 0+0.1 0+0.1 0+0.1",
    ),
    // Quiet: the member with the highest count restarts.
    (
        "HighNumberOfLeaderChanges warning",
        "etcd_server_leader_changes_seen_total 9x50|15x10",
        "etcd_server_leader_changes_seen_total 9x50|1x10 8",
    ),
    (
        "HighNumberOfFailedGRPCRequests warning",
        r#"grpc_server_handled_total,grpc_code="OK" 0+98; grpc_server_handled_total,grpc_code="Internal" 0+2"#,
        r#"grpc_server_handled_total,grpc_code="OK" 0+98; grpc_server_handled_total,grpc_code="NotFound" 0+2"#,
    ),
    (
        "HighNumberOfFailedGRPCRequests critical",
        r#"grpc_server_handled_total,grpc_code="OK" 0+90; grpc_server_handled_total,grpc_code="Internal" 0+10"#,
        r#"grpc_server_handled_total,grpc_code="OK" 0+98; grpc_server_handled_total,grpc_code="Internal" 0+2"#,
    ),
    ("GRPCRequestsSlow critical", SLOW_CALLS, FAST_CALLS),
    ("GRPCRequestsSlow critical", SLOW_CALLS, WAITING_LOCKS),
    (
        "MemberCommunicationSlow warning",
        "etcd_network_peer_round_trip_time_seconds<0.2",
        "etcd_network_peer_round_trip_time_seconds<0.1",
    ),
    (
        "HighNumberOfFailedProposals warning",
        "etcd_server_proposals_failed_total 0+400",
        "etcd_server_proposals_failed_total 0+200",
    ),
    (
        "HighFsyncDurations warning",
        "etcd_disk_wal_fsync_duration_seconds<0.6",
        "etcd_disk_wal_fsync_duration_seconds<0.4",
    ),
    (
        "HighFsyncDurations critical",
        "etcd_disk_wal_fsync_duration_seconds<2",
        "etcd_disk_wal_fsync_duration_seconds<0.6",
    ),
    (
        "HighCommitDurations warning",
        "etcd_disk_backend_commit_duration_seconds<0.3",
        "etcd_disk_backend_commit_duration_seconds<0.2",
    ),
    (
        "BackendQuotaLowSpace critical",
        "etcd_mvcc_db_total_size_in_bytes 96; etcd_server_quota_backend_bytes 100",
        "etcd_mvcc_db_total_size_in_bytes 94; etcd_server_quota_backend_bytes 100",
    ),
    (
        "ExcessiveDatabaseGrowth warning",
        "etcd_mvcc_db_total_size_in_bytes 0+1.5; etcd_server_quota_backend_bytes 100",
        "etcd_mvcc_db_total_size_in_bytes 0+0.5; etcd_server_quota_backend_bytes 100",
    ),
    // Quiet: a compaction, and a new member that receives its snapshot.
    (
        "ExcessiveDatabaseGrowth warning",
        "etcd_mvcc_db_total_size_in_bytes 5x20|60x40; etcd_server_quota_backend_bytes 100",
        "etcd_mvcc_db_total_size_in_bytes 65x20|60x40 0x20|60x40; etcd_server_quota_backend_bytes 100 100",
    ),
    (
        "AuditRecordsLost warning",
        "quorate_audit_records_failed_total 0+1",
        "quorate_audit_records_failed_total 5",
    ),
    (
        "AuditRecordsLost warning",
        "quorate_audit_records_dropped_total 0+1",
        "quorate_audit_records_dropped_total 5",
    ),
];

const ZOOKEEPER: &[Case] = &[
    ("ServerDown warning", "up 1 1 0", "up 1 1 1"),
    ("NoLeader critical", "up 1 1 1", "up 1 1 0; leader_uptime 5"),
    // The other pods have no address. Quiet: a standalone server.
    ("NoLeader critical", "up 1; looking_count 2", "up 1; looking_count 0"),
    ("NoLeader critical", "up 1 0 0; looking_count 2", "up 1; looking_count 1; leader_uptime 5"),
    (
        "FollowersMissing warning",
        "synced_followers 1; quorum_size 3",
        "synced_followers 2; quorum_size 3",
    ),
    ("ManyElections warning", "election_time_count 0+1", "election_time_count 0+0.1"),
    // Quiet: a rolling restart.
    (
        "ManyElections warning",
        "election_time_count 5x50|9x10",
        "election_time_count 5x50|1x1|3x9 5x50|6x1|1x1|2x8 5x50|8x3|1x7",
    ),
    (
        "SlowDisk warning",
        "fsynctime_sum 0+200; fsynctime_count 0+1",
        "fsynctime_sum 0+50; fsynctime_count 0+1",
    ),
    (
        "SlowWrites warning",
        "updatelatency_sum 0+300; updatelatency_count 0+1",
        "updatelatency_sum 0+100; updatelatency_count 0+1",
    ),
    ("RequestsWait warning", "outstanding_requests 600", "outstanding_requests 400"),
    (
        "FewFilesLeft warning",
        "open_file_descriptor_count 90; max_file_descriptor_count 100",
        "open_file_descriptor_count 70; max_file_descriptor_count 100",
    ),
    ("DataDiffers critical", "digest_mismatches_count 0+1", "digest_mismatches_count 3"),
    (
        "AuditRecordsLost warning",
        "quorate_audit_records_failed 0+1",
        "quorate_audit_records_failed 5",
    ),
    (
        "AuditRecordsLost warning",
        "quorate_audit_records_dropped 0+1",
        "quorate_audit_records_dropped 5",
    ),
];

const BOTH: &[Case] = &[
    // Quiet: a notice.
    (
        "Problem warning",
        r#"quorate_problem,kind="slow_disk" 0 2"#,
        r#"quorate_problem,kind="huge_prefix" 1 1"#,
    ),
    (
        "Problem warning",
        r#"quorate_problem,kind="storage_repaired" 1"#,
        r#"quorate_problem,kind="storage_repaired" 0"#,
    ),
    (
        "Problem critical",
        r#"quorate_problem,kind="quota_full" 2 3"#,
        r#"quorate_problem,kind="quota_full" 2 2"#,
    ),
];

#[test]
fn every_rule_fires_on_its_fault_and_not_beside_it() {
    let Some(promtool) = peer("prometheus-2.42.0/usr/bin/promtool") else { return };
    let pattern = Regex::new(r"(?s)- alert: (\w+).*?severity: ([^\n]*)").unwrap();
    let severity = Regex::new("warning|critical").unwrap();
    for (job, prefix, cases) in [("etcd", "etcd", ETCD), ("zookeeper", "ZooKeeper", ZOOKEEPER)] {
        let rules = format!(
            "{}/../../packaging/helm/quorate/files/{job}-alerts.yml",
            env!("CARGO_MANIFEST_DIR")
        );
        let text = fs::read_to_string(&rules).unwrap();
        let shipped: BTreeSet<String> = pattern
            .captures_iter(&text)
            .flat_map(|found| {
                let severities = severity.find_iter(&found[2]);
                severities.map(|it| format!("{} {}", &found[1], it.as_str())).collect::<Vec<_>>()
            })
            .collect();
        let cases = [cases, BOTH].concat();
        assert_eq!(
            shipped,
            cases.iter().map(|(alert, ..)| format!("{prefix}{alert}")).collect(),
            "every rule needs a case"
        );

        let tests = cases.iter().map(|(alert, firing, quiet)| {
            rule_test(job, &format!("{prefix}{alert}"), firing, quiet)
        });
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(
            &file,
            json!({"rule_files": [rules], "tests": tests.collect::<Value>()}).to_string(),
        )
        .unwrap();
        let output =
            Command::new(&promtool).args(["test", "rules"]).arg(file.path()).output().unwrap();
        assert!(output.status.success(), "{}", stderr_text(&output));
    }
}

/// The chart replaces this matcher to restrict the rules to one release.
#[test]
fn every_selector_has_the_job_matcher() {
    let groupings = Regex::new(r"(without|by|on) ?\([^)]*\)").unwrap();
    let metric = Regex::new(r"\b(up|[a-z]+_\w+)\b[^(]").unwrap();
    let expression = Regex::new(r"(?s)expr: (.*?\n) +(for|labels):").unwrap();
    for job in ["etcd", "zookeeper"] {
        let path = format!(
            "{}/../../packaging/helm/quorate/files/{job}-alerts.yml",
            env!("CARGO_MANIFEST_DIR")
        );
        let text = fs::read_to_string(path).unwrap();
        let selector = Regex::new(&format!(r#"\w+\{{job=~"\.\*{job}\.\*"[^}}]*\}}"#)).unwrap();
        assert_eq!(expression.find_iter(&text).count(), text.matches("- alert: ").count());
        for found in expression.captures_iter(&text) {
            let rest = groupings.replace_all(&selector.replace_all(&found[1], ""), "").into_owned();
            assert!(!metric.is_match(&rest), "a metric lacks the matcher: {}", &found[1]);
        }
    }
}

/// The alert must fire for the faulty release, with its job and namespace, and for no other.
fn rule_test(product: &str, alert: &str, firing: &str, quiet: &str) -> Value {
    let releases = [("a", "one", firing), ("a", "two", quiet), ("b", "one", quiet)];
    let inputs = releases.iter().flat_map(|(release, namespace, series)| {
        input_series(&format!("{release}-{product}"), namespace, series)
    });
    let (name, severity) = alert.split_once(' ').unwrap();
    let alerts = format!(
        r#"group by (job, namespace) (ALERTS{{alertname="{name}",severity="{severity}",alertstate="firing"}})"#
    );
    let faulty = format!(r#"{{job="a-{product}-headless",namespace="one"}}"#);
    let expected = json!({"expr": alerts, "eval_time": "60m", "exp_samples": [{"labels": faulty, "value": 1}]});
    json!({"interval": "1m", "input_series": inputs.collect::<Value>(), "promql_expr_test": [expected]})
}

fn input_series(stateful_set: &str, namespace: &str, series: &str) -> Vec<Value> {
    // `METRIC<LIMIT` is a histogram whose observations are just below the limit.
    let expanded = match series.split_once('<') {
        Some((metric, limit)) => {
            format!(r#"{metric}_bucket,le="{limit}" 0+9; {metric}_bucket,le="+Inf" 0+9"#)
        }
        None => series.to_owned(),
    };
    let service = format!("{stateful_set}-headless");
    let release = &format!(
        r#"job="{service}",namespace="{namespace}",service="{service}",container="server",endpoint="metrics""#
    );
    let inputs = expanded.split("; ").flat_map(|series| {
        let (selector, values) = series.split_once(' ').unwrap();
        let (metric, labels) = selector.split_once(',').unwrap_or((selector, ""));
        values.split(' ').enumerate().map(move |(ordinal, value)| {
            // Where `instance` is relabeled to the pod's name, it repeats in other namespaces.
            let pod = format!("{stateful_set}-{ordinal}");
            let series = format!(
                r#"{metric}{{{release},instance="{pod}",pod="{pod}",node="{ordinal}",{labels}}}"#
            );
            let values = match value {
                _ if value.contains('|') => value.replace('x', "+0x").replace('|', " "),
                _ if value.contains('+') => format!("{value}x60"),
                _ => format!("{value}+0x60"),
            };
            json!({"series": series, "values": values})
        })
    });
    inputs.collect()
}
