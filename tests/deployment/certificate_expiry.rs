//! A server reports its own expiring certificates in the log, in `quorate check` and in a metric.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{Cluster, Kind, free_ports, http_get, quorate_binary, stderr_text};
use std::fs;
use std::process::Command;
use std::time::UNIX_EPOCH;

const METRIC: &str = "quorate_client_certificate_expiry_timestamp_seconds";
/// Certificate lifetime in days, and the expected warning.
const CASES: [(i64, Option<&str>); 3] =
    [(-1, Some("own.pem expired on")), (3, Some("own.pem expires on")), (90, None)];

fn issue(pki: &Pki, days: i64) -> String {
    pki.issue("own", "own", MEMBER, &days.to_string());
    fs::write(
        pki.path("own.pem"),
        ["own.key", "own.crt"].map(|name| fs::read(pki.path(name)).unwrap()).concat(),
    )
    .unwrap();
    pki.path("own.pem").display().to_string()
}

fn check(arguments: &[&str]) -> String {
    let output = Command::new(quorate_binary()).arg("check").args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", stderr_text(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn days_until(timestamp: &str) -> i64 {
    ((timestamp.trim().parse::<f64>().unwrap() - UNIX_EPOCH.elapsed().unwrap().as_secs_f64())
        / 86400.0)
        .round() as i64
}

#[test]
fn etcd_member_reports_expiry() {
    let pki = Pki::new("authority", ECDSA);
    for (days, warning) in CASES {
        let pem = issue(&pki, days);
        let [certificate, key] = ["cert", "key"].map(|kind| format!("--{kind}-file={pem}"));
        let secure_port = format!("--listen-metrics-urls=https://127.0.0.1:{}", free_ports(1)[0]);
        let cluster =
            Cluster::start_with(&[Kind::Quorate], &[&certificate, &key, &secure_port], &[]);
        let member = &cluster.members[0];
        let text = warning.unwrap_or("own.pem expire");
        assert_eq!(
            [
                member.log_contains(&[text]),
                check(&["--", &certificate, &key, &secure_port]).contains(text)
            ],
            [warning.is_some(); 2],
            "{days} days"
        );
        let metrics = http_get(&member.client, "/metrics").unwrap();
        assert_eq!(
            metrics.lines().find_map(|line| line.strip_prefix(METRIC)).map(days_until),
            Some(days)
        );
    }
}

#[test]
fn zookeeper_server_reports_expiry() {
    let pki = Pki::new("authority", ECDSA);
    for (days, warning) in CASES {
        let port = format!("secureClientPort={}", free_ports(1)[0]);
        let store = format!("ssl.keyStore.location={}", issue(&pki, days));
        let settings = [&port, &store, "ssl.clientAuth=none", "secureClientPortAddress=127.0.0.1"];
        let ensemble = Ensemble::start_with(
            &[zookeeper::Kind::Quorate],
            &Setup { settings: &settings, ..Setup::default() },
        );
        let server = &ensemble.servers[0];
        let text = warning.unwrap_or("own.pem expire");
        let checked = check(&[server.config.to_str().unwrap()]);
        assert_eq!(
            [server.log().contains(text), checked.contains(text)],
            [warning.is_some(); 2],
            "{days} days"
        );
        assert_eq!(server.metric(&format!("zk_{METRIC}")).as_deref().map(days_until), Some(days));
    }
}
