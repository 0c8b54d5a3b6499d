//! Tracks the current connection of each peer link.

use crate::peer::inbox::PeerConnectionId;
use consensus::{Fetch, LinkKind, NodeId, SmallMap};

#[derive(Default)]
pub(super) struct Links {
    /// The current connection of each link. Events from any other connection are ignored.
    connections: SmallMap<(NodeId, LinkKind), PeerConnectionId>,
    /// The highest connection id when each peer's link was last closed. Queued events up to that id
    /// are stale.
    closed_through: SmallMap<NodeId, PeerConnectionId>,
    /// Log reads for peers, deferred until their outboxes drain.
    deferred_fetches: SmallMap<NodeId, Fetch>,
}

impl Links {
    pub(super) fn insert(&mut self, peer: NodeId, link: LinkKind, connection: PeerConnectionId) {
        self.connections.insert((peer, link), connection);
    }

    /// Returns whether the link was connected.
    pub(super) fn remove(&mut self, peer: NodeId, link: LinkKind) -> bool {
        self.connections.remove(&(peer, link)).is_some()
    }

    pub(super) fn connected(&self) -> impl Iterator<Item = (NodeId, LinkKind)> {
        self.connections.keys().copied()
    }

    pub(super) fn is_connected(&self, peer: NodeId, link: LinkKind) -> bool {
        self.connections.contains_key(&(peer, link))
    }

    pub(super) fn is_current(
        &self,
        peer: NodeId,
        link: LinkKind,
        connection: PeerConnectionId,
    ) -> bool {
        self.connections.get(&(peer, link)) == Some(&connection)
    }

    /// Makes the peer's quorum connections up to `last` stale.
    pub(super) fn close_through(&mut self, peer: NodeId, last: PeerConnectionId) {
        self.closed_through.insert(peer, last);
    }

    /// Whether the connection was closed before its `Connected` event was handled.
    pub(super) fn is_stale(&self, peer: NodeId, connection: PeerConnectionId) -> bool {
        self.closed_through.get(&peer).is_some_and(|&closed| connection <= closed)
    }

    pub(super) fn defer_fetch(&mut self, peer: NodeId, fetch: Fetch) {
        self.deferred_fetches.insert(peer, fetch);
    }

    pub(super) fn take_deferred_fetch(&mut self, peer: NodeId) -> Option<Fetch> {
        self.deferred_fetches.remove(&peer)
    }

    pub(super) fn clear_deferred_fetches(&mut self) {
        self.deferred_fetches.clear();
    }
}
