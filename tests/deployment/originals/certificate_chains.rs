//! Presents generated certificate chains to Quorate, Go etcd and Java ZooKeeper, as a client and as
//! a peer.

mod generate;

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::socket::TolerantSocket;
use crate::support::zookeeper::{self, Ensemble, Setup};
use crate::support::{Addresses, Cluster, Kind, free_ports, peer, wait};
use generate::{Chain, generate};
use openssl::pkey::PKey;
use openssl::ssl::{Ssl, SslContext, SslMethod};
use openssl::x509::X509;
use std::fs;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

const CASES: &str = include_str!("certificate_chains/cases.txt");

#[test]
fn quorate_accepts_no_chain_that_upstream_rejects() {
    if !zookeeper::peers() || peer("etcd-3.5.16").is_none() {
        return;
    }
    let lines = CASES.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let cases: Vec<Vec<&str>> = lines.map(|line| line.split(" | ").collect()).collect();
    let pki = Pki::new("authority", ECDSA);
    pki.issue("server", "server", MEMBER, "30");
    let chains: Vec<Chain> =
        cases.iter().enumerate().map(|(id, case)| generate(&pki, id, case[2])).collect();
    let read = |name| fs::read_to_string(pki.path(name)).unwrap();
    fs::write(pki.path("server.pem"), read("server.key") + &read("server.crt")).unwrap();
    fs::write(
        pki.path("trusted.pem"),
        chains.iter().fold(read("ca.crt"), |all, chain| all + &chain.trusted),
    )
    .unwrap();

    let etcd = [Kind::Go, Kind::Quorate].map(|kind| probe_etcd(kind, &pki, &chains));
    let zookeeper = [zookeeper::Kind::Java393, zookeeper::Kind::Quorate]
        .map(|kind| probe_zookeeper(kind, &pki, &chains));
    let mut mismatches = Vec::new();
    for (id, case) in cases.iter().enumerate() {
        let results = [&etcd, &zookeeper].map(|[theirs, ours]| {
            [0, 1].map(|port| symbol(theirs[id][port], ours[id][port])).concat()
        });
        let results = results.join(" ");
        if results != case[0] || results.contains('!') {
            mismatches.push(format!("{}: expected {}, got {results}", case[1], case[0]));
        }
    }
    assert!(
        mismatches.is_empty(),
        "! means that only Quorate accepts the chain\n{}",
        mismatches.join("\n")
    );
}

fn symbol(upstream_accepts: bool, quorate_accepts: bool) -> &'static str {
    match (upstream_accepts, quorate_accepts) {
        (true, true) => "+",
        (false, false) => "-",
        (true, false) => "s",
        (false, true) => "!",
    }
}

fn probe_etcd(kind: Kind, pki: &Pki, chains: &[Chain]) -> Vec<[bool; 2]> {
    let ports = free_ports(2);
    let [client, peer] = [0, 1].map(|index| format!("https://127.0.0.1:{}", ports[index]));
    let mut flags = Vec::new();
    for prefix in ["", "peer-"] {
        flags.push(format!("--{prefix}client-cert-auth"));
        for (flag, file) in [
            ("cert-file", "server.crt"),
            ("key-file", "server.key"),
            ("trusted-ca-file", "trusted.pem"),
        ] {
            flags.push(format!("--{prefix}{flag}={}", pki.path(file).display()));
        }
    }
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let mut cluster = Cluster::assemble(&[kind], &[Addresses::plain(client, peer)], &flags, &[]);
    cluster.members[0].spawn();
    let request = b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n";
    let results = probe_all(chains, |chain| {
        [0, 1].map(|index| gets_response(ports[index], chain, b"", request))
    });
    assert!(!cluster.members[0].has_exited());
    results
}

fn probe_zookeeper(kind: zookeeper::Kind, pki: &Pki, chains: &[Chain]) -> Vec<[bool; 2]> {
    let mut settings = vec!["sslQuorum=true".to_owned(), "fips-mode=false".to_owned()];
    settings
        .push("serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory".to_owned());
    for prefix in ["ssl", "ssl.quorum"] {
        settings.push(format!("{prefix}.keyStore.location={}", pki.path("server.pem").display()));
        settings
            .push(format!("{prefix}.trustStore.location={}", pki.path("trusted.pem").display()));
    }
    let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
    // The test acts as server 3.
    let kinds = [kind, zookeeper::Kind::Quorate, zookeeper::Kind::Quorate];
    let mut ensemble =
        Ensemble::prepare(&kinds, &Setup { settings: &settings, observers: 1, ..Setup::default() });
    let client_port = free_ports(1)[0];
    let mut config = fs::File::options().append(true).open(&ensemble.servers[0].config).unwrap();
    writeln!(config, "secureClientPort={client_port}\nsecureClientPortAddress=127.0.0.1").unwrap();
    ensemble.servers[..2].iter_mut().for_each(|server| server.spawn());
    ensemble.servers[0].wait_serving();

    let election_port = |index: usize| {
        ensemble.servers[index].line.split(':').nth(2).unwrap().parse::<u16>().unwrap()
    };
    let length_prefixed =
        |bytes: &[u8]| [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat();
    // `QuorumCnxManager.InitialMessage`, and the notification of a server that is looking for a
    // leader.
    let address = length_prefixed(format!("127.0.0.1:{}", election_port(2)).as_bytes());
    let greeting = [&(-65536_i64).to_be_bytes()[..], &3_i64.to_be_bytes(), &address].concat();
    let notification = length_prefixed(&[0; 40]);
    let results = probe_all(chains, |chain| {
        [
            gets_response(client_port, chain, b"ruok", b""),
            gets_response(election_port(0), chain, &greeting, &notification),
        ]
    });
    for reason in [
        "is signed with SHA-1, which is insecure",
        "has an RSA key of 1024 bits, which is too weak",
    ] {
        assert!(kind.is_java() || ensemble.servers[0].log().contains(reason), "{reason}");
    }
    results
}

/// The first chain is valid, so it shows when the server is ready.
fn probe_all(chains: &[Chain], probe: impl Fn(&Chain) -> [bool; 2]) -> Vec<[bool; 2]> {
    wait("both ports to accept a valid chain", || probe(&chains[0]) == [true; 2]);
    chains.iter().map(probe).collect()
}

/// Sends `greeting`, then repeats `request` until the server responds or closes the connection.
fn gets_response(port: u16, chain: &Chain, greeting: &[u8], request: &[u8]) -> bool {
    let mut context = SslContext::builder(SslMethod::tls_client()).unwrap();
    context.set_security_level(0);
    let mut certificates = X509::stack_from_pem(chain.presented.as_bytes()).unwrap().into_iter();
    context.set_certificate(&certificates.next().unwrap()).unwrap();
    certificates.for_each(|issuer| context.add_extra_chain_cert(issuer).unwrap());
    context
        .set_private_key(&PKey::private_key_from_pem(chain.presented.as_bytes()).unwrap())
        .unwrap();
    let mut ssl = Ssl::new(&context.build()).unwrap();
    if let Some(name) = chain.server_name {
        ssl.set_hostname(name).unwrap();
    }
    let Ok(socket) = TcpStream::connect(("127.0.0.1", port)) else { return false };
    socket.set_nodelay(true).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let Ok(mut stream) = ssl.connect(TolerantSocket(&socket)) else { return false };
    socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    let mut message = [greeting, request].concat();
    for _ in 0..300 {
        match stream.write_all(&message).and_then(|()| stream.read(&mut [0; 4096])) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => message = request.to_vec(),
            result => return result.is_ok_and(|length| length > 0),
        }
    }
    panic!("port {port} neither responded nor closed the connection");
}
