//! Follows requests from their arrival until the socket accepts their reply, for the slow request
//! log.
//!
//! ```text
//!   write, sync ──▶ RequestAwaitingReplica ──▶ replied ──▶ finish_traces ──▶ the driver, if slow
//!   read ──────────────────────────────────────▶  ▲              │ the socket is full
//!                                                 └── send ── unsent
//! ```
//!
//! Traces are recycled, so a fast request allocates nothing. Of a connection's small, fast reads in
//! one step, only the first is traced. Reads that a relay serves never wait, and are not traced.

mod arrivals;
mod describe;

pub use describe::operation_name;

use crate::audit::authenticated_users;
use crate::connection::{Connection, ConnectionStage, WaitingRequest};
use crate::reply::ReplyTarget;
use crate::request::decode_request;
use crate::submissions::Submissions;
use crate::table::ConnectionTable;
use crate::{ConnectionId, Outcome, Settings};
use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use arrivals::Arrivals;
use consensus::{Instant, Position};
use core::net::SocketAddr;
use core::time::Duration;
use znodes::{MultiOpResult, OpResponse, WriteOp};
use zookeeper_wire::client::RequestWithHeader;
use zookeeper_wire::opcode;

/// Maximum number of traces kept for reuse.
const SPARE_TRACES_MAX: usize = 2048;
/// Maximum number of a connection's unsent replies, or abandoned reads and frames, that are traced.
const CONNECTION_TRACES_MAX: usize = 16;
/// Size from which a reply is always traced.
const LARGE_REPLY_BYTES: usize = 32 << 10;

/// The course of one request. It contains neither node data nor credentials.
#[derive(Clone, Debug)]
pub struct RequestTrace {
    /// The opcode.
    pub op: i32,
    /// The first path in the request, truncated. Empty if there is none.
    pub path: String,
    /// The client's address.
    pub address: SocketAddr,
    /// The session id.
    pub session: i64,
    /// The comma-separated names under which the client has authenticated.
    pub users: String,
    /// The time at which the request was read from the socket.
    pub arrived_at: Instant,
    /// The time at which it was executed or submitted to the replica, if ever.
    pub started_at: Option<Instant>,
    /// The time at which its reply was ready.
    pub replied_at: Option<Instant>,
    /// Whether it needed the leader.
    pub is_replicated: bool,
    /// The transaction of a write.
    pub position: Option<Position>,
    /// ZooKeeper's error code, or 0 for success. `None` if the request has no known result.
    pub code: Option<i32>,
    /// Whether the connection closed before the reply was sent.
    pub is_abandoned: bool,
    connection: ConnectionId,
    /// The offset of the reply's end in the connection's output stream.
    reply_end: u64,
    admin_action: Option<String>,
}

/// Boxed, so that the tables that hold it stay compact.
pub(crate) type Trace = Box<RequestTrace>;

#[derive(Default)]
pub(crate) struct Tracer {
    /// `None` disables the tracing of all but administrative writes.
    slow_threshold: Option<Duration>,
    replied: Vec<Trace>,
    spare: Vec<Trace>,
    admin_writes: Vec<(String, RequestTrace)>,
    /// The number of finished requests, including those without a trace.
    pub(crate) requests: u64,
    latency: Duration,
    /// The arrival time of the frame that is being handled.
    pub(crate) frame_arrived_at: Instant,
}

#[derive(Default)]
pub(crate) struct ConnectionTraces {
    pub(crate) arrivals: Arrivals,
    /// Total bytes that the socket has accepted.
    sent_bytes: u64,
    unsent: Vec<Trace>,
    /// The user names of the connection's first `named_ids` identities. Cached, because under
    /// overload every request is slow.
    users: String,
    named_ids: usize,
}

impl Tracer {
    pub(crate) fn enable(&mut self, slow_threshold: Duration) {
        self.slow_threshold = Some(slow_threshold);
    }

    pub(crate) fn has_traces(&self) -> bool {
        !self.replied.is_empty()
    }

    /// Reports the slow ones among the requests that ended with a flush, which lasted from
    /// `flush_start` until `now`.
    pub(crate) fn finish(
        &mut self,
        table: &mut ConnectionTable,
        settings: &Settings,
        flush_start: Instant,
        now: Instant,
        mut on_slow: impl FnMut(&RequestTrace),
    ) {
        let mut replied = core::mem::take(&mut self.replied);
        for mut trace in replied.drain(..) {
            trace.replied_at.get_or_insert(flush_start);

            // A request ends only once its reply has been sent, so its trace waits with the
            // connection until then.
            if let Some(connection) = table.get_mut(trace.connection)
                && !trace.is_abandoned
                && connection.traces.sent_bytes < trace.reply_end
                && connection.traces.unsent.len() < CONNECTION_TRACES_MAX
            {
                connection.traces.unsent.push(trace);
                continue;
            }

            self.requests += 1;
            self.latency += now.since(trace.arrived_at);
            if self.is_slow(trace.arrived_at, now) {
                trace.name_users(table, settings);
                on_slow(&trace);
            }
            if self.spare.len() < SPARE_TRACES_MAX {
                self.spare.push(trace);
            }
        }
        self.replied = replied;
    }

    pub(crate) fn totals(&self) -> (u64, Duration) {
        (self.requests, self.latency)
    }

    pub(crate) fn take_admin_writes(&mut self) -> Vec<(String, RequestTrace)> {
        core::mem::take(&mut self.admin_writes)
    }

    /// Begins the trace of a write that is submitted at `now`.
    pub(crate) fn begin_write(
        &mut self,
        table: &ConnectionTable,
        id: ConnectionId,
        op: i32,
        write: &WriteOp,
        now: Instant,
    ) -> Option<Trace> {
        let admin_action = describe::admin_action(write);
        if admin_action.is_none() {
            self.slow_threshold?;
        }
        let mut trace =
            self.new_trace(table, id, op, describe::write_path(write), self.frame_arrived_at)?;
        trace.started_at = Some(now);
        trace.is_replicated = true;
        trace.admin_action = admin_action;
        Some(trace)
    }

    /// Begins the trace of a sync that is submitted at `now`.
    pub(crate) fn begin_sync(
        &mut self,
        table: &ConnectionTable,
        id: ConnectionId,
        sync: &znodes::QueryOp,
        now: Instant,
    ) -> Option<Trace> {
        self.slow_threshold?;
        let mut trace = self.new_trace(
            table,
            id,
            opcode::SYNC,
            describe::query_path(sync),
            self.frame_arrived_at,
        )?;
        trace.started_at = Some(now);
        trace.is_replicated = true;
        Some(trace)
    }

    /// Begins the trace of a request that does not need the replica.
    pub(crate) fn begin_local(
        &mut self,
        table: &ConnectionTable,
        id: ConnectionId,
        call: &RequestWithHeader,
        arrived_at: Instant,
    ) -> Option<Trace> {
        if self.slow_threshold.is_none() || call.op == opcode::PING {
            return None;
        }
        self.new_trace(table, id, call.op, describe::request_path(&call.request), arrived_at)
    }

    /// Traces a simple read that was served without waiting, and whose reply begins at
    /// `reply_start` in the output.
    pub(crate) fn on_fast_read(
        &mut self,
        table: &ConnectionTable,
        to: ReplyTarget,
        path: &str,
        reply_start: usize,
    ) {
        let ReplyTarget { id, op, received_at: now, .. } = to;
        let arrived_at = self.frame_arrived_at;
        let is_represented = self.replied.last().is_some_and(|last| last.connection == id)
            && table.output_len(id) < reply_start + LARGE_REPLY_BYTES
            && (arrived_at == now || !self.is_slow(arrived_at, now));
        if is_represented {
            self.requests += 1;
        } else if self.slow_threshold.is_some() {
            let trace = self.new_trace(table, id, op, path, arrived_at);
            self.on_local_reply(table, trace, reply_start, now);
        }
    }

    /// Records the reply that begins at `reply_start` in the output, unless the request continues
    /// in a later step.
    pub(crate) fn on_local_reply(
        &mut self,
        table: &ConnectionTable,
        trace: Option<Trace>,
        reply_start: usize,
        now: Instant,
    ) {
        let Some(mut trace) = trace else { return };
        // │ length: int │ xid: int │ zxid: long │ error: int │
        if let Some(connection) = table.get(trace.connection)
            && let Some(code) =
                connection.appended_since(reply_start).get(16..).and_then(<[u8]>::first_chunk)
        {
            trace.started_at = Some(now);
            trace.code = Some(i32::from_be_bytes(*code));
            trace.reply_end = output_end(connection);
            self.replied.push(trace);
        }
    }

    /// Records that a request has ended, and that its reply, if any, is the last one in the output.
    pub(crate) fn on_reply(
        &mut self,
        table: &mut ConnectionTable,
        settings: &Settings,
        trace: Option<Trace>,
    ) {
        let Some(mut trace) = trace else { return };
        if let Some(connection) = table.get(trace.connection) {
            trace.reply_end = output_end(connection);
        }
        if let Some(action) = trace.admin_action.take() {
            // A client without any permission can send a multi with thousands of actions.
            let action = if trace.code.is_some_and(|code| code != 0) {
                describe::truncated(&action)
            } else {
                action
            };
            trace.name_users(table, settings);
            self.admin_writes.push((action, (*trace).clone()));
        }
        if self.slow_threshold.is_some() {
            self.replied.push(trace);
        }
    }

    /// Records that the socket has accepted `bytes`.
    pub(crate) fn on_sent(&mut self, connection: &mut Connection, bytes: usize) {
        connection.traces.sent_bytes += bytes as u64;
        if bytes > 0 && !connection.traces.unsent.is_empty() {
            let unsent = core::mem::take(&mut connection.traces.unsent);
            self.replied.splice(..0, unsent);
        }
    }

    /// Ends the requests that a closing connection has not started. Those at the replica end with
    /// their outcome.
    pub(crate) fn on_close(
        &mut self,
        table: &mut ConnectionTable,
        settings: &Settings,
        submissions: &mut Submissions,
        id: ConnectionId,
    ) {
        let Some(connection) = table.get(id) else { return };

        let mut tokens = Vec::new();
        let mut waiting = Vec::new();
        for request in &connection.queue {
            match request {
                WaitingRequest::Submitted { token, .. } => tokens.push(*token),
                WaitingRequest::Local { request, received_at, .. }
                    if waiting.len() < CONNECTION_TRACES_MAX =>
                {
                    waiting.push((RequestWithHeader::clone(request), *received_at));
                }
                _ => {}
            }
        }

        // Complete frames in the input buffer are requests too, although they never reached the
        // queue.
        let mut input = &connection.input[..];
        while connection.stage == ConnectionStage::Open
            && waiting.len() < CONNECTION_TRACES_MAX
            && let Some((length, rest)) = input.split_first_chunk()
            && let Some((frame, rest)) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)
            && let Ok(call) = decode_request(frame, settings.frame_bytes_max)
        {
            waiting.push((
                call,
                connection.traces.arrivals.of(connection.received_bytes - rest.len() as u64),
            ));
            input = rest;
        }

        for token in tokens {
            let users = users_of(table, settings, id).unwrap_or_default();
            if let Some(trace) =
                submissions.get_mut(token).and_then(|request| request.trace.as_mut())
            {
                trace.users = users;
                trace.is_abandoned = true;
            }
        }

        for (call, arrived_at) in waiting {
            if let Some(trace) = self.begin_local(table, id, &call, arrived_at) {
                self.abandon(table, settings, trace);
            }
        }
    }

    /// Ends the requests whose replies are discarded with their connection.
    pub(crate) fn on_remove(
        &mut self,
        table: &mut ConnectionTable,
        settings: &Settings,
        id: ConnectionId,
    ) {
        let Some(connection) = table.get_mut(id) else { return };
        core::mem::take(&mut connection.traces.unsent)
            .into_iter()
            .for_each(|trace| self.abandon(table, settings, trace));
    }

    fn abandon(&mut self, table: &mut ConnectionTable, settings: &Settings, mut trace: Trace) {
        trace.is_abandoned = true;
        trace.name_users(table, settings);
        self.replied.push(trace);
    }

    fn new_trace(
        &mut self,
        table: &ConnectionTable,
        id: ConnectionId,
        op: i32,
        path: &str,
        arrived_at: Instant,
    ) -> Option<Trace> {
        let (address, session) =
            table.get(id).map(|connection| (connection.address, connection.session))?;

        let new = RequestTrace {
            op,
            path: String::new(),
            address,
            session,
            users: String::new(),
            arrived_at,
            started_at: None,
            replied_at: None,
            is_replicated: false,
            position: None,
            code: None,
            is_abandoned: false,
            connection: id,
            reply_end: 0,
            admin_action: None,
        };

        // Reuse a spare trace and its path buffer, to avoid allocations for each request.
        let mut trace = match self.spare.pop() {
            Some(mut spare) => {
                *spare = RequestTrace { path: core::mem::take(&mut spare.path), ..new };
                spare.path.clear();
                spare
            }
            None => Box::new(new),
        };
        describe::push_truncated(&mut trace.path, path);
        Some(trace)
    }

    fn is_slow(&self, arrived_at: Instant, now: Instant) -> bool {
        self.slow_threshold.is_some_and(|threshold| now.since(arrived_at) >= threshold)
    }
}

impl RequestTrace {
    fn name_users(&mut self, table: &mut ConnectionTable, settings: &Settings) {
        if let Some(users) = users_of(table, settings, self.connection) {
            self.users = users;
        }
    }

    pub(crate) fn set_outcome(&mut self, outcome: &Outcome) {
        if let Outcome::Applied(position, _) = outcome {
            self.position = Some(*position);
        }
        let (Outcome::Applied(_, response) | Outcome::Read(_, response)) = outcome else {
            self.is_abandoned = true;
            return;
        };
        let failure = |result: &MultiOpResult| match *result {
            MultiOpResult::Failed { code } if code != 0 => Some(code),
            _ => None,
        };
        self.code = Some(match response {
            Ok(OpResponse::Multi(results)) => results.iter().find_map(failure).unwrap_or(0),
            Ok(_) => 0,
            Err(error) => error.number(),
        });
    }
}

fn users_of(table: &mut ConnectionTable, settings: &Settings, id: ConnectionId) -> Option<String> {
    let Connection { traces, ids, .. } = table.get_mut(id)?;
    // A connection never loses an identity.
    if traces.named_ids != ids.len() {
        traces.users = authenticated_users(settings, ids);
        traces.named_ids = ids.len();
    }
    Some(traces.users.clone())
}

/// The offset of the end of the connection's output stream.
fn output_end(connection: &Connection) -> u64 {
    connection.traces.sent_bytes + connection.unsent_bytes() as u64
}
