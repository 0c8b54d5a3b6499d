//! Detects a member whose data directory was wiped. It must not vote under its old id, because it
//! has forgotten entries that it acknowledged.

use crate::Identity;
use consensus::{DirIds, NodeId};

/// What a member is configured to do if its data directory is empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FirstStart {
    /// Join an existing cluster.
    Join,
    /// Bootstrap a new cluster with this number of initial members.
    Bootstrap { founders: usize },
}

impl FirstStart {
    /// Whether it is safe for a member with these settings to be one of several members. A sole
    /// initial member contacts no peer before it bootstraps, so after the loss of its disk it would
    /// lead a second, empty cluster. Waiting for peers cannot prevent that, because they may be
    /// down.
    pub fn may_have_peers(self) -> bool {
        self != FirstStart::Bootstrap { founders: 1 }
    }

    /// Whether the member may start although `foreign_peers` of its peers' addresses lead to
    /// members of another cluster.
    pub fn tolerates(self, foreign_peers: usize) -> bool {
        match self {
            FirstStart::Join => foreign_peers == 0,
            FirstStart::Bootstrap { founders } => foreign_peers * 2 < founders,
        }
    }
}

impl Identity {
    /// Overrides the peers' directory ids, as learned from handshakes, with those in the replicated
    /// membership.
    #[must_use]
    pub fn with_committed(mut self, committed: &DirIds) -> Identity {
        let peers = committed.iter().filter(|&(id, _)| id != self.member);
        self.history.dir_ids = peers
            .fold(self.history.dir_ids, |dir_ids, (id, dir_id)| dir_ids.with_dir_id(id, dir_id));
        self
    }

    /// Whether the cluster knows this member under another data directory: `peer` comes from the
    /// same bootstrap, and its replicated membership has `committed` a different directory id for
    /// this member.
    pub fn is_displaced(
        &self,
        peer: &Identity,
        committed: &DirIds,
        is_founder: impl Fn(NodeId) -> bool,
    ) -> bool {
        let own = &self.history.dir_ids;
        let differs =
            committed.get(self.member).is_some_and(|dir_id| Some(dir_id) != own.get(self.member));
        let founders = peer.history.dir_ids.clone().filtered(is_founder);
        differs && self.history.cluster == peer.history.cluster && own.merge(&founders).is_ok()
    }

    /// Whether `peer` continues a recovery that abandoned this member's history. Separate
    /// bootstraps may have equal lineages, so the directories must agree too.
    pub fn is_abandoned_for(&self, peer: &Identity) -> bool {
        let is_ancestor = self
            .history
            .lineage
            .zip(peer.history.lineage)
            .is_some_and(|(own, theirs)| theirs.supersedes(own));
        is_ancestor
            && self.history.cluster == peer.history.cluster
            && self.history.dir_ids.merge(&peer.history.dir_ids).is_ok()
    }
}
