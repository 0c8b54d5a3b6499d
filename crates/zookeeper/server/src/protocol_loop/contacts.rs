//! Records which peers this server still receives from, as evidence for `quorate why`.

use super::ProtocolLoop;
use consensus::{LinkKind, NodeId, Role};
use journal::Event;
use runtime::contacts::ContactAction;
use runtime::task::spawn_local;
use tracing::info;
use zab::{Message, State};

impl ProtocolLoop {
    pub(super) fn note_contact(&mut self, peer: NodeId, link: LinkKind, messages: &[Message]) {
        let role = self.protocol.role();
        let is_looking =
            |message: &Message| matches!(message, Message::Notification(it) if it.state == State::Looking && !it.is_poll());
        if link == LinkKind::Quorum {
            self.contacts.on_message(self.protocol.now(), peer, role);
            if role == Role::Leader {
                self.recent_learners.insert(peer);
            }
        } else if messages.iter().any(is_looking) && self.recent_learners.remove(&peer) {
            let event = Event::PeerReachable { peer: peer.0.to_string() };
            self.journal.record_throttled(event, &format!("received an election notification from {}", peer.0));
        }
    }

    pub(super) fn record_contacts(&mut self, reads_peers: bool) {
        self.contacts.note_tls_failures(&self.status.recorders.tls);
        for action in self.contacts.poll(self.protocol.now(), self.protocol.role(), reads_peers) {
            let journal = self.journal.clone();
            let record = move |event, text: String| {
                info!("{text}");
                journal.record(event, text);
            };
            match action {
                ContactAction::Record(event, text) => record(event, text),
                ContactAction::Probe(probe) => {
                    let quorum = self.quorum.clone();
                    spawn_local(async move {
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
