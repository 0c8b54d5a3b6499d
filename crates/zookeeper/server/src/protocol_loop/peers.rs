//! Handles peer events. Events from any but the current connection of a link are ignored.

use super::ProtocolLoop;
use crate::disk::SnapshotAndFetchCommand;
use crate::peer::inbox::{PeerConnectionId, PeerEvent};
use consensus::{Input, LinkKind, LinkLoss, NodeId, Position};
use journal::Event;
use tracing::info;
use zab::{Message, Notification, Packet};

impl ProtocolLoop {
    pub(super) fn on_peer(&mut self, event: PeerEvent) {
        match event {
            PeerEvent::Connected { peer, link: LinkKind::Quorum, connection } if self.is_void(peer, connection) => {}
            PeerEvent::Connected { peer, link, connection } => {
                self.forget(peer, link, LinkLoss::Lost);
                info!(%peer, ?link, "connected");
                self.connections.insert((peer, link), connection);
                self.status.links.stands(peer, link);
                self.handle(Input::Connected { peer, link, incarnation: 0 });
            }
            PeerEvent::Ended { peer, link, connection, how } => {
                if self.believes(peer, link, connection) {
                    info!(%peer, ?link, ?how, "disconnected");
                    self.forget(peer, link, how);
                }
            }
            // A newer attempt is already in progress.
            PeerEvent::Unreachable { peer, link: LinkKind::Quorum, .. } if self.quorum.is_dialing(peer) => {}
            PeerEvent::Unreachable { peer, link, how } => {
                self.status.links.is_gone(peer, link, how);
                self.handle(Input::Disconnected { peer, link, how });
            }
            PeerEvent::Said { peer, link, connection, messages, also, room } => {
                drop(room);
                if link == LinkKind::Election && self.unheard.remove(&peer) {
                    let event = Event::PeerReachable { peer: peer.0.to_string() };
                    self.journal.record(event, format!("received an election notification from {peer}"));
                }
                let mut also = also.into_iter().peekable();
                for (place, mut message) in messages.into_iter().enumerate() {
                    let also = also.next_if(|&(at, _)| at == place).map(|(_, also)| also);
                    // Recheck for each message: an earlier one may have closed the connection.
                    if self.believes(peer, link, connection) && !self.on_transfer_request(peer, &message) {
                        self.hear_beside(peer, &mut message, also);
                        self.handle(Input::Receive { from: peer, message });
                    }
                }
            }
            PeerEvent::SnapshotComes { peer, connection } => {
                // The transfer may outlast the leader timeout. A synthetic PING, which gets no reply in this phase, signals that
                // the leader is alive.
                if self.believes(peer, LinkKind::Quorum, connection) {
                    let alive = Packet::Ping { last: Position::ZERO, touched: Vec::new() };
                    self.handle(Input::Receive { from: peer, message: Message::Packet(alive) });
                }
            }
            PeerEvent::SnapshotArrived { peer, connection, message } => {
                if self.believes(peer, LinkKind::Quorum, connection) {
                    self.handle(Input::SnapshotArrived { from: peer, message });
                }
            }
            PeerEvent::SnapshotSent { to, connection, delivered } => {
                if self.believes(to, LinkKind::Quorum, connection) {
                    self.handle(Input::SnapshotSent { to, delivered });
                }
            }
            PeerEvent::Drained { peer, connection } => {
                if self.believes(peer, LinkKind::Quorum, connection)
                    && let Some(fetch) = self.fetches.remove(&peer)
                {
                    self.tell_data(SnapshotAndFetchCommand::Fetch(fetch));
                }
            }
            PeerEvent::GoesBy { peer, lists, from, is_quorate } => {
                self.hear_lists(peer, &lists, from);
                if self.connections.contains_key(&(peer, LinkKind::Election)) {
                    self.status.peer_infos.hear(peer, is_quorate, lists);
                }
            }
            PeerEvent::Seen { peer, sight } => {
                let text = format!("probed {peer}: {sight}");
                info!("{text}");
                self.journal.record_throttled(Event::PeerProbed { peer: peer.0.to_string(), result: sight.into() }, &text);
            }
            PeerEvent::Stranger { sid, room } => {
                drop(room);
                let notification = {
                    let protocol = self.protocol.consensus();
                    Notification { state: protocol.state(), vote: protocol.vote(), round: protocol.round() }
                };
                self.election.send(sid, &notification);
            }
        }
    }

    /// Whether the connection was closed before its `Connected` event was handled.
    fn is_void(&self, peer: NodeId, connection: PeerConnectionId) -> bool {
        self.closed_through.get(&peer).is_some_and(|&void| connection <= void)
    }

    fn believes(&self, peer: NodeId, link: LinkKind, connection: PeerConnectionId) -> bool {
        self.connections.get(&(peer, link)) == Some(&connection)
    }

    /// Removes a link's current connection and notifies the protocol.
    pub(super) fn forget(&mut self, peer: NodeId, link: LinkKind, how: LinkLoss) {
        if self.connections.remove(&(peer, link)).is_some() {
            self.status.links.is_gone(peer, link, how);
            if link == LinkKind::Election {
                self.peer_lists.remove(&peer);
            }
            let fetch = if link == LinkKind::Quorum { self.fetches.remove(&peer) } else { None };
            self.handle(Input::Disconnected { peer, link, how });
            // Complete the deferred fetch, or the protocol would never issue another for this peer, even after it reconnects.
            if let Some(consensus::Fetch { reader, .. }) = fetch {
                self.handle(Input::Fetched { reader, entries: Vec::new() });
            }
        }
    }
}
