//! Peer connections that are slow to open, as with a failed name server, a busy sidecar or TLS over
//! a satellite link.

use crate::support::zookeeper::{self, Ensemble, Server, Setup};
use crate::support::{Addresses, Cluster, Kind, Member, free_ports, peer};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;
use std::{io, thread};

const SETUP_DELAY: Duration = Duration::from_millis(2500);

#[test]
fn etcd_quorum_forms_and_survives_a_restart() {
    start_and_restart_etcd([Kind::Quorate; 2]);
}

#[test]
fn zookeeper_quorum_forms_and_survives_a_restart() {
    start_and_restart_zookeeper([zookeeper::Kind::Quorate; 2]);
}

mod originals {
    use super::*;

    #[test]
    fn quorum_forms_with_a_java_server() {
        if zookeeper::peers() {
            // The lower id asks for the connection.
            start_and_restart_zookeeper([zookeeper::Kind::Quorate, zookeeper::Kind::Java393]);
        }
    }

    #[test]
    fn quorum_forms_with_go_members() {
        if peer("etcd-3.5.16/etcd").is_some() {
            start_and_restart_etcd([Kind::Go; 2]);
            start_and_restart_etcd([Kind::Go, Kind::Quorate]);
        }
    }
}

fn start_and_restart_etcd(kinds: [Kind; 2]) {
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let addresses = kinds.map(|_| {
        let ports = free_ports(2);
        Addresses {
            peer: url(start_proxy(ports[1])),
            ..Addresses::plain(url(ports[0]), url(ports[1]))
        }
    });
    let mut cluster = Cluster::assemble(&kinds, &addresses, &[], &[]);
    cluster.members.iter_mut().for_each(Member::spawn);
    cluster.wait_healthy();
    cluster.members[1].kill();
    cluster.members[1].spawn();
    cluster.wait_healthy();
}

fn start_and_restart_zookeeper(kinds: [zookeeper::Kind; 2]) {
    let mut ensemble = Ensemble::prepare(
        &kinds,
        &Setup { settings: &["tickTime=2000", "syncLimit=5"], ..Setup::default() },
    );
    for (own, other) in [(0, 1), (1, 0)] {
        let proxied =
            |part: &str| part.parse().map_or(part.to_owned(), |port| start_proxy(port).to_string());
        let line: Vec<String> = ensemble.servers[other].line.split(':').map(proxied).collect();
        ensemble.servers[own].set_membership(&[ensemble.servers[own].line.clone(), line.join(":")]);
    }
    ensemble.servers.iter_mut().for_each(Server::spawn);
    ensemble.wait_serving();
    ensemble.servers[0].kill();
    ensemble.servers[0].spawn();
    ensemble.wait_serving();
}

/// Forwards each connection to `target` after [`SETUP_DELAY`]. Returns the proxy's port.
fn start_proxy(target: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for inbound in listener.incoming().flatten() {
            thread::spawn(move || {
                thread::sleep(SETUP_DELAY);
                let Ok(outbound) = TcpStream::connect(("127.0.0.1", target)) else { return };
                thread::scope(|scope| {
                    scope.spawn(|| forward(&inbound, &outbound));
                    forward(&outbound, &inbound);
                });
            });
        }
    });
    port
}

fn forward(mut from: &TcpStream, mut to: &TcpStream) {
    let _ = to.set_nodelay(true);
    let _ = io::copy(&mut from, &mut to);
    let _ = to.shutdown(Shutdown::Both);
}
