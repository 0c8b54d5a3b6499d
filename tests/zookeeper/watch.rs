//! `quorate zk watch` across a server failure.

use crate::support::zookeeper::{Ensemble, Kind};
use crate::support::{quorate_binary, wait};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};

fn zk(hosts: &str, args: &[&str]) {
    let status = Command::new(quorate_binary())
        .arg("zk")
        .args(args)
        .args(["--servers", hosts])
        .stdout(Stdio::null())
        .status();
    assert!(status.expect("run quorate").success(), "{args:?}");
}

#[test]
fn watch_fails_over_and_reports_missed_changes() {
    let mut ensemble = Ensemble::start(&[Kind::Quorate; 3]);
    let others =
        ensemble.servers[1..].iter().map(|server| server.address()).collect::<Vec<_>>().join(",");
    for path in ["/w", "/w/changes", "/w/goes", "/w/stays"] {
        zk(&others, &["create", path, "1"]);
    }
    let mut command = Command::new(quorate_binary());
    command.args(["zk", "watch", "/w", "--recursive", "--servers", &ensemble.hosts()]);
    let mut watch =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("spawn zk watch");
    let mut errors = BufReader::new(watch.stderr.take().expect("piped"));
    let mut line = String::new();
    errors.read_line(&mut line).expect("read stderr");
    assert!(line.contains("watching /w"), "{line}");
    let output = Arc::new(Mutex::new(String::new()));
    let lines = BufReader::new(watch.stdout.take().expect("piped")).lines().map_while(Result::ok);
    let reader = std::thread::spawn({
        let output = output.clone();
        move || {
            lines.for_each(|line| *output.lock().expect("lock is not poisoned") += &(line + "\n"))
        }
    });
    let has_printed = |line: &str| output.lock().expect("lock is not poisoned").contains(line);

    zk(&others, &["create", "/w/before", "1"]);
    wait("the first event", || has_printed("created   /w/before\n"));
    // Pause the client so that it cannot reconnect until all writes are done.
    crate::support::signal(watch.id(), rustix::process::Signal::STOP);
    ensemble.servers[0].kill();
    zk(&others, &["set", "/w/changes", "2"]);
    zk(&others, &["create", "/w/new", "1"]);
    zk(&others, &["rm", "/w/goes"]);
    crate::support::signal(watch.id(), rustix::process::Signal::CONT);
    for line in ["changed   /w/changes\n", "created   /w/new\n", "children  /w\n"] {
        wait(line, || has_printed(line));
    }
    zk(&others, &["create", "/w/after", "1"]);
    wait("an event from the new server", || has_printed("created   /w/after\n"));
    watch.kill().and_then(|()| watch.wait()).expect("kill zk watch");
    reader.join().expect("join reader thread");
    let output = output.lock().expect("lock is not poisoned");
    assert_eq!(output.lines().count(), 5, "{output}");
}
