//! Sends messages between Raft members: they may be lost, late, duplicated or reordered.

use crate::fault::Fault;
use crate::network::Delivery;
use crate::on_raft::describe::describe_message;
use crate::on_raft::links::{RaftWorldEvent, Route, StreamKind};
use crate::on_raft::{Raft, Stack};
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id};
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
        self.send_on_best_channel(from, to, message);
    }

    /// Sends a message on a working stream, or by POST if `stream` is `None`. POSTs are not ordered.
    pub(super) fn transmit(&mut self, from: usize, to: usize, stream: Option<StreamKind>, message: Message) {
        let from_incarnation = self.members[from].incarnation;
        let link = if stream.is_some() { Route::Link(self.current_link(from, to)) } else { Route::SeparateRequest };
        let mut unordered = self.time.now();
        let last_arrival = match stream {
            Some(stream) => &mut self.links.end_mut(from, to).last_arrivals[stream as usize],
            None => &mut unordered,
        };
        match self.network.send(self.time.now(), from, to, last_arrival) {
            Delivery::Blocked => {}
            Delivery::Lost => self.fault(Fault::Drop, || format!("m{} to m{}: {}", from + 1, to + 1, describe_message(&message))),
            Delivery::Arrives { at, duplicate_at, reordered, delayed } => {
                self.trace.record(self.time.now(), (from << 8 | to << 16 | 1 << 24) as u64 ^ message.term << 32, || {
                    TraceLine::Traffic(format!("m{} to m{}: {}", from + 1, to + 1, describe_message(&message)))
                });
                if reordered {
                    self.trace.faults.count(Fault::Reorder);
                }
                if delayed {
                    self.trace.faults.count(Fault::Delay);
                }
                // Forwarded proposals travel on a stream that never duplicates, and the receiver could not detect duplicates.
                if let Some(duplicate_at) = duplicate_at.filter(|_| !matches!(message.body, Body::Propose { .. })) {
                    self.trace.faults.count(Fault::Duplicate);
                    let message = message.clone();
                    self.time.schedule_at(
                        duplicate_at,
                        SimEvent::Link(RaftWorldEvent::Deliver { from, to, from_incarnation, route: link, message }),
                    );
                }
                let (extra_delay, route) = self.choose_late_delivery(&message, link).unwrap_or((Duration::ZERO, link));
                self.time.schedule_at(
                    at + extra_delay,
                    SimEvent::Link(RaftWorldEvent::Deliver { from, to, from_incarnation, route, message }),
                );
            }
        }
    }

    /// Occasionally delays a forwarded proposal or a response long enough for leadership to change, and possibly change back. A
    /// response may even reach a later incarnation than the requester. Returns the delay and the route.
    fn choose_late_delivery(&mut self, message: &Message, link: Route) -> Option<(Duration, Route)> {
        let enabled = self.faults.is_active() && self.plan.is_enabled(Fault::Delay);
        let response = is_response(&message.body);
        if !enabled || !(response || matches!(message.body, Body::Propose { .. })) || !self.rng.one_in(1, 20) {
            return None;
        }
        self.trace.faults.count(Fault::Delay);
        let route = if response && self.rng.one_in(1, 2) { Route::SeparateRequest } else { link };
        Some((self.rng.between(Duration::ZERO, Duration::from_secs(3)), route))
    }

    pub(crate) fn on_deliver(&mut self, from: usize, to: usize, from_incarnation: u64, route: Route, message: Message) {
        let link = self.links.end(from, to).link;
        let accepted = match route {
            Route::Link((incarnation, generation)) => {
                self.members[to].incarnation == incarnation && link.accepts(generation) || self.delivers_over_lost_links()
            }
            Route::SeparateRequest => link.accepts_request(link.generation(), from_incarnation),
        };
        if self.members[to].process.is_none() || !accepted {
            return;
        }
        if route != Route::SeparateRequest && self.is_stalled(from, to) {
            return self.hold_message(from, to, from_incarnation, route, message);
        }
        // A path that is now blocked also drops in-flight messages.
        if !self.network.can_send(from, to) {
            return;
        }
        if self.members[from].incarnation != from_incarnation {
            self.trace.faults.count(Fault::LateDelivery);
        }
        self.trace.record(self.time.now(), (from << 8 | to << 16 | 2 << 24) as u64 ^ message.term << 32, || {
            format!("m{} receives from m{}: {}", to + 1, from + 1, describe_message(&message))
        });
        self.checker.borrow_mut().members[to].protocol.received_incarnations[from] = from_incarnation;
        #[cfg(feature = "mutants")]
        self.feign_receipt(from, to, &message);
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

fn is_response(body: &Body) -> bool {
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
