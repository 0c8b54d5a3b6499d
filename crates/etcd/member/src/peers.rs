//! Tracks which peers have announced that they run Quorate. Only those understand log entries that etcd does not have.

use consensus::{NodeId, SmallSet};

/// The members, and which of them are known to run Quorate.
#[derive(Debug)]
pub struct PeerKinds {
    members: SmallSet<NodeId>,
    /// Peers that have identified as Quorate, possibly before they appeared in the local membership.
    ours: SmallSet<NodeId>,
}

impl PeerKinds {
    /// Creates a tracker in which no member is known to run Quorate yet.
    pub fn new(members: impl IntoIterator<Item = NodeId>) -> PeerKinds {
        PeerKinds { members: members.into_iter().collect(), ours: SmallSet::new() }
    }

    /// Replaces the set of other members.
    pub fn set_members(&mut self, members: impl IntoIterator<Item = NodeId>) {
        self.members = members.into_iter().collect();
    }

    /// Whether all other members run Quorate.
    pub fn are_all_ours(&self) -> bool {
        self.members.iter().all(|member| self.ours.contains(member))
    }

    /// Records a connection to `peer`. Only Quorate members report a nonzero incarnation.
    pub fn on_connected(&mut self, peer: NodeId, incarnation: u64) {
        if incarnation == 0 {
            self.ours.remove(&peer);
        } else {
            self.ours.insert(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_counts_as_anothers_until_it_says_that_it_is_one_of_ours() {
        let mut kinds = PeerKinds::new([NodeId(2), NodeId(3)]);
        kinds.on_connected(NodeId(2), 7);
        assert!(!kinds.are_all_ours(), "3 has not connected yet");
        kinds.on_connected(NodeId(3), 0);
        assert!(!kinds.are_all_ours());
        kinds.on_connected(NodeId(2), 8);
        assert!(!kinds.are_all_ours());
        kinds.on_connected(NodeId(3), 9);
        assert!(kinds.are_all_ours(), "3 was replaced");
        kinds.set_members([NodeId(2), NodeId(4)]);
        assert!(!kinds.are_all_ours(), "4 is new");
        kinds.on_connected(NodeId(4), 1);
        assert!(kinds.are_all_ours());
        assert!(PeerKinds::new([]).are_all_ours());
    }
}
