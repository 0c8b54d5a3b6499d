//! Simulates a server whose sockets run on separate threads, using the production [`ConnectionRelay`] and [`PublishedNodes`].
//!
//! ```text
//!   client ──▶ relay ── delayed ──▶ Connections ──▶ commands, in order, with stalls between them
//!      ▲         │ ▲                                  │ update       │ deliver, hang up
//!      └─────────┘ └─────── PublishedNodes ◀──────────┘              └──▶ relay ──▶ client
//! ```

use super::Zab;
use super::checked_tree::ZooKeeperStack;
use super::client_ports::ClientPortEvent;
use crate::world::World;
use bytes::BytesMut;
use consensus::SmallMap;
use std::collections::VecDeque;
use std::time::Duration;
use zookeeper_member::{ConnectionId, ConnectionRelay, Connections, PublishedNodes, PublishedUpdate, ReadPermit, WriteDecoder};
use zookeeper_wire::client::FRAME_LIMIT;

/// Queue length at which the server thread no longer stalls, so that it keeps up.
const STALL_BACKLOG_MAX: usize = 8;

/// State shared between the server thread and the client threads.
pub(super) struct ClientThreads {
    published: PublishedNodes,
    /// The client index and relay of each connection.
    relays: SmallMap<ConnectionId, (usize, ConnectionRelay)>,
    decoders: SmallMap<ConnectionId, WriteDecoder>,
    commands: VecDeque<ClientThreadCommand>,
    /// The server thread is stalled, and its resumption is scheduled.
    is_stalled: bool,
}

/// A command from the server thread to a client thread.
pub(super) enum ClientThreadCommand {
    Update(PublishedUpdate),
    Deliver(ConnectionId, BytesMut, Option<ReadPermit>),
    HangUp(ConnectionId),
}

impl ClientThreads {
    pub(super) fn new(connections: &mut Connections) -> ClientThreads {
        let published = connections.begin_publishing();
        ClientThreads {
            published,
            relays: SmallMap::new(),
            decoders: SmallMap::new(),
            commands: VecDeque::new(),
            is_stalled: false,
        }
    }

    pub(super) fn connect(&mut self, id: ConnectionId, client: usize) {
        self.relays.insert(id, (client, ConnectionRelay::default()));
        self.decoders.insert(id, WriteDecoder::new(FRAME_LIMIT));
    }

    /// Reports the reads served by the relays to `connections`.
    pub(super) fn count_reads(&mut self, connections: &mut Connections) {
        for (&id, (_, relay)) in self.relays.iter_mut() {
            if let Some(reads) = relay.take_reads() {
                connections.count_relayed(id, &reads);
            }
        }
    }

    /// Takes the bytes that a relay has queued for the server, and passes the decoded writes to `connections`.
    pub(super) fn take_input(&mut self, id: ConnectionId, connections: &mut Connections) -> Vec<u8> {
        let Some((_, relay)) = self.relays.get_mut(&id) else { return Vec::new() };
        connections.add_decoded(id, relay.take_decoded());
        relay.take_input(usize::MAX)
    }
}

impl World<Zab<ZooKeeperStack>> {
    pub(super) fn has_client_threads(&self) -> bool {
        self.plan.seed.is_multiple_of(2)
    }

    fn threads(&mut self, member: usize) -> &mut ClientThreads {
        self.port(member).threads.as_mut().expect("this run has client threads")
    }

    /// Handles bytes on a client thread, concurrently with the server thread.
    pub(super) fn relay_bytes(&mut self, member: usize, id: ConnectionId, bytes: &[u8]) {
        let (now, incarnation) = (self.members[member].clock.read(self.time.now()), self.members[member].incarnation);
        let threads = self.threads(member);
        let Some((_, relay)) = threads.relays.get_mut(&id) else { return };
        let decoded = threads.decoders.get_mut(&id).expect("each relay has a decoder").decode(bytes);
        let (served, has_input) = (relay.receive(&threads.published, now, bytes, decoded), relay.has_input());
        if has_input {
            let delay = self.clients.rng.between(Duration::ZERO, Duration::from_millis(2));
            self.send_to_port(delay, member, incarnation, ClientPortEvent::Input(id));
        }
        if served > 0 {
            *self.clients.check_counts.get_or_default("relayed reads") += served as u64;
            self.record_activity(member, id);
            self.check_lease(member, id);
            self.send_relayed(member, id);
        }
    }

    /// Queues commands, and runs them unless the server thread is stalled.
    pub(super) fn queue_thread_commands(&mut self, member: usize, commands: Vec<ClientThreadCommand>) {
        let threads = self.threads(member);
        threads.commands.extend(commands);
        if !threads.is_stalled {
            self.run_thread_commands(member);
        }
    }

    /// Runs commands until the queue is empty or the server thread stalls.
    pub(super) fn run_thread_commands(&mut self, member: usize) {
        self.threads(member).is_stalled = false;
        while let Some(command) = self.threads(member).commands.pop_front() {
            self.run_thread_command(member, command);
            if (1..STALL_BACKLOG_MAX).contains(&self.threads(member).commands.len()) && self.clients.rng.one_in(1, 4) {
                self.threads(member).is_stalled = true;
                let delay = self.clients.rng.between(Duration::ZERO, Duration::from_millis(20));
                return self.send_to_port(delay, member, self.members[member].incarnation, ClientPortEvent::Resume);
            }
        }
    }

    fn run_thread_command(&mut self, member: usize, command: ClientThreadCommand) {
        let threads = self.threads(member);
        match command {
            ClientThreadCommand::Update(update) => threads.published.apply(update),
            ClientThreadCommand::Deliver(id, mut output, permit) => {
                let Some((_, relay)) = threads.relays.get_mut(&id) else { return };
                relay.deliver(&mut output, permit);
                assert!(output.is_empty(), "output must fit in the relay buffer");
                self.send_relayed(member, id);
            }
            ClientThreadCommand::HangUp(id) => {
                threads.decoders.remove(&id);
                if let Some((client, _)) = threads.relays.remove(&id) {
                    self.on_closed_by_server(client, (member, self.members[member].incarnation, id));
                }
            }
        }
    }

    fn send_relayed(&mut self, member: usize, id: ConnectionId) {
        let Some((client, relay)) = self.threads(member).relays.get_mut(&id) else { return };
        let (client, mut output) = (*client, BytesMut::new());
        relay.take_output(&mut output);
        self.receive(client, (member, self.members[member].incarnation, id), &output);
    }
}
