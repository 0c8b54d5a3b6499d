//! Makes large requests and replies wait for memory, so that a burst of them stays below the limit at which clients are disconnected.
//!
//! A large request is charged from its length prefix until it is processed, and a reply until the socket has accepted all output.
//! Each direction has its own budget, because a request can wait for earlier replies. Any size is admitted while there is room.
//!
//! A waiter's pings wait too, and a few slow clients can fill a budget. So twice per tick, a budget that has waiters is extended to
//! [`BufferLimits::large_bytes_max`].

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

pub(crate) struct LargeBuffers {
    limits: BufferLimits,
    requests: Budget,
    replies: Budget,
}

#[derive(Default)]
struct Budget {
    is_extended: bool,
    bytes: usize,
    holders: BTreeMap<ConnectionId, usize>,
    /// Oldest first.
    waiters: Vec<ConnectionId>,
}

impl LargeBuffers {
    pub(crate) fn new(limits: BufferLimits) -> LargeBuffers {
        LargeBuffers { limits, requests: Budget::default(), replies: Budget::default() }
    }

    fn must_requests_wait(&self) -> bool {
        self.is_full(&self.requests)
    }

    fn must_replies_wait(&self) -> bool {
        self.is_full(&self.replies)
    }

    fn is_full(&self, budget: &Budget) -> bool {
        budget.bytes > self.limits.large_bytes_high
            && (!budget.is_extended || self.requests.bytes + self.replies.bytes > self.limits.large_bytes_max())
    }
}

impl Connections {
    /// Reserves memory for an incomplete frame, or pauses the connection's input until there is some.
    pub(crate) fn admit_frame(&mut self, id: ConnectionId, frame_bytes: usize) {
        let must_wait = self.large_buffers.must_requests_wait();
        let budget = &mut self.large_buffers.requests;
        if frame_bytes <= SMALL_BUFFER_BYTES || budget.holders.contains_key(&id) {
            return;
        }
        let Some(connection) = self.table.get_mut(id) else { return };
        if must_wait {
            budget.wait(id, &mut connection.awaits_request_memory);
        } else {
            budget.charge(id, frame_bytes);
        }
    }

    /// Releases the memory of a frame that has been processed or dropped.
    pub(crate) fn release_frame(&mut self, id: ConnectionId) {
        // Reading ahead can complete a frame that is still waiting.
        if let Some(connection) = self.table.get_mut(id) {
            connection.awaits_request_memory = false;
        }
        self.large_buffers.requests.release(id);
        self.resume_requests();
    }

    fn resume_requests(&mut self) {
        if self.large_buffers.must_requests_wait() {
            return;
        }
        for waiter in core::mem::take(&mut self.large_buffers.requests.waiters) {
            let Some(connection) = self.table.get_mut(waiter).filter(|it| it.awaits_request_memory) else { continue };
            connection.awaits_request_memory = false;
            // The client has not stalled: the server was not reading.
            connection.touch(self.now);
            let frame_bytes = connection.input.first_chunk().map_or(0, |length| u32::from_be_bytes(*length));
            self.admit_frame(waiter, frame_bytes as usize);
            self.table.mark_dirty(waiter);
        }
    }

    /// Whether the request in `frame` may be served now. If not, the connection is resumed when there is memory for its reply.
    pub(crate) fn admit_reply(&mut self, tree: &Tree, id: ConnectionId, frame: &[u8]) -> bool {
        if self.large_buffers.must_replies_wait()
            && !is_for_replica(frame)
            && let Some(connection) = self.table.get_mut(id)
            && decode_request(frame, self.settings.frame_bytes_max)
                .is_ok_and(|call| has_large_reply(connection, tree, &call.request))
        {
            self.large_buffers.replies.wait(id, &mut connection.awaits_reply_memory);
            return false;
        }
        true
    }

    /// Like [`Self::admit_reply`], for the head of the connection's queue.
    pub(crate) fn admit_queued_reply(&mut self, tree: &Tree, id: ConnectionId) -> bool {
        if self.large_buffers.must_replies_wait()
            && let Some(connection) = self.table.get_mut(id)
            && let Some(WaitingRequest::Local { request, .. }) = connection.queue.front()
            && has_large_reply(connection, tree, &request.request)
        {
            self.large_buffers.replies.wait(id, &mut connection.awaits_reply_memory);
            return false;
        }
        true
    }

    /// Charges or releases the output of a connection, which may have been removed.
    pub(crate) fn account_replies(&mut self, id: ConnectionId) {
        let bytes = self.table.output_len(id);
        if bytes > SMALL_BUFFER_BYTES {
            self.large_buffers.replies.charge(id, bytes);
        } else if bytes == 0 {
            self.large_buffers.replies.release(id);
            self.resume_replies();
        }
    }

    fn resume_replies(&mut self) {
        if self.large_buffers.must_replies_wait() {
            return;
        }
        for waiter in core::mem::take(&mut self.large_buffers.replies.waiters) {
            let Some(connection) = self.table.get_mut(waiter) else { continue };
            connection.awaits_reply_memory = false;
            connection.is_blocked = false;
            self.table.mark_dirty(waiter);
        }
    }

    /// Extends the budgets that have waiters, and ends the extensions that are no longer used.
    pub(crate) fn extend_large_budgets(&mut self) {
        let LargeBuffers { limits, requests, replies } = &mut self.large_buffers;
        for budget in [requests, replies] {
            budget.is_extended = budget.bytes > limits.large_bytes_high && (budget.is_extended || !budget.waiters.is_empty());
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

fn has_large_reply(connection: &Connection, tree: &Tree, request: &RequestBody) -> bool {
    matches!(request, RequestBody::Read { op, .. } if connection.estimate_reply(tree, op) + connection.output.len() > SMALL_BUFFER_BYTES)
}

impl Budget {
    fn wait(&mut self, id: ConnectionId, is_waiting: &mut bool) {
        if !core::mem::replace(is_waiting, true) {
            self.waiters.push(id);
        }
    }

    /// Raises a connection's charge to `bytes`. A buffer keeps its allocation until it is empty.
    fn charge(&mut self, id: ConnectionId, bytes: usize) {
        let charged = self.holders.entry(id).or_default();
        self.bytes += bytes.saturating_sub(*charged);
        *charged = bytes.max(*charged);
    }

    fn release(&mut self, id: ConnectionId) {
        self.bytes -= self.holders.remove(&id).unwrap_or(0);
    }

    fn contended_holders(&self) -> impl Iterator<Item = (ConnectionId, usize)> {
        self.holders.iter().filter(|_| !self.waiters.is_empty()).map(|(&id, &bytes)| (id, bytes))
    }
}
