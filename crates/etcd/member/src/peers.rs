//! Tracks which peers have announced that they run Quorate. Only those understand log entries that etcd does not have.

use consensus::{NodeId, SmallSet};

/// The members, and which of them are known to run Quorate.
#[derive(Debug)]
pub struct PeerKinds {
    members: SmallSet<NodeId>,
    /// Peers that have identified as Quorate, possibly before they appeared in the local membership.
    quorate_peers: SmallSet<NodeId>,
}

impl PeerKinds {
    /// Creates a tracker in which no member is known to run Quorate yet.
    pub fn new(members: impl IntoIterator<Item = NodeId>) -> PeerKinds {
        PeerKinds { members: members.into_iter().collect(), quorate_peers: SmallSet::new() }
    }

    /// Replaces the set of other members.
    pub fn set_members(&mut self, members: impl IntoIterator<Item = NodeId>) {
        self.members = members.into_iter().collect();
    }

    /// Whether all other members run Quorate.
    pub fn all_run_quorate(&self) -> bool {
        self.members.iter().all(|member| self.quorate_peers.contains(member))
    }

    /// Records a connection to `peer`. Only Quorate members report a nonzero incarnation.
    pub fn on_connected(&mut self, peer: NodeId, incarnation: u64) {
        if incarnation == 0 {
            self.quorate_peers.remove(&peer);
        } else {
            self.quorate_peers.insert(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_counts_as_quorate_only_after_identifying_itself() {
        let mut kinds = PeerKinds::new([NodeId(2), NodeId(3)]);
        kinds.on_connected(NodeId(2), 7);
        assert!(!kinds.all_run_quorate(), "3 has not connected yet");
        kinds.on_connected(NodeId(3), 0);
        assert!(!kinds.all_run_quorate());
        kinds.on_connected(NodeId(2), 8);
        assert!(!kinds.all_run_quorate());
        kinds.on_connected(NodeId(3), 9);
        assert!(kinds.all_run_quorate(), "3 was replaced");
        kinds.set_members([NodeId(2), NodeId(4)]);
        assert!(!kinds.all_run_quorate(), "4 is new");
        kinds.on_connected(NodeId(4), 1);
        assert!(kinds.all_run_quorate());
        assert!(PeerKinds::new([]).all_run_quorate());
    }
}
