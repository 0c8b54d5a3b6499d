//! Clients that use the ZooKeeper wire protocol. Each has a session, creates nodes that no other
//! client modifies, and watches a register. Clients may switch servers, close their session, or
//! disappear without closing it.
//!
//! [`super::session_checks`] checks their replies and events.

use super::busy_clients::{BUSY_CLIENTS, BusyClient};
use super::checked_tree::{ZooKeeperStack, path};
use super::client_ports::{AFTER_CLOSE, ClientPort, ClientPortEvent};
use super::impatient_clients::{self, IMPATIENT_CLIENTS};
use super::server_changes::RequestedReconfig;
use super::session_kinds::ReadOnlyRecord;
use super::session_safety::AbandonedWrite;
use super::tree_clients::{TREE_CLIENTS, TreeClient};
use super::tree_history::SharedTreeHistory;
use super::{
    LinkOrClientEvent, Zab, busy_clients, client_threads, session_checks, session_kinds,
    session_safety, tree_clients,
};
use crate::feature::Feature;
use crate::timeline::Timeline;
use crate::trace::Trace;
use crate::world::{SimEvent, World};
use bytes::{Bytes, BytesMut};
use consensus::{Instant, Rng, SmallMap};
use replica::RequestToken;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;
use znodes::{Acl, ClientWriteRequest, CreateMode, Id, Permissions, QueryOp, SetWatches, WriteOp};
use zookeeper_member::ConnectionId;
use zookeeper_wire::client::{ConnectRequest, RequestBody, RequestWithHeader, xid};
use zookeeper_wire::{opcode, session};

/// All session clients, and the ports of the servers.
pub(crate) struct SessionClientsAndPorts {
    pub(super) ports: Vec<ClientPort>,
    pub(super) session_clients: Vec<SessionClient>,
    pub(super) tree_history: SharedTreeHistory,
    pub(super) read_only: ReadOnlyRecord,
    pub(super) rng: Rng,
    /// Counts requests and connections.
    count: u64,
    /// The highest epoch in which a server has served.
    pub(super) latest_epoch: u64,
    /// Number of times each check ran.
    pub(super) check_counts: SmallMap<&'static str, u64>,
}

impl Default for SessionClientsAndPorts {
    fn default() -> SessionClientsAndPorts {
        SessionClientsAndPorts {
            ports: Vec::new(),
            session_clients: Vec::new(),
            tree_history: SharedTreeHistory::default(),
            read_only: ReadOnlyRecord::default(),
            rng: Rng::new(0),
            count: 0,
            latest_epoch: 0,
            check_counts: SmallMap::new(),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct SessionClient {
    /// Session id, or 0 if there is none.
    pub(super) session: i64,
    pub(super) timeout: i32,
    /// The server that created the session, and its incarnation.
    pub(super) created_by: (usize, u64),
    pub(super) is_read_only: bool,
    /// Whether sessions are local and cannot be upgraded.
    pub(super) lacks_ephemerals: bool,
    /// Set if the client uses the modeled nodes instead of its own.
    pub(super) tree_client: Option<TreeClient>,
    /// Set if the client sends deep pipelines over a slow link.
    pub(super) busy: Option<BusyClient>,
    /// Whether this is one of the [`impatient_clients`].
    pub(super) is_impatient: bool,
    /// Whether the client numbers its requests from 1 on each connection, as kazoo does.
    restarts_xids: bool,
    /// The path in the last [`SessionOperation::Create`].
    pub(super) created_path: String,
    /// Whether the client rarely writes, like the holder of a lock. Its connection therefore tends
    /// to survive an election.
    is_watcher: bool,
    /// The Java server, if this watcher stays connected to it. Only a short session there can
    /// expire while it is served.
    preferred_server: Option<usize>,
    pub(super) connection: Option<ClientConnection>,
    /// The xid of the last request.
    pub(super) xid: i32,
    /// Pending requests, oldest first.
    pub(super) pending: VecDeque<PendingRequest>,
    pub(super) last_sent: Instant,
    /// The zxid of the last reply. A server that has applied less must reject this client.
    pub(super) last_zxid: i64,
    /// Highest transaction zxid seen in a reply.
    pub(super) seen_zxid: i64,
    /// Nodes owned by this client: (path, expected version, is ephemeral).
    pub(super) nodes: Vec<(String, i32, bool)>,
    /// Path of the register that the client reads. `version` is the newest version seen.
    pub(super) register: String,
    pub(super) version: i32,
    /// Whether a watch on the register is set and has not fired.
    pub(super) watch_armed: bool,
    /// The zxids of all changes to the register, on any server. Used only by the checks.
    pub(super) changes: Vec<i64>,
    /// Remaining number of rapid reads without a watch.
    quick_reads: u8,
    /// Writes that this session has left behind on earlier connections.
    pub(super) abandoned_writes: Vec<AbandonedWrite>,
}

/// The connection of a session client.
#[derive(Debug)]
pub(super) struct ClientConnection {
    /// The server, the server's incarnation, and the id of the connection there.
    pub(super) to: (usize, u64, ConnectionId),
    /// The connect response has arrived.
    pub(super) is_open: bool,
    pub(super) closed_by_server: bool,
    /// Received but unread data. Some clients delay reading.
    pub(super) inbox: BytesMut,
    reads_late: bool,
    /// Arrival time of the most recently sent data.
    last_arrival: Instant,
    /// Highest zxid in a reply on this connection.
    pub(super) newest_zxid: i64,
    /// The zxid at which a read on this connection set the pending watch.
    pub(super) watched_since: Option<i64>,
}

#[derive(Debug)]
pub(super) struct PendingRequest {
    pub(super) xid: i32,
    pub(super) op: i32,
    pub(super) operation: SessionOperation,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum SessionOperation {
    Ping,
    Sync,
    Create {
        ephemeral: bool,
    },
    Set(usize),
    Delete(usize),
    Read(usize),
    /// A check and a write in one transaction.
    CheckAndSet(usize),
    /// Reads the client's register.
    ReadRegister {
        watch: bool,
    },
    /// Renews the watch from an earlier connection.
    SetWatches,
    /// Creates a node that the client never uses again, as the request at this index of a burst.
    CreateAndForget {
        index: u64,
    },
    /// Changes the membership.
    Reconfigure(RequestedReconfig),
    CloseSession,
    /// A request after the session was closed, as from another thread of the client.
    AfterClose,
    /// A request of [`super::tree_clients`].
    Modeled,
    /// A request of [`super::busy_clients`] whose result does not matter.
    Bulk,
}

/// Number of clients that rarely write.
const WATCHERS: usize = 4;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

impl SessionClient {
    /// The session and its timeout, if the session is open on this connection.
    pub(super) fn open_session(&self, to: (usize, u64, ConnectionId)) -> Option<(i64, Duration)> {
        let is_open = self
            .connection
            .as_ref()
            .is_some_and(|connection| connection.to == to && connection.is_open);
        is_open.then(|| (self.session, Duration::from_millis(self.timeout as u64)))
    }
}

pub(super) fn start_session_clients(world: &mut World<Zab<ZooKeeperStack>>) {
    world.clients.rng = world.rng.fork();
    let writers = 3 + world.clients.rng.below(4) as usize;
    let count = writers + WATCHERS + if world.faults.is_active() { TREE_CLIENTS } else { 0 };
    let keys = world.plan.workload.keys as usize;
    let new_port = |member| {
        ClientPort::new(member, 0, &world.plan, client_threads::has_client_threads(&world.plan))
    };
    world.clients.ports = (0..world.members.len()).map(new_port).collect();
    let new_client = |client: usize| SessionClient {
        timeout: if client < writers {
            [1_000, 2_000, 4_000][client % 3]
        } else {
            [1_000, 10_000][client % 2]
        },
        is_watcher: client >= writers,
        restarts_xids: !client.is_multiple_of(3),
        preferred_server: world
            .plan
            .config
            .java_server
            .filter(|_| client == writers.next_multiple_of(2)),
        tree_client: (client >= writers + WATCHERS).then(TreeClient::default),
        lacks_ephemerals: world.plan.uses(Feature::LocalSessions)
            && !world.plan.uses(Feature::SessionUpgrades),
        register: path((client % keys) as u16),
        ..SessionClient::default()
    };
    let new_busy_client = |client: usize| SessionClient {
        timeout: 1_000,
        busy: Some(BusyClient::new(client)),
        tree_client: None,
        ..new_client(client)
    };
    let new_impatient_client = |client: usize| SessionClient {
        timeout: 4_000,
        is_impatient: true,
        restarts_xids: true,
        tree_client: None,
        ..new_client(client)
    };

    let mut clients: Vec<SessionClient> = (0..count).map(new_client).collect();
    if world.faults.is_active() {
        clients.extend((clients.len()..).take(BUSY_CLIENTS).map(new_busy_client));
        clients.extend((clients.len()..).take(IMPATIENT_CLIENTS).map(new_impatient_client));
    }
    world.clients.session_clients = clients;
    (0..world.clients.session_clients.len())
        .for_each(|client| world.clients.schedule_action(&mut world.time, client));
}

pub(super) fn schedule_client(
    time: &mut Timeline<Zab<ZooKeeperStack>>,
    client: usize,
    delay: Duration,
) {
    time.schedule_after(delay, SimEvent::Link(LinkOrClientEvent::ClientActs { client }));
}

pub(super) fn on_session_client(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    if world.workload.is_stopped {
        return;
    }
    if world.clients.session_clients[client].busy.is_some() {
        return busy_clients::on_busy_client(world, client);
    }
    if world.clients.session_clients[client].is_impatient {
        return impatient_clients::on_timeout(world, client);
    }
    // Relays serve repeated reads even while the server thread is stalled.
    let quick_reads = world.clients.session_clients[client].quick_reads;
    let is_tree_client = world.clients.session_clients[client].tree_client.is_some();
    let begins_reading = quick_reads == 0
        && !is_tree_client
        && client_threads::has_client_threads(&world.plan)
        && world.clients.rng.one_in(1, 3);
    world.clients.session_clients[client].quick_reads =
        if begins_reading { 8 } else { quick_reads.saturating_sub(1) };
    world.clients.schedule_action(&mut world.time, client);
    session_checks::read_frames(world, client);
    if begins_reading && world.clients.rng.one_in(1, 8) {
        // Slower reads come first. They alone must keep the session alive.
        world.clients.session_clients[client].quick_reads = 20;
    }
    let session_client = &world.clients.session_clients[client];
    let Some(connection) = &session_client.connection else { return connect(world, client) };
    let is_waiting = !connection.is_open || !session_client.pending.is_empty();
    if connection.closed_by_server
        || !world.is_running(connection.to.0, connection.to.1)
        || is_waiting && world.time.now().since(session_client.last_sent) >= REQUEST_TIMEOUT
    {
        lose_connection(world, client);
        connect(world, client);
    } else if !is_waiting && is_tree_client {
        tree_clients::send_tree_requests(world, client);
    } else if !is_waiting && quick_reads > 0 {
        read_again(world, client);
    } else if !is_waiting && session_client.is_watcher {
        send_as_watcher(world, client);
    } else if !is_waiting {
        send_requests(world, client);
    }
}

fn read_again(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    let nodes = world.clients.session_clients[client].nodes.len();
    let node_index = world.clients.rng.below(nodes as u64 + 1) as usize;
    let read = if node_index < nodes {
        SessionOperation::Read(node_index)
    } else {
        SessionOperation::ReadRegister { watch: false }
    };
    send_all(world, client, &[read]);
}

/// Discards a session that has ended or is being abandoned.
pub(super) fn reset_session(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    close_connection(world, client);
    let session_client = &mut world.clients.session_clients[client];
    session_client.session = 0;
    session_client.watch_armed = false;
    session_client.nodes.clear();
    if let Some(tree_client) = &mut session_client.tree_client {
        *tree_client = TreeClient::default();
    }
    session_client.abandoned_writes.clear();
    session_client.pending.clear();
}

/// Drops the connection. A prefix of the in-flight data may still be received.
pub(super) fn lose_connection(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    if let Some(connection) = &mut world.clients.session_clients[client].connection {
        let arrived = world.clients.rng.below(connection.inbox.len() as u64 + 1) as usize;
        if !connection.closed_by_server {
            connection.inbox.truncate(arrived);
        }
        session_checks::read_frames(world, client);
    }
    close_connection(world, client);
    let session_client = &mut world.clients.session_clients[client];
    // The client never learns the results. Its pending writes all have the same node.
    let written_node =
        std::mem::take(&mut session_client.pending).into_iter().find_map(|pending| {
            match pending.operation {
                SessionOperation::Set(node)
                | SessionOperation::CheckAndSet(node)
                | SessionOperation::Delete(node) => Some(node),
                _ => None,
            }
        });
    if let Some(node_index) = written_node {
        session_client.nodes.swap_remove(node_index);
    }
}

fn close_connection(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    if let Some(ClientConnection { to: (member, incarnation, id), last_arrival, .. }) =
        world.clients.session_clients[client].connection.take()
    {
        let delay = last_arrival.since(world.time.now()) + Duration::from_nanos(1);
        world.send_to_port(delay, member, incarnation, ClientPortEvent::Close(id));
    }
}

fn connect(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    let preferred = world.clients.session_clients[client]
        .preferred_server
        .filter(|_| world.clients.rng.one_in(3, 4));
    connect_to(world, client, preferred);
}

/// Connects to `member` or a random server, with the session if there is one, and renews the watch.
pub(super) fn connect_to(
    world: &mut World<Zab<ZooKeeperStack>>,
    client: usize,
    member: Option<usize>,
) {
    let clients = &mut world.clients;
    let member = member.unwrap_or_else(|| clients.rng.below(world.members.len() as u64) as usize);
    clients.count += 1;
    let address =
        SocketAddr::from(([10, 0, 0, client as u8 + 1], 1_024 + (clients.count % 60_000) as u16));
    let Some((incarnation, id)) = world.connect_to_port(member, client, address) else { return };
    let reads_late = world.clients.rng.one_in(1, 4);
    let session_client = &mut world.clients.session_clients[client];
    if session_client.restarts_xids {
        session_client.xid = 0;
    }
    if let Some(busy) = &mut session_client.busy {
        busy.on_connect(world.time.now());
    }
    let is_open = false;
    let closed_by_server = false;
    let inbox = BytesMut::new();
    let last_arrival = world.time.now();
    let newest_zxid = 0;
    session_client.connection = Some(ClientConnection {
        to: (member, incarnation, id),
        is_open,
        closed_by_server,
        inbox,
        reads_late,
        last_arrival,
        newest_zxid,
        watched_since: None,
    });
    let mut bytes = BytesMut::new();
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: session_client.last_zxid,
        timeout: session_client.timeout,
        session: session_client.session,
        password: Bytes::copy_from_slice(&session::password(session_client.session)),
        read_only: Some(session_client.tree_client.is_some()),
    };
    request.encode(&mut bytes);
    if session_client.tree_client.is_some() {
        world.clients.begin_tree_connection(
            &mut world.trace,
            world.time.now(),
            client,
            address.ip(),
            &mut bytes,
        );
    } else if session_client.watch_armed {
        world.clients.add_request(
            &mut world.trace,
            world.time.now(),
            client,
            SessionOperation::SetWatches,
            &mut bytes,
        );
    }
    send_bytes(world, client, bytes);
}

/// Sends data, preserving order.
pub(super) fn send_bytes(world: &mut World<Zab<ZooKeeperStack>>, client: usize, bytes: BytesMut) {
    let delay = world.clients.rng.between(Duration::from_micros(20), Duration::from_millis(2));
    let session_client = &mut world.clients.session_clients[client];
    session_client.last_sent = world.time.now();
    let Some(connection) = &mut session_client.connection else { return };
    connection.last_arrival =
        (world.time.now() + delay).max(connection.last_arrival + Duration::from_nanos(1));
    let (member, incarnation, id) = connection.to;
    let delay = connection.last_arrival.since(world.time.now());
    world.send_to_port(delay, member, incarnation, ClientPortEvent::Bytes(id, bytes.freeze()));
}

fn send_requests(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    let nodes = world.clients.session_clients[client].nodes.len();
    let node_index = world.clients.rng.below(nodes.max(1) as u64) as usize;
    let watch = world.clients.rng.one_in(2, 3);
    if world.plan.config.reconfigures && world.clients.rng.one_in(1, 60) {
        let change = RequestedReconfig::random(&mut world.clients.rng, world.members.len());
        return send_all(world, client, &[SessionOperation::Reconfigure(change)]);
    }
    let operations: &[SessionOperation] = match world.clients.rng.below(100) {
        0..2 => return disappear(world, client),
        2..6 => {
            lose_connection(world, client);
            return connect(world, client);
        }
        6..12 => return,
        12..15 => return close_session(world, client),
        15..20 => &[SessionOperation::Ping],
        20..26 => &[SessionOperation::Create { ephemeral: true }],
        26..32 => &[SessionOperation::Create { ephemeral: false }],
        32..38 => &[SessionOperation::Sync, SessionOperation::ReadRegister { watch }],
        38..60 => &[SessionOperation::ReadRegister { watch }],
        _ if nodes == 0 => &[SessionOperation::Create { ephemeral: true }],
        60..64 => &[SessionOperation::Set(node_index)],
        // The client must see its own earlier writes, and not the later ones.
        64..68 => &[
            SessionOperation::Sync,
            SessionOperation::ReadRegister { watch },
            SessionOperation::Set(node_index),
            SessionOperation::Sync,
            SessionOperation::Read(node_index),
            SessionOperation::Set(node_index),
        ],
        68..80 => &[
            SessionOperation::Read(node_index),
            SessionOperation::Set(node_index),
            SessionOperation::Read(node_index),
            SessionOperation::ReadRegister { watch },
            SessionOperation::Set(node_index),
        ],
        80..86 => &[SessionOperation::CheckAndSet(node_index), SessionOperation::Read(node_index)],
        86..92 => &[SessionOperation::Delete(node_index)],
        _ => &[SessionOperation::Read(node_index)],
    };
    send_all(world, client, operations);
}

fn send_as_watcher(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    let has_moved = world.clients.session_clients[client]
        .abandoned_writes
        .last()
        .is_some_and(|write| write.settled_at.is_none());
    // The leader cannot distinguish the observers of one master, as in Java.
    let may_move = !world.plan.config.observer_config.masters;
    let SessionClient { preferred_server, connection, .. } = &world.clients.session_clients[client];
    let may_move =
        may_move && *preferred_server != connection.as_ref().map(|connection| connection.to.0);
    if has_moved {
        let settles = if world.clients.rng.one_in(1, 4) {
            SessionOperation::Create { ephemeral: true }
        } else {
            SessionOperation::Sync
        };
        send_all(world, client, &[settles]);
    } else if may_move && world.clients.rng.one_in(1, 12) {
        abandon_write(world, client);
    } else {
        send_all(world, client, &[SessionOperation::ReadRegister { watch: true }]);
    }
}

pub(super) fn send_all(
    world: &mut World<Zab<ZooKeeperStack>>,
    client: usize,
    operations: &[SessionOperation],
) {
    let mut bytes = BytesMut::new();
    operations.iter().for_each(|&operation| {
        world.clients.add_request(&mut world.trace, world.time.now(), client, operation, &mut bytes)
    });
    send_bytes(world, client, bytes);
}

/// Reconnects while the network delays a write on the old connection, or to the same server while
/// the write is pending there.
fn abandon_write(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    let mut bytes = BytesMut::new();
    world.clients.add_request(
        &mut world.trace,
        world.time.now(),
        client,
        SessionOperation::CreateAndForget { index: 0 },
        &mut bytes,
    );
    let stays = world.clients.rng.one_in(1, 4);
    let delay = if stays {
        Duration::ZERO
    } else {
        world.clients.rng.between(Duration::ZERO, REQUEST_TIMEOUT)
    };
    let Some(connection) = &mut world.clients.session_clients[client].connection else { return };
    connection.last_arrival = connection.last_arrival.max(world.time.now() + delay);
    let member = connection.to.0;
    let path = format!("/m{}-0", world.clients.count);
    let write = AbandonedWrite {
        path,
        left_at: session_safety::serving_period(&world.clients, &world.members, member),
        settled_at: None,
    };
    world.clients.session_clients[client].abandoned_writes.push(write);
    send_bytes(world, client, bytes);
    lose_connection(world, client);
    connect_to(world, client, stays.then_some(member));
}

/// Abandons the client's session and pending requests.
fn disappear(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    let mut bytes = BytesMut::new();
    world.clients.add_burst(&mut world.trace, world.time.now(), client, &mut bytes);
    send_bytes(world, client, bytes);
    if world.clients.rng.one_in(1, 2) {
        // Vanish without closing the connection.
        world.clients.session_clients[client].connection = None;
    }
    reset_session(world, client);
}

/// Closes the session in the middle of a burst, as if other client threads were still sending.
fn close_session(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    let mut bytes = BytesMut::new();
    world.clients.add_burst(&mut world.trace, world.time.now(), client, &mut bytes);
    world.clients.add_request(
        &mut world.trace,
        world.time.now(),
        client,
        SessionOperation::CloseSession,
        &mut bytes,
    );
    let count = [0, 3, 40][world.clients.rng.below(3) as usize];
    let mut late_requests = Vec::new();
    for _ in 0..count {
        world.clients.add_request(
            &mut world.trace,
            world.time.now(),
            client,
            SessionOperation::AfterClose,
            &mut bytes,
        );
        let session = world.clients.session_clients[client].session;
        let count = world.clients.count;
        let op = create_burst_node(world.clients.count, 0);
        late_requests.push((
            RequestToken(AFTER_CLOSE + count),
            ClientWriteRequest { session, cxid: count as i32, ids: Vec::new(), op },
        ));
    }
    send_bytes(world, client, bytes);
    let Some(ClientConnection { to: (member, incarnation, id), last_arrival, .. }) =
        world.clients.session_clients[client].connection
    else {
        return;
    };
    // The leader never learns that a local session was closed.
    if session_kinds::is_global_session(
        &world.clients.tree_history,
        world.clients.session_clients[client].session,
    ) {
        world.send_to_port(
            last_arrival.since(world.time.now()),
            member,
            incarnation,
            ClientPortEvent::AfterClose(id, late_requests),
        );
    }
}

/// Delivers data to a client, unless it has disconnected.
pub(super) fn receive(
    world: &mut World<Zab<ZooKeeperStack>>,
    client: usize,
    from: (usize, u64, ConnectionId),
    bytes: &[u8],
) {
    let SessionClient { connection, busy, .. } = &mut world.clients.session_clients[client];
    let Some(connection) = connection.as_mut().filter(|connection| connection.to == from) else {
        return;
    };
    if let Some(busy) = busy {
        return busy.in_transit.extend_from_slice(bytes);
    }
    connection.inbox.extend_from_slice(bytes);
    if !connection.reads_late {
        session_checks::read_frames(world, client);
    }
}

/// The last persistent node requested before `path` in the same burst.
pub(super) fn predecessor(path: &str) -> Option<String> {
    let (burst, index) = path.strip_prefix("/m")?.split_once('-')?;
    let burst: u64 = burst.parse().ok()?;
    let index: u64 = index.parse().ok()?;
    (0..index)
        .rfind(|&earlier| is_persistent(burst, earlier))
        .map(|earlier| format!("/m{burst}-{earlier}"))
}

fn is_persistent(burst: u64, index: u64) -> bool {
    (burst + index).is_multiple_of(3)
}

fn create_burst_node(burst: u64, index: u64) -> WriteOp {
    let mode = if is_persistent(burst, index) {
        CreateMode::Persistent { sequential: false }
    } else {
        CreateMode::Ephemeral { sequential: false }
    };
    WriteOp::Create {
        path: format!("/m{burst}-{index}"),
        data: None,
        acl: vec![open_acl()],
        mode,
        op: opcode::CREATE,
    }
}

pub(super) fn open_acl() -> Acl {
    Acl { permissions: Permissions::ALL, id: Id { scheme: "world".into(), id: "anyone".into() } }
}

impl SessionClientsAndPorts {
    fn schedule_action(&mut self, time: &mut Timeline<Zab<ZooKeeperStack>>, client: usize) {
        let (min, max) = if (1..=8).contains(&self.session_clients[client].quick_reads) {
            (1, 10)
        } else {
            (5, 400)
        };
        let delay = self.rng.between(Duration::from_millis(min), Duration::from_millis(max));
        schedule_client(time, client, delay);
    }

    /// Pipelines a burst of requests, as when a multithreaded client shuts down.
    fn add_burst(&mut self, trace: &mut Trace, now: Instant, client: usize, bytes: &mut BytesMut) {
        let count = [0, 3, 40][self.rng.below(3) as usize];
        (0..count).for_each(|index| {
            self.add_request(trace, now, client, SessionOperation::CreateAndForget { index }, bytes)
        });
    }

    /// Encodes a request and adds it to the pending queue.
    pub(super) fn add_request(
        &mut self,
        trace: &mut Trace,
        now: Instant,
        client: usize,
        operation: SessionOperation,
        bytes: &mut BytesMut,
    ) {
        self.count += 1;
        let count = self.count;
        let session_client = &mut self.session_clients[client];
        session_client.xid += 1;
        let number = session_client.xid;
        let node = |node_index: usize| session_client.nodes[node_index].0.clone();
        let data = Some(Bytes::copy_from_slice(&count.to_be_bytes()));
        let pending_sets = session_client
            .pending
            .iter()
            .filter(|it| matches!(it.operation, SessionOperation::Set(_)))
            .count();
        let set = |node_index: usize| WriteOp::SetData {
            path: node(node_index),
            data: data.clone(),
            version: session_client.nodes[node_index].1 + pending_sets as i32,
        };
        let request = match operation {
            SessionOperation::Ping => {
                RequestWithHeader { xid: xid::PING, op: opcode::PING, request: RequestBody::Ping }
            }
            SessionOperation::Sync => RequestWithHeader::read(
                number,
                QueryOp::Sync { path: Some(session_client.register.clone()) },
                false,
            ),
            SessionOperation::Create { ephemeral } => {
                let sequential = count.is_multiple_of(2);
                let mode = if ephemeral {
                    CreateMode::Ephemeral { sequential }
                } else {
                    CreateMode::Persistent { sequential }
                };
                session_client.created_path = format!("/v{count:x}-");
                let op = WriteOp::Create {
                    path: session_client.created_path.clone(),
                    data,
                    acl: vec![open_acl()],
                    mode,
                    op: opcode::CREATE2,
                };
                RequestWithHeader::write(number, op)
            }
            SessionOperation::Set(node_index) => RequestWithHeader::write(number, set(node_index)),
            SessionOperation::Delete(node_index) => RequestWithHeader::write(
                number,
                WriteOp::Delete {
                    path: node(node_index),
                    version: session_client.nodes[node_index].1,
                },
            ),
            SessionOperation::Read(node_index) => {
                RequestWithHeader::read(number, QueryOp::GetData { path: node(node_index) }, false)
            }
            SessionOperation::CheckAndSet(node_index) => {
                let check = WriteOp::Check {
                    path: node(node_index),
                    version: session_client.nodes[node_index].1,
                };
                RequestWithHeader::write(number, WriteOp::Multi(vec![check, set(node_index)]))
            }
            SessionOperation::ReadRegister { watch } => RequestWithHeader::read(
                number,
                QueryOp::GetData { path: session_client.register.clone() },
                watch,
            ),
            SessionOperation::SetWatches => {
                let renewal = SetWatches {
                    relative_zxid: session_client.last_zxid,
                    data: vec![session_client.register.clone()],
                    ..SetWatches::default()
                };
                RequestWithHeader {
                    xid: xid::SET_WATCHES,
                    op: opcode::SET_WATCHES,
                    request: RequestBody::SetWatches(renewal),
                }
            }
            SessionOperation::CreateAndForget { index } => {
                RequestWithHeader::write(number, create_burst_node(count - index, index))
            }
            SessionOperation::AfterClose => {
                RequestWithHeader::write(number, create_burst_node(count, 0))
            }
            SessionOperation::Modeled | SessionOperation::Bulk => {
                unreachable!("these clients encode their own requests")
            }
            SessionOperation::CloseSession => {
                RequestWithHeader::write(number, WriteOp::CloseSession)
            }
            SessionOperation::Reconfigure(change) => RequestWithHeader {
                xid: number,
                op: opcode::RECONFIG,
                request: RequestBody::Reconfig(change.request()),
            },
        };
        trace.record(now, count << 8 | 16, || {
            format!("client {client} in session {:x}: {request:?}", session_client.session)
        });
        request.encode(bytes);
        session_client.pending.push_back(PendingRequest {
            xid: request.xid,
            op: request.op,
            operation,
        });
    }

    pub(super) fn on_closed_by_server(&mut self, client: usize, from: (usize, u64, ConnectionId)) {
        if let Some(connection) = self.session_clients[client]
            .connection
            .as_mut()
            .filter(|connection| connection.to == from)
        {
            connection.closed_by_server = true;
        }
    }
}
