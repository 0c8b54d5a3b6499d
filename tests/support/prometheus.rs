//! A real Prometheus that evaluates the shipped alert rules.

use super::{free_ports, peer};
use serde_json::{Value, json};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The path of Prometheus. If it is missing, reports the test as skipped.
pub fn program() -> Option<PathBuf> {
    peer("prometheus-2.42.0/usr/bin/prometheus")
}

/// Reads the alert rules or a dashboard.
pub fn chart_file(name: &str) -> String {
    fs::read_to_string(format!(
        "{}/../../packaging/helm/quorate/files/{name}",
        env!("CARGO_MANIFEST_DIR")
    ))
    .expect(name)
}

/// A Prometheus process. Killed on drop.
pub struct Prometheus {
    child: Child,
    url: String,
    _dir: tempfile::TempDir,
}

impl Prometheus {
    /// Starts Prometheus with the product's alert rules, with each `for` duration reduced to 1 s.
    pub fn start(program: &Path, product: &str, scrape_configs: Value) -> Prometheus {
        let dir = tempfile::tempdir().expect("create temp dir");
        let rules = chart_file(&format!("{product}-alerts.yml"));
        let fast_rules: Vec<&str> = rules
            .lines()
            .map(
                |line| {
                    if line.trim_start().starts_with("for: ") { "        for: 1s" } else { line }
                },
            )
            .collect();
        let write = |name: &str, text: String| {
            let path = dir.path().join(name);
            fs::write(&path, text).expect("write config file");
            path
        };
        let rules = write("rules.yml", fast_rules.join("\n"));
        let global = json!({"scrape_interval": "1s", "evaluation_interval": "1s"});
        let config =
            json!({"global": global, "rule_files": [rules], "scrape_configs": scrape_configs});
        let config = write("prometheus.yml", config.to_string());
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
    fn api_get(&self, path: &str) -> Option<Value> {
        let address = self.url.strip_prefix("http://")?;
        let mut stream = TcpStream::connect(address).ok()?;
        stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
        // HTTP/1.0 avoids chunked encoding.
        write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        let (_, body) = response.split_once("\r\n\r\n")?;
        let response: Value = serde_json::from_str(body).ok()?;
        (response["status"] == "success").then(|| response["data"].clone())
    }

    /// Returns the labels and value of each series of an instant query. Empty if the query fails.
    pub fn query(&self, query: &str) -> Vec<(Value, f64)> {
        let query: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let data = self.api_get(&format!("/api/v1/query?query={query}")).unwrap_or_default();
        let value = |series: &Value| {
            series["value"][1].as_str().and_then(|text| text.parse().ok()).expect("a sample value")
        };
        data["result"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|series| (series["metric"].clone(), value(series)))
            .collect()
    }

    /// Counts the members that export `metric`.
    pub fn instance_count(&self, metric: &str) -> usize {
        self.query(&format!("count by (instance) ({metric})")).len()
    }

    pub fn rules(&self) -> Vec<Value> {
        self.api_get("/api/v1/rules")
            .and_then(|rules| rules["groups"][0]["rules"].as_array().cloned())
            .unwrap_or_default()
    }

    pub fn firing_alerts(&self) -> Vec<String> {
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
