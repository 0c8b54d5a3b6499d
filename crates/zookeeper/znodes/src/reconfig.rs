//! reconfig: clients change the list of servers (Java: `PrepRequestProcessor.pRequest2Txn`).
//!
//! The tree does not know its ensemble. The leader's server shows it what there is ([`EnsembleState`]), and how a new list is made of it.

use crate::Tree;
use alloc::collections::BTreeSet;
use alloc::string::String;
use bytes::Bytes;
use consensus::{NodeId, Position};

/// A client's request to change the list of servers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reconfig {
    /// Servers to be added, separated by commas.
    pub joining: Option<String>,
    /// Ids of servers to be removed, separated by commas.
    pub leaving: Option<String>,
    /// All servers, instead of the two above.
    pub members: Option<String>,
    /// Only if this is the list's version; −1: any.
    pub from_version: i64,
}

/// What a leader knows of its ensemble.
#[derive(Clone, Debug)]
pub struct EnsembleState {
    /// The list in force, as text.
    pub list: Bytes,
    /// The transaction that made it so.
    pub version: Position,
    /// Another list is pending.
    pub is_changing: bool,
    /// Who has all that is committed, and follows: the leader among them.
    pub in_step: BTreeSet<NodeId>,
    /// A list needs so many voters.
    pub voters_min: usize,
    /// Makes the new list, whose version is to be the position, or says what is wrong.
    pub change: fn(&EnsembleState, &Reconfig, Position) -> Result<String, crate::ErrorCode>,
}

impl Tree {
    /// Shows a leader's tree the ensemble as it is now. `None`: its list cannot be changed.
    pub fn show_servers(&mut self, servers: Option<EnsembleState>) {
        self.servers = servers;
    }
}
