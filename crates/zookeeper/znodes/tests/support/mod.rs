//! A test leader that prepares and applies transactions without replication.

pub(crate) mod model;

use consensus::{Instant, NodeId, Position, SessionMessage, StateMachine, WallTime};
use core::time::Duration;
use znodes::{
    Acl, ClientWriteRequest, CreateMode, Event, Id, OpResponse, Permissions, Query, QueryOp,
    Response, Settings, Stat, Tree, Txn, WriteOp,
};

pub(crate) const ME: NodeId = NodeId(1);
pub(crate) const SESSION: i64 = 0x100;

pub(crate) struct Leader {
    pub(crate) tree: Tree,
    pub(crate) next: Position,
    pub(crate) now: Instant,
    pub(crate) wall: WallTime,
    pub(crate) cxid: i32,
    pub(crate) events: Vec<Event>,
    pub(crate) log: Vec<Txn>,
}

impl Leader {
    /// Creates a leader with an initial tree and one session.
    pub(crate) fn new(settings: Settings) -> Leader {
        let mut leader = Leader::with(Tree::new(settings));
        leader.create_session(SESSION);
        leader
    }

    pub(crate) fn with(tree: Tree) -> Leader {
        let next = Position::new(tree.applied().epoch.max(1), tree.applied().index + 1);
        let mut leader = Leader {
            tree,
            next,
            now: Instant::ZERO,
            wall: WallTime(Duration::from_millis(1_700_000_000_000)),
            cxid: 0,
            events: Vec::new(),
            log: Vec::new(),
        };
        leader.tree.lead(leader.now);
        leader
    }

    pub(crate) fn advance_clock(&mut self, millis: u64) {
        let duration = Duration::from_millis(millis);
        self.now = self.now + duration;
        self.wall = WallTime(self.wall.0 + duration);
        self.tree.set_time(self.now, self.wall);
    }

    pub(crate) fn prepare(&mut self, from: NodeId, request: ClientWriteRequest) -> Txn {
        self.tree.set_time(self.now, self.wall);
        let txn = self.tree.prepare(self.next, self.wall, from, request);
        assert_eq!(txn.header.position, self.next);
        self.next = Position::new(self.next.epoch, self.next.index + 1);
        self.log.push(txn.clone());
        txn
    }

    pub(crate) fn apply(&mut self, txn: Txn) -> Response {
        self.tree.apply(txn.header.position, txn, &mut self.events)
    }

    pub(crate) fn request(&mut self, session: i64, ids: &[Id], op: WriteOp) -> ClientWriteRequest {
        self.cxid += 1;
        ClientWriteRequest { session, cxid: self.cxid, ids: ids.to_vec(), op }
    }

    /// Prepares and applies a write.
    pub(crate) fn execute_as(&mut self, session: i64, ids: &[Id], op: WriteOp) -> Response {
        let request = self.request(session, ids, op);
        let txn = self.prepare(ME, request);
        self.apply(txn)
    }

    pub(crate) fn execute(&mut self, op: WriteOp) -> Response {
        self.execute_as(SESSION, &[], op)
    }

    pub(crate) fn create_session(&mut self, session: i64) {
        assert_eq!(
            self.execute_as(session, &[], WriteOp::CreateSession { timeout: 10_000 }),
            Ok(OpResponse::SessionCreated { timeout: 10_000 })
        );
    }

    /// Executes the session expiries and container deletions that are due.
    pub(crate) fn run_timers(&mut self) -> Vec<Response> {
        let mut responses = Vec::new();
        while self.tree.deadline() <= self.now {
            for request in self.tree.due(self.now) {
                let txn = self.prepare(ME, request);
                responses.push(self.apply(txn));
            }
        }
        responses
    }

    pub(crate) fn on_session_note(
        &mut self,
        from: NodeId,
        note: SessionMessage,
    ) -> Option<SessionMessage> {
        self.tree.on_session_message(self.now, from, note)
    }

    pub(crate) fn read_as(&self, ids: &[Id], op: QueryOp) -> Response {
        self.tree.read(Query { session: SESSION, ids: ids.to_vec(), op })
    }

    pub(crate) fn read(&self, op: QueryOp) -> Response {
        self.read_as(&[], op)
    }

    pub(crate) fn stat(&self, path: &str) -> Stat {
        self.tree.stat(path).unwrap_or_else(|| panic!("{path} does not exist"))
    }

    pub(crate) fn data(&self, path: &str) -> String {
        match self.read_as(&[id("super", "")], QueryOp::GetData { path: path.into() }) {
            Ok(OpResponse::Data { data, .. }) => {
                String::from_utf8(data.unwrap_or_default().to_vec()).unwrap()
            }
            other => panic!("{path}: {other:?}"),
        }
    }

    /// Returns a copy of the tree, restored from a snapshot.
    pub(crate) fn reloaded(&mut self) -> Tree {
        let settings = self.tree.settings().clone();
        let chunks = snapshot(&mut self.tree, 100);
        Tree::restore_with(settings, &mut chunks.into_iter()).unwrap()
    }
}

/// Takes a snapshot in chunks of `budget` bytes.
pub(crate) fn snapshot(tree: &mut Tree, budget: usize) -> Vec<bytes::Bytes> {
    let mut cursor = tree.begin_snapshot();
    let mut chunks = Vec::new();
    while let Some(chunk) = tree.snapshot_chunk(&mut cursor, budget) {
        chunks.push(chunk);
    }
    tree.end_snapshot(cursor);
    chunks
}

pub(crate) fn id(scheme: &str, id: &str) -> Id {
    Id { scheme: scheme.into(), id: id.into() }
}

pub(crate) fn entry(permissions: Permissions, scheme: &str, name: &str) -> Acl {
    Acl { permissions, id: id(scheme, name) }
}

pub(crate) fn open_acl() -> Vec<Acl> {
    vec![entry(Permissions::ALL, "world", "anyone")]
}

pub(crate) fn create_as(path: &str, data: &str, mode: CreateMode) -> WriteOp {
    let op = match mode {
        CreateMode::Container => 19,
        CreateMode::Ttl { .. } => 21,
        _ => 15,
    };
    WriteOp::Create {
        path: path.into(),
        data: Some(data.to_owned().into()),
        acl: open_acl(),
        mode,
        op,
    }
}

pub(crate) fn create(path: &str, data: &str) -> WriteOp {
    create_as(path, data, CreateMode::Persistent { sequential: false })
}

pub(crate) fn ephemeral(path: &str) -> WriteOp {
    create_as(path, "", CreateMode::Ephemeral { sequential: false })
}

pub(crate) fn sequential(path: &str) -> WriteOp {
    create_as(path, "", CreateMode::Persistent { sequential: true })
}

pub(crate) fn delete(path: &str, version: i32) -> WriteOp {
    WriteOp::Delete { path: path.into(), version }
}

pub(crate) fn set(path: &str, data: &str, version: i32) -> WriteOp {
    WriteOp::SetData { path: path.into(), data: Some(data.to_owned().into()), version }
}

pub(crate) fn set_acl(path: &str, acl: Vec<Acl>, version: i32) -> WriteOp {
    WriteOp::SetAcl { path: path.into(), acl, version }
}

pub(crate) fn check(path: &str, version: i32) -> WriteOp {
    WriteOp::Check { path: path.into(), version }
}

/// Extracts the path from a create response.
pub(crate) fn created(response: Response) -> String {
    match response {
        Ok(OpResponse::Created { path, .. }) => path,
        other => panic!("expected Created, got {other:?}"),
    }
}
