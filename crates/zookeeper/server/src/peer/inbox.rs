//! The single queue through which messages from other servers reach the member.

use consensus::{HostProbe, LinkKind, LinkLoss, NodeId, ProbeOutcome};
use replica::PriorityAnnouncement;
use runtime::serial_cell::SerialCell;
use std::net::IpAddr;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use zab::{Message, PeerReport};
use zookeeper_wire::config::{Ensemble, UnreadableMembership};
use zookeeper_wire::quorum::PacketExtras;

/// Maximum bytes queued for the member per connection. At the limit the reader pauses, which
/// applies TCP backpressure.
const UNREAD_BYTES_MAX: usize = 16 << 20;

/// A unique id of a connection. It is never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct PeerConnectionId(u64);

/// An event from the election or quorum transport. The member drops events from a connection that
/// has been replaced.
#[derive(Debug)]
pub(crate) enum PeerEvent {
    /// A connection was established, replacing any previous one on that link.
    Connected {
        peer: NodeId,
        link: LinkKind,
        connection: PeerConnectionId,
    },
    Disconnected {
        peer: NodeId,
        link: LinkKind,
        connection: PeerConnectionId,
        loss: LinkLoss,
    },
    /// A connection attempt failed.
    Unreachable {
        peer: NodeId,
        link: LinkKind,
        loss: LinkLoss,
    },
    Received {
        peer: NodeId,
        link: LinkKind,
        connection: PeerConnectionId,
        messages: Vec<Message>,
        /// Extra packet fields, keyed by index into `messages`.
        extras: Vec<(usize, PacketExtras)>,
        permit: InboxPermit,
    },
    /// An incoming snapshot is still being transferred.
    SnapshotProgress {
        peer: NodeId,
        connection: PeerConnectionId,
    },
    /// A snapshot was fully received and is ready to be installed.
    SnapshotReceived {
        peer: NodeId,
        connection: PeerConnectionId,
        message: Message,
    },
    /// An outgoing snapshot transfer has completed or failed.
    SnapshotSent {
        to: NodeId,
        connection: PeerConnectionId,
        delivered: bool,
    },
    /// A peer's leader priority, or `None` if the peer does not support priorities.
    Priority {
        peer: NodeId,
        announcement: Option<PriorityAnnouncement>,
    },
    /// The report that belongs to the next notification, or `None` if its sender makes none.
    Report(Option<PeerReport>),
    /// An outcome of the failure detector's probe.
    HostProbed(HostProbe, ProbeOutcome),
    /// An unconfigured server has voted, and expects this server's vote in reply.
    UnconfiguredVote {
        sid: i64,
        permit: InboxPermit,
    },
    /// A peer at source address `from` reported its memberships, the current one first.
    MembershipReport {
        peer: NodeId,
        memberships: Vec<Ensemble>,
        from: Option<IpAddr>,
        is_quorate: bool,
        accepts_clock_epochs: bool,
    },
    /// This server cannot parse its leader's membership, and must stop.
    UnreadableMembership(UnreadableMembership),
    /// A learner's outbox has dropped to the low watermark, so more can be sent.
    Drained {
        peer: NodeId,
        connection: PeerConnectionId,
    },
}

/// The inbox space that unread messages use. It is released on drop.
#[derive(Debug)]
pub(crate) struct InboxPermit {
    _permit: Option<OwnedSemaphorePermit>,
}

/// The queue of transport events. Clones share the same queue.
#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    events: mpsc::UnboundedSender<PeerEvent>,
    connections: Arc<SerialCell<u64>>,
}

impl Inbox {
    pub(crate) fn new(events: mpsc::UnboundedSender<PeerEvent>) -> Inbox {
        Inbox { events, connections: Arc::default() }
    }

    pub(crate) fn next_connection_id(&self) -> PeerConnectionId {
        self.connections.set(self.connections.get() + 1);
        PeerConnectionId(self.connections.get())
    }

    /// The most recently allocated connection id.
    pub(crate) fn last_connection_id(&self) -> PeerConnectionId {
        PeerConnectionId(self.connections.get())
    }

    /// Queues an event. Ignores a stopped member, because a connection cannot act on that.
    pub(crate) fn put(&self, event: PeerEvent) {
        let _ = self.events.send(event);
    }
}

/// The limit on unread input from one connection.
#[derive(Clone, Debug)]
pub(crate) struct UnreadLimit(Arc<Semaphore>);

impl UnreadLimit {
    pub(crate) fn new() -> UnreadLimit {
        UnreadLimit(Arc::new(Semaphore::new(UNREAD_BYTES_MAX)))
    }

    /// Waits for `bytes` of inbox capacity.
    pub(crate) async fn reserve(&self, bytes: usize) -> InboxPermit {
        let bytes = u32::try_from(bytes.min(UNREAD_BYTES_MAX)).expect("limit fits in u32");
        InboxPermit { _permit: self.0.clone().acquire_many_owned(bytes).await.ok() }
    }
}
