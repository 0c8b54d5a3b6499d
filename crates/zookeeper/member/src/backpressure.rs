//! Decides when a client's input is read and served, and limits how much is buffered.

mod memory;

pub(crate) use memory::SharedMemory;

use crate::connection::{Connection, ConnectionStage, WaitingRequest};
use crate::frames::has_complete_frame;
use crate::login::LoginStage;
use crate::window::PipelineLimits;
use replica::FairShare;

/// High-water mark for a connection's output. Above it, no requests are served until the client
/// reads.
pub(crate) const OUTPUT_BYTES_HIGH: usize = 256 << 10;
/// High-water mark for a connection's queued requests.
const QUEUE_BYTES_HIGH: usize = 1 << 20;
/// Input after which a waiting handshake, or a waiter for memory, is no longer read. Below it,
/// reading continues in order to detect a disconnect.
const WAITING_BYTES_HIGH: usize = 16 << 10;
/// Input after which a connection that is held or has a full socket is no longer read.
const READ_AHEAD_BYTES_HIGH: usize = 4 << 20;
/// Maximum size of a buffer that is negligible for the server's memory.
pub(crate) const SMALL_BUFFER_BYTES: usize = 64 << 10;

/// The server-wide conditions that slow down clients.
#[derive(Clone, Copy)]
pub(crate) struct Backpressure {
    pub(crate) is_holding: bool,
    /// globalOutstandingLimit, and the number of pending requests of all connections.
    pub(crate) slots: FairShare,
    pub(crate) outstanding: usize,
    pub(crate) window: PipelineLimits,
    /// Whether all connections together buffer less than [`SharedMemory::optional_bytes_max`].
    pub(crate) has_spare_memory: bool,
}

impl Backpressure {
    /// Whether the connection has requests that can be served now, after being paused for output
    /// backpressure or fairness.
    pub(crate) fn has_more(&self, connection: &Connection) -> bool {
        match connection.stage {
            ConnectionStage::FourLetterWord => {
                connection.has_more_chunks && connection.has_output_capacity()
            }
            ConnectionStage::Open if self.is_holding || connection.awaits_memory => false,
            ConnectionStage::Open
                if matches!(connection.queue.front(), Some(WaitingRequest::Local { .. })) =>
            {
                connection.has_output_capacity()
            }
            ConnectionStage::Open => {
                has_complete_frame(&connection.input)
                    && !connection.is_blocked
                    && !self.is_throttled(connection)
            }
            ConnectionStage::Handshake | ConnectionStage::Opening | ConnectionStage::Closing => {
                false
            }
        }
    }

    /// Whether the driver should read from this client now.
    pub(crate) fn wants_input(&self, connection: &Connection) -> bool {
        match connection.stage {
            // After a four-letter word, the client sends nothing more and may have half-closed the
            // socket.
            ConnectionStage::FourLetterWord | ConnectionStage::Closing => false,
            ConnectionStage::Handshake => connection.input.len() < WAITING_BYTES_HIGH,
            ConnectionStage::Open if self.reads_ahead(connection) => true,
            ConnectionStage::Open if self.is_holding || connection.awaits_memory => false,
            ConnectionStage::Opening => connection.input.len() < OUTPUT_BYTES_HIGH,
            // Keep reading to detect a disconnect, which makes verifying the token unnecessary.
            ConnectionStage::Open if matches!(connection.login, LoginStage::Verifying { .. }) => {
                connection.input.len() < OUTPUT_BYTES_HIGH && !has_complete_frame(&connection.input)
            }
            ConnectionStage::Open => {
                !connection.is_blocked
                    && !self.is_throttled(connection)
                    && !has_complete_frame(&connection.input)
            }
        }
    }

    /// Whether to read requests that cannot be served yet. If the socket is full, only input shows
    /// that the client is alive. During a hold or a wait for memory, only the end of the input
    /// shows that the client has left.
    pub(crate) fn reads_ahead(&self, connection: &Connection) -> bool {
        let limit = if self.has_spare_memory { READ_AHEAD_BYTES_HIGH } else { SMALL_BUFFER_BYTES };
        let is_sending = connection.is_socket_full || !connection.backlog.is_empty();
        ((is_sending || self.is_holding) && connection.input.len() < limit)
            || (connection.awaits_memory && connection.input.len() < WAITING_BYTES_HIGH)
    }

    /// Whether the client's next request must wait for its earlier ones to be served and collected,
    /// or for this server.
    pub(crate) fn is_throttled(&self, connection: &Connection) -> bool {
        !connection.has_output_capacity()
            || connection.queue_bytes > QUEUE_BYTES_HIGH
            || self.exceeds_share(connection)
            || self.waits_for_server(connection)
    }

    /// Whether the connection's pending requests leave too little for the others. Their replies
    /// resume it.
    fn exceeds_share(&self, connection: &Connection) -> bool {
        !connection.queue.is_empty()
            && (!self.slots.admits(self.outstanding, connection.queue.len(), 1)
                || !self.window.admits(connection.submitted_bytes))
    }

    /// Whether the client's next request must wait for an election, for its token to be verified,
    /// or for the end of an overload.
    ///
    /// Java stops reading from a connection with an outstanding request while the total exceeds
    /// globalOutstandingLimit (`ServerCnxn.incrOutstandingAndCheckThrottle`).
    pub(crate) fn waits_for_server(&self, connection: &Connection) -> bool {
        self.is_holding
            || matches!(connection.login, LoginStage::Verifying { .. })
            || (self.outstanding > self.slots.limit() && !connection.queue.is_empty())
    }
}
