//! Session clients that share a few nodes. They list children, change ACLs, create every kind of
//! node, set child, persistent and recursive watches, and accept read-only servers.
//! [`super::tree_checks`] checks their replies and events.

use super::checked_tree::ZooKeeperStack;
use super::session_clients::{PendingRequest, SessionClientsAndPorts, SessionOperation, open_acl};
use super::tree_model::{PATHS, parent};
use super::{Zab, session_clients};
use crate::feature::Feature;
use crate::plan::Plan;
use crate::topology::pick;
use crate::trace::Trace;
use crate::world::World;
use bytes::BytesMut;
use consensus::{Instant, Rng};
use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;
use znodes::{
    Acl, AddMode, CreateMode, Id, Permissions, QueryOp, SetWatches, WatchEventKind, WatcherType,
    WriteOp,
};
use zookeeper_wire::client::{RequestBody, RequestWithHeader, xid};
use zookeeper_wire::opcode;

/// Number of these clients.
pub(super) const TREE_CLIENTS: usize = 3;
/// The credentials and the digest of each user.
const USERS: [(&str, &str); 2] = [
    ("alice:secret", "alice:aYXlLOpEooaV1cRAvUL1fp9Qt7E="),
    ("bob:secret", "bob:fyVmFCwVbTJYrznoSu1koqYEYF0="),
];

#[derive(Debug, Default)]
pub(super) struct TreeClient {
    pub(super) watches: BTreeSet<(WatchKind, String)>,
    /// Whether this session has tried to create an ephemeral node.
    pub(super) requested_ephemeral: bool,
    pub(super) connection: TreeConnection,
}

/// The state that ends with a connection.
#[derive(Debug, Default)]
pub(super) struct TreeConnection {
    pub(super) ids: Vec<Id>,
    /// Pending requests, oldest first.
    pub(super) requests: VecDeque<RequestBody>,
    /// The zxid up to which events are checked. `None` until the watches are restored.
    pub(super) checked_zxid: Option<i64>,
    /// Received events that are not checked yet.
    pub(super) events: Vec<WatchEvent>,
    last_read: Option<QueryOp>,
}

/// The zxid, kind and path of an event.
pub(super) type WatchEvent = (i64, WatchEventKind, String);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum WatchKind {
    Children,
    Persistent,
    Recursive,
}

pub(super) fn send_tree_requests(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    match world.clients.rng.below(60) {
        0 => session_clients::reset_session(world, client),
        1..4 => session_clients::lose_connection(world, client),
        _ => {
            let mut bytes = BytesMut::new();
            for _ in 0..=world.clients.rng.below(4) {
                let request = world.clients.random_tree_request(&world.plan, client);
                world.clients.add_tree_request(
                    &mut world.trace,
                    world.time.now(),
                    client,
                    request,
                    &mut bytes,
                );
            }
            session_clients::send_bytes(world, client, bytes);
        }
    }
}

fn random_create_mode(plan: &Plan<Zab<ZooKeeperStack>>, rng: &mut Rng) -> (CreateMode, i32) {
    match rng.below(if plan.uses(Feature::ExpiringNodes) { 8 } else { 3 }) {
        0 => (CreateMode::Ephemeral { sequential: false }, opcode::CREATE2),
        1..3 => (CreateMode::Persistent { sequential: false }, opcode::CREATE2),
        3..5 => (CreateMode::Container, opcode::CREATE_CONTAINER),
        _ => (
            CreateMode::Ttl { ttl: pick(rng, &[100, 400, 2_000]), sequential: false },
            opcode::CREATE_TTL,
        ),
    }
}

pub(super) fn creates_ephemeral(request: &RequestBody) -> bool {
    matches!(
        request,
        RequestBody::Write(WriteOp::Create { mode: CreateMode::Ephemeral { .. }, .. })
    )
}

fn identity(scheme: &str, id: &str) -> Id {
    Id { scheme: scheme.to_owned(), id: id.to_owned() }
}

impl SessionClientsAndPorts {
    /// Authenticates a new connection as a random user or not at all, and restores the watches.
    pub(super) fn begin_tree_connection(
        &mut self,
        trace: &mut Trace,
        now: Instant,
        client: usize,
        address: IpAddr,
        bytes: &mut BytesMut,
    ) {
        let user = pick(&mut self.rng, &[None, Some(USERS[0]), Some(USERS[0]), Some(USERS[1])]);
        let relative_zxid = self.session_clients[client].last_zxid;
        let tree_client = self.tree_client(client);
        let ids = [identity("ip", &address.to_string())]
            .into_iter()
            .chain(user.map(|(_, digest)| identity("digest", digest)));
        tree_client.connection = TreeConnection { ids: ids.collect(), ..TreeConnection::default() };
        let paths = |wanted| {
            tree_client
                .watches
                .iter()
                .filter(|(kind, _)| *kind == wanted)
                .map(|(_, path)| path.clone())
                .collect()
        };
        let [child, persistent, persistent_recursive] =
            [WatchKind::Children, WatchKind::Persistent, WatchKind::Recursive].map(paths);
        if let Some((credentials, _)) = user {
            let request =
                RequestBody::Auth { scheme: "digest".to_owned(), auth: Some(credentials.into()) };
            self.add_tree_request(
                trace,
                now,
                client,
                RequestWithHeader { xid: xid::AUTH, op: opcode::AUTH, request },
                bytes,
            );
        }
        let request = RequestBody::SetWatches(SetWatches {
            relative_zxid,
            child,
            persistent,
            persistent_recursive,
            ..SetWatches::default()
        });
        self.add_tree_request(
            trace,
            now,
            client,
            RequestWithHeader { xid: xid::SET_WATCHES, op: opcode::SET_WATCHES2, request },
            bytes,
        );
    }

    fn random_tree_request(
        &mut self,
        plan: &Plan<Zab<ZooKeeperStack>>,
        client: usize,
    ) -> RequestWithHeader {
        self.session_clients[client].xid += 1;
        let xid = self.session_clients[client].xid;
        let (path, exists) = self.random_path();
        let last_read = self.tree_client(client).connection.last_read.clone();
        let has_watches = plan.uses(Feature::PersistentWatches);
        let rng = &mut self.rng;
        let data = Some(rng.next_u64().to_string().into());
        let version = pick(rng, &[-1, -1, -1, 0, 1]);
        let (mode, watcher_type) = pick(
            rng,
            &[
                (AddMode::Persistent, WatcherType::Persistent),
                (AddMode::PersistentRecursive, WatcherType::PersistentRecursive),
            ],
        );
        match (rng.below(24), last_read) {
            (0..9, _) if !exists => {
                let (mode, op) = random_create_mode(plan, &mut self.rng);
                RequestWithHeader::write(
                    xid,
                    WriteOp::Create { path, data, acl: self.random_acl(plan), mode, op },
                )
            }
            (0..4, _) => RequestWithHeader::write(xid, WriteOp::Delete { path, version }),
            (4..9, _) => RequestWithHeader::write(xid, WriteOp::SetData { path, data, version }),
            (9..11, _) => RequestWithHeader::write(
                xid,
                WriteOp::SetAcl { path, acl: self.random_acl(plan), version },
            ),
            (11..13, _) if has_watches => RequestWithHeader {
                xid,
                op: opcode::ADD_WATCH,
                request: RequestBody::AddWatch { path, mode },
            },
            (13..15, _) if has_watches => RequestWithHeader {
                xid,
                op: opcode::REMOVE_WATCHES,
                request: RequestBody::RemoveWatches { path, watcher_type },
            },
            (15, _) => RequestWithHeader::read(xid, QueryOp::GetAcl { path }, false),
            (16, _) => RequestWithHeader::read(xid, QueryOp::GetData { path }, false),
            // A client thread can serve a repeated read.
            (17..20, Some(read)) => RequestWithHeader::read(xid, read, false),
            _ => RequestWithHeader::read(xid, QueryOp::GetChildren { path }, rng.one_in(1, 2)),
        }
    }

    /// Draws a path, mostly with an existing parent. Also returns whether the node probably exists.
    fn random_path(&mut self) -> (String, bool) {
        let history = self.tree_history.borrow();
        let rng = &mut self.rng;
        let nodes = &history.model_at(i64::MAX).nodes;
        let mut path = pick(rng, &PATHS);
        while let Some(missing) =
            parent(path).filter(|&parent| !nodes.contains_key(parent) && rng.one_in(7, 8))
        {
            path = missing;
        }
        (path.to_owned(), nodes.contains_key(path) != rng.one_in(1, 10))
    }

    /// One user keeps all permissions, so that no node becomes inaccessible.
    fn random_acl(&mut self, plan: &Plan<Zab<ZooKeeperStack>>) -> Vec<Acl> {
        let rng = &mut self.rng;
        if !plan.uses(Feature::Acls) || rng.one_in(1, 3) {
            return vec![open_acl()];
        }
        let address = format!("10.0.0.{}", self.session_clients.len());
        let (scheme, id) = pick(rng, &[("world", "anyone"), ("ip", address.as_str())]);
        vec![
            Acl { permissions: Permissions::ALL, id: identity("digest", pick(rng, &USERS).1) },
            Acl { permissions: Permissions(rng.below(32) as i32), id: identity(scheme, id) },
        ]
    }

    fn add_tree_request(
        &mut self,
        trace: &mut Trace,
        now: Instant,
        client: usize,
        request: RequestWithHeader,
        bytes: &mut BytesMut,
    ) {
        let session_client = &mut self.session_clients[client];
        trace.record(now, 16, || {
            format!("client {client} in session {:x}: {request:?}", session_client.session)
        });
        request.encode(bytes);
        session_client.pending.push_back(PendingRequest {
            xid: request.xid,
            op: request.op,
            operation: SessionOperation::Modeled,
        });
        let tree_client = self.tree_client(client);
        tree_client.requested_ephemeral |= creates_ephemeral(&request.request);
        if let RequestBody::Read { op, .. } = &request.request {
            tree_client.connection.last_read = Some(op.clone());
        }
        tree_client.connection.requests.push_back(request.request);
    }

    pub(super) fn tree_client(&mut self, client: usize) -> &mut TreeClient {
        self.session_clients[client]
            .tree_client
            .as_mut()
            .expect("the client uses the modeled nodes")
    }
}
