//! Client and quorum TLS with Java key stores and trust stores, across both implementations.

use super::differential::differences;
use crate::support::certificates::{CLIENT, ECDSA, MEMBER, Pki};
use crate::support::zookeeper::{
    Ensemble, Kind, Setup, Workload, assert_equal_trees, peers, run_python, succeeded,
};
use crate::support::{free_ports, peer};
use std::io::{Read, Write};
use std::net::TcpStream as StdStream;
use std::process::Command;
use std::time::Duration;
use tls::{CertificateAndKeyPaths, Connector, Settings};
use tokio::net::TcpStream;

/// Creates a PKCS12 key store for the server and a JKS trust store with the CA certificate.
pub(super) fn stores() -> Pki {
    let pki = Pki::new("authority", ECDSA);
    pki.issue("server", "server", MEMBER, "30");
    pki.issue("client", "alice", CLIENT, "30");
    let files =
        ["-in", "server.crt", "-inkey", "server.key", "-certfile", "ca.crt", "-out", "server.p12"];
    pki.openssl(&[&["pkcs12", "-export", "-passout", "pass:secret"], &files[..]].concat());
    let mut keytool = Command::new(peer("java/bin/keytool").expect("keytool is installed"));
    keytool.args([
        "-importcert",
        "-noprompt",
        "-alias",
        "ca",
        "-storetype",
        "JKS",
        "-storepass",
        "trusted",
    ]);
    let output = keytool
        .arg("-file")
        .arg(pki.path("ca.crt"))
        .arg("-keystore")
        .arg(pki.path("trusted.jks"))
        .output();
    succeeded("keytool", &output.expect("run keytool"));
    std::fs::write(pki.path("password"), "secret\n").expect("write password file");
    pki
}

/// Returns the zoo.cfg lines that configure the stores.
pub(super) fn store_settings(pki: &Pki, prefix: &str) -> Vec<String> {
    let path = |name: &str| pki.path(name).display().to_string();
    vec![
        format!("{prefix}keyStore.location={}", path("server.p12")),
        format!("{prefix}keyStore.passwordPath={}", path("password")),
        format!("{prefix}trustStore.location={}", path("trusted.jks")),
        format!("{prefix}trustStore.password=trusted"),
    ]
}

#[test]
fn x509_client_identity_matches_java() {
    if !peers() {
        return;
    }
    let pki = stores();
    let [theirs, ours] = [Kind::Java393, Kind::Quorate].map(|kind| {
        let port = free_ports(1)[0];
        let mut settings = store_settings(&pki, "ssl.");
        settings.push(format!("secureClientPort={port}"));
        settings.push("secureClientPortAddress=127.0.0.1".to_owned());
        settings.push(
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".to_owned(),
        );
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        let _ensemble =
            Ensemble::start_with(&[kind], &Setup { settings: &settings, ..Setup::default() });
        run_python("tls.py", &[&format!("127.0.0.1:{port}"), &pki.path("").display().to_string()])
    });
    assert!(theirs == ours, "{}", differences(&theirs, &ours));
    assert!(ours.contains("CN=alice"), "{ours}");
}

/// Java fetches CRLs from a certificate's distribution points, whereas Quorate reads them from
/// files.
#[tokio::test]
async fn revoked_client_and_server_certificates_are_rejected() {
    if !peers() {
        return;
    }
    let pki = stores();
    pki.issue("mallory", "mallory", CLIENT, "30");
    pki.revoke("mallory");
    let port = free_ports(1)[0];
    let crl = pki.path("revoked.pem");
    let mut settings = store_settings(&pki, "ssl.");
    settings.extend([
        format!("secureClientPort={port}"),
        "secureClientPortAddress=127.0.0.1".to_owned(),
    ]);
    settings.extend(["ssl.crl=true".to_owned(), format!("quorate.ssl.crl.file={}", crl.display())]);
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let _server =
        Ensemble::start_with(&[Kind::Quorate], &Setup { settings: &settings, ..Setup::default() });
    let address = format!("127.0.0.1:{port}");
    let dir = pki.path("").display().to_string();
    let try_clients = || run_python("revoked.py", &[&address, &dir, "client", "mallory"]);
    assert_eq!(try_clients(), "client is let in\nmallory is refused\n");

    // The CRL is reloaded, and can also be checked on outgoing connections.
    let connect = async |check_server_revocation| {
        let identity = CertificateAndKeyPaths {
            certificate: pki.path("mallory.crt"),
            key: pki.path("mallory.key"),
        };
        let ca_file = Some(pki.path("ca.crt"));
        let crl_file = Some(crl.clone());
        let settings = Settings {
            identity: Some(identity),
            ca_file,
            crl_file,
            check_server_revocation,
            ..Settings::default()
        };
        let socket = TcpStream::connect(&address).await.expect("connect to secure port");
        Connector::new(settings, None)
            .expect("load TLS files")
            .connect(socket, "127.0.0.1")
            .await
            .map(drop)
    };
    pki.revoke("server");
    assert_eq!(try_clients(), "client is let in\nmallory is let in\n");
    assert!(connect(false).await.is_ok());
    let error = connect(true).await.expect_err("the server's certificate was revoked").to_string();
    assert!(error.contains("revoked"), "{error}");
}

/// Follows the steps in the ZooKeeper Administrator's Guide.
#[test]
fn quorum_tls_is_enabled_without_downtime() {
    if !peers() {
        return;
    }
    let pki = stores();
    let kinds = [Kind::Quorate, Kind::Java393, Kind::Quorate];
    let mut ensemble = Ensemble::start(&kinds);
    let mut load = Workload::start(&ensemble);
    let steps = [
        ["sslQuorum=false", "portUnification=true"],
        ["sslQuorum=true", "portUnification=true"],
        ["sslQuorum=true", "portUnification=false"],
    ];
    for step in steps {
        let membership = ensemble.servers.iter().map(|server| server.line.clone());
        let new: Vec<String> = membership
            .chain(store_settings(&pki, "ssl.quorum."))
            .chain(step.map(str::to_owned))
            .collect();
        for (index, kind) in kinds.into_iter().enumerate() {
            ensemble.servers[index].set_membership(&new);
            ensemble.servers[index].restart_as(kind);
            ensemble.wait_serving();
            load.wait_progress();
        }
    }
    load.finish();
    assert_equal_trees(&ensemble);
    for port in [1, 2] {
        let parts: Vec<&str> = ensemble.servers[0].line.split(['=', ':']).collect();
        let mut plaintext =
            StdStream::connect((parts[1], parts[1 + port].parse().expect("numeric port")))
                .expect("connect to peer port");
        plaintext.set_read_timeout(Some(Duration::from_secs(20))).expect("set read timeout");
        plaintext.write_all(&[0; 64]).expect("send plaintext");
        let mut reply = Vec::new();
        let _ = plaintext.read_to_end(&mut reply);
        assert!(reply.is_empty() || reply[0] == 21, "expected at most a TLS alert: {reply:?}");
    }
}
