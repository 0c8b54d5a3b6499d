//! Warnings and metrics for quotas.

use crate::support::zookeeper::client::{Client, PERSISTENT, create};
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use crate::support::{free_ports, http_get};
use znodes::{ErrorCode, WriteOp, limits_of, stats_of};

#[test]
fn exceeded_quotas_are_logged_and_exported() {
    check_reports(Kind::Quorate);
}

pub fn check_reports(kind: Kind) {
    let ensemble = Ensemble::start(&[kind]);
    let server = &ensemble.servers[0];
    let mut client = Client::new(server);
    create_with_quota(&mut client, "/app");
    assert_eq!(
        client.try_write(create("/app/a", 11, PERSISTENT)),
        ErrorCode::QuotaExceeded.number()
    );
    client.write(create("/app/a", 10, PERSISTENT));
    client.write(create("/app/b", 0, PERSISTENT));
    for details in ["count=3, softCountLimit=2", "bytes=11, hardByteLimit=10"] {
        assert!(
            server.log().contains(&format!("Quota exceeded: /app [current {details}]")),
            "{}",
            server.log()
        );
    }
    let names = ["count_limit", "count_usage", "bytes_limit", "bytes_usage", "exceeded_error"];
    assert_eq!(
        names.map(|name| server.metric(&format!("zk_app_quota_{name}_per_namespace")).expect(name)),
        ["2", "3", "10", "10", "1"]
    );
}

#[test]
fn unenforced_quota_is_counted_under_an_escaped_label() {
    let port = free_ports(1)[0];
    let provider = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let address = format!("metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={port}");
    let ensemble = Ensemble::start_with(
        &[Kind::Quorate],
        &Setup { settings: &["enforceQuota=false", provider, &address], ..Setup::default() },
    );
    let mut client = Client::new(&ensemble.servers[0]);
    create_with_quota(&mut client, "/a\"b");
    client.write(create("/a\"b/c", 11, PERSISTENT));
    let metrics = http_get(&format!("http://127.0.0.1:{port}"), "/metrics").expect("GET /metrics");
    assert!(
        metrics.contains(r#"quorate_quota_exceeded_warning_per_namespace{key="a\"b"} 1"#),
        "{metrics}"
    );

    client.write(WriteOp::Delete { path: limits_of("/a\"b"), version: -1 });
    let metrics = http_get(&format!("http://127.0.0.1:{port}"), "/metrics").expect("GET /metrics");
    let is_quota_sample = |line: &str| line.contains("quota_") && line.contains("_per_namespace{");
    assert!(!metrics.lines().any(is_quota_sample), "a deleted quota kept its label: {metrics}");
}

/// Creates a top-level node with a soft limit of two nodes and a hard limit of ten bytes.
fn create_with_quota(client: &mut Client, path: &str) {
    for node in
        [path.to_owned(), format!("/zookeeper/quota{path}"), limits_of(path), stats_of(path)]
    {
        client.write(create(&node, 0, PERSISTENT));
    }
    client.write(WriteOp::SetData {
        path: limits_of(path),
        data: Some("count=2,bytes=-1=;byteHardLimit=10".into()),
        version: -1,
    });
}
