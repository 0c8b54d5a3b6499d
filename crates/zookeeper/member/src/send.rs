//! Output to clients, and the limits on how much is buffered.

use crate::connection::{Connection, ConnectionStage, WaitingRequest};
use crate::frames::has_complete_frame;
use crate::hold::HELD_INPUT_BYTES_HIGH;
use crate::login::LoginStage;
use crate::{ConnectionEventKind, ConnectionId, Connections, DecodedWrites, PublishedUpdate, ReadPermit, ServerView};
use bytes::BytesMut;
use consensus::Instant;
use core::net::SocketAddr;
use core::time::Duration;

/// High-water mark for a connection's output. Above it, no requests are served until the client reads.
pub(crate) const OUTPUT_BYTES_HIGH: usize = 256 << 10;
/// Maximum bytes of watch events for a client that has read nothing for `EVENT_STALL_MAX`. Events are not subject to backpressure,
/// so the client is disconnected instead. It restores its watches when it reconnects.
const EVENT_BYTES_MAX: usize = 64 << 20;
const EVENT_STALL_MAX: Duration = Duration::from_secs(5);
/// High-water mark for a connection's queued requests.
const QUEUE_BYTES_HIGH: usize = 1 << 20;
/// The limit on buffered input and output of all clients together, unless `jute.maxbuffer` is larger than half of it. Above it,
/// clients with more than a small buffer are disconnected.
const BUFFERED_BYTES_MAX: usize = 512 << 20;
/// Input after which a connection with a full socket is no longer read. Below it, the client's pings arrive.
const READ_AHEAD_BYTES_HIGH: usize = 4 << 20;
/// Total buffered bytes above which decoded writes are dropped, and little is read ahead. This is well below the memory limit,
/// because clients are served without either.
const OPTIONAL_BYTES_MAX: usize = 64 << 20;
/// Connections that buffer no more than this are exempt from `BUFFERED_BYTES_MAX`.
const SMALL_BUFFER_BYTES: usize = 64 << 10;
/// Maximum output capacity that a connection retains between replies.
const OUTPUT_BYTES_RESERVED: usize = 16 << 10;

/// The destination of the connections' output: real sockets or test doubles.
pub trait Sockets {
    /// Consumes as much of `output` as fits. `permit` is for the connection's [relay](crate::ConnectionRelay::deliver).
    fn send(&mut self, id: ConnectionId, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult;

    /// Updates the [published nodes](Connections::begin_publishing).
    fn update(&mut self, update: PublishedUpdate);

    /// Signals the end of the stream to the client. If output is still in transit at `reset_at`, the driver must discard it and
    /// reset the connection.
    fn hang_up(&mut self, id: ConnectionId, reset_at: Instant);

    /// Signals that the connection may [want input](Connections::wants_input) again. If `has_more` is set, the driver must
    /// [resume](Connections::resume) it after serving other connections.
    fn resume_reading(&mut self, id: ConnectionId, has_more: bool);
}

/// The result of an attempt to send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendResult {
    /// All output was accepted.
    All,
    /// The socket is full.
    Partial,
    /// The client has disconnected.
    Broken,
}

impl Connections {
    /// Writes pending output to the sockets. Call this after all other processing.
    pub fn flush(&mut self, sockets: &mut dyn Sockets) {
        let steps = [Connections::withdraw, Connections::send_dirty, Connections::publish];
        #[cfg(feature = "mutants")]
        let steps = match self.mutant {
            Some(crate::Mutant::WithdrawsAfterReplies) => [steps[1], steps[0], steps[2]],
            Some(crate::Mutant::PublishesBeforeEvents) => [steps[0], steps[2], steps[1]],
            _ => steps,
        };
        for step in steps {
            step(self, sockets);
        }
    }

    fn send_dirty(&mut self, sockets: &mut dyn Sockets) {
        let mut next = 0;
        // Sending can mark a connection dirty again.
        while let Some(&id) = self.dirty.get(next) {
            next += 1;
            if let Some(connection) = self.get_mut(id) {
                connection.is_dirty = false;
                self.send(sockets, id);
                self.account_memory(id);
            }
        }
        self.dirty.clear();
    }

    fn send(&mut self, sockets: &mut dyn Sockets, id: ConnectionId) {
        let Some(connection) = self.get(id) else { return };
        if self.is_draining && connection.queue.is_empty() {
            self.close(id);
        }
        if self.withholds_output(id) {
            // Revoke the permit. A broken socket is detected by the next read or send.
            sockets.send(id, &mut BytesMut::new(), None);
            return sockets.resume_reading(id, self.has_more(id));
        }
        let permit = self.permit(id);
        let Some(connection) = self.get_mut(id) else { return };
        let output_bytes = connection.output.len();
        let result = sockets.send(id, &mut connection.output, permit);
        let sent_bytes = output_bytes - connection.output.len();
        self.trace_sent(id, sent_bytes);
        self.on_sent(id, sent_bytes);
        let now = self.now;
        let Some(connection) = self.get_mut(id) else { return };
        match result {
            SendResult::All if connection.stage == ConnectionStage::Closing => return sockets.hang_up(id, self.reset_at(id)),
            SendResult::Broken => {
                self.abort(id);
                return sockets.hang_up(id, Instant::NEVER);
            }
            SendResult::All => connection.event_bytes = 0,
            SendResult::Partial
                if connection.event_bytes > EVENT_BYTES_MAX && connection.ignores_events(now, EVENT_STALL_MAX) =>
            {
                let bytes = connection.output.len();
                self.log_event(id, ConnectionEventKind::EventsUnread { bytes });
                return self.on_connection_lost(id);
            }
            SendResult::Partial => {}
        }
        if connection.output.is_empty() && connection.output.capacity() > OUTPUT_BYTES_RESERVED {
            connection.output = BytesMut::new();
        }
        sockets.resume_reading(id, self.has_more(id));
    }

    /// Whether the output must wait for a renewal of the [lease](crate::lease). Without a leader, a closing connection discards it.
    fn withholds_output(&mut self, id: ConnectionId) -> bool {
        let has_ended = self.get(id).is_some_and(|connection| self.lease_end(connection) <= self.now);
        let is_leaderless = self.hold.is_leaderless;
        let Some(connection) = self.get_mut(id).filter(|_| has_ended) else { return false };
        if connection.stage != ConnectionStage::Closing {
            return true;
        }
        if is_leaderless {
            connection.output.clear();
        }
        !connection.output.is_empty()
    }

    /// Whether the connection has requests that can be served now, after being paused for output backpressure or fairness.
    pub(crate) fn has_more(&self, id: ConnectionId) -> bool {
        let Some(connection) = self.get(id) else { return false };
        match connection.stage {
            ConnectionStage::FourLetterWord => connection.has_more_chunks && connection.has_output_capacity(),
            ConnectionStage::Open if self.is_holding() => false,
            ConnectionStage::Open if matches!(connection.queue.front(), Some(WaitingRequest::Local { .. })) => {
                connection.has_output_capacity()
            }
            ConnectionStage::Open => {
                has_complete_frame(&connection.input) && !connection.is_blocked && !self.is_throttled(connection)
            }
            ConnectionStage::Handshake | ConnectionStage::Opening | ConnectionStage::Closing => false,
        }
    }

    /// Updates a connection's memory accounting and enforces the limits.
    pub(crate) fn account_memory(&mut self, id: ConnectionId) {
        let buffered_bytes = self.buffered_bytes;
        let Some(connection) = self.get_mut(id) else { return };
        if buffered_bytes + connection.decoded.bytes() > OPTIONAL_BYTES_MAX {
            connection.decoded = DecodedWrites::default();
        }
        let input = connection.input.len() + connection.decoded.bytes();
        let bytes = input + connection.output.len() + connection.queue_bytes + connection.id_bytes();
        let before = core::mem::replace(&mut connection.buffered_bytes, bytes);
        self.buffered_bytes = self.buffered_bytes - before + bytes;
        if self.buffered_bytes > BUFFERED_BYTES_MAX.max(2 * self.settings.frame_bytes_max) && bytes > SMALL_BUFFER_BYTES {
            self.log_event(id, ConnectionEventKind::OutOfMemory { bytes });
            self.on_connection_lost(id);
        }
    }

    /// The addresses of the clients that have left watch events unread for `duration`.
    pub fn stalled_watchers(&self, now: Instant, duration: Duration) -> impl Iterator<Item = SocketAddr> {
        self.all().filter(move |connection| connection.ignores_events(now, duration)).map(|connection| connection.address)
    }

    /// Resumes a connection whose socket is writable again, or that yielded to other connections.
    pub fn resume(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        self.with_view(view, |this| {
            this.reply_to_queued(view, id);
            this.process_input(view, id);
            this.mark_dirty(id);
        });
    }

    /// Whether the driver should read from this client now.
    pub fn wants_input(&self, id: ConnectionId) -> bool {
        let Some(connection) = self.get(id) else { return true };
        match connection.stage {
            // After a four-letter word, the client sends nothing more and may have half-closed the socket.
            ConnectionStage::FourLetterWord | ConnectionStage::Closing => false,
            ConnectionStage::Handshake => connection.input.len() < HELD_INPUT_BYTES_HIGH,
            ConnectionStage::Open if self.reads_ahead(connection) => true,
            ConnectionStage::Open if self.is_holding() => connection.input.len() < HELD_INPUT_BYTES_HIGH,
            ConnectionStage::Opening => connection.input.len() < OUTPUT_BYTES_HIGH,
            // Keep reading to detect a disconnect, which makes verifying the token unnecessary.
            ConnectionStage::Open if matches!(connection.login, LoginStage::Verifying { .. }) => {
                connection.input.len() < OUTPUT_BYTES_HIGH && !has_complete_frame(&connection.input)
            }
            ConnectionStage::Open => {
                !connection.is_blocked && !self.is_throttled(connection) && !has_complete_frame(&connection.input)
            }
        }
    }

    /// Whether to read requests that cannot be served yet. If the socket is full, only input shows that the client is alive.
    fn reads_ahead(&self, connection: &Connection) -> bool {
        let limit = if self.buffered_bytes < OPTIONAL_BYTES_MAX { READ_AHEAD_BYTES_HIGH } else { SMALL_BUFFER_BYTES };
        connection.is_socket_full && connection.input.len() < limit && !self.touches_only_on_input()
    }

    /// Whether the client's next request must wait for pending requests to complete, for the client to read its replies, for an
    /// election, or for its token to be verified.
    ///
    /// Java stops reading from a connection with an outstanding request while the total exceeds globalOutstandingLimit
    /// (`ServerCnxn.incrOutstandingAndCheckThrottle`).
    pub(crate) fn is_throttled(&self, connection: &Connection) -> bool {
        !connection.has_output_capacity()
            || self.is_holding()
            || matches!(connection.login, LoginStage::Verifying { .. })
            || connection.queue_bytes > QUEUE_BYTES_HIGH
            || ((self.outstanding > self.settings.outstanding_max || self.is_window_half_full()) && !connection.queue.is_empty())
    }
}
