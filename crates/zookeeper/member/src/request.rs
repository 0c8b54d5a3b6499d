//! Takes a client's input, and routes each request to the tree, the replica or the authenticator.

use crate::backpressure::SMALL_BUFFER_BYTES;
use crate::connection::{ConnectionStage, WaitingRequest};
use crate::frames::{FrameStart, append_input};
use crate::local::LocalWriteAction;
use crate::order::Admission;
use crate::overtake::OvertakingWrite;
use crate::read::{Reader, SimpleRead, header};
use crate::reply::{EncodedReply, ReplyTarget, Responder};
use crate::view::ACL_ENTRY_COST_BYTES;
use crate::{
    ConnectionEventKind, ConnectionId, Connections, DecodedWrites, OpenConnections, ServerView,
    Traffic, TrafficKind, VirtualRequest, VirtualWrite,
};
use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::{Bytes, BytesMut};
use consensus::Instant;
use replica::RequestToken;
use znodes::{ClientWriteRequest, ErrorCode, Id, OpResponse, Query, QueryOp, Stat, WriteOp};
use zookeeper_wire::client::{
    RequestBody, RequestWithHeader, encode_header, encode_reply, xid as reserved,
};
use zookeeper_wire::jute::length_limit;
use zookeeper_wire::{Malformed, opcode};

/// The zxid in the reply to a request that was never assigned one, as in Java.
const NO_ZXID: i64 = -1;
/// Maximum number of one connection's requests that are processed before the other connections get
/// a turn.
const FRAMES_PER_STEP_MAX: usize = 128;

/// What becomes of a request's frame in the input buffer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(crate) enum FrameOutcome {
    /// The request was served, queued or rejected, or its connection is closed.
    Consumed,
    /// The request has not run. The frame stays in the buffer until the connection is resumed.
    Blocked,
}

impl Connections {
    /// Adds decoded writes from a connection's [relay](crate::ConnectionRelay::take_decoded). Call
    /// this before passing their bytes to [`Connections::receive`].
    pub fn add_decoded(&mut self, id: ConnectionId, writes: DecodedWrites) {
        if let Some(connection) = self.table.get_mut(id) {
            connection.add_decoded(writes);
        }
    }

    /// Processes bytes received from a client.
    pub fn receive(&mut self, view: &ServerView<'_>, id: ConnectionId, bytes: &[u8]) {
        self.with_view(view, |this| this.on_bytes(view, id, bytes));
    }

    fn on_bytes(&mut self, view: &ServerView<'_>, id: ConnectionId, bytes: &[u8]) {
        self.counters.mntr.bytes_received_count += bytes.len() as u64;
        let Some(connection) = self.table.get_mut(id) else { return };
        if !bytes.is_empty() {
            connection.traces.arrivals.record(
                connection.received_bytes,
                connection.input.len(),
                view.now,
            );
            connection.touch(view.now);
        }
        connection.received_bytes += bytes.len() as u64;

        if connection.input.is_empty() {
            let consumed = self.consume_frames(view, id, bytes);
            if consumed < bytes.len()
                && let Some(connection) = self.table.get_mut(id)
            {
                connection.input.extend_from_slice(&bytes[consumed..]);
                self.account_memory(id);
            }
        } else {
            append_input(&mut connection.input, bytes);
            self.process_input(view, id);
            self.account_memory(id);
        }

        if !bytes.is_empty() {
            self.answer_waiting_ping(id);
        }

        // A broken socket that is no longer read is closed by the next send.
        if self.table.get(id).is_some_and(|connection| connection.is_socket_full)
            && !self.wants_input(id)
        {
            self.table.mark_dirty(id);
        }
    }

    /// Resumes processing a connection's buffered input.
    pub(crate) fn process_input(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        let Some(connection) =
            self.table.get_mut(id).filter(|connection| !connection.input.is_empty())
        else {
            return;
        };
        let mut input = core::mem::take(&mut connection.input);
        connection.is_blocked = false;
        let consumed = self.consume_frames(view, id, &input);
        if consumed < input.len()
            && let Some(connection) = self.table.get_mut(id)
        {
            bytes::Buf::advance(&mut input, consumed);
            // A few waiting requests must not keep the allocation of a large one, which is no
            // longer counted.
            let is_remnant = consumed > SMALL_BUFFER_BYTES.max(input.len());
            connection.input = if is_remnant { BytesMut::from(&input[..]) } else { input };
        }
    }

    /// Processes complete frames until one has to wait, and returns the number of bytes consumed.
    /// `bytes` must end at stream offset `received_bytes`, from which frame offsets are computed.
    fn consume_frames(&mut self, view: &ServerView<'_>, id: ConnectionId, bytes: &[u8]) -> usize {
        let mut consumed = 0;
        let mut frame_count = 0;
        loop {
            let Some(connection) = self.table.get(id) else { return bytes.len() };
            let rest = &bytes[consumed..];
            match connection.stage {
                ConnectionStage::FourLetterWord | ConnectionStage::Closing => return bytes.len(),
                _ if connection.ignores_input => return bytes.len(),
                ConnectionStage::Opening => return consumed,
                ConnectionStage::Open if self.backpressure().is_throttled(connection) => {
                    return consumed;
                }
                ConnectionStage::Open
                    if view.work.is_over_budget() || frame_count == FRAMES_PER_STEP_MAX =>
                {
                    self.table.mark_dirty(id);
                    return consumed;
                }
                ConnectionStage::Handshake | ConnectionStage::Open => {}
            }

            let is_handshake = connection.stage == ConnectionStage::Handshake;
            let frame_len =
                match FrameStart::parse(rest, is_handshake, self.settings.frame_bytes_max) {
                    FrameStart::Incomplete => return consumed,
                    FrameStart::Word(word, mask) => {
                        self.count_received(id);
                        self.on_word(id, word, mask);
                        return bytes.len();
                    }
                    FrameStart::InvalidLength(length) => {
                        self.on_len_error(id, length);
                        return bytes.len();
                    }
                    FrameStart::Length(frame_len) => frame_len,
                };

            if is_handshake && self.hold.defers_handshakes() {
                return consumed;
            }
            if !view.serving && !view.read_only {
                self.counters.mntr.cnxn_closed_without_zk_server_running += 1;
                self.close(id);
                return bytes.len();
            }

            let Some(frame) = rest[4..].get(..frame_len) else { return consumed };
            let frame_end = connection.received_bytes - (rest.len() - 4 - frame_len) as u64;
            self.tracer.frame_arrived_at = connection.traces.arrivals.of(frame_end);
            let decoded = self.table.get_mut(id).and_then(|connection| {
                connection.decoded.take(connection.received_bytes - rest.len() as u64)
            });

            let response_bytes = self.counters.mntr.response_bytes;
            if is_handshake {
                self.on_connect_request(view, id, frame);
            } else if self.admit_reply(view.tree, id, frame)
                && self.request(view, id, frame, decoded) == FrameOutcome::Consumed
            {
                let reply_bytes = (self.counters.mntr.response_bytes - response_bytes) as usize;
                self.observe_load(
                    view.now,
                    id,
                    TrafficKind::Request(frame),
                    frame_len + reply_bytes,
                );
            } else {
                if let Some(connection) = self.table.get_mut(id) {
                    connection.is_blocked = true;
                }
                return consumed;
            }

            self.count_received(id);
            frame_count += 1;
            consumed += 4 + frame_len;
        }
    }

    fn count_received(&mut self, id: ConnectionId) {
        self.counters.srvr.received += 1;
        if let Some(connection) = self.table.get_mut(id) {
            connection.stats.received += 1;
        }
    }

    fn on_len_error(&mut self, id: ConnectionId, length: i32) {
        let limit = self.settings.frame_bytes_max;
        self.log_event(id, ConnectionEventKind::FrameLength { length, limit });
        self.counters.mntr.large_requests_rejected += 1;
        self.close(id);
    }

    /// Handles a request, which may already be `decoded`.
    pub(crate) fn request(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        frame: &[u8],
        decoded: Option<RequestWithHeader>,
    ) -> FrameOutcome {
        let Some(connection) = self.table.get(id) else { return FrameOutcome::Consumed };
        if let Some(reply) = self.settings.logins.reject_unauthenticated(&connection.ids, frame) {
            self.log_event(id, ConnectionEventKind::AuthenticationRequired);
            self.reply_in_order(view, id, reply);
            return FrameOutcome::Consumed;
        }

        match connection.admit_in_order(view, frame) {
            Admission::Run => {}
            Admission::Wait => return FrameOutcome::Blocked,
            Admission::Fenced => {
                self.close_fenced(id);
                return FrameOutcome::Consumed;
            }
        }

        // Common reads are served without copying the request.
        if connection.queue.is_empty() && self.try_fast_read(view, id, frame) {
            return FrameOutcome::Consumed;
        }

        // Check before decoding, which copies the frame on every attempt.
        if is_for_replica(frame)
            && (self.hold.awaits_next_leader()
                || !self.submissions.window.admit(&mut self.table, id))
        {
            return FrameOutcome::Blocked;
        }
        match decoded.map_or_else(|| decode_request(frame, self.settings.frame_bytes_max), Ok) {
            Ok(call) => self.route_request(view, id, call, frame.len()),
            Err(error) => {
                self.log_event(id, ConnectionEventKind::Malformed(error));
                self.close(id);
                FrameOutcome::Consumed
            }
        }
    }

    /// Passes an admitted request to the handler for its kind. Only a write can still be blocked.
    fn route_request(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        call: RequestWithHeader,
        frame_bytes: usize,
    ) -> FrameOutcome {
        let RequestWithHeader { xid, op, request } = call;
        let request = match request {
            RequestBody::Reconfig(reconfig) if self.settings.reconfig_enabled => {
                RequestBody::Write(WriteOp::Reconfig(reconfig))
            }
            request => request,
        };
        if self.table.get(id).is_some_and(|connection| connection.is_read_only)
            && !is_read(&request)
        {
            self.reject_read_only_write(view, id, xid, &request);
            return FrameOutcome::Consumed;
        }

        let to = ReplyTarget { id, xid, op, received_at: view.now };
        match request {
            RequestBody::Write(write) => {
                return self.on_write_request(view, to, write, frame_bytes);
            }
            RequestBody::Read { op: sync @ QueryOp::Sync { .. }, .. } => {
                self.on_sync_request(to, sync, frame_bytes)
            }
            RequestBody::Auth { scheme, auth } => {
                match self.authenticator(id).and_then(|mut authenticator| {
                    authenticator.on_auth(view.now, xid, &scheme, auth.as_deref())
                }) {
                    Some(reply) => self.reply_in_order(view, id, reply),
                    None => self.close(id),
                }
            }
            RequestBody::Sasl { token } => {
                match self
                    .authenticator(id)
                    .and_then(|mut authenticator| authenticator.on_sasl(id, xid, &token))
                {
                    Some(reply) => self.reply_in_order(view, id, reply),
                    None => self.tokens.push((id, token)),
                }
            }
            RequestBody::Reconfig(reconfig) => {
                self.reject_disabled_reconfig(view, to, &WriteOp::Reconfig(reconfig))
            }
            RequestBody::Rejected(error @ ErrorCode::Unimplemented) => {
                // Java: `UnimplementedRequestProcessor`, which disconnects the client.
                self.log_event(id, ConnectionEventKind::Unimplemented { op });
                self.reply_in_order(
                    view,
                    id,
                    EncodedReply::new(true, |out| encode_header(xid, NO_ZXID, error.number(), out)),
                );
            }
            request => {
                self.on_local_request(view, id, RequestWithHeader { xid, op, request }, frame_bytes)
            }
        }
        FrameOutcome::Consumed
    }

    /// Submits a write, unless a virtual node or a local session handles it on this server.
    fn on_write_request(
        &mut self,
        view: &ServerView<'_>,
        to: ReplyTarget,
        write: WriteOp,
        frame_bytes: usize,
    ) -> FrameOutcome {
        let ReplyTarget { id, xid, op, .. } = to;
        let Some(connection) = self.table.get(id) else { return FrameOutcome::Consumed };
        let session = connection.session;

        // The replies to the reads that this write overtakes must fit in memory.
        let capacity = self
            .submissions
            .overtaking
            .capacity(self.table.buffered_bytes(), self.memory.optional_bytes_max());
        if connection.overtaken_bytes() > capacity {
            return FrameOutcome::Blocked;
        }

        if let Some(effect) = self.write_virtual_node(view, id, &write) {
            let result = match effect {
                VirtualWrite::Done(result) => Some(result),
                VirtualWrite::Evict(eviction) => self.evict(view, to, eviction, frame_bytes),
            };
            if let Some(result) = result {
                let response = result.map(|()| OpResponse::Stat(Stat::default()));
                let encode = |out: &mut BytesMut| encode_reply(xid, view.zxid, op, &response, out);
                self.reply_in_order(view, id, EncodedReply::new(false, encode));
            }
            return FrameOutcome::Consumed;
        }

        match self.sessions.route_write(session, &write, self.settings.tree.upgrade_local_sessions)
        {
            LocalWriteAction::Forward => {}
            LocalWriteAction::Closed => {
                self.reply_in_order(
                    view,
                    id,
                    EncodedReply::new(true, |out| encode_header(xid, view.zxid, 0, out)),
                );
                return FrameOutcome::Consumed;
            }
            LocalWriteAction::Reject(response) => {
                self.audit_rejected(id, &write);
                self.reply_in_order(
                    view,
                    id,
                    EncodedReply::new(false, |out| {
                        encode_reply(xid, view.zxid, op, &response, out)
                    }),
                );
                return FrameOutcome::Consumed;
            }
            LocalWriteAction::Upgrade => {
                self.sessions.local.remove(session);
                self.create_global_session(view, id);
            }
        }

        if let Some(connection) = self.table.get_mut(id) {
            connection.ignores_input |= matches!(write, WriteOp::CloseSession);
            let ids = connection.ids.clone();
            self.submit_write(to, write, ids, frame_bytes);
        }
        FrameOutcome::Consumed
    }

    /// Returns `None` unless the write is for a virtual node.
    fn write_virtual_node(
        &self,
        view: &ServerView<'_>,
        id: ConnectionId,
        write: &WriteOp,
    ) -> Option<VirtualWrite> {
        let WriteOp::SetData { path, data, .. } = write else { return None };
        let connection = self.table.get(id)?;
        let request = VirtualRequest {
            tree: view.tree,
            now: view.now,
            path,
            client: connection.address,
            ids: &connection.ids,
            connections: OpenConnections { table: &self.table, watches: &self.watches.live },
            is_read_only: view.read_only,
        };
        self.virtual_nodes.as_ref()?.write(&request, data.as_ref().unwrap_or(&Bytes::new()))
    }

    /// Submits a sync to the replica, and queues its reply behind the connection's pending
    /// requests.
    fn on_sync_request(&mut self, to: ReplyTarget, sync: QueryOp, frame_bytes: usize) {
        let ReplyTarget { id, xid, op, received_at } = to;
        let Some(connection) = self.table.get(id) else { return };
        let query = Query { session: connection.session, ids: connection.ids.clone(), op: sync };
        let token = self.submissions.token();
        let bytes = frame_bytes + connection.id_bytes();

        let trace = self.tracer.begin_sync(&self.table, id, &query.op, received_at);
        self.table
            .enqueue(id, WaitingRequest::Submitted { token, xid, op, received_at, outcome: None });
        self.submissions.submit_sync(&mut self.table, token, id, query, bytes, trace);
    }

    /// Serves a request that does not need the replica, or queues it behind the connection's
    /// pending requests.
    fn on_local_request(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        call: RequestWithHeader,
        frame_bytes: usize,
    ) {
        let Some(connection) = self.table.get_mut(id) else { return };
        let received_at = self.tracer.frame_arrived_at;
        if connection.queue.is_empty() {
            self.serve_locally(view, id, call, received_at);
        } else {
            connection.on_read(view.tree, &call.request);
            let bytes = match &call.request {
                RequestBody::SetWatches(renewal) => renewal.bytes(),
                RequestBody::Read { op: QueryOp::MultiRead(ops), .. } => {
                    frame_bytes + ops.capacity() * size_of::<QueryOp>()
                }
                _ => frame_bytes,
            };
            self.table
                .enqueue(id, WaitingRequest::Local { request: Box::new(call), bytes, received_at });
        }
    }

    /// Java: `PrepRequestProcessor`, without `reconfigEnabled`.
    fn reject_disabled_reconfig(
        &mut self,
        view: &ServerView<'_>,
        to: ReplyTarget,
        write: &WriteOp,
    ) {
        let ReplyTarget { id, xid, op, received_at } = to;
        self.audit_rejected(id, write);
        let error = ErrorCode::ReconfigDisabled.number();
        self.reply_in_order(
            view,
            id,
            EncodedReply::new(false, |out| encode_header(xid, view.zxid, error, out)),
        );
        if let Some(mut trace) = self.tracer.begin_write(&self.table, id, op, write, received_at) {
            trace.code = Some(error);
            self.trace_reply(Some(trace));
        }
    }

    /// Fast path for pings and simple reads. Returns whether the frame was handled. The
    /// connection's queue must be empty.
    fn try_fast_read(&mut self, view: &ServerView<'_>, id: ConnectionId, frame: &[u8]) -> bool {
        let target = |xid, op| ReplyTarget { id, xid, op, received_at: view.now };
        if let Some((xid, op @ opcode::PING, _)) = header(frame) {
            self.responder().reply(target(xid, op), view.zxid, view.now, |out| {
                encode_header(reserved::PING, view.zxid, 0, out)
            });
            return true;
        }

        let Some(read) = SimpleRead::parse(frame) else { return false };
        let to = target(read.xid, read.op);
        let reply_start = self.table.output_len(id);
        self.with_reader(view, to, |reader| reader.read_node(read.path, read.watch));
        self.tracer.on_fast_read(&self.table, to, read.path, reply_start);
        if let Some(publisher) = &mut self.publisher {
            publisher.on_read(&self.table, view, id, &read);
        }
        true
    }

    /// Submits a write to the replica, and queues its reply behind the connection's pending
    /// requests.
    pub(crate) fn submit_write(
        &mut self,
        to: ReplyTarget,
        write: WriteOp,
        ids: Vec<Id>,
        frame_bytes: usize,
    ) {
        if let Some(session) = self.table.get(to.id).map(|connection| connection.session) {
            self.submit_write_as(session, to, write, ids, frame_bytes);
        }
    }

    /// Like [`Self::submit_write`], in the name of any session.
    pub(crate) fn submit_write_as(
        &mut self,
        session: i64,
        to: ReplyTarget,
        write: WriteOp,
        ids: Vec<Id>,
        frame_bytes: usize,
    ) -> Option<RequestToken> {
        let ReplyTarget { id, xid, op, received_at } = to;
        let connection = self.table.get_mut(id)?;
        let mut request =
            ClientWriteRequest { session, cxid: self.submissions.cxid(session), ids, op: write };
        let token = self.submissions.token();
        let expansion_bytes = self.settings.tree.auth_expansion_bytes(&request.op, &request.ids);
        let bytes = frame_bytes + connection.id_bytes();
        let overtaking =
            OvertakingWrite { connection: id, token, reserved_bytes: connection.overtaken_bytes() };
        self.submissions.overtaking.insert((session, request.cxid), overtaking);
        connection.on_write(frame_bytes + expansion_bytes);

        if let Some(audit) = &mut self.audit {
            audit.on_submitted(&self.settings, connection, token, &request.op);
        }
        let trace = self.tracer.begin_write(&self.table, id, op, &request.op, received_at);
        self.table
            .enqueue(id, WaitingRequest::Submitted { token, xid, op, received_at, outcome: None });

        // The audit log and the trace show the ACL that the client sent.
        let added_bytes = self.table.get(id).map_or(0, |connection| {
            connection.exclude_aliases(&self.settings, &mut request, frame_bytes)
        });
        self.submissions.window.on_write(token, self.now);
        self.submissions.submit_write(
            &mut self.table,
            token,
            id,
            request,
            bytes + added_bytes.max(expansion_bytes),
            trace,
        );
        Some(token)
    }

    fn audit_rejected(&mut self, id: ConnectionId, write: &WriteOp) {
        if let Some(audit) = &mut self.audit
            && let Some(connection) = self.table.get(id)
        {
            audit.on_rejected(&self.settings, connection, write);
        }
    }

    /// Handles a write in read-only mode. Only closing a session created by this server succeeds
    /// (Java: `ReadOnlyRequestProcessor`).
    fn reject_read_only_write(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        xid: i32,
        request: &RequestBody,
    ) {
        let is_close = matches!(request, RequestBody::Write(WriteOp::CloseSession));
        let error = if is_close { 0 } else { ErrorCode::NotReadOnly.number() };
        self.reply_in_order(
            view,
            id,
            EncodedReply::new(is_close, |out| encode_header(xid, view.zxid, error, out)),
        );
    }

    /// Sends a reply after the replies to all earlier requests.
    pub(crate) fn reply_in_order(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        reply: EncodedReply,
    ) {
        let Some(connection) = self.table.get_mut(id) else { return };
        connection.ignores_input |= reply.then_close;
        self.table.enqueue(id, WaitingRequest::Encoded(reply));
        self.reply_to_queued(view, id);
    }

    /// Serves a request from the connection's queue, and reports the size of a read's reply.
    pub(crate) fn serve_delayed(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        call: RequestWithHeader,
        received_at: Instant,
    ) {
        let op = call.op;
        let before = self.counters.mntr.response_bytes;
        let RequestBody::Read {
            op: QueryOp::GetData { path } | QueryOp::GetChildren { path },
            watch,
        } = &call.request
        else {
            return self.serve_locally(view, id, call, received_at);
        };

        let trace = self.tracer.begin_local(&self.table, id, &call, received_at);
        let reply_start = self.table.output_len(id);
        self.with_reader(view, ReplyTarget { id, xid: call.xid, op, received_at }, |reader| {
            reader.read_node(path, *watch)
        });
        self.tracer.on_local_reply(&self.table, trace, reply_start, view.now);

        let reply_bytes = (self.counters.mntr.response_bytes - before) as usize;
        self.observe_load(view.now, id, TrafficKind::DelayedReply { op, path }, reply_bytes);
    }

    /// Serves a request that does not need the replica: a read, a ping or a watch operation.
    fn serve_locally(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        call: RequestWithHeader,
        received_at: Instant,
    ) {
        let trace = self.tracer.begin_local(&self.table, id, &call, received_at);
        let reply_start = self.table.output_len(id);
        let RequestWithHeader { xid, op, request } = call;
        if self.with_reader(view, ReplyTarget { id, xid, op, received_at }, |reader| {
            reader.serve(request)
        }) {
            self.tracer.on_local_reply(&self.table, trace, reply_start, view.now);
        }
    }

    fn with_reader<T>(
        &mut self,
        view: &ServerView<'_>,
        to: ReplyTarget,
        read: impl FnOnce(&mut Reader<'_>) -> T,
    ) -> T {
        let mut reader = Reader {
            view,
            to,
            out: Responder { table: &mut self.table, counters: &mut self.counters },
            watches: &mut self.watches,
            virtual_nodes: self.virtual_nodes.as_deref(),
            frame_bytes_max: self.settings.frame_bytes_max,
            close_reason: None,
        };
        let result = read(&mut reader);
        view.work.add(view.tree.take_checked_entries().saturating_mul(ACL_ENTRY_COST_BYTES));

        if let Some(reason) = reader.close_reason {
            self.log_event(to.id, reason);
            self.close(to.id);
        }
        result
    }

    fn observe_load(&self, now: Instant, id: ConnectionId, kind: TrafficKind<'_>, bytes: usize) {
        if let Some((observer, connection)) = self.load_observer.as_ref().zip(self.table.get(id)) {
            observer.observe(
                now,
                &Traffic { client: connection.address, ids: &connection.ids, bytes, kind },
            );
        }
    }
}

/// Decodes a frame. The result owns a copy of the bytes.
pub(crate) fn decode_request(
    frame: &[u8],
    frame_bytes_max: usize,
) -> Result<RequestWithHeader, Malformed> {
    RequestWithHeader::decode(
        &Bytes::copy_from_slice(frame),
        length_limit(frame_bytes_max, frame_bytes_max),
    )
}

/// The opcode in a request's header.
pub(crate) fn opcode_of(frame: &[u8]) -> Option<i32> {
    frame.get(4..).and_then(<[u8]>::first_chunk).map(|op| i32::from_be_bytes(*op))
}

/// Whether the frame's operation is submitted to the replica.
pub(crate) fn is_for_replica(frame: &[u8]) -> bool {
    opcode_of(frame).is_some_and(|op| {
        is_write(op)
            || matches!(
                op,
                opcode::SYNC | opcode::RECONFIG | opcode::CREATE_SESSION | opcode::DELETE_CONTAINER
            )
    })
}

/// Whether a read-only server can serve the request.
fn is_read(request: &RequestBody) -> bool {
    let needs_leader = matches!(request, RequestBody::Write(_) | RequestBody::Reconfig(_))
        || matches!(request, RequestBody::Read { op: QueryOp::Sync { .. }, .. });
    !needs_leader
}

pub(crate) fn is_write(op: i32) -> bool {
    matches!(
        op,
        opcode::CLOSE_SESSION
            | opcode::MULTI
            | opcode::CREATE
            | opcode::CREATE2
            | opcode::CREATE_TTL
            | opcode::CREATE_CONTAINER
            | opcode::DELETE
            | opcode::SET_DATA
            | opcode::SET_ACL
    )
}
