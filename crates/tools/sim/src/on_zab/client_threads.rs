//! Simulates a server whose sockets run on separate threads, using the production
//! [`ConnectionRelay`] and [`PublishedNodes`].
//!
//! ```text
//!   client ──▶ relay ── delayed ──▶ Connections ──▶ commands, in order, with stalls between them
//!      ▲         │ ▲                                  │ update       │ deliver, hang up
//!      └─────────┘ └─────── PublishedNodes ◀──────────┘              └──▶ relay ──▶ client
//! ```

use super::checked_tree::ZooKeeperStack;
use super::client_ports::ClientPortEvent;
use super::{Zab, session_clients, session_safety};
use crate::plan::Plan;
use crate::world::World;
use bytes::BytesMut;
use consensus::SmallMap;
use std::collections::VecDeque;
use std::time::Duration;
use zookeeper_member::{
    ConnectionId, ConnectionRelay, Connections, PublishedNodes, PublishedUpdate, ReadPermit,
    WriteDecoder,
};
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

    /// Takes the bytes that a relay has queued for the server, and passes the decoded writes to
    /// `connections`.
    pub(super) fn take_input(
        &mut self,
        id: ConnectionId,
        connections: &mut Connections,
    ) -> Vec<u8> {
        let Some((_, relay)) = self.relays.get_mut(&id) else { return Vec::new() };
        connections.add_decoded(id, relay.take_decoded());
        relay.take_input(usize::MAX)
    }
}

pub(super) fn has_client_threads(plan: &Plan<Zab<ZooKeeperStack>>) -> bool {
    plan.seed.is_multiple_of(2)
}

fn threads(world: &mut World<Zab<ZooKeeperStack>>, member: usize) -> &mut ClientThreads {
    world.port(member).threads.as_mut().expect("this run has client threads")
}

/// Handles bytes on a client thread, concurrently with the server thread.
pub(super) fn relay_bytes(
    world: &mut World<Zab<ZooKeeperStack>>,
    member: usize,
    id: ConnectionId,
    bytes: &[u8],
) {
    let now = world.members[member].clock.read(world.time.now());
    let incarnation = world.members[member].incarnation;
    let threads = threads(world, member);
    let Some((_, relay)) = threads.relays.get_mut(&id) else { return };
    let decoded = threads.decoders.get_mut(&id).expect("each relay has a decoder").decode(bytes);
    let served = relay.receive(&threads.published, now, bytes, decoded);
    let has_input = relay.has_input();
    if has_input {
        let delay = world.clients.rng.between(Duration::ZERO, Duration::from_millis(2));
        world.send_to_port(delay, member, incarnation, ClientPortEvent::Input(id));
    }
    if served > 0 {
        *world.clients.check_counts.get_or_default("relayed reads") += served as u64;
        world.record_activity(member, id);
        session_safety::check_lease(world, member, id);
        send_relayed(world, member, id);
    }
}

/// Queues commands, and runs them unless the server thread is stalled.
pub(super) fn queue_thread_commands(
    world: &mut World<Zab<ZooKeeperStack>>,
    member: usize,
    commands: Vec<ClientThreadCommand>,
) {
    let threads = threads(world, member);
    threads.commands.extend(commands);
    if !threads.is_stalled {
        run_thread_commands(world, member);
    }
}

/// Runs commands until the queue is empty or the server thread stalls.
pub(super) fn run_thread_commands(world: &mut World<Zab<ZooKeeperStack>>, member: usize) {
    threads(world, member).is_stalled = false;
    while let Some(command) = threads(world, member).commands.pop_front() {
        run_thread_command(world, member, command);
        if (1..STALL_BACKLOG_MAX).contains(&threads(world, member).commands.len())
            && world.clients.rng.one_in(1, 4)
        {
            threads(world, member).is_stalled = true;
            let delay = world.clients.rng.between(Duration::ZERO, Duration::from_millis(20));
            return world.send_to_port(
                delay,
                member,
                world.members[member].incarnation,
                ClientPortEvent::Resume,
            );
        }
    }
}

fn run_thread_command(
    world: &mut World<Zab<ZooKeeperStack>>,
    member: usize,
    command: ClientThreadCommand,
) {
    let threads = threads(world, member);
    match command {
        ClientThreadCommand::Update(update) => threads.published.apply(update),
        ClientThreadCommand::Deliver(id, mut output, permit) => {
            let Some((_, relay)) = threads.relays.get_mut(&id) else { return };
            relay.deliver(&mut output, permit);
            assert!(output.is_empty(), "output must fit in the relay buffer");
            send_relayed(world, member, id);
        }
        ClientThreadCommand::HangUp(id) => {
            threads.decoders.remove(&id);
            if let Some((client, _)) = threads.relays.remove(&id) {
                world
                    .clients
                    .on_closed_by_server(client, (member, world.members[member].incarnation, id));
            }
        }
    }
}

fn send_relayed(world: &mut World<Zab<ZooKeeperStack>>, member: usize, id: ConnectionId) {
    let Some((client, relay)) = threads(world, member).relays.get_mut(&id) else { return };
    let client = *client;
    let mut output = BytesMut::new();
    relay.take_output(&mut output);
    session_clients::receive(
        world,
        client,
        (member, world.members[member].incarnation, id),
        &output,
    );
}
