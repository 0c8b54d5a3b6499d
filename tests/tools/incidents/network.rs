//! Members that talk through a network of the test's own.

use crate::etcd::under_load::chaos::proxy::{Door, Flow, Flows, MEMBERS, Network, OPEN};
use crate::support::zookeeper::{Ensemble, Setup};
use crate::support::{Addresses, Cluster, Kind, free_ports, zookeeper};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

pub type Pids = Arc<[AtomicU32; MEMBERS]>;

/// Opens a port in front of `port`.
fn door(doors: &mut Vec<Door>, member: usize, port: u16) -> u16 {
    let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a free port");
    let known = listener.local_addr().expect("a bound address").port();
    doors.push(Door { listener, port, member, of_peers: true });
    known
}

/// A cluster whose members reach each other through a network.
pub fn cluster(kinds: &[Kind; MEMBERS], flags: &[&str]) -> (Cluster, Network) {
    let (ports, pids, mut doors) = (free_ports(2 * MEMBERS), Pids::default(), Vec::new());
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let addresses: Vec<Addresses> = (0..MEMBERS)
        .map(|member| Addresses {
            listen_client: url(ports[2 * member]),
            listen_peer: url(ports[2 * member + 1]),
            client: url(ports[2 * member]),
            peer: url(door(&mut doors, member, ports[2 * member + 1])),
        })
        .collect();
    let network = Network::open(doors, &pids);
    let mut cluster = Cluster::assemble(kinds, &addresses, flags, &[]);
    for (member, pid) in cluster.members.iter_mut().zip(pids.iter()) {
        member.spawn();
        pid.store(member.pid(), Ordering::SeqCst);
    }
    cluster.wait_healthy();
    (cluster, network)
}

/// An ensemble whose servers reach each other through a network: each finds itself at its own ports, and all others behind a door.
pub fn ensemble(kinds: &[zookeeper::Kind; MEMBERS], setup: &Setup<'_>) -> (Ensemble, Network) {
    let (mut ensemble, pids, mut doors) = (Ensemble::prepare(kinds, setup), Pids::default(), Vec::new());
    let lines: Vec<String> = ensemble.servers.iter().map(|server| server.line.clone()).collect();
    let beyond: Vec<String> = lines
        .iter()
        .enumerate()
        .map(|(member, line)| {
            let (name, place) = line.split_once('=').expect("server.N=…");
            let parts: Vec<&str> = place.split(':').collect();
            let [quorum, election] = [parts[1], parts[2]].map(|port| door(&mut doors, member, port.parse().expect("a port")));
            format!("{name}={}:{quorum}:{election}:{}", parts[0], parts[3])
        })
        .collect();
    let network = Network::open(doors, &pids);
    for (member, server) in ensemble.servers.iter_mut().enumerate() {
        let list = |other: usize| if other == member { lines[other].clone() } else { beyond[other].clone() };
        server.set_list(&(0..MEMBERS).map(list).collect::<Vec<_>>());
        server.spawn();
        pids[member].store(server.pid(), Ordering::SeqCst);
    }
    ensemble.wait_serving();
    (ensemble, network)
}

/// Which way a member is cut off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Way {
    Both,
    Outward,
    Inward,
}

/// What `member` says, what it is told, or both is held back: as if packets were lost, no connection ends, none is refused, and none comes about.
pub fn cut(network: &Network, member: usize, way: Way) {
    let mut flows: Flows = OPEN;
    for other in (0..MEMBERS).filter(|&other| other != member) {
        if way != Way::Inward {
            flows[member][other] = Flow::Lost;
        }
        if way != Way::Outward {
            flows[other][member] = Flow::Lost;
        }
    }
    network.set(flows);
}
