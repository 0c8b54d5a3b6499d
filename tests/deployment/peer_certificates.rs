//! The usual mistake in a rotation: one member restarts with a peer certificate from another CA.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{Addresses, Cluster, Kind, free_ports, quorate_binary, wait};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

/// A trusted and an untrusted CA, each with a key and a certificate in `member.pem`.
fn authorities() -> [Pki; 2] {
    ["trusted", "other"].map(|name| {
        let pki = Pki::new(name, ECDSA);
        pki.issue("member", "member", MEMBER, "90");
        fs::write(pki.path("member.pem"), ["member.key", "member.crt"].map(|name| fs::read(pki.path(name)).unwrap()).concat())
            .unwrap();
        fs::copy(pki.path("ca.crt"), pki.path("ca.pem")).unwrap();
        pki
    })
}

fn quorate(arguments: &[&str]) -> String {
    String::from_utf8(Command::new(quorate_binary()).args(arguments).output().unwrap().stdout).unwrap()
}

/// `status` is the command without its endpoint. The member with the wrong certificate is the last one.
fn assert_diagnosed(status: &[&str], endpoints: [String; 2], data_dirs: [PathBuf; 3], correct: impl FnOnce()) {
    let verdict = |endpoint: &str| quorate(&[status, &[endpoint]].concat());
    for endpoint in &endpoints {
        wait("the verdict to name the certificate", || {
            let text = verdict(endpoint);
            println!("{text}");
            text.contains("#peer_rejected") && ["#member_down", "writes fail", "  down"].iter().all(|claim| !text.contains(claim))
        });
    }
    let why = || quorate(&[&["why"][..], &data_dirs.each_ref().map(|dir| dir.to_str().unwrap())].concat());
    wait("why to name the certificate", || why().contains("not signed by a trusted CA"));
    correct();
    wait("the problem to clear", || endpoints.iter().all(|endpoint| verdict(endpoint).contains("Tolerates 1 more failure")));
    wait("why to drop the problem", || !why().contains("has been failing"));
}

#[test]
fn etcd_names_the_certificate() {
    let [trusted, other] = authorities();
    let addresses =
        |ports: &[u16]| Addresses::plain(format!("http://127.0.0.1:{}", ports[0]), format!("https://127.0.0.1:{}", ports[1]));
    let mut cluster = Cluster::assemble(&[Kind::Quorate; 3], &Vec::from_iter(free_ports(6).chunks(2).map(addresses)), &[], &[]);
    let configure = |cluster: &mut Cluster, index: usize, pki: &Pki| {
        cluster.members[index].set_flag("--peer-cert-file", Some(&pki.path("member.pem")));
        cluster.members[index].set_flag("--peer-key-file", Some(&pki.path("member.pem")));
        cluster.members[index].set_flag("--peer-trusted-ca-file", Some(&trusted.path("ca.pem")));
    };
    (0..3).for_each(|index| configure(&mut cluster, index, &trusted));
    cluster.respawn_all();
    cluster.members[2].kill();
    configure(&mut cluster, 2, &other);
    cluster.members[2].spawn();
    // A member serves no gRPC call before it has joined its cluster.
    let endpoints = [0, 1].map(|index| cluster.members[index].client.clone());
    let correct = || assert!(fs::copy(trusted.path("member.pem"), other.path("member.pem")).is_ok());
    assert_diagnosed(&["status", "--endpoints"], endpoints, [0, 1, 2].map(|index| cluster.members[index].data_dir()), correct);
}

#[test]
fn zookeeper_names_the_certificate() {
    let [trusted, other] = authorities();
    let stores = [("key", "member.pem"), ("trust", "ca.pem")]
        .map(|(kind, file)| format!("ssl.quorum.{kind}Store.location={}", trusted.path(file).display()));
    let setup = Setup { settings: &["sslQuorum=true", &stores[0], &stores[1]], ..Setup::default() };
    let mut ensemble = Ensemble::start_with(&[zookeeper::Kind::Quorate; 3], &setup);
    let server = &mut ensemble.servers[2];
    server.kill();
    let [old, new] = [&trusted, &other].map(|pki| pki.path("member.pem").display().to_string());
    fs::write(&server.config, fs::read_to_string(&server.config).unwrap().replace(&old, &new)).unwrap();
    server.spawn();
    let endpoints = [0, 2].map(|index| ensemble.servers[index].address());
    let data_dirs = [0, 1, 2].map(|index| ensemble.servers[index].dir.clone());
    assert_diagnosed(&["zk", "status", "--servers"], endpoints, data_dirs, || assert!(fs::copy(old, new).is_ok()));
}

#[test]
fn zookeeper_rejects_a_peer_whose_certificate_has_no_allowed_host() {
    let pki = Pki::new("ca", ECDSA);
    pki.issue("member", "member", MEMBER, "90");
    pki.issue("other", "other", &MEMBER.replace("DNS:localhost", "DNS:other"), "90");
    let files = [
        ("ssl.quorum.keyStore.location", "member.crt"),
        ("quorate.ssl.quorum.key.file", "member.key"),
        ("ssl.quorum.trustStore.location", "ca.crt"),
    ];
    let files = files.map(|(key, file)| format!("{key}={}", pki.path(file).display())).join("\n");
    let types = "ssl.quorum.keyStore.type=PEM\nssl.quorum.trustStore.type=PEM";
    let settings = ["sslQuorum=true", "quorate.ssl.quorum.allowedHostnames=unused, localhost", types, &files];
    let mut ensemble = Ensemble::start_with(&[zookeeper::Kind::Quorate; 3], &Setup { settings: &settings, ..Setup::default() });
    // The server with the highest id opens the election connections.
    let server = &mut ensemble.servers[2];
    server.kill();
    fs::write(&server.config, fs::read_to_string(&server.config).unwrap().replace("/member.", "/other.")).unwrap();
    server.spawn();
    wait("the peers to reject it", || {
        ensemble.servers[..2].iter().all(|server| server.log().contains("none of the allowed hosts"))
    });
    assert_eq!(ensemble.servers[2].mode(), None);
}
