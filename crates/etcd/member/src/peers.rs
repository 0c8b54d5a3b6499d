//! Tracks which peers have announced that they run Quorate, and the releases of the others. Only
//! Quorate members understand log entries that etcd does not have.

use consensus::{NodeId, SmallMap, SmallSet};
use keyspace::GoRelease;

/// The members, and what each is known to run.
#[derive(Debug)]
pub struct PeerKinds {
    members: SmallSet<NodeId>,
    /// Peers that have connected, possibly before they appeared in the local membership.
    kinds: SmallMap<NodeId, PeerKind>,
}

/// The implementation that a peer runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PeerKind {
    Quorate,
    /// Go etcd, with its release if that is supported.
    Go(Option<GoRelease>),
}

/// The implementations that the other members run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterKind {
    OnlyQuorate,
    Mixed,
    /// No Go member has connected, but neither has every member.
    Unknown,
}

impl PeerKinds {
    /// Creates a tracker in which no member is known to run Quorate yet.
    pub fn new(members: impl IntoIterator<Item = NodeId>) -> PeerKinds {
        PeerKinds { members: members.into_iter().collect(), kinds: SmallMap::new() }
    }

    /// Replaces the set of other members.
    pub fn set_members(&mut self, members: impl IntoIterator<Item = NodeId>) {
        self.members = members.into_iter().collect();
    }

    /// Records a connection to `peer`.
    pub fn on_connected(&mut self, peer: NodeId, kind: PeerKind) {
        self.kinds.insert(peer, kind);
    }

    pub fn cluster_kind(&self) -> ClusterKind {
        if self.of_members().all(|kind| kind == Some(PeerKind::Quorate)) {
            ClusterKind::OnlyQuorate
        } else if self.of_members().any(|kind| matches!(kind, Some(PeerKind::Go(_)))) {
            ClusterKind::Mixed
        } else {
            ClusterKind::Unknown
        }
    }

    /// The oldest release among the Go members.
    pub fn go_release(&self) -> Option<GoRelease> {
        self.of_members().filter_map(|kind| kind?.go_release()).min()
    }

    fn of_members(&self) -> impl Iterator<Item = Option<PeerKind>> {
        self.members.iter().map(|member| self.kinds.get(member).copied())
    }
}

impl PeerKind {
    pub fn go_release(self) -> Option<GoRelease> {
        match self {
            PeerKind::Quorate => None,
            PeerKind::Go(release) => release,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_counts_as_quorate_only_after_identifying_itself() {
        let mut kinds = PeerKinds::new([NodeId(2), NodeId(3)]);
        kinds.on_connected(NodeId(2), PeerKind::Quorate);
        assert_eq!(kinds.cluster_kind(), ClusterKind::Unknown, "3 has not connected yet");
        kinds.on_connected(NodeId(3), PeerKind::Go(None));
        assert_eq!(kinds.cluster_kind(), ClusterKind::Mixed);
        kinds.on_connected(NodeId(3), PeerKind::Quorate);
        assert_eq!(kinds.cluster_kind(), ClusterKind::OnlyQuorate, "3 was replaced");
        kinds.set_members([NodeId(2), NodeId(4)]);
        assert_eq!(kinds.cluster_kind(), ClusterKind::Unknown, "4 is new");
        kinds.on_connected(NodeId(4), PeerKind::Quorate);
        assert_eq!(kinds.cluster_kind(), ClusterKind::OnlyQuorate);
        assert_eq!(PeerKinds::new([]).cluster_kind(), ClusterKind::OnlyQuorate);
    }

    #[test]
    fn release_counts_until_its_member_is_replaced_or_removed() {
        let [old, new] = [16, 33].map(|patch| Some(GoRelease { minor: 5, patch }));
        let mut kinds = PeerKinds::new([NodeId(2), NodeId(3)]);
        kinds.on_connected(NodeId(2), PeerKind::Go(new));
        kinds.on_connected(NodeId(3), PeerKind::Go(old));
        assert_eq!(kinds.go_release(), old);
        kinds.on_connected(NodeId(3), PeerKind::Quorate);
        assert_eq!(kinds.go_release(), new);
        kinds.set_members([NodeId(3)]);
        assert_eq!(kinds.go_release(), None);
    }
}
