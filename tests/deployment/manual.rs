//! Runs the commands in README.md and docs/commands.md, and checks that every command mentioned in
//! the docs exists.

use crate::support::pages::{Shell, commands, page, pages};
use crate::support::{
    free_base_port, network, peer, peers_dir, quorate_binary, stderr_text, wait, zookeeper,
};
use regex::Regex;
use std::process::Command;

/// Prefixes of the README.md commands to skip, with reasons.
const SKIPPED: [(&str, &str); 1] = [("cargo xtask test", "runs this test")];

/// Returns whether `line` is on the skip list, and prints the reason if so.
pub fn is_skipped(page: &str, line: &str, reasons: &[(&str, &str)]) -> bool {
    let reason = reasons.iter().find(|(prefix, _)| line.starts_with(prefix));
    reason
        .inspect(|(_, reason)| println!("{page}: skipped: {line}\n    because it {reason}"))
        .is_some()
}

/// Repeats `change` until the watch reports it, because a watch prints nothing when it is
/// established.
fn wait_for_watch_event(shell: &mut Shell, change: &str) {
    wait("the watch to see a change", || {
        shell.run(&format!("quorate {change}"));
        shell.output("watch").contains("greeting")
    });
}

#[test]
fn readme_commands_work() {
    run_readme(Shell::open(&page("README.md")));
}

/// Runs the README's commands in order, so that each command sees the files and variables of the
/// earlier ones.
pub fn run_readme(mut shell: Shell) {
    // The binary is already built.
    std::fs::create_dir_all(shell.path("target/debug")).expect("create directory");
    std::os::unix::fs::symlink(quorate_binary(), shell.path("target/debug/quorate"))
        .expect("create symlink");
    shell.replace("cargo run --", "target/debug/quorate");

    let leader_pid = Regex::new(r"pid (\d+) +leader").expect("valid regex");
    let lines = commands(&page("README.md"));
    let mut is_watching = false;
    for line in lines.iter().filter(|line| !is_skipped("README.md", line, &SKIPPED)) {
        if line.starts_with("cargo run -- dev") {
            let (name, port) =
                if line.ends_with("--zookeeper") { ("zookeeper", 2181) } else { ("etcd", 2379) };
            let base_port = shell.port(port);
            shell.spawn(name, &format!("{line} --base-port {base_port}"));
            let output = shell.wait_for(name, "web UI: ");
            shell.replace(
                "PID_OF_THE_LEADER",
                &leader_pid.captures(&output).expect("`dev` shows the leader's pid")[1],
            );
        } else if line.contains(" watch ") {
            shell.spawn("watch", line);
            wait_for_watch_event(&mut shell, "put greeting seen");
            is_watching = true;
        } else {
            let output = shell.run(line);
            assert!(!line.contains(" get ") || output.contains("hello"), "{line}: {output}");
            // Without the killed member's journal, `why` cannot name the cause.
            assert!(!output.contains("lacks journals"), "{line}: {output}");
            // The watch must continue even if an earlier command killed its member.
            if is_watching && line.contains(" put ") {
                shell.wait_for("watch", line.rsplit(' ').next().expect("put has a value"));
            }
        }
    }
    assert!(lines.len() >= 15 && is_watching, "has the page's format changed? {lines:#?}");
}

#[test]
fn command_reference_examples_work() {
    let text = page("commands.md");
    let mut shell = Shell::open(&text);
    let ports = free_base_port(&[0, 1, 100, 101, 200, 201, 707, 807, 907, 1707, 1807, 1907]);
    let mut ran = 0;
    for line in
        commands(&text).into_iter().filter(|line| !needs_root(line) && !needs_an_original(line))
    {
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
            shell.run(&line);
        }
    }
    assert!(ran >= 4, "found only {ran} commands; has the page's format changed?");
}

#[test]
fn command_reference_examples_for_root_work() {
    if network::is_supported() {
        run_examples(needs_root);
    }
}

#[test]
fn command_reference_examples_with_the_originals_work() {
    if peer("etcd-3.5.16/etcd").is_some() && zookeeper::peers() {
        run_examples(needs_an_original);
    }
}

fn run_examples(is_selected: fn(&str) -> bool) {
    let text = page("commands.md");
    let mut lines = commands(&text);
    lines.retain(|line| is_selected(line));
    assert!(!lines.is_empty(), "found no commands; has the page's format changed?");

    // `bench` looks for the originals in `./target` if the binary is installed elsewhere.
    let mut shell = Shell::open(&text);
    std::fs::create_dir(shell.path("target")).expect("create directory");
    std::os::unix::fs::symlink(peers_dir(), shell.path("target/peers")).expect("create symlink");

    for line in &lines {
        shell.run(line);
    }
}

/// Whether the command creates network namespaces.
fn needs_root(line: &str) -> bool {
    line.contains(" --hosts")
}

fn needs_an_original(line: &str) -> bool {
    let peers = line.split_whitespace().skip_while(|word| *word != "--peer").nth(1);
    peers.is_some_and(|peers| peers.split(',').any(|peer| !peer.starts_with("quorate")))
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
