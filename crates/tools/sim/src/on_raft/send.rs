//! Sends messages between Raft members: they may be lost, late, duplicated or reordered.

use crate::fault::Fault;
use crate::network::Delivery;
use crate::on_raft::describe::describe_message;
use crate::on_raft::links::{RaftWorldEvent, Route, StreamKind};
use crate::on_raft::{Raft, Stack};
use crate::trace::TraceLine;
use crate::world::{Phase, SimEvent, World, id};
use consensus::Input;
use raft::{Body, Message};
use std::time::Duration;

impl<S: Stack> World<Raft<S>> {
    pub(super) fn send_message(&mut self, from: usize, to: usize, message: Message) {
        if self.links.in_other_cluster[to] {
            return self.links.sent_to_other_cluster.push((from, to, message));
        }
        if self.is_linked_to_copy(from, to) {
            return self.send_to_copy(from, message);
        }
        let from_incarnation = self.members[from].incarnation;
        let link = Route::Link(self.standing_link(from, to));
        let stream = if matches!(message.body, Body::Append { .. }) { StreamKind::Appends } else { StreamKind::Others };
        match self.network.send(self.now, from, to, &mut self.links.end_mut(from, to).last_arrivals[stream as usize]) {
            Delivery::Blocked => {}
            Delivery::Lost => self.fault(Fault::Drop, || format!("m{} to m{}: {}", from + 1, to + 1, describe_message(&message))),
            Delivery::Arrives { at, again, reordered, delayed } => {
                self.trace.note(self.now, (from << 8 | to << 16 | 1 << 24) as u64 ^ message.term << 32, || {
                    TraceLine::Traffic(format!("m{} to m{}: {}", from + 1, to + 1, describe_message(&message)))
                });
                if reordered {
                    self.faults.count(Fault::Reorder);
                }
                if delayed {
                    self.faults.count(Fault::Delay);
                }
                // Forwarded proposals travel on a stream that never duplicates, and the receiver could not detect duplicates.
                if let Some(again) = again.filter(|_| !matches!(message.body, Body::Propose { .. })) {
                    self.faults.count(Fault::Duplicate);
                    let message = message.clone();
                    self.event_queue.push(
                        again,
                        SimEvent::Link(RaftWorldEvent::Deliver { from, to, from_incarnation, route: link, message }),
                    );
                }
                let (held, route) = self.draw_late_delivery(&message, link).unwrap_or((Duration::ZERO, link));
                self.event_queue
                    .push(at + held, SimEvent::Link(RaftWorldEvent::Deliver { from, to, from_incarnation, route, message }));
            }
        }
    }

    /// Occasionally delays a forwarded proposal or a response long enough for leadership to change, and possibly change back. A
    /// response may even reach a later incarnation than the requester. Returns the delay and the route.
    fn draw_late_delivery(&mut self, message: &Message, link: Route) -> Option<(Duration, Route)> {
        let may = self.phase == Phase::Chaos && self.plan.is_enabled(Fault::Delay);
        let answers = is_answer(&message.body);
        if !may || !(answers || matches!(message.body, Body::Propose { .. })) || !self.chance.one_in(1, 20) {
            return None;
        }
        self.faults.count(Fault::Delay);
        let route = if answers && self.chance.one_in(1, 2) { Route::SeparateRequest } else { link };
        Some((self.chance.between(Duration::ZERO, Duration::from_secs(3)), route))
    }

    pub(crate) fn on_deliver(&mut self, from: usize, to: usize, from_incarnation: u64, route: Route, message: Message) {
        let link = self.links.end(from, to).link;
        let counts = match route {
            Route::Link((incarnation, generation)) => {
                self.members[to].incarnation == incarnation && link.accepts(generation) || self.delivers_over_lost_links()
            }
            Route::SeparateRequest => link.accepts_request(link.generation(), from_incarnation),
        };
        // A path that is now blocked also drops in-flight messages.
        if self.members[to].process.is_none() || !counts || !self.network.passes(from, to) {
            return;
        }
        if self.members[from].incarnation != from_incarnation {
            self.faults.count(Fault::LateDelivery);
        }
        self.trace.note(self.now, (from << 8 | to << 16 | 2 << 24) as u64 ^ message.term << 32, || {
            format!("m{} receives from m{}: {}", to + 1, from + 1, describe_message(&message))
        });
        self.checker.borrow_mut().members[to].protocol.heard_incarnations[from] = from_incarnation;
        self.step(to, Input::Receive { from: id(from), message });
    }

    /// True only for the corresponding mutant.
    fn delivers_over_lost_links(&self) -> bool {
        #[cfg(feature = "mutants")]
        return self.plan.mutant == Some(crate::options::Mutant::DeliversOverLostLinks);
        #[cfg(not(feature = "mutants"))]
        false
    }
}

fn is_answer(body: &Body) -> bool {
    matches!(
        body,
        Body::HeartbeatAck { .. }
            | Body::ReadIndexReady { .. }
            | Body::Vote { .. }
            | Body::PreVote { .. }
            | Body::Appended { .. }
            | Body::Refused { .. }
    )
}
