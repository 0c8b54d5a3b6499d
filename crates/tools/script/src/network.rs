//! In-flight messages and cut links.

use crate::disk::SavedSnapshot;
use crate::protocol::Protocol;
use consensus::{NodeId, SmallSet};
use std::collections::VecDeque;
use std::rc::Rc;

/// A simulated network that delivers messages only on script commands.
#[derive(Clone)]
pub(crate) struct Network<P: Protocol> {
    /// In-flight messages, oldest first.
    in_flight: VecDeque<InFlight<P>>,
    /// Directed links that drop all messages.
    cut: SmallSet<(NodeId, NodeId)>,
    /// Directed links that drop the messages that replicate the log, as a firewall on one port or a
    /// broken stream would.
    blocked: SmallSet<(NodeId, NodeId)>,
}

/// A message in flight.
pub struct InFlight<P: Protocol> {
    pub from: NodeId,
    pub to: NodeId,
    pub message: P::Message,
    /// Protocol-specific data sent with the message.
    pub(crate) attachment: P::Attachment,
    /// The snapshot payload of a snapshot message.
    pub(crate) snapshot: Option<SavedSnapshot>,
    /// The message as text, if the run is being recorded.
    pub(crate) text: Option<Rc<str>>,
}

impl<P: Protocol> Clone for InFlight<P> {
    fn clone(&self) -> InFlight<P> {
        let InFlight { from, to, message, attachment, snapshot, text } = self;
        let message = message.clone();
        let attachment = attachment.clone();
        InFlight {
            from: *from,
            to: *to,
            message,
            attachment,
            snapshot: snapshot.clone(),
            text: text.clone(),
        }
    }
}

impl<P: Protocol> Network<P> {
    /// Creates a fully connected network.
    pub(crate) fn new() -> Network<P> {
        Network { in_flight: VecDeque::new(), cut: SmallSet::new(), blocked: SmallSet::new() }
    }

    pub(crate) fn can_reach(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.contains(&(from, to))
    }

    pub(crate) fn is_blocked(&self, from: NodeId, to: NodeId) -> bool {
        self.blocked.contains(&(from, to))
    }

    /// Whether the link from `from` to `to` carries `message`.
    pub(crate) fn passes(&self, from: NodeId, to: NodeId, message: &P::Message) -> bool {
        self.can_reach(from, to) && !(self.is_blocked(from, to) && P::replicates_log(message))
    }

    /// Queues a message. The caller must have checked `passes`.
    pub(crate) fn send(&mut self, envelope: InFlight<P>) {
        self.in_flight.push_back(envelope);
    }

    /// Removes the oldest message that matches `predicate`.
    pub(crate) fn take(
        &mut self,
        predicate: impl FnMut(&InFlight<P>) -> bool,
    ) -> Option<InFlight<P>> {
        let at = self.in_flight.iter().position(predicate)?;
        self.in_flight.remove(at)
    }

    /// Removes all messages that match `predicate`, oldest first.
    pub(crate) fn take_all(
        &mut self,
        predicate: impl Fn(&InFlight<P>) -> bool,
    ) -> Vec<InFlight<P>> {
        let mut taken = Vec::new();
        while let Some(envelope) = self.take(&predicate) {
            taken.push(envelope);
        }
        taken
    }

    /// Iterates over the in-flight messages, oldest first.
    pub(crate) fn in_flight(&self) -> impl Iterator<Item = &InFlight<P>> {
        self.in_flight.iter()
    }

    /// Iterates over the cut links as `(from, to)`.
    pub(crate) fn cuts(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        self.cut.iter().copied()
    }

    /// Cuts one direction of a link. The caller must drop the messages already in flight on it.
    pub(crate) fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
    }

    /// Blocks one direction of a link. The messages in flight still arrive.
    pub(crate) fn block(&mut self, from: NodeId, to: NodeId) {
        self.blocked.insert((from, to));
    }

    /// Restores one direction of a link.
    pub(crate) fn heal(&mut self, from: NodeId, to: NodeId) {
        self.blocked.remove(&(from, to));
        self.cut.remove(&(from, to));
    }
}
