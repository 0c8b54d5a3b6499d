//! `quorate top`, `quorate zk top`, and the names in the verdict.

use crate::support::zookeeper::client::{Client, PERSISTENT, acl, create, get};
use crate::support::zookeeper::{self, Ensemble, admin};
use crate::support::{Cluster, Kind, free_ports, http_get, quorate_binary, stderr_text, wait};
use serde_json::Value;
use std::process::{Command, Output};
use znodes::WriteOp;

#[test]
fn etcd_names_keys_and_clients_only_to_root() {
    let metrics_port = free_ports(1)[0];
    let metrics = format!("--listen-metrics-urls=http://127.0.0.1:{metrics_port}");
    let cluster = Cluster::start_with(
        &[Kind::Quorate],
        &["--quota-backend-bytes=2000000", "--bcrypt-cost=4", &metrics],
        &[],
    );
    let endpoint = &cluster.endpoints()[0];
    let run = |line: &str| quorate(&format!("{line} --endpoints {endpoint}"));
    for key in ["events/a", "events/b"].repeat(3).into_iter().chain(["pods/a"]) {
        stdout(run(&format!("put /registry/{key} {}", "v".repeat(100_000))));
    }
    let report = json(run("top -w json"));
    let largest = &report["space"]["prefixes"][0];
    let load = &report["members"][0]["load"];
    assert!(
        largest["prefix"] == "/registry/events/"
            && largest["keys"] == 2
            && largest["history_bytes"] == 400_284,
        "{report}"
    );
    assert!(
        load["prefixes"][0]["prefix"] == "/registry/events/"
            && load["prefixes"][0]["requests"] == 6,
        "{report}"
    );
    assert_eq!(load["hosts"][0]["client"], "127.0.0.1");
    assert_eq!(json(run("top /registry/pods/ --space -w json"))["space"]["total"]["keys"], 1);
    assert!(stderr_text(&run(&format!("top {}", "k".repeat(300)))).contains("shorten the prefix"));

    let port = endpoint.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
    assert_eq!(
        [post(port, ""), post(port, "Origin: http://localhost\r\n"), post(metrics_port, "")],
        [200, 403, 404]
    );
    for line in ["user add root:r", "user add app:a", "auth enable"] {
        stdout(run(line));
    }
    assert_eq!(post(port, ""), 403);
    assert!(stderr_text(&run("top --user app:a")).contains("root role"));
    wait("the prefix's name", || {
        stdout(run("status --user root:r")).contains("prefix /registry/events/ takes")
    });
    wait("the anonymous notice", || {
        stdout(run("status --user app:a")).contains("one prefix takes")
    });
    for route in ["/quorate/facts", "/quorate/events", "/quorate/status"] {
        assert!(!http_get(endpoint, route).expect(route).contains("registry"), "{route}");
    }
}

#[test]
fn zookeeper_covers_all_servers_and_respects_acls() {
    let ensemble = Ensemble::start(&[zookeeper::Kind::Quorate; 2]);
    let run = |line: &str| quorate(&format!("zk {line} --servers {}", ensemble.hosts()));
    let mut owner = Client::new(&ensemble.servers[1]);
    owner.authenticate("digest", "secret-without-user");
    owner.authenticate("digest", "owner:o");
    for (path, bytes) in [("/app", 0), ("/app/secret", 9_000)] {
        owner.write(create(path, bytes, PERSISTENT));
    }
    let restrict =
        |path: &str| WriteOp::SetAcl { path: path.to_owned(), acl: acl("auth", ""), version: -1 };
    owner.write(restrict("/app"));
    (100..120).for_each(|xid| drop(owner.request(get(xid, "/app/secret"))));

    let report = json(run("top --json --digest owner:o"));
    let load = &report["members"][1]["load"];
    assert!(
        report["space"]["prefixes"][0]["prefix"] == "/app/secret"
            && load["clients"][0]["user"] == "owner",
        "{report}"
    );
    assert!(
        load["prefixes"][0]["prefix"] == "/app/secret" && load["prefixes"][0]["requests"] == 21,
        "{report}"
    );
    for line in ["top", "top --digest admin:a"] {
        assert!(
            stderr_text(&run(line)).contains("not authorized"),
            "an open root is not sufficient for {line}"
        );
    }
    stdout(run("top --digest super:super"));

    owner.authenticate("digest", "admin:a");
    owner.write(restrict("/"));
    let redacted = json(run("top --json --digest admin:a"));
    assert!(
        redacted["space"]["prefixes"][0]["prefix"] == "/app"
            && !redacted.to_string().contains("secret"),
        "{redacted}"
    );
    for path in ["/app", "/app/secret", "/app/missing"] {
        assert!(
            stderr_text(&run(&format!("top {path} --digest admin:a"))).contains("not authorized"),
            "{path}"
        );
    }

    assert!(stderr_text(&run("top")).contains("not authorized"));
    let headers = ["", "Authorization: digest other:o\r\n", "Authorization: digest owner:o\r\n"];
    assert_eq!(headers.map(|header| post(ensemble.servers[1].admin, header)), [401, 403, 200]);

    for path in ["/app/secret", "/app"] {
        owner.write(WriteOp::Delete { path: path.to_owned(), version: -1 });
    }
    owner.write(create("/app", 0, PERSISTENT));
    for line in ["top --json --digest admin:a", "top /app --json --digest admin:a"] {
        let report = stdout(run(line));
        assert!(!report.contains("secret"), "a recreated node exposes its former child: {report}");
    }
}

#[test]
fn stored_node_is_not_taken_for_a_report() {
    let ensemble = Ensemble::start(&[zookeeper::Kind::Quorate]);
    let mut client = Client::new(&ensemble.servers[0]);
    for path in
        ["/zookeeper/quorate", "/zookeeper/quorate/top?show=space&prefix=&limit=10&window=60"]
    {
        client.write(create(path, 0, PERSISTENT));
    }
    let error = stderr_text(&quorate(&format!("zk top --space --servers {}", ensemble.hosts())));
    assert!(error.contains("hides the server's report"), "{error}");
}

fn post(port: u16, header: &str) -> u16 {
    admin::request(port, "POST /quorate/top", header, 0, &[]).status
}

fn quorate(line: &str) -> Output {
    Command::new(quorate_binary()).args(line.split(' ')).output().expect("run quorate")
}

fn stdout(output: Output) -> String {
    assert!(output.status.success(), "{}", stderr_text(&output));
    String::from_utf8(output.stdout).expect("UTF-8")
}

fn json(output: Output) -> Value {
    serde_json::from_str(&stdout(output)).expect("valid JSON")
}
