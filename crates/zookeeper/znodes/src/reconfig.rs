//! Dynamic reconfiguration (Java: `PrepRequestProcessor.pRequest2Txn`).
//!
//! The tree does not track membership. The leader's server supplies an [`EnsembleState`], with the
//! current membership and a function that computes the new one.

use crate::{ClientWriteRequest, Id, Tree, WriteOp};
use alloc::collections::BTreeSet;
use alloc::string::String;
use bytes::Bytes;
use consensus::{NodeId, Position};

/// A request to change the membership.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Reconfig {
    /// Comma-separated servers to add.
    pub joining: Option<String>,
    /// Comma-separated ids of servers to remove.
    pub leaving: Option<String>,
    /// The complete new membership, as an alternative to `joining` and `leaving`.
    pub members: Option<String>,
    /// Expected configuration version, or −1 for any.
    pub from_version: i64,
}

/// The leader's view of its ensemble.
#[derive(Clone, Debug)]
pub struct EnsembleState {
    /// The active configuration, as text.
    pub config: Bytes,
    /// Position of the transaction that created the active configuration.
    pub version: Position,
    /// Whether a membership change is pending.
    pub is_changing: bool,
    /// The leader, and the followers that have all committed transactions.
    pub synced: BTreeSet<NodeId>,
    /// Minimum number of voters in a new configuration.
    pub voters_min: usize,
    /// Validates a request and computes the new configuration, with the given position as its
    /// version.
    pub change: fn(&EnsembleState, &Reconfig, Position) -> Result<String, crate::ErrorCode>,
}

impl ClientWriteRequest {
    /// A `reconfig` that the leader's own process requests, as the superuser and without a session.
    /// `cxid` must be positive, because the tree's internal requests use the negative ones.
    pub fn own_reconfig(cxid: i32, reconfig: Reconfig) -> ClientWriteRequest {
        let ids = [Id { scheme: "super".into(), id: String::new() }].into();
        ClientWriteRequest { session: 0, cxid, ids, op: WriteOp::Reconfig(reconfig) }
    }
}

/// No client has session 0.
pub(crate) fn is_own_reconfig(session: i64, ids: &[Id]) -> bool {
    session == 0 && ids.iter().any(Id::is_superuser)
}

impl Tree {
    /// Updates the ensemble state on the leader. `None` disables reconfig.
    pub fn set_ensemble_state(&mut self, state: Option<EnsembleState>) {
        self.ensemble = state;
    }
}
