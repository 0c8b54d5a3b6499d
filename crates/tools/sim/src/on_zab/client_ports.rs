//! The servers' client ports. Runs the production [`Connections`] over a simulated client network.
//!
//! ```text
//!   client ── bytes, in order, delayed ──▶ Connections ──▶ requests ──▶ next replica iteration
//!          ◀── bytes, after an iteration ────┘◀── replies and events ──┘
//! ```
//!
//! As in the server, a loop iteration ends either immediately or after a few more events, and client input is read between
//! iterations. The order follows [`zookeeper_member::iteration`]. In half of the runs, [`super::client_threads`] sit between the
//! network and the connections.

use super::checked_tree::ZooKeeperStack;
use super::client_threads::{ClientThreadCommand, ClientThreads};
use super::{LinkOrClientEvent, Zab};
use crate::driver::ReplicaEvent;
use crate::invariant::Invariant;
use crate::system_under_test::FIRST_CLIENT_TOKEN;
use crate::world::{SimEvent, World};
use bytes::{Bytes, BytesMut};
use consensus::{Instant, Position, SessionNote, SmallMap, WallTime};
use replica::{Answer, Event, ProtocolReport, RequestToken};
use std::net::SocketAddr;
use std::time::Duration;
use znodes::{ClientWriteRequest, Response};
use zookeeper_member::turn::wants_signs_of_life;
use zookeeper_member::{
    ConnectionId, Connections, LoginSettings, PublishedUpdate, QueuedReplicaRequests, ReadPermit, SendResult, ServerView,
    Settings, Sockets,
};

/// The client port of a member's process.
pub(super) struct ClientPort {
    incarnation: u64,
    connections: Connections,
    pub(super) threads: Option<ClientThreads>,
    /// For each connection: its client, and the client's address.
    clients: SmallMap<ConnectionId, (usize, SocketAddr)>,
    /// Local time of each session's last activity, and its timeout.
    last_heard: SmallMap<i64, (Instant, Duration)>,
    /// Whether the end of the iteration is scheduled.
    turn_scheduled: bool,
    requests: QueuedReplicaRequests,
    /// Requests sent after their session was closed. Quorate's connections reject them, but another server in the ensemble might
    /// not.
    after_close: Vec<(RequestToken, ClientWriteRequest)>,
    /// Connections with more requests than one iteration can process.
    unfinished: Vec<ConnectionId>,
}

/// An event at a client port.
#[derive(Debug)]
pub(crate) enum EventAtClientPort {
    /// Bytes from a client.
    Bytes(ConnectionId, Bytes),
    /// The server thread collects a relay's input.
    Input(ConnectionId),
    /// The server thread resumes after a stall.
    Steps,
    /// A client has closed its connection.
    Close(ConnectionId),
    /// Requests that a client sent after it closed its session.
    AfterClose(ConnectionId, Vec<(RequestToken, ClientWriteRequest)>),
    Turn,
}

/// The first token of requests that were sent after a session was closed.
pub(super) const AFTER_CLOSE: u64 = FIRST_CLIENT_TOKEN + (1 << 40);

/// Collects the output of the connections.
#[derive(Default)]
struct SocketOutputCollector {
    steps: Vec<ClientThreadCommand>,
    ended: Vec<ConnectionId>,
    unfinished: Vec<ConnectionId>,
}

impl Sockets for SocketOutputCollector {
    fn send(&mut self, id: ConnectionId, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult {
        self.steps.push(ClientThreadCommand::Deliver(id, output.split(), permit));
        SendResult::All
    }

    fn update(&mut self, update: PublishedUpdate) {
        self.steps.push(ClientThreadCommand::Update(update));
    }

    fn hang_up(&mut self, id: ConnectionId) {
        self.steps.push(ClientThreadCommand::HangUp(id));
        self.ended.push(id);
    }

    fn listen(&mut self, id: ConnectionId, has_more: bool) {
        if has_more {
            self.unfinished.push(id);
        }
    }
}

impl ClientPort {
    /// The session ids differ from the [permanent ones](super::checked_tree::register_session) and from those of other
    /// incarnations.
    pub(super) fn new(member: usize, incarnation: u64, reconfigures: bool, has_threads: bool) -> ClientPort {
        let settings = Settings {
            frame_bytes_max: zookeeper_wire::client::FRAME_LIMIT,
            reconfigures,
            outstanding_max: 1_000,
            // Half of the processes get a window smaller than a burst.
            window_bytes: if (member as u64 + incarnation).is_multiple_of(2) { 32 << 20 } else { 4 << 10 },
            connections_max: 1_000,
            connections_of_one_max: 0,
            logins: LoginSettings::default(),
            tree: super::checked_tree::settings(),
        };
        let first_session = super::checked_tree::register_session(member) + 1 + ((incarnation as i64) << 24);
        let mut connections = Connections::new(settings, first_session, RequestToken(FIRST_CLIENT_TOKEN));
        ClientPort {
            incarnation,
            threads: has_threads.then(|| ClientThreads::new(&mut connections)),
            connections,
            clients: SmallMap::new(),
            last_heard: SmallMap::new(),
            turn_scheduled: false,
            requests: QueuedReplicaRequests::default(),
            after_close: Vec::new(),
            unfinished: Vec::new(),
        }
    }

    fn count_relayed(&mut self) {
        if let Some(threads) = &mut self.threads {
            threads.count_reads(&mut self.connections);
        }
    }
}

impl World<Zab<ZooKeeperStack>> {
    /// The port of a member. A new process gets a new port.
    pub(super) fn port(&mut self, member: usize) -> &mut ClientPort {
        let (incarnation, has_threads) = (self.members[member].incarnation, self.has_client_threads());
        let port = &mut self.clients.ports[member];
        if port.incarnation != incarnation {
            *port = ClientPort::new(member, incarnation, self.plan.config.reconfigures, has_threads);
            #[cfg(feature = "mutants")]
            if let Some(crate::options::Mutant::ZooKeeper(mutant)) = self.plan.mutant {
                port.connections.put_back(mutant);
            }
        }
        port
    }

    /// Connects a client. Returns `None` if the server is unavailable.
    pub(super) fn connect_to_port(&mut self, member: usize, client: usize, address: SocketAddr) -> Option<(u64, ConnectionId)> {
        let it = &self.members[member];
        if it.paused || it.process.is_none() {
            return None;
        }
        let now = it.clock.read(self.now);
        let port = self.port(member);
        let id = port.connections.connect(address, now, WallTime(now.since(Instant::ZERO)))?;
        port.clients.insert(id, (client, address));
        if let Some(threads) = &mut port.threads {
            threads.connect(id, client);
        }
        Some((port.incarnation, id))
    }

    /// Schedules an event at a port.
    pub(super) fn send_to_port(&mut self, pause: Duration, at: usize, incarnation: u64, what: EventAtClientPort) {
        self.after(pause, SimEvent::Link(LinkOrClientEvent::ClientPort { at, incarnation, what }));
    }

    pub(super) fn on_port(&mut self, at: usize, incarnation: u64, what: EventAtClientPort) {
        if !self.is_running(at, incarnation) {
            return;
        }
        match what {
            EventAtClientPort::Turn => return self.turn(at),
            EventAtClientPort::Steps => return self.take_steps(at),
            EventAtClientPort::Bytes(id, bytes) if self.has_client_threads() => return self.relay_bytes(at, id, &bytes),
            _ => {}
        }
        if !self.port(at).connections.is_settled() {
            self.with_view(at, Connections::settle);
        }
        match what {
            EventAtClientPort::Bytes(id, bytes) => self.on_bytes(at, id, &bytes),
            EventAtClientPort::Input(id) => self.take_input(at, id),
            EventAtClientPort::Close(id) => {
                self.take_input(at, id);
                self.port(at).connections.lost(id);
                self.send_output(at);
            }
            // If the server has already dropped the connection, it has not processed the session close either.
            EventAtClientPort::AfterClose(id, requests) => {
                self.take_input(at, id);
                let port = self.port(at);
                // The close request itself may still be waiting for window capacity.
                if port.connections.session_of(id).is_some() && port.connections.is_listening_to(id) && !port.requests.is_empty()
                {
                    port.after_close.extend(requests);
                }
            }
            EventAtClientPort::Turn | EventAtClientPort::Steps => unreachable!("handled above"),
        }
    }

    fn take_input(&mut self, at: usize, id: ConnectionId) {
        let port = self.port(at);
        let input = port.threads.as_mut().map(|threads| threads.take_input(id, &mut port.connections));
        if let Some(bytes) = input.filter(|bytes| !bytes.is_empty()) {
            self.port(at).count_relayed();
            self.on_bytes(at, id, &bytes);
        }
    }

    fn on_bytes(&mut self, at: usize, id: ConnectionId, bytes: &[u8]) {
        self.note_heard(at, id);
        self.with_view(at, |connections, view| connections.receive(view, id, bytes));
    }

    /// Records session activity: input reached the connection or was served by its relay.
    pub(super) fn note_heard(&mut self, at: usize, id: ConnectionId) {
        let (now, incarnation) = (self.members[at].clock.read(self.now), self.members[at].incarnation);
        let sender = self.clients.ports[at].clients.get(&id).map(|&(client, _)| &self.clients.session_clients[client]);
        if let Some((session, timeout)) = sender.and_then(|it| it.open_session((at, incarnation, id))) {
            self.port(at).last_heard.insert(session, (now, timeout));
        }
    }

    /// Called before the replica handles an event.
    pub(super) fn before_event(&mut self, member: usize, event: &ReplicaEvent<Zab<ZooKeeperStack>>) {
        // Like the server, submit queued requests before any report. The order matters if the report makes the server stop
        // serving.
        if matches!(event, Event::Report(ProtocolReport::Role { .. })) && self.members[member].process.is_some() {
            for event in std::mem::take(&mut self.port(member).requests).into_events() {
                self.run_replica(member, event);
            }
            self.port(member).after_close.clear();
        }
        self.show_servers(member);
        let it = &self.members[member];
        let Some(process) = &it.process else { return };
        let (role, now) = (process.replica.status().role, it.clock.read(self.now));
        if wants_signs_of_life(event, role) {
            self.port(member).count_relayed();
        }
        if let Some(note) = self.port(member).connections.before(event, role, now) {
            self.run_replica(member, Event::TellOfSessions(note));
        }
    }

    pub(super) fn on_happened(&mut self, member: usize, position: Position, events: &[znodes::Event]) {
        self.clients.session_clients.iter_mut().for_each(|client| client.note_changes(position, events));
        self.check_write_order(member, events);
        let port = self.port(member);
        if !port.connections.is_empty() {
            port.connections.on_happened(position, events.to_vec());
        }
    }

    pub(super) fn on_client_answer(&mut self, member: usize, token: u64, answer: Answer<Response>) {
        if token < AFTER_CLOSE {
            return self.port(member).connections.on_answer(RequestToken(token), answer);
        }
        *self.clients.check_counts.get_or_default("requests after session close") += 1;
        if let Answer::Applied(position, Ok(response)) = &answer {
            let what = format!("m{} applied a request from a closed session at {position}: {response:?}", member + 1);
            self.violate(Invariant::AnswersSurvive, what);
        }
    }

    pub(super) fn on_serving(&mut self, member: usize, serving: bool) {
        self.port(member).connections.on_serving(serving);
    }

    pub(super) fn on_session(&mut self, member: usize, note: SessionNote) {
        self.port(member).connections.on_session(note);
    }

    /// Ends the iteration after an event, either immediately or after a short delay.
    pub(super) fn after_event(&mut self, member: usize) {
        let Some(process) = &mut self.members[member].process else { return };
        let expired = process.replica.machine_mut().take_expired();
        expired.into_iter().for_each(|session| self.check_expired(member, session));
        let port = self.port(member);
        if port.turn_scheduled || port.connections.is_settled() {
            return;
        }
        if self.clients.chance.one_in(1, 2) {
            self.schedule_turn(member);
        } else {
            self.with_view(member, Connections::settle);
        }
    }

    /// A leader must process its local clients' messages before expiring sessions.
    fn check_expired(&mut self, member: usize, session: i64) {
        let now = self.members[member].clock.read(self.now);
        if let Some((last_heard, timeout)) = self.port(member).last_heard.remove(&session)
            && now.since(last_heard) < timeout
        {
            let silent = now.since(last_heard);
            let what =
                format!("m{} expired session {session:x}, last active {silent:?} ago with timeout {timeout:?}", member + 1);
            self.violate(Invariant::SessionsEndOnTime, what);
        }
    }

    fn schedule_turn(&mut self, member: usize) {
        let port = self.port(member);
        let incarnation = port.incarnation;
        if !std::mem::replace(&mut port.turn_scheduled, true) {
            let pause = self.clients.chance.between(Duration::ZERO, Duration::from_millis(2));
            self.send_to_port(pause, member, incarnation, EventAtClientPort::Turn);
        }
    }

    /// Feeds the queued requests to the replica and ends the iteration.
    fn turn(&mut self, member: usize) {
        let port = self.port(member);
        let incarnation = port.incarnation;
        let requests = std::mem::take(&mut port.requests);
        let mut after_close = std::mem::take(&mut port.after_close);
        let unfinished = std::mem::take(&mut port.unfinished);
        for mut event in requests.into_events() {
            if let Event::Requests(writes) = &mut event {
                writes.append(&mut after_close);
            }
            self.feed(member, event);
        }
        if !self.is_running(member, incarnation) {
            return;
        }
        self.port(member).turn_scheduled = false;
        self.with_view(member, Connections::settle);
        for id in unfinished {
            self.with_view(member, |connections, view| connections.resume(view, id));
        }
        self.port(member).count_relayed();
        self.with_view(member, Connections::close_silent);
        self.port(member).connections.sweep();
    }

    /// Runs `act` on the connections with the current server state, then sends their output.
    fn with_view(&mut self, member: usize, act: impl FnOnce(&mut Connections, &ServerView<'_>)) {
        let it = &self.members[member];
        let Some(process) = &it.process else { return };
        let (replica, now) = (&process.replica, it.clock.read(self.now));
        let view = ServerView::new(replica.machine().tree(), &replica.status(), false, replica.serving(), now);
        act(&mut self.clients.ports[member].connections, &view);
        self.send_output(member);
    }

    fn send_output(&mut self, member: usize) {
        let port = &mut self.clients.ports[member];
        let incarnation = port.incarnation;
        let mut output = SocketOutputCollector::default();
        port.connections.flush(&mut output);
        if !output.ended.is_empty() {
            port.count_relayed();
        }
        port.requests.append(port.connections.take_requests());
        port.unfinished.append(&mut output.unfinished);
        for notice in port.connections.take_notices() {
            self.trace.note(self.now, (member as u64) << 8 | 18, || {
                format!("m{}: client {} in session {:x}: {notice}", member + 1, notice.address, notice.session)
            });
        }
        if !port.requests.is_empty() || !port.unfinished.is_empty() {
            self.schedule_turn(member);
        }
        let has_threads = self.has_client_threads();
        if has_threads {
            self.add_steps(member, std::mem::take(&mut output.steps));
        }
        for step in output.steps {
            if let ClientThreadCommand::Deliver(id, bytes, _) = step
                && let Some(&(client, _)) = self.clients.ports[member].clients.get(&id).filter(|_| !bytes.is_empty())
            {
                self.receive(client, (member, incarnation, id), &bytes);
            }
        }
        for id in output.ended {
            let port = &mut self.clients.ports[member];
            if let Some((client, address)) = port.clients.remove(&id) {
                port.connections.remove(id);
                port.connections.left(address);
                if !has_threads {
                    self.end(client, (member, incarnation, id));
                }
            }
        }
    }
}
