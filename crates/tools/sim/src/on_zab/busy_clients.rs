//! Clients with deep pipelines on slow links. Like the real libraries, they trust their session for
//! as long as they receive replies, and give up a connection after two thirds of the session
//! timeout in silence.
//!
//! ```text
//!   client ── delayed ──▶ unread ── only while the server wants input ──▶ Connections
//!          ◀── at the link's rate ── in transit ◀── while there is room ────┘
//! ```

use super::checked_tree::ZooKeeperStack;
use super::client_ports::ClientPortEvent;
use super::session_clients::{PendingRequest, SessionClientsAndPorts, SessionOperation, open_acl};
use super::{Zab, session_checks, session_clients};
use crate::fault::Fault;
use crate::world::World;
use bytes::{Bytes, BytesMut};
use checker::Invariant;
use consensus::Instant;
use std::time::Duration;
use znodes::{CreateMode, Event, QueryOp, WriteOp};
use zookeeper_member::ConnectionId;
use zookeeper_wire::client::RequestWithHeader;
use zookeeper_wire::opcode;

/// Number of busy clients in a run.
pub(super) const BUSY_CLIENTS: usize = 2;
/// Maximum bytes in transit to a client.
pub(super) const SOCKET_BYTES: usize = 16 << 10;
/// Bytes that the link delivers per [`STEP`].
const STEP_BYTES: usize = 8 << 10;
const STEP: Duration = Duration::from_millis(50);
/// The node that all busy clients read, and its size.
const LARGE: &str = "/large";
const LARGE_BYTES: usize = 4 << 10;

#[derive(Debug, Default)]
pub(super) struct BusyClient {
    /// Whether the client pings while it has pending requests, as Java's and kazoo do. The C client
    /// does not.
    pings_while_waiting: bool,
    /// Output of the current connection that has not arrived yet.
    pub(super) in_transit: BytesMut,
    /// When the connection was opened or last delivered bytes.
    last_heard: Instant,
    /// The server to return to after a short visit to another one.
    returns_to: Option<usize>,
    /// The last session whose expiry was committed.
    expired: i64,
}

impl BusyClient {
    pub(super) fn new(client: usize) -> BusyClient {
        BusyClient { pings_while_waiting: client.is_multiple_of(2), ..BusyClient::default() }
    }

    pub(super) fn on_connect(&mut self, now: Instant) {
        self.in_transit.clear();
        self.last_heard = now;
    }
}

/// The server's end of a busy client's connection.
pub(super) struct SlowSocket {
    pub(super) unread: BytesMut,
    /// Bytes that the socket accepts before it is full.
    pub(super) room: usize,
}

pub(super) fn on_busy_client(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    receive_step(world, client);
    let now = world.time.now();
    let returns_to = world.clients.busy(client).returns_to.take();
    let session_client = &world.clients.session_clients[client];
    let timeout = Duration::from_millis(session_client.timeout as u64);
    let is_waiting = !session_client.pending.is_empty();
    let busy = session_client.busy.as_ref().expect("the client is busy");
    let usable = session_client.connection.as_ref().filter(|connection| {
        let has_ended = connection.closed_by_server && busy.in_transit.is_empty();
        !has_ended && now.since(busy.last_heard) < timeout * 2 / 3 && returns_to.is_none()
    });
    let needs_ping = now.since(session_client.last_sent) >= timeout / 3 - STEP
        && (busy.pings_while_waiting || !is_waiting);
    match usable.map(|connection| (connection.is_open, connection.to.0)) {
        None => {
            session_clients::lose_connection(world, client);
            session_clients::connect_to(world, client, returns_to);
        }
        Some((true, member)) if !is_waiting && world.clients.rng.one_in(1, 20) => {
            send_pipeline(world, client, member)
        }
        Some((true, _)) if needs_ping => {
            session_clients::send_all(world, client, &[SessionOperation::Ping])
        }
        Some(_) => {}
    }
    let is_visiting = world.clients.busy(client).returns_to.is_some();
    let delay = if is_visiting { world.clients.rng.between(Duration::ZERO, STEP) } else { STEP };
    session_clients::schedule_client(&mut world.time, client, delay);
}

/// Delivers one step's worth of output, which makes room in the server's socket.
fn receive_step(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    let session_client = &mut world.clients.session_clients[client];
    let (Some(busy), Some(connection)) = (&mut session_client.busy, &mut session_client.connection)
    else {
        return;
    };
    let arrived = busy.in_transit.split_to(busy.in_transit.len().min(STEP_BYTES));
    if arrived.is_empty() {
        return;
    }
    busy.last_heard = world.time.now();
    connection.inbox.extend_from_slice(&arrived);
    let (member, incarnation, id) = connection.to;
    world.send_to_port(
        Duration::ZERO,
        member,
        incarnation,
        ClientPortEvent::Delivered(id, arrived.len()),
    );
    session_checks::read_frames(world, client);
}

fn send_pipeline(world: &mut World<Zab<ZooKeeperStack>>, client: usize, member: usize) {
    let data = Some(Bytes::from_static(&[0; LARGE_BYTES]));
    let read = |path: &str, xid| {
        RequestWithHeader::read(xid, QueryOp::GetData { path: path.to_owned() }, false)
    };
    let set = |path: &str, data, xid| {
        RequestWithHeader::write(xid, WriteOp::SetData { path: path.to_owned(), data, version: -1 })
    };
    let mut bytes = BytesMut::new();
    match world.clients.rng.below(4) {
        // The replies exceed the output buffer for longer than the session timeout. The sync
        // completes long before its turn.
        0 | 1 => {
            let path = LARGE.to_owned();
            let mode = CreateMode::Persistent { sequential: false };
            let create =
                WriteOp::Create { path, data, acl: vec![open_acl()], mode, op: opcode::CREATE };
            world
                .clients
                .add_bulk_request(client, &mut bytes, |xid| RequestWithHeader::write(xid, create));
            for _ in 0..80 + world.clients.rng.below(80) {
                world.clients.add_bulk_request(client, &mut bytes, |xid| read(LARGE, xid));
            }
            world.clients.add_request(
                &mut world.trace,
                world.time.now(),
                client,
                SessionOperation::Sync,
                &mut bytes,
            );
        }
        // Each write waits for the previous read, and each read for the previous write.
        2 => {
            for _ in 0..30 {
                world
                    .clients
                    .add_bulk_request(client, &mut bytes, |xid| set("/missing", None, xid));
                world.clients.add_bulk_request(client, &mut bytes, |xid| read("/missing", xid));
            }
        }
        // The leader cannot distinguish the observers of one master, as in Java.
        _ if world.plan.config.observer_config.masters => return,
        // The session moves away and back while its writes are queued at the leader.
        _ => {
            for index in 0..12 {
                world
                    .clients
                    .add_bulk_request(client, &mut bytes, |xid| set(LARGE, data.clone(), xid));
                world.clients.add_request(
                    &mut world.trace,
                    world.time.now(),
                    client,
                    SessionOperation::CreateAndForget { index },
                    &mut bytes,
                );
            }
            session_clients::send_bytes(world, client, bytes);
            session_clients::lose_connection(world, client);
            session_clients::connect_to(world, client, None);
            world.clients.busy(client).returns_to = Some(member);
            return;
        }
    }
    session_clients::send_bytes(world, client, bytes);
}

/// Checks output to a busy client, which renews its trust in its session.
pub(super) fn check_busy_output(
    world: &mut World<Zab<ZooKeeperStack>>,
    member: usize,
    id: ConnectionId,
) {
    let Some(&(client, _)) = world.clients.ports[member].clients.get(&id) else { return };
    let session_client = &world.clients.session_clients[client];
    let to = (member, world.members[member].incarnation, id);
    let (Some(busy), Some((session, _))) = (&session_client.busy, session_client.open_session(to))
    else {
        return;
    };
    // The leader and this server must measure the timeout alike.
    let has_clock_faults = [Fault::ClockDrift, Fault::ClockJump, Fault::ClockFreeze]
        .map(|fault| world.plan.is_enabled(fault));
    // A Java server replies until it has applied the expiry.
    let is_exempt =
        has_clock_faults.contains(&true) || world.plan.config.java_server == Some(member);
    if busy.expired == session && !is_exempt {
        world.violate(
            Invariant::OneLockHolder,
            format!("m{} still replies to the expired session {session:x}", member + 1),
        );
    }
    world.clients.count_check("replies on slow links");
    world.record_activity(member, id);
}

impl SessionClientsAndPorts {
    fn busy(&mut self, client: usize) -> &mut BusyClient {
        self.session_clients[client].busy.as_mut().expect("the client is busy")
    }

    fn add_bulk_request(
        &mut self,
        client: usize,
        bytes: &mut BytesMut,
        request: impl FnOnce(i32) -> RequestWithHeader,
    ) {
        let session_client = &mut self.session_clients[client];
        session_client.xid += 1;
        let request = request(session_client.xid);
        request.encode(bytes);
        session_client.pending.push_back(PendingRequest {
            xid: request.xid,
            op: request.op,
            operation: SessionOperation::Bulk,
        });
    }

    /// Records the committed expiries. Busy clients never close their sessions.
    pub(super) fn record_expiries(&mut self, events: &[Event]) {
        let Some(&Event::SessionClosed(session)) = events.last() else { return };
        for client in self.session_clients.iter_mut().filter(|client| client.session == session) {
            if let Some(busy) = &mut client.busy {
                busy.expired = session;
            }
        }
    }
}
