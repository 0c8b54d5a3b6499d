//! Connects the leader priority policy to Zab and the election port.

use super::ProtocolLoop;
use crate::admin_log::Actor;
use consensus::{Consensus, LinkKind};
use journal::{Event, Reason};
use replica::{PriorityAnnouncement, PriorityTransfer, PriorityView};
use std::sync::atomic::Ordering;
use tracing::info;

impl ProtocolLoop {
    pub(super) fn poll_priority(&mut self) {
        let election_links = self.connections.keys().filter(|(_, link)| *link == LinkKind::Election);
        self.protocol.poll_priority(
            self.now,
            |zab| PriorityView {
                configuration: zab.configuration(),
                committed: zab.committed().zxid(),
                applied: zab.applied().zxid(),
                successors: zab.successors().collect(),
                election_links: election_links.map(|&(peer, _)| peer).collect(),
                keeps_leadership: self.status.is_restoring.load(Ordering::Relaxed),
            },
            &mut self.effects,
        );
    }

    /// Sends the announcement with the notification that this server would send in reply to a vote, which a peer must tolerate at
    /// any time. This also reopens lost election links and reveals silently broken ones. During an election, the votes carry it.
    pub(super) fn announce_priority(&self, announcement: PriorityAnnouncement) {
        self.election.set_priority(announcement);
        let zab = self.protocol.consensus();
        let voters = &zab.configuration().voters;
        let Some(notification) = zab.notification().filter(|_| zab.serving() && voters.contains(&zab.id())) else { return };
        for &peer in voters.iter().filter(|&&peer| peer != zab.id()) {
            // Java logs every notification.
            let is_java = self.status.peer_infos.is_quorate(peer) == Some(false);
            if !is_java || !self.connections.contains_key(&(peer, LinkKind::Election)) {
                self.election.send(peer.0 as i64, &notification);
            }
        }
    }

    pub(super) fn record_priority_transfer(&self, transfer: PriorityTransfer) {
        let PriorityTransfer { peer, peer_priority, priority } = transfer;
        let reason = Reason::HigherPriority { peer: peer.0.to_string(), peer_priority, priority };
        info!("{transfer}");
        Actor::default().log(&format!("transfer leadership to server {}, which has a higher priority", peer.0), "started");
        self.journal.record(Event::TransferNeeded { reason }, transfer.to_string());
    }
}
