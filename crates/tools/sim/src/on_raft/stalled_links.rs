//! Holds the messages of a link whose path is blocked. They arrive with the first retransmission after the repair, unless the
//! link is lost before. Later messages wait behind them.

use crate::on_raft::links::{RaftWorldEvent, Route};
use crate::on_raft::{Raft, Stack};
use crate::world::{SimEvent, World};
use consensus::Instant;
use raft::Message;

/// The messages that wait for a retransmission.
#[derive(Clone, Debug)]
pub(super) struct Stall {
    since: Instant,
    /// Each with its sender's incarnation and its route.
    messages: Vec<(u64, Route, Message)>,
}

impl<S: Stack> World<Raft<S>> {
    pub(super) fn is_stalled(&self, from: usize, to: usize) -> bool {
        let end = self.links.end(from, to);
        self.plan.hosts.stalls_connections && end.link.is_up() && (end.stall.is_some() || !self.network.carries_data(from, to))
    }

    pub(super) fn hold_message(&mut self, from: usize, to: usize, from_incarnation: u64, route: Route, message: Message) {
        let stall = self.links.end_mut(from, to).stall.get_or_insert(Stall { since: self.time.now(), messages: Vec::new() });
        stall.messages.push((from_incarnation, route, message));
        if stall.messages.len() == 1 {
            self.schedule_retransmission(from, to, self.time.now());
        }
    }

    pub(super) fn on_retransmission(&mut self, from: usize, to: usize, since: Instant) {
        let stall = &mut self.links.end_mut(from, to).stall;
        if stall.as_ref().is_none_or(|stall| stall.since != since) || self.members[to].process.is_none() {
            return;
        }
        if !self.network.carries_data(from, to) {
            return self.schedule_retransmission(from, to, since);
        }
        for (from_incarnation, route, message) in stall.take().into_iter().flat_map(|stall| stall.messages) {
            self.on_deliver(from, to, from_incarnation, route, message);
        }
    }

    fn schedule_retransmission(&mut self, from: usize, to: usize, since: Instant) {
        let timeout = self.network.retransmission_timeout(from, to, self.time.now().since(since));
        self.schedule_after(timeout, SimEvent::Link(RaftWorldEvent::Retransmission { from, to, since }));
    }
}
