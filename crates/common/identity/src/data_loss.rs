//! Keeps a member whose directory was wiped or rolled back from acting as if it had its data.

use crate::Identity;
use consensus::{DirIds, NodeId, Position};

/// What a member's settings make it do with an empty directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FirstStart {
    Join,
    Bootstrap { founders: usize },
}

impl FirstStart {
    /// Whether a member with these settings may have peers. A sole founder consults no other member, so after the loss of its disk
    /// it would lead a second, empty cluster. No delay can rule that out, because its peers may be down.
    pub fn may_have_peers(self) -> bool {
        self != FirstStart::Bootstrap { founders: 1 }
    }

    /// Whether the member may start although this number of its peers' addresses lead to another cluster.
    pub fn tolerates(self, foreign_peers: usize) -> bool {
        match self {
            FirstStart::Join => foreign_peers == 0,
            FirstStart::Bootstrap { founders } => foreign_peers * 2 < founders,
        }
    }
}

impl Identity {
    /// Replaces what this member has learned about its peers' directories with the ids in the replicated membership.
    #[must_use]
    pub fn with_committed(mut self, committed: &DirIds) -> Identity {
        let peers = committed.iter().filter(|&(id, _)| id != self.member);
        self.history.dir_ids = peers.fold(self.history.dir_ids, |dir_ids, (id, dir_id)| dir_ids.with_dir_id(id, dir_id));
        self
    }

    /// Whether `peer` is of the same bootstrap, and has `committed` another directory for this member.
    pub fn is_displaced(&self, peer: &Identity, committed: &DirIds, is_founder: impl Fn(NodeId) -> bool) -> bool {
        let own = &self.history.dir_ids;
        let differs = committed.get(self.member).is_some_and(|dir_id| Some(dir_id) != own.get(self.member));
        let founders = peer.history.dir_ids.clone().filtered(is_founder);
        differs && self.history.cluster == peer.history.cluster && own.merge(&founders).is_ok()
    }
}

/// Whether a log that ends at `last` has lost a committed entry that its member `acknowledged`. An unknown term is 0.
pub fn is_rolled_back(last: Position, acknowledged: Position) -> bool {
    last.index < acknowledged.index || last.epoch < acknowledged.epoch
}
