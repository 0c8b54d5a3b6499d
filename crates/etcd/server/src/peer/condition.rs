//! Exchanges each member's [`StorageCondition`] in a header of peer requests. A change triggers a
//! [probe](super::probe), which delivers it.

use super::inbox::PeerEvent;
use super::{Peer, Transport, TransportState};
use consensus::NodeId;
use etcd_member::StorageCondition;
use hyper::header::HeaderMap;

/// Quorate extension. Go members do not send it and ignore it.
const STORAGE_CONDITION: &str = "x-quorate-storage";

impl Transport {
    /// A peer's last known condition.
    pub(crate) fn condition_of(&self, peer: NodeId) -> StorageCondition {
        self.peer(peer).map(|peer| *peer.condition.borrow()).unwrap_or_default()
    }

    pub(super) fn receive_condition(&self, peer: &Peer, headers: &HeaderMap) {
        let condition = headers
            .get(STORAGE_CONDITION)
            .map(|text| StorageCondition::parse(text.as_bytes()))
            .unwrap_or_default();
        if peer.condition.send_replace(condition).can_lead() != condition.can_lead() {
            let _ = self
                .events
                .send(PeerEvent::Fitness { peer: peer.id, is_fit: condition.can_lead() });
        }
    }
}

impl TransportState {
    pub(crate) fn own_condition(&self) -> StorageCondition {
        *self.condition.borrow()
    }

    /// Changes this member's condition. The size of the data is not urgent, and waits for the next
    /// periodic probe.
    pub(crate) fn update_condition(&self, edit: impl FnOnce(&mut StorageCondition)) {
        self.condition.send_if_modified(|condition| {
            let before = *condition;
            edit(condition);
            *condition != StorageCondition { data_bytes: condition.data_bytes, ..before }
        });
    }

    pub(super) fn add_condition_header(&self, headers: &mut HeaderMap) {
        headers.insert(
            STORAGE_CONDITION,
            self.own_condition().to_string().parse().expect("a condition is ASCII"),
        );
    }
}
