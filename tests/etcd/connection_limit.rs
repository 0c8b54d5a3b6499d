//! Opens more client connections than the member's file descriptor limit allows.

use crate::etcd::under_load::hostile::{clients, raw};
use crate::support::{Cluster, Kind, quorate_binary};
use std::fs::File;
use std::process::{Command, Stdio};
use std::time::Duration;

const RANGE: &str = "/etcdserverpb.KV/Range";

#[tokio::test]
async fn excess_clients_are_rejected_but_monitoring_works() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    cluster.kill_all();
    let member = &cluster.members[0];
    let log = member.data_dir().with_extension("crowd");
    let mut process = Command::new("sh")
        .args(["-c", "ulimit -n 300; exec \"$@\"", "sh"])
        .arg(quorate_binary())
        .arg("etcd")
        .args(member.flags())
        .arg("--threads=96")
        .stdout(Stdio::null())
        .stderr(File::create(&log).expect("create log file"))
        .spawn()
        .expect("spawn shell");
    member.wait_healthy();
    let url = &member.client;
    let mut accepted = Vec::new();
    // Status 14 (UNAVAILABLE) means that the connection limit is reached. The member may close an
    // earlier connection later, which makes room again.
    let mut rejections = 0;
    while rejections < 20 {
        if clients::call(url, RANGE, clients::range_all()).await.as_deref() == Some("14") {
            rejections += 1;
            tokio::time::sleep(Duration::from_millis(100)).await;
        } else {
            rejections = 0;
            assert!(accepted.len() < 1_000, "accepted more clients than the file descriptor limit");
            // Otherwise the connection of the call may still take the last descriptor.
            tokio::time::sleep(Duration::from_millis(10)).await;
            accepted.push(clients::connect(url).await);
        }
    }
    assert!(accepted.len() > 60, "only {} clients were accepted", accepted.len());
    for path in ["/health", "/metrics", "/readyz"] {
        assert_eq!(raw::http_status(url, "GET", path, "", b""), "200", "{path}");
    }
    assert_eq!(
        clients::call(url, "/grpc.health.v1.Health/Check", clients::framed(b"")).await.as_deref(),
        Some("0")
    );
    for headers in ["", "connection: upgrade\r\nupgrade: websocket\r\n"] {
        assert_eq!(raw::http_status(url, "POST", "/v3/kv/range", headers, b""), "503", "{headers}");
    }
    assert!(
        std::fs::read_dir(format!("/proc/{}/fd", process.id())).unwrap().count() < 220,
        "the reserve is in use"
    );
    assert!(
        crate::support::http_get(url, "/quorate/facts")
            .unwrap()
            .contains("\"is_at_connection_limit\":true")
    );
    let output = std::fs::read_to_string(&log).expect("read log");
    assert_eq!(output.matches("300 open files").count(), 1, "{output}");

    let first = accepted[0]
        .send_request(clients::request(RANGE, clients::full_body(clients::range_all())))
        .await;
    assert_eq!(
        clients::code(first.expect("request succeeds")).await.as_deref(),
        Some("0"),
        "existing connections must keep working"
    );
    accepted.clear();
    while clients::call(url, RANGE, clients::range_all()).await.as_deref() != Some("0") {}
    process.kill().and_then(|()| process.wait()).expect("kill member");
}
