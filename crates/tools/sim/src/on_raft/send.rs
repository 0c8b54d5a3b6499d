//! Sends messages between Raft members: they may be lost, late, duplicated or reordered.

use crate::fault::Fault;
use crate::network::Delivery;
use crate::on_raft::describe::describe_message;
use crate::on_raft::links::{RaftWorldEvent, Route, StreamKind};
use crate::on_raft::{Raft, Stack, stalled_links, streams};
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id};
use consensus::{Entry, Input, Position};
use raft::{Body, Message};
use std::time::Duration;

pub(super) fn send_message<S: Stack>(
    world: &mut World<Raft<S>>,
    from: usize,
    to: usize,
    message: Message,
) {
    if let Message { term: 0, body: Body::Propose { proposals } } = &message
        && !world.faults.is_active()
    {
        let entries = proposals.iter().map(|(kind, data)| Entry {
            position: Position::ZERO,
            kind: *kind,
            data: data.clone(),
        });
        world.workload.unbound_writes.extend(entries.map(|entry| (S::op_of(&entry), to)));
    }

    if world.links.in_other_cluster[to] {
        return world.links.sent_to_other_cluster.push((from, to, message));
    }
    if world.copies.is_linked_to_copy(&world.members, from, to) {
        return world.copies.send_to_copy(&mut world.time, from, message);
    }
    streams::send_on_best_channel(world, from, to, message);
}

/// Sends a message on a working stream, or by POST if `stream` is `None`. POSTs are not ordered.
pub(super) fn transmit<S: Stack>(
    world: &mut World<Raft<S>>,
    from: usize,
    to: usize,
    stream: Option<StreamKind>,
    message: Message,
) {
    let from_incarnation = world.members[from].incarnation;
    let link = if stream.is_some() {
        Route::Link(world.links.current_link(&world.members, from, to))
    } else {
        Route::SeparateRequest
    };
    let mut unordered = world.time.now();
    let last_arrival = match stream {
        Some(stream) => &mut world.links.end_mut(from, to).last_arrivals[stream as usize],
        None => &mut unordered,
    };
    match world.network.send(world.time.now(), from, to, last_arrival) {
        Delivery::Blocked => {}
        Delivery::Lost => world.fault(Fault::Drop, || {
            format!("m{} to m{}: {}", from + 1, to + 1, describe_message(&message))
        }),
        Delivery::Arrives { at, duplicate_at, reordered, delayed } => {
            world.trace.record(
                world.time.now(),
                (from << 8 | to << 16 | 1 << 24) as u64 ^ message.term << 32,
                || {
                    TraceLine::Traffic(format!(
                        "m{} to m{}: {}",
                        from + 1,
                        to + 1,
                        describe_message(&message)
                    ))
                },
            );
            if reordered {
                world.trace.faults.count(Fault::Reorder);
            }
            if delayed {
                world.trace.faults.count(Fault::Delay);
            }
            // As in Go etcd, leaders of two terms could each append a copy of a proposal without a
            // term.
            if let Some(duplicate_at) = duplicate_at
                && !matches!(message, Message { term: 0, body: Body::Propose { .. } })
            {
                world.trace.faults.count(Fault::Duplicate);
                let message = message.clone();
                world.time.schedule_at(
                    duplicate_at,
                    SimEvent::Link(RaftWorldEvent::Deliver {
                        from,
                        to,
                        from_incarnation,
                        route: link,
                        message,
                    }),
                );
            }
            let (extra_delay, route) =
                choose_late_delivery(world, &message, link).unwrap_or((Duration::ZERO, link));
            world.time.schedule_at(
                at + extra_delay,
                SimEvent::Link(RaftWorldEvent::Deliver {
                    from,
                    to,
                    from_incarnation,
                    route,
                    message,
                }),
            );
        }
    }
}

/// Occasionally delays a forwarded proposal or a response long enough for leadership to change, and
/// possibly change back. A response may even reach a later incarnation than the requester. Returns
/// the delay and the route.
fn choose_late_delivery<S: Stack>(
    world: &mut World<Raft<S>>,
    message: &Message,
    link: Route,
) -> Option<(Duration, Route)> {
    let enabled = world.faults.is_active() && world.plan.is_enabled(Fault::Delay);
    let response = is_response(&message.body);
    if !enabled
        || !(response || matches!(message.body, Body::Propose { .. }))
        || !world.rng.one_in(1, 20)
    {
        return None;
    }
    world.trace.faults.count(Fault::Delay);
    let route = if response && world.rng.one_in(1, 2) { Route::SeparateRequest } else { link };
    Some((world.rng.between(Duration::ZERO, Duration::from_secs(3)), route))
}

pub(crate) fn on_deliver<S: Stack>(
    world: &mut World<Raft<S>>,
    from: usize,
    to: usize,
    from_incarnation: u64,
    route: Route,
    message: Message,
) {
    let link = world.links.end(from, to).link;
    let accepted = match route {
        Route::Link((incarnation, generation)) => {
            world.members[to].incarnation == incarnation && link.accepts(generation)
        }
        Route::SeparateRequest => link.accepts_request(link.generation(), from_incarnation),
    };
    if world.members[to].process.is_none() || !accepted {
        return;
    }
    if route != Route::SeparateRequest
        && world.links.is_stalled(&world.network, &world.plan, from, to)
    {
        return stalled_links::hold_message(world, from, to, from_incarnation, route, message);
    }
    // A path that is now blocked also drops in-flight messages.
    if !world.network.can_send(from, to) {
        return;
    }
    if world.members[to].space.is_suspended && matches!(message.body, Body::Append { .. }) {
        return;
    }
    if world.members[from].incarnation != from_incarnation {
        world.trace.faults.count(Fault::LateDelivery);
    }
    world.trace.record(
        world.time.now(),
        (from << 8 | to << 16 | 2 << 24) as u64 ^ message.term << 32,
        || format!("m{} receives from m{}: {}", to + 1, from + 1, describe_message(&message)),
    );
    world.checker.borrow_mut().on_peer_message(to, from, from_incarnation);
    world.step(to, Input::Receive { from: id(from), message });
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
