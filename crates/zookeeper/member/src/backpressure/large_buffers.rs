//! Makes large requests and replies wait for memory, so that a burst of them stays below the limit at which clients are disconnected.
//!
//! A large request is charged in full from its first [`PROBE_BYTES`] until it is processed, so an admitted one can always finish.
//! A reply is charged until the socket has accepted all output.
//! Each direction has its own budget, because a request can wait for earlier replies. Any size is admitted while there is room.
//!
//! A waiter's pings wait too, and a few slow clients can fill a budget. So twice per tick, a budget that has waiters is extended to
//! [`BufferLimits::large_bytes_max`].
//!
//! Many slow clients can fill that too, so each budget has a reserve. A request may use it only if it began to arrive quickly. A
//! reader's speed is unknown in advance, and a sender can slow down, so a buffer may take at most half of the free reserve: the rest
//! remains for smaller ones. The reserve is accounted separately, so its users cannot starve the waiters that they overtake.

use crate::backpressure::{BufferLimits, SMALL_BUFFER_BYTES};
use crate::connection::{Connection, WaitingRequest};
use crate::request::{decode_request, is_for_replica};
use crate::{ConnectionEventKind, ConnectionId, Connections};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use consensus::Instant;
use core::time::Duration;
use znodes::Tree;
use zookeeper_wire::client::RequestBody;

/// Maximum time for which a client may hold a large buffer without progress while others wait. Their pings wait too.
const STALL_MAX: Duration = Duration::from_secs(2);
/// Bytes of a large request that are read without a charge, to measure the client's speed. More than one TLS record or initial TCP
/// window, which even a slow client delivers at once.
const PROBE_BYTES: usize = 24 << 10;
/// Maximum time for [`PROBE_BYTES`] to arrive if the request is to use the reserve.
const PROBE_TIME_MAX: Duration = Duration::from_millis(200);

pub(crate) struct LargeBuffers {
    limits: BufferLimits,
    requests: Budget,
    replies: Budget,
}

#[derive(Default)]
struct Budget {
    is_extended: bool,
    main: Pool,
    /// Charged only while `main` is full.
    reserve: Pool,
    /// Oldest first.
    waiters: Vec<Claim>,
}

#[derive(Default)]
struct Pool {
    bytes: usize,
    holders: BTreeMap<ConnectionId, usize>,
}

/// A connection's demand for a large buffer.
#[derive(Clone, Copy)]
struct Claim {
    id: ConnectionId,
    bytes: usize,
    is_slow: bool,
}

impl LargeBuffers {
    pub(crate) fn new(limits: BufferLimits) -> LargeBuffers {
        LargeBuffers { limits, requests: Budget::default(), replies: Budget::default() }
    }

    /// Charges a request or adds it to the waiters. Returns whether it was charged.
    fn admit_request(&mut self, claim: Claim) -> bool {
        let has_room = self.has_room(&self.requests, claim);
        if has_room {
            self.requests.charge(claim.id, claim.bytes, self.is_full(&self.requests));
        } else {
            self.requests.waiters.push(claim);
        }
        has_room
    }

    /// Whether the reply to `request` is small or has room. If not, adds the connection to the waiters.
    fn admit_reply(&mut self, id: ConnectionId, connection: &Connection, tree: &Tree, request: &RequestBody) -> bool {
        let RequestBody::Read { op, .. } = request else { return true };
        let claim = Claim { id, bytes: connection.estimate_reply(tree, op) + connection.output.len(), is_slow: false };
        let is_admitted = claim.bytes <= SMALL_BUFFER_BYTES || self.has_room(&self.replies, claim);
        if !is_admitted && !connection.awaits_reply_memory {
            // The earlier output drains while the reply waits.
            self.replies.waiters.push(Claim { bytes: claim.bytes - connection.output.len(), ..claim });
        }
        is_admitted
    }

    fn has_room(&self, budget: &Budget, claim: Claim) -> bool {
        let free_bytes = self.limits.large_reserve_bytes().saturating_sub(budget.reserve.bytes);
        !self.is_full(budget) || (!claim.is_slow && claim.bytes <= free_bytes / 2 && !budget.is_held_by(claim.id))
    }

    fn is_reply_budget_full(&self) -> bool {
        self.is_full(&self.replies)
    }

    /// Whether only the reserve is left.
    fn is_full(&self, budget: &Budget) -> bool {
        let total_bytes = self.requests.main.bytes + self.replies.main.bytes;
        budget.main.bytes > self.limits.large_bytes_high && (!budget.is_extended || total_bytes > self.limits.large_bytes_max())
    }
}

impl Connections {
    /// Reserves memory for an incomplete frame, or pauses the connection's input until there is some.
    pub(crate) fn admit_frame(&mut self, id: ConnectionId, frame_bytes: usize, received_bytes: usize) {
        if frame_bytes <= SMALL_BUFFER_BYTES || self.large_buffers.requests.is_held_by(id) {
            return;
        }
        let Some(connection) = self.table.get_mut(id).filter(|it| !it.awaits_request_memory) else { return };

        let began_at = *connection.large_frame_began_at.get_or_insert(self.now);
        if received_bytes >= PROBE_BYTES {
            let claim = Claim { id, bytes: frame_bytes, is_slow: self.now.since(began_at) > PROBE_TIME_MAX };
            connection.awaits_request_memory = !self.large_buffers.admit_request(claim);
        }
    }

    /// Forgets when a large frame began. Time in which the server does not read says nothing about the client's speed.
    pub(crate) fn restart_speed_probe(&mut self, id: ConnectionId) {
        if let Some(connection) = self.table.get_mut(id) {
            connection.large_frame_began_at = None;
        }
    }

    /// Releases the memory of a frame that has been processed or dropped.
    pub(crate) fn release_frame(&mut self, id: ConnectionId) {
        if let Some(connection) = self.table.get_mut(id) {
            connection.large_frame_began_at = None;
            // Reading ahead can complete a frame that is still waiting.
            if core::mem::take(&mut connection.awaits_request_memory) {
                self.large_buffers.requests.waiters.retain(|claim| claim.id != id);
            }
        }

        if self.large_buffers.requests.release(id) {
            self.resume_requests();
            self.resume_replies();
        }
    }

    fn resume_requests(&mut self) {
        for claim in core::mem::take(&mut self.large_buffers.requests.waiters) {
            if let Some(connection) = self.table.get_mut(claim.id)
                && self.large_buffers.admit_request(claim)
            {
                connection.awaits_request_memory = false;
                // The client has not stalled: the server was not reading.
                connection.touch(self.now);
                self.table.mark_dirty(claim.id);
            }
        }
    }

    /// Whether the request in `frame` may be served now. If not, the connection is resumed when there is memory for its reply.
    pub(crate) fn admit_reply(&mut self, tree: &Tree, id: ConnectionId, frame: &[u8]) -> bool {
        if self.large_buffers.is_reply_budget_full()
            && !is_for_replica(frame)
            && let Some(connection) = self.table.get_mut(id)
            && let Ok(call) = decode_request(frame, self.settings.frame_bytes_max)
            && !self.large_buffers.admit_reply(id, connection, tree, &call.request)
        {
            connection.awaits_reply_memory = true;
            return false;
        }
        true
    }

    /// Like [`Self::admit_reply`], for the head of the connection's queue.
    pub(crate) fn admit_queued_reply(&mut self, tree: &Tree, id: ConnectionId) -> bool {
        if self.large_buffers.is_reply_budget_full()
            && let Some(connection) = self.table.get_mut(id)
            && let Some(WaitingRequest::Local { request, .. }) = connection.queue.front()
            && !self.large_buffers.admit_reply(id, connection, tree, &request.request)
        {
            connection.awaits_reply_memory = true;
            return false;
        }
        true
    }

    /// Charges or releases the output of a connection, which may have been removed.
    pub(crate) fn account_replies(&mut self, id: ConnectionId) {
        let bytes = self.table.output_len(id);
        if bytes > SMALL_BUFFER_BYTES {
            self.large_buffers.replies.charge(id, bytes, self.large_buffers.is_reply_budget_full());
        } else if bytes == 0 && self.large_buffers.replies.release(id) {
            self.resume_replies();
            self.resume_requests();
        }
    }

    fn resume_replies(&mut self) {
        for claim in core::mem::take(&mut self.large_buffers.replies.waiters) {
            let Some(connection) = self.table.get_mut(claim.id) else { continue };
            if self.large_buffers.has_room(&self.large_buffers.replies, claim) {
                connection.awaits_reply_memory = false;
                connection.is_blocked = false;
                self.table.mark_dirty(claim.id);
            } else {
                self.large_buffers.replies.waiters.push(claim);
            }
        }
    }

    /// Extends the budgets that have waiters, and ends the extensions that are no longer used.
    pub(crate) fn extend_large_budgets(&mut self) {
        let LargeBuffers { limits, requests, replies } = &mut self.large_buffers;
        for budget in [requests, replies] {
            budget.is_extended =
                budget.main.bytes > limits.large_bytes_high && (budget.is_extended || !budget.waiters.is_empty());
        }
        self.resume_requests();
        self.resume_replies();
    }

    /// Disconnects the clients that make others wait because they have stopped sending or reading. They keep their sessions.
    pub(crate) fn close_stalled_holders(&mut self, now: Instant) {
        let LargeBuffers { requests, replies, .. } = &self.large_buffers;
        let contended = Vec::from_iter(requests.contended_holders().chain(replies.contended_holders()));
        for (id, bytes) in contended {
            let Some(connection) = self.table.get(id) else { continue };
            let is_stalled = if connection.is_socket_full {
                now.since(connection.drained_at) > STALL_MAX
            } else {
                connection.output.is_empty() && self.wants_input(id) && now.since(connection.last_active) > STALL_MAX
            };
            if is_stalled && !self.is_holding() {
                self.log_event(id, ConnectionEventKind::OutOfMemory { bytes });
                self.reset(id);
            }
        }
    }
}

impl Budget {
    fn is_held_by(&self, id: ConnectionId) -> bool {
        self.main.holders.contains_key(&id) || self.reserve.holders.contains_key(&id)
    }

    /// Raises a connection's charge to `bytes`. The charge leaves the reserve if the main pool has room.
    fn charge(&mut self, id: ConnectionId, bytes: usize, is_full: bool) {
        if is_full && !self.main.holders.contains_key(&id) {
            self.reserve.charge(id, bytes);
        } else {
            self.main.charge(id, bytes.max(self.reserve.release(id)));
        }
    }

    /// Returns whether the connection had a charge.
    fn release(&mut self, id: ConnectionId) -> bool {
        self.main.release(id) + self.reserve.release(id) > 0
    }

    fn contended_holders(&self) -> impl Iterator<Item = (ConnectionId, usize)> {
        let holders = self.main.holders.iter().chain(&self.reserve.holders);
        holders.filter(|_| !self.waiters.is_empty()).map(|(&id, &bytes)| (id, bytes))
    }
}

impl Pool {
    /// Raises a connection's charge to `bytes`. A buffer keeps its allocation until it is empty.
    fn charge(&mut self, id: ConnectionId, bytes: usize) {
        let charged = self.holders.entry(id).or_default();
        self.bytes += bytes.saturating_sub(*charged);
        *charged = bytes.max(*charged);
    }

    /// Returns the released bytes.
    fn release(&mut self, id: ConnectionId) -> usize {
        let bytes = self.holders.remove(&id).unwrap_or(0);
        self.bytes -= bytes;
        bytes
    }
}
