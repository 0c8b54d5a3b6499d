//! Runs every query of the Grafana dashboards on a real Prometheus that scrapes three members under
//! a light load.
//!
//! The targets have the labels of a ServiceMonitor. Prometheus scrapes them as three releases, and
//! the dashboard must show one.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::prometheus::{self, Prometheus, chart_file};
use crate::support::zookeeper::client::{Client, PERSISTENT, create, set};
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{Cluster, Kind, free_ports, quorate_binary, wait};
use regex::Regex;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// The name and namespace of each release. The dashboard shows the first.
const RELEASES: [(&str, &str); 3] = [("a", "one"), ("a", "two"), ("b", "one")];
/// Time for all queries to return data.
const DATA_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn every_query_of_the_etcd_dashboard_returns_data() {
    let Some(program) = prometheus::program() else { return };
    let (pki, pem) = certificate();
    let mut flags = ["cert", "key", "peer-cert", "peer-key"]
        .map(|name| format!("--{name}-file={pem}"))
        .to_vec();
    // A client certificate needs a port that uses it.
    flags.push("--listen-metrics-urls=https://127.0.0.1:0".to_owned());
    flags.extend([
        format!("--backup-url={}", pki.path("archive").display()),
        "--quota-backend-bytes=1000000000".to_owned(),
    ]);
    let mut cluster = Cluster::start_with(
        &[Kind::Quorate; 3],
        &flags.iter().map(String::as_str).collect::<Vec<_>>(),
        &[],
    );
    let targets: Vec<String> =
        cluster.endpoints().iter().map(|url| url.replace("http://", "")).collect();
    let dashboard = Dashboard::open(&program, "etcd", &targets);

    dashboard.check_queries(|| {
        for member in &cluster.members {
            for command in ["put key value", "get key", "get key --rev 1000000"] {
                quorate(&format!("{command} --endpoints {}", member.client));
            }
        }
    });
    dashboard.wait_for_value("Members up", 3.0);
    dashboard.wait_for_value("Quorum", 1.0);
    dashboard.wait_for_leader(|| cluster.leader());

    cluster.members[1..].iter_mut().for_each(|member| member.kill());
    dashboard.wait_for_value("Members up", 1.0);
    dashboard.wait_for_value("Quorum", 0.0);
}

#[test]
fn every_query_of_the_zookeeper_dashboard_returns_data() {
    let Some(program) = prometheus::program() else { return };
    let (pki, pem) = certificate();
    let settings = [
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        "metricsProvider.httpHost=127.0.0.1",
        "secureClientPortAddress=127.0.0.1",
        "ssl.clientAuth=none",
        "sslQuorum=true",
        &format!("ssl.keyStore.location={pem}"),
        &format!("ssl.quorum.keyStore.location={pem}"),
        &format!("ssl.quorum.trustStore.location={}", pki.path("ca.pem").display()),
        &format!("quorate.backup.url={}", pki.path("archive").display()),
    ];
    let mut ensemble = Ensemble::prepare(
        &[zookeeper::Kind::Quorate; 3],
        &Setup { settings: &settings, ..Setup::default() },
    );
    let mut targets = Vec::new();
    for (server, ports) in ensemble.servers.iter().zip(free_ports(6).chunks(2)) {
        let config = fs::read_to_string(&server.config).unwrap();
        fs::write(
            &server.config,
            format!(
                "{config}metricsProvider.httpPort={}\nsecureClientPort={}\n",
                ports[0], ports[1]
            ),
        )
        .unwrap();
        targets.push(format!("127.0.0.1:{}", ports[0]));
    }
    ensemble.respawn_all();
    let dashboard = Dashboard::open(&program, "zookeeper", &targets);

    let mut clients: Vec<Client> = ensemble.servers.iter().map(Client::new).collect();
    for path in ["/app", "/zookeeper/quota/app"] {
        clients[0].write(create(path, 10, PERSISTENT));
    }
    for (node, data) in [("limits", "count=10,bytes=1000"), ("stats", "count=0,bytes=0")] {
        assert!(quorate(&format!(
            "zk --servers {} create /zookeeper/quota/app/zookeeper_{node} {data}",
            ensemble.hosts()
        )));
    }
    dashboard.check_queries(|| {
        for client in &mut clients {
            client.write(set("/app"));
            client.version("/app");
        }
    });
    dashboard.wait_for_value("Servers up", 3.0);
    dashboard.wait_for_value("Quorum", 1.0);
    dashboard.wait_for_value("Followers missing", 0.0);
    dashboard.wait_for_leader(|| ensemble.leader());

    ensemble.servers[1..].iter_mut().for_each(|server| server.kill());
    dashboard.wait_for_value("Servers up", 1.0);
    dashboard.wait_for_value("Quorum", 0.0);
    let prometheus = &dashboard.prometheus;
    wait("ZooKeeperNoLeader to fire", || {
        prometheus.firing_alerts().contains(&"ZooKeeperNoLeader".to_owned())
    });
    // The rule depends on this if the other pods are no targets.
    wait("the survivor to report that it looks for a leader", || {
        prometheus.instance_count("looking_count > 0") == 1
    });
    prometheus.rules().iter().for_each(|rule| assert_eq!(rule["health"], "ok", "{rule}"));
}

struct Dashboard {
    model: Value,
    prometheus: Prometheus,
    /// The StatefulSet of the selected release.
    name: String,
}

impl Dashboard {
    fn open(program: &Path, product: &str, targets: &[String]) -> Dashboard {
        let jobs = RELEASES.map(|(release, namespace)| {
            let service = format!("{release}-{product}-headless");
            let pods = targets.iter().enumerate().map(|(ordinal, target)| {
                let labels = json!({
                    "job": service, "namespace": namespace, "service": service, "pod": format!("{release}-{product}-{ordinal}"),
                    "container": product, "endpoint": "metrics",
                });
                json!({"targets": [target], "labels": labels})
            });
            json!({"job_name": format!("{namespace}/{release}"), "static_configs": pods.collect::<Value>()})
        });
        Dashboard {
            model: serde_json::from_str(&chart_file(&format!("{product}-dashboard.json")))
                .expect("valid JSON"),
            prometheus: Prometheus::start(program, product, json!(jobs)),
            name: format!("{}-{product}", RELEASES[0].0),
        }
    }

    /// Repeats `load` until every query has returned data.
    fn check_queries(&self, mut load: impl FnMut()) {
        let selector = Regex::new(r"\w+\{[^}]*\}").unwrap();
        let mut pending = Vec::new();
        for panel in self.panels() {
            assert_eq!(panel["datasource"]["uid"], "${datasource}", "{panel}");
            for target in panel["targets"].as_array().expect("a panel has queries") {
                let query = target["expr"].as_str().unwrap();
                let legend = target["legendFormat"].as_str().unwrap();
                pending.push((query, legend));
                // An `or` would hide a misspelled metric.
                for found in selector.find_iter(query).map(|found| found.as_str()) {
                    assert!(
                        found.contains(r#"{job="$cluster", namespace="$namespace""#),
                        "{found} mixes clusters"
                    );
                    pending.push((found, ""));
                }
            }
        }
        assert!(!pending.is_empty());
        let start = Instant::now();
        while !pending.is_empty() {
            let results = || {
                pending
                    .iter()
                    .map(|(query, _)| format!("{query}: {:?}\n", self.query(query)))
                    .collect::<String>()
            };
            assert!(
                start.elapsed() < DATA_TIMEOUT,
                "these queries have no usable result:\n{}",
                results()
            );
            load();
            pending.retain(|(query, legend)| !is_usable(&self.query(query), legend));
            std::thread::sleep(Duration::from_millis(200)); // rate limit, not synchronization
        }
        self.check_variable(
            "cluster",
            &[&format!("{}-headless", self.name), &format!("b{}-headless", &self.name[1..])],
        );
        self.check_variable("namespace", &["one", "two"]);
    }

    /// Evaluates Grafana's `label_values(SELECTOR, LABEL)`.
    fn check_variable(&self, name: &str, expected: &[&str]) {
        let variable = self.model["templating"]["list"]
            .as_array()
            .unwrap()
            .iter()
            .find(|variable| variable["name"] == name);
        let arguments =
            variable.expect(name)["query"].as_str().unwrap().strip_prefix("label_values(").unwrap();
        let (selector, label) = arguments.trim_end_matches(')').rsplit_once(", ").unwrap();
        wait(&format!("${name} to offer {expected:?}"), || {
            let series = self.query(&format!("group by ({label}) ({selector})"));
            let mut values: Vec<&str> =
                series.iter().filter_map(|(labels, _)| labels[label].as_str()).collect();
            values.sort_unstable();
            values == expected
        });
    }

    fn wait_for_value(&self, title: &str, expected: f64) {
        wait(
            &format!("{title:?} to show {expected}"),
            || matches!(self.stat(title)[..], [(_, value)] if value == expected),
        );
    }

    fn wait_for_leader(&self, leader: impl Fn() -> usize) {
        let is_leader = |labels: &Value| labels["pod"] == format!("{}-{}", self.name, leader());
        wait(
            "the dashboard to name the leader",
            || matches!(&self.stat("Leader")[..], [(labels, _)] if is_leader(labels)),
        );
    }

    fn stat(&self, title: &str) -> Vec<(Value, f64)> {
        let panel = self.panels().find(|panel| panel["title"] == title).expect(title);
        self.query(panel["targets"][0]["expr"].as_str().unwrap())
    }

    fn panels(&self) -> impl Iterator<Item = &Value> {
        let top_level = self.model["panels"].as_array().expect("a dashboard has panels").iter();
        // A collapsed row contains its panels.
        let all = top_level
            .flat_map(|panel| panel["panels"].as_array().into_iter().flatten().chain([panel]));
        all.filter(|panel| panel["type"] != "row")
    }

    /// Substitutes the variables, as Grafana does.
    fn query(&self, query: &str) -> Vec<(Value, f64)> {
        let query = query
            .replace("$cluster", &format!("{}-headless", self.name))
            .replace("$namespace", RELEASES[0].1);
        self.prometheus.query(&query.replace("$__rate_interval", "1m"))
    }
}

/// Whether there are series, and each has a finite value and the labels that the legend names.
fn is_usable(series: &[(Value, f64)], legend: &str) -> bool {
    let names = || legend.split("{{").skip(1).filter_map(|rest| Some(rest.split_once("}}")?.0));
    !series.is_empty()
        && series.iter().all(|(labels, value)| {
            value.is_finite() && names().all(|name| labels[name].is_string())
        })
}

/// Returns a CA, and the path of a file with a member's key and certificate.
fn certificate() -> (Pki, String) {
    let pki = Pki::new("authority", ECDSA);
    pki.issue("member", "member", MEMBER, "90");
    let pem = pki.path("member.pem");
    fs::write(
        &pem,
        ["member.key", "member.crt"].map(|name| fs::read(pki.path(name)).unwrap()).concat(),
    )
    .unwrap();
    fs::copy(pki.path("ca.crt"), pki.path("ca.pem")).unwrap();
    (pki, pem.display().to_string())
}

fn quorate(arguments: &str) -> bool {
    Command::new(quorate_binary()).args(arguments.split(' ')).output().unwrap().status.success()
}
