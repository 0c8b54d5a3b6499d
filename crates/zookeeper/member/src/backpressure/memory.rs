//! Applies the [overload rule](FairShare) to the memory of all connections: their input, queued
//! requests and output.
//!
//! An incomplete request asks for the rest of its buffer before each read, and a reply for its
//! estimated size before it is built. Watch events cannot wait, so they only count.
//!
//! Small holders never wait, so thousands of them can fill the limit with the beginnings of large
//! requests. The oldest waiter that holds little is therefore *exempt* for one request. That also
//! keeps a stream of smaller requests from starving a large one. A reply above a quarter of the
//! limit always takes the exemption, so only one is in memory at a time.
//!
//! A client that collected its last large reply within a second may exceed the limit by half.

use crate::backpressure::SMALL_BUFFER_BYTES;
use crate::connection::{Connection, ConnectionStage, WaitingRequest};
use crate::frames::missing_bytes;
use crate::relay::BUFFER_BYTES;
use crate::request::{decode_request, is_for_replica};
use crate::{ConnectionEventKind, ConnectionId, Connections};
use alloc::collections::VecDeque;
use consensus::Instant;
use core::time::Duration;
use replica::FairShare;
use znodes::Tree;
use zookeeper_wire::client::{RequestBody, encode_header, xid as reserved};
use zookeeper_wire::opcode;

/// The limit of a process whose memory is unlimited.
const BYTES_MAX: usize = 512 << 20;

pub(crate) struct SharedMemory {
    limit: usize,
    /// Oldest first, with the bytes that each wants.
    waiters: VecDeque<(ConnectionId, usize)>,
    /// The exempt connection, and its number of frames when it became exempt.
    exempt: Option<(ConnectionId, u64)>,
}

impl SharedMemory {
    /// Shares a third of `process_bytes`. The rest is for the tree, the peers, and the memory that
    /// the allocator has yet to return.
    pub(crate) fn new(process_bytes: usize) -> SharedMemory {
        SharedMemory {
            limit: BYTES_MAX.min(process_bytes / 3),
            waiters: VecDeque::new(),
            exempt: None,
        }
    }

    /// Total above which a connection is closed for what cannot wait.
    fn hard_limit(&self) -> usize {
        self.limit + self.limit / 4 * 3
    }

    /// Total above which decoded writes are dropped, little is read ahead, and no write overtakes a
    /// read. Clients are served without these.
    pub(crate) fn optional_bytes_max(&self) -> usize {
        self.limit / 8
    }
}

impl Connections {
    /// Answers a ping that is queued behind a request that waits for memory, or the client would
    /// give up its connection. It gets a second reply later, which clients ignore.
    pub(crate) fn answer_waiting_ping(&mut self, id: ConnectionId) {
        let is_ping = |tail: &[u8; 8]| {
            *tail == [reserved::PING.to_be_bytes(), opcode::PING.to_be_bytes()].as_flattened()
        };
        if self
            .table
            .get(id)
            .is_some_and(|it| it.awaits_memory && it.input.last_chunk().is_some_and(is_ping))
        {
            self.responder().append(id, |out| encode_header(reserved::PING, 0, 0, out));
        }
    }

    /// Like [`Connections::wants_input`], for use before a read: others may have taken the memory
    /// since the last one.
    pub fn admit_input(&mut self, id: ConnectionId) -> bool {
        self.admit_rest_of_request(id);
        self.wants_input(id)
    }

    /// Counts what a connection holds, and pauses its input if the rest of its next request has no
    /// room.
    pub(crate) fn account_memory(&mut self, id: ConnectionId) {
        self.table.account_memory(id, self.memory.optional_bytes_max());
        let Some(connection) = self.table.get(id) else { return };

        // Far from the limit, a reply is built without an estimate.
        let limit = self.memory.limit;
        if connection.reply_bytes > limit / 4 && connection.unsent_event_bytes() == 0 {
            self.memory.exempt.get_or_insert((id, connection.frame_count() - 1));
        }

        // Waiting frees neither events nor identities. They may exceed the limit by 3/4, which
        // their largest holder reaches first.
        let total = self.table.buffered_bytes();
        let bytes =
            if total > limit { connection.unread_event_bytes() + connection.id_bytes() } else { 0 };
        if bytes > SMALL_BUFFER_BYTES && total + bytes > self.memory.hard_limit() {
            self.log_event(id, ConnectionEventKind::OutOfMemory { bytes });
            return self.on_connection_lost(id);
        }
        self.admit_rest_of_request(id);
    }

    fn admit_rest_of_request(&mut self, id: ConnectionId) {
        let Some(connection) = self.table.get(id) else { return };
        let input = &connection.input;
        let wanted = (input.len() + missing_bytes(input)).saturating_sub(input.capacity());
        if wanted > 0 && connection.stage == ConnectionStage::Open && !connection.awaits_memory {
            self.admit(id, wanted);
        }
    }

    /// Whether the request in `frame` may be served now. If not, the connection is resumed when
    /// there is memory for its reply.
    pub(crate) fn admit_reply(&mut self, tree: &Tree, id: ConnectionId, frame: &[u8]) -> bool {
        let Some(connection) =
            self.table.get(id).filter(|it| self.is_near_limit(it) && !is_for_replica(frame))
        else {
            return true;
        };
        let call = decode_request(frame, self.settings.frame_bytes_max).ok();
        let wanted = call.and_then(|call| match &call.request {
            // The decoded paths are kept for several steps.
            RequestBody::SetWatches(renewal) => Some(renewal.bytes()),
            request => reply_bytes(connection, tree, request),
        });
        wanted.is_none_or(|wanted| self.admit(id, wanted))
    }

    /// Like [`Self::admit_reply`], for the head of the connection's queue.
    pub(crate) fn admit_queued_reply(&mut self, tree: &Tree, id: ConnectionId) -> bool {
        let Some(connection) = self.table.get(id).filter(|it| self.is_near_limit(it)) else {
            return true;
        };
        let Some(WaitingRequest::Local { request, .. }) = connection.queue.front() else {
            return true;
        };
        reply_bytes(connection, tree, &request.request).is_none_or(|wanted| self.admit(id, wanted))
    }

    /// Closes a connection whose next reply cannot wait, and has no memory. Other sessions can
    /// enlarge the nodes after an [overtaking](crate::overtake) write has made its reservation.
    pub(crate) fn close_if_reply_overflows(&mut self, tree: &Tree, id: ConnectionId) {
        let Some(connection) = self.table.get(id) else { return };
        let Some(WaitingRequest::Local { request, .. }) = connection.queue.front() else { return };
        let Some(wanted @ SMALL_BUFFER_BYTES..) = reply_bytes(connection, tree, &request.request)
        else {
            return;
        };

        // The buffer may have to double, and has grown since it was last counted.
        let bytes = connection.unsent_bytes() + wanted;
        if self.table.buffered_bytes() + connection.unsent_bytes() + bytes
            > self.memory.hard_limit()
        {
            self.log_event(id, ConnectionEventKind::OutOfMemory { bytes });
            self.on_connection_lost(id);
        }
    }

    /// Whether some replies would have to wait. Otherwise their size is not estimated.
    fn is_near_limit(&self, connection: &Connection) -> bool {
        connection.awaits_memory
            || self.memory.exempt.is_some()
            || self.shared_bytes() > self.memory.limit / 4
            || !connection.share_of(self.memory.limit, self.table.input_bytes()).admits(
                self.shared_bytes(),
                connection.buffered_bytes,
                usize::MAX,
            )
    }

    /// The total that the rule applies to. The exempt connection must not use up what stays free
    /// for small holders.
    fn shared_bytes(&self) -> usize {
        let exempt = self.memory.exempt.and_then(|(id, _)| self.table.get(id));
        self.table.buffered_bytes() - exempt.map_or(0, |connection| connection.buffered_bytes)
    }

    /// Whether the connection may take `wanted` more bytes. If not, it becomes a waiter.
    fn admit(&mut self, id: ConnectionId, wanted: usize) -> bool {
        let total = self.shared_bytes();
        let input_bytes = self.table.input_bytes();
        let Some(connection) = self.table.get_mut(id) else { return true };
        let limit = self.memory.limit;
        let held = connection.buffered_bytes.max(connection.output.len());
        let is_admitted = has_room(connection.share_of(limit, input_bytes), total, held, wanted)
            || self.memory.exempt == Some((id, connection.frame_count()));

        match (core::mem::replace(&mut connection.awaits_memory, !is_admitted), is_admitted) {
            (false, false) => self.memory.waiters.push_back((id, wanted)),
            (true, true) => self.memory.waiters.retain(|&(waiter, _)| waiter != id),
            _ => {}
        }
        is_admitted
    }

    /// Marks the waiters that have room as dirty, and passes on an exemption whose request and
    /// reply are gone.
    pub(crate) fn resume_memory_waiters(&mut self) {
        let mut total = self.shared_bytes();
        let input_bytes = self.table.input_bytes();
        let SharedMemory { limit, waiters, exempt } = &mut self.memory;
        exempt.take_if(|&mut (id, frames)| {
            self.table.get(id).is_none_or(|it| it.frame_count() != frames && it.unsent_bytes() == 0)
        });

        waiters.retain(|&(id, wanted)| {
            let Some(connection) = self.table.get_mut(id) else { return false };
            let share = connection.share_of(*limit, input_bytes);
            if !has_room(share, total, connection.buffered_bytes, wanted) {
                // A client with unread output may be frozen, and one in the middle of a request may
                // be slow.
                let is_uploading = connection.input.len() > 2 * SMALL_BUFFER_BYTES
                    && missing_bytes(&connection.input) > 0;
                if exempt.is_some() || connection.unsent_bytes() > 0 || is_uploading {
                    return true;
                }
                *exempt = Some((id, connection.frame_count()));
            }

            total = total.saturating_add(wanted);
            connection.awaits_memory = false;
            connection.is_blocked = false;
            self.table.mark_dirty(id);
            false
        });
    }

    /// While others wait for memory, disconnects the clients that have left a large output unread
    /// for their session timeout. Only those that keep sending get this far, and they keep their
    /// sessions.
    pub(crate) fn close_frozen_readers(&mut self, now: Instant) {
        let is_idle_waiter = |&(id, _): &(ConnectionId, usize)| {
            self.table.get(id).is_some_and(|it| it.unsent_bytes() == 0)
        };
        if self.is_holding() || !self.memory.waiters.iter().any(is_idle_waiter) {
            return;
        }

        for id in self.table.ids() {
            if let Some(connection) = self
                .table
                .get(id)
                .filter(|it| it.stage == ConnectionStage::Open && it.is_socket_full)
                && let bytes @ SMALL_BUFFER_BYTES.. = connection.unsent_bytes()
                && now.since(connection.drained_at)
                    > Duration::from_millis(connection.timeout.max(0) as u64)
            {
                self.log_event(id, ConnectionEventKind::RepliesUnread { bytes });
                self.reset(id);
            }
        }
    }
}

impl Connection {
    /// The memory that the connection holds, including the socket's and the relay's buffers during
    /// a large transfer.
    pub(crate) fn held_bytes(&self) -> usize {
        let input = self.input.capacity() + self.decoded.bytes();
        let output =
            if self.output.is_empty() { 0 } else { self.output.len().max(self.output_len_max) };
        let in_transit =
            usize::from(input >= BUFFER_BYTES) + 2 * usize::from(output >= BUFFER_BYTES);
        let queued = self.queue_bytes + self.backlog.held_bytes();
        input + output + in_transit * BUFFER_BYTES + queued + self.id_bytes()
    }

    /// The rule for this connection. The limit is raised for a request that could not otherwise be
    /// received.
    ///
    /// It is lowered for many uploads, whose total is `input_bytes`: the allocator retains their
    /// outgrown buffers for a while.
    fn share_of(&self, limit: usize, input_bytes: usize) -> FairShare {
        let missing = missing_bytes(&self.input);
        let request_bytes = if missing == 0 { 0 } else { self.input.len() + missing };
        if missing > 0 && input_bytes > limit / 8 {
            return FairShare::bytes(limit / 3 * 2, request_bytes);
        }

        let share = FairShare::bytes(limit, request_bytes);
        if self.is_slow || self.is_socket_full { share } else { share.for_prompt_holder() }
    }

    /// Changes whenever a request is processed or a reply is built.
    fn frame_count(&self) -> u64 {
        self.stats.received + self.stats.sent
    }
}

/// The rule counts a step as at most a quarter of its limit, but a reply is built at once. A larger
/// one waits for the exemption.
fn has_room(share: FairShare, total: usize, held: usize, wanted: usize) -> bool {
    share.admits(total, held, wanted) && wanted <= share.limit() / 4
}

/// The estimated size of the reply, if the request is a read. Other replies are small.
fn reply_bytes(connection: &Connection, tree: &Tree, request: &RequestBody) -> Option<usize> {
    if let RequestBody::Read { op, .. } = request {
        Some(connection.estimate_reply(tree, op))
    } else {
        None
    }
}
