//! The state of the links to other servers, for status reports.

use super::mutex::lock;
use consensus::{LinkKind, LinkLoss, NodeId, SmallMap};
use runtime::page::LinkState;
use std::sync::Mutex;

/// The last known state of each connection: one election connection per peer, and a quorum
/// connection between the leader and each learner.
#[derive(Default)]
pub(crate) struct LinkStates(Mutex<SmallMap<(NodeId, LinkKind), LinkState>>);

impl LinkStates {
    pub(crate) fn mark_up(&self, peer: NodeId, link: LinkKind) {
        lock(&self.0).insert((peer, link), LinkState::Up);
    }

    /// Records a lost connection or a failed attempt.
    pub(crate) fn mark_down(&self, peer: NodeId, link: LinkKind, loss: LinkLoss) {
        let state = if loss == LinkLoss::Refused { LinkState::Refused } else { LinkState::Lost };
        lock(&self.0).insert((peer, link), state);
    }

    /// The combined state of a peer's connections: `Up` if any of them is.
    pub(crate) fn state_of(&self, peer: NodeId) -> LinkState {
        let links = lock(&self.0);
        let states: Vec<LinkState> =
            links.iter().filter(|((id, _), _)| *id == peer).map(|(_, &state)| state).collect();
        if states.contains(&LinkState::Up) {
            LinkState::Up
        } else {
            states.into_iter().max().unwrap_or(LinkState::New)
        }
    }

    /// The combined state of every peer that was ever connected or dialed.
    pub(crate) fn all(&self) -> Vec<(NodeId, LinkState)> {
        let mut peers: Vec<NodeId> = lock(&self.0).keys().map(|&(peer, _)| peer).collect();
        peers.dedup();
        peers.into_iter().map(|peer| (peer, self.state_of(peer))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_is_up_while_any_connection_is() {
        let links = LinkStates::default();
        let first = NodeId(1);
        let second = NodeId(2);
        assert_eq!(links.state_of(first), LinkState::New);
        links.mark_up(first, LinkKind::Election);
        links.mark_up(first, LinkKind::Quorum);
        links.mark_down(first, LinkKind::Quorum, LinkLoss::Lost);
        links.mark_down(second, LinkKind::Election, LinkLoss::Refused);
        assert_eq!(links.all(), [(first, LinkState::Up), (second, LinkState::Refused)]);
        links.mark_down(first, LinkKind::Election, LinkLoss::Lost);
        assert_eq!(links.state_of(first), LinkState::Lost);
    }
}
