//! The state of the links to other servers, for status reports.

use super::mutex::lock;
use consensus::{LinkKind, LinkLoss, NodeId, SmallMap};
use runtime::page::LinkState;
use std::sync::Mutex;

/// The last known state of each connection: one election connection per peer, and a quorum connection between the leader and each
/// learner.
#[derive(Default)]
pub(crate) struct LinkStates(Mutex<SmallMap<(NodeId, LinkKind), LinkState>>);

impl LinkStates {
    pub(crate) fn stands(&self, peer: NodeId, link: LinkKind) {
        lock(&self.0).insert((peer, link), LinkState::Up);
    }

    /// Records a lost connection or a failed attempt.
    pub(crate) fn is_gone(&self, peer: NodeId, link: LinkKind, how: LinkLoss) {
        let state = if how == LinkLoss::Refused { LinkState::Refused } else { LinkState::Lost };
        lock(&self.0).insert((peer, link), state);
    }

    /// The combined state of a peer's connections: `Up` if any of them is.
    pub(crate) fn to(&self, peer: NodeId) -> LinkState {
        let known = lock(&self.0);
        let of_peer: Vec<LinkState> = known.iter().filter(|((id, _), _)| *id == peer).map(|(_, &state)| state).collect();
        if of_peer.contains(&LinkState::Up) { LinkState::Up } else { of_peer.into_iter().max().unwrap_or(LinkState::New) }
    }

    /// The combined state of every peer that was ever connected or dialed.
    pub(crate) fn all(&self) -> Vec<(NodeId, LinkState)> {
        let mut peers: Vec<NodeId> = lock(&self.0).keys().map(|&(peer, _)| peer).collect();
        peers.dedup();
        peers.into_iter().map(|peer| (peer, self.to(peer))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_there_as_long_as_a_connection_stands() {
        let links = LinkStates::default();
        let (one, other) = (NodeId(1), NodeId(2));
        assert_eq!(links.to(one), LinkState::New);
        links.stands(one, LinkKind::Election);
        links.stands(one, LinkKind::Quorum);
        links.is_gone(one, LinkKind::Quorum, LinkLoss::Lost);
        links.is_gone(other, LinkKind::Election, LinkLoss::Refused);
        assert_eq!(links.all(), [(one, LinkState::Up), (other, LinkState::Refused)]);
        links.is_gone(one, LinkKind::Election, LinkLoss::Lost);
        assert_eq!(links.to(one), LinkState::Lost);
    }
}
