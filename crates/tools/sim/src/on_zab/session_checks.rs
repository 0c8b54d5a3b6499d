//! Checks the replies and events that the session clients receive.
//!
//! - Replies arrive in request order. Requests sent after a session has ended get none.
//! - A reply belongs to its own request, even if an earlier connection has used the same xid.
//! - No request is rejected due to overload. A pipelined write is applied only if its predecessors
//!   were, even if the client sees no reply.
//! - The zxid in replies never decreases, whichever server the client uses.
//! - An event precedes every reply with its zxid and every read that reflects the change, even if
//!   the client has switched servers and restored its watch.
//! - A register read returns the state at the reply's zxid.
//! - A client reads its own writes: its nodes have the versions that it wrote, and its ephemeral
//!   nodes last as long as its session.

use super::checked_tree::ZooKeeperStack;
use super::server_changes::is_rejection;
use super::session_clients::{
    PendingRequest, SessionClient, SessionClientsAndPorts, SessionOperation, predecessor,
};
use super::{Zab, impatient_clients, session_clients, session_safety};
use crate::members::Members;
use crate::world::World;
use bytes::Bytes;
use checker::{Invariant, SharedChecker, ZabRules};
use consensus::Position;
use znodes::{ErrorCode, Event, MultiOpResult, OpResponse};
use zookeeper_wire::client::{
    ConnectResponse, FRAME_LIMIT, FrameFromServer, ReplyBody, decode, frame,
};

/// A violation: the invariant and a description.
pub(super) type CheckError = (Invariant, String);

/// Processes the frames in a client's inbox.
pub(super) fn read_frames(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    while let Some(connection) = &mut world.clients.session_clients[client].connection {
        let next = frame(&mut connection.inbox, FRAME_LIMIT);
        let Some(frame) = next.expect("the server sends valid frames") else { return };
        if connection.is_open {
            on_frame(world, client, &frame);
        } else {
            on_connect_response(world, client, &frame);
        }
    }
}

/// Handles the first frame from the server.
fn on_connect_response(world: &mut World<Zab<ZooKeeperStack>>, client: usize, frame: &Bytes) {
    let response = ConnectResponse::decode(frame).expect("the first frame is a connect response");
    if response.session == 0 {
        // The session has expired.
        return session_clients::reset_session(world, client);
    }
    world.clients.check_session_opened(&world.checker, client, &response);
    let session_client = &mut world.clients.session_clients[client];
    session_client.session = response.session;
    if let Some(connection) = &mut session_client.connection {
        connection.is_open = true;
    }
    if session_client.is_impatient {
        impatient_clients::on_connected(world, client);
    }
}

fn on_frame(world: &mut World<Zab<ZooKeeperStack>>, client: usize, frame: &Bytes) {
    world.clients.record_register_changes(&world.checker);
    let session_client = &mut world.clients.session_clients[client];
    let op = session_client.pending.front().map(|pending| pending.op);
    let decoded = decode(frame, |_| op).expect("the server sends valid responses");
    let hash_input = client as u64 ^ frame.len() as u64;
    let now = world.time.now();
    world.trace.record(now, hash_input << 8 | 17, || {
        format!("client {client} receives in session {:x}: {decoded:?}", session_client.session)
    });
    if let FrameFromServer::Reply { zxid: zxid @ 1.., .. } = decoded {
        session_safety::settle_writes_at_same_server(
            &mut world.clients,
            &world.members,
            client,
            zxid,
        );
    }
    let session_client = &mut world.clients.session_clients[client];
    let modeled = session_client.tree_client.is_some().then(|| decoded.clone());
    let (detail, result) = match decoded {
        FrameFromServer::Event { zxid, path, .. } => {
            ("watch events", session_client.on_event(zxid, &path))
        }
        FrameFromServer::Reply { xid, zxid, reply } => {
            ("responses", session_client.on_reply(xid, zxid, reply))
        }
    };
    *world.clients.check_counts.get_or_default(detail) += 1;
    let result = result.and_then(|is_open| {
        modeled
            .map_or(Ok(()), |frame| {
                world.clients.check_tree_frame(&world.checker, &world.plan, client, frame)
            })
            .map(|()| is_open)
    });
    match result {
        Ok(true) => {}
        Ok(false) => session_clients::reset_session(world, client),
        Err((invariant, detail)) => world.violate(invariant, format!("client {client}: {detail}")),
    }
}

impl SessionClient {
    /// Checks that `mzxid` is the register's last change as of the reply's `zxid`.
    fn check_read_zxid(&self, zxid: i64, mzxid: i64) -> Result<(), CheckError> {
        let last = self.changes.iter().rfind(|&&change| change <= zxid).copied().unwrap_or(0);
        if mzxid == last {
            return Ok(());
        }
        let detail = format!(
            "read of {} at 0x{zxid:x} returned mzxid 0x{mzxid:x}, expected 0x{last:x}",
            self.register
        );
        Err((Invariant::ReadsMatchTheirZxid, detail))
    }

    /// Checks a watch event. Returns whether the session is still open.
    fn on_event(&mut self, zxid: i64, path: &str) -> Result<bool, CheckError> {
        let last_reply_zxid =
            self.connection.as_ref().map_or(0, |connection| connection.newest_zxid);
        // Events from before the watch was renewed have no zxid.
        if zxid > 0 && zxid <= last_reply_zxid {
            let detail = format!(
                "event for {path} at 0x{zxid:x} arrived after a reply at 0x{last_reply_zxid:x}"
            );
            return Err((Invariant::WatchesPrecedeReplies, detail));
        }
        // A later change must not hide that an earlier one was missed.
        if let Some(since) =
            self.connection.as_mut().and_then(|connection| connection.watched_since.take())
            && let Some(missed) =
                self.changes.iter().find(|&&change| since < change && change < zxid)
        {
            let detail = format!(
                "watch on {path} missed the change at 0x{missed:x}, and fired at 0x{zxid:x}"
            );
            return Err((Invariant::WatchesPrecedeReplies, detail));
        }
        self.watch_armed &= path != self.register;
        Ok(true)
    }

    /// Checks a reply. Returns whether the session is still open.
    fn on_reply(
        &mut self,
        xid: i32,
        zxid: i64,
        reply: Result<ReplyBody, i32>,
    ) -> Result<bool, CheckError> {
        let pending = self.pending.pop_front().filter(|pending| pending.xid == xid);
        let Some(PendingRequest { operation, .. }) = pending else {
            let detail = format!(
                "reply to request {xid} arrived out of order, before {:?}",
                self.pending.front()
            );
            return Err((Invariant::ResponsesAreDurable, detail));
        };
        if zxid > 0 {
            self.last_zxid = zxid;
        }
        if let Some(connection) = &mut self.connection {
            connection.newest_zxid = connection.newest_zxid.max(zxid);
        }
        // Index 0 marks the start of an epoch, not a transaction. Only leaders report it.
        if Position::from_zxid(zxid as u64).index > 0 {
            if zxid < self.seen_zxid {
                let detail = format!("zxid regressed from 0x{:x} to 0x{zxid:x}", self.seen_zxid);
                return Err((Invariant::MonotonicReads, detail));
            }
            self.seen_zxid = zxid;
        }
        if let (
            SessionOperation::ReadRegister { watch },
            Ok(ReplyBody::Response(OpResponse::Data { stat, .. })),
        ) = (operation, &reply)
        {
            self.check_read_zxid(zxid, stat.mzxid)?;
            if let Some(connection) = self.connection.as_mut()
                && watch
            {
                connection.watched_since.get_or_insert(zxid);
            }
        }
        if reply.is_ok()
            && matches!(
                operation,
                SessionOperation::Create { .. }
                    | SessionOperation::Set(_)
                    | SessionOperation::Delete(_)
                    | SessionOperation::Sync
            )
        {
            for write in &mut self.abandoned_writes {
                write.settled_at.get_or_insert(zxid);
            }
        }
        self.check_reply(operation, reply)
    }

    fn check_reply(
        &mut self,
        operation: SessionOperation,
        reply: Result<ReplyBody, i32>,
    ) -> Result<bool, CheckError> {
        let response = match reply {
            Ok(ReplyBody::Response(response)) => Some(response),
            Ok(_) => None,
            Err(code) if ends_session(code) => return Ok(false),
            Err(code) if code == ErrorCode::ThrottledOp.number() => {
                return Err((
                    Invariant::FifoClientOrder,
                    format!("{operation:?} was rejected due to overload"),
                ));
            }
            Err(code)
                if self.lacks_ephemerals && code == ErrorCode::EphemeralOnLocalSession.number() =>
            {
                return Ok(true);
            }
            Err(_)
                if matches!(
                    operation,
                    SessionOperation::CreateAndForget { .. }
                        | SessionOperation::Modeled
                        | SessionOperation::Bulk
                ) =>
            {
                return Ok(true);
            }
            Err(code)
                if matches!(operation, SessionOperation::Reconfigure(_)) && is_rejection(code) =>
            {
                return Ok(true);
            }
            Err(code) => return Err(self.unexpected_reply(operation, &code)),
        };
        match (operation, response) {
            (SessionOperation::Ping | SessionOperation::SetWatches, None)
            | (SessionOperation::Modeled | SessionOperation::Bulk, _)
            | (SessionOperation::Sync, Some(OpResponse::Synced { .. }))
            | (SessionOperation::CreateAndForget { .. }, Some(_))
            | (SessionOperation::Reconfigure(_), Some(OpResponse::Data { .. })) => {}
            (SessionOperation::CloseSession, Some(OpResponse::SessionClosed)) => return Ok(false),
            (SessionOperation::Create { ephemeral }, Some(OpResponse::Created { path, stat }))
                if stat.version == 0 && path.starts_with(&self.created_path) =>
            {
                self.nodes.push((path, 0, ephemeral));
            }
            (SessionOperation::Set(index), Some(OpResponse::Stat(stat)))
                if stat.version == self.nodes[index].1 + 1 =>
            {
                self.nodes[index].1 += 1;
            }
            (SessionOperation::CheckAndSet(index), Some(OpResponse::Multi(responses)))
                if responses.iter().all(is_done) =>
            {
                self.nodes[index].1 += 1
            }
            (SessionOperation::CheckAndSet(_), Some(OpResponse::Multi(responses)))
                if responses.iter().any(op_ends_session) =>
            {
                return Ok(false);
            }
            (SessionOperation::Delete(index), Some(OpResponse::Deleted)) => {
                drop(self.nodes.swap_remove(index))
            }
            (SessionOperation::Read(index), Some(OpResponse::Data { stat, .. }))
                if stat.version == self.nodes[index].1
                    && (stat.ephemeral_owner == self.session) == self.nodes[index].2 => {}
            (SessionOperation::ReadRegister { watch }, Some(OpResponse::Data { stat, .. })) => {
                return self.on_register_read(watch, stat.version);
            }
            (operation, response) => return Err(self.unexpected_reply(operation, &response)),
        }
        Ok(true)
    }

    /// Checks a read of the client's register.
    fn on_register_read(&mut self, watch: bool, version: i32) -> Result<bool, CheckError> {
        let known = self.version;
        let describe =
            || format!("read version {version} of {} after version {known}", self.register);
        if version < known {
            return Err((Invariant::MonotonicReads, describe()));
        }
        if version > known && self.watch_armed {
            return Err((Invariant::WatchesPrecedeReplies, describe() + " without a watch event"));
        }
        self.version = version;
        self.watch_armed |= watch;
        Ok(true)
    }

    fn unexpected_reply(
        &self,
        operation: SessionOperation,
        reply: &dyn std::fmt::Debug,
    ) -> CheckError {
        let detail = format!(
            "unexpected reply {reply:?} to {operation:?} in session {:x} with nodes {:?}",
            self.session, self.nodes
        );
        (Invariant::ResponsesAreDurable, detail)
    }
}

fn is_done(response: &MultiOpResult) -> bool {
    matches!(response, MultiOpResult::Done { .. })
}

/// Whether the session has expired, or has moved to another server.
pub(super) fn ends_session(code: i32) -> bool {
    [ErrorCode::SessionExpired, ErrorCode::SessionMoved].map(ErrorCode::number).contains(&code)
}

fn op_ends_session(response: &MultiOpResult) -> bool {
    matches!(response, MultiOpResult::Failed { code } if ends_session(*code))
}

impl SessionClientsAndPorts {
    /// Checks that, when a transaction touches a node of a burst, the burst's previous persistent
    /// node exists.
    pub(super) fn check_write_order(
        &mut self,
        members: &Members<Zab<ZooKeeperStack>>,
        checker: &SharedChecker<ZabRules>,
        member: usize,
        events: &[Event],
    ) {
        for event in events {
            let (Event::Node { path, .. }, Some(process)) = (event, &members[member].process)
            else {
                continue;
            };
            let Some(earlier) = predecessor(path) else { continue };
            *self.check_counts.get_or_default("pipelined writes") += 1;
            if process.replica.machine().tree().stat(&earlier).is_none() {
                checker.violate(
                    Invariant::FifoClientOrder,
                    format!("m{} has {path} without the earlier {earlier}", member + 1),
                );
            }
        }
    }

    /// Records the committed changes to the clients' registers. Tree events would miss those that a
    /// server applies with a snapshot.
    fn record_register_changes(&mut self, checker: &SharedChecker<ZabRules>) {
        let checker = checker.borrow();
        let mut history = self.tree_history.borrow_mut();
        let last = checker.committed.last().map_or(Position::ZERO, |last| last.position);
        while let Some(entry) =
            history.pending_set_data.first_entry().filter(|entry| *entry.key() <= last)
        {
            let (position, path) = entry.remove_entry();
            if checker.is_committed(position) {
                for client in
                    self.session_clients.iter_mut().filter(|client| client.register == path)
                {
                    client.changes.push(position.zxid() as i64);
                }
            }
        }
    }
}
