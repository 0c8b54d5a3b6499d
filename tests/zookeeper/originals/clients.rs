//! Runs unmodified kazoo, zkCli and Curator against three Quorate servers. Each must also succeed
//! against Java, with the same output.

use crate::support::peer;
use crate::support::zookeeper::{Ensemble, Kind, java, peers, python, succeeded};
use regex::Regex;
use std::io::Write;
use std::process::{Command, Output, Stdio};

/// Runs `client` against a Java ensemble and a Quorate ensemble, and compares the output.
pub fn assert_same_output(name: &str, client: impl Fn(&Ensemble) -> String) {
    let [theirs, ours] =
        [Kind::Java393, Kind::Quorate].map(|kind| client(&Ensemble::start(&[kind; 3])));
    assert!(theirs == ours, "{name} output with Java:\n{theirs}\nwith Quorate:\n{ours}");
}

pub fn run(name: &str, mut command: Command) -> String {
    succeeded(name, &command.output().expect("run client"))
}

fn recipes(ensemble: &Ensemble) -> String {
    run("recipes.py", python("recipes.py", &[&ensemble.hosts()]))
}

fn curator(ensemble: &Ensemble) -> String {
    let mut command = java(
        "curator-5.7.1",
        &[peer("curator-check").expect("curator-check is installed")],
        "CuratorCheck",
    );
    command.arg(ensemble.hosts());
    run("CuratorCheck", command)
}

/// Input for zkCli.
const COMMANDS: &str = r#"
ls /
create /cli data
create /cli data
create -s /cli/s- one
create -s /cli/s- two
create -e /cli/e mine
create -c /cli/c
create -t 60000 /cli/t
create /cli/none/x
get /cli
get -s /cli
stat /cli
stat /none
set /cli more
set -s /cli most
set -v 9 /cli wrong
ls -s /cli
ls -R /cli
ls -w /cli
create /cli/new
get -w /cli/new
set /cli/new changed
addWatch -m PERSISTENT_RECURSIVE /cli
set /cli/new again
removewatches /cli
getAllChildrenNumber /cli
getEphemerals /cli
whoami
addauth digest user:secret
whoami
create /cli/acl x auth::cdrwa
getAcl -s /cli/acl
setAcl /cli/acl world:anyone:r
getAcl /cli/acl
set /cli/acl y
setquota -n 3 -b 100 /cli/new
listquota /cli/new
delquota /cli/new
listquota /cli/new
sync /cli
delete /cli
deleteall /cli/new
config
version
nonsense
history
deleteall /cli
ls /
quit
"#;

fn command_line(ensemble: &Ensemble) -> String {
    let mut command = java("zookeeper-3.9.3", &[], "org.apache.zookeeper.ZooKeeperMain");
    command.args(["-server", &ensemble.servers[0].address()]);
    let output = run_with_stdin(command, COMMANDS);
    let mut stdout = succeeded("zkCli", &output);
    let masks = [
        // Another thread prints each event in two parts, possibly in the middle of a line.
        (r"\nWATCHER::\n", ""),
        (r"\nWatchedEvent.*\n", ""),
        (r"0x[0-9a-f]+", "HEX"),
        (r"(?m)^([cm]time) = .*$", "$1 = TIME"),
        (r"127\.0\.0\.1:\d+(:\d+)?", "ADDRESS"),
        // Sets are printed in hash order.
        (r"(?m)^\[.*\]$", "LIST"),
        (r"(?m)^server\.\d.*$", "SERVER"),
    ];
    for (pattern, replacement) in masks {
        stdout = Regex::new(pattern)
            .expect("valid regex")
            .replace_all(&stdout, replacement)
            .into_owned();
    }
    format!("{stdout}\n{}", error_lines(&output))
}

/// Runs zkCli with `lines` on stdin.
pub fn run_with_stdin(mut command: Command, lines: &str) -> Output {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("spawn zkCli");
    child.stdin.take().expect("piped").write_all(lines.as_bytes()).expect("write to stdin");
    child.wait_with_output().expect("wait for zkCli")
}

/// Returns stderr without log lines.
pub fn error_lines(output: &Output) -> String {
    let is_log = |line: &&str| {
        line.starts_with('[')
            || line.starts_with('\t')
            || line.chars().next().is_none_or(|c| c.is_ascii_digit())
    };
    String::from_utf8_lossy(&output.stderr)
        .lines()
        .filter(|line| !is_log(line))
        .map(|line| format!("{line}\n"))
        .collect()
}

#[test]
fn kazoo_recipes() {
    if peers() {
        assert_same_output("kazoo", recipes);
    }
}

#[test]
fn zookeeper_command_line() {
    if peers() {
        assert_same_output("zkCli", command_line);
    }
}

#[test]
fn curator_recipes() {
    if peers() && peer("curator-check").is_some() {
        assert_same_output("Curator", curator);
    }
}
