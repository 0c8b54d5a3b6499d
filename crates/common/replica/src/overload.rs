//! Decides which requests are admitted when more arrive than the log accepts.
//!
//! Every queue is limited by length or by memory. When one is full, an etcd request is rejected without effect, so that its server can
//! submit it again, and peer messages are dropped and later retransmitted. ZooKeeper's writes must stay in order, so its servers stop
//! reading instead. If such a write must be dropped, its connection is closed and none of its later writes is proposed.

use crate::{Codec, Effect, Effects, ProtocolCommand, Rejection, Replica};
use consensus::{Instant, NodeId, StateMachine};

/// The behavior of a member under overload.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OverloadPolicy {
    /// Requests are independent (etcd). Above [`Options::waiting_bytes_max`](crate::Options) they are rejected, or dropped if they were forwarded.
    Shed,
    /// No write may be proposed after an earlier one of its connection was dropped (ZooKeeper). Requests stay queued for as long as the member
    /// serves, and the driver must limit how many it submits.
    Backpressure {
        /// Maximum size of a leader's queue. A peer that forwards more is disconnected, and so are its clients. The leader cannot stop reading
        /// instead: the acknowledgements that would drain the queue arrive behind the requests.
        queued_bytes_max: usize,
    },
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// The bytes of local writes that [`OverloadPolicy::Shed`] still admits. The last write may exceed them. `None` if it admits none.
    pub fn write_capacity(&self) -> Option<usize> {
        self.options.waiting_bytes_max.checked_sub(self.waiting.bytes() + self.unsent.bytes())
    }

    /// Whether the writes of a connection must keep their order.
    pub(crate) fn is_ordered(&self) -> bool {
        self.options.overload != OverloadPolicy::Shed
    }

    /// The reason, if any, to reject a write from a local client.
    pub(crate) fn write_rejection(&self) -> Option<Rejection> {
        match self.options.overload {
            OverloadPolicy::Shed => self.write_capacity().is_none().then_some(Rejection::TooManyRequests),
            // Earlier writes are in doubt since the member stopped serving.
            OverloadPolicy::Backpressure { .. } => (!self.serving()).then_some(Rejection::LeaderChanged),
        }
    }

    /// Whether a write that `peer` has forwarded may be queued. Otherwise it is dropped.
    pub(crate) fn admit_forwarded(&mut self, peer: NodeId, effects: &mut Effects<M>) -> bool {
        let bytes_max = match self.options.overload {
            // Every member may forward all the writes that it admits.
            OverloadPolicy::Shed => self.options.waiting_bytes_max.saturating_mul(self.configuration().voters.len() + 1),
            OverloadPolicy::Backpressure { queued_bytes_max } => queued_bytes_max,
        };
        if self.unsent.bytes() > bytes_max {
            self.on_forwarded_dropped(peer, "the queue of forwarded writes is full", effects);
            return false;
        }
        !self.closing_links.contains(&peer)
    }

    /// Handles a dropped write from `peer`. If order matters, closes the link and drops its later writes. Otherwise the request
    /// times out on the peer.
    pub(crate) fn on_forwarded_dropped(&mut self, peer: NodeId, reason: &'static str, effects: &mut Effects<M>) {
        if self.is_ordered() && self.closing_links.insert(peer) {
            effects.push(Effect::Command(ProtocolCommand::CloseLink { leadership: self.leadership, peer, reason }));
        }
    }

    /// The deadline for sending a write that is queued now.
    pub(crate) fn queue_deadline(&self) -> Instant {
        match self.options.overload {
            OverloadPolicy::Shed => self.now + self.options.request_timeout,
            OverloadPolicy::Backpressure { .. } => Instant::NEVER,
        }
    }

    /// When a client stops waiting for a write that is proposed or forwarded now. The write itself stays in flight.
    pub(crate) fn response_deadline(&self, queue_deadline: Instant) -> Instant {
        queue_deadline.min(self.now + self.options.request_timeout)
    }
}
