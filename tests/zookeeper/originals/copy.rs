//! `quorate zk copy` between Java and Quorate ensembles, in both directions.

use crate::support::zookeeper::client::{Client, create};
use crate::support::zookeeper::{Ensemble, Kind, Setup, Workload, peers, run_python};
use crate::support::{quorate_binary, signal, stderr_text};
use rustix::process::Signal;
use std::io::{BufRead, BufReader};
use std::process::{Command, Output, Stdio};
use znodes::CreateMode;

fn copy(from: &str, to: &str, options: &[&str]) -> Command {
    let mut command = Command::new(quorate_binary());
    command.args(["zk", "copy", from, to, "--timeout=60"]).args(options);
    command
}

fn run(from: &str, to: &str, options: &[&str]) -> Output {
    copy(from, to, options).output().expect("run quorate")
}

fn zk(hosts: &str, args: &[&str]) -> Output {
    Command::new(quorate_binary())
        .arg("zk")
        .args(args)
        .args(["--servers", hosts])
        .output()
        .expect("run quorate")
}

/// Asserts success and returns stdout.
fn stdout(output: &Output) -> String {
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        stderr_text(output)
    );
    String::from_utf8_lossy(&output.stdout).into_owned()
}

const SUPER: &str = "--auth=digest:super:super";

#[test]
fn copies_complete_tree() {
    if !peers() {
        return;
    }
    for [from, to] in [[Kind::Java380, Kind::Quorate], [Kind::Quorate, Kind::Java393]] {
        let [source, target] = [from, to].map(|kind| Ensemble::start(&[kind]));
        let from = source.hosts();
        let to = format!("{}/moved/here", target.hosts());
        run_python("copied.py", &["fill", &from]);
        stdout(&zk(&from, &["create", "/container", "--container"]));
        stdout(&zk(&from, &["create", "/container/child", "x"]));
        stdout(&zk(&from, &["create", "/year", "--ttl", "31536000000"]));
        stdout(&zk(&from, &["quota", "set", "/queue", "-n", "20", "-B", "5000"]));
        let report = stdout(&run(&from, &to, &[SUPER, "--quotas"]));
        assert!(report.contains("nodes match") && report.contains("quotas: 1"), "{report}");
        println!("{}", run_python("copied.py", &["compare", &from, &to]).trim_end());
        let quotas = stdout(&zk(&target.hosts(), &["quota", "list"]));
        assert!(quotas.contains("/moved/here/queue") && quotas.contains("5000"), "{quotas}");
        // Sequence counters are preserved.
        let next = stdout(&zk(&target.hosts(), &["create", "-s", "/moved/here/queue/item-"]));
        assert_eq!(next, "/moved/here/queue/item-0000000012\n");

        // Without credentials, the protected node is reported as not copied, and all other nodes
        // are copied.
        let partial = run(&from, &format!("{}/partly", target.hosts()), &[]);
        assert_eq!(partial.status.code(), Some(1));
        assert!(
            stderr_text(&partial).contains("failed to copy 1 node")
                && stderr_text(&partial).contains("/guarded: "),
            "{}",
            stderr_text(&partial)
        );
        assert_eq!(stdout(&zk(&target.hosts(), &["get", "/partly/wide-2/999"])), "999\n");
    }
}

/// Writes continue during the copy, and one server of each ensemble is killed.
#[test]
fn follow_copies_concurrent_changes() {
    if !peers() {
        return;
    }
    let [mut source, mut target] =
        [Kind::Java393, Kind::Quorate].map(|kind| Ensemble::start(&[kind; 3]));
    let mut load = Workload::start(&source);
    load.wait_progress();
    // Without --delete, a node that is deleted while the watch is disconnected is only reported.
    let mut command = copy(&source.hosts(), &target.hosts(), &[SUPER, "--follow", "--delete"]);
    let mut copy =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("spawn zk copy");
    let mut errors = BufReader::new(copy.stderr.take().expect("piped"));
    let mut line = String::new();
    errors.read_line(&mut line).expect("read stderr");
    assert!(line.contains("following changes until Ctrl-C"), "{line}");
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
    println!("{}", stdout(&output).trim_end());
    println!(
        "{}",
        run_python("copied.py", &["compare", &source.hosts(), &target.hosts()]).trim_end()
    );
}

#[test]
fn overwrite_and_delete_require_flags() {
    let [source, target] = [Kind::Quorate; 2].map(|kind| Ensemble::start(&[kind]));
    let from = source.hosts();
    let to = target.hosts();
    for (hosts, path, data) in [
        (&from, "/a", "1"),
        (&from, "/a/b", "2"),
        (&to, "/a", "other"),
        (&to, "/a/old", "3"),
        (&to, "/a/old/x", "4"),
    ] {
        stdout(&zk(hosts, &["create", path, data]));
    }
    for options in [&[][..], &["--dry-run"]] {
        let rejected = run(&from, &to, options);
        assert_eq!(rejected.status.code(), Some(1));
        assert!(
            stderr_text(&rejected).contains("nothing was copied")
                && stderr_text(&rejected).contains("1 node: /a\n"),
            "{}",
            stderr_text(&rejected)
        );
    }
    let report = stdout(&run(&from, &to, &["--dry-run", "--delete", "--overwrite"]));
    for line in
        ["set    /a\n", "create /a/b\n", "delete /a/old/x\ndelete /a/old\n", "nothing was written"]
    {
        assert!(report.contains(line), "{report}");
    }
    assert_eq!(stdout(&zk(&to, &["ls", "-R", "/a"])), "/a\n/a/old\n/a/old/x\n");

    let report = stdout(&run(&from, &to, &["--overwrite"]));
    assert!(
        report.contains("created 1 node")
            && report.contains("only on the target (use --delete to remove): 1 node: /a/old"),
        "{report}"
    );
    let report = stdout(&run(&from, &to, &["--delete"]));
    assert!(report.contains("deleted 2"), "{report}");
    assert_eq!(stdout(&zk(&to, &["ls", "-R", "/a"])), "/a\n/a/b\n");

    for (from, to, expected) in [
        (format!("{from}/none"), to.clone(), "node /none does not exist"),
        (from.clone(), format!("{from}/a"), "a tree cannot be copied into itself"),
        (
            from.clone(),
            format!("{}/new", from.replace("127.0.0.1", "localhost")),
            "a tree cannot be copied into itself",
        ),
        ("/a".to_owned(), to.clone(), "cannot read /a"),
    ] {
        let rejected = run(&from, &to, &[]);
        assert!(
            !rejected.status.success() && stderr_text(&rejected).contains(expected),
            "{}",
            stderr_text(&rejected)
        );
    }
}

#[test]
fn delete_keeps_ephemeral_descendants() {
    let [source, target] = [Kind::Quorate; 2].map(|kind| Ensemble::start(&[kind]));
    let from = source.hosts();
    let to = target.hosts();
    for path in ["/app/locks", "/app/lock"] {
        stdout(&zk(&to, &["create", "-p", path]));
    }
    let mut owner = Client::new(&target.servers[0]);
    owner.write(create("/app/locks/held", 0, CreateMode::Ephemeral { sequential: false }));
    let plan = stdout(&run(&from, &to, &["--delete", "--dry-run"]));
    assert_eq!(
        plan.lines().filter(|line| line.starts_with("delete")).collect::<Vec<_>>(),
        ["delete /app/lock"]
    );
    let report = stdout(&run(&from, &to, &["--delete"]));
    assert!(report.contains("ephemeral descendants: 1 node: /app"), "{report}");
    assert_eq!(stdout(&zk(&to, &["ls", "-R", "/app"])), "/app\n/app/locks\n/app/locks/held\n");
}

/// A target with a lower size limit than the source rejects a node by closing the connection.
#[test]
fn oversized_node_is_reported() {
    let source = Ensemble::start(&[Kind::Quorate]);
    let environment =
        [("JVMFLAGS", "-Djute.maxbuffer=20000 -Dzookeeper.extendedTypesEnabled=false")];
    let target = Ensemble::start_with(
        &[Kind::Quorate],
        &Setup { environment: &environment, ..Setup::default() },
    );
    let from = source.hosts();
    let to = target.hosts();
    for (path, data) in [("/small", "x"), ("/large", &"x".repeat(30_000)), ("/small/also", "y")] {
        stdout(&zk(&from, &["create", path, data]));
    }
    let output = run(&from, &to, &[]);
    assert_eq!(output.status.code(), Some(1));
    let expected = "/large: the target did not accept 30000 bytes of data";
    assert!(
        stderr_text(&output).contains(expected) && stderr_text(&output).contains("jute.maxbuffer"),
        "{}",
        stderr_text(&output)
    );
    assert_eq!(stdout(&zk(&to, &["ls", "-R", "/small"])), "/small\n/small/also\n");
}
