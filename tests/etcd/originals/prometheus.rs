//! Prometheus scrapes three members and evaluates etcd's alert rules. Every metric used by etcd's dashboard must exist.

use crate::support::compare::{command, etcdctl};
use crate::support::{Cluster, Kind, free_ports, http_get, peer, wait};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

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

/// A Prometheus process that scrapes a cluster. Killed on drop.
struct Prometheus {
    child: Child,
    url: String,
    _dir: tempfile::TempDir,
}

impl Prometheus {
    /// Starts Prometheus with the shipped alert rules, with each `for` duration reduced to 1 s.
    fn start(program: &std::path::Path, cluster: &Cluster) -> Prometheus {
        let dir = tempfile::tempdir().expect("create temp dir");
        let rules = include_str!("../../../docs/prometheus/etcd-alerts.yml");
        let fast_rules: Vec<&str> =
            rules.lines().map(|line| if line.trim_start().starts_with("for: ") { "        for: 1s" } else { line }).collect();
        let write = |name: &str, text: String| {
            let path = dir.path().join(name);
            fs::write(&path, text).expect("write config file");
            path
        };
        let rules = write("rules.yml", fast_rules.join("\n"));
        let targets: Vec<String> = cluster.members.iter().map(|member| member.client.replace("http://", "")).collect();
        let config = format!(
            "global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\n\
             rule_files: [{rules:?}]\n\
             scrape_configs:\n  - job_name: etcd\n    static_configs: [{{ targets: {targets:?} }}]\n"
        );
        let config = write("prometheus.yml", config);
        let url = format!("http://127.0.0.1:{}", free_ports(1)[0]);
        let child = Command::new(program)
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.tsdb.path={}", dir.path().join("data").display()))
            .arg(format!("--web.listen-address={}", url.replace("http://", "")))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(fs::File::create(dir.path().join("log")).expect("create log file"))
            .spawn()
            .expect("spawn Prometheus");
        Prometheus { child, url, _dir: dir }
    }

    /// Returns the `data` field of an API response, or `None` if the request fails.
    fn api_get(&self, path: &str) -> Option<serde_json::Value> {
        let address = self.url.strip_prefix("http://")?;
        let mut stream = TcpStream::connect(address).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
        // HTTP/1.0 avoids chunked encoding.
        write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        let (_, body) = response.split_once("\r\n\r\n")?;
        let response: serde_json::Value = serde_json::from_str(body).ok()?;
        (response["status"] == "success").then(|| response["data"].clone())
    }

    /// Counts the members that export `metric`.
    fn instance_count(&self, metric: &str) -> u64 {
        let query: String = format!("count(count by (instance) ({metric}))").bytes().map(|byte| format!("%{byte:02x}")).collect();
        let data = self.api_get(&format!("/api/v1/query?query={query}"));
        data.and_then(|data| data["result"][0]["value"][1].as_str()?.parse().ok()).unwrap_or(0)
    }

    fn rules(&self) -> Vec<serde_json::Value> {
        self.api_get("/api/v1/rules").and_then(|rules| rules["groups"][0]["rules"].as_array().cloned()).unwrap_or_default()
    }

    fn firing_alerts(&self) -> Vec<String> {
        let rules = self.rules();
        let mut firing_alerts: Vec<String> = rules
            .iter()
            .filter(|rule| rule["state"] == "firing")
            .filter_map(|rule| Some(rule["name"].as_str()?.to_owned()))
            .collect();
        firing_alerts.dedup();
        firing_alerts
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn etcd_alerts_fire_only_on_unhealthy_cluster() {
    let (Some(prometheus), Some(ctl)) = (peer("prometheus-2.42.0/usr/bin/prometheus"), peer("etcdctl-3.5.16/etcdctl")) else {
        return;
    };
    let flags = ["--quota-backend-bytes=1000000000", "--metrics=extensive"];
    let mut cluster = Cluster::start_with(&[Kind::Quorate; 3], &flags, &[]);
    let prometheus = Prometheus::start(&prometheus, &cluster);
    for member in &cluster.members {
        let put = etcdctl(&ctl, &member.client, &["put", "key", "value"], "");
        assert_eq!(put.stdout, "OK\n", "{put}");
    }

    // A watch canceled by its client must not count as a failed request.
    for member in cluster.members.iter().flat_map(|member| [member; 5]) {
        let mut watch = command(&ctl, &member.client, &["watch", "key", "--rev=1"]).spawn().expect("spawn etcdctl");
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
        rules.len() == 23 && rules.iter().all(|rule| rule["health"] != "unknown")
    });
    for rule in prometheus.rules() {
        assert_eq!(rule["health"], "ok", "{rule}");
    }
    assert_eq!(prometheus.firing_alerts(), Vec::<String>::new(), "no alert may fire on a healthy cluster");

    let follower = (cluster.leader() + 1) % 3;
    cluster.members[follower].kill();
    wait("etcdMembersDown to fire", || prometheus.firing_alerts().contains(&"etcdMembersDown".to_owned()));
    assert!(!prometheus.firing_alerts().contains(&"etcdInsufficientMembers".to_owned()), "two of three are a quorum");

    let other = (follower + 1) % 3;
    cluster.members[other].kill();
    wait("etcdInsufficientMembers to fire", || prometheus.firing_alerts().contains(&"etcdInsufficientMembers".to_owned()));
    wait("etcdNoLeader to fire", || prometheus.firing_alerts().contains(&"etcdNoLeader".to_owned()));
    for rule in prometheus.rules() {
        assert_eq!(rule["health"], "ok", "{rule}");
    }
}

#[test]
fn feature_gate_metric_reports_effective_values() {
    let flags = ["--feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=false,FastLeaseKeepAlive=false"];
    let cluster = Cluster::start_with(&[Kind::Quorate], &flags, &[]);
    let text = http_get(&cluster.members[0].client, "/metrics").expect("GET /metrics");
    for (name, stage, value) in
        [("InitialCorruptCheck", "ALPHA", 1), ("LeaseCheckpoint", "ALPHA", 0), ("FastLeaseKeepAlive", "BETA", 1)]
    {
        assert!(text.contains(&format!(r#"etcd_server_feature_enabled{{name="{name}",stage="{stage}"}} {value}"#)), "{name}");
    }
}
