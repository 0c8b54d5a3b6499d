//! What README.md and docs/commands.md tell their readers to type does what they say; and no page names a command that there is not. What
//! needs the original clients is in `originals`.

use crate::support::pages::{Shell, commands, page, pages};
use crate::support::{free_pattern, said, wait};
use regex::Regex;
use serde_json::Value;
use std::process::Command;

/// Commands of README.md that are not typed here, and why.
const LEFT_OUT: [(&str, &str); 4] = [
    ("cargo xtask test", "runs this test"),
    ("export ETCDCTL_ENDPOINTS", "is for etcdctl, beside the originals"),
    ("etcdctl", "is tested beside the originals"),
    ("zkCli.sh", "is tested beside the originals"),
];

/// Whether a command is one of those; if so, says so.
pub fn is_left_out(page: &str, line: &str, reasons: &[(&str, &str)]) -> bool {
    let reason = reasons.iter().find(|(begin, _)| line.starts_with(begin));
    reason.inspect(|(_, why)| println!("{page}: not run: {line}\n    because it {why}")).is_some()
}

/// A watch tells nothing before something happens, so nobody knows when it has begun.
fn see_a_change(shell: &mut Shell, change: &str) {
    wait("the watch to see a change", || {
        shell.run(&format!("quorate {change}"));
        shell.told("watch").contains("greeting")
    });
}

#[test]
fn the_readme_can_be_typed() {
    let text = page("README.md");
    let mut shell = Shell::open(&text);
    shell.replace("target/release/quorate", "quorate");
    // What cargo would build is there already.
    let port = |shell: &Shell, address: &str| shell.here(address).replace("127.0.0.1:", "");
    let (etcd, zookeeper) = (port(&shell, "127.0.0.1:2379"), port(&shell, "127.0.0.1:2181"));
    shell.replace("cargo run --release -- dev --zookeeper", &format!("quorate dev --json --zookeeper --base-port {zookeeper}"));
    shell.replace("cargo run --release -- dev", &format!("quorate dev --json --base-port {etcd}"));
    let (mut ran, mut watched) = (0, false);
    for line in commands(&text).iter().filter(|line| !is_left_out("README.md", line, &LEFT_OUT)) {
        ran += 1;
        match line.as_str() {
            "cargo run --release -- dev" => {
                shell.go("dev", line);
                let told = shell.wait_for("dev", "\n");
                let ready: Value = serde_json::from_str(told.lines().next().expect("a line")).expect("JSON");
                let members = ready["members"].as_array().expect("members");
                let leader = members.iter().find(|member| member["name"] == ready["leader"]).expect("a leader");
                // The page names a process of its own.
                shell.replace("PID_OF_THE_LEADER", &leader["pid"].to_string());
            }
            "cargo run --release -- dev --zookeeper" => {
                shell.end("dev");
                shell.go("zookeeper", line);
                shell.wait_for("zookeeper", "\"ready\":true");
            }
            line if line.contains(" watch ") => {
                shell.go("watch", line);
                see_a_change(&mut shell, "put greeting seen");
                watched = true;
            }
            line => {
                let told = shell.run(line);
                assert!(!line.ends_with("get greeting") || told.contains("hello"), "{line}: {told}");
                // Also if the page has killed the member that was asked.
                if watched && line.contains(" put ") {
                    shell.wait_for("watch", line.rsplit(' ').next().expect("a value"));
                }
            }
        }
    }
    assert!(ran >= 9 && watched, "the page has {ran} commands that can be tested; are they shown in another way now?");
}

#[test]
fn the_page_of_commands_can_be_typed() {
    let text = page("commands.md");
    let mut shell = Shell::open(&text);
    let ports = free_pattern(&[0, 1, 100, 101, 200, 201, 707, 807, 907, 1707, 1807, 1907]);
    let mut ran = 0;
    for line in commands(&text) {
        ran += 1;
        if line.contains(" watch ") {
            let (dev, create, change) = if line.contains("zk") {
                ("dev --zookeeper", "zk create /greeting hello", "zk set /greeting again")
            } else {
                ("dev", "put greeting hello", "put greeting again")
            };
            shell.go("dev", &format!("quorate {dev} --json --base-port {ports}"));
            shell.wait_for("dev", "\"ready\":true");
            shell.run(&format!("quorate {create}"));
            shell.go("watch", &line);
            see_a_change(&mut shell, change);
            shell.end("watch");
            shell.end("dev");
        } else {
            shell.run(&line.replace("--for 60", "--for 1"));
        }
    }
    assert!(ran >= 6, "the page has {ran} commands; are they shown in another way now?");
}

/// `quorate …` within a sentence or a table: its words and flags are known.
#[test]
fn no_page_names_a_command_that_there_is_not() {
    let spans = Regex::new(r"`quorate ([a-z][^`…]*)`").expect("a good pattern");
    let mut wrong = Vec::new();
    let mut count = 0;
    for (name, text) in pages() {
        for found in spans.captures_iter(&text) {
            let line = &found[1];
            count += 1;
            let words: Vec<&str> = line.split_whitespace().chain(["--help"]).collect();
            let output = Command::new(env!("CARGO_BIN_EXE_quorate")).args(&words).output().expect("the binary runs");
            if !output.status.success() {
                wrong.push(format!("{name}: quorate {line}: {}", said(&output)));
            }
        }
    }
    assert!(count > 10, "{count} commands were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
