//! Clusters whose peer traffic passes through the test proxy.

use crate::harness::proxy::{Flow, Flows, MEMBERS, Network, OPEN, Route};
use crate::support::zookeeper::{Ensemble, Setup};
use crate::support::{Addresses, Cluster, Kind, free_ports, zookeeper};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

pub type Pids = Arc<[AtomicU32; MEMBERS]>;

/// Adds a proxy listener in front of `port` and returns the listener's port.
fn add_route(routes: &mut Vec<Route>, member: usize, port: u16) -> u16 {
    let listener = TcpListener::bind(("127.0.0.1", 0)).expect("bind listener");
    let proxy_port = listener.local_addr().expect("get local address").port();
    routes.push(Route { listener, port, member, is_peer: true });
    proxy_port
}

/// Starts an etcd cluster behind the proxy.
pub fn cluster(kinds: &[Kind; MEMBERS], flags: &[&str]) -> (Cluster, Network) {
    let (ports, pids, mut routes) = (free_ports(2 * MEMBERS), Pids::default(), Vec::new());
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let addresses: Vec<Addresses> = (0..MEMBERS)
        .map(|member| Addresses {
            listen_client: url(ports[2 * member]),
            listen_peer: url(ports[2 * member + 1]),
            client: url(ports[2 * member]),
            peer: url(add_route(&mut routes, member, ports[2 * member + 1])),
        })
        .collect();
    let network = Network::open(routes, &pids);
    let mut cluster = Cluster::assemble(kinds, &addresses, flags, &[]);
    for (member, pid) in cluster.members.iter_mut().zip(pids.iter()) {
        member.spawn();
        pid.store(member.pid(), Ordering::SeqCst);
    }
    cluster.wait_healthy();
    (cluster, network)
}

/// Starts an ensemble behind the proxy. Each server's configuration has real ports for itself and proxy ports for its peers.
pub fn ensemble(kinds: &[zookeeper::Kind; MEMBERS], setup: &Setup<'_>) -> (Ensemble, Network) {
    let (mut ensemble, pids, mut routes) = (Ensemble::prepare(kinds, setup), Pids::default(), Vec::new());
    let lines: Vec<String> = ensemble.servers.iter().map(|server| server.line.clone()).collect();
    let proxied_lines: Vec<String> = lines
        .iter()
        .enumerate()
        .map(|(member, line)| {
            let (name, address) = line.split_once('=').expect("server.N=…");
            let parts: Vec<&str> = address.split(':').collect();
            let [quorum, election] =
                [parts[1], parts[2]].map(|port| add_route(&mut routes, member, port.parse().expect("numeric port")));
            format!("{name}={}:{quorum}:{election}:{}", parts[0], parts[3])
        })
        .collect();
    let network = Network::open(routes, &pids);
    for (member, server) in ensemble.servers.iter_mut().enumerate() {
        let line_for = |other: usize| if other == member { lines[other].clone() } else { proxied_lines[other].clone() };
        server.set_membership(&(0..MEMBERS).map(line_for).collect::<Vec<_>>());
        server.spawn();
        pids[member].store(server.pid(), Ordering::SeqCst);
    }
    ensemble.wait_serving();
    (ensemble, network)
}

/// The traffic direction that a partition blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    Both,
    Outbound,
    Inbound,
}

/// Blocks `member`'s peer traffic as if packets were dropped: connections are not closed, and new ones are neither refused nor
/// established.
pub fn partition(network: &Network, member: usize, direction: Direction) {
    let mut flows: Flows = OPEN;
    for other in (0..MEMBERS).filter(|&other| other != member) {
        if direction != Direction::Inbound {
            flows[member][other] = Flow::Lost;
        }
        if direction != Direction::Outbound {
            flows[other][member] = Flow::Lost;
        }
    }
    network.set(flows);
}
