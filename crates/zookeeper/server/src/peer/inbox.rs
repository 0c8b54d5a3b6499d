//! The single queue through which messages from other servers reach the member.

use consensus::{LinkKind, LinkLoss, NodeId};
use runtime::leader_probe::SilentLeaderDiagnosis;
use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use zab::Message;
use zookeeper_wire::config::Ensemble;
use zookeeper_wire::quorum::PacketExtras;

/// The most bytes of one connection's messages that wait for the member. A reader that would exceed it stops reading, and TCP tells
/// the sender.
const UNREAD_BYTES_MAX: usize = 16 << 20;

/// A unique id of a connection. It is never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct PeerConnectionId(u64);

/// An event from the election port or the quorum port to the member. Events of a connection that is not the latest of its link are not passed on.
#[derive(Debug)]
pub(crate) enum PeerEvent {
    /// A connection stands, in place of any earlier one of that link.
    Connected { peer: NodeId, link: LinkKind, connection: PeerConnectionId },
    /// It has ended.
    Ended { peer: NodeId, link: LinkKind, connection: PeerConnectionId, how: LinkLoss },
    /// No connection could be opened.
    Unreachable { peer: NodeId, link: LinkKind, how: LinkLoss },
    /// A peer sent these messages.
    Said {
        peer: NodeId,
        link: LinkKind,
        connection: PeerConnectionId,
        messages: Vec<Message>,
        /// What some of them say beside, by their places.
        also: Vec<(usize, PacketExtras)>,
        room: InboxSpace,
    },
    /// A snapshot is on its way here, and comes on.
    SnapshotComes { peer: NodeId, connection: PeerConnectionId },
    /// A snapshot is here whole: its file waits to be installed.
    SnapshotArrived { peer: NodeId, connection: PeerConnectionId, message: Message },
    /// A snapshot has left, or has not.
    SnapshotSent { to: NodeId, connection: PeerConnectionId, delivered: bool },
    /// This was found where a leader should be that says nothing.
    Seen { peer: NodeId, sight: SilentLeaderDiagnosis },
    /// A server that is in no configuration has voted, and wants to know this server's vote.
    Stranger { sid: i64, room: InboxSpace },
    /// A server says by which lists of servers it goes, the present one first, and calls from there.
    GoesBy { peer: NodeId, lists: Vec<Ensemble>, from: Option<IpAddr>, is_quorate: bool },
    /// What was to be written to a learner has gone, down to little: more may follow.
    Drained { peer: NodeId, connection: PeerConnectionId },
}

/// The inbox space that unread messages use. It is released on drop.
#[derive(Debug)]
pub(crate) struct InboxSpace {
    _permit: Option<OwnedSemaphorePermit>,
}

/// The queue for the ports' events. Clones share the same queue.
#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    events: mpsc::UnboundedSender<PeerEvent>,
    connections: Rc<Cell<u64>>,
}

impl Inbox {
    pub(crate) fn new(events: mpsc::UnboundedSender<PeerEvent>) -> Inbox {
        Inbox { events, connections: Rc::default() }
    }

    /// Names a new connection.
    pub(crate) fn connection(&self) -> PeerConnectionId {
        self.connections.set(self.connections.get() + 1);
        PeerConnectionId(self.connections.get())
    }

    /// The connection that was named last.
    pub(crate) fn newest(&self) -> PeerConnectionId {
        PeerConnectionId(self.connections.get())
    }

    /// Hands an event over. Whether the member still runs is nothing that a connection could act on.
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

    /// Waits until `bytes` more may be unread.
    pub(crate) async fn room(&self, bytes: usize) -> InboxSpace {
        let bytes = u32::try_from(bytes.min(UNREAD_BYTES_MAX)).expect("the bound fits");
        InboxSpace { _permit: self.0.clone().acquire_many_owned(bytes).await.ok() }
    }
}
