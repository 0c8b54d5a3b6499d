//! Four-letter words, AdminServer commands and metrics.

use crate::support::standalone::{Standalone, round_trip};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

#[test]
fn lingering_connection_counts_toward_the_limit() {
    const CONNECTIONS_MAX: usize = 8;
    let server = Standalone::start(|config| config.max_client_connections = CONNECTIONS_MAX as u32);
    // Sends `srvr` and keeps the socket open. Returns `None` if the connection limit is reached.
    let connect = || {
        let mut stream = TcpStream::connect(server.clients).expect("connect");
        let mut output = String::new();
        let result = stream.write_all(b"srvr").and_then(|()| stream.read_to_string(&mut output));
        result.is_ok_and(|length| length > 0).then_some(stream)
    };
    // Sockets linger for at most a second, so a slow machine may need several attempts.
    assert!((0..20).any(|_| {
        (0..=CONNECTIONS_MAX)
            .map(|_| connect())
            .collect::<Vec<_>>()
            .last()
            .is_some_and(Option::is_none)
    }));
    let deadline = Instant::now() + Duration::from_secs(20);
    while connect().is_none() {
        assert!(Instant::now() < deadline, "connection slot was not released");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn only_whitelisted_words_are_executed() {
    let server = Standalone::start(|config| config.four_letter_words = vec!["*".to_owned()]);
    assert_eq!(server.word("ruok"), "imok");
    assert_eq!(server.word("isro"), "rw");
    assert_eq!(server.word("crst"), "Connection stats reset.\n");
    assert_eq!(server.word("srst"), "Server stats reset.\n");
    assert_eq!(server.word("gtmk"), "306");
    assert_eq!(server.word("stmk\0\0\0\0\0\0\0\x07"), "7");
    assert_eq!(
        server.word("wchs"),
        "0 connections watching 0 paths\nTotal watches:0\n\n".trim_end_matches('\n').to_owned()
            + "\n"
    );
    let lines = |word: &str| server.word(word).lines().map(str::to_owned).collect::<Vec<_>>();
    let stat = lines("stat");
    assert!(stat[0].starts_with("Zookeeper version: 3.10.0-"), "{stat:?}");
    assert_eq!(stat[1], "Clients:");
    assert!(stat.contains(&"Node count: 5".to_owned()), "{stat:?}");
    for key in ["clientPort=", "dataDir=", "tickTime=3000", "minSessionTimeout=6000", "serverId=0"]
    {
        assert!(lines("conf").iter().any(|line| line.starts_with(key)), "conf is missing {key}");
    }
    for key in [
        "zk_version\t3.10.0-",
        "zk_server_state\tstandalone",
        "zk_znode_count\t5",
        "zk_avg_latency\t",
        "zk_cnt_fsynctime\t",
    ] {
        assert!(lines("mntr").iter().any(|line| line.starts_with(key)), "mntr is missing {key}");
    }
    for word in ["cons", "dump", "dirs", "envi", "wchc", "wchp"] {
        assert!(!server.word(word).is_empty(), "{word}");
    }
    drop(server);

    let server = Standalone::start(|_| {});
    assert_eq!(server.word("mntr"), "mntr is not executed because it is not in the whitelist.\n");
}

#[test]
fn admin_server_handles_every_command() {
    let server = Standalone::start(|_| {});
    let list = Standalone::get(server.admin, "/commands");
    let names: Vec<&str> = list
        .lines()
        .filter_map(|line| line.strip_prefix("<a href=\"/commands/")?.split('"').next())
        .collect();
    assert_eq!(names.len(), 28, "{names:?}");
    for name in names.into_iter().filter(|name| !matches!(*name, "snapshot" | "restore")) {
        let response = Standalone::get(server.admin, &format!("/commands/{name}"));
        assert!(response.starts_with("HTTP/1.1 200"), "{name}: {response}");
        let (_, body) = response.split_once("\r\n\r\n").expect("response has headers and a body");
        let reply: serde_json::Value =
            serde_json::from_str(body).unwrap_or_else(|error| panic!("{name}: {error} in {body}"));
        assert_eq!(reply["command"], *name);
        let expects_error = matches!(name, "leader" | "set_trace_mask");
        assert_eq!(reply["error"].is_null(), !expects_error, "{name}: {reply}");
    }
    assert!(
        Standalone::get(server.admin, "/commands/stat").contains("\"node_count\" : 5"),
        "aliases work and use Java's JSON formatting"
    );
    assert!(Standalone::get(server.admin, "/commands/snapshot").starts_with("HTTP/1.1 401"));
    for (port, path) in [(server.admin, "/commands/ruok"), (server.metrics, "/metrics")] {
        let response = round_trip(
            port,
            format!("HEAD {path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n").as_bytes(),
        );
        assert!(
            response.starts_with("HTTP/1.1 200") && response.ends_with("\r\n\r\n"),
            "{response}"
        );
    }
    assert!(
        Standalone::get(server.admin, "/commands/nonsense").contains("Unknown command: nonsense")
    );
    assert!(Standalone::get(server.admin, "/else").starts_with("HTTP/1.1 404"));
}

#[test]
fn prometheus_exports_mntr_metrics() {
    let server = Standalone::start(|_| {});
    let metrics = Standalone::get(server.metrics, "/metrics");
    for line in [
        "\nznode_count 5\n",
        "\n# TYPE packets_received gauge\n",
        "\nreadlatency{quantile=\"0.99\"} ",
        "\nfsynctime_count ",
    ] {
        assert!(metrics.contains(line), "{line:?} is not in {metrics}");
    }
    assert!(
        Standalone::get(server.metrics, "/commands").starts_with("HTTP/1.1 404"),
        "the metrics port does not serve commands"
    );
}
