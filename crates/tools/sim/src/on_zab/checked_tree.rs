//! Tests ZooKeeper's data tree on top of Zab, with ZooKeeper's encoding and with checks after each
//! transaction.
//!
//! Registers are children of the root node. They exist from the start, along with one permanent
//! session per server for the register clients. All other sessions belong to
//! [`super::session_clients`], which connect to [`super::client_ports`].

mod space;

use super::client_ports::ClientPortEvent;
use super::server_changes::ensemble;
use super::session_clients::SessionClientsAndPorts;
use super::snapshot_format::{RegistersAsZnodesFormat, node};
use super::tree_history::SharedTreeHistory;
use super::tree_model::is_modeled;
use super::{Stack, Zab, session_clients, tree_checks};
use crate::driver::{ReplicaEffect, ReplicaEvent};
use crate::protocol_io::Exited;
use crate::registers::{
    ApplyListener, Change, Command, InMemoryMachine, RegisterMachine, RegisterObservation,
    SnapshotFormat, SnapshotWriteCursor, restore_error,
};
use crate::system_under_test::ResponseOf;
use crate::world::World;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use checker::{mix, mix_bytes};
use consensus::{
    Configuration, DetachedSnapshot, Entry, EntryKind, Instant, NodeId, Position, Restore,
    RestoreError, SessionMessage, SmallMap, SmallSet, StateMachine, WallTime,
};
use replica::{Codec, DecodedEntry, RequestId, RequestResult, Undecodable};
use std::rc::Rc;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use zab::Membership;
use znodes::{
    Change as Txn, ClientWriteRequest, EnsembleState, OpResponse, Query, QueryOp, Reconfig,
    Response, Settings, Tree, WriteOp,
};
use zookeeper_wire::{Malformed, config, request, txn};

pub(crate) struct ZooKeeperStack;

impl Stack for ZooKeeperStack {
    type Machine = CheckedTree;
    type Codec = TreeCodec;
    type Clients = SessionClientsAndPorts;

    const HAS_CLIENT_PORTS: bool = true;
    const VALIDATES_RECONFIGS: bool = true;

    fn codec() -> TreeCodec {
        TreeCodec
    }

    fn op_of(entry: &Entry) -> u64 {
        txn::origin_of(&entry.data).map_or(0, |(session, cxid)| op_of(session, cxid))
    }

    fn read_membership(entry: &Entry) -> Option<Membership> {
        config::read_membership(entry)
    }

    fn encode_membership(membership: &Configuration) -> Bytes {
        ensemble(membership).to_string().into()
    }

    /// The initial membership from zoo.cfg is not in the log.
    fn has_membership(machine: &CheckedTree, version: Position) -> bool {
        version.index == 0 || machine.tree.configuration_version() == version.zxid() as i64
    }

    fn start_clients(world: &mut World<Zab<ZooKeeperStack>>) {
        session_clients::start_session_clients(world);
        space::schedule_space_sample(world);
    }

    fn respond_to_client(
        world: &mut World<Zab<ZooKeeperStack>>,
        member: usize,
        token: u64,
        response: RequestResult<ResponseOf<Zab<ZooKeeperStack>>>,
    ) {
        world.on_client_response(member, token, response);
    }

    fn on_machine_events(
        world: &mut World<Zab<ZooKeeperStack>>,
        member: usize,
        position: Position,
        events: &[znodes::Event],
    ) {
        world.on_tree_events(member, position, events);
    }

    fn on_session_note(
        world: &mut World<Zab<ZooKeeperStack>>,
        member: usize,
        note: SessionMessage,
    ) {
        world.on_session(member, note);
    }

    fn on_stack_event(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
        match client {
            space::SAMPLER => space::on_space_sample(world),
            _ => session_clients::on_session_client(world, client),
        }
    }

    fn on_serving(world: &mut World<Zab<ZooKeeperStack>>, member: usize, serving: bool) {
        world.on_serving(member, serving);
    }

    fn run_replica(
        world: &mut World<Zab<ZooKeeperStack>>,
        member: usize,
        event: ReplicaEvent<Zab<ZooKeeperStack>>,
        effects: &mut Vec<ReplicaEffect<Zab<ZooKeeperStack>>>,
    ) -> Result<(), Exited> {
        super::replica_loop::apply(world, member, Some(event), effects)
    }

    fn after_protocol(world: &mut World<Zab<ZooKeeperStack>>, member: usize) {
        world.forward_drain_request(member);
        world.links.java_server.observe(&world.members, &world.plan, world.time.now());
    }

    fn after_event(world: &mut World<Zab<ZooKeeperStack>>, member: usize) {
        world.after_event(member);
    }

    fn check_counts(world: &World<Zab<ZooKeeperStack>>) -> SmallMap<&'static str, u64> {
        let mut counts = world.clients.check_counts.clone();
        counts.insert("nodes expired", world.clients.tree_history.borrow().expired_nodes);
        counts
    }

    fn check_clients_in_calm(world: &mut World<Zab<ZooKeeperStack>>, core: &[usize]) {
        tree_checks::await_node_expiry(world, core);
    }

    fn on_port(
        world: &mut World<Zab<ZooKeeperStack>>,
        member: usize,
        incarnation: u64,
        event: ClientPortEvent,
    ) {
        world.on_port(member, incarnation, event);
    }
}

/// The permanent session used by register clients at a server.
pub(super) fn register_session(member: usize) -> i64 {
    ((member as i64 + 1) << 56) | 1
}

/// Number of permanent sessions.
const REGISTER_SESSIONS: usize = 64;
/// Difference between the wall clocks of consecutive servers.
const WALL_CLOCK_SKEW: Duration = Duration::from_millis(100);
/// The number of registers.
const REGISTERS: u16 = 64;

/// The operation number in a register client's request; 0 for all other requests.
fn op_of(session: i64, cxid: i32) -> u64 {
    if session & 0xff_ffff == 1 { u64::from(cxid as u32) } else { 0 }
}

/// A tree with checks around each call.
pub(crate) struct CheckedTree {
    tree: Tree,
    pub(super) history: Option<SharedTreeHistory>,
    /// The tree was restored from a fuzzy snapshot, and is consistent from this position on.
    consistent_from: Position,
    /// The fuzzy snapshot that is being written, if there is one.
    fuzzy_snapshot: Weak<Mutex<znodes::SnapshotCursor>>,
    listener: Option<(usize, Rc<dyn ApplyListener>)>,
    now: Instant,
    /// Leader only: last activity and timeout of each session. Closing sessions are not updated.
    last_active: SmallMap<i64, (Instant, Duration)>,
    closing: SmallSet<i64>,
    /// Sessions that have expired since the last call of `take_expired`.
    expired_sessions: Vec<i64>,
}

pub(super) fn settings() -> Settings {
    let tick = Duration::from_millis(500);
    Settings {
        tick,
        session_timeout_min: tick * 2,
        session_timeout_max: tick * 20,
        extended_types: true,
        ..Settings::default()
    }
}

impl CheckedTree {
    pub(super) fn tree(&self) -> &Tree {
        &self.tree
    }

    pub(super) fn tree_mut(&mut self) -> &mut Tree {
        &mut self.tree
    }

    /// Provides the ensemble state to the leader's tree.
    pub(super) fn set_ensemble_state(&mut self, servers: Option<EnsembleState>) {
        self.tree.set_ensemble_state(servers);
    }

    /// Returns the sessions that have expired since the last call.
    pub(super) fn take_expired(&mut self) -> Vec<i64> {
        std::mem::take(&mut self.expired_sessions)
    }

    /// TTLs need roughly synchronized wall clocks, whereas the members' monotonic clocks are hours
    /// apart.
    fn wall_time(&self) -> WallTime {
        WallTime(self.listener.as_ref().map_or(Duration::ZERO, |(member, listener)| {
            listener.time().since(Instant::ZERO) + WALL_CLOCK_SKEW * *member as u32
        }))
    }

    fn is_consistent(&self) -> bool {
        self.tree.applied() >= self.consistent_from
    }

    /// An ephemeral node must exist exactly as long as its session.
    fn check_ephemerals(&self) {
        for (session, paths) in self.tree.ephemerals() {
            let session_exists = self.tree.sessions().contains_key(session);
            assert!(
                session_exists,
                "{paths:?} outlive their session {session:x} at {}",
                self.tree.applied()
            );
            for path in paths {
                let owner = self.tree.stat(path).map(|stat| stat.ephemeral_owner);
                assert_eq!(
                    owner,
                    Some(*session),
                    "{path} must be owned by session {session:x} at {}",
                    self.tree.applied()
                );
            }
        }
    }

    fn on_session_active(&mut self, now: Instant, session: i64, timeout: i32) {
        if !self.closing.contains(&session)
            && let Some(last_active) = self.last_active.get_mut(&session)
        {
            *last_active = (now, millis(timeout));
        }
    }
}

fn millis(timeout: i32) -> Duration {
    Duration::from_millis(u64::try_from(timeout).unwrap_or(0))
}

impl RegisterMachine for CheckedTree {
    // ZooKeeper compares versions, not values.
    const SUPPORTS_SWAP: bool = false;

    fn set_listener(&mut self, member: usize, listener: Rc<dyn ApplyListener>) {
        assert_eq!(
            self.tree.digest_mismatches(),
            (0, None),
            "digest mismatch in the restored tree"
        );
        self.listener = Some((member, listener));
    }

    fn settle(&mut self) {
        self.tree.reset_digest_check();
    }

    fn digest(&self) -> Option<u64> {
        if self.tree.applied() == Position::ZERO {
            return Some(0);
        }
        let mut digest = self.tree.digest();
        for (&session, &timeout) in self.tree.sessions() {
            digest = mix(mix(digest, session as u64), timeout as u64);
        }
        for (&session, paths) in self.tree.ephemerals() {
            digest = mix(digest, session as u64);
            digest = paths.iter().fold(digest, |digest, path| mix_bytes(digest, path.as_bytes()));
        }
        self.is_consistent().then_some(digest)
    }

    fn request(member: usize, command: Command) -> ClientWriteRequest {
        let op = match command.change {
            Change::Put(value) => {
                let mut data = BytesMut::new();
                data.put_u64(value);
                data.put_bytes(0, usize::from(command.padding));
                WriteOp::SetData { path: path(command.key), data: Some(data.freeze()), version: -1 }
            }
            Change::Servers(membership) => {
                let members =
                    Some(ensemble(&membership.configuration()).to_string().replace('\n', ","));
                WriteOp::Reconfig(Reconfig {
                    joining: None,
                    leaving: None,
                    members,
                    from_version: -1,
                })
            }
            Change::CompareAndSwap { .. } | Change::Members(_) => {
                unreachable!("operation is never generated for ZooKeeper")
            }
        };
        ClientWriteRequest {
            session: register_session(member),
            cxid: command.op as i32,
            ids: Vec::new(),
            op,
        }
    }

    fn query(member: usize, key: u16) -> Query {
        Query {
            session: register_session(member),
            ids: Vec::new(),
            op: QueryOp::GetData { path: path(key) },
        }
    }

    fn observe_register(response: &Response) -> Result<RegisterObservation, String> {
        match response {
            Ok(OpResponse::Stat(stat)) => {
                Ok(RegisterObservation { value: None, version: Some(stat.version as u64) })
            }
            Ok(OpResponse::Data { data: Some(data), stat }) if data.len() >= 8 => {
                Ok(RegisterObservation {
                    value: Some((&data[..]).get_u64()),
                    version: Some(stat.version as u64),
                })
            }
            other => Err(format!("{other:?}")),
        }
    }
}

impl InMemoryMachine for CheckedTree {
    fn empty() -> CheckedTree {
        let mut bytes = BytesMut::new();
        bytes.put_u64(0);
        bytes.put_u32(REGISTER_SESSIONS as u32);
        for member in 0..REGISTER_SESSIONS {
            bytes.put_i64(register_session(member));
            bytes.put_i32(i32::MAX);
        }
        bytes.put_u32(0);
        let mut nodes = BytesMut::new();
        let cursor = SnapshotWriteCursor {
            registers: Rc::new(SmallMap::new()),
            applied: Position::ZERO,
            digest: 0,
            header_written: false,
            next: None,
            end_written: false,
        };
        RegistersAsZnodesFormat::write_header(&cursor, &mut nodes);
        // The zxid and the empty lists of sessions and ACLs are already written above.
        nodes.advance(16);
        // A reconfig stores the membership here.
        ["/zookeeper", "/zookeeper/config"]
            .iter()
            .for_each(|path| node(path.as_bytes(), 0, &mut nodes));
        for key in 0..REGISTERS {
            RegistersAsZnodesFormat::write_register(&cursor, key, 0, &mut nodes);
        }
        RegistersAsZnodesFormat::write_end(&mut nodes);
        bytes.extend_from_slice(&nodes);
        CheckedTree::restore(&mut [bytes.freeze()].into_iter())
            .expect("the initial snapshot is valid")
    }
}

/// The path of a register.
pub(super) fn path(key: u16) -> String {
    format!("/r{key:05}")
}

impl StateMachine for CheckedTree {
    type Request = ClientWriteRequest;
    type Command = znodes::Txn;
    type Query = Query;
    type Response = Response;
    type Event = znodes::Event;
    type Cursor = znodes::SnapshotCursor;

    fn set_time(&mut self, now: Instant, _: WallTime) {
        self.now = now;
        self.tree.set_time(now, self.wall_time());
    }

    fn prepare(
        &mut self,
        next: Position,
        _: WallTime,
        from: NodeId,
        request: ClientWriteRequest,
    ) -> znodes::Txn {
        match request.op {
            WriteOp::CreateSession { timeout } => {
                self.last_active.insert(request.session, (self.now, millis(timeout)));
            }
            WriteOp::CloseSession => drop(self.closing.insert(request.session)),
            _ => {}
        }
        // A leader learns of an observer's new master only when clients reconnect. Register clients
        // never do, so pin their sessions to their server.
        let from = if op_of(request.session, request.cxid) == 0 {
            from
        } else {
            NodeId((request.session >> 56) as u64)
        };
        let modeled = is_modeled(&request.op).then(|| request.clone());
        let txn = self.tree.prepare(next, self.wall_time(), from, request);
        if let Some(history) = &self.history {
            history.borrow_mut().on_prepared(self.tree.applied(), modeled, &txn);
        }
        txn
    }

    fn on_step_down(&mut self) {
        self.last_active.clear();
        self.closing.clear();
        self.tree.on_step_down();
    }

    fn apply(
        &mut self,
        position: Position,
        command: znodes::Txn,
        events: &mut Vec<znodes::Event>,
    ) -> Response {
        let header = command.header;
        let closes_session = matches!(command.change, Txn::CloseSession { .. });
        let response = self.tree.apply(position, command, events);
        if let Some(cursor) = self.fuzzy_snapshot.upgrade() {
            cursor.lock().expect("cursor lock poisoned").make_fuzzy(&self.tree);
        }
        if closes_session {
            assert!(
                !self.tree.ephemerals().contains_key(&header.session),
                "closed session still has ephemeral nodes at {position}"
            );
            assert!(
                !self.tree.sessions().contains_key(&header.session),
                "closed session still exists at {position}"
            );
        }
        if let Some((member, listener)) = &self.listener {
            listener.applied(*member, position, op_of(header.session, header.cxid), self.digest());
            if self.is_consistent() {
                self.check_ephemerals();
            }
            assert_eq!(
                self.tree.digest_mismatches(),
                (0, None),
                "tree digest differs from the leader's"
            );
        }
        response
    }

    fn skip(&mut self, position: Position) {
        self.tree.skip(position);
        if let Some((member, listener)) = &self.listener {
            listener.applied(*member, position, 0, self.digest());
        }
    }

    fn applied(&self) -> Position {
        self.tree.applied()
    }

    fn read(&self, query: Query) -> Response {
        self.tree.read(query)
    }

    fn lead(&mut self, now: Instant) {
        self.closing.clear();
        self.last_active = self
            .tree
            .sessions()
            .iter()
            .map(|(&session, &timeout)| (session, (now, millis(timeout))))
            .collect();
        self.tree.lead(now);
    }

    fn on_session_message(
        &mut self,
        now: Instant,
        from: NodeId,
        note: SessionMessage,
    ) -> Option<SessionMessage> {
        match &note {
            SessionMessage::Touched(sessions) => {
                sessions
                    .iter()
                    .for_each(|&(session, timeout)| self.on_session_active(now, session, timeout));
            }
            SessionMessage::Revalidate { session, timeout } => {
                self.on_session_active(now, *session, *timeout)
            }
            SessionMessage::Revalidated { .. } => {}
        }
        self.tree.on_session_message(now, from, note)
    }

    fn take_session_request(&mut self) -> Option<ClientWriteRequest> {
        self.tree.take_session_request()
    }

    fn session_timeouts(&self) -> Vec<(i64, i32)> {
        self.tree.session_timeouts()
    }

    fn deadline(&self) -> Instant {
        self.tree.deadline()
    }

    /// Checks that no session expires within its timeout of the last activity seen by the leader.
    fn due(&mut self, now: Instant) -> Vec<ClientWriteRequest> {
        let due = self.tree.due(now);
        for request in due.iter().filter(|request| request.op == WriteOp::CloseSession) {
            if self.closing.insert(request.session) {
                let (last_active, timeout) = self.last_active[&request.session];
                let idle = now.since(last_active);
                assert!(
                    idle >= timeout,
                    "session {:x} expired after {idle:?}, before its timeout of {timeout:?}",
                    request.session
                );
                self.expired_sessions.push(request.session);
            }
        }
        due
    }

    fn begin_snapshot(&mut self) -> znodes::SnapshotCursor {
        self.tree.begin_snapshot()
    }

    fn snapshot_chunk(&self, cursor: &mut znodes::SnapshotCursor, budget: usize) -> Option<Bytes> {
        self.tree.snapshot_chunk(cursor, budget)
    }

    fn end_snapshot(&mut self, cursor: znodes::SnapshotCursor) {
        self.tree.end_snapshot(cursor);
    }

    /// Half of the snapshots are taken as the server takes them. The rest are fuzzy, which the
    /// server must also be able to load.
    fn detached_snapshot(&mut self, budget: usize) -> DetachedSnapshot {
        if self.tree.digest().is_multiple_of(2) {
            return self.tree.detached_snapshot(budget);
        }
        let cursor = Arc::new(Mutex::new(self.tree.begin_snapshot()));
        self.fuzzy_snapshot = Arc::downgrade(&cursor);
        DetachedSnapshot::new(std::iter::from_fn(move || {
            cursor.lock().expect("cursor lock poisoned").next_chunk(budget)
        }))
    }
}

impl Restore for CheckedTree {
    /// The snapshot's trailer gives the position from which it is consistent. A learner does not
    /// receive the trailer, but the entries sent after the snapshot extend at least that far.
    fn restore(chunks: &mut dyn Iterator<Item = Bytes>) -> Result<CheckedTree, RestoreError> {
        let mut bytes = BytesMut::new();
        chunks.for_each(|chunk| bytes.extend_from_slice(&chunk));
        let bytes = bytes.freeze();
        let end = bytes
            .len()
            .checked_sub(TRAILER_BYTES)
            .ok_or_else(|| restore_error(bytes.len(), "a tree"))?;
        let has_trailer = bytes[..end].ends_with(b"\0\0\0\x01/");
        let consistent_from = if has_trailer {
            Position::from_zxid((&bytes[end..]).get_u64())
        } else {
            Position::ZERO
        };
        let tree = Tree::restore_with(settings(), &mut [bytes].into_iter())?;
        let last_active = SmallMap::new();
        let closing = SmallSet::new();
        let expired_sessions = Vec::new();
        Ok(CheckedTree {
            tree,
            history: None,
            consistent_from,
            fuzzy_snapshot: Weak::new(),
            listener: None,
            now: Instant::ZERO,
            last_active,
            closing,
            expired_sessions,
        })
    }
}

/// Size of the digest at the end of a snapshot.
const TRAILER_BYTES: usize = 20;

/// Encodes ZooKeeper's transactions and requests.
pub(crate) struct TreeCodec;

/// Maximum length of a string or buffer.
const BUFFER_BYTES_MAX: usize = 1 << 20;

impl Codec for TreeCodec {
    type Machine = CheckedTree;

    fn id(&mut self, request: &ClientWriteRequest) -> RequestId {
        RequestId(request::id(request.session, request.cxid))
    }

    fn encode_request(&self, _: RequestId, request: &ClientWriteRequest) -> Bytes {
        request::encode(request)
    }

    fn decode_request(
        &self,
        _: EntryKind,
        data: &Bytes,
    ) -> Result<(RequestId, ClientWriteRequest), Undecodable> {
        let request = request::decode(data, BUFFER_BYTES_MAX).map_err(undecodable)?;
        Ok((RequestId(request::id(request.session, request.cxid)), request))
    }

    fn encode(&self, _: RequestId, command: &znodes::Txn, _: Bytes) -> Bytes {
        txn::encode(command)
    }

    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<znodes::Txn>, Undecodable> {
        let txn = txn::decode(&entry.data).map_err(undecodable)?;
        let id = RequestId(request::id(txn.header.session, txn.header.cxid));
        Ok(DecodedEntry { id: Some(id), command: Some(txn) })
    }
}

fn undecodable(malformed: Malformed) -> Undecodable {
    Undecodable(malformed.to_string())
}
