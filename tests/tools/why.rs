//! `quorate why` explains leader changes from the journals of real members.

use crate::support::{quorate_binary, signal, stderr_text, wait};
use crate::tools::dev::{Dev, base_port, base_port_of};
use rustix::process::Signal;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

fn run_why(sources: &[&Path], extra_args: &[&str]) -> String {
    let output = Command::new(quorate_binary())
        .arg("why")
        .args(sources)
        .args(extra_args)
        .output()
        .expect("run quorate");
    assert!(output.status.success(), "{}", stderr_text(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}

/// Signals the leader and expects `expected` in the explanation. Retries, because a busy machine
/// can cause an unrelated leader change first.
fn assert_explains(dev: &mut Dev, dir: &Path, signals: &[Signal], expected: &str) {
    let mut explanations = String::new();
    for _ in 0..5 {
        let explanation = explain_after(dev, dir, signals);
        if explanation.contains(expected) {
            return;
        }
        explanations += &explanation;
    }
    panic!("{expected:?} not found in:\n{explanations}");
}

/// Sends `signals` to the leader and returns the explanation of the resulting leader change.
fn explain_after(dev: &mut Dev, dir: &Path, signals: &[Signal]) -> String {
    let mut output = String::new();
    wait("a leader", || {
        output = run_why(&[dir], &[]);
        output.contains(" has been leader since ")
    });
    let leader = output
        .lines()
        .find_map(|line| Some(line.split_once(" has been leader since ")?.0))
        .expect("output names the leader")
        .to_owned();
    let leader_losses = || {
        let all = run_why(&[dir], &["--all"]);
        all.split("\n\n")
            .filter(|explanation| explanation.contains(&format!("Previous leader: {leader}")))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let before = leader_losses().len();
    let name = leader.replace("server ", "m");
    let pid = dev.pid_of(&name);
    for (index, &sent) in signals.iter().enumerate() {
        if index > 0 {
            sleep(Duration::from_secs(5));
        }
        signal(pid, sent);
    }
    wait("a new leader", || leader_losses().len() > before);
    dev.wait_for_role("follower", |member| member == name);
    // A stopping leader is briefly a follower. Wait for its restart, or the next incident would
    // leave no quorum.
    while signals.last() != Some(&Signal::CONT) && dev.pid_of(&name) == pid {
        dev.wait_for_role("follower", |member| member == name);
    }
    leader_losses().get(before).cloned().unwrap_or_default()
}

#[test]
fn explains_etcd_leader_changes() {
    let root = tempfile::tempdir().expect("create temp dir");
    let dir = root.path().join("dev");
    let mut dev = Dev::start(&dir, base_port(), &[]);
    assert!(run_why(&[&dir], &["--all"]).contains("No earlier leader found"));
    assert_explains(&mut dev, &dir, &[Signal::KILL], "process died");
    assert_explains(&mut dev, &dir, &[Signal::TERM], "transferred leadership");
    assert_explains(&mut dev, &dir, &[Signal::STOP, Signal::CONT], "was paused for");
    assert!(
        run_why(&[&dir], &["--all"]).matches("Why: ").count() >= 3,
        "{}",
        run_why(&[&dir], &["--all"])
    );
    // Running members report recent events too.
    let urls = dev.endpoints();
    let urls: Vec<&Path> = urls.split(',').map(Path::new).collect();
    assert!(
        run_why(&urls, &["--all"]).contains("was paused for"),
        "{}",
        run_why(&urls, &["--all"])
    );
    // A single journal still yields a partial explanation.
    let partial = run_why(&[&dir.join("m1")], &["--all"]);
    assert!(partial.contains("Why: "), "{partial}");
}

#[test]
fn explains_zookeeper_leader_changes() {
    let root = tempfile::tempdir().expect("create temp dir");
    let dir = root.path().join("dev");
    let mut dev = Dev::start(&dir, base_port_of(3, &[0, 1, 707, 1707]), &["--zookeeper"]);
    assert_explains(&mut dev, &dir, &[Signal::KILL], "process died");
    assert_explains(&mut dev, &dir, &[Signal::TERM], "transferred leadership");
}

#[test]
fn non_journal_input_is_rejected() {
    let root = tempfile::tempdir().expect("create temp dir");
    let notes = root.path().join("notes.txt");
    std::fs::write(&notes, "buy milk\n").expect("write file");
    for (source, expected) in [
        (notes.as_path(), "invalid journal"),
        (root.path(), "no journal found in"),
        (Path::new("/absent"), "cannot read /absent"),
    ] {
        let output =
            Command::new(quorate_binary()).arg("why").arg(source).output().expect("run quorate");
        assert!(
            !output.status.success() && stderr_text(&output).contains(expected),
            "{}",
            stderr_text(&output)
        );
    }
}

#[test]
fn diagnostic_commands_report_from_the_last_member_and_name_the_others() {
    let root = tempfile::tempdir().expect("create temp dir");
    let dev = Dev::start(&root.path().join("dev"), base_port(), &[]);
    let endpoints = dev.endpoints();
    let urls = Vec::from_iter(endpoints.split(','));
    let run = |command: &str| {
        let endpoints = format!("--endpoints=127.0.0.1:1,{endpoints}");
        Command::new(quorate_binary())
            .args(command.split(' '))
            .args([&endpoints, "--timeout=2"])
            .output()
            .expect("run quorate")
    };
    wait("the client URLs in m3's member list", || {
        let list = Command::new(quorate_binary())
            .args(["member", "list", "--endpoints", urls[2]])
            .output()
            .expect("run quorate");
        urls.iter().all(|url| String::from_utf8_lossy(&list.stdout).contains(url))
    });
    let frozen = ["m1", "m2"].map(|name| dev.pid_of(name));
    frozen.iter().for_each(|&pid| signal(pid, Signal::STOP));

    for (command, expected) in [
        ("why /absent --json", r#""members":["m3"]"#),
        ("cluster-version show", urls[2]),
        ("endpoint status --cluster", urls[2]),
    ] {
        wait(command, || {
            let output = run(command);
            String::from_utf8_lossy(&output.stdout).contains(expected)
                && urls[..2].iter().all(|url| stderr_text(&output).contains(url))
        });
    }
    frozen.iter().for_each(|&pid| signal(pid, Signal::CONT));
}
