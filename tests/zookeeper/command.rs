//! `quorate zookeeper` from outside: what it says to a wrong file, its exit codes, and the names under which it can be called.

use crate::support::{free_ports, said, signal, wait};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

/// Runs a server that does not live long, by a zoo.cfg in a folder of its own.
fn run(text: &str) -> Output {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = write(folder.path(), text);
    Command::new(QUORATE).arg("zookeeper").arg(file).output().expect("the binary runs")
}

fn write(folder: &Path, text: &str) -> String {
    let file = folder.join("zoo.cfg");
    std::fs::write(&file, format!("dataDir={}\n{text}\n", folder.join("data").display())).expect("a file");
    file.to_str().expect("plain letters").to_owned()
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
    let output = Command::new(QUORATE).arg("zookeeper").output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(2));
    assert!(said(&output).contains("usage: quorate zookeeper ZOO.CFG"), "{}", said(&output));
}

#[test]
fn a_port_that_is_taken_is_told_by_the_exit_code() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = taken.local_addr().expect("its address").port();
    let alone = "clientPort=0\nclientPortAddress=127.0.0.1\n";
    let others = format!(
        "standaloneEnabled=false\ninitLimit=5\nsyncLimit=2\nadmin.enableServer=false\nelectionPortBindRetry=1\nserver.1=127.0.0.1:1:{port}"
    );
    for (text, code) in [
        (format!("{alone}admin.serverPort={port}"), 4),
        (format!("admin.enableServer=false\nclientPort={port}\nclientPortAddress=127.0.0.1"), 1),
        (format!("{alone}{others}"), 14),
    ] {
        let folder = tempfile::tempdir().expect("a temporary folder");
        std::fs::create_dir(folder.path().join("data")).expect("a folder");
        std::fs::write(folder.path().join("data/myid"), "1\n").expect("a file myid");
        let file = write(folder.path(), &text.replace("127.0.0.1:1:", &format!("127.0.0.1:{}:", free_ports(1)[0])));
        let output = Command::new(QUORATE).arg("zookeeper").arg(file).output().expect("the binary runs");
        assert_eq!(output.status.code(), Some(code), "{text}: {}", said(&output));
        assert!(said(&output).contains(&format!("cannot listen on 127.0.0.1:{port}")), "{text}: {}", said(&output));
    }
}

/// Containers start before others, and they themselves, can look up their names.
#[test]
fn a_server_whose_name_is_not_known_yet_tries_again_and_then_ends_as_javas_does() {
    // No name has a part of more than 63 letters.
    let name = "x".repeat(64);
    let text = format!(
        "clientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\nstandaloneEnabled=false\ninitLimit=5\nsyncLimit=2\nelectionPortBindRetry=2\nserver.1={name}:1:2"
    );
    let folder = tempfile::tempdir().expect("a temporary folder");
    std::fs::create_dir(folder.path().join("data")).expect("a folder");
    std::fs::write(folder.path().join("data/myid"), "1\n").expect("a file myid");
    let output = Command::new(QUORATE).arg("zookeeper").arg(write(folder.path(), &text)).output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(14), "{}", said(&output));
    let waits = said(&output).find("this server waits for its ports").expect("it waits");
    assert!(said(&output)[waits..].contains(&format!("cannot start: {name}:2 cannot be looked up")), "{}", said(&output));
}

#[test]
fn a_link_called_zkserver_is_a_drop_in() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let port = free_ports(1)[0];
    write(folder.path(), &format!("clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false"));
    let link = folder.path().join("zkServer.sh");
    symlink(QUORATE, &link).expect("a link");
    let mut server = Command::new(&link)
        .arg("start-foreground")
        .env("ZOOCFGDIR", folder.path())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the link runs");
    let log = BufReader::new(server.stderr.take().expect("its log"));
    let ready = log.lines().map_while(Result::ok).any(|line| line.contains("ready to serve client requests"));
    // Probes go by the exit code, and people by the words.
    let status = || Command::new(&link).arg("status").env("ZOOCFGDIR", folder.path()).output().expect("the link runs");
    let up = status();
    signal(server.id(), Signal::TERM);
    assert!(ready);
    assert_eq!(server.wait().expect("an exit status").code(), Some(0));
    assert_eq!((up.status.code(), String::from_utf8_lossy(&up.stdout).lines().last()), (Some(0), Some("Mode: standalone")));
    let down = status();
    assert_eq!(down.status.code(), Some(1));
    assert!(said(&down).contains("It is probably not running."), "{}", said(&down));

    let stop = Command::new(&link).arg("stop").output().expect("the link runs");
    assert_eq!(stop.status.code(), Some(2));
    assert!(said(&stop).contains("stop: start-foreground and status are done here"), "{}", said(&stop));
    let plain = folder.path().join("zookeeper");
    symlink(QUORATE, &plain).expect("a link");
    let help = Command::new(&plain).arg("--help").output().expect("the link runs");
    assert!(String::from_utf8_lossy(&help.stdout).contains("start-foreground [ZOO.CFG]"));
}

/// Starts a server that may end at once, and returns what it said until it served, or ended.
fn serve(file: &str, flags: &str) -> (Child, String) {
    let mut command = Command::new(QUORATE);
    let mut server =
        command.args(["zookeeper", file]).env("JVMFLAGS", flags).stderr(Stdio::piped()).spawn().expect("the binary runs");
    let mut said = String::new();
    for line in BufReader::new(server.stderr.take().expect("its log")).lines().map_while(Result::ok) {
        said += &line;
        said.push('\n');
        if line.contains("ready to serve client requests") {
            break;
        }
    }
    (server, said)
}

/// A place and its time, as the system's files have it: five hours behind UTC (RFC 8536).
fn five_hours_behind() -> Vec<u8> {
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let part =
        [b"TZif2".to_vec(), vec![0; 15], counts, (-18_000_i32).to_be_bytes().to_vec(), vec![0; 2], b"EST\0".to_vec()].concat();
    [part.clone(), part, b"\nEST5\n".to_vec()].concat()
}

#[test]
fn the_logs_times_are_those_of_the_place_in_tz() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    std::fs::create_dir(folder.path().join("Test")).expect("a folder");
    std::fs::write(folder.path().join("Test/Place"), five_hours_behind()).expect("a file");
    let file = write(folder.path(), "clientPort=0\nadmin.enableServer=false\npreAllocSize=64");
    let hour = |place: &str| {
        let mut command = Command::new(QUORATE);
        command.args(["zookeeper", &file]).env("TZ", place).env("TZDIR", folder.path()).stderr(Stdio::piped());
        let mut server = command.spawn().expect("the binary runs");
        let mut line = String::new();
        BufReader::new(server.stderr.take().expect("its log")).read_line(&mut line).expect("a line");
        server.kill().and_then(|()| server.wait()).expect("an end");
        let clock = line.split(' ').nth(1).unwrap_or_else(|| panic!("{line}"));
        clock[..2].parse::<u32>().unwrap_or_else(|_| panic!("{line}"))
    };
    let (there, here) = (hour("Test/Place"), hour("UTC"));
    assert!([19, 20].contains(&((there + 24 - here) % 24)), "{there} and {here}");
}

/// Java says in JVMFLAGS that there are nodes with a time to live. Whoever does not know takes them for those of dead sessions.
#[test]
fn nodes_with_a_time_to_live_are_kept_or_the_start_is_refused() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let port = free_ports(1)[0];
    let text = format!("clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\npreAllocSize=64");
    let file = write(folder.path(), &text);
    let flag = "-Xmx1g -Dzookeeper.extendedTypesEnabled=true";
    let zk = |arguments: &[&str]| {
        let servers = format!("127.0.0.1:{port}");
        let output = Command::new(QUORATE).arg("zk").args(arguments).args(["--servers", &servers]).output();
        let output = output.expect("the binary runs");
        assert!(output.status.success(), "{arguments:?}: {}", said(&output));
    };
    let stop = |mut server: Child| {
        signal(server.id(), Signal::TERM);
        assert_eq!(server.wait().expect("an exit status").code(), Some(0));
    };

    let (server, log) = serve(&file, flag);
    assert!(log.contains("taken from JVMFLAGS: extendedTypesEnabled"), "{log}");
    zk(&["create", "/year", "--ttl", "31536000000"]);
    stop(server);

    let (mut server, log) = serve(&file, "");
    assert_eq!(server.wait().expect("an exit status").code(), Some(2), "{log}");
    assert!(log.contains("the node /year has a time to live, and extendedTypesEnabled is not true"), "{log}");

    let (server, _) = serve(&file, flag);
    zk(&["get", "/year"]);
    stop(server);
}

/// Collectors read ZooKeeper's pattern: time, myid, level, class.
#[test]
fn the_log_has_zookeepers_form_unless_another_is_wanted() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let port = free_ports(1)[0];
    let alone = format!("clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false");
    let end = |mut server: Child| {
        signal(server.id(), Signal::TERM);
        assert_eq!(server.wait().expect("an exit status").code(), Some(0));
    };
    let (server, lines) = serve(&write(folder.path(), &alone), "");
    end(server);
    assert!(lines.lines().all(|line| line.contains(" [myid:] - ")) && lines.contains(" - INFO "), "{lines}");

    let log = folder.path().join("server.log");
    let json = format!("{alone}\ntickTime=100\nquorate.log.format=json\nquorate.log.file={}", log.display());
    let file = write(folder.path(), &json);
    let server = Command::new(QUORATE).args(["zookeeper", &file]).stderr(Stdio::null()).spawn().expect("the binary runs");
    let written = || std::fs::read_to_string(&log).unwrap_or_default();
    wait("the log in its file", || written().contains("ready to serve client requests"));
    // A client that connects, with an empty password and 200 ms, and is never heard again.
    let mut client = std::net::TcpStream::connect(("127.0.0.1", port)).expect("it serves");
    let request =
        [&44_i32.to_be_bytes()[..], &[0; 12], &200_i32.to_be_bytes(), &[0; 8], &16_i32.to_be_bytes(), &[0; 16]].concat();
    client.write_all(&request).expect("it reads");
    wait("the end of the session", || {
        written().contains("Expiring session 0x") && written().contains(", timeout of 200ms exceeded")
    });
    assert!(written().lines().all(|line| line.starts_with("{\"level\":")), "{}", written());
    std::fs::remove_file(&log).expect("it is there");
    end(server);

    let file = write(folder.path(), &format!("{alone}\nquorate.log.level=error"));
    let server = Command::new(QUORATE).args(["zookeeper", &file]).stderr(Stdio::piped()).spawn().expect("the binary runs");
    wait("its port", || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
    signal(server.id(), Signal::TERM);
    let output = server.wait_with_output().expect("an exit status");
    assert_eq!((output.status.code(), said(&output)), (Some(0), String::new()));
}

#[test]
fn node_data_is_escaped_on_a_terminal_and_exact_in_a_pipe() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let port = free_ports(1)[0];
    let config = format!("clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\npreAllocSize=64");
    let (mut server, _) = serve(&write(directory.path(), &config), "");
    let zk = |arguments: &str| format!("'{QUORATE}' zk {arguments} --servers 127.0.0.1:{port}");
    let created = Command::new("sh").args(["-c", &zk("create /a '\x1b[2J'")]).output();
    let piped = Command::new("sh").args(["-c", &zk("get /a")]).output();
    let on_terminal = Command::new("script").args(["-qc", &zk("get /a"), "/dev/null"]).env("SHELL", "/bin/sh").output();
    server.kill().and_then(|()| server.wait()).expect("the server exits");

    assert_eq!(piped.expect("sh runs").stdout, b"\x1b[2J\n", "{created:?}");
    let shown = String::from_utf8(on_terminal.expect("script from util-linux is installed").stdout).expect("UTF-8");
    assert!(shown.contains("\\u001b[2J") && !shown.contains('\x1b'), "{shown:?}");
}
