//! Output to clients, and the limits on how much is buffered.

use crate::connection::{Connection, ConnectionStage, WaitingRequest};
use crate::frames::holds_frame;
use crate::login::LoginStage;
use crate::{ConnectionEventKind, ConnectionId, Connections, DecodedWrites, PublishedUpdate, ReadPermit, ServerView};
use bytes::BytesMut;

/// High-water mark for a connection's output. Above it, no requests are served until the client reads.
pub(crate) const OUTPUT_BYTES_HIGH: usize = 256 << 10;
/// Maximum bytes of unread watch events. Events are not subject to backpressure, so the client is disconnected instead. It
/// restores its watches when it reconnects.
const EVENT_BYTES_MAX: usize = 64 << 20;
/// High-water mark for a connection's queued requests.
const QUEUE_BYTES_HIGH: usize = 1 << 20;
/// The limit on buffered input and output of all clients together. Above it, clients with more than a small buffer are disconnected.
const KEPT_BYTES_MAX: usize = 512 << 20;
/// Total buffered bytes above which decoded writes are dropped. They are only an optimization, so this is well below the memory
/// limit.
const KEPT_BYTES_PLENTY: usize = 64 << 20;
/// Connections that buffer no more than this are exempt from `BUFFERED_BYTES_MAX`.
const KEPT_BYTES_LITTLE: usize = 64 << 10;
/// Maximum output capacity that a connection retains between replies.
const OUTPUT_BYTES_RESERVED: usize = 16 << 10;

/// The destination of the connections' output: real sockets or test doubles.
pub trait Sockets {
    /// Consumes as much of `output` as fits. `permit` is for the connection's [relay](crate::ConnectionRelay::deliver).
    fn send(&mut self, id: ConnectionId, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult;

    /// Updates the [published nodes](Connections::begin_publishing).
    fn update(&mut self, update: PublishedUpdate);

    /// Signals the end of the stream to the client.
    fn hang_up(&mut self, id: ConnectionId);

    /// Signals that the connection may [want input](Connections::wants_input) again. If `has_more` is set, the driver must
    /// [resume](Connections::resume) it after serving other connections.
    fn listen(&mut self, id: ConnectionId, has_more: bool);
}

/// The result of an attempt to send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendResult {
    /// All output was accepted.
    All,
    /// The socket is full.
    Part,
    /// The client has disconnected.
    Broken,
}

impl Connections {
    /// Writes pending output to the sockets. Call this after all other processing.
    pub fn flush(&mut self, sockets: &mut dyn Sockets) {
        let steps = [Connections::withdraw, Connections::send_changed, Connections::publish];
        #[cfg(feature = "mutants")]
        let steps = match self.mutant {
            Some(crate::Mutant::WithdrawsAfterAnswers) => [steps[1], steps[0], steps[2]],
            Some(crate::Mutant::PublishesBeforeEvents) => [steps[0], steps[2], steps[1]],
            _ => steps,
        };
        for step in steps {
            step(self, sockets);
        }
    }

    fn send_changed(&mut self, sockets: &mut dyn Sockets) {
        let mut next = 0;
        // Sending can mark a connection dirty again.
        while let Some(&id) = self.changed.get(next) {
            next += 1;
            if let Some(connection) = self.get_mut(id) {
                connection.is_changed = false;
                self.send(sockets, id);
                self.weigh(id);
            }
        }
        self.changed.clear();
    }

    fn send(&mut self, sockets: &mut dyn Sockets, id: ConnectionId) {
        let Some(connection) = self.get(id) else { return };
        if self.is_draining && connection.queue.is_empty() {
            self.close(id);
        }
        let permit = self.permit(id);
        let Some(connection) = self.get_mut(id) else { return };
        match sockets.send(id, &mut connection.output, permit) {
            SendResult::All if connection.stage == ConnectionStage::Closing => return sockets.hang_up(id),
            SendResult::Broken => {
                self.abandon(id);
                return sockets.hang_up(id);
            }
            SendResult::All => connection.event_bytes = 0,
            SendResult::Part if connection.event_bytes > EVENT_BYTES_MAX => {
                let bytes = connection.output.len();
                self.note(id, ConnectionEventKind::EventsUnread { bytes });
                return self.lost(id);
            }
            SendResult::Part => {}
        }
        if connection.output.is_empty() && connection.output.capacity() > OUTPUT_BYTES_RESERVED {
            connection.output = BytesMut::new();
        }
        sockets.listen(id, self.has_more(id));
    }

    /// Whether the connection has requests that can be served now, after being paused for output backpressure or fairness.
    pub(crate) fn has_more(&self, id: ConnectionId) -> bool {
        let Some(connection) = self.get(id) else { return false };
        match connection.stage {
            ConnectionStage::Word => connection.has_more_text && connection.has_room(),
            ConnectionStage::Open if matches!(connection.queue.front(), Some(WaitingRequest::Here { .. })) => {
                connection.has_room()
            }
            ConnectionStage::Open => holds_frame(&connection.input) && !connection.is_stuck && !self.is_throttled(connection),
            ConnectionStage::Greeting | ConnectionStage::Opening | ConnectionStage::Closing => false,
        }
    }

    /// Updates a connection's memory accounting and enforces the limits.
    pub(crate) fn weigh(&mut self, id: ConnectionId) {
        let kept_bytes = self.kept_bytes;
        let Some(connection) = self.get_mut(id) else { return };
        if kept_bytes + connection.decoded.bytes() > KEPT_BYTES_PLENTY {
            connection.decoded = DecodedWrites::default();
        }
        let input = connection.input.len() + connection.decoded.bytes();
        let bytes = input + connection.output.len() + connection.queue_bytes + connection.id_bytes();
        let before = core::mem::replace(&mut connection.kept_bytes, bytes);
        self.kept_bytes = self.kept_bytes - before + bytes;
        if self.kept_bytes > KEPT_BYTES_MAX && bytes > KEPT_BYTES_LITTLE {
            self.note(id, ConnectionEventKind::OutOfMemory { bytes });
            self.lost(id);
        }
    }

    /// Resumes a connection whose socket is writable again, or that yielded to other connections.
    pub fn resume(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        self.act(view, |it| {
            it.answer_queue(view, id);
            it.proceed(view, id);
            it.mark(id);
        });
    }

    /// Whether the driver should read from this client now.
    pub fn is_listening_to(&self, id: ConnectionId) -> bool {
        let Some(connection) = self.get(id) else { return true };
        match connection.stage {
            // After a four-letter word, the client sends nothing more and may have half-closed the socket.
            ConnectionStage::Word | ConnectionStage::Closing => false,
            ConnectionStage::Greeting => true,
            ConnectionStage::Opening => connection.input.len() < OUTPUT_BYTES_HIGH,
            // Keep reading to detect a disconnect, which makes verifying the token unnecessary.
            ConnectionStage::Open if matches!(connection.login, LoginStage::Judged { .. }) => {
                connection.input.len() < OUTPUT_BYTES_HIGH && !holds_frame(&connection.input)
            }
            ConnectionStage::Open => !connection.is_stuck && !self.is_throttled(connection) && !holds_frame(&connection.input),
        }
    }

    /// Whether the client's next request must wait for pending requests to complete, for the client to read its replies, or for
    /// its token to be verified.
    ///
    /// Java stops reading from a connection with an outstanding request while the total exceeds globalOutstandingLimit
    /// (`ServerCnxn.incrOutstandingAndCheckThrottle`).
    pub(crate) fn is_throttled(&self, connection: &Connection) -> bool {
        !connection.has_room()
            || matches!(connection.login, LoginStage::Judged { .. })
            || connection.queue_bytes > QUEUE_BYTES_HIGH
            || ((self.outstanding > self.settings.outstanding_max || self.is_window_half_full()) && !connection.queue.is_empty())
    }
}
