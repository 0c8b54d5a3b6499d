//! The text format for ensemble membership and quorum rules. It is used in the dynamic
//! configuration file, in notifications and NEWLEADER, and as the data of `/zookeeper/config`
//! (Java: `QuorumMaj.toString`, `QuorumHierarchical.toString`).
//!
//! ```text
//! server.1=10.0.0.1:2888:3888:participant;0.0.0.0:2181
//! server.2=10.0.0.2:2888:3888:participant;0.0.0.0:2181;0.0.0.0:2281
//! server.3=10.0.0.3:2888:3888:observer
//! group.1=1:2
//! weight.1=1
//! version=100000003
//! ```
//!
//! Line order is insignificant, so configurations are compared in parsed form.

mod address;
mod membership;
mod reconfig;
mod server;
mod text;
mod unreadable;
mod wildcards;

pub use address::HostPort;
pub use membership::{
    MembershipError, ensemble_from_membership, ensemble_from_txn, ensemble_state, membership,
    read_membership,
};
pub use reconfig::{reconfigure, reconfigure_single_address};
pub use server::{QuorumAndElectionAddress, Server, ServerError};
pub use text::EnsembleError;
pub use unreadable::{UnreadableMembership, check_announced, check_logged, check_snapshot};

use consensus::{Configuration, Hierarchy, NodeId};
use std::collections::BTreeMap;
use std::fmt;

/// The members of an ensemble, and how their votes are counted.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Ensemble {
    /// The servers, by `myid`.
    pub servers: BTreeMap<NodeId, Server>,
    /// Server groups by id, for hierarchical quorums. Empty for majority quorums.
    pub groups: BTreeMap<u64, Vec<NodeId>>,
    /// The configured weights of servers. The default weight is 1.
    pub weights: BTreeMap<NodeId, u64>,
    /// The zxid of the transaction that created this configuration, or 0 for the initial one.
    pub version: u64,
}

/// An invalid line in a configuration text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BadLine {
    /// The 1-based line number.
    pub line: usize,
    /// The error message, without a trailing period.
    pub reason: String,
}

impl Ensemble {
    /// Returns the voters, learners and vote weights.
    pub fn configuration(&self) -> Configuration {
        let mut configuration = Configuration::default();
        for (&id, server) in &self.servers {
            let set = if server.observer {
                &mut configuration.learners
            } else {
                &mut configuration.voters
            };
            set.insert(id);
        }
        configuration.hierarchy = self.is_hierarchical().then(|| Hierarchy {
            groups: self
                .groups
                .iter()
                .flat_map(|(&group, members)| members.iter().map(move |&id| (id, group)))
                .collect(),
            weights: self.weights.clone(),
        });
        configuration
    }

    /// Whether votes are counted by groups and weights, and not by majority.
    pub fn is_hierarchical(&self) -> bool {
        !self.groups.is_empty() || !self.weights.is_empty()
    }
}

impl fmt::Display for BadLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.reason)
    }
}

impl std::error::Error for BadLine {}
