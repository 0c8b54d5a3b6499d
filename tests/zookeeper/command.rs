//! Black-box tests of `quorate zookeeper`: configuration errors, exit codes and alternative program
//! names.

use crate::support::{free_ports, quorate_binary, signal, stderr_text, wait};
use rustix::fs::{Mode, OFlags};
use rustix::process::Signal;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

/// Runs a server that is expected to exit, with `text` as its zoo.cfg in a temporary directory.
fn run(text: &str) -> Output {
    let dir = tempfile::tempdir().expect("create temp dir");
    let file = write_config(dir.path(), text);
    Command::new(quorate_binary()).arg("zookeeper").arg(file).output().expect("run server")
}

fn write_config(dir: &Path, text: &str) -> String {
    let file = dir.join("zoo.cfg");
    std::fs::write(&file, format!("dataDir={}\n{text}\n", dir.join("data").display()))
        .expect("write zoo.cfg");
    file.to_str().expect("UTF-8 path").to_owned()
}

#[test]
fn invalid_config_reports_line_and_uses_java_exit_codes() {
    for (text, code, expected) in [
        (
            "tickTime=soon",
            2,
            "zoo.cfg, line 2: tickTime=soon must be an integer from 1 to 2147483647",
        ),
        (
            "ssl.ocsp=true\nsecureClientPort=0",
            2,
            "zoo.cfg, line 2: ssl.ocsp=true is not supported and cannot be safely ignored",
        ),
        (
            "datadir.autocreate=false",
            3,
            "does not exist and datadir.autocreate=false: expected a directory",
        ),
    ] {
        let output = run(text);
        assert_eq!(output.status.code(), Some(code), "{text}: {}", stderr_text(&output));
        assert!(stderr_text(&output).contains(expected), "{text}: {}", stderr_text(&output));
        assert_eq!(stderr_text(&output).lines().count(), 1, "{text}: {}", stderr_text(&output));
    }
    let output = Command::new(quorate_binary()).arg("zookeeper").output().expect("run server");
    assert_eq!(output.status.code(), Some(2));
    assert!(
        stderr_text(&output).contains("usage: quorate zookeeper ZOO.CFG"),
        "{}",
        stderr_text(&output)
    );
}

#[test]
fn bind_failure_exit_code_identifies_port() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("bind listener");
    let port = taken.local_addr().expect("get local address").port();
    let standalone = "clientPort=0\nclientPortAddress=127.0.0.1\n";
    let quorum_config = format!(
        "standaloneEnabled=false\ninitLimit=5\nsyncLimit=2\nadmin.enableServer=false\n\
         electionPortBindRetry=1\nserver.1=127.0.0.1:1:{port}"
    );
    for (text, code) in [
        (format!("{standalone}admin.serverPort={port}"), 4),
        (format!("admin.enableServer=false\nclientPort={port}\nclientPortAddress=127.0.0.1"), 1),
        (format!("{standalone}{quorum_config}"), 14),
    ] {
        let dir = tempfile::tempdir().expect("create temp dir");
        std::fs::create_dir(dir.path().join("data")).expect("create data directory");
        std::fs::write(dir.path().join("data/myid"), "1\n").expect("write myid");
        let file = write_config(
            dir.path(),
            &text.replace("127.0.0.1:1:", &format!("127.0.0.1:{}:", free_ports(1)[0])),
        );
        let output =
            Command::new(quorate_binary()).arg("zookeeper").arg(file).output().expect("run server");
        assert_eq!(output.status.code(), Some(code), "{text}: {}", stderr_text(&output));
        assert!(
            stderr_text(&output).contains(&format!("cannot listen on 127.0.0.1:{port}")),
            "{text}: {}",
            stderr_text(&output)
        );
    }
}

/// A container can start before its host name resolves.
#[test]
fn unresolvable_name_is_retried_then_exits_like_java() {
    // DNS labels are limited to 63 characters, so this name never resolves.
    let name = "x".repeat(64);
    let text = format!(
        "clientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
         standaloneEnabled=false\ninitLimit=5\nsyncLimit=2\nelectionPortBindRetry=2\n\
         server.1={name}:1:2"
    );
    let dir = tempfile::tempdir().expect("create temp dir");
    std::fs::create_dir(dir.path().join("data")).expect("create data directory");
    std::fs::write(dir.path().join("data/myid"), "1\n").expect("write myid");
    let output = Command::new(quorate_binary())
        .arg("zookeeper")
        .arg(write_config(dir.path(), &text))
        .output()
        .expect("run server");
    assert_eq!(output.status.code(), Some(14), "{}", stderr_text(&output));
    let retry_offset = stderr_text(&output)
        .find("failed to bind the peer ports, retrying")
        .expect("retry is logged");
    assert!(
        stderr_text(&output)[retry_offset..]
            .contains(&format!("cannot start: failed to resolve {name}:2:")),
        "{}",
        stderr_text(&output)
    );
}

#[test]
fn zkserver_symlink_is_drop_in_replacement() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let port = free_ports(1)[0];
    write_config(
        dir.path(),
        &format!("clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false"),
    );
    let link = dir.path().join("zkServer.sh");
    symlink(quorate_binary(), &link).expect("create symlink");
    let mut server = Command::new(&link)
        .arg("start-foreground")
        .env("ZOOCFGDIR", dir.path())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("spawn zkServer.sh");
    let log = BufReader::new(server.stderr.take().expect("stderr is piped"));
    let ready = log
        .lines()
        .map_while(Result::ok)
        .any(|line| line.contains("ready to serve client requests"));
    // Probes rely on the exit code, and operators on the output.
    let status = || {
        Command::new(&link)
            .arg("status")
            .env("ZOOCFGDIR", dir.path())
            .output()
            .expect("run zkServer.sh")
    };
    let up = status();
    signal(server.id(), Signal::TERM);
    assert!(ready);
    assert_eq!(server.wait().expect("wait for server").code(), Some(0));
    assert_eq!(
        (up.status.code(), String::from_utf8_lossy(&up.stdout).lines().last()),
        (Some(0), Some("Mode: standalone"))
    );
    let down = status();
    assert_eq!(down.status.code(), Some(1));
    assert!(stderr_text(&down).contains("It is probably not running."), "{}", stderr_text(&down));

    let plain = dir.path().join("zookeeper");
    symlink(quorate_binary(), &plain).expect("create symlink");
    let help = Command::new(&plain).arg("--help").output().expect("run zookeeper symlink");
    assert!(String::from_utf8_lossy(&help.stdout).contains("start-foreground  Run the server"));
}

/// Passing krb5.conf to the library executes the process again, which would find the pipe empty.
#[test]
fn server_without_kerberos_ignores_the_hosts_krb5_conf() {
    let dir = tempfile::tempdir().unwrap();
    let krb5_conf = dir.path().join("krb5.conf");
    std::fs::write(&krb5_conf, "[LibDefaults]\n").unwrap();
    let mut command = Command::new(quorate_binary());
    command
        .args(["zookeeper", "/dev/stdin"])
        .env("KRB5_CONFIG", krb5_conf)
        .stdin(Stdio::piped())
        .stderr(Stdio::piped());
    let mut server = command.spawn().unwrap();
    let text =
        format!("dataDir={}\nclientPort=0\nquorate.log.format=other\n", dir.path().display());
    server.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let error = stderr_text(&server.wait_with_output().unwrap());
    assert!(error.contains("must be zookeeper or json"), "{error}");
}

/// Starts a server and returns it with its log up to the point where it is ready or exits.
fn serve(file: &str, flags: &str) -> (Child, String) {
    let mut command = Command::new(quorate_binary());
    let mut server = command
        .args(["zookeeper", file])
        .env("JVMFLAGS", flags)
        .stderr(Stdio::piped())
        .spawn()
        .expect("spawn server");
    let mut output = String::new();
    for line in
        BufReader::new(server.stderr.take().expect("stderr is piped")).lines().map_while(Result::ok)
    {
        output += &line;
        output.push('\n');
        if line.contains("ready to serve client requests") {
            break;
        }
    }
    (server, output)
}

/// Builds a TZif file (RFC 8536) for UTC-5.
fn tzif_utc_minus_5() -> Vec<u8> {
    let counts = [0_u32, 0, 0, 0, 1, 4].map(u32::to_be_bytes).concat();
    let part = [
        b"TZif2".to_vec(),
        vec![0; 15],
        counts,
        (-18_000_i32).to_be_bytes().to_vec(),
        vec![0; 2],
        b"EST\0".to_vec(),
    ]
    .concat();
    [part.clone(), part, b"\nEST5\n".to_vec()].concat()
}

#[test]
fn log_timestamps_follow_tz() {
    let dir = tempfile::tempdir().expect("create temp dir");
    std::fs::create_dir(dir.path().join("Test")).expect("create directory");
    std::fs::write(dir.path().join("Test/Place"), tzif_utc_minus_5()).expect("write TZif file");
    let file = write_config(dir.path(), "clientPort=0\nadmin.enableServer=false\npreAllocSize=64");
    let hour = |zone: &str| {
        let mut command = Command::new(quorate_binary());
        command
            .args(["zookeeper", &file])
            .env("TZ", zone)
            .env("TZDIR", dir.path())
            .stderr(Stdio::piped());
        let mut server = command.spawn().expect("spawn server");
        let mut line = String::new();
        BufReader::new(server.stderr.take().expect("stderr is piped"))
            .read_line(&mut line)
            .expect("read log line");
        server.kill().and_then(|()| server.wait()).expect("kill server");
        let clock = line.split(' ').nth(1).unwrap_or_else(|| panic!("{line}"));
        clock[..2].parse::<u32>().unwrap_or_else(|_| panic!("{line}"))
    };
    let local_hour = hour("Test/Place");
    let utc_hour = hour("UTC");
    assert!(
        [19, 20].contains(&((local_hour + 24 - utc_hour) % 24)),
        "local hour {local_hour}, UTC hour {utc_hour}"
    );
}

/// Java deployments enable TTL nodes in JVMFLAGS. A server without the setting would mistake them
/// for ephemeral nodes of expired sessions.
#[test]
fn ttl_nodes_require_extended_types_at_startup() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let port = free_ports(1)[0];
    let text = format!(
        "clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\npreAllocSize=64"
    );
    let file = write_config(dir.path(), &text);
    let flag = "-Xmx1g -Dzookeeper.extendedTypesEnabled=true";
    let zk = |arguments: &[&str]| {
        let servers = format!("127.0.0.1:{port}");
        let output = Command::new(quorate_binary())
            .arg("zk")
            .args(arguments)
            .args(["--servers", &servers])
            .output();
        let output = output.expect("run quorate");
        assert!(output.status.success(), "{arguments:?}: {}", stderr_text(&output));
    };
    let stop = |mut server: Child| {
        signal(server.id(), Signal::TERM);
        assert_eq!(server.wait().expect("wait for server").code(), Some(0));
    };

    let (server, log) = serve(&file, flag);
    assert!(log.contains("settings from JVMFLAGS: extendedTypesEnabled"), "{log}");
    zk(&["create", "/year", "--ttl", "31536000000"]);
    stop(server);

    let (mut server, log) = serve(&file, "");
    assert_eq!(server.wait().expect("wait for server").code(), Some(2), "{log}");
    assert!(
        log.contains("found the TTL node /year, but extendedTypesEnabled is not true"),
        "{log}"
    );

    // Many Compose files set both flags.
    let (server, _) = serve(&file, &format!("{flag} -Dzookeeper.emulate353TTLNodes=true"));
    zk(&["get", "/year"]);
    stop(server);
}

/// Log collectors parse ZooKeeper's layout: time, myid, level, class.
#[test]
fn log_format_defaults_to_zookeeper_layout() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let port = free_ports(1)[0];
    let standalone =
        format!("clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false");
    let stop = |mut server: Child| {
        signal(server.id(), Signal::TERM);
        assert_eq!(server.wait().expect("wait for server").code(), Some(0));
    };
    let (server, lines) = serve(&write_config(dir.path(), &standalone), "");
    stop(server);
    assert!(
        lines.lines().all(|line| line.contains(" [myid:] - ")) && lines.contains(" - INFO "),
        "{lines}"
    );

    let log = dir.path().join("server.log");
    let json = format!(
        "{standalone}\ntickTime=100\nquorate.log.format=json\nquorate.log.file={}",
        log.display()
    );
    let file = write_config(dir.path(), &json);
    let server = Command::new(quorate_binary())
        .args(["zookeeper", &file])
        .stderr(Stdio::null())
        .spawn()
        .expect("spawn server");
    let written = || std::fs::read_to_string(&log).unwrap_or_default();
    wait("the ready message in the log file", || {
        written().contains("ready to serve client requests")
    });
    // Open a session with an empty password and a 200 ms timeout, then stay idle.
    let mut client = std::net::TcpStream::connect(("127.0.0.1", port)).expect("connect to server");
    let request = [
        &44_i32.to_be_bytes()[..],
        &[0; 12],
        &200_i32.to_be_bytes(),
        &[0; 8],
        &16_i32.to_be_bytes(),
        &[0; 16],
    ]
    .concat();
    client.write_all(&request).expect("send connect request");
    wait("the session to expire", || {
        written().contains("Expiring session 0x")
            && written().contains(", timeout of 200ms exceeded")
    });
    assert!(written().lines().all(|line| line.starts_with("{\"level\":")), "{}", written());
    std::fs::remove_file(&log).expect("remove log file");
    stop(server);

    let file = write_config(dir.path(), &format!("{standalone}\nquorate.log.level=error"));
    let server = Command::new(quorate_binary())
        .args(["zookeeper", &file])
        .stderr(Stdio::piped())
        .spawn()
        .expect("spawn server");
    wait("the client port to open", || std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
    signal(server.id(), Signal::TERM);
    let output = server.wait_with_output().expect("wait for server");
    assert_eq!((output.status.code(), stderr_text(&output)), (Some(0), String::new()));
}

#[test]
fn node_data_is_escaped_on_a_terminal_and_exact_in_a_pipe() {
    let directory = tempfile::tempdir().expect("create temp dir");
    let port = free_ports(1)[0];
    let config = format!(
        "clientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\npreAllocSize=64"
    );
    let (mut server, _) = serve(&write_config(directory.path(), &config), "");
    let zk = |arguments: &str| {
        format!("'{}' zk {arguments} --servers 127.0.0.1:{port}", quorate_binary().display())
    };
    let created = Command::new("sh").args(["-c", &zk("create /a '\x1b[2J'")]).output();
    let piped = Command::new("sh").args(["-c", &zk("get /a")]).output();
    let (screen, mut terminal) = open_terminal().expect("open a pseudoterminal");
    let on_terminal = Command::new("sh")
        .args(["-c", &zk("get /a")])
        .stdout(terminal.try_clone().expect("clone terminal"))
        .output();
    server.kill().and_then(|()| server.wait()).expect("kill server");

    assert_eq!(piped.expect("run shell").stdout, b"\x1b[2J\n", "{created:?}");
    assert!(on_terminal.as_ref().is_ok_and(|output| output.status.success()), "{on_terminal:?}");

    // A terminal has no portable end of file, so a NUL byte marks the end of the output.
    terminal.write_all(b"\0").expect("write to the terminal");
    let mut shown = Vec::new();
    BufReader::new(screen).read_until(0, &mut shown).expect("read from the terminal");
    let shown = String::from_utf8(shown).expect("UTF-8");
    assert!(shown.contains("\\u001b[2J") && !shown.contains('\x1b'), "{shown:?}");
}

/// Opens a pseudoterminal. Returns the emulator's side and the program's side.
fn open_terminal() -> std::io::Result<(File, File)> {
    let screen = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY)?;
    grantpt(&screen)?;
    unlockpt(&screen)?;

    let path = ptsname(&screen, Vec::new())?;
    let terminal =
        rustix::fs::open(path, OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty())?;
    Ok((screen.into(), terminal.into()))
}
