//! The secure client address in a `server.N` line, and memberships of servers that accept only TLS.

use super::zk;
use crate::support::certificates::{Pki, secure_client_port};
use crate::support::zookeeper::client::{CLIENT_TIMEOUT, Client, set};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{free_ports, wait};
use std::net::TcpStream;
use tls::{CertificateAndKeyPaths, Connector};

#[test]
fn reconfig_opens_the_secure_port_and_closes_the_plaintext_one_for_good() {
    let secure = free_ports(1)[0];
    let (pki, settings) = secure_client_port(secure);
    let stores: Vec<&str> = settings.lines().filter(|line| line.starts_with("ssl.")).collect();
    let mut ensemble = start(&stores.join("\n"));
    let index = (ensemble.leader() + 1) % 3;
    let other = (index + 1) % 3;
    let line = ensemble.servers[index].line.clone();
    let plaintext = ensemble.servers[index].client;
    let add = |ensemble: &Ensemble, clients: &str| {
        zk(&ensemble.servers[other], &format!("reconfig --add {line};{clients}"))
    };

    let mut plain_client = Client::new(&ensemble.servers[index]);
    let config = add(&ensemble, &format!("127.0.0.1:{plaintext};127.0.0.1:{secure}"));
    assert!(config.contains(&format!(";127.0.0.1:{plaintext};127.0.0.1:{secure}")), "{config}");
    wait("the secure port to open", || is_open(secure));
    let mut secure_client = connect(&pki, secure);
    plain_client.write(set("/"));

    add(&ensemble, &format!(";127.0.0.1:{secure}"));
    assert_eq!(plain_client.frame(), None);
    wait("the plaintext port to close", || !is_open(plaintext));
    secure_client.write(set("/"));

    // Now the server starts with only TLS, so no membership brings the plaintext port back.
    restart(&mut ensemble.servers[index]);
    add(&ensemble, &format!("127.0.0.1:{plaintext}"));
    wait("the warning", || {
        ensemble.servers[index].log().contains("not opening the plaintext client port")
    });
    for is_restarted in [false, true] {
        if is_restarted {
            restart(&mut ensemble.servers[index]);
        }
        connect(&pki, secure).write(set("/"));
        assert!(!is_open(plaintext));
    }
}

#[test]
fn secure_port_stays_closed_without_a_key_store() {
    let mut ensemble = start("");
    let index = (ensemble.leader() + 1) % 3;
    let secure = free_ports(1)[0];
    let server = &mut ensemble.servers[index];
    zk(server, &format!("reconfig --add {};{};127.0.0.1:{secure}", server.line, server.address()));
    wait("the error", || server.log().contains("Error reconfiguring secure client port"));
    assert!(!is_open(secure));

    restart(server);
    zk(server, "set / written");
    assert!(!is_open(secure));
}

fn start(stores: &str) -> Ensemble {
    let setup =
        Setup { settings: &["reconfigEnabled=true", "skipACL=yes", stores], ..Setup::default() };
    Ensemble::start_with(&[Kind::Quorate; 3], &setup)
}

fn restart(server: &mut Server) {
    server.terminate();
    let starts = server.log().matches("ready to serve").count();
    server.spawn();
    wait("the server to follow", || server.log().matches("ready to serve").count() > starts);
}

fn connect(pki: &Pki, port: u16) -> Client {
    let identity = Some(CertificateAndKeyPaths {
        certificate: pki.path("client.crt"),
        key: pki.path("client.key"),
    });
    let settings =
        tls::Settings { identity, ca_file: Some(pki.path("ca.crt")), ..tls::Settings::default() };
    Client::connect(
        port,
        Some(&Connector::new(settings, None).expect("load TLS files")),
        CLIENT_TIMEOUT,
    )
}

fn is_open(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).is_ok()
}
