//! Prometheus scrapes three members and evaluates etcd's alert rules. Every metric used by etcd's
//! dashboard must exist.

use crate::support::compare::{command, etcdctl};
use crate::support::prometheus::{self, Prometheus};
use crate::support::{Cluster, Kind, http_get, peer, wait};
use serde_json::json;
use std::io::Read;

/// Metrics used by the etcd mixin's alert rules, then by its dashboard.
const MIXIN_METRICS: [&str; 25] = [
    "etcd_network_peer_sent_failures_total",
    "etcd_server_has_leader",
    "etcd_server_leader_changes_seen_total",
    "grpc_server_handled_total{grpc_code=\"OK\"}",
    "grpc_server_handling_seconds_bucket{grpc_type=\"unary\"}",
    "etcd_network_peer_round_trip_time_seconds_bucket",
    "etcd_server_proposals_failed_total",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_server_quota_backend_bytes",
    "grpc_server_started_total{grpc_type=\"unary\"}",
    "grpc_server_started_total{grpc_service=\"etcdserverpb.Watch\",grpc_type=\"bidi_stream\"}",
    "grpc_server_handled_total{grpc_service=\"etcdserverpb.Watch\",grpc_type=\"bidi_stream\"}",
    "grpc_server_started_total{grpc_service=\"etcdserverpb.Lease\",grpc_type=\"bidi_stream\"}",
    "process_resident_memory_bytes",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_network_peer_received_bytes_total",
    "etcd_network_peer_sent_bytes_total",
    "etcd_server_proposals_pending",
    "etcd_server_proposals_committed_total",
    "etcd_server_proposals_applied_total",
    "process_start_time_seconds",
    "process_open_fds",
];

#[test]
fn etcd_alerts_fire_only_on_unhealthy_cluster() {
    let (Some(prometheus), Some(ctl)) = (prometheus::program(), peer("etcdctl-3.5.16/etcdctl"))
    else {
        return;
    };
    let flags = ["--quota-backend-bytes=1000000000", "--metrics=extensive"];
    let mut cluster = Cluster::start_with(&[Kind::Quorate; 3], &flags, &[]);
    let targets: Vec<String> =
        cluster.members.iter().map(|member| member.client.replace("http://", "")).collect();
    let prometheus = Prometheus::start(
        &prometheus,
        "etcd",
        json!([{"job_name": "etcd", "static_configs": [{"targets": targets}]}]),
    );
    for member in &cluster.members {
        let put = etcdctl(&ctl, &member.client, &["put", "key", "value"], "");
        assert_eq!(put.stdout, "OK\n", "{put}");
    }

    // A watch canceled by its client must not count as a failed request.
    for member in cluster.members.iter().flat_map(|member| [member; 5]) {
        let mut watch = command(&ctl, &member.client, &["watch", "key", "--rev=1"])
            .spawn()
            .expect("spawn etcdctl");
        let mut first = [0];
        watch.stdout.take().expect("piped").read_exact(&mut first).expect("read first event");
        watch.kill().expect("kill etcdctl");
        watch.wait().expect("wait for etcdctl");
    }

    wait("three members to be scraped", || prometheus.instance_count("up == 1") == 3);
    for metric in MIXIN_METRICS {
        wait(&format!("{metric} of all members"), || prometheus.instance_count(metric) == 3);
    }
    wait("every rule to be evaluated", || {
        let rules = prometheus.rules();
        !rules.is_empty() && rules.iter().all(|rule| rule["health"] != "unknown")
    });
    for rule in prometheus.rules() {
        assert_eq!(rule["health"], "ok", "{rule}");
    }
    assert_eq!(
        prometheus.firing_alerts(),
        Vec::<String>::new(),
        "no alert may fire on a healthy cluster"
    );

    let follower = (cluster.leader() + 1) % 3;
    cluster.members[follower].kill();
    wait("etcdMembersDown to fire", || {
        prometheus.firing_alerts().contains(&"etcdMembersDown".to_owned())
    });
    assert!(
        !prometheus.firing_alerts().contains(&"etcdInsufficientMembers".to_owned()),
        "two of three are a quorum"
    );

    let other = (follower + 1) % 3;
    cluster.members[other].kill();
    wait("etcdInsufficientMembers to fire", || {
        prometheus.firing_alerts().contains(&"etcdInsufficientMembers".to_owned())
    });
    wait("etcdNoLeader to fire", || {
        prometheus.firing_alerts().contains(&"etcdNoLeader".to_owned())
    });
    for rule in prometheus.rules() {
        assert_eq!(rule["health"], "ok", "{rule}");
    }
}

#[test]
fn feature_gate_metric_reports_effective_values() {
    let flags =
        ["--feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=false,FastLeaseKeepAlive=false"];
    let cluster = Cluster::start_with(&[Kind::Quorate], &flags, &[]);
    let text = http_get(&cluster.members[0].client, "/metrics").expect("GET /metrics");
    for (name, stage, value) in [
        ("InitialCorruptCheck", "ALPHA", 1),
        ("LeaseCheckpoint", "ALPHA", 0),
        ("FastLeaseKeepAlive", "BETA", 1),
    ] {
        assert!(
            text.contains(&format!(
                r#"etcd_server_feature_enabled{{name="{name}",stage="{stage}"}} {value}"#
            )),
            "{name}"
        );
    }
}
