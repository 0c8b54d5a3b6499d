//! `/quorate/status`: this server's state and the reasons for its latest decisions. Java has no
//! such page.

use crate::clients::Clients;
use crate::health_facts;
use crate::replica_state::ReplicaThreadState;
use consensus::{NodeId, Role};
use serde_json::json;

/// The name of this server's current role.
pub(super) fn role(core: &ReplicaThreadState) -> &'static str {
    match (core.serving(), core.status().role) {
        (_, Role::PreCandidate | Role::Candidate) => "looking",
        // The election is over, but a quorum has not synchronized yet.
        (false, _) => "synchronizing",
        (true, Role::Leader) => "leader",
        (true, Role::Follower { .. }) => "follower",
        (true, Role::Learner { .. }) => "observer",
    }
}

/// Renders the status as JSON.
pub(super) async fn status(clients: &Clients) -> String {
    let facts = health_facts::facts(clients).await;
    let core = clients.core();
    let status = core.status();
    let links: Vec<_> = core
        .shared
        .links
        .all()
        .into_iter()
        .map(|(peer, state)| json!({ "id": peer.0.to_string(), "state": state, "heard": core.received_bytes(peer) }))
        .collect();

    let page = json!({
        "id": core.config().me().to_string(),
        "client": core.client_address.get(),
        "pid": std::process::id(),
        "role": role(core),
        "term": status.epoch,
        "leader": status.leader.map(|NodeId(leader)| leader.to_string()),
        "round": core.protocol().round,
        "zxid": format!("0x{:x}", status.applied.zxid()),
        "logged": format!("0x{:x}", core.protocol().last.zxid()),
        "committed": format!("0x{:x}", status.committed.zxid()),
        "links": links,
        "storage": core.shared.integrity().status(),
        "facts": facts,
        "requests": core.shared.recorders.requests(),
        "decisions": core.decisions(),
    });
    format!("{page}\n")
}
