//! Backpressure for writes and syncs: a limit on the bytes that wait for the replica's response.
//!
//! A session's requests execute in FIFO order (ZooKeeper paper §2.3), so none may be rejected for load. The server stops reading instead:
//!
//! | window | waits | resumes |
//! |---|---|---|
//! | half full | a connection with a pending request | with its own responses |
//! | full | every connection with a write or a sync | in order of arrival, when there is room |
//!
//! So a client that pipelines leaves room for the others. A forwarded write counts until it is applied here, which also bounds the leader's queue.

use crate::ConnectionId;
use crate::table::ConnectionTable;
use alloc::vec::Vec;

/// Estimated memory for tracking one request, in addition to its contents.
const REQUEST_OVERHEAD_BYTES: usize = 512;

/// The requests that wait for the replica, including those of closed connections.
pub(crate) struct RequestWindow {
    bytes: usize,
    bytes_max: usize,
    /// Connections that found the window full, oldest first.
    blocked: Vec<ConnectionId>,
}

impl RequestWindow {
    pub(crate) fn new(bytes_max: usize) -> RequestWindow {
        RequestWindow { bytes: 0, bytes_max, blocked: Vec::new() }
    }

    /// Whether connections with a pending request must wait.
    pub(crate) fn is_half_full(&self) -> bool {
        self.bytes > self.bytes_max / 2
    }

    /// Whether a connection may submit a request. If not, it is resumed when there is room.
    pub(crate) fn admit(&mut self, table: &mut ConnectionTable, id: ConnectionId) -> bool {
        if self.bytes <= self.bytes_max {
            return true;
        }
        if table.get_mut(id).is_some_and(|connection| !core::mem::replace(&mut connection.awaits_window, true)) {
            self.blocked.push(id);
        }
        false
    }

    /// Counts a submitted request. Returns the size to release later.
    pub(crate) fn reserve(&mut self, content_bytes: usize) -> usize {
        let bytes = content_bytes + REQUEST_OVERHEAD_BYTES;
        self.bytes += bytes;
        bytes
    }

    /// Releases a completed request's reservation and wakes the blocked connections.
    pub(crate) fn release(&mut self, table: &mut ConnectionTable, bytes: usize) {
        self.bytes -= bytes;
        for id in core::mem::take(&mut self.blocked) {
            if let Some(connection) = table.get_mut(id) {
                connection.awaits_window = false;
                table.mark_dirty(id);
            }
        }
    }
}
