//! The servers' client ports. Runs the production [`Connections`] over a simulated client network.
//!
//! ```text
//!   client ── bytes, in order, delayed ──▶ Connections ──▶ requests ──▶ next replica iteration
//!          ◀── bytes, after an iteration ────┘◀── replies and events ──┘
//! ```
//!
//! As in the server, a loop iteration ends either immediately or after a few more events, and
//! client input is read between iterations. The order is that of [`super::replica_loop`]. In half
//! of the runs, [`super::client_threads`] sit between the network and the connections.

use super::busy_clients::{SOCKET_BYTES, SlowSocket};
use super::checked_tree::ZooKeeperStack;
use super::client_threads::{ClientThreadCommand, ClientThreads};
use super::{
    LinkOrClientEvent, Zab, busy_clients, client_threads, replica_loop, session_clients,
    session_kinds, session_safety,
};
use crate::driver::ReplicaEvent;
use crate::plan::Plan;
use crate::system_under_test::FIRST_CLIENT_TOKEN;
use crate::world::{SimEvent, World};
use bytes::{Bytes, BytesMut};
use checker::Invariant;
use consensus::{Input, Instant, Position, SessionMessage, SmallMap, WallTime};
use replica::{Event, RequestResult, RequestToken};
use std::net::SocketAddr;
use std::time::Duration;
use znodes::{ClientWriteRequest, Response};
use zookeeper_member::{
    ConnectionEventKind, ConnectionId, Connections, LoginSettings, PublishedUpdate,
    QueuedReplicaRequests, ReadPermit, SendResult, ServerView, Settings, Sockets,
};

/// The client port of a member's process.
pub(super) struct ClientPort {
    incarnation: u64,
    pub(super) connections: Connections,
    pub(super) threads: Option<ClientThreads>,
    /// For each connection: its client, and the client's address.
    pub(super) clients: SmallMap<ConnectionId, (usize, SocketAddr)>,
    slow_sockets: SmallMap<ConnectionId, SlowSocket>,
    /// Number of times that this process has started or stopped serving.
    pub(super) serving_changes: u64,
    /// Local time of each session's last activity, and its timeout.
    last_active: SmallMap<i64, (Instant, Duration)>,
    /// Whether the end of the iteration is scheduled.
    iteration_scheduled: bool,
    requests: QueuedReplicaRequests,
    /// Requests sent after their session was closed. Quorate's connections reject them, but another
    /// server in the ensemble might not.
    after_close: Vec<(RequestToken, ClientWriteRequest)>,
    /// Connections with more requests than one iteration can process.
    unfinished: Vec<ConnectionId>,
    /// Simulated time of the scheduled [`ClientPortEvent::Timeout`].
    timeout_at: Instant,
    /// Local time since which there is a later leader than the one under which this server last
    /// served.
    pub(super) superseded_at: Option<Instant>,
}

/// An event at a client port.
#[derive(Debug)]
pub(crate) enum ClientPortEvent {
    /// Bytes from a client.
    Bytes(ConnectionId, Bytes),
    /// A slow link has delivered this many bytes.
    Delivered(ConnectionId, usize),
    /// The server reads from a slow socket.
    Read(ConnectionId),
    /// The server thread collects a relay's input.
    Input(ConnectionId),
    /// The server thread resumes after a stall.
    Resume,
    /// A client has closed its connection.
    Close(ConnectionId),
    /// Requests that a client sent after it closed its session.
    AfterClose(ConnectionId, Vec<(RequestToken, ClientWriteRequest)>),
    EndIteration,
    /// The deadline of the connections may have passed.
    Timeout,
    /// The protocol learns that the clients are drained.
    Drained,
}

/// The first token of requests that were sent after a session was closed.
pub(super) const AFTER_CLOSE: u64 = FIRST_CLIENT_TOKEN + (1 << 40);

/// Collects the output of the connections.
struct SocketOutputCollector<'a> {
    slow_sockets: &'a mut SmallMap<ConnectionId, SlowSocket>,
    /// Slow sockets with input that the server may want now.
    readable: Vec<ConnectionId>,
    commands: Vec<ClientThreadCommand>,
    closed: Vec<ConnectionId>,
    unfinished: Vec<ConnectionId>,
}

impl Sockets for SocketOutputCollector<'_> {
    fn send(
        &mut self,
        id: ConnectionId,
        output: &mut BytesMut,
        permit: Option<ReadPermit>,
    ) -> SendResult {
        let mut accepted = output.len();
        if let Some(socket) = self.slow_sockets.get_mut(&id) {
            accepted = accepted.min(socket.room);
            socket.room -= accepted;
        }
        let accepted = output.split_to(accepted);
        self.commands.push(ClientThreadCommand::Deliver(
            id,
            accepted,
            permit.filter(|_| output.is_empty()),
        ));
        if output.is_empty() { SendResult::All } else { SendResult::Partial }
    }

    fn update(&mut self, update: PublishedUpdate) {
        self.commands.push(ClientThreadCommand::Update(update));
    }

    fn hang_up(&mut self, id: ConnectionId, _: Instant) {
        self.slow_sockets.remove(&id);
        self.commands.push(ClientThreadCommand::HangUp(id));
        self.closed.push(id);
    }

    fn resume_reading(&mut self, id: ConnectionId, has_more: bool) {
        if self.slow_sockets.get(&id).is_some_and(|socket| !socket.unread.is_empty()) {
            self.readable.push(id);
        }
        if has_more {
            self.unfinished.push(id);
        }
    }
}

impl ClientPort {
    /// The session ids differ from the [permanent ones](super::checked_tree::register_session) and
    /// from those of other incarnations.
    pub(super) fn new(
        member: usize,
        incarnation: u64,
        plan: &Plan<Zab<ZooKeeperStack>>,
        has_threads: bool,
    ) -> ClientPort {
        let settings = Settings {
            frame_bytes_max: zookeeper_wire::client::FRAME_LIMIT,
            reconfig_enabled: plan.config.reconfigures,
            outstanding_max: 1_000,
            // Half of the processes get a window smaller than a burst.
            window_bytes: if (member as u64 + incarnation).is_multiple_of(2) {
                32 << 20
            } else {
                4 << 10
            },
            election_hold: Duration::from_millis(
                [1_000, 5_000, 5_000, 200, 0][(member + incarnation as usize) % 5],
            ),
            session_hold_max: Duration::from_secs([10, 10, 0][(member + incarnation as usize) % 3]),
            session_leases: true,
            connections_max: 1_000,
            connections_per_address_max: 0,
            logins: LoginSettings::default(),
            tree: super::tree_settings::settings(member, plan),
        };
        let is_java = plan.config.java_server == Some(member);
        let settings = if is_java {
            Settings { election_hold: Duration::ZERO, session_leases: false, ..settings }
        } else {
            settings
        };
        let first_session =
            super::checked_tree::register_session(member) + 1 + ((incarnation as i64) << 24);
        let mut connections =
            Connections::new(settings, first_session, RequestToken(FIRST_CLIENT_TOKEN));
        ClientPort {
            incarnation,
            threads: has_threads.then(|| ClientThreads::new(&mut connections)),
            connections,
            clients: SmallMap::new(),
            slow_sockets: SmallMap::new(),
            serving_changes: 0,
            last_active: SmallMap::new(),
            iteration_scheduled: false,
            requests: QueuedReplicaRequests::default(),
            after_close: Vec::new(),
            unfinished: Vec::new(),
            timeout_at: Instant::NEVER,
            superseded_at: None,
        }
    }

    /// Keeps the input of a slow socket until the server wants it. Returns the event to handle now.
    fn read_socket(&mut self, event: ClientPortEvent) -> Option<ClientPortEvent> {
        let (id, bytes) = match &event {
            ClientPortEvent::Bytes(id, bytes) if self.slow_sockets.contains_key(id) => {
                (*id, &bytes[..])
            }
            ClientPortEvent::Read(id) => (*id, &[][..]),
            _ => return Some(event),
        };
        let unread = &mut self.slow_sockets.get_mut(&id)?.unread;
        unread.extend_from_slice(bytes);
        (!unread.is_empty() && self.connections.wants_input(id))
            .then(|| ClientPortEvent::Bytes(id, unread.split().freeze()))
    }

    /// Takes the queued requests as events for the replica.
    pub(super) fn take_requests(
        &mut self,
    ) -> impl Iterator<Item = ReplicaEvent<Zab<ZooKeeperStack>>> + use<> {
        let mut after_close = std::mem::take(&mut self.after_close);
        std::mem::take(&mut self.requests).into_events().map(move |mut event| {
            if let Event::Requests(writes) = &mut event {
                writes.append(&mut after_close);
            }
            event
        })
    }

    pub(super) fn count_relayed(&mut self) {
        if let Some(threads) = &mut self.threads {
            threads.count_reads(&mut self.connections);
        }
    }
}

impl World<Zab<ZooKeeperStack>> {
    /// The port of a member. A new process gets a new port.
    pub(super) fn port(&mut self, member: usize) -> &mut ClientPort {
        let incarnation = self.members[member].incarnation;
        let has_threads = client_threads::has_client_threads(&self.plan);
        let port = &mut self.clients.ports[member];
        if port.incarnation != incarnation {
            *port = ClientPort::new(member, incarnation, &self.plan, has_threads);
        }
        port
    }

    /// Connects a client. Returns `None` if the server is unavailable.
    pub(super) fn connect_to_port(
        &mut self,
        member: usize,
        client: usize,
        address: SocketAddr,
    ) -> Option<(u64, ConnectionId)> {
        let node = &self.members[member];
        if node.paused || node.process.is_none() || crate::shutdown::is_draining(self, member) {
            return None;
        }
        let now = node.clock.read(self.time.now());
        let is_slow = self.clients.session_clients[client].busy.is_some();
        let port = self.port(member);
        let id = port.connections.connect(address, now, WallTime(now.since(Instant::ZERO)))?;
        if is_slow {
            port.slow_sockets
                .insert(id, SlowSocket { unread: BytesMut::new(), room: SOCKET_BYTES });
        }
        port.clients.insert(id, (client, address));
        if let Some(threads) = &mut port.threads {
            threads.connect(id, client);
        }
        Some((port.incarnation, id))
    }

    /// Schedules an event at a port.
    pub(super) fn send_to_port(
        &mut self,
        delay: Duration,
        member: usize,
        incarnation: u64,
        event: ClientPortEvent,
    ) {
        self.schedule_after(
            delay,
            SimEvent::Link(LinkOrClientEvent::ClientPort { member, incarnation, event }),
        );
    }

    pub(super) fn on_port(&mut self, member: usize, incarnation: u64, event: ClientPortEvent) {
        if !self.is_running(member, incarnation) {
            return;
        }
        let Some(event) = self.port(member).read_socket(event) else { return };
        match event {
            ClientPortEvent::EndIteration => return self.end_iteration(member),
            ClientPortEvent::Drained => {
                self.process(member).protocol.consensus_mut().core_mut().on_clients_drained();
                return self.step(member, Input::Timeout);
            }
            ClientPortEvent::Resume => return client_threads::run_thread_commands(self, member),
            ClientPortEvent::Bytes(id, bytes) if client_threads::has_client_threads(&self.plan) => {
                return client_threads::relay_bytes(self, member, id, &bytes);
            }
            _ => {}
        }
        if !self.port(member).connections.is_iteration_finished() {
            replica_loop::finish(self, member);
        }
        match event {
            ClientPortEvent::Bytes(id, bytes) => self.on_bytes(member, id, &bytes),
            ClientPortEvent::Delivered(id, bytes) => {
                if let Some(socket) = self.port(member).slow_sockets.get_mut(&id) {
                    // A relay's own replies took no room.
                    socket.room = SOCKET_BYTES.min(socket.room + bytes);
                    self.with_view(member, |connections, view| connections.resume(view, id));
                }
            }
            ClientPortEvent::Input(id) => self.take_input(member, id),
            ClientPortEvent::Close(id) => {
                self.take_input(member, id);
                self.with_view(member, |connections, view| connections.on_input_ended(view, id));
            }
            // If the server has already dropped the connection, it has not processed the session
            // close either.
            ClientPortEvent::AfterClose(id, requests) => {
                self.take_input(member, id);
                let port = self.port(member);
                // The close request itself may still be waiting for window capacity.
                if port.connections.session_of(id).is_some()
                    && port.connections.wants_input(id)
                    && !port.requests.is_empty()
                {
                    port.after_close.extend(requests);
                }
            }
            ClientPortEvent::Timeout => self.on_port_timeout(member),
            ClientPortEvent::EndIteration
            | ClientPortEvent::Resume
            | ClientPortEvent::Drained
            | ClientPortEvent::Read(_) => {
                unreachable!("handled above")
            }
        }
    }

    fn on_port_timeout(&mut self, member: usize) {
        let now = self.time.now();
        let local = self.members[member].clock.read(self.time.now());
        let port = self.port(member);
        if port.timeout_at <= now {
            port.timeout_at = Instant::NEVER;
        }
        if port.connections.deadline() <= local {
            port.count_relayed();
            self.with_view(member, Connections::on_timeout);
        }
        self.schedule_port_timeout(member);
    }

    /// Assumes that the clock runs at its normal rate, and checks again if it was slower.
    fn schedule_port_timeout(&mut self, member: usize) {
        let now = self.time.now();
        let local = self.members[member].clock.read(self.time.now());
        let port = self.port(member);
        let deadline = port.connections.deadline();
        let incarnation = port.incarnation;
        let delay = deadline.since(local).max(Duration::from_millis(1));
        if deadline != Instant::NEVER && now + delay < port.timeout_at {
            port.timeout_at = now + delay;
            self.send_to_port(delay, member, incarnation, ClientPortEvent::Timeout);
        }
    }

    pub(super) fn forward_drain_request(&mut self, member: usize) {
        let Some(process) = &mut self.members[member].process else { return };
        if process.protocol.consensus_mut().core_mut().take_drain_request() {
            self.port(member).connections.drain_for_transfer();
            self.schedule_iteration_end(member);
        }
    }

    fn take_input(&mut self, member: usize, id: ConnectionId) {
        let port = self.port(member);
        let input =
            port.threads.as_mut().map(|threads| threads.take_input(id, &mut port.connections));
        if let Some(bytes) = input.filter(|bytes| !bytes.is_empty()) {
            self.port(member).count_relayed();
            self.on_bytes(member, id, &bytes);
        }
    }

    fn on_bytes(&mut self, member: usize, id: ConnectionId, bytes: &[u8]) {
        self.record_activity(member, id);
        self.with_view(member, |connections, view| connections.receive(view, id, bytes));
    }

    /// Records session activity: input reached the connection or was served by its relay.
    pub(super) fn record_activity(&mut self, member: usize, id: ConnectionId) {
        let now = self.members[member].clock.read(self.time.now());
        let incarnation = self.members[member].incarnation;
        let sender = self.clients.ports[member]
            .clients
            .get(&id)
            .map(|&(client, _)| &self.clients.session_clients[client]);
        if let Some((session, timeout)) =
            sender.and_then(|session_client| session_client.open_session((member, incarnation, id)))
        {
            self.port(member).last_active.insert(session, (now, timeout));
        }
    }

    pub(super) fn on_tree_events(
        &mut self,
        member: usize,
        position: Position,
        events: &[znodes::Event],
    ) {
        self.clients.record_events(&self.checker, position, events);
        self.clients.check_write_order(&self.members, &self.checker, member, events);
        let port = self.port(member);
        if !port.connections.is_empty() {
            port.connections.on_applied(position, events.to_vec());
        }
    }

    pub(super) fn on_client_response(
        &mut self,
        member: usize,
        token: u64,
        outcome: RequestResult<Response>,
    ) {
        if token < AFTER_CLOSE {
            return self.port(member).connections.on_response(RequestToken(token), outcome);
        }
        *self.clients.check_counts.get_or_default("requests after session close") += 1;
        if let RequestResult::Applied(position, Ok(response)) = &outcome {
            let detail = format!(
                "m{} applied a request from a closed session at {position}: {response:?}",
                member + 1
            );
            self.violate(Invariant::ResponsesAreDurable, detail);
        }
    }

    pub(super) fn on_serving(&mut self, member: usize, serving: bool) {
        if serving {
            session_safety::record_serving(self, member);
            self.clients.settle_uncommitted_events(&self.checker);
        }
        self.port(member).count_relayed();
        self.port(member).serving_changes += 1;
        self.port(member).connections.on_serving(serving);
    }

    pub(super) fn on_session(&mut self, member: usize, note: SessionMessage) {
        self.port(member).connections.on_session(note);
    }

    /// Ends the iteration after an event, either immediately or after a short delay.
    pub(super) fn after_event(&mut self, member: usize) {
        let violation = self.clients.tree_history.borrow_mut().violation.take();
        if let Some((invariant, detail)) = violation {
            self.violate(invariant, detail);
        }
        let Some(process) = &mut self.members[member].process else { return };
        let expired = process.replica.machine_mut().take_expired();
        self.links.java_server.check_java_sessions(
            &mut self.members,
            &self.checker,
            self.time.now(),
            member,
            &expired,
        );
        expired.into_iter().for_each(|session| self.check_expired(member, session));
        let port = self.port(member);
        if port.iteration_scheduled || port.connections.is_iteration_finished() {
            return;
        }
        if self.clients.rng.one_in(1, 2) {
            self.schedule_iteration_end(member);
        } else {
            replica_loop::finish(self, member);
        }
    }

    /// A leader must process its local clients' messages before expiring sessions.
    fn check_expired(&mut self, member: usize, session: i64) {
        let now = self.members[member].clock.read(self.time.now());
        if let Some((last_active, timeout)) = self.port(member).last_active.remove(&session)
            && now.since(last_active) < timeout
        {
            let idle = now.since(last_active);
            let detail = format!(
                "m{} expired session {session:x}, last active {idle:?} ago with timeout \
                 {timeout:?}",
                member + 1
            );
            self.violate(Invariant::NoEarlySessionExpiry, detail);
        }
    }

    fn schedule_iteration_end(&mut self, member: usize) {
        let port = self.port(member);
        let incarnation = port.incarnation;
        if !std::mem::replace(&mut port.iteration_scheduled, true) {
            let delay = self.clients.rng.between(Duration::ZERO, Duration::from_millis(2));
            self.send_to_port(delay, member, incarnation, ClientPortEvent::EndIteration);
        }
    }

    /// Feeds the queued requests to the replica and ends the iteration.
    fn end_iteration(&mut self, member: usize) {
        let port = self.port(member);
        let incarnation = port.incarnation;
        let unfinished = std::mem::take(&mut port.unfinished);
        if !port.requests.is_empty()
            && replica_loop::apply(self, member, None, &mut Vec::new()).is_ok()
        {
            self.exchange(member, true);
        }
        if !self.is_running(member, incarnation) {
            return;
        }
        self.port(member).iteration_scheduled = false;
        replica_loop::finish(self, member);
        for id in unfinished {
            self.with_view(member, |connections, view| connections.resume(view, id));
        }
        self.port(member).count_relayed();
        self.with_view(member, Connections::close_idle);
        self.port(member).connections.sweep();
    }

    /// Runs `act` on the connections with the current server state, then sends their output.
    pub(super) fn with_view(
        &mut self,
        member: usize,
        act: impl FnOnce(&mut Connections, &ServerView<'_>),
    ) {
        let is_read_only = session_kinds::check_read_only_mode(self, member);
        let node = &self.members[member];
        let Some(process) = &node.process else { return };
        let replica = &process.replica;
        let now = node.clock.read(self.time.now());
        let view = ServerView::new(
            replica.machine().tree(),
            &replica.status(),
            false,
            replica.serving(),
            now,
        );
        let view = if is_read_only { view.read_only() } else { view };
        let port = &mut self.clients.ports[member];
        let was_holding = port.connections.is_holding();
        act(&mut port.connections, &view);
        if was_holding && !port.connections.is_holding() {
            let held = port
                .clients
                .keys()
                .filter(|&&id| port.connections.session_of(id).is_some_and(|session| session != 0));
            *self.clients.check_counts.get_or_default("held connections") += held.count() as u64;
        }
        self.schedule_port_timeout(member);
        self.send_output(member);
    }

    fn send_output(&mut self, member: usize) {
        let port = &mut self.clients.ports[member];
        let incarnation = port.incarnation;
        let (readable, commands, closed, unfinished) = Default::default();
        let mut output = SocketOutputCollector {
            slow_sockets: &mut port.slow_sockets,
            readable,
            commands,
            closed,
            unfinished,
        };
        port.connections.flush(&mut output);
        let SocketOutputCollector { mut readable, mut commands, closed, mut unfinished, .. } =
            output;
        readable.retain(|&id| port.connections.wants_input(id));
        if !closed.is_empty() {
            port.count_relayed();
        }
        port.requests.append(port.connections.take_requests());
        port.unfinished.append(&mut unfinished);
        let notices = port.connections.take_events();
        for notice in &notices {
            self.trace.record(self.time.now(), (member as u64) << 8 | 18, || {
                format!(
                    "m{}: client {} in session {:x}: {notice}",
                    member + 1,
                    notice.address,
                    notice.session
                )
            });
        }
        if !port.requests.is_empty() || !port.unfinished.is_empty() {
            self.schedule_iteration_end(member);
        }
        for notice in notices
            .iter()
            .filter(|notice| matches!(notice.reason, ConnectionEventKind::Expired { .. }))
        {
            self.clients.count_check("local sessions expired");
            self.check_expired(member, notice.session);
        }
        for id in readable {
            self.send_to_port(Duration::ZERO, member, incarnation, ClientPortEvent::Read(id));
        }
        for command in &commands {
            if let ClientThreadCommand::Deliver(id, bytes, _) = command
                && !bytes.is_empty()
            {
                session_safety::check_lease(self, member, *id);
                busy_clients::check_busy_output(self, member, *id);
            }
        }
        let has_threads = client_threads::has_client_threads(&self.plan);
        if has_threads {
            client_threads::queue_thread_commands(self, member, std::mem::take(&mut commands));
        }
        for command in commands {
            if let ClientThreadCommand::Deliver(id, bytes, _) = command
                && let Some(&(client, _)) = self.clients.ports[member].clients.get(&id)
                && !bytes.is_empty()
            {
                session_clients::receive(self, client, (member, incarnation, id), &bytes);
            }
        }
        for id in closed {
            let port = &mut self.clients.ports[member];
            if let Some((client, address)) = port.clients.remove(&id) {
                port.connections.remove(id);
                port.connections.on_socket_closed(address);
                if !has_threads {
                    self.clients.on_closed_by_server(client, (member, incarnation, id));
                }
            }
        }
    }
}
