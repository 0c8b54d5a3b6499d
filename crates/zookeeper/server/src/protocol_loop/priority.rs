//! Connects the leader priority policy to Zab and the election port.

use super::ZooKeeperProtocolIo;
use consensus::{Consensus, LinkKind};
use replica::{PriorityAnnouncement, PriorityView};
use std::sync::atomic::Ordering;

impl ZooKeeperProtocolIo {
    pub(super) fn poll_leader_priority(&mut self) {
        let election_links = self.links.connected().filter(|&(_, link)| link == LinkKind::Election);
        self.protocol.poll_priority(|zab| PriorityView {
            configuration: zab.configuration(),
            committed: zab.committed().zxid(),
            applied: zab.applied().zxid(),
            successors: zab.successors().collect(),
            election_links: election_links.map(|(peer, _)| peer).collect(),
            keeps_leadership: self.status.is_restoring.load(Ordering::Relaxed),
        });
    }

    /// Sends the announcement with the notification that this server would send in reply to a vote,
    /// which a peer must tolerate at any time. This also reopens lost election links and reveals
    /// silently broken ones. During an election, the votes carry it.
    pub(super) fn announce_priority(&self, announcement: PriorityAnnouncement) {
        self.election.set_priority(announcement);
        let zab = self.protocol.consensus();
        let voters = &zab.configuration().voters;
        if !zab.serving() || !voters.contains(&zab.id()) {
            return;
        }
        let Some(notification) = zab.notification() else { return };
        for &peer in voters.iter().filter(|&&peer| peer != zab.id()) {
            // Java logs every notification.
            let is_java = self.status.peer_infos.is_quorate(peer) == Some(false);
            if !is_java || !self.links.is_connected(peer, LinkKind::Election) {
                self.election.send(peer.0 as i64, &notification);
            }
        }
    }
}
