//! `quorate dev`, as a program sees it that started it with `--json`, and the small client beside it.

use crate::support::{free_pattern, said, signal, wait};
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::time::{Duration, Instant};

/// A running dev; killed with the value.
pub struct Dev {
    child: Child,
    lines: BufReader<ChildStdout>,
    /// Its first line.
    pub ready: Value,
    /// Processes by the names of their members, as far as they changed.
    latest: BTreeMap<String, u64>,
}

impl Dev {
    /// The process that was started last under this name.
    pub fn pid_of(&self, name: &str) -> u32 {
        let pid = self.latest.get(name).copied().or_else(|| {
            let members = self.ready["members"].as_array().expect("members");
            members.iter().find(|member| member["name"] == name)?["pid"].as_u64()
        });
        u32::try_from(pid.expect("a member")).expect("a process")
    }

    pub fn start(dir: &Path, base_port: u16, more: &[&str]) -> Dev {
        let mut child = command(dir, base_port, more).stdout(Stdio::piped()).spawn().expect("the binary runs");
        let mut lines = BufReader::new(child.stdout.take().expect("it is piped"));
        let mut line = String::new();
        lines.read_line(&mut line).expect("a line");
        let ready: Value = serde_json::from_str(&line).unwrap_or_else(|_| panic!("no JSON: {line:?}"));
        assert_eq!(ready["ready"], true);
        Dev { child, lines, ready, latest: BTreeMap::new() }
    }

    /// Reads on until a line says that `member` has this role.
    pub fn until(&mut self, role: &str, is_wanted: impl Fn(&str) -> bool) -> Value {
        loop {
            let mut line = String::new();
            assert!(self.lines.read_line(&mut line).expect("a line") > 0, "it ended before anybody was {role}");
            let change: Value = serde_json::from_str(&line).expect("JSON");
            if let (Some(name), Some(pid)) = (change["member"].as_str(), change["pid"].as_u64()) {
                self.latest.insert(name.to_owned(), pid);
            }
            if change["role"] == role && is_wanted(change["member"].as_str().expect("a name")) {
                return change;
            }
        }
    }

    fn leader(&self) -> &Value {
        let members = self.ready["members"].as_array().expect("members");
        members.iter().find(|member| member["name"] == self.ready["leader"]).expect("the leader is a member")
    }

    fn pids(&self) -> Vec<u64> {
        self.ready["members"].as_array().expect("members").iter().filter_map(|member| member["pid"].as_u64()).collect()
    }

    pub fn endpoints(&self) -> String {
        let members = self.ready["members"].as_array().expect("members");
        members.iter().filter_map(|member| member["client"].as_str()).collect::<Vec<_>>().join(",")
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn command(dir: &Path, base_port: u16, more: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    // A note of its own, so that it does not take over a dev that somebody runs beside the tests.
    command
        .args(["dev", "--json", "--base-port", &base_port.to_string(), "--dir"])
        .arg(dir)
        .args(more)
        .env("XDG_RUNTIME_DIR", dir.parent().expect("a temporary folder"));
    command.stdin(Stdio::null());
    command
}

/// A base port whose members' ports are free, three members wide.
pub fn base_port() -> u16 {
    base_port_of(3, &[0, 1])
}

/// A base port from which the ports of so many members are free, each at these distances from the member's first.
pub fn base_port_of(members: u16, distances: &[u16]) -> u16 {
    free_pattern(
        &(0..members).flat_map(|member| distances.iter().map(move |distance| member * 100 + distance)).collect::<Vec<_>>(),
    )
}

fn kill(pid: u64) {
    signal(u32::try_from(pid).expect("a process"), Signal::KILL);
}

fn is_running(pid: u64) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status.lines().find(|line| line.starts_with("State:")).is_some_and(|line| !line.contains('Z'))
}

fn client(arguments: &[&str], runtime_dir: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(arguments).env("XDG_RUNTIME_DIR", runtime_dir).env_remove("ETCDCTL_ENDPOINTS");
    command.output().expect("the binary runs")
}

#[test]
fn a_killed_leader_is_replaced_and_restarted_and_its_data_is_there() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut dev = Dev::start(&folder.path().join("dev"), base_port(), &[]);
    // No --endpoints: a running dev is found by itself.
    let put = client(&["put", "greeting", "hello"], folder.path());
    assert_eq!(put.stdout, b"OK\n", "{}", said(&put));

    let (killed, pid) =
        (dev.ready["leader"].as_str().expect("a leader").to_owned(), dev.leader()["pid"].as_u64().expect("a pid"));
    kill(pid);
    dev.until("down", |member| member == killed);
    dev.until("leader", |member| member != killed);
    let got = client(&["get", "greeting", "--print-value-only"], folder.path());
    assert_eq!(got.stdout, b"hello\n", "{}", said(&got));
    let status = client(&["status"], folder.path());
    assert!(!status.status.success() && said(&status).contains("1 of 3 members did not respond"), "{}", said(&status));

    let back = dev.until("follower", |member| member == killed);
    assert_ne!(back["pid"], pid, "it is another process");
}

#[test]
fn a_cluster_with_tls_is_found_together_with_its_certificates() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let dev = Dev::start(&folder.path().join("dev"), base_port(), &["--tls", "--members", "2"]);
    let put = client(&["put", "greeting", "hello"], folder.path());
    assert_eq!(put.stdout, b"OK\n", "{}", said(&put));
    // What it tells programs is what they need, and all of it.
    let file = |name: &str| dev.ready["tls"][name].as_str().expect("a path").to_owned();
    let (endpoints, cacert) = (dev.endpoints(), file("cacert"));
    let get = ["get", "greeting", "--print-value-only", "--endpoints", &endpoints, "--cacert", &cacert];
    let got = client(&[&get[..], &["--cert", &file("cert"), "--key", &file("key")]].concat(), folder.path());
    assert_eq!(got.stdout, b"hello\n", "{}", said(&got));
    let refused = client(&get, folder.path());
    assert!(said(&refused).contains("it wants a certificate"), "{}", said(&refused));
}

#[test]
fn an_ensemble_outlives_its_leader_and_its_clients_do_not_mind() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let base_port = base_port_of(4, &[0, 1, 707, 1707]);
    let mut dev = Dev::start(&folder.path().join("dev"), base_port, &["--zookeeper", "--observers", "1"]);
    assert_eq!(dev.pids().len(), 4);
    let zk = |arguments: &[&str]| client(&[&["zk"], arguments].concat(), folder.path());
    let created = zk(&["create", "/greeting", "hello"]);
    assert_eq!(created.stdout, b"/greeting\n", "{}", said(&created));
    // The fourth is the observer: it serves, too.
    let observer = dev.ready["members"][3]["client"].as_str().expect("an address").to_owned();
    let got = zk(&["get", "/greeting", "--servers", &observer]);
    assert_eq!(got.stdout, b"hello\n", "{}", said(&got));

    let (killed, pid) =
        (dev.ready["leader"].as_str().expect("a leader").to_owned(), dev.leader()["pid"].as_u64().expect("a pid"));
    kill(pid);
    dev.until("down", |member| member == killed);
    dev.until("leader", |member| member != killed);
    let set = zk(&["set", "/greeting", "again"]);
    assert!(set.status.success(), "{}", said(&set));
    dev.until("follower", |member| member == killed);
    let missing = zk(&["get", "/nothing"]);
    assert!(said(&missing).contains("/nothing: there is no such node"), "{}", said(&missing));
}

#[test]
fn members_die_with_their_parent_however_that_dies() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let mut dev = Dev::start(&folder.path().join("dev"), base_port(), &["--members", "2"]);
    let pids = dev.pids();
    assert_eq!(pids.len(), 2);
    dev.child.kill().expect("it runs");
    wait("the members to die with it", || !pids.iter().any(|pid| is_running(*pid)));
}

#[test]
fn a_request_to_stop_is_heard_and_the_data_is_there_the_next_time() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (dir, port) = (folder.path().join("dev"), base_port());
    let mut dev = Dev::start(&dir, port, &[]);
    let endpoints = dev.endpoints();
    let put = client(&["put", "k", "v", "--endpoints", &endpoints], folder.path());
    assert_eq!(put.stdout, b"OK\n", "{}", said(&put));
    signal(dev.child.id(), Signal::TERM);
    assert!(dev.child.wait().expect("it ends").success());
    assert!(!dev.pids().iter().any(|pid| is_running(*pid)), "all members ended");

    let again = Dev::start(&dir, port, &[]);
    let got = client(&["get", "k", "--print-value-only", "--endpoints", &again.endpoints()], folder.path());
    assert_eq!(got.stdout, b"v\n", "{}", said(&got));
    drop(again);

    let fresh = Dev::start(&dir, port, &["--fresh"]);
    let got = client(&["get", "k", "--endpoints", &fresh.endpoints()], folder.path());
    assert_eq!((got.stdout.as_slice(), got.status.success()), (&b""[..], true), "{}", said(&got));
    assert!(said(&got).contains("there is no key \"k\""));
}

#[test]
fn a_dead_member_stays_dead_if_it_is_told_to_and_can_be_started_by_hand() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let dir = folder.path().join("dev");
    let mut dev = Dev::start(&dir, base_port(), &["--no-restart"]);
    let killed = dev.ready["leader"].as_str().expect("a leader").to_owned();
    kill(dev.leader()["pid"].as_u64().expect("a pid"));
    dev.until("down", |member| member == killed);
    dev.until("leader", |member| member != killed);
    let mut by_hand = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["etcd", "--config-file"])
        .arg(dir.join(format!("{killed}.yml")))
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("the binary runs");
    let back = dev.until("follower", |member| member == killed);
    assert_eq!(back["pid"], u64::from(by_hand.id()));
    by_hand.kill().expect("it runs");
    by_hand.wait().expect("it ends");
}

#[test]
fn what_is_wrong_is_said_in_one_line() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let port = base_port();
    let refused = |dir: &Path, more: &[&str]| {
        let started = Instant::now();
        let output = command(dir, port, more).output().expect("the binary runs");
        assert!(started.elapsed() < Duration::from_secs(20));
        assert_eq!(output.status.code(), Some(1), "{}", said(&output));
        assert_eq!(said(&output).lines().count(), 1, "{}", said(&output));
        assert!(output.stdout.is_empty());
        said(&output)
    };

    let foreign = folder.path().join("etcd");
    std::fs::create_dir_all(foreign.join("member/snap")).expect("a folder");
    std::fs::write(foreign.join("member/snap/db"), "").expect("a file");
    assert!(refused(&foreign, &[]).contains("holds a Go etcd's data (member)"));
    assert!(refused(&foreign, &["--fresh"]).contains("holds a Go etcd's data (member)"));

    let dir = folder.path().join("dev");
    drop(Dev::start(&dir, port, &["--members", "1"]));
    let log = std::fs::read_dir(dir.join("m1/member/wal")).expect("a log").next().expect("a segment").expect("a segment").path();
    let mut bytes = std::fs::read(&log).expect("it can be read");
    let middle = bytes.len().min(600);
    bytes[middle - 88..middle].fill(0xff);
    std::fs::write(&log, bytes).expect("it can be written");
    let sentence = refused(&dir, &["--members", "1"]);
    let name = log.file_name().expect("a name").to_string_lossy().into_owned();
    assert!(sentence.contains("m1 does not start") && sentence.contains(&name), "{sentence}");

    let holder = TcpListener::bind(("127.0.0.1", port + 1)).expect("the port was free");
    let sentence = refused(&folder.path().join("other"), &["--members", "1"]);
    assert!(
        sentence.contains(&format!("port {} is taken by", port + 1)) && sentence.contains(&std::process::id().to_string()),
        "{sentence}"
    );
    drop(holder);
}

#[test]
fn clients_say_that_they_use_a_dev_cluster_and_a_backup_prefers_the_default_port() {
    use crate::support::network;
    // In a network of its own, the default port is free.
    network::run(&[], || {
        let (runtime_dir, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let _dev = Dev::start(&runtime_dir.path().join("dev"), 12379, &["--members", "1"]);
        let _real = Dev::start(&elsewhere.path().join("dev"), 2379, &["--members", "1"]);
        let put = client(&["put", "owner", "the-dev-cluster"], runtime_dir.path());
        assert!(put.status.success() && said(&put).contains("`quorate dev` cluster at http://127.0.0.1:12379"), "{}", said(&put));
        assert_eq!(said(&client(&["put", "owner", "the-real-member"], elsewhere.path())), "");
        let backup = runtime_dir.path().join("backup.db");
        assert!(client(&["snapshot", "save", backup.to_str().unwrap()], runtime_dir.path()).status.success());
        assert!(String::from_utf8_lossy(&std::fs::read(backup).unwrap()).contains("the-real-member"));
    });
}
