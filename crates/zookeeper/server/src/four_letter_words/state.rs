//! `srvr`, `stat` and `mntr`: the server's state and statistics.

use super::server_info::with_metrics;
use super::{VERSION, lists, peer_state, proposal_sizes, server_state};
use crate::clients::{Clients, PagedResponse};
use crate::login::Login;
use crate::replica_state::Mode;
use zookeeper_member::PacketSizes;

/// `srvr` (Java: `StatCommand`).
pub(super) fn srvr(clients: &Clients) -> String {
    version(clients) + &statistics(clients)
}

/// `stat`, which also lists the connections.
pub(super) fn stat(clients: &Clients) -> (String, Option<Box<dyn PagedResponse>>) {
    let footer = format!("\n{}", statistics(clients));
    lists::brief_connections(clients, version(clients) + "Clients:\n", footer)
}

fn version(clients: &Clients) -> String {
    let mut text = format!("Zookeeper version: {VERSION}\n");
    if clients.is_read_only() {
        text += "READ-ONLY mode; serving only read-only clients\n";
    }
    text
}

/// Java: `ServerStats.toString`.
fn statistics(clients: &Clients) -> String {
    let core = clients.core();
    let connections = clients.connections();
    let totals = connections.totals();
    let mode = core.mode();
    let latency = &totals.latency;
    let tree = core.tree();
    let mut text = format!(
        "Latency min/avg/max: {}/{:?}/{}\nReceived: {}\nSent: {}\nConnections: {}\nOutstanding: \
         {}\nZxid: 0x{:x}\nMode: {}\nNode count: {}\n",
        latency.min(),
        latency.mean(),
        latency.max(),
        totals.received,
        totals.sent,
        connections.len(),
        connections.outstanding(),
        core.last_reported().zxid(),
        server_state(clients),
        tree.node_count()
    );

    if mode == Mode::Leader {
        let PacketSizes { last, min, max } = proposal_sizes(clients);
        text += &format!("Proposal sizes last/min/max: {last}/{min}/{max}\n");
    }
    text
}

/// `mntr` (Java: `MonitorCommand`).
pub(super) fn mntr(clients: &Clients, login: &Login) -> String {
    let mode = clients.core().mode();
    let mut text = format!("zk_version\t{VERSION}\nzk_server_state\t{}\n", server_state(clients));
    if let Some(state) = peer_state(mode) {
        text += &format!("zk_peer_state\t{state}\n");
    }
    for (key, value) in with_metrics(clients, login, |metrics| metrics.flat()) {
        text += &format!("zk_{key}\t{value}\n");
    }
    text
}
