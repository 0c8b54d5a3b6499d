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

use crate::{ConnectionId, Connections};
use alloc::vec::Vec;

/// Estimated memory for tracking one request, in addition to its contents.
const REQUEST_OVERHEAD_BYTES: usize = 512;

/// The requests that wait for the replica, including those of closed connections.
#[derive(Default)]
pub(crate) struct RequestWindow {
    bytes: usize,
    /// Connections that found the window full, oldest first.
    blocked: Vec<ConnectionId>,
}

impl Connections {
    /// Whether connections with a pending request must wait.
    pub(crate) fn is_window_half_full(&self) -> bool {
        self.window.bytes > self.settings.window_bytes / 2
    }

    /// Whether a connection may submit a request. If not, it is resumed when there is room.
    pub(crate) fn admit_request(&mut self, id: ConnectionId) -> bool {
        if self.window.bytes <= self.settings.window_bytes {
            return true;
        }
        if self.get_mut(id).is_some_and(|connection| !core::mem::replace(&mut connection.awaits_window, true)) {
            self.window.blocked.push(id);
        }
        false
    }

    /// Counts a submitted request, which carries its client's identities. Returns the size to release later.
    pub(crate) fn reserve_window(&mut self, id: ConnectionId, frame_bytes: usize) -> usize {
        let bytes = frame_bytes + self.get(id).map_or(0, |connection| connection.id_bytes()) + REQUEST_OVERHEAD_BYTES;
        self.window.bytes += bytes;
        bytes
    }

    /// Releases a completed request's reservation and wakes the blocked connections.
    pub(crate) fn release_window(&mut self, bytes: usize) {
        self.window.bytes -= bytes;
        for id in core::mem::take(&mut self.window.blocked) {
            if let Some(connection) = self.get_mut(id) {
                connection.awaits_window = false;
                self.mark_dirty(id);
            }
        }
    }
}
