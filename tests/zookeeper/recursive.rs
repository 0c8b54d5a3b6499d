//! The recursive commands of `quorate zk` and `zkCli.sh`. `originals::recursive` repeats the checks
//! against Java.

use crate::support::zookeeper::client::{Client, PERSISTENT, create};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{quorate_binary, signal, stderr_text};
use rustix::process::Signal;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::process::{Command, Output};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;
use znodes::WriteOp;
use zookeeper_wire::opcode;

const SUPER: &str = "--digest super:super";

#[test]
fn commands_cover_any_shape() {
    check_shapes(Kind::Quorate);
}

#[test]
fn denied_nodes_are_named() {
    check_denied_nodes(Kind::Quorate);
}

#[test]
fn commands_survive_interference() {
    check_interference(Kind::Quorate);
}

#[test]
fn delete_survives_the_death_of_the_leader() {
    check_leader_death(Kind::Quorate);
}

#[test]
fn timeout_applies_to_each_request() {
    let ensemble = Ensemble::start(&[Kind::Quorate]);
    let server = &ensemble.servers[0];
    let chain: Vec<_> = (1..=25).map(|depth| "/t".repeat(depth)).collect();
    populate(server, &chain);

    let distant = relay(server, |_| {
        thread::sleep(Duration::from_millis(100));
        Fate::Forward
    });
    assert_eq!(lines(zk(&distant, "ls -R /t --timeout 2")), chain);

    let silent = relay(server, |_| Fate::LoseRequest);
    assert_fails(&zk(&silent, "get /t --timeout 2"), &["no response within 2 s"]);
}

#[test]
fn closed_pipe_ends_a_listing_without_a_message() {
    let ensemble = Ensemble::start(&[Kind::Quorate]);
    let (reader, writer) = io::pipe().unwrap();
    drop(reader);

    let mut command = Command::new(quorate_binary());
    command.args(["zk", "ls", "-R", "/", "--servers", &ensemble.hosts()]).stdout(writer);
    let output = command.output().unwrap();
    assert_eq!((output.status.code(), stderr_text(&output).as_str()), (Some(141), ""));
}

pub fn check_shapes(kind: Kind) {
    let ensemble = Ensemble::start(&[kind]);
    let (server, hosts) = (&ensemble.servers[0], &ensemble.hosts());
    let mut paths = vec!["/t".to_owned(), "/t/long".to_owned(), "/t/wide".to_owned()];
    paths.extend((1..=100).map(|depth| format!("/t{}", "/deep".repeat(depth))));
    // Together, these paths exceed `jute.maxbuffer`.
    let long = format!("/t/long/{}", "x".repeat(5000));
    paths.extend((0..300).map(|n| format!("{long}/{n:03}")).chain([long.clone()]));
    paths.extend((0..2500).map(|n| format!("/t/wide/{n:04}")));
    paths.sort();
    populate(server, &paths);

    assert!(lines(zk(hosts, "rm -r /t --dry-run")) == paths);
    let json = lines(zk(hosts, "ls -R /t --json")).concat();
    assert!(serde_json::from_str::<Vec<String>>(&json).unwrap() == paths);
    let listed = lines(zk_cli(hosts, "ls -R /t"));
    let listed: Vec<_> = listed.iter().filter(|line| line.starts_with('/')).collect();
    assert_eq!(listed[..5], ["/t", "/t/deep", "/t/long", "/t/wide", "/t/deep/deep"]);
    assert_eq!(listed.len(), paths.len());

    lines(zk(hosts, "acl set -R /t world:anyone:dr"));
    assert_eq!(lines(zk(hosts, "acl get /t/wide/2499")), ["world:anyone:dr"]);
    for (line, reason) in [
        ("rm -r /", "cannot be deleted"),
        ("rm -r /missing", "/missing: node does not exist"),
        ("ls -R /missing", "/missing: node does not exist"),
        ("acl set -R /missing world:anyone:r", "/missing: node does not exist"),
        ("rm /t/wide/0000 --dry-run", "--recursive"),
    ] {
        assert_fails(&zk(hosts, line), &[reason]);
    }

    lines(zk_cli(&format!("{hosts}/t"), "deleteall /deep -b 7"));
    assert_eq!(lines(zk(hosts, "ls /t")), ["long", "wide"]);
    let output = zk(hosts, "rm -r /t");
    assert_eq!(stderr_text(&output), "", "no request is too large");
    assert_eq!(lines(zk(hosts, "ls /")), ["zookeeper"]);
}

pub fn check_denied_nodes(kind: Kind) {
    let ensemble = Ensemble::start(&[kind]);
    let hosts = &ensemble.hosts();
    let paths = ["/t", "/t/a", "/t/a/1", "/t/a/1/2", "/t/b", "/t/b/1", "/t/c"].map(str::to_owned);
    populate(&ensemble.servers[0], &paths);

    // The ACL locks the caller out.
    lines(zk_cli(hosts, "setAcl -R /t/a world:anyone:a"));
    let output = zk(hosts, "ls -R /t");
    assert_fails(&output, &["/t/a: permission denied"]);
    assert_eq!(output.stdout, b"/t\n/t/a\n/t/b\n/t/b/1\n/t/c\n");
    assert_fails(&zk(hosts, "rm -r /t"), &["/t/a: permission denied", "deleted nothing"]);
    assert_fails(&zk_cli(hosts, "deleteall /t"), &["Insufficient permission : /t/a"]);
    assert_fails(&zk(hosts, "acl set -R /t/a world:anyone:aw"), &["not the whole subtree"]);

    lines(zk(hosts, "acl set -R /t world:anyone:cdrwa"));
    assert_eq!(lines(zk(hosts, "ls -R /t")), paths);

    lines(zk(hosts, "acl set /t/b world:anyone:r"));
    assert_fails(&zk(hosts, "rm -r /t"), &["/t/b/1: permission denied", "deleted 4 nodes"]);
    assert_eq!(lines(zk(hosts, "ls -R /t")), ["/t", "/t/b", "/t/b/1"]);
}

pub fn check_interference(kind: Kind) {
    let variable = if kind.is_java() { "JAVA_TOOL_OPTIONS" } else { "JVMFLAGS" };
    let setup = Setup { environment: &[(variable, "-Djute.maxbuffer=8192")], ..Setup::default() };
    let ensemble = Ensemble::start_with(&[kind], &setup);
    let (server, hosts) = (&ensemble.servers[0], &ensemble.hosts());

    // Another client changes the tree between the walk and the deletes.
    populate(server, &queue(50));
    let changing = once(opcode::MULTI, {
        let hosts = hosts.clone();
        move || {
            lines(zk(&hosts, "create -p /t/0001/new/newer"));
            lines(zk(&hosts, "rm /t/0002"));
            Fate::Forward
        }
    });
    lines(zk(&relay(server, changing), "rm -r /t"));

    // The lost requests have already locked the caller out.
    for (letters, run) in [("r", zk as fn(&str, &str) -> Output), ("w", zk_cli)] {
        populate(server, &queue(50));
        let command = if letters == "r" { "acl set" } else { "setAcl" };
        let lossy = relay(server, once(opcode::SET_ACL, || Fate::LoseReply));
        let output = run(&lossy, &format!("{command} -R /t world:anyone:{letters}"));
        assert!(stderr_text(&output).contains("reconnecting"), "{}", stderr_text(&output));
        lines(output);
        for path in ["/t", "/t/0000"] {
            let acl = lines(zk(hosts, &format!("acl get {path} {SUPER}")));
            assert_eq!(acl, [format!("world:anyone:{letters}")]);
        }
        let lossy = relay(server, once(opcode::MULTI, || Fate::LoseReply));
        lines(zk(&lossy, &format!("rm -r /t {SUPER}")));
    }

    // The multis exceed this server's `jute.maxbuffer`.
    populate(server, &queue(500));
    let output = zk(hosts, "rm -r /t");
    assert!(stderr_text(&output).contains("reconnecting"), "{}", stderr_text(&output));
    assert_eq!(lines(zk(hosts, "ls /")), ["zookeeper"]);
}

pub fn check_leader_death(kind: Kind) {
    let ensemble = Ensemble::start(&[kind; 3]);
    let leader = &ensemble.servers[ensemble.leader()];
    populate(leader, &queue(2500));

    let (pid, mut multis) = (leader.pid(), 0);
    let doomed = relay(leader, move |op| {
        multis += usize::from(op == opcode::MULTI);
        if op == opcode::MULTI && multis == 3 {
            signal(pid, Signal::KILL);
        }
        Fate::Forward
    });
    let output = zk(&format!("{doomed},{}", ensemble.hosts()), "rm -r /t");
    assert!(stderr_text(&output).contains("reconnecting"), "{}", stderr_text(&output));
    lines(output);
    assert_fails(&zk(&ensemble.hosts(), "rm -r /t"), &["node does not exist"]);
}

fn queue(entries: usize) -> Vec<String> {
    ["/t".to_owned()].into_iter().chain((0..entries).map(|n| format!("/t/{n:04}"))).collect()
}

fn populate(server: &Server, paths: &[String]) {
    let mut client = Client::new(server);
    for paths in paths.chunks(100) {
        client
            .write(WriteOp::Multi(paths.iter().map(|path| create(path, 0, PERSISTENT)).collect()));
    }
}

fn zk(servers: &str, line: &str) -> Output {
    let mut command = Command::new(quorate_binary());
    command.args(["zk", "--servers", servers]).args(line.split(' ')).output().unwrap()
}

fn zk_cli(servers: &str, line: &str) -> Output {
    let mut command = Command::new(quorate_binary());
    command.arg0("zkCli.sh").args(["-server", servers]).args(line.split(' ')).output().unwrap()
}

#[track_caller]
fn lines(output: Output) -> Vec<String> {
    assert!(output.status.success(), "{}", stderr_text(&output));
    String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
}

#[track_caller]
fn assert_fails(output: &Output, reasons: &[&str]) {
    let error = stderr_text(output);
    assert!(!output.status.success(), "{reasons:?}: {error}");
    assert!(reasons.iter().all(|reason| error.contains(reason)), "{reasons:?}: {error}");
}

/// The relay's treatment of a request.
enum Fate {
    Forward,
    LoseRequest,
    /// The connection closes once the server replies.
    LoseReply,
}

/// Calls `action` for the first request with the opcode `trigger`.
fn once(trigger: i32, action: impl FnOnce() -> Fate + Send) -> impl FnMut(i32) -> Fate + Send {
    let mut action = Some(action);
    move |op| action.take_if(|_| op == trigger).map_or(Fate::Forward, |action| action())
}

/// Returns an address that leads to `server`. `decide` gets the opcode of each request.
fn relay(server: &Server, decide: impl FnMut(i32) -> Fate + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (target, decide) = (server.address(), Arc::new(Mutex::new(decide)));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(server) = TcpStream::connect(&target) else { continue };
            let decide = decide.clone();
            thread::spawn(move || forward(&client, &server, |op| decide.lock().unwrap()(op)));
        }
    });
    address
}

fn forward(mut client: &TcpStream, mut server: &TcpStream, decide: impl Fn(i32) -> Fate) {
    let loses_replies = &AtomicBool::new(false);
    let close = move || [client, server].map(|stream| stream.shutdown(Shutdown::Both));
    thread::scope(|scope| {
        scope.spawn(move || {
            while let Ok(reply) = read_frame(server)
                && !loses_replies.load(Ordering::SeqCst)
                && client.write_all(&reply).is_ok()
            {}
            let _ = close();
        });
        let mut is_handshake = true;
        while let Ok(request) = read_frame(client) {
            let op = i32::from_be_bytes(request[8..12].try_into().unwrap());
            match if std::mem::take(&mut is_handshake) { Fate::Forward } else { decide(op) } {
                Fate::Forward => {}
                Fate::LoseRequest => continue,
                Fate::LoseReply => loses_replies.store(true, Ordering::SeqCst),
            }
            let _ = server.write_all(&request);
        }
        let _ = close();
    });
}

/// Returns a frame with its length prefix.
fn read_frame(mut stream: &TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = length.to_vec();
    frame.resize(4 + u32::from_be_bytes(length) as usize, 0);
    stream.read_exact(&mut frame[4..]).map(|()| frame)
}
