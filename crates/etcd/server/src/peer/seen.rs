//! The state of the peers as this member sees it, for status reports.

use super::Transport;
use consensus::NodeId;
use etcd_member::LinkState;
use std::time::Duration;

/// The state of one peer, as this member sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct PeerLinkReport {
    pub(crate) id: NodeId,
    pub(crate) name: String,
    pub(crate) link: LinkState,
    /// For how long the link has stood, if it does.
    pub(crate) stands_for: Option<Duration>,
    /// So many bytes were read from its streams.
    pub(crate) heard: u64,
    /// It does not say which process it is: it is one of Go's.
    pub(crate) is_go: bool,
}

impl Transport {
    /// All others, in the order of their ids.
    pub(crate) fn seen(&self) -> Vec<PeerLinkReport> {
        let seen = self.peers().into_iter().map(|peer| PeerLinkReport {
            id: peer.id,
            name: self.shared.known_members.short_name(peer.id),
            link: peer.link.seen(),
            stands_for: peer.link.stands_for(),
            heard: self.shared.metrics.peer_received(peer.id).get(),
            is_go: peer.link.is_up() && peer.link.incarnation() == 0,
        });
        seen.collect()
    }
}
