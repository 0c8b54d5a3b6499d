//! Which certificates make a peer. The usual mistake in a rotation: one member restarts with a
//! certificate from another CA.

use crate::support::certificates::{CLIENT, ECDSA, MEMBER, Pki, secure_client_port};
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{Addresses, Cluster, Kind, free_ports, quorate_binary, wait};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A trusted and an untrusted CA, each with a key and a certificate in `member.pem`.
fn authorities() -> [Pki; 2] {
    ["trusted", "other"].map(|name| {
        let pki = Pki::new(name, ECDSA);
        pki.issue("member", "member", MEMBER, "90");
        fs::write(
            pki.path("member.pem"),
            ["member.key", "member.crt"].map(|name| fs::read(pki.path(name)).unwrap()).concat(),
        )
        .unwrap();
        fs::copy(pki.path("ca.crt"), pki.path("ca.pem")).unwrap();
        pki
    })
}

fn quorate(arguments: &[&str]) -> String {
    String::from_utf8(Command::new(quorate_binary()).args(arguments).output().unwrap().stdout)
        .unwrap()
}

/// `status` is the command without its endpoint. The member with the wrong certificate is the last
/// one.
fn assert_diagnosed(
    status: &[&str],
    endpoints: [String; 2],
    data_dirs: [PathBuf; 3],
    correct: impl FnOnce(),
) {
    let verdict = |endpoint: &str| quorate(&[status, &[endpoint]].concat());
    for endpoint in &endpoints {
        wait("the verdict to name the certificate", || {
            let text = verdict(endpoint);
            println!("{text}");
            text.contains("#peer_rejected")
                && ["#member_down", "writes fail", "  down"]
                    .iter()
                    .all(|claim| !text.contains(claim))
        });
    }
    let why = || {
        quorate(&[&["why"][..], &data_dirs.each_ref().map(|dir| dir.to_str().unwrap())].concat())
    };
    wait("why to name the certificate", || why().contains("not signed by a trusted CA"));
    correct();
    wait("the problem to clear", || {
        endpoints.iter().all(|endpoint| verdict(endpoint).contains("Tolerates 1 more failure"))
    });
    wait("why to drop the problem", || !why().contains("has been failing"));
}

#[test]
fn etcd_names_the_certificate() {
    let [trusted, other] = authorities();
    let addresses = |ports: &[u16]| {
        Addresses::plain(
            format!("http://127.0.0.1:{}", ports[0]),
            format!("https://127.0.0.1:{}", ports[1]),
        )
    };
    let mut cluster = Cluster::assemble(
        &[Kind::Quorate; 3],
        &Vec::from_iter(free_ports(6).chunks(2).map(addresses)),
        &[],
        &[],
    );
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
    let correct =
        || assert!(fs::copy(trusted.path("member.pem"), other.path("member.pem")).is_ok());
    assert_diagnosed(
        &["status", "--endpoints"],
        endpoints,
        [0, 1, 2].map(|index| cluster.members[index].data_dir()),
        correct,
    );
}

#[test]
fn zookeeper_names_the_certificate() {
    let [trusted, other] = authorities();
    let stores = [("key", "member.pem"), ("trust", "ca.pem")].map(|(kind, file)| {
        format!("ssl.quorum.{kind}Store.location={}", trusted.path(file).display())
    });
    let setup = Setup { settings: &["sslQuorum=true", &stores[0], &stores[1]], ..Setup::default() };
    let mut ensemble = Ensemble::start_with(&[zookeeper::Kind::Quorate; 3], &setup);
    let server = &mut ensemble.servers[2];
    server.kill();
    let [old, new] = [&trusted, &other].map(|pki| pki.path("member.pem").display().to_string());
    fs::write(&server.config, fs::read_to_string(&server.config).unwrap().replace(&old, &new))
        .unwrap();
    server.spawn();
    let endpoints = [0, 2].map(|index| ensemble.servers[index].address());
    let data_dirs = [0, 1, 2].map(|index| ensemble.servers[index].dir.clone());
    assert_diagnosed(&["zk", "status", "--servers"], endpoints, data_dirs, || {
        assert!(fs::copy(old, new).is_ok())
    });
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
    let settings =
        ["sslQuorum=true", "quorate.ssl.quorum.allowedHostnames=unused, localhost", types, &files];
    let mut ensemble = Ensemble::start_with(
        &[zookeeper::Kind::Quorate; 3],
        &Setup { settings: &settings, ..Setup::default() },
    );
    // The server with the highest id opens the election connections.
    let server = &mut ensemble.servers[2];
    server.kill();
    fs::write(
        &server.config,
        fs::read_to_string(&server.config).unwrap().replace("/member.", "/other."),
    )
    .unwrap();
    server.spawn();
    wait("the peers to reject it", || {
        ensemble.servers[..2]
            .iter()
            .all(|server| server.log().contains("none of the allowed hosts"))
    });
    assert_eq!(ensemble.servers[2].mode(), None);
}

#[test]
fn zookeeper_rejects_an_applications_certificate_by_default() {
    let pki = Pki::new("ca", ECDSA);
    let member = key_store(&pki, "member", "member", MEMBER);
    // The same subject does not make a peer.
    let application =
        key_store(&pki, "application", "member", "subjectAltName=DNS:application.test\n");
    let mut ensemble = quorum_tls_ensemble(
        &pki,
        [&member, &member, &application].map(|path| key_store_line(path)),
    );
    ensemble.servers.iter_mut().for_each(|server| server.spawn());

    ensemble.servers[..2].iter().for_each(|server| server.wait_serving());
    let reason = "application.test, but the connection comes from";
    wait(reason, || ensemble.servers[..2].iter().all(|server| server.log().contains(reason)));
    wait("the verdict to name the certificate", || {
        quorate(&["zk", "status", "--servers", &ensemble.servers[0].address()])
            .contains("#peer_rejected")
    });
    assert_eq!(ensemble.servers[2].mode(), None);
}

/// No certificate has an IP address, and reverse lookups are off, so only the lines can admit a
/// peer.
#[test]
fn zookeeper_accepts_a_certificate_for_the_host_of_any_line() {
    let pki = Pki::new("ca", ECDSA);
    let stores = ["one", "two", "three"]
        .map(|name| key_store(&pki, name, name, "subjectAltName=DNS:localhost\n"));
    let mut ensemble = quorum_tls_ensemble(&pki, stores.map(|path| key_store_line(&path)));
    let lines: Vec<String> = ensemble
        .servers
        .iter()
        .map(|server| server.line.replace("127.0.0.1", "localhost"))
        .collect();
    ensemble.servers.iter().for_each(|server| server.set_membership(&lines));
    ensemble.respawn_all();
}

#[test]
fn zookeeper_accepts_a_shared_certificate_without_hosts_during_its_renewal() {
    let pki = Pki::new("ca", ECDSA);
    let [old, new] = ["old", "new"]
        .map(|name| key_store(&pki, name, "shared", "extendedKeyUsage=serverAuth,clientAuth\n"));
    quorum_tls_ensemble(&pki, [&old, &old, &new].map(|path| key_store_line(path))).respawn_all();
}

#[test]
fn zookeeper_uses_separate_stores_for_each_direction() {
    let servers = Pki::new("servers", ECDSA);
    let clients = Pki::new("clients", ECDSA);
    let server = key_store(&servers, "server", "server", &MEMBER.replace(",clientAuth", ""));
    key_store(&clients, "client", "client", &format!("{CLIENT}subjectAltName=IP:127.0.0.1\n"));
    clients.openssl(&[
        "pkcs12",
        "-export",
        "-in",
        "client.crt",
        "-inkey",
        "client.key",
        "-passout",
        "pass:secret",
        "-out",
        "c.p12",
    ]);
    let lines = [
        key_store_line(&server),
        format!("ssl.quorum.client.keyStore.location={}", clients.path("c.p12").display()),
        "ssl.quorum.client.keyStore.password=secret".to_owned(),
        format!("ssl.quorum.server.trustStore.location={}", clients.path("ca.crt").display()),
        "ssl.quorum.server.trustStore.type=PEM".to_owned(),
    ];
    quorum_tls_ensemble(&servers, [(); 3].map(|()| lines.join("\n"))).respawn_all();
}

#[test]
fn zookeeper_verifies_clients_with_the_server_trust_store() {
    let port = free_ports(1)[0];
    let clients = Pki::new("clients", ECDSA);
    let (servers, tls) = secure_client_port(port);
    let application = key_store(&clients, "application", "application", CLIENT);
    let trust_store =
        format!("ssl.server.trustStore.location={}", clients.path("ca.crt").display());
    let settings = [&tls, &trust_store, "ssl.server.trustStore.type=PEM"];
    let ensemble = Ensemble::start_with(
        &[zookeeper::Kind::Quorate],
        &Setup { settings: &settings, ..Setup::default() },
    );

    let whoami = |more_lines: &str| {
        let stores =
            "zookeeper.ssl.trustStore.location=ca.pem\nzookeeper.ssl.keyStore.location=server.pem";
        fs::write(
            servers.path("client.cfg"),
            format!("zookeeper.client.secure=true\n{stores}\n{more_lines}"),
        )
        .unwrap();
        let mut command = Command::new(quorate_binary());
        command.args([
            "zk",
            "whoami",
            "--client-configuration",
            "client.cfg",
            "--servers",
            &format!("127.0.0.1:{port}"),
        ]);
        command.current_dir(servers.path("")).output().unwrap()
    };
    let output =
        whoami(&format!("zookeeper.ssl.client.keyStore.location={}", application.display()));
    assert!(String::from_utf8_lossy(&output.stdout).contains("CN=application"), "{output:?}");

    let output = whoami("");
    assert!(!output.status.success(), "{output:?}");
    wait("the rejection", || ensemble.servers[0].log().contains("not signed by a trusted CA"));
}

/// Issues a certificate, and returns the PEM file that also has its key.
fn key_store(pki: &Pki, name: &str, common_name: &str, extensions: &str) -> PathBuf {
    pki.issue(name, common_name, extensions, "90");
    let path = pki.path(&format!("{name}.pem"));
    fs::write(
        &path,
        ["key", "crt"].map(|part| fs::read(pki.path(&format!("{name}.{part}"))).unwrap()).concat(),
    )
    .unwrap();
    path
}

fn key_store_line(path: &Path) -> String {
    format!("ssl.quorum.keyStore.location={}", path.display())
}

/// Prepares three servers that trust the CA of `pki`, each with its own additional lines.
fn quorum_tls_ensemble(pki: &Pki, lines: [String; 3]) -> Ensemble {
    let trust_store = format!("ssl.quorum.trustStore.location={}", pki.path("ca.crt").display());
    let settings = ["sslQuorum=true", "ssl.quorum.trustStore.type=PEM", &trust_store];
    let ensemble = Ensemble::prepare(
        &[zookeeper::Kind::Quorate; 3],
        &Setup { settings: &settings, ..Setup::default() },
    );
    for (server, lines) in ensemble.servers.iter().zip(lines) {
        fs::write(
            &server.config,
            format!("{}{lines}\n", fs::read_to_string(&server.config).unwrap()),
        )
        .unwrap();
    }
    ensemble
}
