//! Output to clients, and the limits on how much is buffered.

use crate::connection::{Connection, ConnectionStage, WaitingRequest};
use crate::frames::holds_frame;
use crate::login::LoginStage;
use crate::{ConnectionEventKind, ConnectionId, Connections, DecodedWrites, PublishedUpdate, ReadPermit, ServerView};
use bytes::BytesMut;

/// A client that has so much to read does not get more before it has read some.
pub(crate) const OUTPUT_BYTES_HIGH: usize = 256 << 10;
/// Watch events cannot be held back. A client that lets so many bytes of them pile up is let go; it asks for its watches anew when it
/// comes back.
const EVENT_BYTES_MAX: usize = 64 << 20;
/// Bytes of one client's requests that may wait for their turn.
const QUEUE_BYTES_HIGH: usize = 1 << 20;
/// The limit on buffered input and output of all clients together. Above it, clients with more than a small buffer are disconnected.
const KEPT_BYTES_MAX: usize = 512 << 20;
/// Above this, decoded writes are dropped. They only save time, so they go long before memory is short.
const KEPT_BYTES_PLENTY: usize = 64 << 20;
/// A little.
const KEPT_BYTES_LITTLE: usize = 64 << 10;
/// Memory that a connection keeps between its replies.
const OUTPUT_BYTES_RESERVED: usize = 16 << 10;

/// The destination of the connections' output: sockets, or a test's stand-ins.
pub trait Sockets {
    /// Takes off `output` what there is room for. A `permit` is for the connection's [relay](crate::ConnectionRelay::deliver).
    fn send(&mut self, id: ConnectionId, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult;

    /// Changes what is [published](Connections::begin_publishing).
    fn update(&mut self, update: PublishedUpdate);

    /// Signals the end of the stream to the client.
    fn hang_up(&mut self, id: ConnectionId);

    /// The client may be [listened to](Connections::is_listening_to) again. If it `has_more` to be answered it is to be
    /// [resumed](Connections::resume) once others had their turn.
    fn listen(&mut self, id: ConnectionId, has_more: bool);
}

/// The result of an attempt to send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendResult {
    /// Everything is gone.
    All,
    /// The socket takes no more for now.
    Part,
    /// Nobody is there any more.
    Broken,
}

impl Connections {
    /// Offers what there is to say to the sockets. To be called after everything else.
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
        // To send may change a connection again.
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

    /// Whether a client could be answered more at once: it was held back since it had so much to read, and has read it, or since others
    /// were to have their turn.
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

    /// Keeps account of the memory that a connection takes.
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

    /// The socket has room again, or it is this client's turn again.
    pub fn resume(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        self.act(view, |it| {
            it.answer_queue(view, id);
            it.proceed(view, id);
            it.mark(id);
        });
    }

    /// Whether more is wanted from this client now.
    pub fn is_listening_to(&self, id: ConnectionId) -> bool {
        let Some(connection) = self.get(id) else { return true };
        match connection.stage {
            // Who has said a word says nothing more, and may have closed its side.
            ConnectionStage::Word | ConnectionStage::Closing => false,
            ConnectionStage::Greeting => true,
            ConnectionStage::Opening => connection.input.len() < OUTPUT_BYTES_HIGH,
            // Only by listening is it noticed that a client has left, and that its token need not be judged.
            ConnectionStage::Open if matches!(connection.login, LoginStage::Judged { .. }) => {
                connection.input.len() < OUTPUT_BYTES_HIGH && !holds_frame(&connection.input)
            }
            ConnectionStage::Open => !connection.is_stuck && !self.is_throttled(connection) && !holds_frame(&connection.input),
        }
    }

    /// Whether a client's next request has to wait: until others are answered, until the client has read its replies, or until its login is
    /// verified.
    ///
    /// Java stops reading a connection that has a request outstanding while there are more than globalOutstandingLimit in all
    /// (`ServerCnxn.incrOutstandingAndCheckThrottle`).
    pub(crate) fn is_throttled(&self, connection: &Connection) -> bool {
        !connection.has_room()
            || matches!(connection.login, LoginStage::Judged { .. })
            || connection.queue_bytes > QUEUE_BYTES_HIGH
            || ((self.outstanding > self.settings.outstanding_max || self.is_window_half_full()) && !connection.queue.is_empty())
    }
}
