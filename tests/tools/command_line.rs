//! Command-line errors, and invocation under alternative program names.

use crate::support::{free_ports, quorate_binary, signal, stderr_text, wait};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Output, Stdio};

fn quorate(arguments: &[&str]) -> Output {
    let mut command = Command::new(quorate_binary());
    command.args(arguments).output().expect("run quorate")
}

#[test]
fn invalid_flags_report_cause_and_use_etcd_exit_codes() {
    for (arguments, code, expected) in [
        (&["--nmae", "m1"][..], 2, "flag provided but not defined: -nmae; did you mean --name?"),
        (
            &["--heartbeat-interval", "x"],
            2,
            "invalid value \"x\" for flag -heartbeat-interval: expected an integer",
        ),
        (&["member"], 1, "'member' is not a valid flag"),
        (
            &["--heartbeat-interval", "300"],
            1,
            "--election-timeout[1000ms] should be at least as 5 times as \
             --heartbeat-interval[300ms]",
        ),
        (&["--proxy", "on"], 1, "--proxy is not supported and cannot be safely ignored"),
        (&["--cert-file", "c.pem"], 1, "--cert-file requires --key-file"),
        (&["gateway", "start", "--listen-addr=23790"], 1, "cannot listen on --listen-addr=23790"),
        (&["grpc-proxy", "start"], 2, "grpc-proxy is not supported"),
        (&["--config", "m1.yml"], 1, "did you mean --config-file?"),
        (&["--config=m1.yml"], 1, "did you mean --config-file?"),
        (&["--snapshot", "backup.db"], 1, "snapshot restore"),
        (&["--force", "new-cluster"], 1, "would ignore"),
        (&["--config-file", "/nowhere.yml"], 1, "cannot use the configuration file /nowhere.yml"),
    ] {
        let output = quorate(&[&["etcd"], arguments].concat());
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {}", stderr_text(&output));
        assert!(stderr_text(&output).contains(expected), "{arguments:?}: {}", stderr_text(&output));
        assert_eq!(
            stderr_text(&output).lines().count(),
            1,
            "{arguments:?}: {}",
            stderr_text(&output)
        );
    }
}

/// Kubernetes publishes a pod's DNS name only once the pod is running.
#[test]
fn unresolvable_peer_name_is_retried() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let names = [
        "--initial-advertise-peer-urls",
        "http://short.invalid:1",
        "--name",
        "a",
        "--initial-cluster",
        "a=http://long.invalid:1",
    ];
    let mut command = Command::new(quorate_binary());
    command.arg("etcd").args(names).current_dir(&dir).stderr(Stdio::piped());
    let mut member = command.spawn().expect("spawn member");
    let mut line = String::new();
    BufReader::new(member.stderr.take().expect("piped")).read_line(&mut line).expect("read stderr");
    let is_waiting = member.try_wait().expect("poll member").is_none();
    member.kill().and_then(|()| member.wait()).expect("kill member");
    assert_eq!(
        (line.trim_end(), is_waiting),
        ("quorate: cannot resolve long.invalid yet; retrying for up to 30 s", true)
    );
}

#[test]
fn etcd_symlink_is_drop_in_replacement() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let link = dir.path().join("etcd");
    std::os::unix::fs::symlink(quorate_binary(), &link).expect("create symlink");
    let version = Command::new(&link).arg("--version").output().expect("run etcd symlink");
    // Container images and start scripts parse the first line.
    let version = String::from_utf8_lossy(&version.stdout).into_owned();
    assert!(
        version.starts_with("etcd Version: 3.6.") && version.contains("\nquorate "),
        "{version}"
    );
    let help = Command::new(&link).arg("-h").output().expect("run etcd symlink");
    assert!(String::from_utf8_lossy(&help.stdout).contains("--initial-cluster-token"));
    let invalid = Command::new(&link).arg("dev").output().expect("run etcd symlink");
    assert_eq!(
        (invalid.status.code(), stderr_text(&invalid).trim()),
        (Some(1), "quorate: 'dev' is not a valid flag")
    );
}

#[test]
fn foreign_data_dir_is_rejected() {
    let dir = tempfile::tempdir().expect("create temp dir");
    std::fs::create_dir_all(dir.path().join("member/wal")).expect("create directory");
    std::fs::write(dir.path().join("member/wal/0.wal"), "").expect("write file");
    let output = quorate(&["etcd", "--data-dir", dir.path().to_str().expect("UTF-8 path")]);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        stderr_text(&output).contains("member/wal is part of a member's data"),
        "{}",
        stderr_text(&output)
    );
}

#[test]
fn connection_error_suggests_quorate_dev() {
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
        assert!(
            stderr_text(&output).contains("connection refused")
                && stderr_text(&output).contains("quorate dev"),
            "{}",
            stderr_text(&output)
        );
    }
    let output =
        quorate(&["get", "k", "--endpoints", "https://127.0.0.1:1", "--cacert", "/nowhere.pem"]);
    assert!(stderr_text(&output).contains("cannot read /nowhere.pem"), "{}", stderr_text(&output));
}

#[test]
fn invalid_path_or_lease_id_gets_hint() {
    for (arguments, expected) in [
        (&["zk", "get", "a"][..], "path must start with /; did you mean /a?"),
        (&["zk", "ls", "/a/"], "path must not end with /; did you mean /a?"),
        (
            &["lease", "ttl", "lease-1"],
            "expected a hexadecimal lease ID, as printed by `lease list`",
        ),
    ] {
        let output = quorate(arguments);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(stderr_text(&output).contains(expected), "{arguments:?}: {}", stderr_text(&output));
    }
}

#[test]
fn benchmarks_accept_same_peer_names() {
    for arguments in [
        &["bench", "failover", "--peer", "java", "--binary"][..],
        &["bench", "failover", "--peer", "go", "--binary"],
        &["bench", "zookeeper", "--peer", "zookeeper", "set", "--dir"],
    ] {
        // The last option lacks its value. An invalid `--peer` would be reported first.
        let output = quorate(arguments);
        assert!(
            stderr_text(&output).contains("a value is required for"),
            "{arguments:?}: {}",
            stderr_text(&output)
        );
    }
}

/// Sends SIGTERM to a process during a long startup, and asserts that it exits cleanly.
fn assert_clean_exit_on_sigterm(mut child: Child) {
    signal(child.id(), Signal::TERM);
    let mut status = None;
    wait("the process to exit", || {
        status = child.try_wait().expect("poll process");
        status.is_some()
    });
    // The process must handle the signal, because the default action does not apply to a
    // container's PID 1.
    assert_eq!(status.and_then(|status| status.code()), Some(0));
}

#[test]
fn sigterm_stops_member_waiting_for_bootstrap() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let ports = free_ports(3);
    let [client, peer, other] = [0, 1, 2].map(|i: usize| format!("http://127.0.0.1:{}", ports[i]));
    let mut command = Command::new(quorate_binary());
    command.args(["etcd", "--name", "a", "--data-dir"]).arg(dir.path());
    command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
    command.args(["--initial-cluster", &format!("a={peer},b={other}")]);
    let mut member =
        command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("spawn member");
    let mut lines = BufReader::new(member.stderr.as_mut().expect("stderr is piped"))
        .lines()
        .map_while(Result::ok);
    assert!(lines.any(|line| line.contains("bootstrapping requires a quorum")));
    assert_clean_exit_on_sigterm(member);
}

#[test]
fn sigterm_stops_server_loading_snapshot() {
    let dir = tempfile::tempdir().expect("create temp dir");
    std::fs::create_dir(dir.path().join("version-2")).expect("create directory");
    // A sparse snapshot with enough sessions to take minutes to load.
    let mut snapshot =
        std::fs::File::create(dir.path().join("version-2/snapshot.1")).expect("create snapshot");
    let header =
        [&b"ZKSN"[..], &2_i32.to_be_bytes(), &(-1_i64).to_be_bytes(), &i32::MAX.to_be_bytes()]
            .concat();
    snapshot.write_all(&header).expect("write header");
    snapshot.set_len(24 << 30).expect("extend snapshot");
    let config = dir.path().join("zoo.cfg");
    let port = free_ports(1)[0];
    let text =
        format!("dataDir={}\nclientPort={port}\nadmin.enableServer=false\n", dir.path().display());
    std::fs::write(&config, text).expect("write zoo.cfg");
    let mut command = Command::new(quorate_binary());
    let server = command
        .arg("zookeeper")
        .arg(&config)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("spawn server");
    let files = format!("/proc/{}/fd", server.id());
    let is_snapshot = |file: std::fs::DirEntry| {
        std::fs::read_link(file.path()).is_ok_and(|path| path.ends_with("snapshot.1"))
    };
    wait("the server to open its snapshot", || {
        std::fs::read_dir(&files).is_ok_and(|files| files.flatten().any(is_snapshot))
    });
    assert_clean_exit_on_sigterm(server);
}

#[test]
fn bash_completes_subcommands() {
    let script = "source <(\"$0\" completion bash) && COMP_WORDS=(quorate snap) COMP_CWORD=1 && _quorate \
         quorate snap quorate && echo \"${COMPREPLY[@]}\"";
    let output =
        Command::new("bash").args(["-c", script]).arg(quorate_binary()).output().expect("run bash");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout).trim(),
        "snapshot",
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn broken_stdout_pipe_is_not_an_error() {
    for arguments in [
        &["--version", "--verbose"][..],
        &["etcd", "--help"],
        &["etcd", "--version"],
        &["zookeeper", "--help"],
        &["--help"],
    ] {
        let (reader, writer) = std::io::pipe().expect("create pipe");
        drop(reader);
        let output = Command::new(quorate_binary())
            .args(arguments)
            .stdout(writer)
            .output()
            .expect("run quorate");
        assert_eq!(
            (output.status.code(), stderr_text(&output).as_str()),
            (Some(0), ""),
            "{arguments:?}"
        );
    }
}

/// Only systems other than Linux start the watchdog automatically.
#[test]
fn the_watchdog_kills_a_member_when_its_supervisor_exits() {
    use std::os::unix::process::ExitStatusExt;

    let mut supervisor = Command::new("sleep").arg("30").spawn().expect("spawn supervisor");
    let script = format!("\"$0\" leashed --watchdog {} $$ & exec sleep 30", supervisor.id());
    let mut member = Command::new("sh")
        .args(["-c", &script])
        .arg(quorate_binary())
        .spawn()
        .expect("spawn member");
    std::thread::sleep(std::time::Duration::from_millis(300));
    let early_exit = member.try_wait().expect("poll member");
    supervisor.kill().expect("kill supervisor");
    supervisor.wait().expect("wait for supervisor");
    assert_eq!(member.wait().expect("wait for member").signal(), Some(Signal::KILL.as_raw()));
    assert_eq!(early_exit, None);
}
