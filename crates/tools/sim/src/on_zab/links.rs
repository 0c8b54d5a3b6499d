//! Opens connections between servers, delivers their messages, and closes them.

use crate::fault::Fault;
use crate::on_zab::connections::{EndState, LinkOrClientEvent, Payload};
use crate::on_zab::describe::describe_message;
use crate::on_zab::{Stack, Zab};
use crate::trace::TraceLine;
use crate::world::{Phase, SimEvent, World, id};
use consensus::{Input, Instant, LinkKind, LinkLoss};
use std::time::Duration;
use zab::Message;

/// Maximum number of connection retries, one second apart.
const ATTEMPTS_MAX: u32 = 3;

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
        self.trace.note(self.now, (from << 8 | to << 16 | 1 << 24) as u64, || {
            TraceLine::Traffic(format!(
                "m{} to m{}: {}{}",
                from + 1,
                to + 1,
                describe_message(&message),
                if slot.is_none() { " (no link)" } else { "" }
            ))
        });
        let sender = self.members[from].process.as_ref();
        let beside = sender.map(|process| process.protocol.consensus().core().beside(&message)).unwrap_or_default();
        match (message.link(), slot) {
            (LinkKind::Election, Some((conn, end))) => {
                self.links.outbox(from, to).last_sent = Some((message.clone(), beside.clone()));
                self.transmit(conn, end, Payload::Message(message, beside), Duration::ZERO);
            }
            (LinkKind::Election, None) => {
                let outbox = self.links.outbox(from, to);
                outbox.waiting = Some((message, beside));
                if !std::mem::replace(&mut outbox.dialing, true) {
                    self.dial(from, to, LinkKind::Election);
                }
            }
            (_, Some((conn, end))) => self.transmit(conn, end, Payload::Message(message, beside), Duration::ZERO),
            (_, None) => {}
        }
    }

    pub(super) fn dial(&mut self, at: usize, peer: usize, link: LinkKind) {
        let (incarnation, number) = (self.members[at].incarnation, self.links.dial_number(at, peer));
        let after = self.network.delay(at, peer) + self.network.delay(peer, at);
        self.after(after, SimEvent::Link(LinkOrClientEvent::Dialed { at, peer, link, incarnation, attempt: 0, number }));
    }

    pub(super) fn on_dialed(&mut self, at: usize, peer: usize, link: LinkKind, incarnation: u64, attempt: u32, number: u64) {
        let given_up =
            link == LinkKind::Quorum && !(self.links.is_dialing(at, peer) && self.links.dial_number(at, peer) == number);
        if !self.is_running(at, incarnation) || given_up {
            return;
        }
        if !self.network.connects(at, peer) {
            if attempt < ATTEMPTS_MAX {
                let again = LinkOrClientEvent::Dialed { at, peer, link, incarnation, attempt: attempt + 1, number };
                return self.after(Duration::from_secs(1), SimEvent::Link(again));
            }
            return self.dial_failed(at, peer, link, LinkLoss::Lost);
        }
        // The observer master port is open only while the follower is serving observers.
        let core = |member: usize| self.members[member].process.as_ref().map(|process| process.protocol.consensus().core());
        let wants_master = link == LinkKind::Quorum && core(at).is_some_and(|zab| zab.observer_master() == Some(id(peer)));
        if core(peer).is_none_or(|zab| wants_master && !zab.is_observer_master()) {
            return self.dial_failed(at, peer, link, LinkLoss::Refused);
        }
        match link {
            LinkKind::Election if at < peer => {
                self.links.outbox(at, peer).dialing = false;
                let after = self.network.delay(at, peer);
                let incarnation = self.members[peer].incarnation;
                self.after(after, SimEvent::Link(LinkOrClientEvent::ConnectionRequest { at: peer, peer: at, incarnation }));
            }
            LinkKind::Election if self.links.slot(at, peer, link).is_some() => self.links.outbox(at, peer).dialing = false,
            _ => self.connected(at, peer, link),
        }
    }

    fn dial_failed(&mut self, at: usize, peer: usize, link: LinkKind, how: LinkLoss) {
        if link == LinkKind::Quorum {
            self.links.end_dial(at, peer);
        } else {
            self.links.outbox(at, peer).dialing = false;
            // The other server may have connected meanwhile.
            if self.links.slot(at, peer, link).is_some() {
                return;
            }
        }
        self.trace.note(self.now, (at << 8 | peer << 16 | 13) as u64, || {
            format!("m{} cannot reach m{}'s {link:?} port: {how:?}", at + 1, peer + 1)
        });
        self.step(at, Input::Disconnected { peer: id(peer), link, how });
    }

    /// The server with the larger id opens the election connection. A request from the one with the smaller id shows that any
    /// existing connection is dead.
    pub(super) fn on_connection_request(&mut self, at: usize, peer: usize, incarnation: u64) {
        if !self.is_running(at, incarnation) {
            return;
        }
        if let Some((conn, end)) = self.links.slot(at, peer, LinkKind::Election) {
            self.close(conn, end);
            self.step(at, Input::Disconnected { peer: id(peer), link: LinkKind::Election, how: LinkLoss::Lost });
        }
        let missing = self.is_running(at, incarnation) && self.links.slot(at, peer, LinkKind::Election).is_none();
        if missing && !std::mem::replace(&mut self.links.outbox(at, peer).dialing, true) {
            self.dial(at, peer, LinkKind::Election);
        }
    }

    fn connected(&mut self, at: usize, peer: usize, link: LinkKind) {
        if link == LinkKind::Quorum {
            self.links.end_dial(at, peer);
        }
        let conn = self.links.open(link, (at, self.members[at].incarnation), (peer, self.members[peer].incarnation));
        self.drop_silently(at, peer, link);
        self.links.set_slot(at, peer, link, Some(conn));
        self.trace.note(self.now, (at << 8 | peer << 16 | 12) as u64, || {
            format!("m{} is connected to m{} ({link:?})", at + 1, peer + 1)
        });
        if link == LinkKind::Election {
            self.transmit(conn, 0, Payload::Hello, Duration::ZERO);
            self.flush(at, peer, conn, 0);
        }
        self.step(at, Input::Connected { peer: id(peer), link, incarnation: 0 });
    }

    /// Sends the queued notification on a new election connection, or resends the last one if none is queued.
    fn flush(&mut self, at: usize, peer: usize, conn: usize, end: usize) {
        let outbox = self.links.outbox(at, peer);
        outbox.dialing = false;
        if let Some(waiting) = outbox.waiting.take() {
            outbox.last_sent = Some(waiting);
        }
        if let Some((message, beside)) = outbox.last_sent.clone() {
            self.transmit(conn, end, Payload::Message(message, beside), Duration::ZERO);
        }
    }

    /// Accepts a connection, replacing any older one.
    fn accept(&mut self, conn: usize, end: usize) {
        let (at, peer) = (self.links.end(conn, end).member, self.links.end(conn, 1 - end).member);
        let link = self.links.conn(conn).link;
        if link == LinkKind::Quorum && self.follows(at, peer) {
            // The two servers are trying to follow each other. Reject the incoming connection.
            return self.close(conn, end);
        }
        let incarnation = self.members[at].incarnation;
        if link == LinkKind::Quorum {
            self.unlink_copy(at, peer);
        }
        if !self.is_running(at, incarnation) {
            return;
        }
        let replaced = self.links.slot(at, peer, link).is_some();
        self.drop_silently(at, peer, link);
        self.links.end_mut(conn, end).state = EndState::Up;
        self.links.set_slot(at, peer, link, Some(conn));
        self.trace
            .note(self.now, (at << 8 | peer << 16 | 21) as u64, || format!("m{} accepts a connection from m{} ({link:?})", at + 1, peer + 1));
        if link == LinkKind::Election {
            self.flush(at, peer, conn, end);
        }
        if replaced {
            self.step(at, Input::Disconnected { peer: id(peer), link, how: LinkLoss::Lost });
        }
        if self.is_running(at, incarnation) {
            self.step(at, Input::Connected { peer: id(peer), link, incarnation: 0 });
        }
    }

    /// Whether a server has opened, or is opening, a connection to this peer as its leader.
    fn follows(&self, at: usize, peer: usize) -> bool {
        let outgoing = self.links.slot(at, peer, LinkKind::Quorum).is_some_and(|(_, end)| end == 0);
        outgoing || self.links.is_dialing(at, peer)
    }

    pub(super) fn connect_to_leader(&mut self, at: usize, peer: usize) {
        self.drop_silently(at, peer, LinkKind::Quorum);
        self.links.begin_dial(at, peer);
        self.dial(at, peer, LinkKind::Quorum);
    }

    /// Closes a quorum connection, or cancels the attempt to open it.
    pub(super) fn disconnect_from(&mut self, at: usize, peer: usize) {
        self.links.end_dial(at, peer);
        let Some((conn, end)) = self.links.slot(at, peer, LinkKind::Quorum) else { return self.close_link_to_copy(at, peer) };
        self.close(conn, end);
        let incarnation = self.members[at].incarnation;
        self.after(Duration::ZERO, SimEvent::Link(LinkOrClientEvent::Closed { at, peer, incarnation }));
    }

    pub(super) fn on_closed(&mut self, at: usize, peer: usize, incarnation: u64) {
        if self.is_running(at, incarnation) {
            self.step(at, Input::Disconnected { peer: id(peer), link: LinkKind::Quorum, how: LinkLoss::Lost });
        }
    }

    // ---- delivering ----

    /// Sends data from one end of a connection to the other.
    pub(super) fn transmit(&mut self, conn: usize, end: usize, payload: Payload, extra: Duration) {
        let (from, to) = (self.links.end(conn, end).member, self.links.end(conn, 1 - end).member);
        if self.links.end(conn, 1 - end).state == EndState::Closed {
            // The peer has closed its socket, so its kernel responds with a reset.
            let after = self.network.delay(from, to) * 2;
            return self.after(after, SimEvent::Link(LinkOrClientEvent::Hangup { conn, end, member: from, lost: false }));
        }
        let delay = self.network.delay(from, to);
        let tail = self.network.extra_delay(from, to);
        if tail > Duration::ZERO {
            self.faults.count(Fault::Delay);
        }
        let arrives = self.now + delay + tail + extra;
        let it = self.links.end_mut(conn, 1 - end);
        it.last_arrival = it.last_arrival.max(arrives);
        let arrives = it.last_arrival;
        it.inbox.push_back((arrives, payload));
        if !it.delivery_scheduled && !it.syncing_snapshot {
            it.delivery_scheduled = true;
            self.event_queue.push(arrives, SimEvent::Link(LinkOrClientEvent::Deliver { conn, end: 1 - end, member: to }));
        }
    }

    /// Delivers everything that has arrived at an end, in order.
    pub(super) fn deliver_arrived(&mut self, conn: usize, end: usize, member: usize) {
        self.links.end_mut(conn, end).delivery_scheduled = false;
        let peer = self.links.end(conn, 1 - end).member;
        loop {
            let it = self.links.end(conn, end);
            let (incarnation, state, syncing_snapshot) = (it.incarnation, it.state, it.syncing_snapshot);
            if !self.is_running(member, incarnation) || state == EndState::Closed || syncing_snapshot {
                return;
            }
            let Some(&(arrives, _)) = it.inbox.front() else { return };
            let passes = self.network.passes(peer, member);
            if arrives > self.now || !passes {
                // TCP retransmits until the path is unblocked or one end times out.
                let again = if passes { arrives } else { self.now + self.chance.between(RETRY.0, RETRY.1) };
                self.links.end_mut(conn, end).delivery_scheduled = true;
                return self.event_queue.push(again, SimEvent::Link(LinkOrClientEvent::Deliver { conn, end, member }));
            }
            if self.members[peer].incarnation != self.links.end(conn, 1 - end).incarnation {
                self.faults.count(Fault::LateDelivery);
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
            Payload::Message(message, beside) => {
                self.trace.note(self.now, (peer << 8 | member << 16 | 2 << 24) as u64, || {
                    format!("m{} receives from m{}: {}", member + 1, peer + 1, describe_message(&message))
                });
                if message.link() == LinkKind::Election {
                    self.hear_list(member, peer);
                }
                if let Some(process) = &mut self.members[member].process {
                    process.protocol.consensus_mut().core_mut().hear_beside(beside);
                }
                self.step(member, Input::Receive { from: id(peer), message });
            }
            Payload::Snapshot { message, position, bytes } => self.take_snapshot(conn, end, member, message, position, &bytes),
        }
    }

    // ---- closing ----

    /// Closes a connection without notifying the local process. The peer is still notified.
    fn drop_silently(&mut self, at: usize, peer: usize, link: LinkKind) {
        if let Some((conn, end)) = self.links.slot(at, peer, link) {
            self.close(conn, end);
        }
    }

    /// Closes one end of a connection.
    pub(super) fn close(&mut self, conn: usize, end: usize) {
        self.links.close_end(conn, end);
        let clean = self.chance.one_in(1, 2);
        let (from, to) = (self.links.end(conn, end).member, self.links.end(conn, 1 - end).member);
        let delay = self.network.delay(from, to);
        let now = self.now;
        let other = self.links.end_mut(conn, 1 - end);
        if other.state == EndState::Closed {
            return;
        }
        if !clean {
            // Closing with unread data resets the connection and drops in-flight messages.
            other.inbox.clear();
        }
        let at = other.last_arrival.max(now + delay);
        let at = if clean { at } else { now + delay };
        self.event_queue.push(at, SimEvent::Link(LinkOrClientEvent::Hangup { conn, end: 1 - end, member: to, lost: false }));
    }

    pub(super) fn close_all_connections(&mut self, member: usize) {
        let late = self.plan.is_enabled(Fault::LateDelivery) && self.chance.one_in(1, 2);
        // A machine without power does not close its connections.
        let silent = self.phase == Phase::Chaos && self.chance.one_in(1, 6);
        for (conn, end) in self.links.connections_of(member) {
            self.links.close_end(conn, end);
            let slowest = if late { 3_000_000 } else { 10_000 };
            let after = self.chance.between(Duration::from_micros(100), Duration::from_micros(slowest));
            let other = self.links.end(conn, 1 - end);
            let (peer, last) = (other.member, other.last_arrival);
            if silent {
                self.give_up_later(conn, 1 - end, peer);
            } else {
                let at = last.max(self.now + after);
                self.event_queue
                    .push(at, SimEvent::Link(LinkOrClientEvent::Hangup { conn, end: 1 - end, member: peer, lost: false }));
            }
        }
        self.links.reset_member(member);
    }

    pub(super) fn on_hangup(&mut self, conn: usize, end: usize, member: usize, lost: bool) {
        let it = self.links.end(conn, end);
        if it.state == EndState::Closed || !self.is_running(member, it.incarnation) {
            return;
        }
        let peer = self.links.end(conn, 1 - end).member;
        if !lost && (!it.inbox.is_empty() || it.syncing_snapshot) {
            // The FIN is delivered after all preceding data.
            return self.after(Duration::from_millis(20), SimEvent::Link(LinkOrClientEvent::Hangup { conn, end, member, lost }));
        }
        let reachable = self.network.connects(member, peer);
        if !lost && !reachable {
            // The FIN cannot cross a blocked path.
            return self.give_up_later(conn, end, member);
        }
        // An open connection can only be lost. Only a new attempt can be refused.
        self.lose(conn, end, LinkLoss::Lost);
    }

    /// Notifies a process that its connection is lost.
    fn lose(&mut self, conn: usize, end: usize, how: LinkLoss) {
        let it = self.links.end(conn, end);
        let (at, state) = (it.member, it.state);
        let (peer, link) = (self.links.end(conn, 1 - end).member, self.links.conn(conn).link);
        self.links.close_end(conn, end);
        if state != EndState::Up {
            return;
        }
        self.trace.note(self.now, (at << 8 | peer << 16 | 13) as u64, || {
            TraceLine::Disconnect(format!("m{}: the {link:?} link to m{} is {how:?}", at + 1, peer + 1))
        });
        self.step(at, Input::Disconnected { peer: id(peer), link, how });
    }

    fn give_up_later(&mut self, conn: usize, end: usize, member: usize) {
        let after = self.chance.between(GIVE_UP.0, GIVE_UP.1);
        self.after(after, SimEvent::Link(LinkOrClientEvent::Timeout { conn, end, member }));
    }

    pub(super) fn on_timeout(&mut self, conn: usize, end: usize, member: usize) {
        let (it, other) = (self.links.end(conn, end), self.links.end(conn, 1 - end));
        if it.state == EndState::Closed || !self.is_running(member, it.incarnation) {
            return;
        }
        if other.state == EndState::Closed || !self.network.connects(member, other.member) {
            self.lose(conn, end, LinkLoss::Lost);
        }
    }

    /// Schedules timeouts at both ends after one direction was blocked.
    pub(super) fn cut_between(&mut self, one: usize, other: usize) {
        for (at, peer) in [(one, other), (other, one)] {
            for link in [LinkKind::Election, LinkKind::Quorum] {
                if let Some((conn, end)) = self.links.slot(at, peer, link) {
                    self.give_up_later(conn, end, at);
                }
            }
        }
    }

    /// Resets all connections between two servers. In-flight messages are lost in both directions.
    pub(super) fn reset_between(&mut self, one: usize, other: usize) {
        for (at, peer) in [(one, other), (other, one)] {
            for link in [LinkKind::Election, LinkKind::Quorum] {
                let Some((conn, end)) = self.links.slot(at, peer, link) else { continue };
                self.links.end_mut(conn, end).inbox.clear();
                let after = self.network.delay(peer, at);
                self.after(after, SimEvent::Link(LinkOrClientEvent::Hangup { conn, end, member: at, lost: true }));
            }
        }
    }

    /// Arrival time of the last message in flight to this end.
    pub(super) fn last_arrival(&self, conn: usize, end: usize) -> Instant {
        self.links.end(conn, end).last_arrival
    }
}

/// Minimum and maximum TCP retransmission delay.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_millis(800));
/// Minimum and maximum time to detect a dead connection.
const GIVE_UP: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(15));
