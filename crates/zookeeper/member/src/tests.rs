//! Test harness that runs connections against a tree, without sockets.

mod activity;
mod audit;
mod backlogs;
mod costs;
mod disconnects;
mod elections;
mod hostile;
mod local;
mod logins;
mod overload;
mod overtaking;
mod pacing;
mod reconnects;
mod relays;
mod requests;
mod sessions;
mod traces;
mod watches;

use crate::connection::ConnectionStage;
use crate::view::ReplyBytesThisStep;
use crate::{
    ConnectionId, Connections, PublishedUpdate, ReadPermit, SendResult, ServerView, Settings,
    Sockets,
};
use bytes::{Bytes, BytesMut};
use consensus::{Instant, NodeId, Position, Role, SessionMessage, StateMachine, WallTime};
use replica::{RequestResult, RequestToken};
use std::borrow::ToOwned;
use std::collections::HashMap;
use std::string::String;
use std::time::Duration;
use std::{format, vec, vec::Vec};
use znodes::{Acl, ClientWriteRequest, Event, Id, Permissions, QueryOp, Tree, WriteOp};
use zookeeper_wire::client::{
    ConnectRequest, ConnectResponse, FrameFromServer, ReplyBody, RequestWithHeader, decode, frame,
};

const ME: NodeId = NodeId(1);

/// Sockets that accept nothing. Tests read the output from the connection's buffer.
struct BlockedSockets;

impl Sockets for BlockedSockets {
    fn send(&mut self, _: ConnectionId, _: &mut BytesMut, _: Option<ReadPermit>) -> SendResult {
        SendResult::Partial
    }

    fn update(&mut self, _: PublishedUpdate) {}

    fn hang_up(&mut self, _: ConnectionId, _: Instant) {}

    fn resume_reading(&mut self, _: ConnectionId, _: bool) {}
}

/// A leader and its clients.
struct Harness {
    connections: Connections,
    tree: Tree,
    now: Instant,
    epoch: u64,
    unapplied_entries: usize,
    role: Role,
    leader_epoch_start: Position,
    has_legacy_leader: bool,
    /// Move records that the leader has queued.
    move_records: Vec<ClientWriteRequest>,
    /// Writes that were pending when the leader was lost.
    in_doubt: Vec<(RequestToken, ClientWriteRequest)>,
    serving: bool,
    read_only: bool,
    /// Opcode by xid, for each client.
    operations: HashMap<ConnectionId, HashMap<i32, i32>>,
    /// If set, used instead of `BlockedSockets`.
    relays: Option<relays::Relays>,
}

impl Harness {
    fn new() -> Harness {
        Harness::with(|_| {})
    }

    fn with(configure: impl FnOnce(&mut Settings)) -> Harness {
        let mut settings = Settings {
            frame_bytes_max: zookeeper_wire::client::FRAME_LIMIT,
            reconfig_enabled: false,
            outstanding_max: 1000,
            window_bytes: 32 << 20,
            election_hold: Duration::ZERO,
            session_hold_max: Duration::ZERO,
            session_leases: false,
            connections_max: 1 << 20,
            connections_per_address_max: 60,
            logins: crate::LoginSettings::default(),
            tree: znodes::Settings { me: ME, ..znodes::Settings::default() },
        };
        configure(&mut settings);
        let mut tree = Tree::new(settings.tree.clone());
        tree.lead(Instant::ZERO);
        Harness {
            connections: Connections::new(
                settings,
                zookeeper_wire::session::first_id(ME.0, 1),
                RequestToken(1),
            ),
            tree,
            now: Instant::from_nanos(1),
            epoch: 1,
            unapplied_entries: 0,
            role: Role::Leader,
            leader_epoch_start: Position::ZERO,
            has_legacy_leader: false,
            move_records: Vec::new(),
            in_doubt: Vec::new(),
            serving: true,
            read_only: false,
            operations: HashMap::new(),
            relays: None,
        }
    }

    fn take_touches(&mut self) -> Vec<crate::SessionTouch> {
        self.connections.sessions.take_touches(&mut self.connections.table)
    }

    fn with_view<T>(&mut self, action: impl FnOnce(&mut Connections, &ServerView<'_>) -> T) -> T {
        let zxid = self.tree.applied().zxid() as i64;
        let view = ServerView {
            tree: &self.tree,
            zxid,
            zxid_max: zxid,
            leader_epoch_start: self.leader_epoch_start,
            epoch: self.epoch,
            unapplied_entries: self.unapplied_entries,
            role: self.role,
            now: self.now,
            serving: self.serving,
            read_only: self.read_only,
            work: ReplyBytesThisStep::default(),
        };
        let result = action(&mut self.connections, &view);
        match &mut self.relays {
            Some(relays) => self.connections.flush(relays),
            None => self.connections.flush(&mut BlockedSockets),
        }
        result
    }

    /// Connects a client with a persistent watch.
    fn watcher(&mut self, path: &str, mode: znodes::AddMode) -> ConnectionId {
        let id = self.client();
        let request = zookeeper_wire::client::RequestBody::AddWatch { path: path.to_owned(), mode };
        self.call(
            id,
            &RequestWithHeader { xid: 1, op: zookeeper_wire::opcode::ADD_WATCH, request },
        );
        self.output(id);
        id
    }

    /// Connects a new client.
    fn connect(&mut self) -> ConnectionId {
        self.connect_from("127.0.0.1:40000").expect("below the connection limit")
    }

    fn connect_from(&mut self, address: &str) -> Option<ConnectionId> {
        self.connections.connect(
            address.parse().expect("valid address"),
            self.now,
            WallTime::default(),
        )
    }

    /// Removes the connection and closes its socket.
    fn disconnect(&mut self, id: ConnectionId) {
        let address = self.connections.table.get(id).expect("connection exists").address;
        self.connections.remove(id);
        self.connections.on_socket_closed(address);
    }

    fn send(&mut self, id: ConnectionId, bytes: &[u8]) {
        let forwarded = self.relays.as_mut().map(|relays| relays.forward(id, self.now, bytes));
        let forwarded = forwarded.map(|(bytes, writes)| {
            self.connections.add_decoded(id, writes);
            bytes
        });
        let bytes = forwarded.as_deref().unwrap_or(bytes);
        if forwarded.is_none() || !bytes.is_empty() {
            self.with_view(|connections, view| connections.receive(view, id, bytes));
        }
    }

    /// Sends a request without waiting for the reply.
    fn call(&mut self, id: ConnectionId, call: &RequestWithHeader) {
        self.operations.entry(id).or_default().insert(call.xid, call.op);
        let mut bytes = BytesMut::new();
        call.encode(&mut bytes);
        self.send(id, &bytes);
    }

    /// Runs one iteration: applies the requests, then sends watch events and replies.
    fn run_iteration(&mut self) {
        self.deliver_notes();
        let mut requests = self.connections.take_requests();
        if let Some(tokens) = requests.resubmitted {
            let (again, rejected): (Vec<_>, _) =
                self.in_doubt.drain(..).partition(|(token, _)| tokens.contains(token));
            requests.writes.splice(..0, again);
            for (token, _) in rejected {
                self.connections
                    .on_response(token, RequestResult::Rejected(replica::Rejection::LeaderChanged));
            }
        }
        for (token, request) in requests.writes {
            let (position, response) = self.apply(request);
            self.connections.on_response(token, RequestResult::Applied(position, response));
        }
        for record in core::mem::take(&mut self.move_records) {
            let _ = self.apply(record);
        }
        for (token, query) in requests.queries {
            let outcome = RequestResult::Read(self.tree.applied(), self.tree.read(query));
            self.connections.on_response(token, outcome);
        }
        self.finish_iteration();
    }

    fn deliver_notes(&mut self) {
        for note in core::mem::take(&mut self.connections.submissions.queued.notes) {
            if let SessionMessage::Revalidate { session, timeout: ..0 } = note
                && !self.has_legacy_leader
            {
                self.connections.on_session(SessionMessage::Revalidated { session, valid: true });
            } else if let Some(note) = self.tree.on_session_message(self.now, ME, note) {
                self.move_records.extend(self.tree.take_session_request());
                self.connections.on_session(note);
            }
        }
    }

    fn finish_iteration(&mut self) {
        self.with_view(|connections, view| connections.finish_iteration(view));
    }

    /// Applies a write as if it came from a client of another server.
    fn apply(&mut self, request: ClientWriteRequest) -> (Position, znodes::Response) {
        self.apply_from(ME, request)
    }

    fn apply_from(
        &mut self,
        from: NodeId,
        request: ClientWriteRequest,
    ) -> (Position, znodes::Response) {
        let applied = self.tree.applied();
        let position = Position::new(1, applied.index + 1);
        let txn = self.tree.prepare(position, WallTime(Duration::from_secs(1)), from, request);
        let entry = consensus::Entry {
            position,
            kind: consensus::EntryKind::Command,
            data: zookeeper_wire::txn::encode(&txn),
        };
        loop {
            let mut entries = vec![entry.clone()];
            self.connections.defer_entries(&mut entries);
            if !entries.is_empty() {
                break;
            }
            if self.connections.pacing.has_waiting_entries() {
                self.now = self.connections.pacing.deadline();
            }
            self.finish_iteration();
            self.connections.submissions.queued.entries.clear();
            self.connections.submissions.overtaking.take_deferred();
        }

        self.connections.submissions.window.on_committed(core::slice::from_ref(&entry), self.now);
        self.connections.track_ownership(&[entry]);
        let mut events: Vec<Event> = Vec::new();
        let response = self.tree.apply(position, txn, &mut events);
        self.connections.on_applied(position, events);
        (position, response)
    }

    fn output(&mut self, id: ConnectionId) -> BytesMut {
        if let Some(relays) = &mut self.relays {
            return relays.output(id);
        }
        let Some(connection) = self.connections.table.get_mut(id) else { return BytesMut::new() };
        connection.is_socket_full = false;
        connection.output_len_max = 0;
        let mut output = core::mem::take(&mut connection.output);
        while !connection.backlog.is_empty() {
            let mut delivery = crate::backlog::Delivery {
                settings: self.tree.settings(),
                counters: &mut self.connections.counters,
                work: &ReplyBytesThisStep::default(),
            };
            connection.fill_output(16 << 10, &mut delivery);
            output.extend_from_slice(&core::mem::take(&mut connection.output));
        }
        output
    }

    fn frames(&mut self, id: ConnectionId) -> Vec<Bytes> {
        let mut output = self.output(id);
        let frames =
            std::iter::from_fn(|| frame(&mut output, usize::MAX >> 1).expect("valid frame"))
                .collect();
        assert!(output.is_empty(), "output ends with a partial frame");
        frames
    }

    /// The messages sent to a client since the last call.
    fn receive(&mut self, id: ConnectionId) -> Vec<FrameFromServer> {
        let frames = self.frames(id);
        let operations = self.operations.entry(id).or_default();
        frames
            .iter()
            .map(|frame| decode(frame, |xid| operations.get(&xid).copied()).expect("valid reply"))
            .collect()
    }

    /// Like `receive`, but returns a short description of each message.
    fn received(&mut self, id: ConnectionId) -> Vec<String> {
        self.receive(id).iter().map(describe).collect()
    }

    fn is_closed(&self, id: ConnectionId) -> bool {
        self.connections
            .table
            .get(id)
            .is_none_or(|connection| connection.stage == ConnectionStage::Closing)
    }

    /// Connects a client and creates its session.
    fn client(&mut self) -> ConnectionId {
        let id = self.connect();
        self.send(id, &connect_request(0, Bytes::from_static(&[0; 16]), 0));
        self.run_iteration();
        let connect_response = self.connect_response(id);
        assert!(
            connect_response.session != 0 && connect_response.timeout > 0,
            "{connect_response:?}"
        );
        id
    }

    fn connect_response(&mut self, id: ConnectionId) -> ConnectResponse {
        let frames = self.frames(id);
        assert_eq!(frames.len(), 1, "expected one connect response");
        ConnectResponse::decode(&frames[0]).expect("valid connect response")
    }
}

fn connect_request(session: i64, password: Bytes, last_zxid_seen: i64) -> BytesMut {
    let mut bytes = BytesMut::new();
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen,
        timeout: 10_000,
        session,
        password,
        read_only: Some(false),
    };
    request.encode(&mut bytes);
    bytes
}

fn create(path: &str, data: &'static str) -> WriteOp {
    WriteOp::Create {
        path: path.to_owned(),
        data: Some(Bytes::from_static(data.as_bytes())),
        acl: open_acl(),
        mode: znodes::CreateMode::Persistent { sequential: false },
        op: zookeeper_wire::opcode::CREATE,
    }
}

fn open_acl() -> Vec<Acl> {
    vec![Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: "world".to_owned(), id: "anyone".to_owned() },
    }]
}

fn set(path: &str, data: &'static str) -> WriteOp {
    WriteOp::SetData {
        path: path.to_owned(),
        data: Some(Bytes::from_static(data.as_bytes())),
        version: -1,
    }
}

fn set_zeros(path: &str, bytes: usize) -> WriteOp {
    WriteOp::SetData { path: path.to_owned(), data: Some(vec![0; bytes].into()), version: -1 }
}

fn get(path: &str) -> QueryOp {
    QueryOp::GetData { path: path.to_owned() }
}

fn describe(incoming: &FrameFromServer) -> String {
    match incoming {
        FrameFromServer::Event { event, path, .. } => format!("event {event:?} {path}"),
        FrameFromServer::Reply { xid, reply, .. } => match reply {
            Ok(ReplyBody::Response(znodes::OpResponse::Data { data, .. })) => {
                format!("{xid} {}", String::from_utf8_lossy(data.as_deref().unwrap_or_default()))
            }
            Ok(_) => format!("{xid} ok"),
            Err(code) => format!("{xid} error {code}"),
        },
    }
}
