//! Opens more client connections than the member's file descriptor limit allows.

use crate::etcd::under_load::hostile::{clients, raw};
use crate::support::{Cluster, Kind};
use std::fs::File;
use std::process::{Command, Stdio};

const RANGE: &str = "/etcdserverpb.KV/Range";

#[tokio::test]
async fn who_finds_no_room_is_told_so_and_monitors_are_answered_all_the_same() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    cluster.kill_all();
    let member = &cluster.members[0];
    let log = member.data_dir().with_extension("crowd");
    let mut process = Command::new("sh")
        .args(["-c", "ulimit -n 300; exec \"$@\"", "sh", env!("CARGO_BIN_EXE_quorate"), "etcd"])
        .args(member.flags())
        .stdout(Stdio::null())
        .stderr(File::create(&log).expect("create log file"))
        .spawn()
        .expect("spawn shell");
    member.wait_healthy();
    let url = &member.client;
    let mut inside = Vec::new();
    // Status 14 (UNAVAILABLE) means that the connection limit is reached.
    while clients::call(url, RANGE, clients::everything()).await.as_deref() != Some("14") {
        assert!(inside.len() < 300, "accepted more clients than the file descriptor limit");
        inside.push(clients::connect(url).await);
    }
    assert!(inside.len() > 90, "only {} clients were accepted", inside.len());
    for path in ["/health", "/metrics", "/readyz"] {
        assert_eq!(raw::ask(url, "GET", path, "", b""), "200", "{path}");
    }
    assert_eq!(clients::call(url, "/grpc.health.v1.Health/Check", clients::framed(b"")).await.as_deref(), Some("0"));
    for headers in ["", "connection: upgrade\r\nupgrade: websocket\r\n"] {
        assert_eq!(raw::ask(url, "POST", "/v3/kv/range", headers, b""), "503", "{headers}");
    }
    let said = std::fs::read_to_string(&log).expect("read log");
    assert_eq!(said.matches("300 open files").count(), 1, "{said}");

    let first = inside[0].send_request(clients::request(RANGE, clients::whole(clients::everything()))).await;
    assert_eq!(clients::code(first.expect("request succeeds")).await.as_deref(), Some("0"), "existing connections must keep working");
    inside.clear();
    while clients::call(url, RANGE, clients::everything()).await.as_deref() != Some("0") {}
    process.kill().and_then(|()| process.wait()).expect("kill member");
}
