//! Records which peers this server still receives from, as evidence for `quorate why`.

use super::ZooKeeperProtocolIo;
use consensus::{LinkKind, NodeId, Role, SmallSet};
use journal::Event;
use runtime::contacts::{ContactAction, ContactTracker};
use runtime::task::spawn;
use std::time::Duration;
use tracing::info;
use zab::{Message, State};

pub(super) struct Contacts {
    pub(super) tracker: ContactTracker,
    /// The learners of this server's latest leadership that have not looked for a leader since.
    recent_learners: SmallSet<NodeId>,
}

impl Contacts {
    pub(super) fn new(tick: Duration) -> Contacts {
        // A leader pings at least twice per tick.
        let tracker = ContactTracker::new(tick * 3 / 4, |id| id.0.to_string());
        Contacts { tracker, recent_learners: SmallSet::new() }
    }

    pub(super) fn clear_learners(&mut self) {
        self.recent_learners = SmallSet::new();
    }
}

impl ZooKeeperProtocolIo {
    pub(super) fn note_contact(&mut self, peer: NodeId, link: LinkKind, messages: &[Message]) {
        let role = self.protocol.role();
        let is_looking = |message: &Message| matches!(message, Message::Notification(it) if it.state == State::Looking && !it.is_poll());
        if link == LinkKind::Quorum {
            self.contacts.tracker.on_message(self.protocol.now(), peer, role);
            if role == Role::Leader {
                self.contacts.recent_learners.insert(peer);
            }
        } else if messages.iter().any(is_looking) && self.contacts.recent_learners.remove(&peer) {
            let event = Event::PeerReachable { peer: peer.0.to_string() };
            self.journal.record_throttled(
                event,
                &format!("received an election notification from {}", peer.0),
            );
        }
    }

    pub(super) fn record_contacts(&mut self, reads_peers: bool) {
        self.contacts.tracker.note_tls_failures(&self.status.recorders.tls);
        for action in
            self.contacts.tracker.poll(self.protocol.now(), self.protocol.role(), reads_peers)
        {
            let journal = self.journal.clone();
            let record = move |event, text: String| {
                info!("{text}");
                journal.record(event, text);
            };
            match action {
                ContactAction::Record(event, text) => record(event, text),
                ContactAction::Probe(probe) => {
                    let quorum = self.quorum.clone();
                    spawn(async move {
                        let addresses = quorum.addresses(probe.peer).await;
                        if let Some((event, text)) = probe.run(addresses).await {
                            record(event, text);
                        }
                    });
                }
            }
        }
    }
}
