//! Client and quorum TLS with Java key stores and trust stores, across both implementations.

use super::differential::differences;
use crate::support::certificates::{CLIENT, ECDSA, MEMBER, Pki};
use crate::support::zookeeper::{Ensemble, Kind, Load, Setup, assert_equal_trees, peers, run_python, succeeded};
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
    let own = ["-in", "server.crt", "-inkey", "server.key", "-certfile", "ca.crt", "-out", "server.p12"];
    pki.openssl(&[&["pkcs12", "-export", "-passout", "pass:secret"], &own[..]].concat());
    let mut keytool = Command::new(peer("java/bin/keytool").expect("keytool is installed"));
    keytool.args(["-importcert", "-noprompt", "-alias", "ca", "-storetype", "JKS", "-storepass", "trusted"]);
    let made = keytool.arg("-file").arg(pki.path("ca.crt")).arg("-keystore").arg(pki.path("trusted.jks")).output();
    succeeded("keytool", &made.expect("run keytool"));
    std::fs::write(pki.path("password"), "secret\n").expect("write password file");
    pki
}

/// Returns the zoo.cfg lines that configure the stores.
pub(super) fn lines(pki: &Pki, prefix: &str) -> Vec<String> {
    let path = |name: &str| pki.path(name).display().to_string();
    vec![
        format!("{prefix}keyStore.location={}", path("server.p12")),
        format!("{prefix}keyStore.passwordPath={}", path("password")),
        format!("{prefix}trustStore.location={}", path("trusted.jks")),
        format!("{prefix}trustStore.password=trusted"),
    ]
}

#[test]
fn clients_are_known_by_their_certificates_as_at_javas_server() {
    if !peers() {
        return;
    }
    let pki = stores();
    let [theirs, ours] = [Kind::Java393, Kind::Quorate].map(|kind| {
        let port = free_ports(1)[0];
        let mut settings = lines(&pki, "ssl.");
        settings.push(format!("secureClientPort={port}"));
        settings.push("secureClientPortAddress=127.0.0.1".to_owned());
        settings.push("serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".to_owned());
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        let _ensemble = Ensemble::start_with(&[kind], &Setup { settings: &settings, ..Setup::default() });
        run_python("tls.py", &[&format!("127.0.0.1:{port}"), &pki.path("").display().to_string()])
    });
    assert!(theirs == ours, "{}", differences(&theirs, &ours));
    assert!(ours.contains("CN=alice"), "{ours}");
}

/// Java fetches CRLs from a certificate's distribution points, whereas Quorate reads them from files.
#[tokio::test]
async fn revoked_certificates_are_refused_on_both_sides() {
    if !peers() {
        return;
    }
    let pki = stores();
    pki.issue("mallory", "mallory", CLIENT, "30");
    pki.revoke("mallory");
    let (port, list) = (free_ports(1)[0], pki.path("revoked.pem"));
    let mut settings = lines(&pki, "ssl.");
    settings.extend([format!("secureClientPort={port}"), "secureClientPortAddress=127.0.0.1".to_owned()]);
    settings.extend(["ssl.crl=true".to_owned(), format!("quorate.ssl.crl.file={}", list.display())]);
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    let _server = Ensemble::start_with(&[Kind::Quorate], &Setup { settings: &settings, ..Setup::default() });
    let (address, folder) = (format!("127.0.0.1:{port}"), pki.path("").display().to_string());
    let said = || run_python("revoked.py", &[&address, &folder, "client", "mallory"]);
    assert_eq!(said(), "client is let in\nmallory is refused\n");

    // The CRL is reloaded, and can also be checked on outgoing connections.
    let call = async |are_servers_revoked| {
        let own = CertificateAndKeyPaths { certificate: pki.path("mallory.crt"), key: pki.path("mallory.key") };
        let (authorities, revoked) = (Some(pki.path("ca.crt")), Some(list.clone()));
        let settings = Settings { own: Some(own), authorities, revoked, are_servers_revoked, ..Settings::default() };
        let socket = TcpStream::connect(&address).await.expect("connect to secure port");
        Connector::new(settings, None).expect("load TLS files").connect(socket, "127.0.0.1").await.map(drop)
    };
    pki.revoke("server");
    assert_eq!(said(), "client is let in\nmallory is let in\n");
    assert!(call(false).await.is_ok());
    let refused = call(true).await.expect_err("the server's certificate was revoked").to_string();
    assert!(refused.contains("revoked"), "{refused}");
}

/// Follows the steps in the ZooKeeper Administrator's Guide.
#[test]
fn servers_begin_to_encrypt_without_an_outage() {
    if !peers() {
        return;
    }
    let pki = stores();
    let kinds = [Kind::Quorate, Kind::Java393, Kind::Quorate];
    let mut ensemble = Ensemble::start(&kinds);
    let mut load = Load::start(&ensemble);
    let steps = [
        ["sslQuorum=false", "portUnification=true"],
        ["sslQuorum=true", "portUnification=true"],
        ["sslQuorum=true", "portUnification=false"],
    ];
    for step in steps {
        let list = ensemble.servers.iter().map(|server| server.line.clone());
        let new: Vec<String> = list.chain(lines(&pki, "ssl.quorum.")).chain(step.map(str::to_owned)).collect();
        for (index, kind) in kinds.into_iter().enumerate() {
            ensemble.servers[index].set_list(&new);
            ensemble.servers[index].restart_as(kind);
            ensemble.wait_serving();
            load.wait_progress();
        }
    }
    load.finish();
    assert_equal_trees(&ensemble);
    for port in [1, 2] {
        let place: Vec<&str> = ensemble.servers[0].line.split(['=', ':']).collect();
        let mut stranger = StdStream::connect((place[1], place[1 + port].parse().expect("numeric port"))).expect("connect to peer port");
        stranger.set_read_timeout(Some(Duration::from_secs(20))).expect("set read timeout");
        stranger.write_all(&[0; 64]).expect("send plaintext");
        let mut said = Vec::new();
        let _ = stranger.read_to_end(&mut said);
        assert!(said.is_empty() || said[0] == 21, "expected at most a TLS alert: {said:?}");
    }
}
