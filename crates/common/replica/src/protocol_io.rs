//! The I/O that the [event loop](crate::event_loop) needs from a server or the simulator.

use crate::{PriorityAnnouncement, PriorityTransfer, ProtocolLoop, ProtocolReport};
use alloc::vec::Vec;
use consensus::{
    Consensus, DetachedSnapshot, Entry, Fetch, HostProbe, LinkKind, NodeId, Persist, Role,
    Snapshot, Suspicion,
};
use core::fmt;
use core::time::Duration;

/// A member's sockets, disk threads and journal. The `on_*` methods translate an event into calls
/// on the [`ProtocolLoop`].
pub trait ProtocolIo {
    type Core: Consensus;
    type PeerEvent;
    type DiskEvent;
    type ReplicaMessage;
    /// Ends the iteration and the process.
    type Error;

    fn protocol(&mut self) -> &mut ProtocolLoop<Self::Core>;
    fn on_disk(&mut self, event: Self::DiskEvent) -> Result<(), Self::Error>;
    fn on_peer(&mut self, event: Self::PeerEvent);
    fn on_replica(&mut self, message: Self::ReplicaMessage);
    /// Calls [`ProtocolLoop::poll_priority`].
    fn poll_priority(&mut self);
    /// Stores and publishes the protocol state on which the next effects may depend.
    fn before_effects(&mut self) -> Result<(), Self::Error>;

    /// Queues a report for the replica.
    fn report(&mut self, report: ProtocolReport);
    fn storage(&mut self, op: StorageOp) -> Result<(), Self::Error>;
    fn network(
        &mut self,
        op: NetworkOp<<Self::Core as Consensus>::Message>,
    ) -> Result<(), Self::Error>;
    fn diagnose(&mut self, diagnostic: Diagnostic<<Self::Core as Consensus>::Decision>);
}

/// A task for the disk threads. See the [effects](crate::ProtocolEffect) of the same names.
#[derive(Debug)]
pub enum StorageOp {
    /// Write these in order, and sync them together.
    Write(Vec<Persist>),
    Fetch(Fetch),
    SaveSnapshot {
        snapshot: Snapshot,
        chunks: DetachedSnapshot,
    },
    CompactLog {
        upto: u64,
    },
    InstallSnapshot {
        snapshot: Snapshot,
        entries: Vec<Entry>,
    },
    DiscardSnapshot,
}

/// A task for the transport. See the [effects](crate::ProtocolEffect) of the same names.
#[derive(Debug)]
pub enum NetworkOp<M> {
    Send { to: NodeId, message: M },
    SendSnapshot { to: NodeId, message: M },
    Connect { peer: NodeId, link: LinkKind },
    Disconnect { peer: NodeId, link: LinkKind },
    ProbeHost(HostProbe),
    AnnouncePriority(PriorityAnnouncement),
}

/// Something for the log and the journal.
#[derive(Debug)]
pub enum Diagnostic<D> {
    Role { epoch: u64, role: Role },
    Decision(D),
    Notice(Notice),
}

/// A finding that has the same wording and severity in every product.
#[derive(Clone, Copy, Debug)]
pub enum Notice {
    LeaderSuspected(Suspicion),
    PriorityTransfer(PriorityTransfer),
    ReplicaUnresponsive(Duration),
    ApplyStalled(Duration),
}

impl Notice {
    /// Whether an operator should look into it.
    pub fn is_warning(self) -> bool {
        !matches!(self, Notice::PriorityTransfer(_))
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::LeaderSuspected(suspicion) => suspicion.fmt(f),
            Notice::PriorityTransfer(transfer) => transfer.fmt(f),
            Notice::ReplicaUnresponsive(elapsed) => {
                write!(
                    f,
                    "trying to transfer leadership: the state machine has not responded for {} s",
                    elapsed.as_secs()
                )
            }
            Notice::ApplyStalled(elapsed) => {
                write!(
                    f,
                    "the state machine has applied no entries for {} s although some are pending",
                    elapsed.as_secs()
                )
            }
        }
    }
}
