//! TLS on the admin server.

use crate::support::certificates::{CLIENT, ECDSA, MEMBER, Pki};
use crate::support::zookeeper::client::{Client, acl};
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use crate::support::{free_ports, http_get, quorate_binary, stderr_text};
use std::fs;
use std::process::Command;
use znodes::WriteOp;

#[test]
fn admin_commands_are_authorized_by_certificate() {
    check_client_certificates(Kind::Quorate);
}

#[test]
fn unified_admin_port_serves_http_and_https() {
    check_port_unification(Kind::Quorate);
}

#[test]
fn metrics_port_has_no_status_page_if_https_is_required() {
    let port = free_ports(1)[0];
    let provider = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let address = format!("metricsProvider.httpHost=127.0.0.1\nmetricsProvider.httpPort={port}");
    let _admin =
        AdminServer::start(Kind::Quorate, &format!("admin.forceHttps=true\n{provider}\n{address}"));
    for (path, status) in [("metrics", "200"), ("quorate/", "404")] {
        let response = http_get(&format!("http://127.0.0.1:{port}"), &format!("/{path}"))
            .expect("metrics port responds");
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {response}");
    }
}

pub fn check_client_certificates(kind: Kind) {
    let admin = AdminServer::start(
        kind,
        "admin.forceHttps=true\nadmin.portUnification=true\nadmin.needClientAuth=true",
    );
    let server = &admin.ensemble.servers[0];
    Client::new(server).write(WriteOp::SetAcl {
        path: "/".to_owned(),
        acl: acl("x509", "CN=alice"),
        version: -1,
    });
    assert_eq!([admin.get("http", "ruok", None), admin.get("https", "ruok", None)], ["", ""]);
    assert_eq!(admin.get("https", "ruok", Some((&Pki::new("unknown", ECDSA), "alice"))), "");
    for (ca, name, status) in [
        (&admin.clients, "alice", 200),
        (&admin.clients, "root", 200),
        (&admin.clients, "bob", 403),
        // The servers' CA admits a connection, but cannot vouch for a client's name.
        (&admin.servers, "alice", 401),
    ] {
        let response = admin.get("https", "snapshot?streaming=false", Some((ca, name)));
        assert!(response.starts_with(&format!("http/1.1 {status}")), "{name}: {response}");
    }
    if !kind.is_java() {
        let mut why = Command::new(quorate_binary());
        why.args(["why", &format!("https://127.0.0.1:{}", server.admin)])
            .current_dir(admin.servers.path(""));
        assert!(stderr_text(&why.output().expect("run quorate")).contains("--cacert"));
        let output = why
            .args(["--cacert=ca.crt", "--cert=alice.crt", "--key=alice.key"])
            .output()
            .expect("run quorate");
        assert!(output.status.success(), "{}", stderr_text(&output));
    }
}

pub fn check_port_unification(kind: Kind) {
    let admin = AdminServer::start(kind, "admin.portUnification=true");
    for scheme in ["http", "https"] {
        let response = admin.get(scheme, "ruok", None);
        assert!(response.starts_with("http/1.1 200"), "{scheme}: {response}");
        assert_eq!(
            response.contains("strict-transport-security: max-age=86400; includesubdomains"),
            scheme == "https"
        );
    }
    // The server does not request the certificate.
    assert!(
        admin.get("https", "snapshot", Some((&admin.clients, "root"))).starts_with("http/1.1 401")
    );
}

/// A server whose `ssl.quorum.` trust store has both CAs, and whose `ssl.` trust store has only the
/// clients' CA.
struct AdminServer {
    ensemble: Ensemble,
    servers: Pki,
    clients: Pki,
}

impl AdminServer {
    fn start(kind: Kind, settings: &str) -> AdminServer {
        let servers = Pki::new("servers", ECDSA);
        let clients = Pki::new("clients", ECDSA);
        servers.issue("server", "server", MEMBER, "90");
        let stores = [
            ("ssl.quorum.keyStore", vec![servers.path("server.key"), servers.path("server.crt")]),
            ("ssl.quorum.trustStore", vec![servers.path("ca.crt"), clients.path("ca.crt")]),
            ("ssl.trustStore", vec![clients.path("ca.crt")]),
        ];
        let stores = stores.map(|(store, parts)| {
            let pem: String =
                parts.iter().map(|part| fs::read_to_string(part).expect("read PEM")).collect();
            let path = servers.path(&format!("{store}.pem"));
            fs::write(&path, pem).expect("write store");
            format!("{store}.location={}", path.display())
        });
        let settings = &[
            settings,
            &stores.join("\n"),
            "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider",
            "X509AuthenticationProvider.superUser=CN=root",
            "admin.enableServer=true",
            "admin.rateLimiterIntervalInMS=0",
        ];
        AdminServer {
            ensemble: Ensemble::start_with(&[kind], &Setup { settings, ..Setup::default() }),
            servers,
            clients,
        }
    }

    /// Runs a command, optionally with a new certificate. Returns the response in lower case, or
    /// nothing if the connection fails.
    fn get(&self, scheme: &str, command: &str, certificate: Option<(&Pki, &str)>) -> String {
        let address = format!("127.0.0.1:{}", self.ensemble.servers[0].admin);
        let path = format!("/commands/{command}");
        let certificate = certificate.map(|(ca, name)| {
            ca.issue(name, name, CLIENT, "90");
            ca.path(&format!("{name}.crt"))
        });

        let response = if scheme == "https" {
            self.servers
                .get(&address, &path, "Authorization: x509\r\n", certificate.as_deref())
                .ok()
        } else {
            // A TLS port may respond to plaintext with an alert.
            http_get(&format!("http://{address}"), &path)
                .filter(|response| response.starts_with("HTTP/"))
        };
        response.unwrap_or_default().to_lowercase()
    }
}
