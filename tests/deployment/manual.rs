//! Runs the commands in README.md and docs/commands.md, and checks that every command mentioned in the docs exists. Commands that
//! need the upstream clients are tested in `originals`.

use crate::support::pages::{Shell, commands, page, pages};
use crate::support::{free_base_port, quorate_binary, stderr_text, wait};
use regex::Regex;
use serde_json::Value;
use std::process::Command;

/// Prefixes of the README.md commands to skip, with reasons.
const SKIPPED: [(&str, &str); 4] = [
    ("cargo xtask test", "runs this test"),
    ("export ETCDCTL_ENDPOINTS", "is for etcdctl, which is tested in `originals`"),
    ("etcdctl", "is tested in `originals`"),
    ("zkCli.sh", "is tested in `originals`"),
];

/// Returns whether `line` is on the skip list, and prints the reason if so.
pub fn is_skipped(page: &str, line: &str, reasons: &[(&str, &str)]) -> bool {
    let reason = reasons.iter().find(|(prefix, _)| line.starts_with(prefix));
    reason.inspect(|(_, reason)| println!("{page}: skipped: {line}\n    because it {reason}")).is_some()
}

/// Repeats `change` until the watch reports it, because a watch prints nothing when it is established.
fn wait_for_watch_event(shell: &mut Shell, change: &str) {
    wait("the watch to see a change", || {
        shell.run(&format!("quorate {change}"));
        shell.output("watch").contains("greeting")
    });
}

#[test]
fn readme_commands_work() {
    let text = page("README.md");
    let mut shell = Shell::open(&text);
    shell.replace("target/debug/quorate", "quorate");
    // The binary is already built.
    let port = |shell: &Shell, address: &str| shell.substituted(address).replace("127.0.0.1:", "");
    let (etcd, zookeeper) = (port(&shell, "127.0.0.1:2379"), port(&shell, "127.0.0.1:2181"));
    shell.replace("cargo run -- dev --zookeeper", &format!("quorate dev --json --zookeeper --base-port {zookeeper}"));
    shell.replace("cargo run -- dev", &format!("quorate dev --json --base-port {etcd}"));
    let (mut ran, mut watched) = (0, false);
    for line in commands(&text).iter().filter(|line| !is_skipped("README.md", line, &SKIPPED)) {
        ran += 1;
        match line.as_str() {
            "cargo run -- dev" => {
                shell.spawn("dev", line);
                let output = shell.wait_for("dev", "\n");
                let ready: Value = serde_json::from_str(output.lines().next().expect("first output line")).expect("valid JSON");
                let members = ready["members"].as_array().expect("`members` is an array");
                let leader = members.iter().find(|member| member["name"] == ready["leader"]).expect("leader is a member");
                // The README uses a placeholder for the PID.
                shell.replace("PID_OF_THE_LEADER", &leader["pid"].to_string());
            }
            "cargo run -- dev --zookeeper" => {
                shell.stop("dev");
                shell.spawn("zookeeper", line);
                shell.wait_for("zookeeper", "\"ready\":true");
            }
            line if line.contains(" watch ") => {
                shell.spawn("watch", line);
                wait_for_watch_event(&mut shell, "put greeting seen");
                watched = true;
            }
            line => {
                let output = shell.run(line);
                assert!(!line.ends_with("get greeting") || output.contains("hello"), "{line}: {output}");
                // The watch must continue even if an earlier command killed its member.
                if watched && line.contains(" put ") {
                    shell.wait_for("watch", line.rsplit(' ').next().expect("put has a value"));
                }
            }
        }
    }
    assert!(ran >= 9 && watched, "found {ran} testable commands; has the page's format changed?");
}

#[test]
fn command_reference_examples_work() {
    let text = page("commands.md");
    let mut shell = Shell::open(&text);
    let ports = free_base_port(&[0, 1, 100, 101, 200, 201, 707, 807, 907, 1707, 1807, 1907]);
    let mut ran = 0;
    for line in commands(&text) {
        ran += 1;
        if line.contains(" watch ") {
            let (dev, create, change) = if line.contains("zk") {
                ("dev --zookeeper", "zk create /greeting hello", "zk set /greeting again")
            } else {
                ("dev", "put greeting hello", "put greeting again")
            };
            shell.spawn("dev", &format!("quorate {dev} --json --base-port {ports}"));
            shell.wait_for("dev", "\"ready\":true");
            shell.run(&format!("quorate {create}"));
            shell.spawn("watch", &line);
            wait_for_watch_event(&mut shell, change);
            shell.stop("watch");
            shell.stop("dev");
        } else {
            shell.run(&line.replace("--for 60", "--for 1"));
        }
    }
    assert!(ran >= 6, "found only {ran} commands; has the page's format changed?");
}

/// Checks the subcommands and flags of every inline `quorate …` code span.
#[test]
fn all_documented_commands_exist() {
    let spans = Regex::new(r"`quorate ([a-z][^`…]*)`").expect("valid regex");
    let mut failures = Vec::new();
    let mut count = 0;
    for (name, text) in pages() {
        for captures in spans.captures_iter(&text) {
            let line = &captures[1];
            count += 1;
            let args: Vec<&str> = line.split_whitespace().chain(["--help"]).collect();
            let output = Command::new(quorate_binary()).args(&args).output().expect("run quorate");
            if !output.status.success() {
                failures.push(format!("{name}: quorate {line}: {}", stderr_text(&output)));
            }
        }
    }
    assert!(count > 10, "found only {count} commands");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
