//! Decides which requests are admitted when more arrive than the log accepts.
//!
//! Every queue is limited by length or by memory. When one is full, an etcd request is rejected
//! without effect, so that its server can submit it again, and peer messages are dropped and later
//! retransmitted. ZooKeeper's writes must stay in order, so its servers stop reading instead. If
//! such a write must be dropped, its connection is closed and none of its later writes is proposed.

use crate::{Options, Rejection};
use bytes::Bytes;

/// Approximate memory overhead of tracking one request, response or message.
pub(crate) const BOOKKEEPING_BYTES: usize = 256;

/// The behavior of a member under overload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OverloadPolicy {
    /// Requests are independent (etcd). Above [`Options::waiting_bytes_max`](crate::Options) they
    /// are rejected, or dropped if they were forwarded.
    Shed,
    /// No write may be proposed after an earlier one of its connection was dropped (ZooKeeper).
    /// Requests stay queued for as long as the member serves, and the driver must limit how many it
    /// submits.
    Backpressure {
        /// Maximum size of a leader's queue. A peer that forwards more is disconnected, and so are
        /// its clients. The leader cannot stop reading instead: the acknowledgements that would
        /// drain the queue arrive behind the requests.
        queued_bytes_max: usize,
    },
}

impl Options {
    /// The bytes of local writes that [`OverloadPolicy::Shed`] admits beside `waiting_bytes`.
    /// `None` if it admits none.
    pub(crate) fn write_capacity(&self, waiting_bytes: usize) -> Option<usize> {
        self.waiting_bytes_max.checked_sub(waiting_bytes)
    }

    /// The reason, if any, to reject a write from a local client.
    pub(crate) fn write_rejection(
        &self,
        waiting_bytes: usize,
        is_serving: bool,
    ) -> Option<Rejection> {
        match self.overload {
            OverloadPolicy::Shed => {
                self.write_capacity(waiting_bytes).is_none().then_some(Rejection::TooManyRequests)
            }
            // Earlier writes are in doubt since the member stopped serving.
            OverloadPolicy::Backpressure { .. } => {
                (!is_serving).then_some(Rejection::LeaderChanged)
            }
        }
    }

    /// Size of the unsent writes above which a forwarded write is dropped.
    pub(crate) fn forwarded_bytes_max(&self, voters: usize) -> usize {
        match self.overload {
            // Every member may forward all the writes that it admits.
            OverloadPolicy::Shed => self.waiting_bytes_max.saturating_mul(voters + 1),
            OverloadPolicy::Backpressure { queued_bytes_max } => queued_bytes_max,
        }
    }
}

/// Approximate memory used by a pending request, including bookkeeping.
pub(crate) fn weight(encoded: &Bytes) -> usize {
    encoded.len() + BOOKKEEPING_BYTES
}
