//! Tracks which peers have announced that they run Quorate. Only those understand log entries that etcd does not have.

use consensus::{NodeId, SmallSet};

/// The members, and which of them are known to run Quorate.
#[derive(Debug)]
pub struct PeerKinds {
    members: SmallSet<NodeId>,
    /// Those that have said that they are Quorate's; perhaps before this member knew that they are members.
    ours: SmallSet<NodeId>,
}

impl PeerKinds {
    /// Of these members, none of which has said anything yet.
    pub fn new(members: impl IntoIterator<Item = NodeId>) -> PeerKinds {
        PeerKinds { members: members.into_iter().collect(), ours: SmallSet::new() }
    }

    /// The other members are these from now on.
    pub fn set_members(&mut self, members: impl IntoIterator<Item = NodeId>) {
        self.members = members.into_iter().collect();
    }

    /// Whether all are Quorate's.
    pub fn are_all_ours(&self) -> bool {
        self.members.iter().all(|member| self.ours.contains(member))
    }

    /// A link to `peer` stands. Quorate's members name their process, others have 0.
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
        assert!(!kinds.are_all_ours(), "3 may be anything");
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
