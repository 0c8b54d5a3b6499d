//! Exchanges leader priorities in a header of peer requests. A change triggers a
//! [probe](super::probe), which delivers it.

use super::inbox::PeerEvent;
use super::{Transport, TransportState};
use etcd_wire::peer::http::{SERVER_FROM, parse_id};
use hyper::header::HeaderMap;
use replica::PriorityAnnouncement;

/// Quorate extension: the sender's [`PriorityAnnouncement`]. Go members do not send it and ignore
/// it.
const LEADER_PRIORITY: &str = "x-quorate-leader-priority";

impl Transport {
    /// Sets this member's announcement. The periodic probes repeat it.
    pub(crate) fn announce_priority(&self, announcement: PriorityAnnouncement) {
        self.shared
            .priority
            .send_if_modified(|current| std::mem::replace(current, announcement) != announcement);
    }

    /// Reports the priority and the condition in an admitted request, or their absence, if the
    /// sender is a member of this cluster.
    pub(crate) fn receive_announcements(&self, headers: &HeaderMap) {
        let sender =
            headers.get(SERVER_FROM).and_then(|id| self.peer(parse_id(id.to_str().ok()?)?));
        if let Some(peer) = sender
            && self.shared.identity.check(headers).is_ok()
        {
            let announcement = headers
                .get(LEADER_PRIORITY)
                .map(|text| PriorityAnnouncement::parse(text.as_bytes()));
            let _ = self.events.send(PeerEvent::Priority { peer: peer.id, announcement });
            self.receive_condition(&peer, headers);
        }
    }
}

impl TransportState {
    pub(super) fn add_priority_header(&self, headers: &mut HeaderMap) {
        headers.insert(
            LEADER_PRIORITY,
            self.priority.borrow().to_string().parse().expect("an announcement is ASCII"),
        );
    }
}
