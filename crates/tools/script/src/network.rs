//! Messages in flight, and which links are cut.

use crate::disk::SavedSnapshot;
use crate::protocol::Protocol;
use consensus::{NodeId, SmallSet};
use std::collections::VecDeque;
use std::rc::Rc;

/// The network between the members: nothing arrives unless the script lets it.
pub(crate) struct Network<P: Protocol> {
    /// What is under way, oldest first.
    flights: VecDeque<InFlight<P>>,
    /// Directed links that lose everything.
    cut: SmallSet<(NodeId, NodeId)>,
}

/// A message in flight.
pub(crate) struct InFlight<P: Protocol> {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) message: P::Message,
    /// What goes with it.
    pub(crate) beside: P::Beside,
    /// A snapshot's bytes, if the message announces one.
    pub(crate) snapshot: Option<SavedSnapshot>,
    /// The message as text, if the run is being recorded.
    pub(crate) text: Option<Rc<str>>,
}

impl<P: Protocol> Clone for InFlight<P> {
    fn clone(&self) -> InFlight<P> {
        let InFlight { from, to, message, beside, snapshot, text } = self;
        let (message, beside) = (message.clone(), beside.clone());
        InFlight { from: *from, to: *to, message, beside, snapshot: snapshot.clone(), text: text.clone() }
    }
}

impl<P: Protocol> Network<P> {
    /// A network without cuts.
    pub(crate) fn new() -> Network<P> {
        Network { flights: VecDeque::new(), cut: SmallSet::new() }
    }

    /// Whether what `from` sends can reach `to`.
    pub(crate) fn carries(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Puts a message under way. The caller has asked `carries`.
    pub(crate) fn send(&mut self, flight: InFlight<P>) {
        self.flights.push_back(flight);
    }

    /// Takes the oldest message that `wanted` wants.
    pub(crate) fn take(&mut self, wanted: impl Fn(&InFlight<P>) -> bool) -> Option<InFlight<P>> {
        let at = self.flights.iter().position(wanted)?;
        self.flights.remove(at)
    }

    /// Takes every message that `wanted` wants, oldest first.
    pub(crate) fn take_all(&mut self, wanted: impl Fn(&InFlight<P>) -> bool) -> Vec<InFlight<P>> {
        let mut taken = Vec::new();
        while let Some(flight) = self.take(&wanted) {
            taken.push(flight);
        }
        taken
    }

    /// What is under way, oldest first.
    pub(crate) fn flights(&self) -> impl Iterator<Item = &InFlight<P>> {
        self.flights.iter()
    }

    /// Directed links that lose everything.
    pub(crate) fn cuts(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        self.cut.iter().copied()
    }

    /// From now on nothing gets from `from` to `to`. What was under way there is still taken out by the caller.
    pub(crate) fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
    }

    /// The link from `from` to `to` works again.
    pub(crate) fn heal(&mut self, from: NodeId, to: NodeId) {
        self.cut.remove(&(from, to));
    }
}
