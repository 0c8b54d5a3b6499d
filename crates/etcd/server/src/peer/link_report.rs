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
    /// `None` if the link is down.
    pub(crate) uptime: Option<Duration>,
    /// Bytes read from the peer's streams.
    pub(crate) received_bytes: u64,
    /// Whether the peer is a Go member, recognized by the absence of an incarnation.
    pub(crate) is_go: bool,
}

impl Transport {
    /// Returns a report for each peer, sorted by id.
    pub(crate) fn link_reports(&self) -> Vec<PeerLinkReport> {
        let link_reports = self.peers().into_iter().map(|peer| PeerLinkReport {
            id: peer.id,
            name: self.shared.known_members.short_name(peer.id),
            link: peer.link.link_state(),
            uptime: peer.link.uptime(),
            received_bytes: self.shared.metrics.peer_received(peer.id).get(),
            is_go: peer.link.is_up() && peer.link.incarnation() == 0,
        });
        link_reports.collect()
    }
}
