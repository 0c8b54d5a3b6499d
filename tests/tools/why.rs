//! `quorate why` names what was done to a leader, from real members' journals.

use crate::support::{said, signal, wait};
use crate::tools::dev::{Dev, base_port, base_port_of};
use rustix::process::Signal;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

fn why(places: &[&Path], more: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate")).arg("why").args(places).args(more).output().expect("quorate runs");
    assert!(output.status.success(), "{}", said(&output));
    String::from_utf8(output.stdout).expect("text")
}

/// Does something to the process of the leader until the journals name it. On a busy machine others may miss a leader before it is touched, and tell of that.
fn tells(dev: &mut Dev, folder: &Path, signals: &[Signal], expected: &str) {
    let mut stories = String::new();
    for _ in 0..5 {
        let story = told_after(dev, folder, signals);
        if story.contains(expected) {
            return;
        }
        stories += &story;
    }
    panic!("{expected:?} is never said:\n{stories}");
}

/// What is said of the end of a leader to whose process these signals were sent.
fn told_after(dev: &mut Dev, folder: &Path, signals: &[Signal]) -> String {
    let mut now = String::new();
    wait("a leader", || {
        now = why(&[folder], &[]);
        now.contains(" has led ")
    });
    let leader = now.lines().find_map(|line| Some(line.split_once(" has led ")?.0)).expect("a leader").to_owned();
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
    wait("another leader", || ends().len() > before);
    dev.until("follower", |member| member == name);
    // A stopping leader is briefly a follower. Wait for its restart, or the next incident would leave no quorum.
    while signals.last() != Some(&Signal::CONT) && dev.pid_of(&name) == pid {
        dev.until("follower", |member| member == name);
    }
    ends().get(before).cloned().unwrap_or_default()
}

#[test]
fn what_was_done_to_a_leader_is_named() {
    let root = tempfile::tempdir().expect("a temporary folder");
    let folder = root.path().join("dev");
    let mut dev = Dev::start(&folder, base_port(), &[]);
    assert!(why(&[&folder], &["--all"]).contains("No earlier leader is in these journals"));
    tells(&mut dev, &folder, &[Signal::KILL], "process died");
    tells(&mut dev, &folder, &[Signal::TERM], "handed leadership over");
    tells(&mut dev, &folder, &[Signal::STOP, Signal::CONT], "stood still for");
    assert!(why(&[&folder], &["--all"]).matches("Why: ").count() >= 3, "{}", why(&[&folder], &["--all"]));
    // Members that run say the same of what is not too long ago.
    let urls = dev.endpoints();
    let urls: Vec<&Path> = urls.split(',').map(Path::new).collect();
    assert!(why(&urls, &["--all"]).contains("stood still for"), "{}", why(&urls, &["--all"]));
    // One journal alone knows less, and says so.
    let alone = why(&[&folder.join("m1")], &["--all"]);
    assert!(alone.contains("Why: "), "{alone}");
}

#[test]
fn what_was_done_to_zookeepers_leader_is_named() {
    let root = tempfile::tempdir().expect("a temporary folder");
    let folder = root.path().join("dev");
    let mut dev = Dev::start(&folder, base_port_of(3, &[0, 1, 707, 1707]), &["--zookeeper"]);
    tells(&mut dev, &folder, &[Signal::KILL], "process died");
    tells(&mut dev, &folder, &[Signal::TERM], "handed leadership over");
}

#[test]
fn what_is_no_journal_is_refused() {
    let root = tempfile::tempdir().expect("a temporary folder");
    let notes = root.path().join("notes.txt");
    std::fs::write(&notes, "buy milk\n").expect("the temporary folder can be written");
    for (place, expected) in
        [(notes.as_path(), "is no journal"), (root.path(), "holds no journal"), (Path::new("/absent"), "cannot read /absent")]
    {
        let output = Command::new(env!("CARGO_BIN_EXE_quorate")).arg("why").arg(place).output().expect("quorate runs");
        assert!(!output.status.success() && said(&output).contains(expected), "{}", said(&output));
    }
}
