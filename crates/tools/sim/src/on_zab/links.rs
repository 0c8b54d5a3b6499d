//! Opens connections between servers, delivers their messages, and closes them.

use crate::fault::Fault;
use crate::on_zab::connections::{EndState, LinkOrClientEvent, Payload};
use crate::on_zab::describe::describe_message;
use crate::on_zab::{Stack, Zab};
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id};
use consensus::{Input, Instant, LinkKind, LinkLoss};
use std::time::Duration;
use zab::Message;

/// Maximum number of connection retries, and the interval between them.
const ATTEMPTS_MAX: u32 = 15;
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(200);

impl<S: Stack> World<Zab<S>> {
    // ---- opening ----

    /// Sends a message. Notifications use the election connection, which is opened on demand. Packets need an open quorum
    /// connection, or are dropped.
    pub(super) fn send_message(&mut self, from: usize, to: usize, message: Message) {
        if self.is_linked_to_copy(from, to) && message.link() == LinkKind::Quorum {
            return self.send_to_copy(from, message);
        }
        if self.has_copy(to) && message.link() == LinkKind::Election {
            self.send_to_copy(from, message.clone());
        }
        let slot = self.links.slot(from, to, message.link());
        self.trace.record(self.time.now(), (from << 8 | to << 16 | 1 << 24) as u64, || {
            TraceLine::Traffic(format!(
                "m{} to m{}: {}{}",
                from + 1,
                to + 1,
                describe_message(&message),
                if slot.is_none() { " (no link)" } else { "" }
            ))
        });
        let sender = self.members[from].process.as_ref();
        let reconfig_info = sender.map(|process| process.protocol.consensus().core().reconfig_info(&message)).unwrap_or_default();
        let is_poll = matches!(&message, Message::Notification(notification) if notification.is_poll());
        match (message.link(), slot) {
            (LinkKind::Election, Some((conn, end))) if !is_poll => {
                self.links.outbox(from, to).last_sent = Some((message.clone(), reconfig_info.clone()));
                self.transmit(conn, end, Payload::Message(message, reconfig_info), Duration::ZERO);
            }
            (LinkKind::Election, None) => {
                let outbox = self.links.outbox(from, to);
                let waiting = if is_poll { &mut outbox.waiting_poll } else { &mut outbox.waiting };
                *waiting = Some((message, reconfig_info));
                if !std::mem::replace(&mut outbox.dialing, true) {
                    self.dial(from, to, LinkKind::Election);
                }
            }
            (_, Some((conn, end))) => self.transmit(conn, end, Payload::Message(message, reconfig_info), Duration::ZERO),
            (_, None) => {}
        }
    }

    pub(super) fn dial(&mut self, member: usize, peer: usize, link: LinkKind) {
        let (incarnation, number) = (self.members[member].incarnation, self.links.dial_number(member, peer));
        let delay = self.network.delay(member, peer) + self.network.delay(peer, member);
        self.schedule_after(
            delay,
            SimEvent::Link(LinkOrClientEvent::Dialed { member, peer, link, incarnation, attempt: 0, number }),
        );
    }

    pub(super) fn on_dialed(&mut self, member: usize, peer: usize, link: LinkKind, incarnation: u64, attempt: u32, number: u64) {
        let canceled = match link {
            LinkKind::Quorum => !(self.links.is_dialing(member, peer) && self.links.dial_number(member, peer) == number),
            // The peer may have connected meanwhile.
            _ => !self.links.outbox(member, peer).dialing,
        };
        if !self.is_running(member, incarnation) || canceled {
            return;
        }
        if !self.network.completes_handshake(member, peer) {
            if attempt < ATTEMPTS_MAX {
                let retry = LinkOrClientEvent::Dialed { member, peer, link, incarnation, attempt: attempt + 1, number };
                return self.schedule_after(ATTEMPT_INTERVAL, SimEvent::Link(retry));
            }
            return self.dial_failed(member, peer, link, LinkLoss::Lost);
        }
        // The observer master port is open only while the follower is serving observers.
        let core = |member: usize| self.members[member].process.as_ref().map(|process| process.protocol.consensus().core());
        let wants_master = link == LinkKind::Quorum && core(member).is_some_and(|zab| zab.observer_master() == Some(id(peer)));
        if self.refuses_connections(peer) || core(peer).is_some_and(|zab| wants_master && !zab.is_observer_master()) {
            return self.dial_failed(member, peer, link, LinkLoss::Refused);
        }
        match link {
            LinkKind::Election if member < peer => {
                self.links.outbox(member, peer).dialing = false;
                let delay = self.network.delay(member, peer);
                let incarnation = self.members[peer].incarnation;
                self.schedule_after(
                    delay,
                    SimEvent::Link(LinkOrClientEvent::ConnectionRequest { member: peer, peer: member, incarnation }),
                );
            }
            _ => self.connected(member, peer, link),
        }
    }

    fn dial_failed(&mut self, member: usize, peer: usize, link: LinkKind, cause: LinkLoss) {
        if link == LinkKind::Quorum {
            self.links.end_dial(member, peer);
        } else {
            self.links.outbox(member, peer).dialing = false;
        }
        self.trace.record(self.time.now(), (member << 8 | peer << 16 | 13) as u64, || {
            format!("m{} cannot reach m{}'s {link:?} port: {cause:?}", member + 1, peer + 1)
        });
        self.step(member, Input::Disconnected { peer: id(peer), link, how: cause });
    }

    /// The server with the larger id opens the election connection. A request from the one with the smaller id shows that any
    /// existing connection is dead.
    pub(super) fn on_connection_request(&mut self, member: usize, peer: usize, incarnation: u64) {
        if !self.is_running(member, incarnation) {
            return;
        }
        if let Some((conn, end)) = self.links.slot(member, peer, LinkKind::Election) {
            self.close(conn, end);
            self.step(member, Input::Disconnected { peer: id(peer), link: LinkKind::Election, how: LinkLoss::Lost });
        }
        let missing = self.is_running(member, incarnation) && self.links.slot(member, peer, LinkKind::Election).is_none();
        if missing && !std::mem::replace(&mut self.links.outbox(member, peer).dialing, true) {
            self.dial(member, peer, LinkKind::Election);
        }
    }

    fn connected(&mut self, member: usize, peer: usize, link: LinkKind) {
        if link == LinkKind::Quorum {
            self.links.end_dial(member, peer);
        }
        let conn = self.links.open(link, (member, self.members[member].incarnation), (peer, self.members[peer].incarnation));
        self.drop_silently(member, peer, link);
        self.links.set_slot(member, peer, link, Some(conn));
        self.trace.record(self.time.now(), (member << 8 | peer << 16 | 12) as u64, || {
            format!("m{} is connected to m{} ({link:?})", member + 1, peer + 1)
        });
        if link == LinkKind::Election {
            self.transmit(conn, 0, Payload::Hello, Duration::ZERO);
            self.flush(member, peer, conn, 0);
        }
        if self.members[peer].process.is_none() {
            // A proxy has accepted the connection, and finds no process behind it.
            self.close(conn, 1);
        }
        self.step(member, Input::Connected { peer: id(peer), link, incarnation: 0 });
    }

    /// Sends the queued notification on a new election connection, or resends the last one if none is queued.
    fn flush(&mut self, member: usize, peer: usize, conn: usize, end: usize) {
        let outbox = self.links.outbox(member, peer);
        outbox.dialing = false;
        if let Some(waiting) = outbox.waiting.take() {
            outbox.last_sent = Some(waiting);
        }
        for (message, reconfig_info) in [outbox.last_sent.clone(), outbox.waiting_poll.take()].into_iter().flatten() {
            self.transmit(conn, end, Payload::Message(message, reconfig_info), Duration::ZERO);
        }
    }

    /// Accepts a connection, replacing any older one.
    fn accept(&mut self, conn: usize, end: usize) {
        let (member, peer) = (self.links.end(conn, end).member, self.links.end(conn, 1 - end).member);
        let link = self.links.conn(conn).link;
        if link == LinkKind::Quorum && self.follows(member, peer) {
            // The two servers are trying to follow each other. Reject the incoming connection.
            return self.close(conn, end);
        }
        let incarnation = self.members[member].incarnation;
        if link == LinkKind::Quorum {
            self.unlink_copy(member, peer);
        }
        if !self.is_running(member, incarnation) {
            return;
        }
        let replaced = self.links.slot(member, peer, link).is_some();
        self.drop_silently(member, peer, link);
        self.links.end_mut(conn, end).state = EndState::Up;
        self.links.set_slot(member, peer, link, Some(conn));
        self.trace.record(self.time.now(), (member << 8 | peer << 16 | 21) as u64, || {
            format!("m{} accepts a connection from m{} ({link:?})", member + 1, peer + 1)
        });
        if link == LinkKind::Election {
            self.flush(member, peer, conn, end);
        }
        if replaced {
            self.step(member, Input::Disconnected { peer: id(peer), link, how: LinkLoss::Lost });
        }
        if self.is_running(member, incarnation) {
            self.step(member, Input::Connected { peer: id(peer), link, incarnation: 0 });
        }
    }

    /// Whether a server has opened, or is opening, a connection to this peer as its leader.
    fn follows(&self, member: usize, peer: usize) -> bool {
        let outgoing = self.links.slot(member, peer, LinkKind::Quorum).is_some_and(|(_, end)| end == 0);
        outgoing || self.links.is_dialing(member, peer)
    }

    pub(super) fn connect_to_leader(&mut self, member: usize, peer: usize) {
        self.drop_silently(member, peer, LinkKind::Quorum);
        self.links.begin_dial(member, peer);
        self.dial(member, peer, LinkKind::Quorum);
    }

    /// Closes a quorum connection, or cancels the attempt to open it.
    pub(super) fn disconnect_from(&mut self, member: usize, peer: usize) {
        self.links.end_dial(member, peer);
        let Some((conn, end)) = self.links.slot(member, peer, LinkKind::Quorum) else {
            return self.close_link_to_copy(member, peer);
        };
        self.close(conn, end);
        let incarnation = self.members[member].incarnation;
        self.schedule_after(Duration::ZERO, SimEvent::Link(LinkOrClientEvent::Closed { member, peer, incarnation }));
    }

    pub(super) fn on_closed(&mut self, member: usize, peer: usize, incarnation: u64) {
        if self.is_running(member, incarnation) {
            self.step(member, Input::Disconnected { peer: id(peer), link: LinkKind::Quorum, how: LinkLoss::Lost });
        }
    }

    // ---- delivering ----

    /// Sends data from one end of a connection to the other.
    pub(super) fn transmit(&mut self, conn: usize, end: usize, payload: Payload, extra: Duration) {
        let (from, to) = (self.links.end(conn, end).member, self.links.end(conn, 1 - end).member);
        if self.links.end(conn, 1 - end).state == EndState::Closed {
            // The peer has closed its socket, so its kernel responds with a reset.
            let delay = self.network.delay(from, to) * 2;
            return self
                .schedule_after(delay, SimEvent::Link(LinkOrClientEvent::Hangup { conn, end, member: from, lost: false }));
        }
        let delay = self.network.delay(from, to);
        let tail = self.network.extra_delay(from, to);
        if tail > Duration::ZERO {
            self.trace.faults.count(Fault::Delay);
        }
        let arrival = self.time.now() + delay + tail + extra + self.network.retransmission_delay(from, to);
        let endpoint = self.links.end_mut(conn, 1 - end);
        endpoint.last_arrival = endpoint.last_arrival.max(arrival);
        let arrival = endpoint.last_arrival;
        endpoint.inbox.push_back((arrival, payload));
        if !endpoint.delivery_scheduled && !endpoint.syncing_snapshot {
            endpoint.delivery_scheduled = true;
            self.time.schedule_at(arrival, SimEvent::Link(LinkOrClientEvent::Deliver { conn, end: 1 - end, member: to }));
        }
    }

    /// Delivers everything that has arrived at an end, in order.
    pub(super) fn deliver_arrived(&mut self, conn: usize, end: usize, member: usize) {
        self.links.end_mut(conn, end).delivery_scheduled = false;
        let peer = self.links.end(conn, 1 - end).member;
        loop {
            let endpoint = self.links.end(conn, end);
            let (incarnation, state, syncing_snapshot) = (endpoint.incarnation, endpoint.state, endpoint.syncing_snapshot);
            if !self.is_running(member, incarnation) || state == EndState::Closed || syncing_snapshot {
                return;
            }
            let Some(&(arrival, _)) = endpoint.inbox.front() else { return };
            let unblocked = self.network.carries_data(peer, member);
            if arrival > self.time.now() || !unblocked {
                // TCP retransmits until the path is unblocked or one end times out.
                let retry = if arrival > self.time.now() {
                    arrival
                } else {
                    self.time.now() + self.network.retransmission_timeout(peer, member, self.time.now().since(arrival))
                };
                self.links.end_mut(conn, end).delivery_scheduled = true;
                return self.time.schedule_at(retry, SimEvent::Link(LinkOrClientEvent::Deliver { conn, end, member }));
            }
            if self.members[peer].incarnation != self.links.end(conn, 1 - end).incarnation {
                self.trace.faults.count(Fault::LateDelivery);
            }
            let (_, payload) = self.links.end_mut(conn, end).inbox.pop_front().expect("the inbox is not empty");
            self.deliver(conn, end, member, peer, payload);
        }
    }

    fn deliver(&mut self, conn: usize, end: usize, member: usize, peer: usize, payload: Payload) {
        let incarnation = self.members[member].incarnation;
        if self.links.end(conn, end).state == EndState::Pending {
            self.accept(conn, end);
            if !self.is_running(member, incarnation) || self.links.end(conn, end).state != EndState::Up {
                return;
            }
        }
        match payload {
            Payload::Hello => {}
            Payload::Message(message, reconfig_info) => {
                self.trace.record(self.time.now(), (peer << 8 | member << 16 | 2 << 24) as u64, || {
                    format!("m{} receives from m{}: {}", member + 1, peer + 1, describe_message(&message))
                });
                if message.link() == LinkKind::Election {
                    self.deliver_peer_memberships(member, peer);
                }
                if let Some(process) = &mut self.members[member].process {
                    process.protocol.consensus_mut().core_mut().receive_reconfig_info(reconfig_info);
                }
                self.step(member, Input::Receive { from: id(peer), message });
            }
            Payload::Snapshot { message, position, bytes } => self.receive_snapshot(conn, end, member, message, position, &bytes),
        }
    }

    // ---- closing ----

    /// Closes a connection without notifying the local process. The peer is still notified.
    fn drop_silently(&mut self, member: usize, peer: usize, link: LinkKind) {
        if let Some((conn, end)) = self.links.slot(member, peer, link) {
            self.close(conn, end);
        }
    }

    /// Closes one end of a connection.
    pub(super) fn close(&mut self, conn: usize, end: usize) {
        self.links.close_end(conn, end);
        let clean = self.rng.one_in(1, 2);
        let (from, to) = (self.links.end(conn, end).member, self.links.end(conn, 1 - end).member);
        let delay = self.network.delay(from, to);
        let now = self.time.now();
        let other = self.links.end_mut(conn, 1 - end);
        if other.state == EndState::Closed {
            return;
        }
        if !clean {
            // Closing with unread data resets the connection and drops in-flight messages.
            other.inbox.clear();
        }
        let arrival = other.last_arrival.max(now + delay);
        let arrival = if clean { arrival } else { now + delay };
        self.time.schedule_at(arrival, SimEvent::Link(LinkOrClientEvent::Hangup { conn, end: 1 - end, member: to, lost: false }));
    }

    pub(super) fn close_all_connections(&mut self, member: usize) {
        let late = self.plan.is_enabled(Fault::LateDelivery) && self.rng.one_in(1, 2);
        // A machine without power does not close its connections.
        let silent = self.faults.is_active() && self.rng.one_in(1, 6);
        for (conn, end) in self.links.connections_of(member) {
            self.links.close_end(conn, end);
            let micros_max = if late { 3_000_000 } else { 10_000 };
            let delay = self.rng.between(Duration::from_micros(100), Duration::from_micros(micros_max));
            let other = self.links.end(conn, 1 - end);
            let (peer, last) = (other.member, other.last_arrival);
            if silent {
                self.schedule_connection_timeout(conn, 1 - end, peer);
            } else {
                let arrival = last.max(self.time.now() + delay);
                self.time.schedule_at(
                    arrival,
                    SimEvent::Link(LinkOrClientEvent::Hangup { conn, end: 1 - end, member: peer, lost: false }),
                );
            }
        }
        self.links.reset_member(member);
    }

    pub(super) fn on_hangup(&mut self, conn: usize, end: usize, member: usize, lost: bool) {
        let endpoint = self.links.end(conn, end);
        if endpoint.state == EndState::Closed || !self.is_running(member, endpoint.incarnation) {
            return;
        }
        let peer = self.links.end(conn, 1 - end).member;
        if !lost && (!endpoint.inbox.is_empty() || endpoint.syncing_snapshot) {
            // The FIN is delivered after all preceding data.
            return self.schedule_after(
                Duration::from_millis(20),
                SimEvent::Link(LinkOrClientEvent::Hangup { conn, end, member, lost }),
            );
        }
        let reachable = self.network.is_connected(member, peer);
        if !lost && !reachable {
            // The FIN, or the data that provokes a reset, is retransmitted until the path is unblocked or this end times out.
            let retry = LinkOrClientEvent::Hangup { conn, end, member, lost };
            self.schedule_after(self.plan.hosts.rto.max, SimEvent::Link(retry));
            return self.schedule_connection_timeout(conn, end, member);
        }
        // An open connection can only be lost. Only a new attempt can be refused.
        self.on_connection_lost(conn, end, LinkLoss::Lost);
    }

    /// Notifies a process that its connection is lost.
    fn on_connection_lost(&mut self, conn: usize, end: usize, cause: LinkLoss) {
        let endpoint = self.links.end(conn, end);
        let (member, state) = (endpoint.member, endpoint.state);
        let (peer, link) = (self.links.end(conn, 1 - end).member, self.links.conn(conn).link);
        self.links.close_end(conn, end);
        if state != EndState::Up {
            return;
        }
        self.trace.record(self.time.now(), (member << 8 | peer << 16 | 13) as u64, || {
            TraceLine::Disconnect(format!("m{}: the {link:?} link to m{} is {cause:?}", member + 1, peer + 1))
        });
        self.step(member, Input::Disconnected { peer: id(peer), link, how: cause });
    }

    fn schedule_connection_timeout(&mut self, conn: usize, end: usize, member: usize) {
        let delay = self.rng.between(DEAD_CONNECTION_TIMEOUT.0, DEAD_CONNECTION_TIMEOUT.1);
        self.schedule_after(delay, SimEvent::Link(LinkOrClientEvent::Timeout { conn, end, member }));
    }

    pub(super) fn on_timeout(&mut self, conn: usize, end: usize, member: usize) {
        let (endpoint, other) = (self.links.end(conn, end), self.links.end(conn, 1 - end));
        if endpoint.state == EndState::Closed || !self.is_running(member, endpoint.incarnation) {
            return;
        }
        if other.state == EndState::Closed || !self.network.is_connected(member, other.member) {
            self.on_connection_lost(conn, end, LinkLoss::Lost);
        }
    }

    /// Schedules timeouts at both ends after one direction was blocked.
    pub(super) fn on_blocked_between(&mut self, one: usize, other: usize) {
        for (member, peer) in [(one, other), (other, one)] {
            for link in [LinkKind::Election, LinkKind::Quorum] {
                if let Some((conn, end)) = self.links.slot(member, peer, link) {
                    self.schedule_connection_timeout(conn, end, member);
                }
            }
        }
    }

    /// Resets all connections between two servers. In-flight messages are lost in both directions.
    pub(super) fn reset_between(&mut self, one: usize, other: usize) {
        for (member, peer) in [(one, other), (other, one)] {
            for link in [LinkKind::Election, LinkKind::Quorum] {
                let Some((conn, end)) = self.links.slot(member, peer, link) else { continue };
                self.links.end_mut(conn, end).inbox.clear();
                let delay = self.network.delay(peer, member);
                self.schedule_after(delay, SimEvent::Link(LinkOrClientEvent::Hangup { conn, end, member, lost: true }));
            }
        }
    }

    /// Arrival time of the last message in flight to this end.
    pub(super) fn last_arrival(&self, conn: usize, end: usize) -> Instant {
        self.links.end(conn, end).last_arrival
    }
}

/// Minimum and maximum time to detect a dead connection.
const DEAD_CONNECTION_TIMEOUT: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(15));
