//! Evaluates every shipped alert rule on series from real members, through compactions and a
//! rolling restart.
//!
//! Each scrape stands for one minute, so `promtool` applies the rules' own windows and durations.
//! The latency alerts depend on the machine, so they may fire unless it is known to be idle.

use crate::support::prometheus::chart_file;
use crate::support::zookeeper::client::{Client, PERSISTENT, create, set};
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{
    Cluster, Kind, free_ports, http_get, peer, quorate_binary, signal, stderr_text, wait,
};
use regex::Regex;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

const PROMTOOL: &str = "prometheus-2.42.0/usr/bin/promtool";
const MINUTES: usize = 40;
/// The minutes of a rolling restart in its worst order: each one stops the leader.
const RESTARTS: [usize; 3] = [16, 18, 20];
/// Duration of the final outage of one member, in minutes.
const OUTAGE_MINUTES: usize = 7;
/// The problems and alerts that a busy or full test machine rightly causes.
const MACHINE_PROBLEMS: [&str; 4] = ["slow_disk", "disk_stalled", "slow_link", "disk_low"];
const MACHINE_ALERTS: &str = ".*(Slow|Durations|RequestsWait).*";

/// `cargo xtask prove diagnosis` sets this variable.
fn is_machine_idle() -> bool {
    std::env::var_os("QUORATE_TEST_IDLE_MACHINE").is_some()
}

#[test]
fn no_etcd_alert_fires_on_a_healthy_cluster() {
    let Some(promtool) = peer(PROMTOOL) else { return };
    let flags = ["--quota-backend-bytes=3000000", "--metrics=extensive", "--audit-log-path=stderr"];
    let mut cluster = Cluster::start_with(&[Kind::Quorate; 3], &flags, &[]);
    let mut recording = Recording::new("etcd", cluster.endpoints());
    let endpoints = cluster.endpoints().join(",");
    let quorate = |arguments: &[&str]| {
        let mut command = Command::new(quorate_binary());
        command.args(arguments).args(["--endpoints", &endpoints]).stdout(Stdio::null());
        command
    };
    let run = |arguments: &[&str]| assert!(quorate(arguments).status().unwrap().success());

    // Like Kubernetes: a database of constant size, and a compaction every five minutes.
    let value = "x".repeat(100_000);
    (0..6).for_each(|key| run(&["put", &key.to_string(), &value]));
    for minute in 0..MINUTES {
        let mut watch = quorate(&["watch", "", "--prefix"]).stderr(Stdio::null()).spawn().unwrap();
        run(&["put", &(minute % 6).to_string(), &value]);
        if minute % 5 == 4 {
            run(&["compaction", "--physical", &(minute + 8).to_string()]);
        }
        if RESTARTS.contains(&minute) {
            let leader = cluster.leader();
            signal(cluster.members[leader].pid(), Signal::TERM);
            wait("the member to stop", || cluster.members[leader].has_exited());
            recording.scrape();
            cluster.respawn_all();
        }
        watch.kill().unwrap();
        watch.wait().unwrap();
        recording.scrape_when_settled();
    }

    let follower = (cluster.leader() + 1) % 3;
    cluster.members[follower].kill();
    recording.check(&promtool, "etcdProblem");
}

#[test]
fn no_zookeeper_alert_fires_on_a_healthy_ensemble() {
    let Some(promtool) = peer(PROMTOOL) else { return };
    let settings = ["snapCount=10", "audit.enable=true"];
    let setup = Setup { observers: 1, settings: &settings, ..Setup::default() };
    let mut ensemble = Ensemble::prepare(&[zookeeper::Kind::Quorate; 4], &setup);
    let ports = free_ports(4);
    for (server, port) in ensemble.servers.iter().zip(&ports) {
        let config = fs::read_to_string(&server.config).unwrap();
        fs::write(&server.config, config + &zookeeper::prometheus_settings(*port)).unwrap();
    }
    ensemble.respawn_all();
    let urls = ports.iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
    let mut recording = Recording::new("zookeeper", urls);

    Client::new(&ensemble.servers[0]).write(create("/app", 10, PERSISTENT));
    for minute in 0..MINUTES {
        Client::new(&ensemble.servers[minute % 4]).write(set("/app"));
        if RESTARTS.contains(&minute) {
            let leader = ensemble.leader();
            ensemble.servers[leader].terminate();
            recording.scrape();
            ensemble.respawn_all();
        }
        recording.scrape_when_settled();
    }

    let follower = (ensemble.leader() + 1) % 3;
    ensemble.servers[follower].kill();
    recording.check(&promtool, "ZooKeeperProblem");
}

/// The samples of the metrics that a product's rules use.
struct Recording {
    product: &'static str,
    urls: Vec<String>,
    metrics: BTreeSet<String>,
    /// Each maps a series to its value.
    scrapes: Vec<BTreeMap<String, String>>,
}

impl Recording {
    fn new(product: &'static str, urls: Vec<String>) -> Recording {
        let rules = chart_file(&format!("{product}-alerts.yml"));
        let selector = Regex::new(r"(\w+)\{job").unwrap();
        let metrics = selector.captures_iter(&rules).map(|found| found[1].to_owned()).collect();
        Recording { product, urls, metrics, scrapes: Vec::new() }
    }

    fn scrape(&mut self) {
        self.scrapes.push(self.samples());
    }

    /// The verdict remembers some seconds of real time, which would stand for many minutes here.
    fn scrape_when_settled(&mut self) {
        self.scrape_when("the verdict to settle", |problems| problems.is_empty());
    }

    /// The condition receives the series of the warnings and the critical problems.
    fn scrape_when(&mut self, what: &str, condition: impl Fn(&[&String]) -> bool) {
        let mut samples = BTreeMap::new();
        let mut printed = String::new();
        wait(what, || {
            samples = self.samples();
            let problems = samples.iter().filter(|(series, value)| {
                series.starts_with("quorate_problem") && matches!(value.as_str(), "2" | "3")
            });
            let problems: Vec<&String> = problems.map(|(series, _)| series).collect();

            let text = format!("minute {}: {problems:?}", self.scrapes.len());
            if text != printed {
                println!("{text}");
                printed = text;
            }
            condition(&problems)
        });
        self.scrapes.push(samples);
    }

    fn samples(&self) -> BTreeMap<String, String> {
        let mut samples = BTreeMap::new();
        for (index, url) in self.urls.iter().enumerate() {
            let text = http_get(url, "/metrics").filter(|text| text.starts_with("HTTP/1.1 200"));
            let up = format!("up {}", u8::from(text.is_some()));
            for line in text.unwrap_or_default().lines().chain([up.as_str()]) {
                let Some((series, value)) = line.rsplit_once(' ') else { continue };
                let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
                let is_ignored =
                    !is_machine_idle() && MACHINE_PROBLEMS.iter().any(|kind| labels.contains(kind));
                if self.metrics.contains(name) && !is_ignored {
                    let target = format!(r#"job="{}",instance="{index}""#, self.product);
                    samples.insert(format!("{name}{{{target},{labels}"), value.to_owned());
                }
            }
        }
        samples
    }

    /// No alert has fired so far. A member has just been killed, for which `alert` must fire.
    fn check(mut self, promtool: &Path, alert: &str) {
        let healthy_minutes = self.scrapes.len() - 1;
        for _ in 0..OUTAGE_MINUTES {
            self.scrape_when("the verdict to miss the member", |problems| {
                problems.iter().any(|series| series.contains("member_down"))
            });
        }

        let all: BTreeSet<&String> = self.scrapes.iter().flat_map(BTreeMap::keys).collect();
        for name in &self.metrics {
            let is_exported = all.iter().any(|series| series.starts_with(&format!("{name}{{")));
            assert!(is_exported, "no member exports {name}, so its rule is not tested");
        }
        let inputs = all.iter().map(|series| {
            let values = self
                .scrapes
                .iter()
                .map(|scrape| scrape.get(*series).map_or("stale", |value| value));
            json!({"series": series, "values": values.collect::<Vec<_>>().join(" ")})
        });

        let ignored = if is_machine_idle() { "" } else { MACHINE_ALERTS };
        let fired =
            format!(r#"max_over_time(ALERTS{{alertstate="firing",alertname!~"{ignored}"}}[1d])"#);
        let firing =
            r#"group by (alertname, severity) (ALERTS{alertstate="firing",kind="member_down"})"#;
        let expected = format!(r#"{{alertname="{alert}",severity="warning"}}"#);
        let test = json!({"interval": "1m", "input_series": inputs.collect::<Value>(), "promql_expr_test": [
            {"expr": fired, "eval_time": format!("{healthy_minutes}m"), "exp_samples": []},
            {"expr": firing, "eval_time": format!("{}m", self.scrapes.len() - 1), "exp_samples": [{"labels": expected, "value": 1}]},
        ]});

        let dir = tempfile::tempdir().unwrap();
        let [rules, tests] = ["rules.yml", "tests.yml"].map(|name| dir.path().join(name));
        fs::write(&rules, chart_file(&format!("{}-alerts.yml", self.product))).unwrap();
        fs::write(&tests, json!({"rule_files": [rules], "tests": [test]}).to_string()).unwrap();
        let output = Command::new(promtool).args(["test", "rules"]).arg(tests).output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(output.status.success(), "{stdout}{}", stderr_text(&output));
    }
}
