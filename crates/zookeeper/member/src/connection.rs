//! One client's connection, without its socket.

use crate::login::LoginStage;
use crate::send::OUTPUT_BYTES_HIGH;
use crate::stats::short_name;
use crate::{ConnectionStats, DecodedWrites, Outcome};
use alloc::borrow::ToOwned;
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::{format, vec, vec::Vec};
use bytes::{Bytes, BytesMut};
use consensus::{Instant, WallTime};
use core::net::{IpAddr, SocketAddr};
use replica::RequestToken;
use znodes::Id;
use zookeeper_wire::client::RequestWithHeader;

/// As so many a connection is known at most, and their schemes and names take at most so many bytes (Java: no bound). Each of its
/// writes carries all of them to the leader.
const IDS_MAX: usize = 64;
const ID_BYTES_MAX: usize = 16 << 10;

/// The id of a connection. It is never reused within a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ConnectionId {
    /// Its place in the table.
    pub(crate) place: u32,
    /// How many had that place before.
    pub(crate) turn: u32,
}

impl ConnectionId {
    /// A small number that no other connection has until this one is removed.
    pub fn place(self) -> usize {
        self.place as usize
    }
}

/// The stage of a connection's lifecycle.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConnectionStage {
    /// It has not said yet what it wants: a session, or a word.
    Greeting,
    /// It said a word, which is being answered.
    Word,
    /// It waits for its session: a new one to be written into the log, or the leader's word that an old one lives.
    Opening,
    /// It has its session.
    Open,
    /// What was said to it is still on its way; then the connection ends.
    Closing,
}

/// A request that cannot be answered yet.
#[derive(Debug)]
pub(crate) enum WaitingRequest {
    /// It went to the member: a write, or `sync`. Answered once the outcome is here and nothing waits before it.
    Submitted {
        /// Under this name.
        token: RequestToken,
        xid: i32,
        op: i32,
        since: Instant,
        outcome: Option<Outcome>,
    },
    /// It is answered here, from the tree, once nothing waits before it: a session's reads see its own earlier writes.
    Here { call: Box<RequestWithHeader>, bytes: usize, since: Instant },
    /// The answer is known, and has its turn once nothing waits before it.
    Known { reply: Bytes, then_close: bool },
}

/// One client's connection.
pub(crate) struct Connection {
    pub(crate) address: SocketAddr,
    pub(crate) stage: ConnectionStage,
    /// Nothing more that it says is of interest: it has ended its session, or could not show who it is.
    pub(crate) ignores_input: bool,
    /// Its session; 0: none yet.
    pub(crate) session: i64,
    /// The session's time-out in milliseconds.
    pub(crate) timeout: i32,
    /// Its session is known here only, and it may only read.
    pub(crate) is_read_only: bool,
    /// Whether it has said if it would put up with a server that can only read, and so expects that field in the answer.
    pub(crate) knows_read_only: bool,
    /// As whom it is known.
    pub(crate) ids: Vec<Id>,
    /// The same identities, as last passed to its relay.
    pub(crate) shared_ids: Arc<[Id]>,
    pub(crate) login: LoginStage,
    /// All that it has sent here.
    pub(crate) received_bytes: u64,
    /// What it sent and was not looked at yet.
    pub(crate) input: BytesMut,
    /// Writes in `input`, or on their way there, that were decoded on the client's thread.
    pub(crate) decoded: DecodedWrites,
    /// Requests in the order in which they came, the oldest first.
    pub(crate) queue: VecDeque<WaitingRequest>,
    /// Bytes of records in `queue`.
    pub(crate) queue_bytes: usize,
    /// Requests in `queue` that are answered from the tree.
    pub(crate) queued_reads: usize,
    /// The next request in `input` has to wait for what is in `queue`, or for another connection's.
    pub(crate) is_stuck: bool,
    /// It is queued for room in the [window](crate::window).
    pub(crate) awaits_window: bool,
    /// Output that the socket has not accepted yet.
    pub(crate) output: BytesMut,
    /// More of the answer to its word is to come.
    pub(crate) has_more_text: bool,
    /// Bytes of watch events among it.
    pub(crate) event_bytes: usize,
    /// What was last counted of all this.
    pub(crate) kept_bytes: usize,
    /// When it was last heard from, if the leader does not know yet.
    pub(crate) heard: Option<Instant>,
    /// When anything last came from it or went to it.
    pub(crate) active: Instant,
    /// Whether it stands in the list of those to be looked after at the end of the turn.
    pub(crate) is_changed: bool,
    pub(crate) stats: ConnectionStats,
}

impl Connection {
    pub(crate) fn new(address: SocketAddr, now: Instant, wall: WallTime) -> Connection {
        Connection {
            address,
            stage: ConnectionStage::Greeting,
            ignores_input: false,
            session: 0,
            timeout: 0,
            is_read_only: false,
            knows_read_only: false,
            // Every client is known by where it comes from (Java: NIOServerCnxn's constructor).
            ids: vec![Id { scheme: "ip".to_owned(), id: host(address) }],
            shared_ids: Arc::default(),
            login: LoginStage::default(),
            received_bytes: 0,
            input: BytesMut::new(),
            decoded: DecodedWrites::default(),
            queue: VecDeque::new(),
            queue_bytes: 0,
            queued_reads: 0,
            is_stuck: false,
            awaits_window: false,
            output: BytesMut::new(),
            has_more_text: false,
            event_bytes: 0,
            kept_bytes: 0,
            heard: None,
            active: now,
            is_changed: false,
            stats: ConnectionStats::new(wall),
        }
    }

    /// Adds a request to those that wait.
    pub(crate) fn wait(&mut self, waiting: WaitingRequest) {
        if let WaitingRequest::Here { bytes, .. } = &waiting {
            self.queue_bytes += bytes;
            self.queued_reads += 1;
        }
        self.queue.push_back(waiting);
    }

    /// The oldest of them.
    pub(crate) fn next(&mut self) -> Option<WaitingRequest> {
        let next = self.queue.pop_front()?;
        if let WaitingRequest::Here { bytes, .. } = &next {
            self.queue_bytes -= bytes;
            self.queued_reads -= 1;
        }
        Some(next)
    }

    /// Nothing waits any more. Says how much did.
    pub(crate) fn wait_no_more(&mut self) -> usize {
        self.queue_bytes = 0;
        self.queued_reads = 0;
        core::mem::take(&mut self.queue).len()
    }

    /// The oldest request without an answer, and when it came.
    pub(crate) fn waits_for(&self) -> Option<(&'static str, Instant)> {
        self.queue.iter().find_map(|waiting| match waiting {
            WaitingRequest::Submitted { op, since, .. } => Some((short_name(*op), *since)),
            WaitingRequest::Here { call, since, .. } => Some((short_name(call.op), *since)),
            WaitingRequest::Known { .. } => None,
        })
    }

    /// Whether more output may be queued before the client reads some.
    pub(crate) fn has_room(&self) -> bool {
        self.output.len() <= OUTPUT_BYTES_HIGH
    }

    /// Whether a session's end is on its way, asked for by this very client: it waits for the answer, and must not be let go before.
    pub(crate) fn is_closing_session(&self) -> bool {
        self.queue
            .iter()
            .any(|waiting| matches!(waiting, WaitingRequest::Submitted { op: zookeeper_wire::opcode::CLOSE_SESSION, .. }))
    }

    /// Whether it can be known as these, too.
    pub(crate) fn may_also_be(&self, ids: &[Id]) -> bool {
        let more = ids.iter().filter(|id| !self.ids.contains(id));
        let (count, bytes) = more.fold((self.ids.len(), self.id_bytes()), |(count, bytes), id| (count + 1, bytes + weight(id)));
        count <= IDS_MAX && bytes <= ID_BYTES_MAX
    }

    /// The memory that is taken by whom it is known as.
    pub(crate) fn id_bytes(&self) -> usize {
        self.ids.iter().map(weight).sum()
    }

    /// Adds an identity that the client has proved.
    pub(crate) fn is_also(&mut self, id: Id) {
        if !self.ids.contains(&id) {
            self.ids.push(id);
        }
    }
}

fn weight(id: &Id) -> usize {
    id.scheme.len() + id.id.len()
}

/// The address as access lists name it.
pub(crate) fn host(address: SocketAddr) -> String {
    match address.ip() {
        IpAddr::V4(ip) => ip.to_string(),
        // Java writes all eight groups, none of them shortened to `::`.
        IpAddr::V6(ip) => ip.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_written_as_java_writes_them() {
        for (address, written) in [("127.0.0.1:1", "127.0.0.1"), ("[::1]:1", "0:0:0:0:0:0:0:1")] {
            assert_eq!(host(address.parse().expect("an address")), written);
        }
    }
}
