//! Decides when a client's input is read and served, and limits how much is buffered.

mod large_buffers;

pub(crate) use large_buffers::LargeBuffers;

use crate::connection::{Connection, ConnectionStage, WaitingRequest};
use crate::frames::has_complete_frame;
use crate::login::LoginStage;

/// High-water mark for a connection's output. Above it, no requests are served until the client reads.
pub(crate) const OUTPUT_BYTES_HIGH: usize = 256 << 10;
/// High-water mark for a connection's queued requests.
const QUEUE_BYTES_HIGH: usize = 1 << 20;
/// Input after which a waiting handshake is no longer read. Below it, reading continues in order to detect a disconnect.
const HANDSHAKE_BYTES_HIGH: usize = 16 << 10;
/// Input after which a connection that is held or has a full socket is no longer read.
const READ_AHEAD_BYTES_HIGH: usize = 4 << 20;
/// Connections that buffer no more than this are exempt from the [`BufferLimits`].
pub(crate) const SMALL_BUFFER_BYTES: usize = 64 << 10;

/// Limits on the buffered input and output of all clients together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BufferLimits {
    /// Total above which clients with more than a small buffer are disconnected. At least twice `jute.maxbuffer` applies.
    pub(crate) bytes_max: usize,
    /// Total of the large requests, and of the large replies, above which further ones wait briefly.
    pub(crate) large_bytes_high: usize,
}

impl Default for BufferLimits {
    fn default() -> BufferLimits {
        BufferLimits { bytes_max: 512 << 20, large_bytes_high: usize::MAX }
    }
}

impl BufferLimits {
    /// The limits for a process that may use `memory_bytes`.
    pub(crate) fn within(self, memory_bytes: usize) -> BufferLimits {
        BufferLimits { bytes_max: self.bytes_max.min(memory_bytes / 2), large_bytes_high: memory_bytes / 32 }
    }

    /// Total of the large requests and replies together above which further ones wait for as long as it takes. A buffer can
    /// allocate twice its charge, and the allocator returns freed ones only after a delay. The margin to `bytes_max` is for small
    /// buffers and for input that is read ahead.
    pub(crate) fn large_bytes_max(self) -> usize {
        self.large_bytes_high.saturating_mul(8).min(self.bytes_max / 4 * 3)
    }

    /// The memory beyond [`Self::large_bytes_max`] that each direction reserves for overtaking slow clients.
    pub(crate) fn large_reserve_bytes(self) -> usize {
        self.large_bytes_max() / 16
    }

    /// Total above which decoded writes are dropped, and little is read ahead. Clients are served without either.
    pub(crate) fn optional_bytes_max(self) -> usize {
        self.bytes_max / 8
    }
}

/// The server-wide conditions that slow down clients.
#[derive(Clone, Copy)]
pub(crate) struct Backpressure {
    pub(crate) is_holding: bool,
    /// Whether connections with a pending request must wait.
    pub(crate) is_overloaded: bool,
    /// Whether all connections together buffer less than [`BufferLimits::optional_bytes_max`].
    pub(crate) has_spare_memory: bool,
}

impl Backpressure {
    /// Whether the connection has requests that can be served now, after being paused for output backpressure or fairness.
    pub(crate) fn has_more(&self, connection: &Connection) -> bool {
        match connection.stage {
            ConnectionStage::FourLetterWord => connection.has_more_chunks && connection.has_output_capacity(),
            ConnectionStage::Open if self.is_holding || connection.awaits_reply_memory => false,
            ConnectionStage::Open if matches!(connection.queue.front(), Some(WaitingRequest::Local { .. })) => {
                connection.has_output_capacity()
            }
            ConnectionStage::Open => {
                has_complete_frame(&connection.input) && !connection.is_blocked && !self.is_throttled(connection)
            }
            ConnectionStage::Handshake | ConnectionStage::Opening | ConnectionStage::Closing => false,
        }
    }

    /// Whether the driver should read from this client now.
    pub(crate) fn wants_input(&self, connection: &Connection) -> bool {
        match connection.stage {
            // After a four-letter word, the client sends nothing more and may have half-closed the socket.
            ConnectionStage::FourLetterWord | ConnectionStage::Closing => false,
            ConnectionStage::Handshake => connection.input.len() < HANDSHAKE_BYTES_HIGH,
            ConnectionStage::Open if self.reads_ahead(connection) => true,
            ConnectionStage::Open if self.is_holding || connection.awaits_request_memory => false,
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
    /// During a hold, only the end of the input shows that the client has abandoned its writes.
    pub(crate) fn reads_ahead(&self, connection: &Connection) -> bool {
        let limit = if self.has_spare_memory { READ_AHEAD_BYTES_HIGH } else { SMALL_BUFFER_BYTES };
        (connection.is_socket_full || self.is_holding) && connection.input.len() < limit
    }

    /// Whether the client's next request must wait for its reads to be served and collected, or for this server.
    pub(crate) fn is_throttled(&self, connection: &Connection) -> bool {
        !connection.has_output_capacity() || connection.queue_bytes > QUEUE_BYTES_HIGH || self.waits_for_server(connection)
    }

    /// Whether the client's next request must wait for an election, for its token to be verified, or for the end of an overload.
    ///
    /// Java stops reading from a connection with an outstanding request while the total exceeds globalOutstandingLimit
    /// (`ServerCnxn.incrOutstandingAndCheckThrottle`).
    pub(crate) fn waits_for_server(&self, connection: &Connection) -> bool {
        self.is_holding
            || matches!(connection.login, LoginStage::Verifying { .. })
            || (self.is_overloaded && !connection.queue.is_empty())
    }
}
