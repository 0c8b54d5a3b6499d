//! The state of one end of a peer link, which determines the messages to accept.
//!
//! No message may be delivered after the link is reported lost: a dead leader's heartbeat would
//! keep its followers from voting for another election timeout. Messages that were sent before the
//! loss and arrive late are dropped.

use consensus::LinkLoss;

/// One end of a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SinglePeerLinkTracker {
    state: LinkState,
    incarnation: u64,
    generation: u64,
}

/// The connection state of a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LinkState {
    /// Never connected.
    #[default]
    New,
    /// Connected.
    Up,
    /// Disconnected. The peer process may still be running.
    Lost,
    /// Disconnected, and the peer process has exited.
    Refused,
}

impl SinglePeerLinkTracker {
    /// Records a connection to the peer process `incarnation`, which is 0 if the peer does not
    /// report one.
    pub fn connect(&mut self, incarnation: u64) {
        self.state = LinkState::Up;
        self.incarnation = incarnation;
    }

    /// Records the loss of the connection, which invalidates all in-flight messages.
    pub fn disconnect(&mut self, loss: LinkLoss) {
        self.state = if loss == LinkLoss::Refused { LinkState::Refused } else { LinkState::Lost };
        self.generation += 1;
    }

    /// Returns the connection state.
    pub fn state(&self) -> LinkState {
        self.state
    }

    /// Whether the link is connected.
    pub fn is_up(&self) -> bool {
        self.state == LinkState::Up
    }

    /// The peer's incarnation at the last connection, or 0 if it never connected or reported none.
    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Whether the link may lead to process `incarnation`, which is 0 if unknown. Only then does a
    /// rejection of that process close the link. Otherwise, a forgotten host that claims the peer's
    /// id could keep disconnecting the real peer.
    pub fn may_lead_to(&self, incarnation: u64) -> bool {
        incarnation == 0 || incarnation == self.incarnation
    }

    /// Incremented on every connection loss.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether to accept a message that was sent over the link in `generation`.
    pub fn accepts(&self, generation: u64) -> bool {
        generation == self.generation
    }

    /// Whether to accept a message that process `incarnation` sent as a separate request and that
    /// arrived in `generation`. It is dropped if that process has exited or been replaced, because
    /// the entries it acknowledged may have been lost with its disk.
    pub fn accepts_request(&self, generation: u64, incarnation: u64) -> bool {
        let other_process =
            incarnation != 0 && self.incarnation != 0 && incarnation != self.incarnation;
        !other_process && self.state != LinkState::Refused && self.accepts(generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_sent_before_link_loss_are_dropped() {
        let mut link = SinglePeerLinkTracker::default();
        assert!(link.accepts_request(0, 7), "a request may precede the first connection");
        link.connect(7);
        let before = link.generation();
        assert!(
            link.accepts(before)
                && link.accepts_request(before, 7)
                && !link.accepts_request(before, 6)
        );
        link.disconnect(LinkLoss::Lost);
        assert!(!link.accepts(before) && !link.accepts_request(before, 7));
        assert!(
            link.accepts_request(link.generation(), 7),
            "the peer process may still be running"
        );
        link.disconnect(LinkLoss::Refused);
        assert!(!link.accepts_request(link.generation(), 7), "the peer process has exited");
        link.connect(8);
        assert!(
            link.is_up() && !link.accepts(before) && link.accepts_request(link.generation(), 8)
        );
    }
}
