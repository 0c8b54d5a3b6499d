//! `quorate why` explains leader changes from the journals of real members.

use crate::support::{said, signal, wait};
use crate::tools::dev::{Dev, base_port, base_port_of};
use rustix::process::Signal;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

fn why(places: &[&Path], more: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate")).arg("why").args(places).args(more).output().expect("run quorate");
    assert!(output.status.success(), "{}", said(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

/// Signals the leader and expects `expected` in the explanation. Retries, because a busy machine can cause an unrelated leader
/// change first.
fn tells(dev: &mut Dev, folder: &Path, signals: &[Signal], expected: &str) {
    let mut stories = String::new();
    for _ in 0..5 {
        let story = told_after(dev, folder, signals);
        if story.contains(expected) {
            return;
        }
        stories += &story;
    }
    panic!("{expected:?} not found in:\n{stories}");
}

/// Sends `signals` to the leader and returns the explanation of the resulting leader change.
fn told_after(dev: &mut Dev, folder: &Path, signals: &[Signal]) -> String {
    let mut now = String::new();
    wait("a leader", || {
        now = why(&[folder], &[]);
        now.contains(" has led ")
    });
    let leader = now.lines().find_map(|line| Some(line.split_once(" has led ")?.0)).expect("output names the leader").to_owned();
    let ends = || {
        let all = why(&[folder], &["--all"]);
        all.split("\n\n").filter(|story| story.contains(&format!("Before, {leader} led"))).map(str::to_owned).collect::<Vec<_>>()
    };
    let before = ends().len();
    let name = leader.replace("server ", "m");
    let pid = dev.pid_of(&name);
    for (number, &sent) in signals.iter().enumerate() {
        if number > 0 {
            sleep(Duration::from_secs(5));
        }
        signal(pid, sent);
    }
    wait("a new leader", || ends().len() > before);
    dev.until("follower", |member| member == name);
    // A stopping leader is briefly a follower. Wait for its restart, or the next incident would leave no quorum.
    while signals.last() != Some(&Signal::CONT) && dev.pid_of(&name) == pid {
        dev.until("follower", |member| member == name);
    }
    ends().get(before).cloned().unwrap_or_default()
}

#[test]
fn what_was_done_to_a_leader_is_named() {
    let root = tempfile::tempdir().expect("create temp dir");
    let folder = root.path().join("dev");
    let mut dev = Dev::start(&folder, base_port(), &[]);
    assert!(why(&[&folder], &["--all"]).contains("No earlier leader is in these journals"));
    tells(&mut dev, &folder, &[Signal::KILL], "process died");
    tells(&mut dev, &folder, &[Signal::TERM], "handed leadership over");
    tells(&mut dev, &folder, &[Signal::STOP, Signal::CONT], "stood still for");
    assert!(why(&[&folder], &["--all"]).matches("Why: ").count() >= 3, "{}", why(&[&folder], &["--all"]));
    // Running members report recent events too.
    let urls = dev.endpoints();
    let urls: Vec<&Path> = urls.split(',').map(Path::new).collect();
    assert!(why(&urls, &["--all"]).contains("stood still for"), "{}", why(&urls, &["--all"]));
    // A single journal still yields a partial explanation.
    let alone = why(&[&folder.join("m1")], &["--all"]);
    assert!(alone.contains("Why: "), "{alone}");
}

#[test]
fn what_was_done_to_zookeepers_leader_is_named() {
    let root = tempfile::tempdir().expect("create temp dir");
    let folder = root.path().join("dev");
    let mut dev = Dev::start(&folder, base_port_of(3, &[0, 1, 707, 1707]), &["--zookeeper"]);
    tells(&mut dev, &folder, &[Signal::KILL], "process died");
    tells(&mut dev, &folder, &[Signal::TERM], "handed leadership over");
}

#[test]
fn what_is_no_journal_is_refused() {
    let root = tempfile::tempdir().expect("create temp dir");
    let notes = root.path().join("notes.txt");
    std::fs::write(&notes, "buy milk\n").expect("write file");
    for (place, expected) in
        [(notes.as_path(), "is no journal"), (root.path(), "holds no journal"), (Path::new("/absent"), "cannot read /absent")]
    {
        let output = Command::new(env!("CARGO_BIN_EXE_quorate")).arg("why").arg(place).output().expect("run quorate");
        assert!(!output.status.success() && said(&output).contains(expected), "{}", said(&output));
    }
}
