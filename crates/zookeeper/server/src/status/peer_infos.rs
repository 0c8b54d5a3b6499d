//! Tracks which peers run Quorate. A restore is safe only if all of them do.
//!
//! A Java server keeps its old log when it receives a snapshot. If it later becomes the leader, it
//! syncs followers from that log (`LearnerHandler.syncFollower`), which has no record of the
//! restore. A server that missed the restore would keep the old tree.
//!
//! Quorate servers identify themselves with a comment in their election notifications.

use super::mutex::lock;
use consensus::{NodeId, SmallMap};
use std::sync::Mutex;
use zookeeper_wire::config::Ensemble;

/// The latest information that each peer sent about itself. It is kept when the peer disconnects.
#[derive(Default)]
pub(crate) struct PeerImplementationTable(Mutex<SmallMap<NodeId, PeerInfo>>);

struct PeerInfo {
    is_quorate: bool,
    accepts_clock_epochs: bool,
    memberships: Vec<Ensemble>,
}

impl PeerImplementationTable {
    /// Records the information in a peer's notification.
    pub(crate) fn record(
        &self,
        peer: NodeId,
        is_quorate: bool,
        accepts_clock_epochs: bool,
        memberships: Vec<Ensemble>,
    ) {
        lock(&self.0).insert(peer, PeerInfo { is_quorate, accepts_clock_epochs, memberships });
    }

    /// The memberships that the peer last reported.
    pub(crate) fn memberships_of(&self, peer: NodeId) -> Vec<Ensemble> {
        lock(&self.0).get(&peer).map(|info| info.memberships.clone()).unwrap_or_default()
    }

    pub(crate) fn accepts_clock_epochs(&self, peer: NodeId) -> bool {
        lock(&self.0).get(&peer).is_some_and(|info| info.accepts_clock_epochs)
    }

    pub(crate) fn is_quorate(&self, peer: NodeId) -> Option<bool> {
        lock(&self.0).get(&peer).map(|info| info.is_quorate)
    }
}
