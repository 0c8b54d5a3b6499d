//! Clients that use the ZooKeeper wire protocol. Each has a session, creates nodes that no other client modifies, and watches a
//! register. Clients may switch servers, close their session, or disappear without closing it.
//!
//! [`super::session_checks`] checks their replies and events.

use super::checked_tree::{ZooKeeperStack, path};
use super::client_ports::{AFTER_CLOSE, ClientPort, EventAtClientPort};
use super::server_changes::RequestedReconfig;
use super::{LinkOrClientEvent, Zab};
use crate::world::{SimEvent, World};
use bytes::{Bytes, BytesMut};
use consensus::{Chance, Instant, SmallMap};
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
    pub(super) chance: Chance,
    /// Counts requests and connections.
    count: u64,
    /// Number of times each check ran.
    pub(super) check_counts: SmallMap<&'static str, u64>,
}

impl Default for SessionClientsAndPorts {
    fn default() -> SessionClientsAndPorts {
        SessionClientsAndPorts {
            ports: Vec::new(),
            session_clients: Vec::new(),
            chance: Chance::new(0),
            count: 0,
            check_counts: SmallMap::new(),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct SessionClient {
    /// Session id, or 0 if there is none.
    pub(super) session: i64,
    timeout: i32,
    pub(super) connection: Option<ClientConnection>,
    /// The xid of the last request.
    xid: i32,
    /// Pending requests, oldest first.
    pub(super) pending: VecDeque<PendingRequest>,
    pub(super) since: Instant,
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
    pub(super) watches: bool,
    /// The zxids of all changes to the register, on any server. Used only by the checks.
    pub(super) changes: Vec<i64>,
    /// Remaining number of rapid reads without a watch.
    quick_reads: u8,
}

/// The connection of a session client.
#[derive(Debug)]
pub(super) struct ClientConnection {
    /// The server, the server's incarnation, and the id of the connection there.
    pub(super) to: (usize, u64, ConnectionId),
    /// The connect response has arrived.
    pub(super) is_open: bool,
    pub(super) has_ended: bool,
    /// Received but unread data. Some clients delay reading.
    pub(super) inbox: BytesMut,
    reads_late: bool,
    /// Arrival time of the most recently sent data.
    arrives: Instant,
    /// Highest zxid in a reply on this connection.
    pub(super) newest_zxid: i64,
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
}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

impl SessionClient {
    /// The session and its timeout, if the session is open on this connection.
    pub(super) fn open_session(&self, to: (usize, u64, ConnectionId)) -> Option<(i64, Duration)> {
        let is_open = self.connection.as_ref().is_some_and(|connection| connection.to == to && connection.is_open);
        is_open.then(|| (self.session, Duration::from_millis(self.timeout as u64)))
    }
}

impl World<Zab<ZooKeeperStack>> {
    pub(super) fn start_session_clients(&mut self) {
        self.clients.chance = self.chance.fork();
        let count = 3 + self.clients.chance.below(4) as usize;
        let (keys, reconfigures) = (self.plan.workload.keys as usize, self.plan.config.reconfigures);
        let new_port = |member| ClientPort::new(member, 0, reconfigures, self.has_client_threads());
        self.clients.ports = (0..self.members.len()).map(new_port).collect();
        let new_client = |client: usize| SessionClient {
            timeout: [1_000, 2_000, 4_000][client % 3],
            register: path((client % keys) as u16),
            ..SessionClient::default()
        };
        self.clients.session_clients = (0..count).map(new_client).collect();
        (0..count).for_each(|client| self.schedule_action(client));
    }

    fn schedule_action(&mut self, client: usize) {
        let (least, most) = if self.clients.session_clients[client].quick_reads > 0 { (1, 10) } else { (5, 400) };
        let pause = self.clients.chance.between(Duration::from_millis(least), Duration::from_millis(most));
        self.after(pause, SimEvent::Link(LinkOrClientEvent::ClientActs { client }));
    }

    pub(super) fn on_session_client(&mut self, client: usize) {
        if self.clients_stopped {
            return;
        }
        // Relays serve repeated reads even while the server thread is stalled.
        let quick_reads = self.clients.session_clients[client].quick_reads;
        let begins_reading = quick_reads == 0 && self.has_client_threads() && self.clients.chance.one_in(1, 3);
        self.clients.session_clients[client].quick_reads = if begins_reading { 8 } else { quick_reads.saturating_sub(1) };
        self.schedule_action(client);
        self.read(client);
        let it = &self.clients.session_clients[client];
        let Some(connection) = &it.connection else { return self.connect(client) };
        let waits = !connection.is_open || !it.pending.is_empty();
        if connection.has_ended
            || !self.is_running(connection.to.0, connection.to.1)
            || waits && self.now.since(it.since) >= REQUEST_TIMEOUT
        {
            self.lose_connection(client);
            self.connect(client);
        } else if !waits && quick_reads > 0 {
            self.read_again(client);
        } else if !waits {
            self.send_requests(client);
        }
    }

    fn read_again(&mut self, client: usize) {
        let nodes = self.clients.session_clients[client].nodes.len();
        let which = self.clients.chance.below(nodes as u64 + 1) as usize;
        let read = if which < nodes { SessionOperation::Read(which) } else { SessionOperation::ReadRegister { watch: false } };
        self.send_all(client, &[read]);
    }

    /// Discards a session that has ended or is being abandoned.
    pub(super) fn reset_session(&mut self, client: usize) {
        self.close_connection(client);
        let it = &mut self.clients.session_clients[client];
        (it.session, it.watches) = (0, false);
        it.nodes.clear();
        it.pending.clear();
    }

    /// Drops the connection. A prefix of the in-flight data may still be received.
    fn lose_connection(&mut self, client: usize) {
        if let Some(connection) = &mut self.clients.session_clients[client].connection {
            let arrived = self.clients.chance.below(connection.inbox.len() as u64 + 1) as usize;
            if !connection.has_ended {
                connection.inbox.truncate(arrived);
            }
            self.read(client);
        }
        self.close_connection(client);
        let it = &mut self.clients.session_clients[client];
        for PendingRequest { operation, .. } in std::mem::take(&mut it.pending) {
            // The client never learns the result.
            match operation {
                SessionOperation::Set(which) | SessionOperation::CheckAndSet(which) | SessionOperation::Delete(which) => {
                    drop(it.nodes.swap_remove(which))
                }
                _ => {}
            }
        }
    }

    fn close_connection(&mut self, client: usize) {
        if let Some(ClientConnection { to: (member, incarnation, id), arrives, .. }) =
            self.clients.session_clients[client].connection.take()
        {
            let pause = arrives.since(self.now) + Duration::from_nanos(1);
            self.send_to_port(pause, member, incarnation, EventAtClientPort::Close(id));
        }
    }

    /// Connects to a random server, with the session if there is one, and renews the watch.
    fn connect(&mut self, client: usize) {
        let clients = &mut self.clients;
        let member = clients.chance.below(self.members.len() as u64) as usize;
        clients.count += 1;
        let address = SocketAddr::from(([10, 0, 0, client as u8 + 1], 1_024 + (clients.count % 60_000) as u16));
        let Some((incarnation, id)) = self.connect_to_port(member, client, address) else { return };
        let reads_late = self.clients.chance.one_in(1, 4);
        let it = &mut self.clients.session_clients[client];
        let (is_open, has_ended, inbox, arrives, newest_zxid) = (false, false, BytesMut::new(), self.now, 0);
        it.connection =
            Some(ClientConnection { to: (member, incarnation, id), is_open, has_ended, inbox, reads_late, arrives, newest_zxid });
        let mut bytes = BytesMut::new();
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: it.last_zxid,
            timeout: it.timeout,
            session: it.session,
            password: Bytes::copy_from_slice(&session::password(it.session)),
            read_only: Some(false),
        };
        request.encode(&mut bytes);
        if it.watches {
            self.add_request(client, SessionOperation::SetWatches, &mut bytes);
        }
        self.send_bytes(client, bytes);
    }

    /// Sends data, preserving order.
    fn send_bytes(&mut self, client: usize, bytes: BytesMut) {
        let pause = self.clients.chance.between(Duration::from_micros(20), Duration::from_millis(2));
        let it = &mut self.clients.session_clients[client];
        it.since = self.now;
        let Some(connection) = &mut it.connection else { return };
        connection.arrives = (self.now + pause).max(connection.arrives + Duration::from_nanos(1));
        let ((member, incarnation, id), pause) = (connection.to, connection.arrives.since(self.now));
        self.send_to_port(pause, member, incarnation, EventAtClientPort::Bytes(id, bytes.freeze()));
    }

    fn send_requests(&mut self, client: usize) {
        let nodes = self.clients.session_clients[client].nodes.len();
        let which = self.clients.chance.below(nodes.max(1) as u64) as usize;
        let watch = self.clients.chance.one_in(2, 3);
        if self.plan.config.reconfigures && self.clients.chance.one_in(1, 60) {
            let change = RequestedReconfig::draw(&mut self.clients.chance, self.members.len());
            return self.send_all(client, &[SessionOperation::Reconfigure(change)]);
        }
        let operations: &[SessionOperation] = match self.clients.chance.below(100) {
            0..2 => return self.disappear(client),
            2..6 => {
                self.lose_connection(client);
                return self.connect(client);
            }
            6..12 => return,
            12..15 => return self.close_session(client),
            15..20 => &[SessionOperation::Ping],
            20..26 => &[SessionOperation::Create { ephemeral: true }],
            26..32 => &[SessionOperation::Create { ephemeral: false }],
            32..38 => &[SessionOperation::Sync, SessionOperation::ReadRegister { watch }],
            38..60 => &[SessionOperation::ReadRegister { watch }],
            _ if nodes == 0 => &[SessionOperation::Create { ephemeral: true }],
            60..68 => &[SessionOperation::Set(which)],
            // The client must see its own earlier writes, and not the later ones.
            68..80 => &[
                SessionOperation::Read(which),
                SessionOperation::Set(which),
                SessionOperation::Read(which),
                SessionOperation::ReadRegister { watch },
            ],
            80..86 => &[SessionOperation::CheckAndSet(which), SessionOperation::Read(which)],
            86..92 => &[SessionOperation::Delete(which)],
            _ => &[SessionOperation::Read(which)],
        };
        self.send_all(client, operations);
    }

    fn send_all(&mut self, client: usize, operations: &[SessionOperation]) {
        let mut bytes = BytesMut::new();
        operations.iter().for_each(|&operation| self.add_request(client, operation, &mut bytes));
        self.send_bytes(client, bytes);
    }

    /// Pipelines a burst of requests, as when a multithreaded client shuts down.
    fn add_burst(&mut self, client: usize, bytes: &mut BytesMut) {
        let count = [0, 3, 40][self.clients.chance.below(3) as usize];
        (0..count).for_each(|index| self.add_request(client, SessionOperation::CreateAndForget { index }, bytes));
    }

    /// Abandons the client's session and pending requests.
    fn disappear(&mut self, client: usize) {
        let mut bytes = BytesMut::new();
        self.add_burst(client, &mut bytes);
        self.send_bytes(client, bytes);
        if self.clients.chance.one_in(1, 2) {
            // Vanish without closing the connection.
            self.clients.session_clients[client].connection = None;
        }
        self.reset_session(client);
    }

    /// Closes the session in the middle of a burst, as if other client threads were still sending.
    fn close_session(&mut self, client: usize) {
        let mut bytes = BytesMut::new();
        self.add_burst(client, &mut bytes);
        self.add_request(client, SessionOperation::CloseSession, &mut bytes);
        let count = [0, 3, 40][self.clients.chance.below(3) as usize];
        let mut behind = Vec::new();
        for _ in 0..count {
            self.add_request(client, SessionOperation::AfterClose, &mut bytes);
            let SessionClient { session, xid, .. } = self.clients.session_clients[client];
            let (count, op) = (self.clients.count, create_forgotten(self.clients.count, 0));
            behind.push((RequestToken(AFTER_CLOSE + count), ClientWriteRequest { session, cxid: xid, ids: Vec::new(), op }));
        }
        self.send_bytes(client, bytes);
        let Some(ClientConnection { to: (member, incarnation, id), arrives, .. }) =
            self.clients.session_clients[client].connection
        else {
            return;
        };
        self.send_to_port(arrives.since(self.now), member, incarnation, EventAtClientPort::AfterClose(id, behind));
    }

    /// Encodes a request and adds it to the pending queue.
    fn add_request(&mut self, client: usize, operation: SessionOperation, bytes: &mut BytesMut) {
        self.clients.count += 1;
        let count = self.clients.count;
        let it = &mut self.clients.session_clients[client];
        it.xid += 1;
        let number = it.xid;
        let node = |which: usize| it.nodes[which].0.clone();
        let data = Some(Bytes::copy_from_slice(&count.to_be_bytes()));
        let set = |which: usize| WriteOp::SetData { path: node(which), data: data.clone(), version: it.nodes[which].1 };
        let call = match operation {
            SessionOperation::Ping => RequestWithHeader { xid: xid::PING, op: opcode::PING, request: RequestBody::Ping },
            SessionOperation::Sync => RequestWithHeader::read(number, QueryOp::Sync { path: Some(it.register.clone()) }, false),
            SessionOperation::Create { ephemeral } => {
                let sequential = count.is_multiple_of(2);
                let mode = if ephemeral { CreateMode::Ephemeral { sequential } } else { CreateMode::Persistent { sequential } };
                let op = WriteOp::Create { path: format!("/v{count:x}-"), data, acl: vec![open()], mode, op: opcode::CREATE2 };
                RequestWithHeader::write(number, op)
            }
            SessionOperation::Set(which) => RequestWithHeader::write(number, set(which)),
            SessionOperation::Delete(which) => {
                RequestWithHeader::write(number, WriteOp::Delete { path: node(which), version: it.nodes[which].1 })
            }
            SessionOperation::Read(which) => RequestWithHeader::read(number, QueryOp::GetData { path: node(which) }, false),
            SessionOperation::CheckAndSet(which) => {
                let check = WriteOp::Check { path: node(which), version: it.nodes[which].1 };
                RequestWithHeader::write(number, WriteOp::Multi(vec![check, set(which)]))
            }
            SessionOperation::ReadRegister { watch } => {
                RequestWithHeader::read(number, QueryOp::GetData { path: it.register.clone() }, watch)
            }
            SessionOperation::SetWatches => {
                let renewal =
                    SetWatches { relative_zxid: it.last_zxid, data: vec![it.register.clone()], ..SetWatches::default() };
                RequestWithHeader { xid: xid::SET_WATCHES, op: opcode::SET_WATCHES, request: RequestBody::SetWatches(renewal) }
            }
            SessionOperation::CreateAndForget { index } => {
                RequestWithHeader::write(number, create_forgotten(count - index, index))
            }
            SessionOperation::AfterClose => RequestWithHeader::write(number, create_forgotten(count, 0)),
            SessionOperation::CloseSession => RequestWithHeader::write(number, WriteOp::CloseSession),
            SessionOperation::Reconfigure(change) => {
                RequestWithHeader { xid: number, op: opcode::RECONFIG, request: RequestBody::Reconfig(change.request()) }
            }
        };
        self.trace.note(self.now, count << 8 | 16, || format!("client {client} in session {:x}: {call:?}", it.session));
        call.encode(bytes);
        it.pending.push_back(PendingRequest { xid: call.xid, op: call.op, operation });
    }

    /// Delivers data to a client, unless it has disconnected.
    pub(super) fn receive(&mut self, client: usize, from: (usize, u64, ConnectionId), bytes: &[u8]) {
        let connection = self.clients.session_clients[client].connection.as_mut().filter(|connection| connection.to == from);
        let Some(connection) = connection else { return };
        connection.inbox.extend_from_slice(bytes);
        if !connection.reads_late {
            self.read(client);
        }
    }

    pub(super) fn end(&mut self, client: usize, from: (usize, u64, ConnectionId)) {
        if let Some(connection) =
            self.clients.session_clients[client].connection.as_mut().filter(|connection| connection.to == from)
        {
            connection.has_ended = true;
        }
    }
}

/// The last persistent node requested before `path` in the same burst.
pub(super) fn predecessor(path: &str) -> Option<String> {
    let (burst, index) = path.strip_prefix("/m")?.split_once('-')?;
    let (burst, index): (u64, u64) = (burst.parse().ok()?, index.parse().ok()?);
    (0..index).rfind(|&earlier| is_persistent(burst, earlier)).map(|earlier| format!("/m{burst}-{earlier}"))
}

fn is_persistent(burst: u64, index: u64) -> bool {
    (burst + index).is_multiple_of(3)
}

fn create_forgotten(burst: u64, index: u64) -> WriteOp {
    let mode = if is_persistent(burst, index) {
        CreateMode::Persistent { sequential: false }
    } else {
        CreateMode::Ephemeral { sequential: false }
    };
    WriteOp::Create { path: format!("/m{burst}-{index}"), data: None, acl: vec![open()], mode, op: opcode::CREATE }
}

fn open() -> Acl {
    Acl { permissions: Permissions::ALL, id: Id { scheme: "world".into(), id: "anyone".into() } }
}
