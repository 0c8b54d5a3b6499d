//! The state of one end of a link to another member. It decides which messages are accepted.
//!
//! After a link was reported as lost nothing may come over it: a dead leader's heartbeat would bind its followers for another election
//! timeout. What was sent before, and is handed in late, is void.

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
    /// There was none yet.
    #[default]
    New,
    /// There is one.
    Up,
    /// It was lost. The other process may still run.
    Lost,
    /// It was lost, and the other process is gone.
    Refused,
}

impl SinglePeerLinkTracker {
    /// There is a connection to the other member's process `incarnation`, or 0 if that does not name itself.
    pub fn connect(&mut self, incarnation: u64) {
        (self.state, self.incarnation) = (LinkState::Up, incarnation);
    }

    /// The connection is lost: all that is still on its way over it is void.
    pub fn lose(&mut self, how: LinkLoss) {
        self.state = if how == LinkLoss::Refused { LinkState::Refused } else { LinkState::Lost };
        self.generation += 1;
    }

    /// Up, lost, refused, or never connected.
    pub fn state(&self) -> LinkState {
        self.state
    }

    /// Whether there is a connection.
    pub fn is_up(&self) -> bool {
        self.state == LinkState::Up
    }

    /// The other process at the last connection. 0 if there was none, or if it does not name itself.
    pub fn incarnation(&self) -> u64 {
        self.incarnation
    }

    /// Grows whenever the link is lost.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether a message counts that was sent over the link in this generation.
    pub fn accepts(&self, generation: u64) -> bool {
        generation == self.generation
    }

    /// Whether a message counts that process `incarnation` sent in a request of its own, and that arrived in this generation. It does not if
    /// that process is gone, or if another one answers for the member now: what a member confirmed may be gone with its disk.
    pub fn accepts_request(&self, generation: u64, incarnation: u64) -> bool {
        let other_process = incarnation != 0 && self.incarnation != 0 && incarnation != self.incarnation;
        !other_process && self.state != LinkState::Refused && self.accepts(generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_counts_that_was_sent_before_the_link_was_lost() {
        let mut link = SinglePeerLinkTracker::default();
        assert!(link.accepts_request(0, 7), "a request may come before any connection");
        link.connect(7);
        let before = link.generation();
        assert!(link.accepts(before) && link.accepts_request(before, 7) && !link.accepts_request(before, 6));
        link.lose(LinkLoss::Lost);
        assert!(!link.accepts(before) && !link.accepts_request(before, 7));
        assert!(link.accepts_request(link.generation(), 7), "its process may live");
        link.lose(LinkLoss::Refused);
        assert!(!link.accepts_request(link.generation(), 7), "it does not");
        link.connect(8);
        assert!(link.is_up() && !link.accepts(before) && link.accepts_request(link.generation(), 8));
    }
}
