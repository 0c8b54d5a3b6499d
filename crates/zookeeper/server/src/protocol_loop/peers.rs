//! Handles peer events. Events from any but the current connection of a link are ignored.

use super::ZooKeeperProtocolIo;
use crate::disk::SnapshotAndFetchCommand;
use crate::peer::inbox::PeerEvent;
use consensus::{Input, LinkKind, LinkLoss, NodeId, Position};
use tracing::info;
use zab::{Message, Notification, Packet, State};
use zookeeper_wire::quorum::PacketExtras;

impl ZooKeeperProtocolIo {
    pub(super) fn on_peer_event(&mut self, event: PeerEvent) {
        match event {
            PeerEvent::Connected { peer, link: LinkKind::Quorum, connection }
                if self.links.is_stale(peer, connection) => {}
            PeerEvent::Connected { peer, link, connection } => {
                self.remove_connection(peer, link, LinkLoss::Lost);
                info!(%peer, ?link, "connected");
                self.links.insert(peer, link, connection);
                self.status.links.mark_up(peer, link);
                if link == LinkKind::Quorum
                    && let Some((local, remote)) = self.quorum.socket_addresses(peer)
                {
                    self.status.recorders.link(peer.0).add_socket(local, remote);
                }

                self.handle(Input::Connected { peer, link, incarnation: 0 });
                if link == LinkKind::Election {
                    // Quorate identifies itself in a membership report before its first vote. Java
                    // 3.4 sends no report.
                    self.protocol.consensus_mut().set_peer_is_java(peer, true);
                }
            }
            PeerEvent::Disconnected { peer, link, connection, loss } => {
                if self.links.is_current(peer, link, connection) {
                    info!(%peer, ?link, ?loss, "disconnected");
                    self.remove_connection(peer, link, loss);
                }
            }
            // A newer attempt is already in progress.
            PeerEvent::Unreachable { peer, link: LinkKind::Quorum, .. }
                if self.quorum.is_dialing(peer) => {}
            PeerEvent::Unreachable { peer, link, loss } => {
                self.status.links.mark_down(peer, link, loss);
                self.handle(Input::Disconnected { peer, link, cause: loss });
            }
            PeerEvent::Received { peer, link, connection, messages, extras, permit } => {
                drop(permit);
                self.note_contact(peer, link, &messages);

                let mut extras = extras.into_iter().peekable();
                for (index, mut message) in messages.into_iter().enumerate() {
                    let extras = extras.next_if(|&(at, _)| at == index).map(|(_, extras)| extras);
                    // Recheck for each message: an earlier one may have closed the connection.
                    if self.links.is_current(peer, link, connection)
                        && !self.on_transfer_request(peer, &message)
                    {
                        self.on_claim(&message, extras.as_ref());
                        self.on_packet_extras(peer, &mut message, extras);
                        self.handle(Input::Receive { from: peer, message });
                    }
                }
            }
            PeerEvent::SnapshotProgress { peer, connection } => {
                // The transfer may outlast the leader timeout. A synthetic PING, which gets no
                // reply in this phase, signals that the leader is alive.
                if self.links.is_current(peer, LinkKind::Quorum, connection) {
                    self.note_contact(peer, LinkKind::Quorum, &[]);
                    let ping = Packet::Ping { last: Position::ZERO, touched: Vec::new() };
                    self.handle(Input::Receive { from: peer, message: Message::Packet(ping) });
                }
            }
            PeerEvent::SnapshotReceived { peer, connection, message } => {
                if self.links.is_current(peer, LinkKind::Quorum, connection) {
                    self.handle(Input::SnapshotArrived { from: peer, message });
                }
            }
            PeerEvent::SnapshotSent { to, connection, delivered } => {
                if self.links.is_current(to, LinkKind::Quorum, connection) {
                    self.handle(Input::SnapshotSent { to, delivered });
                }
            }
            PeerEvent::Drained { peer, connection } => {
                if self.links.is_current(peer, LinkKind::Quorum, connection)
                    && let Some(fetch) = self.links.take_deferred_fetch(peer)
                {
                    self.disk.send_to_data_thread(SnapshotAndFetchCommand::Fetch(fetch));
                }
            }
            PeerEvent::MembershipReport {
                peer,
                memberships,
                from,
                is_quorate,
                accepts_clock_epochs,
            } => {
                if !accepts_clock_epochs {
                    // That peer could never follow this server above the floor.
                    self.protocol.consensus_mut().set_epoch_floor(0);
                }
                self.on_membership_report(peer, &memberships, from);
                if self.links.is_connected(peer, LinkKind::Election) {
                    self.protocol.consensus_mut().set_peer_is_java(peer, !is_quorate);
                    self.status.peer_infos.record(
                        peer,
                        is_quorate,
                        accepts_clock_epochs,
                        memberships,
                    );
                }
            }
            PeerEvent::UnreadableMembership(error) => self.unreadable_membership = Some(error),
            PeerEvent::Priority { peer, announcement } => {
                self.protocol.on_peer_priority(peer, announcement)
            }
            PeerEvent::Report(report) => self.on_report(report),
            PeerEvent::HostProbed(probe, outcome) => self.protocol.on_host_probed(probe, outcome),
            PeerEvent::UnconfiguredVote { sid, permit } => {
                drop(permit);
                let notification = {
                    let protocol = self.protocol.consensus();
                    Notification {
                        state: protocol.state(),
                        vote: protocol.vote(),
                        round: protocol.round(),
                    }
                };
                self.election.send(sid, &notification);
            }
        }
    }

    /// Records the verified claim in the first packet of a quorum link.
    fn on_claim(&self, message: &Message, extras: Option<&PacketExtras>) {
        let claim = if let Some(PacketExtras::Claim(claim)) = extras { &claim[..] } else { &[] };
        match message {
            Message::Packet(Packet::LeaderInfo { .. }) => {
                self.identities.borrow_mut().on_leader(claim)
            }
            Message::Packet(Packet::LearnerInfo { .. }) => self.on_learner_claim(claim),
            _ => {}
        }
    }

    pub(super) fn on_learner_claim(&self, claim: &[u8]) {
        let protocol = self.protocol.consensus();
        let mut identities = self.identities.borrow_mut();
        // A learner may know the result of the election first.
        if matches!(protocol.state(), State::Looking | State::Leading) {
            identities.on_learner(claim, protocol.configuration());
        }
        if protocol.established().is_some() && self.records.is_some() {
            identities.on_leading();
        }
    }

    /// Removes a link's current connection and notifies the protocol.
    pub(super) fn remove_connection(&mut self, peer: NodeId, link: LinkKind, loss: LinkLoss) {
        if self.links.remove(peer, link) {
            self.status.links.mark_down(peer, link, loss);
            if link == LinkKind::Election {
                self.membership_state.forget_peer(peer);
            }
            let fetch =
                if link == LinkKind::Quorum { self.links.take_deferred_fetch(peer) } else { None };
            self.handle(Input::Disconnected { peer, link, cause: loss });
            // Complete the deferred fetch, or the protocol would never issue another for this peer,
            // even after it reconnects.
            if let Some(consensus::Fetch { reader, .. }) = fetch {
                self.handle(Input::Fetched { reader, entries: Vec::new() });
            }
        }
    }
}
