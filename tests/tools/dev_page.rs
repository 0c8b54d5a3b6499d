//! HTTP-level tests of the `quorate dev` page and a member's status page, including unauthorized
//! access. The browser code is in `crates/common/runtime/src/page/browser`.

use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{
    Addresses, Cluster, Kind, free_ports, http_get, peer, quorate_binary, stderr_text, wait,
};
use crate::tools::dev::{Dev, base_port, base_port_of};
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

/// The page's address and access key.
struct Page {
    address: String,
    key: String,
}

impl Page {
    fn of(dev: &Dev) -> Page {
        let page = dev.ready["page"].as_str().expect("`page` is set");
        let (address, key) = page
            .strip_prefix("http://")
            .and_then(|page| page.split_once("/#"))
            .expect("page URL has a key");
        Page { address: address.to_owned(), key: key.to_owned() }
    }

    fn send(&self, request: &str) -> BufReader<TcpStream> {
        let mut stream = TcpStream::connect(&self.address).expect("connect to page");
        stream.set_read_timeout(Some(Duration::from_secs(20))).expect("set read timeout");
        stream.write_all(request.as_bytes()).expect("send request");
        BufReader::new(stream)
    }

    /// Sends a request and returns the full response.
    fn request(&self, method: &str, path: &str, headers: &str, body: &str) -> String {
        let host = if headers.contains("host: ") {
            String::new()
        } else {
            format!("host: {}\r\n", self.address)
        };
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\n{host}{headers}connection: close\r\ncontent-length: \
             {length}\r\n\r\n{body}"
        );
        let mut response = String::new();
        self.send(&request).read_to_string(&mut response).expect("read response");
        response
    }

    fn command(&self, command: &str) -> String {
        self.request("POST", "/order", &format!("x-quorate-key: {}\r\n", self.key), command)
    }

    /// Reads server-sent events until a view satisfies `is_wanted`.
    fn wait_for(&self, description: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let events = self.send(&format!("GET /events HTTP/1.1\r\nhost: {}\r\n\r\n", self.address));
        let views = events.lines().map_while(Result::ok).filter_map(|line| {
            let view = line.strip_prefix("data: ")?;
            Some(serde_json::from_str::<Value>(view).expect("valid JSON"))
        });
        views
            .take(2_000)
            .find(is_wanted)
            .unwrap_or_else(|| panic!("timed out waiting for {description}"))
    }
}

fn role<'a>(view: &'a Value, member: &str) -> &'a str {
    let members = view["members"].as_array().expect("`members` is an array");
    members
        .iter()
        .find(|found| found["name"] == member)
        .and_then(|member| member["role"].as_str())
        .unwrap_or_default()
}

#[test]
fn page_shows_cluster_and_executes_commands() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let dev = Dev::start(&dir.path().join("dev"), base_port(), &[]);
    let page = Page::of(&dev);
    assert!(page.request("GET", "/", "", "").contains("<title>Quorate</title>"));
    let leader = dev.ready["leader"].as_str().expect("`leader` is set");
    let view = page.wait_for("a leader", |view| role(view, leader) == "leader");
    assert_eq!(view["reigns"][0]["leader"], leader);

    assert!(page.command(r#"{"write":"from the page"}"#).starts_with("HTTP/1.1 204"));
    page.wait_for("the write", |view| {
        view["writes"][0]["failed"].is_null() && view["writes"][0]["took"].is_u64()
    });
    let other = ["m1", "m2", "m3"]
        .into_iter()
        .find(|name| *name != leader)
        .expect("cluster has a follower");
    page.command(&format!(r#"{{"pause":"{other}"}}"#));
    page.wait_for("the pause", |view| role(view, other) == "paused");
    page.command(&format!(r#"{{"continue":"{other}"}}"#));
    page.wait_for("the member to resume", |view| role(view, other) == "follower");
    page.command(r#"{"steady":true}"#);
    page.command(&format!(r#"{{"kill":"{leader}"}}"#));
    page.wait_for("a pending write", |view| {
        view["waiting"].as_array().is_some_and(|waiting| !waiting.is_empty())
    });
    let view = page.wait_for("a new leader", |view| {
        view["reigns"].as_array().is_some_and(|reigns| reigns.len() > 1)
    });
    assert_ne!(view["reigns"][1]["leader"], leader);
}

#[test]
fn page_shows_and_writes_to_ensemble() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let dev =
        Dev::start(&dir.path().join("dev"), base_port_of(3, &[0, 1, 707, 1707]), &["--zookeeper"]);
    let page = Page::of(&dev);
    page.command(r#"{"steady":true}"#);
    let written = |view: &Value| {
        view["writes"].as_array().is_some_and(|writes| {
            writes.iter().filter(|write| write["failed"].is_null()).count() > 1
        })
    };
    let view = page.wait_for("two writes", written);
    assert_eq!((&view["era"], &view["numbers"][1]), (&"epoch".into(), &"commit".into()));
    page.command(r#""add""#);
    page.wait_for("the command to be rejected", |view| {
        view["story"].to_string().contains("edit the configuration files instead")
    });
}

#[test]
fn added_member_omits_earlier_changes_and_stays_removed() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let dev = Dev::start(&dir.path().join("dev"), base_port_of(5, &[0, 1]), &[]);
    let page = Page::of(&dev);
    for member in ["m4", "m5"] {
        page.command(r#""add""#);
        let view = page.wait_for("a new voter", |view| {
            role(view, member) == "follower"
                && view["members"].as_array().is_some_and(|members| {
                    members.iter().all(|one| one["numbers"][1] == members[0]["numbers"][1])
                })
        });
        let members = view["members"].as_array().expect("`members` is an array");
        let url = members
            .last()
            .and_then(|member| member["client"].as_str())
            .expect("`client` is set")
            .to_owned();
        let status = http_get(&url, "/quorate/status").expect("fetch status");
        let status: Value =
            serde_json::from_str(status.split_once("\r\n\r\n").expect("response has a body").1)
                .expect("valid JSON");
        let id = status["id"].as_str().expect("`id` is set");
        let decisions = status["decisions"].as_array().expect("`decisions` is an array");
        let is_membership_change =
            |decision: &&Value| decision["event"]["kind"] == "membership_changed";
        assert!(
            decisions
                .iter()
                .filter(is_membership_change)
                .all(|decision| decision.to_string().contains(id)),
            "{status}"
        );
    }
    // Remove the member through the CLI instead of the page.
    let endpoints = dev.endpoints();
    let removal = Command::new(quorate_binary())
        .args(["member", "remove", "m5", "--endpoints", &endpoints])
        .output();
    let removal = removal.expect("run quorate");
    assert!(removal.status.success(), "{}", stderr_text(&removal));
    let is_down = |view: &Value| view["story"].to_string().contains("m5 is down");
    let view = page.wait_for("m5 to exit", is_down);
    assert_eq!(role(&view, "m5"), "removed", "{view}");
}

/// Partitions the leader and expects a new one. After the partition heals, the old leader must
/// follow.
fn check_leader_partition(dev: &Dev) {
    let page = Page::of(dev);
    let leader = dev.ready["leader"].as_str().expect("`leader` is set");
    let others: Vec<&str> = ["m1", "m2", "m3"].into_iter().filter(|name| *name != leader).collect();
    let links = |view: &Value, state: &str| {
        let links = view["links"].as_array().expect("`links` is an array");
        links.iter().filter(|link| link["state"] == state).count()
    };
    page.wait_for("all links to be up", |view| links(view, "up") == 3);
    for other in &others {
        page.command(&format!(r#"{{"cut":["{leader}","{other}"]}}"#));
    }
    let view = page
        .wait_for("a new leader", |view| others.iter().any(|other| role(view, other) == "leader"));
    assert_eq!((links(&view, "cut"), links(&view, "up")), (2, 1));
    // The partitioned leader is still running and responsive.
    assert!(!["down", "silent", ""].contains(&role(&view, leader)), "{view}");
    page.command(r#"{"write":"while the link is cut"}"#);
    page.wait_for("a write", |view| {
        view["writes"]
            .as_array()
            .is_some_and(|writes| writes.iter().any(|write| write["failed"].is_null()))
    });
    for other in &others {
        page.command(&format!(r#"{{"heal":["{other}","{leader}"]}}"#));
    }
    let is_healed = |view: &Value| {
        let leaders =
            ["m1", "m2", "m3"].into_iter().filter(|name| role(view, name) == "leader").count();
        leaders == 1 && role(view, leader) == "follower" && links(view, "up") == 3
    };
    page.wait_for("the partition to heal", is_healed);
}

#[test]
fn partitioned_etcd_leader_steps_down_and_rejoins() {
    let dir = tempfile::tempdir().expect("create temp dir");
    check_leader_partition(&Dev::start(&dir.path().join("dev"), base_port(), &[]));
}

#[test]
fn partitioned_zookeeper_leader_steps_down_and_rejoins() {
    let dir = tempfile::tempdir().expect("create temp dir");
    check_leader_partition(&Dev::start(
        &dir.path().join("dev"),
        base_port_of(3, &[0, 1, 707, 1707]),
        &["--zookeeper"],
    ));
}

/// The environment variable alone cannot partition a member. That also requires a pipe, which only
/// the parent process can provide.
#[test]
fn partition_requires_control_pipe() {
    let ports = free_ports(4);
    let addresses = Addresses::loopback(&ports);
    let cut = format!("127.0.0.1:{} 127.0.0.1:{}", ports[1], ports[3]);
    let mut cluster =
        Cluster::assemble(&[Kind::Quorate; 2], &addresses, &[], &[("QUORATE_DEV_CUT", &cut)]);
    cluster.members.iter_mut().for_each(|member| member.spawn());
    cluster.wait_healthy();
}

/// Fetches the current view from a member's status page.
pub fn view_at(url: &str) -> Option<Value> {
    let response = http_get(url, "/quorate/events")?;
    let (_, event) = response.split_once("data: ")?;
    serde_json::from_str(event.lines().next()?).ok()
}

/// Polls the status pages until each shows one leader and two followers or connected peers.
fn wait_for_settled_views(urls: &[String]) -> Vec<Value> {
    let mut views = Vec::new();
    wait("all pages to show one leader", || {
        views = urls.iter().filter_map(|url| view_at(url)).collect();
        let is_settled = |view: &Value| {
            let members = view["members"].as_array().expect("`members` is an array");
            let count = |roles: &[&str]| {
                members
                    .iter()
                    .filter(|member| roles.contains(&member["role"].as_str().unwrap_or_default()))
                    .count()
            };
            let logs = members.iter().filter(|member| member["numbers"][0] != "").count();
            let is_leader = view["title"].as_str().is_some_and(|title| {
                title.contains(view["reigns"][0]["leader"].as_str().unwrap_or("no leader"))
            });
            members.len() == 3
                && view["verdict"]["tolerates"] == 1
                && view["requests"][0]["per_second"].is_u64()
                && count(&["leader"]) == 1
                && count(&["follower", "connected"]) == 2
                && logs == if is_leader { 3 } else { 1 }
        };
        views.len() == urls.len() && views.iter().all(is_settled)
    });
    for url in urls {
        assert!(
            http_get(url, "/quorate/")
                .is_some_and(|response| response.contains("<title>Quorate</title>")),
            "{url}"
        );
        let redirect = http_get(url, "/quorate").expect("member responds").to_lowercase();
        assert!(
            redirect.starts_with("http/1.1 301") && redirect.contains("location: quorate/\r\n"),
            "{redirect}"
        );
        assert!(
            http_get(url, "/quorate/order")
                .is_some_and(|response| response.starts_with("HTTP/1.1 404")),
            "status page must be read-only"
        );
    }
    views
}

#[test]
fn status_page_shows_cluster_but_no_keys() {
    check_status_page(Kind::Quorate);
}

#[test]
fn status_page_shows_go_member() {
    if peer("etcd-3.5.16/etcd").is_some() {
        check_status_page(Kind::Go);
    }
}

fn check_status_page(third: Kind) {
    let cluster = Cluster::start_with(&[Kind::Quorate, Kind::Quorate, third], &[], &[]);
    let put = Command::new(quorate_binary())
        .args(["put", "secret-key", "secret-value", "--endpoints", &cluster.members[0].client])
        .output()
        .expect("run quorate");
    assert!(put.status.success(), "{}", stderr_text(&put));
    let urls: Vec<String> = cluster
        .members
        .iter()
        .filter(|member| member.kind == Kind::Quorate)
        .map(|member| member.client.clone())
        .collect();
    for view in wait_for_settled_views(&urls) {
        assert!(!view.to_string().contains("secret"), "{view}");
        let connected = view["links"]
            .as_array()
            .expect("`links` is an array")
            .iter()
            .filter(|link| link["state"] == "up")
            .count();
        assert_eq!(connected, 2, "{view}");
    }
}

#[test]
fn zookeeper_serves_status_page_on_metrics_port() {
    let mut ensemble = Ensemble::prepare(&[zookeeper::Kind::Quorate; 3], &Setup::default());
    let ports = free_ports(3);
    let membership: Vec<String> =
        ensemble.servers.iter().map(|server| server.line.clone()).collect();
    for (server, port) in ensemble.servers.iter_mut().zip(&ports) {
        let provider = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider".to_owned();
        let settings = [
            provider,
            "metricsProvider.httpHost=127.0.0.1".to_owned(),
            format!("metricsProvider.httpPort={port}"),
        ];
        server.set_membership(&[&membership[..], &settings].concat());
        server.spawn();
    }
    ensemble.wait_serving();
    wait_for_settled_views(
        &ports.iter().map(|port| format!("http://127.0.0.1:{port}")).collect::<Vec<_>>(),
    );
}

#[test]
fn unauthorized_clients_are_read_only() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let dev = Dev::start(&dir.path().join("dev"), base_port(), &["--members", "1"]);
    let page = Page::of(&dev);
    let kill = r#"{"kill":"m1"}"#;
    let key = format!("x-quorate-key: {}\r\n", page.key);
    for (headers, status, expected) in [
        (String::new(), 403, "missing or invalid access key"),
        ("x-quorate-key: 0\r\n".to_owned(), 403, "missing or invalid access key"),
        (
            format!("{key}origin: http://elsewhere.example\r\n"),
            403,
            "cross-origin commands are not allowed",
        ),
        (format!("{key}host: elsewhere.example\r\n"), 421, "invalid Host header: use 127.0.0.1"),
    ] {
        let response = page.request("POST", "/order", &headers, kill);
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(expected),
            "{headers}: {response}"
        );
    }
    let response = page.command("kill m1");
    assert!(
        response.starts_with("HTTP/1.1 400") && response.contains("invalid command"),
        "{response}"
    );
    assert!(!page.request("GET", "/", "", "").contains(&page.key), "page must not expose the key");
    assert_eq!(
        role(&page.wait_for("the member", |view| view["members"].is_array()), "m1"),
        "leader"
    );
}

#[test]
fn status_page_type_checks() {
    let Some(typescript) = peer("node-typescript/node_modules/typescript/bin/tsc") else { return };
    let page =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../common/runtime/src/page/browser/tsconfig.json");
    let output =
        Command::new("node").arg(typescript).args(["--project", page]).output().expect("run node");
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        stderr_text(&output)
    );
}
