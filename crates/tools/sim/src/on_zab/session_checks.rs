//! Checks the replies and events that the session clients receive.
//!
//! - Replies arrive in request order. Requests sent after a session has ended get none.
//! - No request is rejected due to overload. A pipelined write is applied only if its predecessors were, even if the client sees
//!   no reply.
//! - The zxid in replies never decreases, whichever server the client uses.
//! - An event precedes every reply with its zxid and every read that reflects the change, even if the client has switched servers
//!   and restored its watch.
//! - A register read returns the state at the reply's zxid.
//! - A client reads its own writes: its nodes have the versions that it wrote, and its ephemeral nodes last as long as its
//!   session.

use super::Zab;
use super::checked_tree::ZooKeeperStack;
use super::server_changes::is_refusal;
use super::session_clients::{PendingRequest, SessionClient, SessionOperation, predecessor};
use crate::invariant::Invariant;
use crate::world::World;
use bytes::Bytes;
use consensus::Position;
use znodes::{ErrorCode, Event, MultiOpResult, OpResponse as TreeAnswer};
use zookeeper_wire::client::{ConnectResponse, FRAME_LIMIT, FrameFromServer, ReplyBody, decode, frame};

/// A violation: the invariant and a description.
type CheckError = (Invariant, String);

impl World<Zab<ZooKeeperStack>> {
    /// Processes the frames in a client's inbox.
    pub(super) fn read(&mut self, client: usize) {
        while let Some(connection) = &mut self.clients.session_clients[client].connection {
            let next = frame(&mut connection.inbox, FRAME_LIMIT);
            let Some(frame) = next.expect("the server sends valid frames") else { return };
            if connection.is_open {
                self.on_frame(client, &frame);
            } else {
                self.on_connect_response(client, &frame);
            }
        }
    }

    /// Checks that, when a transaction touches a node of a burst, the burst's previous persistent node exists.
    pub(super) fn check_write_order(&mut self, member: usize, events: &[Event]) {
        for event in events {
            let (Event::Node { path, .. }, Some(process)) = (event, &self.members[member].process) else { continue };
            let Some(earlier) = predecessor(path) else { continue };
            *self.clients.check_counts.get_or_default("pipelined writes") += 1;
            if process.replica.machine().tree().stat(&earlier).is_none() {
                self.violate(Invariant::WritesKeepOrder, format!("m{} has {path} without the earlier {earlier}", member + 1));
            }
        }
    }

    /// Handles the first frame from the server.
    fn on_connect_response(&mut self, client: usize, frame: &Bytes) {
        let response = ConnectResponse::decode(frame).expect("the first frame is a connect response");
        if response.session == 0 {
            // The session has expired.
            return self.reset_session(client);
        }
        let it = &mut self.clients.session_clients[client];
        it.session = response.session;
        if let Some(connection) = &mut it.connection {
            connection.is_open = true;
        }
    }

    fn on_frame(&mut self, client: usize, frame: &Bytes) {
        let it = &mut self.clients.session_clients[client];
        let op = it.pending.front().map(|pending| pending.op);
        let heard = decode(frame, |_| op).expect("the server sends valid responses");
        let (word, now) = (client as u64 ^ frame.len() as u64, self.now);
        self.trace.note(now, word << 8 | 17, || format!("client {client} receives in session {:x}: {heard:?}", it.session));
        let (what, told) = match heard {
            FrameFromServer::Event { zxid, path, .. } => ("watch events", it.on_event(zxid, &path)),
            FrameFromServer::Reply { xid, zxid, reply } => ("responses", it.on_reply(xid, zxid, reply)),
        };
        *self.clients.check_counts.get_or_default(what) += 1;
        match told {
            Ok(true) => {}
            Ok(false) => self.reset_session(client),
            Err((invariant, what)) => self.violate(invariant, format!("client {client}: {what}")),
        }
    }
}

impl SessionClient {
    /// Records the zxid of a change to the client's register when the first server applies it.
    pub(super) fn note_changes(&mut self, position: Position, events: &[Event]) {
        let zxid = position.zxid() as i64;
        let is_register = |event: &Event| matches!(event, Event::Node { path, .. } if **path == *self.register);
        if self.changes.last() < Some(&zxid) && events.iter().any(is_register) {
            self.changes.push(zxid);
        }
    }

    /// Checks that `mzxid` is the register's last change as of the reply's `zxid`.
    fn check_moment(&self, zxid: i64, written: i64) -> Result<(), CheckError> {
        let last = self.changes.iter().rfind(|&&change| change <= zxid).copied().unwrap_or(0);
        if written == last {
            return Ok(());
        }
        let what = format!("read of {} at 0x{zxid:x} returned mzxid 0x{written:x}, expected 0x{last:x}", self.register);
        Err((Invariant::ReadsMatchTheirZxid, what))
    }

    /// Checks a watch event. Returns whether the session is still open.
    fn on_event(&mut self, zxid: i64, path: &str) -> Result<bool, CheckError> {
        let told = self.connection.as_ref().map_or(0, |connection| connection.newest_zxid);
        // Events from before the watch was renewed have no zxid.
        if zxid > 0 && zxid <= told {
            let what = format!("event for {path} at 0x{zxid:x} arrived after a reply at 0x{told:x}");
            return Err((Invariant::WatchesComeFirst, what));
        }
        self.watches &= path != self.register;
        Ok(true)
    }

    /// Checks a reply. Returns whether the session is still open.
    fn on_reply(&mut self, xid: i32, zxid: i64, reply: Result<ReplyBody, i32>) -> Result<bool, CheckError> {
        let pending = self.pending.pop_front().filter(|pending| pending.xid == xid);
        let Some(PendingRequest { operation, .. }) = pending else {
            let what = format!("reply to request {xid} arrived out of order, before {:?}", self.pending.front());
            return Err((Invariant::AnswersSurvive, what));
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
                let what = format!("zxid regressed from 0x{:x} to 0x{zxid:x}", self.seen_zxid);
                return Err((Invariant::ReadsNeverGoBack, what));
            }
            self.seen_zxid = zxid;
        }
        if let (SessionOperation::ReadRegister { .. }, Ok(ReplyBody::Answer(TreeAnswer::Data { stat, .. }))) = (operation, &reply)
        {
            self.check_moment(zxid, stat.mzxid)?;
        }
        self.check_reply(operation, reply)
    }

    fn check_reply(&mut self, operation: SessionOperation, reply: Result<ReplyBody, i32>) -> Result<bool, CheckError> {
        let answer = match reply {
            Ok(ReplyBody::Answer(answer)) => Some(answer),
            Ok(_) => None,
            Err(code) if ends_session(code) => return Ok(false),
            Err(code) if code == ErrorCode::ThrottledOp.number() => {
                return Err((Invariant::WritesKeepOrder, format!("{operation:?} was rejected due to overload")));
            }
            Err(_) if matches!(operation, SessionOperation::CreateAndForget { .. }) => return Ok(true),
            Err(code) if matches!(operation, SessionOperation::Reconfigure(_)) && is_refusal(code) => return Ok(true),
            Err(code) => return Err(self.unexpected_answer(operation, &code)),
        };
        match (operation, answer) {
            (SessionOperation::Ping | SessionOperation::SetWatches, None)
            | (SessionOperation::Sync, Some(TreeAnswer::Synced { .. }))
            | (SessionOperation::CreateAndForget { .. }, Some(_))
            | (SessionOperation::Reconfigure(_), Some(TreeAnswer::Data { .. })) => {}
            (SessionOperation::CloseSession, Some(TreeAnswer::SessionClosed)) => return Ok(false),
            (SessionOperation::Create { ephemeral }, Some(TreeAnswer::Created { path, stat })) if stat.version == 0 => {
                self.nodes.push((path, 0, ephemeral));
            }
            (SessionOperation::Set(which), Some(TreeAnswer::Stat(stat))) if stat.version == self.nodes[which].1 + 1 => {
                self.nodes[which].1 += 1;
            }
            (SessionOperation::CheckAndSet(which), Some(TreeAnswer::Multi(answers))) if answers.iter().all(is_done) => {
                self.nodes[which].1 += 1
            }
            (SessionOperation::CheckAndSet(_), Some(TreeAnswer::Multi(answers))) if answers.iter().any(op_ends_session) => {
                return Ok(false);
            }
            (SessionOperation::Delete(which), Some(TreeAnswer::Deleted)) => drop(self.nodes.swap_remove(which)),
            (SessionOperation::Read(which), Some(TreeAnswer::Data { stat, .. }))
                if stat.version == self.nodes[which].1 && (stat.ephemeral_owner == self.session) == self.nodes[which].2 => {}
            (SessionOperation::ReadRegister { watch }, Some(TreeAnswer::Data { stat, .. })) => {
                return self.on_register_read(watch, stat.version);
            }
            (operation, answer) => return Err(self.unexpected_answer(operation, &answer)),
        }
        Ok(true)
    }

    /// Checks a read of the client's register.
    fn on_register_read(&mut self, watch: bool, version: i32) -> Result<bool, CheckError> {
        let known = self.version;
        let found = || format!("read version {version} of {} after version {known}", self.register);
        if version < known {
            return Err((Invariant::ReadsNeverGoBack, found()));
        }
        if version > known && self.watches {
            return Err((Invariant::WatchesComeFirst, found() + " without a watch event"));
        }
        self.version = version;
        self.watches |= watch;
        Ok(true)
    }

    fn unexpected_answer(&self, operation: SessionOperation, told: &dyn std::fmt::Debug) -> CheckError {
        let what = format!("unexpected reply {told:?} to {operation:?} in session {:x} with nodes {:?}", self.session, self.nodes);
        (Invariant::AnswersSurvive, what)
    }
}

fn is_done(answer: &MultiOpResult) -> bool {
    matches!(answer, MultiOpResult::Done { .. })
}

/// Whether the session has expired, or has moved to another server.
fn ends_session(code: i32) -> bool {
    [ErrorCode::SessionExpired, ErrorCode::SessionMoved].map(ErrorCode::number).contains(&code)
}

fn op_ends_session(answer: &MultiOpResult) -> bool {
    matches!(answer, MultiOpResult::Failed { code } if ends_session(*code))
}
