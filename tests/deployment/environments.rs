//! Hosts that differ from a developer's: only IPv6, names with several addresses or none, or
//! several name servers.

use crate::support::zookeeper::{self, Ensemble};
use crate::support::{Addresses, Cluster, Kind, network, quorate_binary, stderr_text, wait};
use std::net::{TcpStream, UdpSocket};
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

#[test]
fn etcd_members_on_the_ipv4_wildcard_form_a_cluster_over_ipv6() {
    let hosts = ["m1", "m2", "m3"];
    network::run_ipv6(&hosts, || {
        let mut cluster =
            Cluster::assemble(&[Kind::Quorate; 3], &hosts.map(Addresses::of_host), &[], &[]);
        cluster.respawn_all();
        let leader = cluster.leader();
        cluster.members[leader].kill();
        assert_ne!(cluster.leader(), leader);
    });
}

#[test]
fn zookeeper_ensemble_forms_over_ipv6() {
    network::run_ipv6(&["z1", "z2", "z3"], || {
        let mut ensemble = Ensemble::start(&[zookeeper::Kind::Quorate; 3]);
        let leader = ensemble.leader();
        ensemble.servers[leader].kill();
        assert_ne!(ensemble.leader(), leader);
    });
}

#[test]
fn zookeeper_listens_only_on_ipv4_if_java_would() {
    network::run_ipv6(&["z1"], || {
        for (flag, accepts_ipv6) in
            [("-Djava.net.preferIPv4Stack=false", true), ("-Djava.net.preferIPv4Stack=true", false)]
        {
            let dir = tempfile::tempdir().unwrap();
            let mut server = Command::new(quorate_binary());
            server
                .args(["zookeeper", "2181"])
                .arg(dir.path())
                .env("JVMFLAGS", format!("{flag} -Dzookeeper.admin.enableServer=false"));
            let mut server = server.spawn().unwrap();
            wait("the client port", || TcpStream::connect("127.0.0.1:2181").is_ok());
            let is_accepted = TcpStream::connect("[::1]:2181").is_ok();
            server.kill().and_then(|()| server.wait()).unwrap();
            assert_eq!(is_accepted, accepts_ipv6, "{flag}");
        }
    });
}

#[test]
fn zookeeper_binds_every_local_address_and_names_a_peer_that_does_not_resolve() {
    network::run_ipv6(&["z1"], || {
        fs::write("/etc/hosts", "192.0.2.77 own\n::1 own\n127.0.0.2 own\n").unwrap();
        let dir = tempfile::tempdir().unwrap();
        let lines =
            "server.1=own:2888:3888;own:2181\nserver.2=missing:2888:3888\ninitLimit=5\nsyncLimit=2";
        let admin = "admin.enableServer=true\nadmin.serverAddress=own";
        fs::write(
            dir.path().join("zoo.cfg"),
            format!("dataDir={}\n{lines}\n{admin}\n", dir.path().display()),
        )
        .unwrap();
        fs::write(dir.path().join("myid"), "1").unwrap();
        let mut server = Command::new(quorate_binary())
            .arg("zookeeper")
            .arg(dir.path().join("zoo.cfg"))
            .spawn()
            .unwrap();

        let checks = std::panic::catch_unwind(|| {
            for port in [2181, 2888, 3888, 8080] {
                wait("a port on both addresses", || {
                    ["::1", "127.0.0.2"].iter().all(|ip| TcpStream::connect((*ip, port)).is_ok())
                });
            }
            wait("the verdict to name the peer", || {
                let status = Command::new(quorate_binary())
                    .args(["zk", "status", "--servers", "own:2181"])
                    .output()
                    .unwrap();
                String::from_utf8_lossy(&status.stdout).contains("cannot resolve missing")
            });
        });
        server.kill().and_then(|()| server.wait()).unwrap();
        checks.unwrap();
    });
}

/// Responds after `delay` with `code`, or with a record for `_etcd-client._tcp` if that is 0.
fn start_name_server(address: &str, delay: Duration, code: u8) {
    let socket = UdpSocket::bind((address, 53)).unwrap();
    thread::spawn(move || {
        let mut request = [0; 512];
        while let Ok((_, client)) = socket.recv_from(&mut request) {
            let question_end = 17 + request[12..].iter().position(|&byte| byte == 0).unwrap();
            let has_record =
                code == 0 && request[12..].starts_with(b"\x0c_etcd-client\x04_tcp\x0bapp_default");
            let mut response = request[..question_end].to_vec();
            response[2..12].copy_from_slice(&[
                0x85,
                0x80 | code,
                0,
                1,
                0,
                has_record.into(),
                0,
                0,
                0,
                0,
            ]);
            if has_record {
                // Port 2379 of m1.
                response.extend(b"\xc0\x0c\0\x21\0\x01\0\0\0\x3c\0\x0a\0\0\0\0\x09\x4b\x02m1\0");
            }
            thread::sleep(delay);
            socket.send_to(&response, client).unwrap();
        }
    });
}

#[test]
fn srv_lookup_asks_the_name_servers_in_order() {
    const NO_SUCH_NAME: u8 = 3;
    const REFUSED: u8 = 5;
    network::run(&["m1"], || {
        let mut cluster =
            Cluster::assemble(&[Kind::Quorate], &[Addresses::of_host("m1")], &[], &[]);
        cluster.respawn_all();
        let dir = tempfile::tempdir().unwrap();
        let settings = dir.path().join("resolv.conf");
        let etcdctl = dir.path().join("etcdctl");
        fs::write(&settings, "nameserver 127.0.0.2\nnameserver 127.0.0.3\nnameserver 127.0.0.4\n")
            .unwrap();
        assert!(
            Command::new("mount")
                .args(["--no-mtab", "--bind"])
                .arg(&settings)
                .arg("/etc/resolv.conf")
                .status()
                .unwrap()
                .success()
        );
        start_name_server("127.0.0.2", Duration::ZERO, REFUSED);
        start_name_server("127.0.0.3", Duration::from_millis(50), 0);
        start_name_server("127.0.0.4", Duration::ZERO, NO_SUCH_NAME);
        std::os::unix::fs::symlink(quorate_binary(), &etcdctl).unwrap();
        let put = |domain: &str| {
            let arguments = [
                "--discovery-srv",
                domain,
                "--command-timeout=60s",
                "--dial-timeout=60s",
                "put",
                "a",
                "b",
            ];
            Command::new(&etcdctl).args(arguments).output().unwrap()
        };
        let found = put("app_default.test");
        assert!(found.status.success(), "{}", stderr_text(&found));
        assert!(
            stderr_text(&put("other.test"))
                .contains("_etcd-client._tcp.other.test: no such record")
        );
    });
}
