//! `quorate zk copy` between Java and Quorate ensembles, in both directions.

use crate::support::zookeeper::{Ensemble, Kind, Load, Setup, peers, run_python};
use crate::support::{said, signal};
use rustix::process::Signal;
use std::io::{BufRead, BufReader};
use std::process::{Command, Output, Stdio};

fn copy(from: &str, to: &str, options: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["zk", "copy", from, to, "--timeout=60"]).args(options);
    command
}

fn run(from: &str, to: &str, options: &[&str]) -> Output {
    copy(from, to, options).output().expect("run quorate")
}

fn zk(hosts: &str, words: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate"))
        .arg("zk")
        .args(words)
        .args(["--servers", hosts])
        .output()
        .expect("run quorate")
}

/// Asserts success and returns stdout.
fn printed(output: &Output) -> String {
    assert!(output.status.success(), "{}{}", String::from_utf8_lossy(&output.stdout), said(output));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

const SUPER: &str = "--auth=digest:super:super";

#[test]
fn a_tree_arrives_whole() {
    if !peers() {
        return;
    }
    for [from, to] in [[Kind::Java380, Kind::Quorate], [Kind::Quorate, Kind::Java393]] {
        let [source, target] = [from, to].map(|kind| Ensemble::start(&[kind]));
        let (from, to) = (source.hosts(), format!("{}/moved/here", target.hosts()));
        run_python("copied.py", &["fill", &from]);
        printed(&zk(&from, &["create", "/container", "--container"]));
        printed(&zk(&from, &["create", "/container/child", "x"]));
        printed(&zk(&from, &["create", "/year", "--ttl", "31536000000"]));
        printed(&zk(&from, &["quota", "set", "/queue", "-n", "20", "-B", "5000"]));
        let told = printed(&run(&from, &to, &[SUPER, "--quotas"]));
        assert!(told.contains("compared and are the same") && told.contains("quotas: 1"), "{told}");
        println!("{}", run_python("copied.py", &["compare", &from, &to]).trim_end());
        let quotas = printed(&zk(&target.hosts(), &["quota", "list"]));
        assert!(quotas.contains("/moved/here/queue") && quotas.contains("5000"), "{quotas}");
        // Sequence counters are preserved.
        let next = printed(&zk(&target.hosts(), &["create", "-s", "/moved/here/queue/item-"]));
        assert_eq!(next, "/moved/here/queue/item-0000000012\n");

        // Without credentials, the protected node is reported as not copied, and all other nodes are copied.
        let partly = run(&from, &format!("{}/partly", target.hosts()), &[]);
        assert_eq!(partly.status.code(), Some(1));
        assert!(said(&partly).contains("1 node was not copied") && said(&partly).contains("/guarded: "), "{}", said(&partly));
        assert_eq!(printed(&zk(&target.hosts(), &["get", "/partly/wide-2/999"])), "999\n");
    }
}

/// Writes continue during the copy, and one server of each ensemble is killed.
#[test]
fn what_changes_meanwhile_arrives_too() {
    if !peers() {
        return;
    }
    let [mut source, mut target] = [Kind::Java393, Kind::Quorate].map(|kind| Ensemble::start(&[kind; 3]));
    let mut load = Load::start(&source);
    load.wait_progress();
    let mut command = copy(&source.hosts(), &target.hosts(), &[SUPER, "--follow"]);
    let mut copy = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("spawn zk copy");
    let mut errors = BufReader::new(copy.stderr.take().expect("piped"));
    let mut line = String::new();
    errors.read_line(&mut line).expect("read stderr");
    assert!(line.contains("copying what changes, until Ctrl-C"), "{line}");
    load.wait_progress();
    // Clients connect to the first server first.
    source.servers[0].kill();
    target.servers[0].kill();
    load.wait_progress();
    source.respawn_all();
    target.respawn_all();
    load.wait_progress();
    load.finish();
    signal(copy.id(), Signal::INT);
    let output = copy.wait_with_output().expect("wait for zk copy");
    println!("{}", printed(&output).trim_end());
    println!("{}", run_python("copied.py", &["compare", &source.hosts(), &target.hosts()]).trim_end());
}

#[test]
fn nothing_is_replaced_or_deleted_unless_it_is_asked_for() {
    let [source, target] = [Kind::Quorate; 2].map(|kind| Ensemble::start(&[kind]));
    let (from, to) = (source.hosts(), target.hosts());
    for (hosts, path, data) in
        [(&from, "/a", "1"), (&from, "/a/b", "2"), (&to, "/a", "other"), (&to, "/a/old", "3"), (&to, "/a/old/x", "4")]
    {
        printed(&zk(hosts, &["create", path, data]));
    }
    for options in [&[][..], &["--dry-run"]] {
        let refused = run(&from, &to, options);
        assert_eq!(refused.status.code(), Some(1));
        assert!(said(&refused).contains("nothing was copied") && said(&refused).contains("1 node: /a\n"), "{}", said(&refused));
    }
    let told = printed(&run(&from, &to, &["--dry-run", "--delete", "--overwrite"]));
    for line in ["set    /a\n", "create /a/b\n", "delete /a/old/x\ndelete /a/old\n", "nothing was written"] {
        assert!(told.contains(line), "{told}");
    }
    assert_eq!(printed(&zk(&to, &["ls", "-R", "/a"])), "/a\n/a/old\n/a/old/x\n");

    let told = printed(&run(&from, &to, &["--overwrite"]));
    assert!(
        told.contains("created 1 node") && told.contains("only at the target, where --delete deletes them: 1 node: /a/old"),
        "{told}"
    );
    let told = printed(&run(&from, &to, &["--delete"]));
    assert!(told.contains("deleted 2"), "{told}");
    assert_eq!(printed(&zk(&to, &["ls", "-R", "/a"])), "/a\n/a/b\n");

    for (from, to, why) in [
        (format!("{from}/none"), to.clone(), "there is no node /none"),
        (from.clone(), format!("{from}/a"), "a tree cannot be copied into itself"),
        (from.clone(), format!("{}/new", from.replace("127.0.0.1", "localhost")), "a tree cannot be copied into itself"),
        ("/a".to_owned(), to.clone(), "names no server"),
    ] {
        let refused = run(&from, &to, &[]);
        assert!(!refused.status.success() && said(&refused).contains(why), "{}", said(&refused));
    }
}

/// A target with a lower size limit than the source rejects a node by closing the connection.
#[test]
fn what_the_target_does_not_take_is_named() {
    let source = Ensemble::start(&[Kind::Quorate]);
    let environment = [("JVMFLAGS", "-Djute.maxbuffer=20000 -Dzookeeper.extendedTypesEnabled=false")];
    let target = Ensemble::start_with(&[Kind::Quorate], &Setup { environment: &environment, ..Setup::default() });
    let (from, to) = (source.hosts(), target.hosts());
    for (path, data) in [("/small", "x"), ("/large", &"x".repeat(30_000)), ("/small/also", "y")] {
        printed(&zk(&from, &["create", path, data]));
    }
    let output = run(&from, &to, &[]);
    assert_eq!(output.status.code(), Some(1));
    let why = "/large: the target does not take its 30000 bytes of data";
    assert!(said(&output).contains(why) && said(&output).contains("jute.maxbuffer"), "{}", said(&output));
    assert_eq!(printed(&zk(&to, &["ls", "-R", "/small"])), "/small\n/small/also\n");
}
