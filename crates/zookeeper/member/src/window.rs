//! Backpressure for writes and syncs: a limit on the bytes that wait for the replica's response.
//!
//! A session's requests execute in FIFO order (ZooKeeper paper §2.3), so none may be rejected for
//! load. The server stops reading instead:
//!
//! | When | waits | resumes |
//! |---|---|---|
//! | A connection holds as much as is free ([`FairShare`]) | that connection | with its own responses |
//! | It holds more than its pipeline limit, and other sessions write | that connection | with its own responses |
//! | The window is full | every connection with a write or a sync | in order of arrival, when there is room |
//!
//! A forwarded write counts until it is applied here, which also bounds the leader's queue.
//!
//! The log is one queue, so a write waits for all that another connection has in flight, long
//! before any limit is near. The pipeline limit is what the ensemble can process in about the usual
//! time of one commit. It therefore grows with the latency of disks and links.
//!
//! That limit is 32 KB per millisecond of a commit. A write counts as its size plus 512 bytes, and
//! about 50 small writes or one large one always fit.

use crate::ConnectionId;
use crate::table::ConnectionTable;
use alloc::vec::Vec;
use consensus::{Entry, Instant};
use core::time::Duration;
use replica::{FairShare, RequestToken};
use zookeeper_wire::txn;

/// Estimated memory for tracking one request, in addition to its contents.
const REQUEST_OVERHEAD_BYTES: usize = 512;
/// Minimum pipeline limit.
const PIPELINE_BYTES_MIN: usize = 32 << 10;
/// Pipeline limit per microsecond of commit time. It is below any ensemble's throughput, or a deep
/// pipeline would raise its own limit.
const PIPELINE_BYTES_PER_MICROSECOND: usize = 32;
/// Time for which the pipeline limit applies after writes of two sessions have followed each other.
const CONTENTION_TIME: Duration = Duration::from_secs(1);

/// The requests that wait for the replica, including those of closed connections.
pub(crate) struct RequestWindow {
    bytes: usize,
    share: FairShare,
    /// Connections that found the window full, oldest first.
    blocked: Vec<ConnectionId>,
    /// A moving average, from the commit times of writes that found the window empty.
    pipeline_bytes: Option<usize>,
    /// The write that is being timed, and when it was submitted.
    timed_write: Option<(RequestToken, Instant)>,
    /// The session of the last transaction.
    last_writer: i64,
    contended_until: Instant,
}

/// The current limits for a connection that has requests in flight.
#[derive(Clone, Copy)]
pub(crate) struct PipelineLimits {
    share: FairShare,
    total: usize,
    bytes_max: usize,
}

impl PipelineLimits {
    /// Whether a connection with `held` bytes in the window may submit another request.
    pub(crate) fn admits(self, held: usize) -> bool {
        held <= self.bytes_max && self.share.admits(self.total, held, 1)
    }
}

impl RequestWindow {
    pub(crate) fn new(bytes_max: usize) -> RequestWindow {
        RequestWindow {
            bytes: 0,
            share: FairShare::slots(bytes_max),
            blocked: Vec::new(),
            pipeline_bytes: None,
            timed_write: None,
            last_writer: 0,
            contended_until: Instant::ZERO,
        }
    }

    pub(crate) fn pipelining(&self, now: Instant) -> PipelineLimits {
        let pipeline_bytes = if now < self.contended_until { self.pipeline_bytes } else { None };
        let bytes_max = pipeline_bytes.unwrap_or(usize::MAX).max(PIPELINE_BYTES_MIN);
        PipelineLimits { share: self.share, total: self.bytes, bytes_max }
    }

    /// Whether a connection may submit a request. If not, it is resumed when there is room.
    pub(crate) fn admit(&mut self, table: &mut ConnectionTable, id: ConnectionId) -> bool {
        if self.bytes <= self.share.limit() {
            return true;
        }
        if table
            .get_mut(id)
            .is_some_and(|connection| !core::mem::replace(&mut connection.awaits_window, true))
        {
            self.blocked.push(id);
        }
        false
    }

    /// Counts a submitted request. Returns the size to release later.
    pub(crate) fn reserve(
        &mut self,
        table: &mut ConnectionTable,
        id: ConnectionId,
        content_bytes: usize,
    ) -> usize {
        let bytes = content_bytes + REQUEST_OVERHEAD_BYTES;
        self.bytes += bytes;
        if let Some(connection) = table.get_mut(id) {
            connection.submitted_bytes += bytes;
        }
        bytes
    }

    /// Releases a completed request's reservation and wakes the blocked connections.
    pub(crate) fn release(&mut self, table: &mut ConnectionTable, id: ConnectionId, bytes: usize) {
        self.bytes -= bytes;
        if let Some(connection) = table.get_mut(id) {
            connection.submitted_bytes -= bytes;
        }

        for id in core::mem::take(&mut self.blocked) {
            if let Some(connection) = table.get_mut(id) {
                connection.awaits_window = false;
                table.mark_dirty(id);
            }
        }
    }

    /// Called before a write is reserved.
    pub(crate) fn on_write(&mut self, token: RequestToken, now: Instant) {
        if self.bytes == 0 {
            self.timed_write = Some((token, now));
        }
    }

    pub(crate) fn on_outcome(&mut self, token: RequestToken, now: Instant) {
        if let Some((_, submitted_at)) = self.timed_write.take_if(|(timed, _)| *timed == token) {
            let bytes =
                now.since(submitted_at).as_micros() as usize * PIPELINE_BYTES_PER_MICROSECOND;
            self.pipeline_bytes = Some((3 * self.pipeline_bytes.unwrap_or(bytes) + bytes) / 4);
        }
    }

    /// Minimizes the pipelines while entries [wait for watchers](crate::pacing). That time says
    /// nothing about the ensemble's throughput.
    pub(crate) fn on_pause(&mut self, now: Instant) {
        self.timed_write = None;
        self.pipeline_bytes = Some(0);
        self.contended_until = now + CONTENTION_TIME;
    }

    /// Notices whether several sessions write, through any server.
    pub(crate) fn on_committed(&mut self, entries: &[Entry], now: Instant) {
        for (session, _) in entries.iter().filter_map(|entry| txn::origin_of(&entry.data)) {
            if core::mem::replace(&mut self.last_writer, session) != session {
                self.contended_until = now + CONTENTION_TIME;
            }
        }
    }
}
