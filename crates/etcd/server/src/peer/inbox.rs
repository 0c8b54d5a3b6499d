//! The only queue through which peers' messages reach the protocol.

use crate::disk::snapshot::IncomingSnapshotPermit;
use consensus::{LinkLoss, NodeId};
use raft::Message;
use runtime::leader_probe::SilentLeaderDiagnosis;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The most bytes of one peer's messages that wait for the protocol. A reader that would exceed it stops reading, and TCP tells the
/// sender.
const UNREAD_BYTES_MAX: usize = 16 << 20;

/// An event from the transport to the protocol.
#[derive(Debug)]
pub(crate) enum PeerEvent {
    Received {
        from: NodeId,
        message: Message,
        room: InboxSpace,
    },
    Connected {
        peer: NodeId,
        incarnation: u64,
    },
    Disconnected {
        peer: NodeId,
        how: LinkLoss,
    },
    SnapshotSent {
        to: NodeId,
        delivered: bool,
    },
    SnapshotArrived {
        from: NodeId,
        message: Message,
        turn: IncomingSnapshotPermit,
    },
    /// A peer is so far away that the election timeout may be too short.
    Far {
        peer: NodeId,
        round_trip: Duration,
    },
    /// This was found where a leader should be that says nothing.
    Seen {
        peer: NodeId,
        sight: SilentLeaderDiagnosis,
    },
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
    room: Arc<Semaphore>,
}

impl PerPeerInboxSender {
    /// An inbox of its own bound that ends in `events`.
    pub(crate) fn new(events: mpsc::UnboundedSender<PeerEvent>) -> PerPeerInboxSender {
        PerPeerInboxSender { events, room: Arc::new(Semaphore::new(UNREAD_BYTES_MAX)) }
    }

    /// Waits until `bytes` more may be unread.
    pub(crate) async fn room(&self, bytes: usize) -> InboxSpace {
        let bytes = u32::try_from(bytes.min(UNREAD_BYTES_MAX)).expect("the bound fits");
        let permit = self.room.clone().acquire_many_owned(bytes).await.expect("never closed");
        InboxSpace { _permit: permit }
    }

    /// Hands an event over. Whether the protocol still runs is nothing that a connection could act on.
    pub(crate) fn put(&self, event: PeerEvent) {
        let _ = self.events.send(event);
    }
}
