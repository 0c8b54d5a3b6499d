//! `srvr`, `stat` and `mntr`: the server's state and statistics.

use super::server_info::with_metrics;
use super::{VERSION, lists, peer_state, proposal_sizes, server_state};
use crate::clients::Clients;
use crate::login::Login;
use crate::replica_state::Mode;
use std::fmt::Write;
use zookeeper_member::PacketSizes;

/// `srvr`, or `stat` if `with_clients` is set (Java: `StatCommand`, `ServerStats.toString`).
pub(super) fn srvr(clients: &Clients, with_clients: bool) -> String {
    let mut text = format!("Zookeeper version: {VERSION}\n");
    if clients.is_read_only() {
        text += "READ-ONLY mode; serving only read-only clients\n";
    }
    if with_clients {
        text += "Clients:\n";
        lists::connections(clients, true, &mut text);
        text += "\n";
    }

    let core = clients.core();
    let connections = clients.connections();
    let totals = connections.totals();
    let mode = core.mode();
    let latency = &totals.latency;
    let tree = core.tree();
    write!(
        text,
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
    )
    .expect("writing to a String cannot fail");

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
