//! Command-line errors, and invocation under alternative program names.

use crate::support::{free_ports, said, signal, wait};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Output, Stdio};

fn quorate(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(arguments).output().expect("run quorate")
}

#[test]
fn wrong_flags_end_with_etcds_exit_codes_and_name_key_value_and_what_would_be_right() {
    for (arguments, code, sentence) in [
        (&["--nmae", "m1"][..], 2, "flag provided but not defined: -nmae; is it meant to be --name?"),
        (&["--heartbeat-interval", "x"], 2, "invalid value \"x\" for flag -heartbeat-interval: expected a whole number"),
        (&["member"], 1, "'member' is not a valid flag"),
        (
            &["--heartbeat-interval", "300"],
            1,
            "--election-timeout[1000ms] should be at least as 5 times as --heartbeat-interval[300ms]",
        ),
        (&["--proxy", "on"], 1, "--proxy is not built yet, and ignoring it could do harm"),
        (&["--cert-file", "c.pem"], 1, "--cert-file was given without --key-file"),
        (&["gateway", "start"], 2, "gateway is not built here; etcd's own `etcd gateway` works in front of Quorate's members"),
        (&["grpc-proxy", "start"], 2, "grpc-proxy is not built here"),
        (&["--config-file", "/nowhere.yml"], 1, "cannot use the configuration file /nowhere.yml"),
    ] {
        let output = quorate(&[&["etcd"], arguments].concat());
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {}", said(&output));
        assert!(said(&output).contains(sentence), "{arguments:?}: {}", said(&output));
        assert_eq!(said(&output).lines().count(), 1, "{arguments:?}: {}", said(&output));
    }
}

/// Kubernetes publishes a pod's DNS name only once the pod is running.
#[test]
fn a_name_that_nobody_knows_yet_is_waited_for() {
    let folder = tempfile::tempdir().expect("create temp dir");
    let names = [
        "--initial-advertise-peer-urls",
        "http://short.invalid:1",
        "--name",
        "a",
        "--initial-cluster",
        "a=http://long.invalid:1",
    ];
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.arg("etcd").args(names).current_dir(&folder).stderr(Stdio::piped());
    let mut member = command.spawn().expect("spawn member");
    let mut line = String::new();
    BufReader::new(member.stderr.take().expect("piped")).read_line(&mut line).expect("read stderr");
    let waits = member.try_wait().expect("poll member").is_none();
    member.kill().and_then(|()| member.wait()).expect("kill member");
    assert_eq!((line.trim_end(), waits), ("quorate: long.invalid cannot be looked up yet; trying for 30 s", true));
}

#[test]
fn a_link_called_etcd_is_a_drop_in() {
    let folder = tempfile::tempdir().expect("create temp dir");
    let link = folder.path().join("etcd");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_quorate"), &link).expect("create symlink");
    let version = Command::new(&link).arg("--version").output().expect("run etcd symlink");
    // Container images and start scripts parse the first line.
    let version = String::from_utf8_lossy(&version.stdout).into_owned();
    assert!(version.starts_with("etcd Version: 3.5.") && version.contains("\nquorate "), "{version}");
    let help = Command::new(&link).arg("-h").output().expect("run etcd symlink");
    assert!(String::from_utf8_lossy(&help.stdout).contains("--initial-cluster-token"));
    let wrong = Command::new(&link).arg("dev").output().expect("run etcd symlink");
    assert_eq!((wrong.status.code(), said(&wrong).trim()), (Some(1), "quorate: 'dev' is not a valid flag"));
}

#[test]
fn another_systems_data_is_not_started_on() {
    let folder = tempfile::tempdir().expect("create temp dir");
    std::fs::create_dir_all(folder.path().join("member/wal")).expect("create directory");
    std::fs::write(folder.path().join("member/wal/0.wal"), "").expect("write file");
    let output = quorate(&["etcd", "--data-dir", folder.path().to_str().expect("UTF-8 path")]);
    assert_eq!(output.status.code(), Some(1));
    assert!(said(&output).contains("member/wal is part of a member's data"), "{}", said(&output));
}

#[test]
fn a_client_without_a_cluster_says_what_to_do() {
    // Nothing listens on loopback port 1.
    for arguments in [
        &["get", "k"][..],
        &["put", "k", "v"],
        &["del", "k"],
        &["status"],
        &["member", "list"],
        &["watch", "k"],
        &["lease", "grant", "10"],
        &["lease", "keep-alive", "1"],
        &["compact", "1"],
    ] {
        let output = quorate(&[arguments, &["--endpoints", "127.0.0.1:1"]].concat());
        assert_eq!((output.status.code(), output.stdout.len()), (Some(1), 0), "{arguments:?}");
        assert!(said(&output).contains("connection refused") && said(&output).contains("quorate dev"), "{}", said(&output));
    }
    let output = quorate(&["get", "k", "--endpoints", "https://127.0.0.1:1", "--cacert", "/nowhere.pem"]);
    assert!(said(&output).contains("cannot read /nowhere.pem"), "{}", said(&output));
}

#[test]
fn a_path_or_a_lease_that_is_none_is_told_what_would_be_right() {
    for (arguments, sentence) in [
        (&["zk", "get", "a"][..], "a path begins with /; is it meant to be /a?"),
        (&["zk", "ls", "/a/"], "a path does not end with /; is it meant to be /a?"),
        (&["lease", "ttl", "lease-1"], "expected a hexadecimal lease ID, as printed by `lease list`"),
    ] {
        let output = quorate(arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(said(&output).contains(sentence), "{arguments:?}: {}", said(&output));
    }
}

#[test]
fn servers_to_be_measured_have_the_same_names_in_every_bench() {
    for arguments in [
        &["bench", "failover", "--peer", "java", "--binary"][..],
        &["bench", "failover", "--peer", "go", "--binary"],
        &["bench", "zookeeper", "--peer", "zookeeper", "set", "--dir"],
    ] {
        // The last option lacks its value. An invalid `--peer` would be reported first.
        let output = quorate(arguments);
        assert!(said(&output).contains("a value is required for"), "{arguments:?}: {}", said(&output));
    }
}

/// Sends SIGTERM to a process during a long startup, and asserts that it exits cleanly.
fn told_to_end_while_it_starts(mut starting: Child) {
    signal(starting.id(), Signal::TERM);
    let mut status = None;
    wait("the process to exit", || {
        status = starting.try_wait().expect("poll process");
        status.is_some()
    });
    // The process must handle the signal, because the default action does not apply to a container's PID 1.
    assert_eq!(status.and_then(|status| status.code()), Some(0));
}

#[test]
fn a_member_that_waits_for_the_others_before_it_starts_can_be_told_to_end() {
    let folder = tempfile::tempdir().expect("create temp dir");
    let ports = free_ports(3);
    let [client, own, other] = [0, 1, 2].map(|i: usize| format!("http://127.0.0.1:{}", ports[i]));
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["etcd", "--name", "a", "--data-dir"]).arg(folder.path());
    command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    command.args(["--listen-peer-urls", &own, "--initial-advertise-peer-urls", &own]);
    command.args(["--initial-cluster", &format!("a={own},b={other}")]);
    let mut member = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("spawn member");
    let mut lines = BufReader::new(member.stderr.as_mut().expect("stderr is piped")).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("founding a cluster takes a quorum")));
    told_to_end_while_it_starts(member);
}

#[test]
fn a_server_that_reads_a_large_snapshot_can_be_told_to_end() {
    let folder = tempfile::tempdir().expect("create temp dir");
    std::fs::create_dir(folder.path().join("version-2")).expect("create directory");
    // A sparse snapshot with enough sessions to take minutes to load.
    let mut snapshot = std::fs::File::create(folder.path().join("version-2/snapshot.1")).expect("create snapshot");
    let header = [&b"ZKSN"[..], &2_i32.to_be_bytes(), &(-1_i64).to_be_bytes(), &i32::MAX.to_be_bytes()].concat();
    snapshot.write_all(&header).expect("write header");
    snapshot.set_len(24 << 30).expect("extend snapshot");
    let (keys, port) = (folder.path().join("zoo.cfg"), free_ports(1)[0]);
    let text = format!("dataDir={}\nclientPort={port}\nadmin.enableServer=false\n", folder.path().display());
    std::fs::write(&keys, text).expect("write zoo.cfg");
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    let server =
        command.arg("zookeeper").arg(&keys).stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("spawn server");
    let files = format!("/proc/{}/fd", server.id());
    let reads = |file: std::fs::DirEntry| std::fs::read_link(file.path()).is_ok_and(|path| path.ends_with("snapshot.1"));
    wait("the server to open its snapshot", || std::fs::read_dir(&files).is_ok_and(|files| files.flatten().any(reads)));
    told_to_end_while_it_starts(server);
}

#[test]
fn a_shell_completes_the_commands() {
    let script = "source <(\"$0\" completion bash) && COMP_WORDS=(quorate snap) COMP_CWORD=1 && _quorate quorate snap quorate && echo \"${COMPREPLY[@]}\"";
    let done = Command::new("bash").args(["-c", script, env!("CARGO_BIN_EXE_quorate")]).output().expect("run bash");
    assert_eq!(String::from_utf8_lossy(&done.stdout).trim(), "snapshot", "{}", String::from_utf8_lossy(&done.stderr));
}

#[test]
fn who_reads_only_the_first_lines_is_told_of_no_error() {
    for arguments in
        [&["--version", "--verbose"][..], &["etcd", "--help"], &["etcd", "--version"], &["zookeeper", "--help"], &["--help"]]
    {
        let (reader, writer) = std::io::pipe().expect("create pipe");
        drop(reader);
        let output =
            Command::new(env!("CARGO_BIN_EXE_quorate")).args(arguments).stdout(writer).output().expect("run quorate");
        assert_eq!((output.status.code(), said(&output).as_str()), (Some(0), ""), "{arguments:?}");
    }
}

/// Only systems other than Linux start the watchdog automatically.
#[test]
fn the_watchdog_kills_a_member_when_its_supervisor_exits() {
    use std::os::unix::process::ExitStatusExt;

    let mut supervisor = Command::new("sleep").arg("30").spawn().expect("spawn supervisor");
    let script = format!("\"$0\" leashed --watchdog {} $$ & exec sleep 30", supervisor.id());
    let mut member = Command::new("sh").args(["-c", &script, env!("CARGO_BIN_EXE_quorate")]).spawn().expect("spawn member");
    std::thread::sleep(std::time::Duration::from_millis(300));
    let early_exit = member.try_wait().expect("poll member");
    supervisor.kill().expect("kill supervisor");
    supervisor.wait().expect("wait for supervisor");
    assert_eq!(member.wait().expect("wait for member").signal(), Some(Signal::KILL.as_raw()));
    assert_eq!(early_exit, None);
}
