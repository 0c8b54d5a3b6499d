//! No response, page or log contains a secret from the configuration.

use super::access::{all_responses, metrics_settings};
use crate::support::certificates::secure_client_port;
use crate::support::zookeeper::admin::SUPER;
use crate::support::zookeeper::client::{Client, acl};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{free_ports, quorate_binary, signal, wait};
use regex::Regex;
use rustix::process::Signal;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Command;
use znodes::WriteOp;

const MARKER: &str = "s3cr3tMarker";
/// The hash in the `superDigest` of all test servers.
const SUPER_HASH: &str = "gG7s8t3oDEtIqF6DM9LlI/R+9Ss=";
/// The names of the keys that get a marker. A new key that matches fails the test unless the server
/// hides its value.
const SECRET_KEY: &str = "(?i)pass(w|phrase)|secret|token|credential|superdigest|(key|pin)$";

#[test]
fn no_output_contains_a_secret() {
    let (pki, _) = secure_client_port(0);
    let dir = pki.path("");
    let mut settings = vec![
        "client.portUnification=true\nsslQuorum=true\naudit.enable=true\nquorate.log.level=debug"
            .to_owned(),
        "quorum.auth.enableSasl=true\nquorum.auth.learnerRequireSasl=true\n\
         quorum.auth.serverRequireSasl=true"
            .to_owned(),
        "quorate.backup.url=s3://bucket/prefix\nquorate.slowRequestThresholdMs=0".to_owned(),
        format!(
            "# ssl.keyStore.password={MARKER}\nplugin.dsn=admin:{MARKER}\njmx.password=a\\\n  \
             {MARKER}"
        ),
    ];
    for prefix in ["ssl", "ssl.quorum"] {
        settings.push(format!("{prefix}.keyStore.location={}", pki.path("server.pem").display()));
        settings.push(format!("{prefix}.trustStore.location={}", pki.path("ca.pem").display()));
    }
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let mut ensemble =
        Ensemble::prepare(&[Kind::Quorate; 2], &Setup { settings: &settings, ..Setup::default() });

    // One server has the secrets in zoo.cfg, and the other in flags.
    let secrets = secret_settings(&dir);
    let flags: Vec<String> = secrets.iter().map(|setting| flag(setting)).collect();
    let sources = [(secrets.join("\n"), String::new()), (String::new(), flags.join(" "))];
    let metrics = free_ports(2);
    let s3 = start_rejecting_s3();
    for ((server, (lines, flags)), &port) in ensemble.servers.iter_mut().zip(sources).zip(&metrics)
    {
        append(&server.config, &format!("{lines}\n{}", metrics_settings(port)));
        server.environment = environment(&dir, &flags, s3);
        server.spawn();
    }
    ensemble.wait_serving();
    wait("a failed backup", || {
        ensemble.servers.iter().any(|server| server.log().contains("AccessDenied"))
    });

    let mut client = Client::new(&ensemble.servers[0]);
    client.authenticate("digest", &format!("user:{MARKER}"));
    client.try_write(WriteOp::SetAcl {
        path: "/missing".to_owned(),
        acl: acl("digest", &format!("super:{SUPER_HASH}")),
        version: -1,
    });
    wait("the audit record", || ensemble.servers[0].log().contains("acl=digest:super:x"));

    for (server, &port) in ensemble.servers.iter().zip(&metrics) {
        let responses = all_responses(server, port, SUPER);
        let (_, configuration) =
            responses.iter().find(|(line, _)| line.ends_with("initial_configuration")).unwrap();
        assert!(
            configuration.contains(r"\nsslQuorum=true\n") && configuration.contains(r"\nserver.1="),
            "{configuration}"
        );
        responses.iter().for_each(|(request, response)| assert_no_secret(request, response));

        let config = server.config.display();
        for line in [
            format!("check {config}"),
            format!("check {}", dir.join("jaas.conf").display()),
            format!("zk status --json --servers {}", server.address()),
            format!("why {}", server.dir.display()),
        ] {
            assert_no_secret(&line, &run(server, &line).1);
        }

        signal(server.pid(), Signal::QUIT);
        wait("the dump", || server.log().contains("recent decisions:"));
        assert_no_secret("the log", &server.log());
    }

    check_errors(&ensemble.servers[0], &dir);
}

/// Breaks the configuration of `server` in one place at a time.
fn check_errors(server: &Server, dir: &Path) {
    let jaas = dir.join("jaas.conf");
    for (file, text) in [
        (&server.config, format!("quorate.backup.url=s3://id:{MARKER}@bucket/prefix")),
        (&server.config, format!("quorate.backup.url=https://id:{MARKER}@127.0.0.1/bucket")),
        (&server.config, format!("ssl.keyStore.password={MARKER}\\u")),
        (&server.config, "ssl.quorum.keyStore.type=PKCS12".to_owned()),
        (&server.config, format!("ssl.quorum.keyStore.location={}.pem", jaas.display())),
        (&jaas, format!("Other {{ Module required user_a=\"{MARKER}\" }};")),
        (&jaas, format!("Other {{ Module required user_a={MARKER} {MARKER}; }};")),
    ] {
        let original = fs::read(file).unwrap();
        append(file, &text);
        let (is_valid, output) = run(server, &format!("check {}", server.config.display()));
        assert!(!is_valid, "{text}: {output}");
        assert_no_secret(&text, &output);
        fs::write(file, original).unwrap();
    }
}

#[track_caller]
fn assert_no_secret(source: &str, text: &str) {
    let leak = text.lines().find(|line| line.contains(MARKER) || line.contains(SUPER_HASH));
    assert_eq!(leak, None, "{source} shows a secret");
}

/// `KEY=VALUE` for each secret key in the server's table.
fn secret_settings(dir: &Path) -> Vec<String> {
    let password_file = dir.join("password");
    fs::write(&password_file, MARKER).unwrap();
    let is_secret = Regex::new(SECRET_KEY).unwrap();
    let table = zookeeper_server::command::key_table();
    let rows = table.iter().flat_map(|(_, rows)| rows);
    let keys = rows.filter_map(|[key, _]| key.trim_matches('`').split('=').next());

    let setting = |key: &str| match key {
        _ if key.ends_with("Path") => format!("{key}={}", password_file.display()),
        _ if key.ends_with("superDigest") => format!("{key}=super:{SUPER_HASH}"),
        _ => format!("{key}={MARKER}"),
    };
    let settings: Vec<String> = keys.filter(|key| is_secret.is_match(key)).map(setting).collect();
    assert!(
        settings.contains(&format!("ssl.keyStore.password={MARKER}")),
        "has the table's format changed? {settings:?}"
    );
    settings
}

fn flag(setting: &str) -> String {
    format!("-D{}{setting}", if setting.starts_with("java") { "" } else { "zookeeper." })
}

/// Writes a JAAS file, and returns the variables of a server with the additional JVM `flags`. All
/// requests for S3 go to `s3`.
fn environment(dir: &Path, flags: &str, s3: SocketAddr) -> Vec<(String, String)> {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let jaas = dir.join("jaas.conf");
    let sections = format!(
        r#"Server {{ {module} user_super="{MARKER}" user_app="${{app.password}}"; }};
           QuorumServer {{ {module} user_zk="{MARKER}"; }};
           QuorumLearner {{ {module} username="zk" password="{MARKER}"; }};"#
    );
    fs::write(&jaas, sections).unwrap();

    let variables = [
        (
            "JVMFLAGS",
            format!(
                "{flags} -Djava.security.auth.login.config={} -Dapp.password={MARKER}",
                jaas.display()
            ),
        ),
        (
            "SERVER_JVMFLAGS",
            format!("-Dother.password={MARKER} -javaagent:agent.jar=password={MARKER}"),
        ),
        (
            "KAFKA_JMX_OPTS",
            format!(
                "-Dcom.sun.management.jmxremote.password={MARKER} -Dzookeeper.unknown={MARKER}"
            ),
        ),
        ("AWS_ENDPOINT_URL", format!("http://{s3}")),
        ("AWS_ENDPOINT_URL_S3", format!("http://{s3}")),
        ("AWS_METADATA_ENDPOINT", format!("http://{s3}")),
        ("AWS_CONFIG_FILE", "/dev/null".to_owned()),
        ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null".to_owned()),
        ("AWS_ACCESS_KEY_ID", "id".to_owned()),
        ("AWS_SECRET_ACCESS_KEY", MARKER.to_owned()),
        ("AWS_SESSION_TOKEN", MARKER.to_owned()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", MARKER.to_owned()),
        ("http_proxy", format!("http://user:{MARKER}@{s3}")),
    ];
    variables.map(|(name, value)| (name.to_owned(), value)).into()
}

/// Rejects every request. Like AWS, it quotes the session token in the error's details.
fn start_rejecting_s3() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let body = format!(
        "<Error><Code>AccessDenied</Code><Message>Denied</Message><Token-0>{MARKER}</Token-0></Error>"
    );
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let _ = write!(
                stream,
                "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}",
                body.len()
            );
        }
    });
    address
}

fn append(path: &Path, text: &str) {
    writeln!(fs::File::options().append(true).open(path).unwrap(), "\n{text}").unwrap();
}

/// Runs `quorate` in the server's environment. Returns whether it succeeded, and all its output.
fn run(server: &Server, line: &str) -> (bool, String) {
    let output = Command::new(quorate_binary())
        .args(line.split(' '))
        .envs(server.environment.clone())
        .output()
        .unwrap();
    (
        output.status.success(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}
