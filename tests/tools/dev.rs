//! Tests `quorate dev` through its `--json` output and the built-in client.

use crate::support::{free_base_port, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};

/// A `quorate dev` process. Killed on drop.
pub struct Dev {
    child: Child,
    lines: BufReader<ChildStdout>,
    /// The first line of output.
    pub ready: Value,
    /// PIDs reported since startup, by member name.
    latest_pids: BTreeMap<String, u64>,
}

impl Dev {
    /// Returns the member's most recent PID.
    pub fn pid_of(&self, name: &str) -> u32 {
        let pid = self.latest_pids.get(name).copied().or_else(|| {
            let members = self.ready["members"].as_array().expect("`members` is an array");
            members.iter().find(|member| member["name"] == name)?["pid"].as_u64()
        });
        u32::try_from(pid.expect("member exists")).expect("PID fits in u32")
    }

    pub fn start(dir: &Path, base_port: u16, extra_args: &[&str]) -> Dev {
        let mut child = command(dir, base_port, extra_args)
            .stdout(Stdio::piped())
            .spawn()
            .expect("spawn quorate dev");
        let mut lines = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let mut line = String::new();
        lines.read_line(&mut line).expect("read ready line");
        let ready: Value =
            serde_json::from_str(&line).unwrap_or_else(|_| panic!("invalid JSON: {line:?}"));
        assert_eq!(ready["ready"], true);
        Dev { child, lines, ready, latest_pids: BTreeMap::new() }
    }

    /// Reads events until a member that matches `is_wanted` has `role`.
    pub fn wait_for_role(&mut self, role: &str, is_wanted: impl Fn(&str) -> bool) -> Value {
        loop {
            let mut line = String::new();
            assert!(
                self.lines.read_line(&mut line).expect("read event") > 0,
                "quorate dev exited before any member was {role}"
            );
            let change: Value = serde_json::from_str(&line).expect("valid JSON");
            if let (Some(name), Some(pid)) = (change["member"].as_str(), change["pid"].as_u64()) {
                self.latest_pids.insert(name.to_owned(), pid);
            }
            if change["role"] == role
                && is_wanted(change["member"].as_str().expect("event has a member name"))
            {
                return change;
            }
        }
    }

    fn leader(&self) -> &Value {
        let members = self.ready["members"].as_array().expect("`members` is an array");
        members
            .iter()
            .find(|member| member["name"] == self.ready["leader"])
            .expect("the leader is a member")
    }

    fn pids(&self) -> Vec<u64> {
        self.ready["members"]
            .as_array()
            .expect("`members` is an array")
            .iter()
            .filter_map(|member| member["pid"].as_u64())
            .collect()
    }

    pub fn endpoints(&self) -> String {
        let members = self.ready["members"].as_array().expect("`members` is an array");
        members.iter().filter_map(|member| member["client"].as_str()).collect::<Vec<_>>().join(",")
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn command(dir: &Path, base_port: u16, extra_args: &[&str]) -> Command {
    let mut command = Command::new(quorate_binary());
    // Use a private runtime directory to avoid interfering with a developer's running
    // `quorate dev`.
    command
        .args(["dev", "--json", "--base-port", &base_port.to_string(), "--dir"])
        .arg(dir)
        .args(extra_args)
        .env("XDG_RUNTIME_DIR", dir.parent().expect("directory has a parent"));
    command.stdin(Stdio::null());
    command
}

/// Finds a base port with free ports for three etcd members.
pub fn base_port() -> u16 {
    base_port_of(3, &[0, 1])
}

/// Finds a base port at which the `offsets` from each member's first port are free.
pub fn base_port_of(members: u16, offsets: &[u16]) -> u16 {
    free_base_port(
        &(0..members)
            .flat_map(|member| offsets.iter().map(move |offset| member * 100 + offset))
            .collect::<Vec<_>>(),
    )
}

fn kill(pid: u64) {
    signal(u32::try_from(pid).expect("PID fits in u32"), Signal::KILL);
}

fn is_running(pid: u64) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status.lines().find(|line| line.starts_with("State:")).is_some_and(|line| !line.contains('Z'))
}

fn client(arguments: &[&str], runtime_dir: &Path) -> Output {
    let mut command = Command::new(quorate_binary());
    command.args(arguments).env("XDG_RUNTIME_DIR", runtime_dir).env_remove("ETCDCTL_ENDPOINTS");
    command.output().expect("run quorate")
}

#[test]
fn killed_leader_is_replaced_and_restarted() {
    let root = tempfile::tempdir().expect("create temp dir");
    let mut dev = Dev::start(&root.path().join("dev"), base_port(), &[]);
    // Without `--endpoints`, the client discovers the running dev cluster.
    let put = client(&["put", "greeting", "hello"], root.path());
    assert_eq!(put.stdout, b"OK\n", "{}", stderr_text(&put));

    let killed = dev.ready["leader"].as_str().expect("`leader` is set").to_owned();
    let pid = dev.leader()["pid"].as_u64().expect("`pid` is set");
    kill(pid);
    dev.wait_for_role("down", |member| member == killed);
    dev.wait_for_role("leader", |member| member != killed);
    let got = client(&["get", "greeting", "--print-value-only"], root.path());
    assert_eq!(got.stdout, b"hello\n", "{}", stderr_text(&got));
    let status = client(&["status"], root.path());
    assert!(
        !status.status.success() && stderr_text(&status).contains("1 of 3 members did not respond"),
        "{}",
        stderr_text(&status)
    );

    let restarted = dev.wait_for_role("follower", |member| member == killed);
    assert_ne!(restarted["pid"], pid, "restarted member must have a new PID");
}

#[test]
fn client_discovers_tls_cluster_and_certificates() {
    let root = tempfile::tempdir().expect("create temp dir");
    let dev = Dev::start(&root.path().join("dev"), base_port(), &["--tls", "--members", "2"]);
    let put = client(&["put", "greeting", "hello"], root.path());
    assert_eq!(put.stdout, b"OK\n", "{}", stderr_text(&put));
    // The reported TLS files are both sufficient and required.
    let file =
        |name: &str| dev.ready["tls"][name].as_str().expect("TLS file is reported").to_owned();
    let endpoints = dev.endpoints();
    let cacert = file("cacert");
    let get =
        ["get", "greeting", "--print-value-only", "--endpoints", &endpoints, "--cacert", &cacert];
    let got = client(
        &[&get[..], &["--cert", &file("cert"), "--key", &file("key")]].concat(),
        root.path(),
    );
    assert_eq!(got.stdout, b"hello\n", "{}", stderr_text(&got));
    let rejected = client(&get, root.path());
    assert!(
        stderr_text(&rejected).contains("server requires a client certificate"),
        "{}",
        stderr_text(&rejected)
    );
}

#[test]
fn ensemble_keeps_serving_after_leader_crash() {
    let root = tempfile::tempdir().expect("create temp dir");
    let base_port = base_port_of(4, &[0, 1, 707, 1707]);
    let mut dev =
        Dev::start(&root.path().join("dev"), base_port, &["--zookeeper", "--observers", "1"]);
    assert_eq!(dev.pids().len(), 4);
    let zk = |arguments: &[&str]| client(&[&["zk"], arguments].concat(), root.path());
    let created = zk(&["create", "/greeting", "hello"]);
    assert_eq!(created.stdout, b"/greeting\n", "{}", stderr_text(&created));
    // The fourth server is the observer, which also serves clients.
    let observer = dev.ready["members"][3]["client"].as_str().expect("`client` is set").to_owned();
    let got = zk(&["get", "/greeting", "--servers", &observer]);
    assert_eq!(got.stdout, b"hello\n", "{}", stderr_text(&got));

    let killed = dev.ready["leader"].as_str().expect("`leader` is set").to_owned();
    let pid = dev.leader()["pid"].as_u64().expect("`pid` is set");
    kill(pid);
    dev.wait_for_role("down", |member| member == killed);
    dev.wait_for_role("leader", |member| member != killed);
    let set = zk(&["set", "/greeting", "again"]);
    assert!(set.status.success(), "{}", stderr_text(&set));
    dev.wait_for_role("follower", |member| member == killed);
    let missing = zk(&["get", "/nothing"]);
    assert!(
        stderr_text(&missing).contains("/nothing: node does not exist"),
        "{}",
        stderr_text(&missing)
    );
}

#[test]
fn members_exit_when_parent_is_killed() {
    let root = tempfile::tempdir().expect("create temp dir");
    let mut dev = Dev::start(&root.path().join("dev"), base_port(), &["--members", "2"]);
    let pids = dev.pids();
    assert_eq!(pids.len(), 2);
    dev.child.kill().expect("kill quorate dev");
    wait("the members to exit", || !pids.iter().any(|pid| is_running(*pid)));
}

#[test]
fn sigterm_stops_cluster_and_keeps_data() {
    let root = tempfile::tempdir().expect("create temp dir");
    let dir = root.path().join("dev");
    let port = base_port();
    let mut dev = Dev::start(&dir, port, &[]);
    let endpoints = dev.endpoints();
    let put = client(&["put", "k", "v", "--endpoints", &endpoints], root.path());
    assert_eq!(put.stdout, b"OK\n", "{}", stderr_text(&put));
    signal(dev.child.id(), Signal::TERM);
    assert!(dev.child.wait().expect("wait for quorate dev").success());
    assert!(!dev.pids().iter().any(|pid| is_running(*pid)), "all members must have exited");

    let again = Dev::start(&dir, port, &[]);
    let got =
        client(&["get", "k", "--print-value-only", "--endpoints", &again.endpoints()], root.path());
    assert_eq!(got.stdout, b"v\n", "{}", stderr_text(&got));
    drop(again);

    let fresh = Dev::start(&dir, port, &["--fresh"]);
    let got = client(&["get", "k", "--endpoints", &fresh.endpoints()], root.path());
    assert_eq!(
        (got.stdout.as_slice(), got.status.success()),
        (&b""[..], true),
        "{}",
        stderr_text(&got)
    );
    assert!(stderr_text(&got).contains("no such key: \"k\""));
}

#[test]
fn no_restart_allows_manual_restart() {
    let root = tempfile::tempdir().expect("create temp dir");
    let dir = root.path().join("dev");
    let mut dev = Dev::start(&dir, base_port(), &["--no-restart"]);
    let killed = dev.ready["leader"].as_str().expect("`leader` is set").to_owned();
    kill(dev.leader()["pid"].as_u64().expect("`pid` is set"));
    dev.wait_for_role("down", |member| member == killed);
    dev.wait_for_role("leader", |member| member != killed);
    let mut manual = Command::new(quorate_binary())
        .args(["etcd", "--config-file"])
        .arg(dir.join(format!("{killed}.yml")))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("spawn member");
    let restarted = dev.wait_for_role("follower", |member| member == killed);
    assert_eq!(restarted["pid"], u64::from(manual.id()));
    manual.kill().expect("kill member");
    manual.wait().expect("wait for member");
}

#[test]
fn startup_errors_are_one_line() {
    let root = tempfile::tempdir().expect("create temp dir");
    let port = base_port();
    let startup_error = |dir: &Path, extra_args: &[&str]| {
        let output = command(dir, port, extra_args).output().expect("run quorate");
        assert_eq!(output.status.code(), Some(1), "{}", stderr_text(&output));
        assert_eq!(stderr_text(&output).lines().count(), 1, "{}", stderr_text(&output));
        assert!(output.stdout.is_empty());
        stderr_text(&output)
    };

    let foreign = root.path().join("etcd");
    std::fs::create_dir_all(foreign.join("member/snap")).expect("create directory");
    std::fs::write(foreign.join("member/snap/db"), "").expect("write file");
    assert!(startup_error(&foreign, &[]).contains("contains Go etcd data (member)"));
    assert!(startup_error(&foreign, &["--fresh"]).contains("contains Go etcd data (member)"));

    let dir = root.path().join("dev");
    drop(Dev::start(&dir, port, &["--members", "1"]));
    let log = std::fs::read_dir(dir.join("m1/member/wal"))
        .expect("list WAL directory")
        .next()
        .expect("WAL has a segment")
        .expect("read directory entry")
        .path();
    for file in [&log, &dir.join("m1/member/wal-summary")] {
        std::fs::write(file, "garbage").expect("corrupt file");
    }
    let message = startup_error(&dir, &["--members", "1"]);
    let name = log.file_name().expect("segment has a file name").to_string_lossy().into_owned();
    assert!(message.contains("m1 failed to start") && message.contains(&name), "{message}");

    let holder = TcpListener::bind(("127.0.0.1", port + 1)).expect("bind listener");
    let message = startup_error(&root.path().join("other"), &["--members", "1"]);
    assert!(
        message.contains(&format!("port {} is in use by", port + 1))
            && message.contains(&std::process::id().to_string()),
        "{message}"
    );
    drop(holder);
}

#[test]
fn etcd_commands_point_to_a_running_zookeeper_cluster() {
    let runtime_dir = tempfile::tempdir().unwrap();
    let _dev = Dev::start(
        &runtime_dir.path().join("dev"),
        base_port_of(3, &[0, 1, 707, 1707]),
        &["--zookeeper"],
    );
    let endpoints = format!("--endpoints=127.0.0.1:{}", crate::support::free_ports(1)[0]);
    for command in ["status", "top"] {
        let error = stderr_text(&client(&[command, &endpoints], runtime_dir.path()));
        assert!(error.contains("use `quorate zk`"), "{command}: {error}");
    }
}

#[test]
fn client_reports_dev_cluster_and_backup_prefers_default_port() {
    use crate::support::network;
    // The default port is free in a private network namespace.
    network::run(&[], || {
        let runtime_dir = tempfile::tempdir().unwrap();
        let elsewhere = tempfile::tempdir().unwrap();
        let _dev = Dev::start(&runtime_dir.path().join("dev"), 12379, &["--members", "1"]);
        let _real = Dev::start(&elsewhere.path().join("dev"), 2379, &["--members", "1"]);
        let put = client(&["put", "owner", "the-dev-cluster"], runtime_dir.path());
        assert!(
            put.status.success()
                && stderr_text(&put).contains("`quorate dev` cluster at http://127.0.0.1:12379"),
            "{}",
            stderr_text(&put)
        );
        assert_eq!(
            stderr_text(&client(&["put", "owner", "the-real-member"], elsewhere.path())),
            ""
        );
        let backup = runtime_dir.path().join("backup.db");
        assert!(
            client(&["snapshot", "save", backup.to_str().unwrap()], runtime_dir.path())
                .status
                .success()
        );
        assert!(
            String::from_utf8_lossy(&std::fs::read(backup).unwrap()).contains("the-real-member")
        );
    });
}
