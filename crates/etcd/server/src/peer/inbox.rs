//! The only queue through which peers' messages reach the protocol.

use super::identity::RaftExtensions;
use crate::disk::snapshot::IncomingSnapshotPermit;
use consensus::{HostProbe, LinkLoss, NodeId, ProbeOutcome};
use raft::Message;
use replica::PriorityAnnouncement;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// Maximum queued message bytes per peer. At the limit the reader stops, and TCP applies
/// backpressure to the sender.
const UNREAD_BYTES_MAX: usize = 16 << 20;

/// An event from the transport to the protocol.
#[derive(Debug)]
pub(crate) enum PeerEvent {
    Received {
        from: NodeId,
        message: Message,
        reservation: InboxSpace,
    },
    Connected {
        peer: NodeId,
        incarnation: u64,
        extensions: RaftExtensions,
    },
    Disconnected {
        peer: NodeId,
        cause: LinkLoss,
    },
    SnapshotSent {
        to: NodeId,
        delivered: bool,
    },
    SnapshotArrived {
        from: NodeId,
        message: Message,
        permit: IncomingSnapshotPermit,
    },
    /// Starts or ends [`etcd_member::SearchAction::Solicit`].
    SolicitSnapshot {
        enabled: bool,
        transfer_to: Option<NodeId>,
    },
    /// The round-trip time to a peer may be too high for the election timeout.
    HighLatency {
        peer: NodeId,
        round_trip: Duration,
    },
    /// A peer's leader priority, or `None` if the peer does not support priorities.
    Priority {
        peer: NodeId,
        announcement: Option<PriorityAnnouncement>,
    },
    /// A peer has become able or unable to lead ([`etcd_member::StorageCondition::can_lead`]).
    Fitness {
        peer: NodeId,
        is_fit: bool,
    },
    /// An outcome of the failure detector's probe.
    HostProbed(HostProbe, ProbeOutcome),
}

/// The inbox space that an unread message uses. It is released when dropped.
#[derive(Debug)]
pub(crate) struct InboxSpace {
    _permit: OwnedSemaphorePermit,
}

/// The queue for one peer's events. Clones share the limit.
#[derive(Clone, Debug)]
pub(crate) struct PerPeerInboxSender {
    events: mpsc::UnboundedSender<PeerEvent>,
    space: Arc<Semaphore>,
}

impl PerPeerInboxSender {
    /// Creates a sender to `events` with a separate byte limit.
    pub(crate) fn new(events: mpsc::UnboundedSender<PeerEvent>) -> PerPeerInboxSender {
        PerPeerInboxSender { events, space: Arc::new(Semaphore::new(UNREAD_BYTES_MAX)) }
    }

    /// Reserves `bytes` of inbox space, waiting if necessary.
    pub(crate) async fn space(&self, bytes: usize) -> InboxSpace {
        let bytes = u32::try_from(bytes.min(UNREAD_BYTES_MAX)).expect("limit fits in u32");
        let permit =
            self.space.clone().acquire_many_owned(bytes).await.expect("semaphore is never closed");
        InboxSpace { _permit: permit }
    }

    /// Queues an event. Send errors are ignored, since a connection cannot act on the protocol loop
    /// having exited.
    pub(crate) fn send(&self, event: PeerEvent) {
        let _ = self.events.send(event);
    }
}
