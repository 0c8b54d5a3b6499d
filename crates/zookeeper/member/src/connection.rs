//! One client's connection, without its socket.

use crate::backlog::Backlog;
use crate::backpressure::OUTPUT_BYTES_HIGH;
use crate::lease::SessionLease;
use crate::login::LoginStage;
use crate::order::Ownership;
use crate::overtake::QueueSummary;
use crate::reply::EncodedReply;
use crate::stats::short_name;
use crate::trace::ConnectionTraces;
use crate::{ConnectionStats, DecodedWrites, Outcome};
use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::{format, vec, vec::Vec};
use bytes::BytesMut;
use consensus::{Instant, WallTime};
use core::net::{IpAddr, SocketAddr};
use replica::RequestToken;
use znodes::Id;
use zookeeper_wire::client::RequestWithHeader;

/// Maximum number and total size of a connection's identities (unlimited in Java). Every write
/// carries all of them to the leader.
const IDS_MAX: usize = 4096;
const ID_BYTES_MAX: usize = 512 << 10;

/// The id of a connection. It is never reused within a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId {
    /// Index into the connection table.
    pub(crate) slot: u32,
    /// Number of times that the slot was used before.
    pub(crate) generation: u32,
}

impl ConnectionId {
    /// Returns a small index that is unique until this connection is removed.
    pub fn slot(self) -> usize {
        self.slot as usize
    }

    /// Returns the number of earlier connections in this slot.
    pub fn generation(self) -> u32 {
        self.generation
    }
}

/// The stage of a connection's lifecycle.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConnectionStage {
    /// Waiting for a connect request or a four-letter word.
    Handshake,
    /// Responding to a four-letter word.
    FourLetterWord,
    /// Waiting for a new session to be committed, or for the leader to revalidate an existing one.
    Opening,
    /// The session is established.
    Open,
    /// Flushing the remaining output before closing.
    Closing,
}

/// A request whose reply cannot be sent yet.
#[derive(Debug)]
pub(crate) enum WaitingRequest {
    /// A write or `sync` submitted to the replica. Completes once it has an outcome and is at the
    /// head of the queue.
    Submitted {
        token: RequestToken,
        xid: i32,
        op: i32,
        received_at: Instant,
        outcome: Option<Outcome>,
    },
    /// Served from the local tree once it is at the head of the queue, so that a session reads its
    /// own writes.
    Local { request: Box<RequestWithHeader>, bytes: usize, received_at: Instant },
    /// An already encoded reply, sent once it is at the head of the queue.
    Encoded(EncodedReply),
}

impl WaitingRequest {
    /// The memory of the request or reply. A submitted request counts in the window instead.
    fn bytes(&self) -> usize {
        match self {
            WaitingRequest::Submitted { .. } => 0,
            WaitingRequest::Local { bytes, .. } => *bytes,
            WaitingRequest::Encoded(reply) => reply.bytes.len(),
        }
    }
}

/// One client's connection.
pub(crate) struct Connection {
    pub(crate) address: SocketAddr,
    pub(crate) stage: ConnectionStage,
    /// Set once the client has closed its session or failed to authenticate.
    pub(crate) ignores_input: bool,
    /// Session id, or 0 if there is none yet.
    pub(crate) session: i64,
    /// Whether the handshake has succeeded.
    pub(crate) has_session: bool,
    /// Session timeout in milliseconds.
    pub(crate) timeout: i32,
    /// Whether the session is read-only, and therefore local to this server.
    pub(crate) is_read_only: bool,
    /// Whether the connect request had the `readOnly` field. If so, the client expects it in the
    /// response.
    pub(crate) sent_read_only_flag: bool,
    /// The client's authenticated identities.
    pub(crate) ids: Vec<Id>,
    /// The subset of `ids` that are [aliases](crate::ascii_credentials).
    pub(crate) aliases: BTreeSet<Id>,
    /// The copy of `ids` last shared with the relay.
    pub(crate) shared_ids: Arc<[Id]>,
    pub(crate) login: LoginStage,
    /// Total bytes received on the server's thread.
    pub(crate) received_bytes: u64,
    /// Unprocessed input.
    pub(crate) input: BytesMut,
    /// Writes that were decoded on the client's thread. Their bytes are in `input` or still in
    /// transit.
    pub(crate) decoded: DecodedWrites,
    /// Pending requests, oldest first.
    pub(crate) queue: VecDeque<WaitingRequest>,
    /// Total size of the records in `queue`.
    pub(crate) queue_bytes: usize,
    /// Number of requests in `queue` that are served from the tree.
    pub(crate) queued_reads: usize,
    pub(crate) summary: QueueSummary,
    /// Whether the next request in `input` is blocked by a pending request of this or another
    /// connection.
    pub(crate) is_blocked: bool,
    /// Whether the connection is waiting for capacity in the [window](crate::window).
    pub(crate) awaits_window: bool,
    /// The connection's part of the window.
    pub(crate) submitted_bytes: usize,
    /// Whether the rest of the next request, or the next reply, waits for
    /// [memory](crate::backpressure::SharedMemory).
    pub(crate) awaits_memory: bool,
    /// Output that the socket has not accepted yet.
    pub(crate) output: BytesMut,
    /// The output that follows `output`.
    pub(crate) backlog: Backlog,
    /// The greatest length of `output` in its current allocation. Sending does not free any of
    /// that.
    pub(crate) output_len_max: usize,
    /// Length of the unsent output up to the end of its last reply.
    pub(crate) reply_bytes: usize,
    /// Since when the socket has been full, and whether that lasted long the last time.
    pub(crate) socket_full_since: Option<Instant>,
    pub(crate) is_slow: bool,
    /// Whether the socket was full at the last send.
    pub(crate) is_socket_full: bool,
    /// The time at which the socket last accepted output, or became full.
    pub(crate) drained_at: Instant,
    /// Whether the bytes that the socket has accepted, but not delivered, must be discarded when it
    /// is closed.
    pub(crate) needs_reset: bool,
    /// The highest zxid that the client has seen, or will once it has read its output.
    pub(crate) zxid_seen: i64,
    /// Whether the response to a four-letter word has more chunks.
    pub(crate) has_more_chunks: bool,
    /// Bytes of watch events that were copied to the output at once.
    pub(crate) event_bytes: usize,
    /// Whether a watch has fired whose event is not in the output yet.
    pub(crate) has_fired_watch: bool,
    /// Memory usage as of the last accounting.
    pub(crate) buffered_bytes: usize,
    /// The part of `buffered_bytes` that is input.
    pub(crate) input_bytes: usize,
    /// Time of the last [touch](crate::session), if not yet reported to the leader.
    pub(crate) touched_at: Option<Instant>,
    /// Time of the last evidence that the client is there.
    pub(crate) last_active: Instant,
    /// The value of `last_active` when the last [hold](crate::hold) began.
    pub(crate) active_before_hold: Instant,
    pub(crate) ownership: Ownership,
    /// Whether an earlier connection of the session still has pending writes on this server.
    pub(crate) awaits_earlier_writes: bool,
    pub(crate) lease: Option<SessionLease>,
    /// Whether the connection is in the dirty list, which is processed at the end of the iteration.
    pub(crate) is_dirty: bool,
    pub(crate) stats: ConnectionStats,
    pub(crate) traces: ConnectionTraces,
}

impl Connection {
    pub(crate) fn new(address: SocketAddr, now: Instant, wall: WallTime) -> Connection {
        Connection {
            address,
            stage: ConnectionStage::Handshake,
            ignores_input: false,
            session: 0,
            has_session: false,
            timeout: 0,
            is_read_only: false,
            sent_read_only_flag: false,
            // Every client has an `ip` identity (Java: the `NIOServerCnxn` constructor).
            ids: vec![Id { scheme: "ip".to_owned(), id: host(address) }],
            aliases: BTreeSet::new(),
            shared_ids: Arc::default(),
            login: LoginStage::default(),
            received_bytes: 0,
            input: BytesMut::new(),
            decoded: DecodedWrites::default(),
            queue: VecDeque::new(),
            queue_bytes: 0,
            queued_reads: 0,
            summary: QueueSummary::default(),
            is_blocked: false,
            awaits_window: false,
            submitted_bytes: 0,
            awaits_memory: false,
            output: BytesMut::new(),
            backlog: Backlog::default(),
            output_len_max: 0,
            reply_bytes: 0,
            socket_full_since: None,
            is_slow: false,
            is_socket_full: false,
            drained_at: now,
            needs_reset: false,
            zxid_seen: 0,
            has_more_chunks: false,
            event_bytes: 0,
            has_fired_watch: false,
            buffered_bytes: 0,
            input_bytes: 0,
            touched_at: None,
            last_active: now,
            active_before_hold: now,
            ownership: Ownership::Recorded,
            awaits_earlier_writes: false,
            lease: None,
            is_dirty: false,
            stats: ConnectionStats::new(wall),
            traces: ConnectionTraces::default(),
        }
    }

    pub(crate) fn enqueue(&mut self, waiting: WaitingRequest) {
        self.queue_bytes += waiting.bytes();
        self.queued_reads += usize::from(matches!(waiting, WaitingRequest::Local { .. }));
        self.queue.push_back(waiting);
    }

    pub(crate) fn next(&mut self) -> Option<WaitingRequest> {
        let next = self.queue.pop_front()?;
        self.queue_bytes -= next.bytes();
        self.queued_reads -= usize::from(matches!(next, WaitingRequest::Local { .. }));
        Some(next)
    }

    /// Drops all pending requests and returns their number.
    pub(crate) fn clear_queue(&mut self) -> usize {
        self.queue_bytes = 0;
        self.queued_reads = 0;
        self.summary = QueueSummary::default();
        core::mem::take(&mut self.queue).len()
    }

    /// Returns the operation name and arrival time of the oldest pending request.
    pub(crate) fn oldest_pending(&self) -> Option<(&'static str, Instant)> {
        self.queue.iter().find_map(|waiting| match waiting {
            WaitingRequest::Submitted { op, received_at, .. } => {
                Some((short_name(*op), *received_at))
            }
            WaitingRequest::Local { request, received_at, .. } => {
                Some((short_name(request.op), *received_at))
            }
            WaitingRequest::Encoded(_) => None,
        })
    }

    /// The opcode of the oldest write that has no reply yet.
    pub(crate) fn pending_write(&self) -> Option<i32> {
        self.queue.iter().find_map(|waiting| match *waiting {
            WaitingRequest::Submitted { op, .. } if op != zookeeper_wire::opcode::SYNC => Some(op),
            _ => None,
        })
    }

    /// Whether more output may be queued before the client reads some.
    pub(crate) fn has_output_capacity(&self) -> bool {
        self.unsent_bytes() <= OUTPUT_BYTES_HIGH
    }

    /// Whether the client needs a while to receive its output.
    pub(crate) fn is_behind(&self) -> bool {
        self.is_socket_full || (!self.backlog.is_empty() && !self.has_output_capacity())
    }

    /// Whether the client has left watch events unread for `duration`.
    pub(crate) fn ignores_events(&self, now: Instant, duration: core::time::Duration) -> bool {
        self.unread_event_bytes() > 0
            && self.is_socket_full
            && now.since(self.drained_at) >= duration
    }

    /// Whether this client has a pending closeSession. It must not be disconnected before it gets
    /// the reply.
    pub(crate) fn is_closing_session(&self) -> bool {
        self.queue.iter().any(|waiting| {
            matches!(
                waiting,
                WaitingRequest::Submitted { op: zookeeper_wire::opcode::CLOSE_SESSION, .. }
            )
        })
    }

    /// Whether adding `ids` would stay within the identity limits.
    pub(crate) fn can_add_ids(&self, ids: &[Id]) -> bool {
        let new_ids = ids.iter().filter(|id| !self.ids.contains(id));
        let (count, bytes) = new_ids
            .fold((self.ids.len(), self.id_bytes()), |(count, bytes), id| {
                (count + 1, bytes + id_size(id))
            });
        count <= IDS_MAX && bytes <= ID_BYTES_MAX
    }

    /// Total size of the identities.
    pub(crate) fn id_bytes(&self) -> usize {
        self.ids.iter().map(id_size).sum()
    }

    /// Adds an authenticated identity, unless it is already present.
    pub(crate) fn add_id(&mut self, id: Id) {
        self.aliases.remove(&id);
        if !self.ids.contains(&id) {
            self.ids.push(id);
        }
    }
}

fn id_size(id: &Id) -> usize {
    id.scheme.len() + id.id.len()
}

/// Formats the address as it appears in ACLs.
pub(crate) fn host(address: SocketAddr) -> String {
    match address.ip() {
        IpAddr::V4(ip) => ip.to_string(),
        // Java prints all eight groups, without `::` compression.
        IpAddr::V6(ip) => ip.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_format_matches_java() {
        for (address, expected) in [("127.0.0.1:1", "127.0.0.1"), ("[::1]:1", "0:0:0:0:0:0:0:1")] {
            assert_eq!(host(address.parse().expect("valid address")), expected);
        }
    }
}
