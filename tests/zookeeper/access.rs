//! Every port applies the client port's login and ACLs.

use crate::support::certificates::secure_client_port;
use crate::support::zookeeper::admin::{SUPER, request};
use crate::support::zookeeper::client::{CLIENT_TIMEOUT, Client, PERSISTENT, acl, create};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{free_ports, quorate_binary, stderr_text, wait};
use bytes::Bytes;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use tls::{CertificateAndKeyPaths, Connector};
use znodes::{Acl, CreateMode, QueryOp, WriteOp};
use zookeeper_wire::client::{ReplyBody, RequestBody, RequestWithHeader};
use zookeeper_wire::words::FourLetterWord;
use zookeeper_wire::{digest_md5, opcode};

const MADE_UP: &str = "Authorization: digest nobody:nothing\r\n";
const NO_RATE_LIMIT: &str = "admin.rateLimiterIntervalInMS=0";
const LISTS: [&str; 3] = ["dump", "watches", "watches_by_path"];

#[test]
fn required_sasl_applies_to_every_port() {
    let dir = tempfile::tempdir().unwrap();
    let jaas = dir.path().join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let sections = format!(
        r#"Server {{ {module} user_app="pw"; }}; Client {{ {module} username="app" password="pw"; }};"#
    );
    fs::write(&jaas, sections).unwrap();
    let flags = format!("-Djava.security.auth.login.config={}", jaas.display());
    let metrics = free_ports(1)[0];
    let settings = &[
        "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "sessionRequireClientSASLAuth=true",
        NO_RATE_LIMIT,
        &metrics_settings(metrics),
    ];
    let setup = Setup { settings, environment: &[("JVMFLAGS", &flags)], ..Setup::default() };
    let ensemble = Ensemble::start_with(&[Kind::Quorate], &setup);
    let server = &ensemble.servers[0];

    let mut client = Client::new(server);
    let challenge = sasl_step(&mut client, Vec::new());
    sasl_step(
        &mut client,
        digest_md5::CLIENTS.respond(&challenge, "nonce", "app", "pw").unwrap().text,
    );
    populate(&mut client, "/hidden");
    assert_only_superuser_has_access(server, metrics, "sasl authentication");
    assert!(server.four_letter_word("wchp").unwrap().contains("requires sasl authentication"));

    for command in ["status", "top --space", "snapshot save snapshot"] {
        let mut zk = Command::new(quorate_binary());
        zk.args(["zk", "--servers", &server.address(), "--jaas", "jaas.conf"])
            .args(command.split(' '));
        let output = zk.current_dir(dir.path()).output().unwrap();
        assert!(output.status.success(), "{command}: {}", stderr_text(&output));
    }
}

#[test]
fn required_certificate_applies_to_every_port() {
    let enforced = "enforce.auth.enabled=true\nenforce.auth.schemes=x509";
    for (setting, removed_key, missing) in
        [(enforced, "none", "x509 authentication"), ("", "clientPort", "a client certificate")]
    {
        let [port, metrics] = free_ports(2)[..] else { unreachable!("two ports") };
        let (pki, tls) = secure_client_port(port);
        let settings = &[setting, &tls, NO_RATE_LIMIT, &metrics_settings(metrics)];
        let mut ensemble =
            Ensemble::prepare(&[Kind::Quorate], &Setup { settings, ..Setup::default() });
        let server = &mut ensemble.servers[0];
        let config = fs::read_to_string(&server.config).unwrap();
        let lines: Vec<&str> =
            config.lines().filter(|line| !line.starts_with(removed_key)).collect();
        fs::write(&server.config, lines.join("\n")).unwrap();
        server.spawn();
        wait("the server to serve", || server.log().contains("ready to serve client requests"));

        let identity = Some(CertificateAndKeyPaths {
            certificate: pki.path("client.crt"),
            key: pki.path("client.key"),
        });
        let tls = tls::Settings {
            identity,
            ca_file: Some(pki.path("ca.crt")),
            ..tls::Settings::default()
        };
        let connector = Connector::new(tls, None).unwrap();
        let mut client = Client::connect(port, Some(&connector), CLIENT_TIMEOUT);
        populate(&mut client, "/hidden");
        assert_only_superuser_has_access(server, metrics, missing);
    }
}

#[test]
fn every_port_shows_only_what_the_acls_allow() {
    let metrics = free_ports(1)[0];
    let settings = &[NO_RATE_LIMIT, &metrics_settings(metrics)];
    let ensemble = Ensemble::start_with(&[Kind::Quorate], &Setup { settings, ..Setup::default() });
    let server = &ensemble.servers[0];
    let mut owner = Client::new(server);
    owner.authenticate("digest", "owner:pw");
    for path in ["/open", "/closed", "/closed/hidden", "/open/hidden-node"] {
        populate(&mut owner, path);
    }
    // The nodes below `/closed` are open, but nobody else can list them.
    let protected = [acl("auth", ""), acl("ip", "192.0.2.1")].concat();
    set_acl(&mut owner, "/closed", protected.clone());
    set_acl(&mut owner, "/open/hidden-node", protected.clone());

    for name in LISTS {
        assert!(get(server, name, "").contains("/open/ephemeral"), "{name}");
        assert!(
            get(server, name, "Authorization: digest owner:pw\r\n")
                .contains("/closed/hidden/ephemeral"),
            "{name}"
        );
    }
    for word in ["dump", "wchc", "wchp"] {
        assert!(server.four_letter_word(word).unwrap().contains("/open/ephemeral"), "{word}");
    }
    assert!(get(server, "monitor", "").contains("cnt_closed_write_per_namespace"));
    for header in [MADE_UP, "Authorization: ip 192.0.2.1\r\nX-Forwarded-For: 192.0.2.1\r\n"] {
        assert_hidden(server, metrics, header, "hidden");
        request(server.admin, "POST /commands/restore", header, 0, &[])
            .assert_rejected(403, "access to every node");
    }

    populate(&mut owner, "/later");
    set_acl(&mut owner, "/", protected);
    assert_hidden(server, metrics, MADE_UP, "later");
}

#[test]
fn owner_of_the_root_overrides_other_acls_only_if_the_command_is_enabled() {
    for (setting, statuses) in [
        ("", [403, 403]),
        ("admin.snapshot.enabled=true", [200, 403]),
        ("admin.restore.enabled=true", [403, 200]),
    ] {
        let ensemble = Ensemble::start_with(
            &[Kind::Quorate],
            &Setup { settings: &[setting, NO_RATE_LIMIT], ..Setup::default() },
        );
        let server = &ensemble.servers[0];
        let mut client = Client::new(server);
        client.authenticate("digest", "nobody:nothing");
        client.write(create("/other", 1, PERSISTENT));
        set_acl(&mut client, "/other", acl("ip", "192.0.2.1"));
        set_acl(&mut client, "/", acl("auth", ""));

        let snapshot = server.snapshot();
        let saved = request(server.admin, "GET /commands/snapshot", MADE_UP, 0, &[]);
        let restored =
            request(server.admin, "POST /commands/restore", MADE_UP, snapshot.len(), &snapshot);
        assert_eq!([saved.status, restored.status], statuses, "{setting}");
    }
}

#[test]
fn restore_fails_if_access_is_revoked_during_the_upload() {
    let ensemble = Ensemble::start(&[Kind::Quorate]);
    let server = &ensemble.servers[0];
    let snapshot = server.snapshot();
    let mut upload = TcpStream::connect(("127.0.0.1", server.admin)).unwrap();
    write!(
        upload,
        "POST /commands/restore HTTP/1.0\r\n{MADE_UP}Content-Length: {}\r\n\r\n",
        snapshot.len()
    )
    .unwrap();
    wait("the start of the restore", || {
        server.log().lines().any(|line| line.contains("restore") && line.contains("started"))
    });

    let mut client = Client::new(server);
    client.write(create("/protected", 1, PERSISTENT));
    set_acl(&mut client, "/protected", acl("ip", "192.0.2.1"));
    upload.write_all(&snapshot).unwrap();

    let mut response = String::new();
    upload.read_to_string(&mut response).unwrap();
    assert!(response.contains(" 403 ") && response.contains("an ACL has changed"), "{response}");
}

/// The zoo.cfg settings that serve Prometheus metrics on `port`.
pub fn metrics_settings(port: u16) -> String {
    let provider = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    format!("{provider}\nmetricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={port}")
}

/// Calls every route of both HTTP ports with `header`, every admin command and every four-letter
/// word. Returns each request with its response.
pub fn all_responses(server: &Server, metrics: u16, header: &str) -> Vec<(String, String)> {
    let mut responses = Vec::new();
    let mut call = |port, line: String| {
        let reply = request(port, &line, header, 0, &[]);
        assert_ne!(reply.status, 0, "no response to {line}");
        responses.push((line, String::from_utf8_lossy(&reply.body).into_owned()));
    };
    for port in [server.admin, metrics] {
        for route in [
            "metrics",
            "quorate/",
            "quorate/events",
            "quorate/status",
            "quorate/facts",
            "quorate/journal",
            "missing",
        ] {
            call(port, format!("GET /{route}"));
        }
        for show in ["space", "load", "huge-prefix", "noisy-client"] {
            call(port, format!("POST /quorate/top?show={show}"));
        }
    }

    // `stat_reset` and `srst` clear the metrics, so they come last.
    let links = get(server, "", "");
    let commands: Vec<&str> =
        links.lines().filter_map(|line| line.strip_suffix("</a>")?.rsplit('>').next()).collect();
    assert!(commands.contains(&"initial_configuration"), "{links}");
    for name in commands.iter().filter(|name| **name != "stat_reset") {
        call(
            server.admin,
            format!("{} /commands/{name}", if *name == "restore" { "POST" } else { "GET" }),
        );
    }
    let words = FourLetterWord::ALL
        .into_iter()
        .filter(|word| !matches!(word, FourLetterWord::Srst | FourLetterWord::TelnetClose));
    for word in words.map(FourLetterWord::name).chain(["srvr facts\n", "srst"]) {
        let text = if word == "stmk" { "stmk\0\0\0\0\0\0\0\0" } else { word };
        responses.push((word.to_owned(), server.four_letter_word(text).unwrap_or_default()));
    }
    responses.push(("stat_reset".to_owned(), get(server, "stat_reset", header)));
    responses
}

/// The server has open nodes below `/hidden`, and its client port requires the login `missing`.
fn assert_only_superuser_has_access(server: &Server, metrics: u16, missing: &str) {
    for name in LISTS.into_iter().chain(["monitor", "snapshot"]) {
        assert!(get(server, name, SUPER).contains("hidden"), "{name}");
    }
    for line in ["GET /commands/dump", "GET /commands/snapshot", "POST /commands/restore"] {
        request(server.admin, line, MADE_UP, 0, &[]).assert_rejected(403, missing);
    }

    assert!(request(server.admin, "GET /commands/ruok", "", 0, &[]).json()["error"].is_null());
    let scraped = String::from_utf8(request(metrics, "GET /metrics", "", 0, &[]).body).unwrap();
    assert!(
        scraped.contains("\nwrite_per_namespace_count{key=\"quorate_other\"} 2\n"),
        "{scraped}"
    );
    for header in [MADE_UP, "Authorization: ip\r\n", ""] {
        assert_hidden(server, metrics, header, "hidden");
    }
}

fn assert_hidden(server: &Server, metrics: u16, header: &str, name: &str) {
    // The static page has such words in its styles.
    for (request, response) in all_responses(server, metrics, header)
        .into_iter()
        .filter(|(line, _)| line != "GET /quorate/")
    {
        assert!(!response.contains(name), "{request} with {header:?} shows {name}: {response}");
    }
}

fn get(server: &Server, command: &str, header: &str) -> String {
    String::from_utf8_lossy(
        &request(server.admin, &format!("GET /commands/{command}"), header, 0, &[]).body,
    )
    .into_owned()
}

/// Creates an open node with a watched, ephemeral child.
fn populate(client: &mut Client, path: &str) {
    let child = format!("{path}/ephemeral");
    client.write(create(path, 1, PERSISTENT));
    client.write(create(&child, 1, CreateMode::Ephemeral { sequential: false }));
    client
        .request(RequestWithHeader::read(2, QueryOp::Exists { path: child }, true))
        .unwrap()
        .unwrap();
}

fn set_acl(client: &mut Client, path: &str, acl: Vec<Acl>) {
    client.write(WriteOp::SetAcl { path: path.to_owned(), acl, version: -1 });
}

fn sasl_step(client: &mut Client, token: Vec<u8>) -> Bytes {
    match client.request(RequestWithHeader {
        xid: 1,
        op: opcode::SASL,
        request: RequestBody::Sasl { token: token.into() },
    }) {
        Some(Ok(ReplyBody::Sasl(Some(token)))) => token,
        other => panic!("SASL failed: {other:?}"),
    }
}
