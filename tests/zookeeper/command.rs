//! Black-box tests of `quorate zookeeper`: configuration errors, exit codes and alternative program names.

use crate::support::{free_ports, said, signal, wait};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

/// Runs a server that is expected to exit, with `text` as its zoo.cfg in a temporary directory.
fn run(text: &str) -> Output {
    let folder = tempfile::tempdir().expect("create temp dir");
    let file = write(folder.path(), text);
    Command::new(QUORATE).arg("zookeeper").arg(file).output().expect("run server")
}

fn write(folder: &Path, text: &str) -> String {
    let file = folder.join("zoo.cfg");
    std::fs::write(&file, format!("dataDir={}\n{text}\n", folder.join("data").display())).expect("write zoo.cfg");
    file.to_str().expect("UTF-8 path").to_owned()
}

#[test]
fn wrong_files_end_with_javas_exit_codes_and_name_key_value_line_and_what_would_be_right() {
    for (text, code, sentence) in [
        ("tickTime=soon", 2, "zoo.cfg, line 2: tickTime=soon should be a whole number from 1 to 2147483647"),
        ("tikTime=1", 2, "zoo.cfg, line 2: tikTime is no key; is it meant to be tickTime?"),
        ("server.2=a:1:2\nserver.2=b:1:2", 2, "zoo.cfg, line 3: server.2 is already on line 2, and should be there once"),
        ("ssl.ocsp=true", 2, "zoo.cfg, line 2: ssl.ocsp=true is not built yet, and ignoring it could do harm"),
        ("datadir.autocreate=false", 3, "is not there, and datadir.autocreate=false; it should be a folder"),
    ] {
        let output = run(text);
        assert_eq!(output.status.code(), Some(code), "{text}: {}", said(&output));
        assert!(said(&output).contains(sentence), "{text}: {}", said(&output));
        assert_eq!(said(&output).lines().count(), 1, "{text}: {}", said(&output));
    }
    let output = Command::new(QUORATE).arg("zookeeper").output().expect("run server");
    assert_eq!(output.status.code(), Some(2));
    assert!(said(&output).contains("usage: quorate zookeeper ZOO.CFG"), "{}", said(&output));
}

#[test]
fn a_port_that_is_taken_is_told_by_the_exit_code() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("bind listener");
    let port = taken.local_addr().expect("get local address").port();
    let alone = "clientPort=0\nclientPortAddress=127.0.0.1\n";
    let others = format!(
        "standaloneEnabled=false\ninitLimit=5\nsyncLimit=2\nadmin.enableServer=false\nelectionPortBindRetry=1\nserver.1=127.0.0.1:1:{port}"
    );
    for (text, code) in [
        (format!("{alone}admin.serverPort={port}"), 4),
        (format!("admin.enableServer=false\nclientPort={port}\nclientPortAddress=127.0.0.1"), 1),
        (format!("{alone}{others}"), 14),
    ] {
        let folder = tempfile::tempdir().expect("create temp dir");
        std::fs::create_dir(folder.path().join("data")).expect("create data directory");
        std::fs::write(folder.path().join("data/myid"), "1\n").expect("write myid");
        let file = write(folder.path(), &text.replace("127.0.0.1:1:", &format!("127.0.0.1:{}:", free_ports(1)[0])));
        let output = Command::new(QUORATE).arg("zookeeper").arg(file).output().expect("run server");
        assert_eq!(output.status.code(), Some(code), "{text}: {}", said(&output));
        assert!(said(&output).contains(&format!("cannot listen on 127.0.0.1:{port}")), "{text}: {}", said(&output));
    }
}

/// A container can start before its host name resolves.
#[test]
fn a_server_whose_name_is_not_known_yet_tries_again_and_then_ends_as_javas_does() {
    // DNS labels are limited to 63 characters, so this name never resolves.
    let name = "x".repeat(64);
    let text = format!(
        "clientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\nstandaloneEnabled=false\ninitLimit=5\nsyncLimit=2\nelectionPortBindRetry=2\nserver.1={name}:1:2"
    );
    let folder = tempfile::tempdir().expect("create temp dir");
    std::fs::create_dir(folder.path().join("data")).expect("create data directory");
    std::fs::write(folder.path().join("data/myid"), "1\n").expect("write myid");
    let output = Command::new(QUORATE).arg("zookeeper").arg(write(folder.path(), &text)).output().expect("run server");
    assert_eq!(output.status.code(), Some(14), "{}", said(&output));
    let waits = said(&output).find("this server waits for its ports").expect("retry is logged");
    assert!(said(&output)[waits..].contains(&format!("cannot start: {name}:2 cannot be looked up")), "{}", said(&output));
}

#[test]
fn a_link_called_zkserver_is_a_drop_in() {
    let folder = tempfile::tempdir().expect("create temp dir");
    let port = free_ports(1)[0];
    write(folder.path(), &format!("clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false"));
    let link = folder.path().join("zkServer.sh");
    symlink(QUORATE, &link).expect("create symlink");
    let mut server = Command::new(&link)
        .arg("start-foreground")
        .env("ZOOCFGDIR", folder.path())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("spawn zkServer.sh");
    let log = BufReader::new(server.stderr.take().expect("stderr is piped"));
    let ready = log.lines().map_while(Result::ok).any(|line| line.contains("ready to serve client requests"));
    // Probes rely on the exit code, and operators on the output.
    let status = || Command::new(&link).arg("status").env("ZOOCFGDIR", folder.path()).output().expect("run zkServer.sh");
    let up = status();
    signal(server.id(), Signal::TERM);
    assert!(ready);
    assert_eq!(server.wait().expect("wait for server").code(), Some(0));
    assert_eq!((up.status.code(), String::from_utf8_lossy(&up.stdout).lines().last()), (Some(0), Some("Mode: standalone")));
    let down = status();
    assert_eq!(down.status.code(), Some(1));
    assert!(said(&down).contains("It is probably not running."), "{}", said(&down));

    let stop = Command::new(&link).arg("stop").output().expect("run zkServer.sh");
    assert_eq!(stop.status.code(), Some(2));
    assert!(said(&stop).contains("stop: start-foreground and status are done here"), "{}", said(&stop));
    let plain = folder.path().join("zookeeper");
    symlink(QUORATE, &plain).expect("create symlink");
    let help = Command::new(&plain).arg("--help").output().expect("run zookeeper symlink");
    assert!(String::from_utf8_lossy(&help.stdout).contains("start-foreground [ZOO.CFG]"));
}

/// Starts a server and returns it with its log up to the point where it is ready or exits.
fn serve(file: &str, flags: &str) -> (Child, String) {
    let mut command = Command::new(QUORATE);
    let mut server =
        command.args(["zookeeper", file]).env("JVMFLAGS", flags).stderr(Stdio::piped()).spawn().expect("spawn server");
    let mut said = String::new();
    for line in BufReader::new(server.stderr.take().expect("stderr is piped")).lines().map_while(Result::ok) {
        said += &line;
        said.push('\n');
        if line.contains("ready to serve client requests") {
            break;
        }
    }
    (server, said)
}

/// Builds a TZif file (RFC 8536) for UTC-5.
fn five_hours_behind() -> Vec<u8> {
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let part =
        [b"TZif2".to_vec(), vec![0; 15], counts, (-18_000_i32).to_be_bytes().to_vec(), vec![0; 2], b"EST\0".to_vec()].concat();
    [part.clone(), part, b"\nEST5\n".to_vec()].concat()
}

#[test]
fn the_logs_times_are_those_of_the_place_in_tz() {
    let folder = tempfile::tempdir().expect("create temp dir");
    std::fs::create_dir(folder.path().join("Test")).expect("create directory");
    std::fs::write(folder.path().join("Test/Place"), five_hours_behind()).expect("write TZif file");
    let file = write(folder.path(), "clientPort=0\nadmin.enableServer=false\npreAllocSize=64");
    let hour = |place: &str| {
        let mut command = Command::new(QUORATE);
        command.args(["zookeeper", &file]).env("TZ", place).env("TZDIR", folder.path()).stderr(Stdio::piped());
        let mut server = command.spawn().expect("spawn server");
        let mut line = String::new();
        BufReader::new(server.stderr.take().expect("stderr is piped")).read_line(&mut line).expect("read log line");
        server.kill().and_then(|()| server.wait()).expect("kill server");
        let clock = line.split(' ').nth(1).unwrap_or_else(|| panic!("{line}"));
        clock[..2].parse::<u32>().unwrap_or_else(|_| panic!("{line}"))
    };
    let (there, here) = (hour("Test/Place"), hour("UTC"));
    assert!([19, 20].contains(&((there + 24 - here) % 24)), "local hour {there}, UTC hour {here}");
}

/// Java deployments enable TTL nodes in JVMFLAGS. A server without the setting would mistake them for ephemeral nodes of expired
/// sessions.
#[test]
fn nodes_with_a_time_to_live_are_kept_or_the_start_is_refused() {
    let folder = tempfile::tempdir().expect("create temp dir");
    let port = free_ports(1)[0];
    let text = format!("clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\npreAllocSize=64");
    let file = write(folder.path(), &text);
    let flag = "-Xmx1g -Dzookeeper.extendedTypesEnabled=true";
    let zk = |arguments: &[&str]| {
        let servers = format!("127.0.0.1:{port}");
        let output = Command::new(QUORATE).arg("zk").args(arguments).args(["--servers", &servers]).output();
        let output = output.expect("run quorate");
        assert!(output.status.success(), "{arguments:?}: {}", said(&output));
    };
    let stop = |mut server: Child| {
        signal(server.id(), Signal::TERM);
        assert_eq!(server.wait().expect("wait for server").code(), Some(0));
    };

    let (server, log) = serve(&file, flag);
    assert!(log.contains("taken from JVMFLAGS: extendedTypesEnabled"), "{log}");
    zk(&["create", "/year", "--ttl", "31536000000"]);
    stop(server);

    let (mut server, log) = serve(&file, "");
    assert_eq!(server.wait().expect("wait for server").code(), Some(2), "{log}");
    assert!(log.contains("the node /year has a time to live, and extendedTypesEnabled is not true"), "{log}");

    let (server, _) = serve(&file, flag);
    zk(&["get", "/year"]);
    stop(server);
}

/// Log collectors parse ZooKeeper's layout: time, myid, level, class.
#[test]
fn the_log_has_zookeepers_form_unless_another_is_wanted() {
    let folder = tempfile::tempdir().expect("create temp dir");
    let port = free_ports(1)[0];
    let alone = format!("clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false");
    let end = |mut server: Child| {
        signal(server.id(), Signal::TERM);
        assert_eq!(server.wait().expect("wait for server").code(), Some(0));
    };
    let (server, lines) = serve(&write(folder.path(), &alone), "");
    end(server);
    assert!(lines.lines().all(|line| line.contains(" [myid:] - ")) && lines.contains(" - INFO "), "{lines}");

    let log = folder.path().join("server.log");
    let json = format!("{alone}\ntickTime=100\nquorate.log.format=json\nquorate.log.file={}", log.display());
    let file = write(folder.path(), &json);
    let server = Command::new(QUORATE).args(["zookeeper", &file]).stderr(Stdio::null()).spawn().expect("spawn server");
    let written = || std::fs::read_to_string(&log).unwrap_or_default();
    wait("the ready message in the log file", || written().contains("ready to serve client requests"));
    // Open a session with an empty password and a 200 ms timeout, then stay idle.
    let mut client = std::net::TcpStream::connect(("127.0.0.1", port)).expect("connect to server");
    let request =
        [&44_i32.to_be_bytes()[..], &[0; 12], &200_i32.to_be_bytes(), &[0; 8], &16_i32.to_be_bytes(), &[0; 16]].concat();
    client.write_all(&request).expect("send connect request");
    wait("the session to expire", || {
        written().contains("Expiring session 0x") && written().contains(", timeout of 200ms exceeded")
    });
    assert!(written().lines().all(|line| line.starts_with("{\"level\":")), "{}", written());
    std::fs::remove_file(&log).expect("remove log file");
    end(server);

    let file = write(folder.path(), &format!("{alone}\nquorate.log.level=error"));
    let server = Command::new(QUORATE).args(["zookeeper", &file]).stderr(Stdio::piped()).spawn().expect("spawn server");
    wait("the client port to open", || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
    signal(server.id(), Signal::TERM);
    let output = server.wait_with_output().expect("wait for server");
    assert_eq!((output.status.code(), said(&output)), (Some(0), String::new()));
}

#[test]
fn node_data_is_escaped_on_a_terminal_and_exact_in_a_pipe() {
    let directory = tempfile::tempdir().expect("create temp dir");
    let port = free_ports(1)[0];
    let config = format!("clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\npreAllocSize=64");
    let (mut server, _) = serve(&write(directory.path(), &config), "");
    let zk = |arguments: &str| format!("'{QUORATE}' zk {arguments} --servers 127.0.0.1:{port}");
    let created = Command::new("sh").args(["-c", &zk("create /a '\x1b[2J'")]).output();
    let piped = Command::new("sh").args(["-c", &zk("get /a")]).output();
    let on_terminal = Command::new("script").args(["-qc", &zk("get /a"), "/dev/null"]).env("SHELL", "/bin/sh").output();
    server.kill().and_then(|()| server.wait()).expect("kill server");

    assert_eq!(piped.expect("run shell").stdout, b"\x1b[2J\n", "{created:?}");
    let shown = String::from_utf8(on_terminal.expect("script from util-linux is installed").stdout).expect("UTF-8");
    assert!(shown.contains("\\u001b[2J") && !shown.contains('\x1b'), "{shown:?}");
}
