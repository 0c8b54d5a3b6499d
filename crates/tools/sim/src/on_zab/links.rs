//! Opens connections between servers, delivers their messages, and closes them.

use crate::fault::Fault;
use crate::member_copy;
use crate::members::Members;
use crate::network::Network;
use crate::on_zab::connections::{EndState, LinkOrClientEvent, Payload, ServerConnections};
use crate::on_zab::describe::describe_message;
use crate::on_zab::{Stack, Zab, rollout, snapshot_transfer};
use crate::timeline::Timeline;
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id};
use consensus::{Input, Instant, LinkKind, LinkLoss, Rng};
use std::time::Duration;
use zab::{Message, ReconfigInfo};

/// Maximum number of connection retries, and the interval between them.
const ATTEMPTS_MAX: u32 = 15;
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(200);

// ---- opening ----

/// Sends a message. Notifications use the election connection, which is opened on demand. Packets
/// need an open quorum connection, or are dropped.
pub(super) fn send_message<S: Stack>(
    world: &mut World<Zab<S>>,
    from: usize,
    to: usize,
    message: Message,
) {
    if world.copies.is_linked_to_copy(&world.members, from, to)
        && message.link() == LinkKind::Quorum
    {
        return world.copies.send_to_copy(&mut world.time, from, message);
    }
    if world.copies.has_copy(to) && message.link() == LinkKind::Election {
        world.copies.send_to_copy(&mut world.time, from, message.clone());
    }
    let slot = world.links.slot(from, to, message.link());
    world.trace.record(world.time.now(), (from << 8 | to << 16 | 1 << 24) as u64, || {
        TraceLine::Traffic(format!(
            "m{} to m{}: {}{}",
            from + 1,
            to + 1,
            describe_message(&message),
            if slot.is_none() { " (no link)" } else { "" }
        ))
    });
    let sender = world.members[from].process.as_ref();
    let reconfig_info = sender
        .map(|process| process.protocol.consensus().core().reconfig_info(&message))
        .unwrap_or_default();
    let is_poll = matches!(&message, Message::Notification(notification) if notification.is_poll());
    match (message.link(), slot) {
        (LinkKind::Election, Some((conn, end))) if !is_poll => {
            world.links.outbox(from, to).last_sent = Some((message.clone(), reconfig_info.clone()));
            transmit_message(world, conn, end, message, reconfig_info);
        }
        (LinkKind::Election, None) => {
            let outbox = world.links.outbox(from, to);
            let waiting = if is_poll { &mut outbox.waiting_poll } else { &mut outbox.waiting };
            *waiting = Some((message, reconfig_info));
            if !std::mem::replace(&mut outbox.dialing, true) {
                world.links.dial(
                    &world.members,
                    &mut world.network,
                    &mut world.time,
                    from,
                    to,
                    LinkKind::Election,
                );
            }
        }
        (_, Some((conn, end))) => transmit_message(world, conn, end, message, reconfig_info),
        (_, None) => {}
    }
}

pub(super) fn on_dialed<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    peer: usize,
    link: LinkKind,
    incarnation: u64,
    attempt: u32,
    number: u64,
) {
    let canceled = match link {
        LinkKind::Quorum => {
            !(world.links.is_dialing(member, peer)
                && world.links.dial_number(member, peer) == number)
        }
        // The peer may have connected meanwhile.
        _ => !world.links.outbox(member, peer).dialing,
    };
    if !world.is_running(member, incarnation) || canceled {
        return;
    }
    let block = world.network.path_mut(member, peer).quorum_port_block;
    let block = block
        .filter(|&(until, _)| link == LinkKind::Quorum && world.time.now() < until)
        .map(|(_, cause)| cause);
    if block == Some(LinkLoss::Lost) || !world.network.completes_handshake(member, peer) {
        if attempt < ATTEMPTS_MAX {
            let retry = LinkOrClientEvent::Dialed {
                member,
                peer,
                link,
                incarnation,
                attempt: attempt + 1,
                number,
            };
            return world.schedule_after(ATTEMPT_INTERVAL, SimEvent::Link(retry));
        }
        return dial_failed(world, member, peer, link, LinkLoss::Lost);
    }
    // The observer master port is open only while the follower is serving observers.
    let core = |member: usize| {
        world.members[member].process.as_ref().map(|process| process.protocol.consensus().core())
    };
    let wants_master = link == LinkKind::Quorum
        && core(member).is_some_and(|zab| zab.observer_master() == Some(id(peer)));
    if block.is_some()
        || world.members.refuses_connections(&world.plan, peer)
        || core(peer).is_some_and(|zab| wants_master && !zab.is_observer_master())
    {
        return dial_failed(world, member, peer, link, LinkLoss::Refused);
    }
    match link {
        LinkKind::Election if member < peer => {
            world.links.outbox(member, peer).dialing = false;
            let delay = world.network.delay(member, peer);
            let incarnation = world.members[peer].incarnation;
            world.schedule_after(
                delay,
                SimEvent::Link(LinkOrClientEvent::ConnectionRequest {
                    member: peer,
                    peer: member,
                    incarnation,
                }),
            );
        }
        _ => connected(world, member, peer, link),
    }
}

fn dial_failed<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    peer: usize,
    link: LinkKind,
    cause: LinkLoss,
) {
    if link == LinkKind::Quorum {
        world.links.end_dial(member, peer);
    } else {
        world.links.outbox(member, peer).dialing = false;
    }
    world.trace.record(world.time.now(), (member << 8 | peer << 16 | 13) as u64, || {
        format!("m{} cannot reach m{}'s {link:?} port: {cause:?}", member + 1, peer + 1)
    });
    world.step(member, Input::Disconnected { peer: id(peer), link, cause });
}

/// The server with the larger id opens the election connection. A request from the one with the
/// smaller id shows that any existing connection is dead.
pub(super) fn on_connection_request<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    peer: usize,
    incarnation: u64,
) {
    if !world.is_running(member, incarnation) {
        return;
    }
    if let Some((conn, end)) = world.links.slot(member, peer, LinkKind::Election) {
        world.links.close(&mut world.network, &mut world.rng, &mut world.time, conn, end);
        world.step(
            member,
            Input::Disconnected { peer: id(peer), link: LinkKind::Election, cause: LinkLoss::Lost },
        );
    }
    let missing = world.is_running(member, incarnation)
        && world.links.slot(member, peer, LinkKind::Election).is_none();
    if missing && !std::mem::replace(&mut world.links.outbox(member, peer).dialing, true) {
        world.links.dial(
            &world.members,
            &mut world.network,
            &mut world.time,
            member,
            peer,
            LinkKind::Election,
        );
    }
}

fn connected<S: Stack>(world: &mut World<Zab<S>>, member: usize, peer: usize, link: LinkKind) {
    if link == LinkKind::Quorum {
        world.links.end_dial(member, peer);
    }
    let conn = world.links.open(
        link,
        (member, world.members[member].incarnation),
        (peer, world.members[peer].incarnation),
    );
    world.links.drop_silently(
        &mut world.network,
        &mut world.rng,
        &mut world.time,
        member,
        peer,
        link,
    );
    world.links.set_slot(member, peer, link, Some(conn));
    world.trace.record(world.time.now(), (member << 8 | peer << 16 | 12) as u64, || {
        format!("m{} is connected to m{} ({link:?})", member + 1, peer + 1)
    });
    if link == LinkKind::Election {
        transmit(world, conn, 0, Payload::Hello, Duration::ZERO);
        flush(world, member, peer, conn, 0);
    }
    if world.members[peer].process.is_none() {
        // A proxy has accepted the connection, and finds no process behind it.
        world.links.close(&mut world.network, &mut world.rng, &mut world.time, conn, 1);
    }
    world.step(member, Input::Connected { peer: id(peer), link, incarnation: 0 });
}

/// Sends the queued notification on a new election connection, or resends the last one if none is
/// queued.
fn flush<S: Stack>(world: &mut World<Zab<S>>, member: usize, peer: usize, conn: usize, end: usize) {
    let outbox = world.links.outbox(member, peer);
    outbox.dialing = false;
    if let Some(waiting) = outbox.waiting.take() {
        outbox.last_sent = Some(waiting);
    }
    for (message, reconfig_info) in
        [outbox.last_sent.clone(), outbox.waiting_poll.take()].into_iter().flatten()
    {
        transmit_message(world, conn, end, message, reconfig_info);
    }
}

/// Accepts a connection, replacing any older one.
fn accept<S: Stack>(world: &mut World<Zab<S>>, conn: usize, end: usize) {
    let member = world.links.end(conn, end).member;
    let peer = world.links.end(conn, 1 - end).member;
    let link = world.links.conn(conn).link;
    if link == LinkKind::Quorum && world.links.follows(member, peer) {
        // The two servers are trying to follow each other. Reject the incoming connection.
        return world.links.close(&mut world.network, &mut world.rng, &mut world.time, conn, end);
    }
    let incarnation = world.members[member].incarnation;
    if link == LinkKind::Quorum {
        member_copy::unlink_copy(world, member, peer);
    }
    if !world.is_running(member, incarnation) {
        return;
    }
    let replaced = world.links.slot(member, peer, link).is_some();
    world.links.drop_silently(
        &mut world.network,
        &mut world.rng,
        &mut world.time,
        member,
        peer,
        link,
    );
    world.links.end_mut(conn, end).state = EndState::Up;
    world.links.set_slot(member, peer, link, Some(conn));
    world.trace.record(world.time.now(), (member << 8 | peer << 16 | 21) as u64, || {
        format!("m{} accepts a connection from m{} ({link:?})", member + 1, peer + 1)
    });
    if link == LinkKind::Election {
        flush(world, member, peer, conn, end);
    }
    if replaced {
        world.step(member, Input::Disconnected { peer: id(peer), link, cause: LinkLoss::Lost });
    }
    if world.is_running(member, incarnation) {
        world.step(member, Input::Connected { peer: id(peer), link, incarnation: 0 });
    }
}

pub(super) fn connect_to_leader<S: Stack>(world: &mut World<Zab<S>>, member: usize, peer: usize) {
    world.links.drop_silently(
        &mut world.network,
        &mut world.rng,
        &mut world.time,
        member,
        peer,
        LinkKind::Quorum,
    );
    world.links.begin_dial(member, peer);
    world.links.dial(
        &world.members,
        &mut world.network,
        &mut world.time,
        member,
        peer,
        LinkKind::Quorum,
    );
}

/// Closes a quorum connection, or cancels the attempt to open it.
pub(super) fn disconnect_from<S: Stack>(world: &mut World<Zab<S>>, member: usize, peer: usize) {
    world.links.end_dial(member, peer);
    let Some((conn, end)) = world.links.slot(member, peer, LinkKind::Quorum) else {
        return world.copies.close_link_to_copy(&world.members, &mut world.time, member, peer);
    };
    world.links.close(&mut world.network, &mut world.rng, &mut world.time, conn, end);
    let incarnation = world.members[member].incarnation;
    world.schedule_after(
        Duration::ZERO,
        SimEvent::Link(LinkOrClientEvent::Closed { member, peer, incarnation }),
    );
}

pub(super) fn on_closed<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    peer: usize,
    incarnation: u64,
) {
    if world.is_running(member, incarnation) {
        world.step(
            member,
            Input::Disconnected { peer: id(peer), link: LinkKind::Quorum, cause: LinkLoss::Lost },
        );
    }
}

// ---- delivering ----

/// A notification gets the sender's present report, even if it has been queued.
fn transmit_message<S: Stack>(
    world: &mut World<Zab<S>>,
    conn: usize,
    end: usize,
    message: Message,
    info: ReconfigInfo,
) {
    let sender = world.members[world.links.end(conn, end).member]
        .process
        .as_ref()
        .filter(|_| message.link() == LinkKind::Election);
    let report = sender.and_then(|process| process.protocol.consensus().core().report());
    transmit(
        world,
        conn,
        end,
        Payload::Message(message, info, report.map(Box::new)),
        Duration::ZERO,
    );
}

/// Sends data from one end of a connection to the other.
pub(super) fn transmit<S: Stack>(
    world: &mut World<Zab<S>>,
    conn: usize,
    end: usize,
    payload: Payload,
    extra: Duration,
) {
    let from = world.links.end(conn, end).member;
    let to = world.links.end(conn, 1 - end).member;
    if world.links.end(conn, 1 - end).state == EndState::Closed {
        // The peer has closed its socket, so its kernel responds with a reset.
        let delay = world.network.delay(from, to) * 2;
        return world.schedule_after(
            delay,
            SimEvent::Link(LinkOrClientEvent::Hangup { conn, end, member: from, lost: false }),
        );
    }
    let delay = world.network.delay(from, to);
    let tail = world.network.extra_delay(from, to);
    if tail > Duration::ZERO {
        world.trace.faults.count(Fault::Delay);
    }
    let arrival =
        world.time.now() + delay + tail + extra + world.network.retransmission_delay(from, to);
    let endpoint = world.links.end_mut(conn, 1 - end);
    if endpoint.has_gap {
        return;
    }
    endpoint.last_arrival = endpoint.last_arrival.max(arrival);
    let arrival = endpoint.last_arrival;
    endpoint.inbox.push_back((arrival, payload));
    if !endpoint.delivery_scheduled && !endpoint.syncing_snapshot {
        endpoint.delivery_scheduled = true;
        world.time.schedule_at(
            arrival,
            SimEvent::Link(LinkOrClientEvent::Deliver { conn, end: 1 - end, member: to }),
        );
    }
}

/// Delivers everything that has arrived at an end, in order.
pub(super) fn deliver_arrived<S: Stack>(
    world: &mut World<Zab<S>>,
    conn: usize,
    end: usize,
    member: usize,
) {
    world.links.end_mut(conn, end).delivery_scheduled = false;
    let peer = world.links.end(conn, 1 - end).member;
    loop {
        let endpoint = world.links.end(conn, end);
        let incarnation = endpoint.incarnation;
        let state = endpoint.state;
        let syncing_snapshot = endpoint.syncing_snapshot;
        if !world.is_running(member, incarnation) || state == EndState::Closed || syncing_snapshot {
            return;
        }
        let Some(&(arrival, _)) = endpoint.inbox.front() else { return };
        let unblocked = world.network.carries_data(peer, member);
        if arrival > world.time.now() || !unblocked {
            // TCP retransmits until the path is unblocked or one end times out.
            let retry = if arrival > world.time.now() {
                arrival
            } else {
                world.time.now()
                    + world.network.retransmission_timeout(
                        peer,
                        member,
                        world.time.now().since(arrival),
                    )
            };
            world.links.end_mut(conn, end).delivery_scheduled = true;
            return world.time.schedule_at(
                retry,
                SimEvent::Link(LinkOrClientEvent::Deliver { conn, end, member }),
            );
        }
        if world.members[peer].incarnation != world.links.end(conn, 1 - end).incarnation {
            world.trace.faults.count(Fault::LateDelivery);
        }
        let (_, payload) =
            world.links.end_mut(conn, end).inbox.pop_front().expect("the inbox is not empty");
        deliver(world, conn, end, member, peer, payload);
    }
}

fn deliver<S: Stack>(
    world: &mut World<Zab<S>>,
    conn: usize,
    end: usize,
    member: usize,
    peer: usize,
    payload: Payload,
) {
    let incarnation = world.members[member].incarnation;
    if world.links.end(conn, end).state == EndState::Pending {
        accept(world, conn, end);
        if !world.is_running(member, incarnation)
            || world.links.end(conn, end).state != EndState::Up
        {
            return;
        }
    }
    match payload {
        Payload::Hello => {}
        Payload::Message(message, reconfig_info, report) => {
            world.trace.record(
                world.time.now(),
                (peer << 8 | member << 16 | 2 << 24) as u64,
                || {
                    format!(
                        "m{} receives from m{}: {}",
                        member + 1,
                        peer + 1,
                        describe_message(&message)
                    )
                },
            );
            if message.link() == LinkKind::Election {
                rollout::deliver_peer_memberships(&mut world.members, member, peer);
            }
            let is_java = world.plan.config.java_server == Some(peer);
            if let Some(process) = &mut world.members[member].process {
                let core = process.protocol.consensus_mut().core_mut();
                if message.link() == LinkKind::Election {
                    core.set_peer_is_java(id(peer), is_java);
                }
                core.receive_reconfig_info(reconfig_info);
                core.receive_report(report.map(|report| *report));
            }
            world.step(member, Input::Receive { from: id(peer), message });
        }
        Payload::Snapshot { message, position, bytes } => {
            snapshot_transfer::receive_snapshot(world, conn, end, member, message, position, &bytes)
        }
    }
}

// ---- closing ----

pub(super) fn close_all_connections<S: Stack>(world: &mut World<Zab<S>>, member: usize) {
    let late = world.plan.is_enabled(Fault::LateDelivery) && world.rng.one_in(1, 2);
    // A machine without power does not close its connections.
    let silent = world.faults.is_active() && world.rng.one_in(1, 6);
    for (conn, end) in world.links.connections_of(member) {
        world.links.close_end(conn, end);
        let micros_max = if late { 3_000_000 } else { 10_000 };
        let delay =
            world.rng.between(Duration::from_micros(100), Duration::from_micros(micros_max));
        let other = world.links.end(conn, 1 - end);
        let peer = other.member;
        let last = other.last_arrival;
        if silent {
            schedule_connection_timeout(&mut world.rng, &mut world.time, conn, 1 - end, peer);
        } else {
            let arrival = last.max(world.time.now() + delay);
            world.time.schedule_at(
                arrival,
                SimEvent::Link(LinkOrClientEvent::Hangup {
                    conn,
                    end: 1 - end,
                    member: peer,
                    lost: false,
                }),
            );
        }
    }
    world.links.reset_member(member);
}

pub(super) fn on_hangup<S: Stack>(
    world: &mut World<Zab<S>>,
    conn: usize,
    end: usize,
    member: usize,
    lost: bool,
) {
    let endpoint = world.links.end(conn, end);
    if endpoint.state == EndState::Closed || !world.is_running(member, endpoint.incarnation) {
        return;
    }
    let peer = world.links.end(conn, 1 - end).member;
    if !lost && (!endpoint.inbox.is_empty() || endpoint.syncing_snapshot) {
        // The FIN is delivered after all preceding data.
        return world.schedule_after(
            Duration::from_millis(20),
            SimEvent::Link(LinkOrClientEvent::Hangup { conn, end, member, lost }),
        );
    }
    let reachable = world.network.is_connected(member, peer);
    if !lost && !reachable {
        // The FIN, or the data that provokes a reset, is retransmitted until the path is unblocked
        // or this end times out.
        let retry = LinkOrClientEvent::Hangup { conn, end, member, lost };
        world.schedule_after(world.plan.hosts.rto.max, SimEvent::Link(retry));
        return schedule_connection_timeout(&mut world.rng, &mut world.time, conn, end, member);
    }
    // An open connection can only be lost. Only a new attempt can be refused.
    on_connection_lost(world, conn, end, LinkLoss::Lost);
}

/// Notifies a process that its connection is lost.
fn on_connection_lost<S: Stack>(
    world: &mut World<Zab<S>>,
    conn: usize,
    end: usize,
    cause: LinkLoss,
) {
    let endpoint = world.links.end(conn, end);
    let member = endpoint.member;
    let state = endpoint.state;
    let peer = world.links.end(conn, 1 - end).member;
    let link = world.links.conn(conn).link;
    world.links.close_end(conn, end);
    if state != EndState::Up {
        return;
    }
    world.trace.record(world.time.now(), (member << 8 | peer << 16 | 13) as u64, || {
        TraceLine::Disconnect(format!(
            "m{}: the {link:?} link to m{} is {cause:?}",
            member + 1,
            peer + 1
        ))
    });
    world.step(member, Input::Disconnected { peer: id(peer), link, cause });
}

fn schedule_connection_timeout<S: Stack>(
    rng: &mut Rng,
    time: &mut Timeline<Zab<S>>,
    conn: usize,
    end: usize,
    member: usize,
) {
    let delay = rng.between(DEAD_CONNECTION_TIMEOUT.0, DEAD_CONNECTION_TIMEOUT.1);
    time.schedule_after(delay, SimEvent::Link(LinkOrClientEvent::Timeout { conn, end, member }));
}

pub(super) fn on_timeout<S: Stack>(
    world: &mut World<Zab<S>>,
    conn: usize,
    end: usize,
    member: usize,
) {
    let endpoint = world.links.end(conn, end);
    let other = world.links.end(conn, 1 - end);
    if endpoint.state == EndState::Closed || !world.is_running(member, endpoint.incarnation) {
        return;
    }
    if other.state == EndState::Closed || !world.network.is_connected(member, other.member) {
        on_connection_lost(world, conn, end, LinkLoss::Lost);
    }
}

/// Schedules timeouts at both ends after one direction was blocked.
pub(super) fn on_blocked_between<S: Stack>(world: &mut World<Zab<S>>, one: usize, other: usize) {
    for (member, peer) in [(one, other), (other, one)] {
        for link in [LinkKind::Election, LinkKind::Quorum] {
            if let Some((conn, end)) = world.links.slot(member, peer, link) {
                schedule_connection_timeout(&mut world.rng, &mut world.time, conn, end, member);
            }
        }
    }
}

/// Resets all connections between two servers. In-flight messages are lost in both directions.
pub(super) fn reset_between<S: Stack>(world: &mut World<Zab<S>>, one: usize, other: usize) {
    for (member, peer) in [(one, other), (other, one)] {
        for link in [LinkKind::Election, LinkKind::Quorum] {
            reset_link(world, member, peer, link);
        }
    }
}

/// Resets `member`'s end of a connection.
pub(super) fn reset_link<S: Stack>(
    world: &mut World<Zab<S>>,
    member: usize,
    peer: usize,
    link: LinkKind,
) {
    let Some((conn, end)) = world.links.slot(member, peer, link) else { return };
    let endpoint = world.links.end_mut(conn, end);
    endpoint.has_gap |= !endpoint.inbox.is_empty();
    endpoint.inbox.clear();
    let delay = world.network.delay(peer, member);
    world.schedule_after(
        delay,
        SimEvent::Link(LinkOrClientEvent::Hangup { conn, end, member, lost: true }),
    );
}

/// Minimum and maximum time to detect a dead connection.
const DEAD_CONNECTION_TIMEOUT: (Duration, Duration) =
    (Duration::from_secs(3), Duration::from_secs(15));

impl ServerConnections {
    pub(super) fn dial<S: Stack>(
        &self,
        members: &Members<Zab<S>>,
        network: &mut Network,
        time: &mut Timeline<Zab<S>>,
        member: usize,
        peer: usize,
        link: LinkKind,
    ) {
        let incarnation = members[member].incarnation;
        let number = self.dial_number(member, peer);
        let delay = network.delay(member, peer) + network.delay(peer, member);
        time.schedule_after(
            delay,
            SimEvent::Link(LinkOrClientEvent::Dialed {
                member,
                peer,
                link,
                incarnation,
                attempt: 0,
                number,
            }),
        );
    }

    /// Whether a server has opened, or is opening, a connection to this peer as its leader.
    pub(super) fn follows(&self, member: usize, peer: usize) -> bool {
        let outgoing = self.slot(member, peer, LinkKind::Quorum).is_some_and(|(_, end)| end == 0);
        outgoing || self.is_dialing(member, peer)
    }

    /// Closes a connection without notifying the local process. The peer is still notified.
    fn drop_silently<S: Stack>(
        &mut self,
        network: &mut Network,
        rng: &mut Rng,
        time: &mut Timeline<Zab<S>>,
        member: usize,
        peer: usize,
        link: LinkKind,
    ) {
        if let Some((conn, end)) = self.slot(member, peer, link) {
            self.close(network, rng, time, conn, end);
        }
    }

    /// Closes one end of a connection.
    pub(super) fn close<S: Stack>(
        &mut self,
        network: &mut Network,
        rng: &mut Rng,
        time: &mut Timeline<Zab<S>>,
        conn: usize,
        end: usize,
    ) {
        self.close_end(conn, end);
        let clean = rng.one_in(1, 2);
        let from = self.end(conn, end).member;
        let to = self.end(conn, 1 - end).member;
        let delay = network.delay(from, to);
        let now = time.now();
        let other = self.end_mut(conn, 1 - end);
        if other.state == EndState::Closed {
            return;
        }
        if !clean {
            // Closing with unread data resets the connection and drops in-flight messages.
            other.inbox.clear();
        }
        let arrival = other.last_arrival.max(now + delay);
        let arrival = if clean { arrival } else { now + delay };
        time.schedule_at(
            arrival,
            SimEvent::Link(LinkOrClientEvent::Hangup {
                conn,
                end: 1 - end,
                member: to,
                lost: false,
            }),
        );
    }

    /// Arrival time of the last message in flight to this end.
    pub(super) fn last_arrival(&self, conn: usize, end: usize) -> Instant {
        self.end(conn, end).last_arrival
    }
}
