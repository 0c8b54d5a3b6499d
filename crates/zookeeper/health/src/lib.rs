//! The health reports of an ensemble, as JSON. They contain no paths, users or addresses of
//! clients.
//!
//! ```text
//!   peers ── ServerReport, election port ──▶ any server ── EnsembleReport, client port ──▶ quorate zk status
//! ```

#![forbid(unsafe_code)]

use health::{ClusterFacts, Member, MemberFacts};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use zookeeper_wire::config::Ensemble;

/// The version shown for a Quorate server that sends no report.
pub const WITHOUT_REPORTS: &str = "Quorate without health reports";

/// A server's report on itself.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerReport {
    pub version: String,
    pub ports: ClientPorts,
    pub facts: MemberFacts,
}

/// A server's report on all members.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EnsembleReport {
    /// The id of the reporting server.
    pub id: u64,
    /// The text of the [`Ensemble`], which has no servers in standalone mode.
    pub membership: String,
    /// By server id. A membership need not list client ports.
    pub ports: BTreeMap<u64, ClientPorts>,
    pub cluster: ClusterFacts,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientPorts {
    pub plaintext: Option<u16>,
    pub tls: Option<u16>,
}

/// The members of an ensemble, without facts. If it has no servers, the only member is the
/// standalone server `own_id`.
pub fn members(ensemble: &Ensemble, own_id: u64) -> Vec<Member> {
    let voter = |id: u64| Member {
        id: id.to_string(),
        name: format!("server {id}"),
        is_voter: true,
        ..Member::default()
    };
    if ensemble.servers.is_empty() {
        return vec![voter(own_id)];
    }
    let members = ensemble.servers.iter().map(|(id, server)| Member {
        is_voter: !server.observer,
        group: ensemble.groups.iter().find_map(|(&group, ids)| ids.contains(id).then_some(group)),
        weight: ensemble.weights.get(id).copied(),
        ..voter(id.0)
    });
    members.collect()
}
